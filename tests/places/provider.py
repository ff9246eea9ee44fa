"""Rented servers for lan.py: only a router connects them, and a mock of a provider's API moves ADDRESS among them.

The client is that router. The mock has the calls of Hetzner Cloud and DigitalOcean in docs/recipes/clients.md.
"""

import json
import re
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from debian import TOP

ADDRESS, ROUTER, TOKEN = "203.0.113.7", "10.0.0.9", "swordfish"
API = f"http://{ROUTER}:8000"
ASSIGN_SECONDS = 2
HETZNER_STATES, DIGITALOCEAN_STATES = ("running", "success", "error"), ("in-progress", "completed", "errored")
# Like some providers' routers, this one answers ARP for addresses that lie elsewhere.
FORWARD = """sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.switch.send_redirects=0
sysctl -qw net.ipv4.conf.switch.proxy_arp=1 net.ipv4.conf.switch.proxy_arp_pvlan=1
sysctl -qw net.ipv4.neigh.switch.proxy_delay=0"""
# A command for --claim that needs only curl. No real provider has that query.
ASSIGN = f"""curl -fsS -H 'Authorization: Bearer {TOKEN}' '{API}/v1/floating_ips/4711/actions/assign?wait' \
-d "{{\\"server\\": $(tr -d m </etc/hostname)}}\""""


def guide_blocks(heading):
    """The blocks of shell code under a heading of the guide, with the mock in place of the provider."""
    section = (TOP / "docs/recipes/clients.md").read_text().split(f"# {heading}\n")[1].split("\n##")[0]
    section = re.sub(r"http://169\.254\.169\.254|https://api\.[\w.]+", API, section).replace("YOUR_TOKEN", TOKEN)
    return re.findall(r"```sh\n(.*?)```", section, re.S)


class Provider:
    """`server` is the number of the machine to which `address` leads. `state` is "works", "fails" or "hangs", or
    "aborts" if the API accepts each assignment, which then fails."""

    def __init__(self, segment, address):
        self.address = address
        self.segment, self.server, self.state = segment, None, "works"
        self.callers = []  # the machine of each call of the API
        self.refused = set()  # the machines whose token has expired
        self.actions = []  # by ID
        self.timers = []  # each ends an action
        self.assigned = []  # each value of `server`
        self.held_back = {}  # for a machine, an event that its next assignment awaits
        self.hanging, self.ended = 0, threading.Event()

    def assign(self, number):
        """Moves the address by hand. That waits for the assignments under way, which would move it back."""
        for timer in self.timers:
            timer.join()
        self.route(number)

    def route(self, number):
        assert not self.segment.run(f"ip route replace {self.address} via 10.0.0.{number}").code
        self.server = number
        self.assigned.append(number)

    def answer(self, caller, path, is_authorized, body):
        """Returns the HTTP status and the JSON."""
        if "/metadata/" in path:
            return 200, caller
        self.callers.append(caller)
        is_authorized &= caller not in self.refused
        if self.state == "hangs":
            self.hanging += 1
            self.ended.wait()
        if self.state in ("fails", "hangs") or not is_authorized:
            message = "the service is unavailable" if is_authorized else "unable to authenticate"
            return 503 if is_authorized else 401, {"error": {"message": message}, "message": message}
        if action := re.search(r"/actions/(\d+)$", path):
            return 200, {"action": self.actions[int(action[1])]}
        if not body:
            return 200, {"floating_ip": {"server": self.server}, "reserved_ip": {"droplet": {"id": self.server}}}
        if caller in self.held_back:
            self.held_back.pop(caller).wait()
        return 201, {"action": self.begin(path, json.loads(body))}

    def begin(self, path, request):
        """Returns the action of an assignment, which ends later, unless the path asks to wait."""
        running, success, error = HETZNER_STATES if "server" in request else DIGITALOCEAN_STATES
        action = {"id": len(self.actions), "status": running}

        def end():
            if self.state == "aborts":
                action.update(status=error, error={"message": "the server is locked"})
            else:
                self.route(request.get("server") or request["droplet_id"])
                action["status"] = success

        self.actions.append(action)
        timer = threading.Timer(ASSIGN_SECONDS, end)
        timer.start()
        self.timers.append(timer)
        if path.endswith("?wait"):
            timer.join()
        return action


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        caller = int(self.client_address[0].rpartition(".")[2])
        is_authorized = self.headers["Authorization"] == f"Bearer {TOKEN}"
        status, answer = self.server.provider.answer(caller, self.path, is_authorized, body)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_POST = do_GET


class Server(ThreadingHTTPServer):
    def server_bind(self):
        self.socket.bind(self.server_address)  # without a search for its own name

    def handle_error(self, request, client_address):
        print(f"the API could not answer {client_address}")


@contextmanager
def rented(machines, address=ADDRESS):
    """Lets the machines reach each other only through the router, also after a boot. Yields a Provider."""
    segment = machines[0].segment
    assert not segment.run(f"set -e; {FORWARD}").code
    for machine in machines:
        machine.sh(f"""sed -i 's,/24,/32,; s,via {ROUTER}$,& dev host0 onlink,' /etc/systemd/system/host0.service
            ip address flush dev host0 scope global; systemctl daemon-reload; systemctl restart host0""")
    with segment.call(Server, (ROUTER, 8000), Handler) as server:
        server.provider = Provider(segment, address)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.provider
        finally:
            server.provider.ended.set()
            server.shutdown()
