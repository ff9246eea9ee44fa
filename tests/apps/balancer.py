"""A round-robin HAProxy on the loopback interface, and the HTTP client that talks to it.

Every request carries the name of the operation that it belongs to. HAProxy logs that name with the server and the
way the request ended, so a failed operation can be traced to its node.
"""

import http.client
import json
import secrets
import socket
import subprocess
from typing import NamedTuple

import packages
from harness import free_port, until

PACKAGE = "haproxy"
OPERATION = "X-Operation"
TIMEOUT_S = 120
# Only a connection that was refused is tried again: a request that reached a server is never repeated.
# Without httpclose, HAProxy drops a reused connection unlogged when its server dies, and git sends the request again.
CONFIGURATION = """
global
    log stdout format raw local0
    nbthread 1
    maxconn 200
defaults
    mode http
    log global
    option httpclose
    option redispatch 1
    retries 3
    timeout connect 10s
    timeout client {timeout}s
    timeout server {timeout}s
listen site
    bind 127.0.0.1:{port}
    balance roundrobin
    capture request header {operation} len 64
    log-format "request %[capture.req.hdr(0)] %s %ST %ts %HM %HP"
    default-server check inter 500ms fall 1 rise 1
"""


class Failed(Exception):
    """The site gave no answer, or another than the expected one."""

    def __init__(self, message, status=None):
        super().__init__(message)
        self.status = status  # of the answer, if that was the fault


class Request(NamedTuple):
    operation: str
    server: str
    status: str
    ending: str  # HAProxy's termination state; it begins with S if the server closed or reset the connection
    method: str
    path: str

    def __str__(self):
        return f"{self.method} {self.path} on {self.server}: {self.status} {self.ending}"


def fetch():
    packages.get(PACKAGE, [PACKAGE])


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Balancer:
    def __init__(self, workspace, name, ports):
        """`ports` is {name of a server: its port}."""
        self.port = free_port()
        self.log = workspace.base / f"{name}.log"
        text = CONFIGURATION.format(port=self.port, operation=OPERATION, timeout=TIMEOUT_S)
        text += "".join(f"    server {server} 127.0.0.1:{port}\n" for server, port in ports.items())
        configuration = workspace.base / f"{name}.cfg"
        configuration.write_text(text)
        with open(self.log, "ab") as log:
            process = subprocess.Popen(
                ["setpriv", "--pdeathsig=KILL", "haproxy", "-db", "-f", str(configuration)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=packages.environment(PACKAGE),
            )
        workspace.children.append(process)
        until("HAProxy listens", lambda: process.poll() is not None or listens(self.port), 60)
        assert process.poll() is None, f"HAProxy has ended: {self.log.read_text()}"

    def requests(self):
        """All that have ended."""
        lines = (line.split() for line in self.log.read_text().splitlines())
        return [Request(*words[1:]) for words in lines if len(words) == 7 and words[0] == "request"]


class Browser:
    """Keeps cookies, and opens a connection for each request."""

    def __init__(self, port):
        self.port = port
        self.operation = "-"
        self.headers = {}
        self.cookies = {}
        self.etag = None  # of the last answer

    def request(self, method, path, body=None, content_type=None, status=200, headers=None):
        """Returns the body of the answer. Raises Failed unless the answer is whole and has that status."""
        headers = self.headers | (headers or {}) | {OPERATION: self.operation}
        if content_type:
            headers["Content-Type"] = content_type
        if self.cookies:
            headers["Cookie"] = "; ".join(map("=".join, self.cookies.items()))
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S + 10)
        try:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            content = answer.read()
        except (OSError, http.client.HTTPException) as error:
            raise Failed(f"{method} {path}: {error!r}") from None
        finally:
            connection.close()
        if answer.status != status:
            message = f"{method} {path}: status {answer.status} instead of {status}: {content[:200]!r}"
            raise Failed(message, answer.status)
        self.etag = answer.headers["ETag"]
        for cookie in answer.headers.get_all("Set-Cookie", []):
            name, _, value = cookie.split(";")[0].partition("=")
            self.cookies[name.strip()] = value
        return content

    def get(self, path, status=200):
        return self.request("GET", path, status=status)

    def expect(self, path, content):
        """Raises Failed unless the path has exactly that content."""
        found = self.get(path)
        if found != content:
            raise Failed(f"GET {path}: {len(found)} bytes {found[:40]!r} instead of {len(content)} {content[:40]!r}")

    def post(self, path, fields):
        """Sends JSON, expects "201 Created", and returns the JSON of the answer."""
        return json.loads(self.request("POST", path, json.dumps(fields), "application/json", 201))

    def upload(self, path, name, content):
        """Like post(), with a form whose field "attachment" is a file."""
        boundary = secrets.token_hex(16)
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="attachment"; filename="{name}"\r\n\r\n'
        body = head.encode() + content + f"\r\n--{boundary}--\r\n".encode()
        return json.loads(self.request("POST", path, body, f"multipart/form-data; boundary={boundary}", 201))
