"""The manual's HAProxy before an instance on every machine: a drill and a rolling reboot fail no request."""

import http.client
import itertools
import json
import re
import subprocess
import sys
import threading
import time
from contextlib import closing

import pytest
from booted import install
from harness import TOP
from lan import booted_machines
from small_app import wait
from systems import Borrowed

sys.path.append(str(TOP / "tests/apps"))
import balancer  # noqa: E402
import packages  # noqa: E402

DIRECTORY = "/var/lib/app"
RECIPE = re.search(r"```text\n(listen app\n.*?)```", (TOP / "docs/recipes/clients.md").read_text(), re.S)[1]
CONFIGURATION = {"directory": DIRECTORY, "host": "0.0.0.0", "port": 8080, "is_shared": True, "busy_seconds": 20}
# SIGTERM ends guestbook.py at once, also within a request.
UNIT = """[Service]
ExecStart=/usr/bin/python3 /srv/guestbook.py /srv/app.json
ExecStop=-/bin/sh -c 'curl -s http://{}:7080/readyz >/srv/readyz-at-stop'
[Install]
WantedBy=multi-user.target
"""
CLIENTS = 3


def request(method, page):
    with closing(http.client.HTTPConnection("127.0.0.1", 7800, 90)) as connection:
        connection.request(method, f"/{page}")
        with connection.getresponse() as response:
            return response.status, response.read()


def keep_posting(client, stop):
    """Returns the names of the entries, with the status or the error of each."""
    outcomes = {}
    for name in (f"{client}-{n}" for n in itertools.takewhile(lambda _: not stop.wait(0.05), itertools.count())):
        try:
            outcomes[name] = request("POST", name)[0]
        except (OSError, http.client.HTTPException) as error:
            outcomes[name] = error
    return outcomes


def set_up(machines):
    for machine in machines:
        machine.copy(TOP / "tests/cluster/workers/guestbook.py", "/srv")
        machine.write("/srv/app.json", json.dumps(CONFIGURATION))
        machine.write("/etc/systemd/system/app.service", UNIT.format(machine.address))
    first = machines[0]
    first.sh(f"mkdir {DIRECTORY}; systemctl enable --now app")
    health = "curl -fs http://127.0.0.1:8080/"
    wait("the application answers", lambda: first.run(health).code == 0)
    first.sh(f"dqlitefs setup {DIRECTORY} --mode=all --service app --health '{health}' --listen {first.address}")
    for machine in machines[1:]:  # their units stay disabled
        machine.sh("dqlitefs setup --join -", first.sh("cat /etc/dqlitefs/setup/var-lib-app.invitation"))


def await_instances(machine):
    def states():
        status = json.loads(machine.run(f"dqlitefs status {DIRECTORY} --json").out or "{}")
        return [report["state"] for report in status.get("application", [])]

    wait("all instances run", lambda: states() == ["running"] * 3)
    wait("the cluster is whole", lambda: machine.run("dqlitefs status --check=cluster").code == 0)


@pytest.mark.soak
def test_drill_and_rolling_reboot_fail_no_request(directory):
    balancer.fetch()
    (directory / "haproxy.cfg").write_text(RECIPE)
    install(directory / "program")
    system, stop = Borrowed(), threading.Event()
    system.layers.append(directory / "program")
    with booted_machines(directory, system) as machines, machines[0].segment.threads(CLIENTS) as clients:
        set_up(machines)
        await_instances(machines[0])
        segment = machines[0].segment
        command = [*segment.inside(), "haproxy", "-db", "-f", directory / "haproxy.cfg"]
        haproxy = subprocess.Popen(command, env=packages.environment(balancer.PACKAGE))
        try:
            wait("HAProxy listens", lambda: segment.call(balancer.listens, 7800))
            time.sleep(2)  # a node knows a balancer by its third check
            posts = [clients.submit(keep_posting, client, stop) for client in range(CLIENTS)]
            print(machines[0].sh(f"dqlitefs drill {DIRECTORY}"))
            print(machines[1].sh(f"dqlitefs drill {DIRECTORY} --all"))
            for machine in machines:
                machine.sh("rm /srv/readyz-at-stop")
                if machine is machines[-1]:  # the others shut down without a warning
                    machine.sh("dqlitefs drain")
                machine.power_off()
                machine.boot()
                assert machine.sh("cat /srv/readyz-at-stop").startswith(("leaving", "drained"))
                await_instances(machine)
            stop.set()
            outcomes = {name: outcome for post in posts for name, outcome in post.result().items()}
            stored = json.loads(segment.call(request, "GET", "entries")[1])
        finally:
            stop.set()
            haproxy.terminate()
            haproxy.wait()
    print(len(outcomes), "requests")
    assert {name: outcome for name, outcome in outcomes.items() if outcome != 200} == {}
    assert outcomes and sorted(stored) == sorted(outcomes)
