"""What the tests of lost backing files share."""

import contextlib
import os

from harness import until

OPTIONS = ["--log-size", "4M", "--scrub-rate", "0", "--election-timeout", "2000"]
CONTENT = bytes(range(251)) * 200


@contextlib.contextmanager
def stopped(cluster, how="stop"):
    for node in [*cluster.followers(), cluster.leader()]:
        getattr(node, how)()
    yield
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted(60)
    cluster.wait_follows()
    until("all serve", lambda: all(node.status()["state"] == "serving" for node in cluster.nodes))


def restart(cluster):
    with stopped(cluster):
        pass


def wait_content(node, name, content=CONTENT):
    """A read may fail during a repair. The first one that succeeds must be right."""

    def read():
        with contextlib.suppress(OSError):
            return [node.path(name).read_bytes()]
        return None

    assert until(f"{node} reads {name}", read) == [content]


def repairs(node):
    return {database["name"]: database["repair"] for database in node.status()["databases"] if database["repair"]}


def unrepaired(node):
    return {name for name, repair in repairs(node).items() if repair != "running"}


def given_up(node):
    return {database["name"] for database in node.status()["databases"] if database["damaged"]}


def held_at(gate, what):
    """Waits until a daemon reads the FIFO `gate`. It continues when the returned file is closed."""

    def open_gate():
        with contextlib.suppress(OSError):  # ENXIO without a reader
            return os.open(gate, os.O_WRONLY | os.O_NONBLOCK)

    return open(until(what, open_gate), "w")
