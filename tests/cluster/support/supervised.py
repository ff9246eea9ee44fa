"""guestbook.py on every node of a cluster, as an ordinary user, with the command line of docs/reference/by-hand.md."""

import http.client
import json
import os
import re
import shlex
import shutil
import subprocess
import uuid
from contextlib import closing

from harness import PROGRAM, TOP, free_port, until

OWNER = 60001
PATIENCE = 90  # seconds; the default health check needs 30 to find a hang


def options_of_the_manual():
    text = (TOP / "docs/reference/by-hand.md").read_text().replace("\\\n", "")
    return re.search(r"^ExecStart=/usr/sbin/dqlitefs run /var/lib/app (.*) -- /usr/bin/app$", text, re.M)[1]


def states(node):
    """The application's state by address, as this node sees it."""
    return {entry["address"]: entry["state"] for entry in node.status()["application"]}


class Site:
    def __init__(self, cluster, *options):
        """`options` override those of the manual."""
        self.cluster, self.options, self.base = cluster, options, cluster.workspace.base
        self.ports = {node: free_port() for node in cluster.nodes}
        self.supervisors, self.acknowledged = {}, []

    def __enter__(self):
        self.base.chmod(0o755)
        shutil.copy(PROGRAM, self.base / "dqlitefs")
        shutil.copy(TOP / "tests/cluster/workers/guestbook.py", self.base)
        for node in self.cluster.nodes:
            os.chown(node.mnt, OWNER, OWNER)
            self.configure(node)
            self.start(node)
        return self

    def __exit__(self, *_):
        for supervisor in self.supervisors.values():
            supervisor.terminate()
        for supervisor in self.supervisors.values():
            supervisor.wait(PATIENCE)

    def configuration(self, node):
        return self.base / f"{node.name}.json"

    def configure(self, node):
        self.configuration(node).write_text(json.dumps({"directory": str(node.mnt), "port": self.ports[node]}))

    def start(self, node):
        options = shlex.split(options_of_the_manual().replace("8080", str(self.ports[node])))
        command = [self.base / "dqlitefs", "run", node.mnt, *options, *self.options, "--"]
        command += ["/usr/bin/python3", self.base / "guestbook.py", self.configuration(node)]
        who = {"user": OWNER, "group": OWNER, "extra_groups": [], "env": os.environ | {"no_proxy": "127.0.0.1"}}
        self.supervisors[node] = subprocess.Popen(command, cwd="/", **who)
        self.cluster.workspace.children.append(self.supervisors[node])

    def request(self, node, method, page, timeout=PATIENCE):
        """The answer, or None."""
        try:
            with closing(http.client.HTTPConnection("127.0.0.1", self.ports[node], timeout)) as connection:
                connection.request(method, f"/{page}")
                with connection.getresponse() as response:
                    return json.loads(response.readline() or "null") if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None

    def post(self, nodes):
        """Tries one node after the other, as a load balancer does. Returns the one that stored an entry, or None."""
        for node in nodes:
            name = uuid.uuid4().hex
            if self.request(node, "POST", name, timeout=2):
                self.acknowledged.append(name)
                return node
        return None

    def hang(self, node):
        assert self.request(node, "GET", "deadlock")

    def wait_answer(self, nodes=None):
        return until("an entry is stored", lambda: self.post(nodes or self.cluster.nodes), PATIENCE, pause=0.01)

    def wait_settled(self):
        """Returns the node that answers, once it knows that all others stand by."""

        def settled():
            node = self.wait_answer()
            assert states(node) == {n.address: "running" if n is node else "standby" for n in self.cluster.nodes}
            return node

        return until("one instance runs", settled, PATIENCE)

    def check_entries(self):
        expected = set(self.acknowledged)
        found = until("the entries are listed", lambda: self.request(self.wait_answer(), "GET", "entries"))
        assert expected and expected - set(found) == set()
