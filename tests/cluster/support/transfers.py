"""Makes a node need a snapshot, and waits until it serves again."""

import contextlib

from fetching import Fetches, mark, outgrow
from harness import sql, until
from pauses import shut_connections

OPTIONS = ["--log-size", "8M", "--xattrs"]
BUSY_MS = 60000


def write(node, name, script):
    sql(node, name, script, timeout=90, busy_ms=BUSY_MS)


@contextlib.contextmanager
def away(node, leader):
    """The node misses what the block does, and so much more that it needs a transfer."""
    seen = Fetches(node)
    node.pause()
    try:
        shut_connections(node)  # or entries would wait in them
        yield seen
        outgrow(leader, "pushed.db")
    finally:
        node.resume()


def wait_serving(node, seen):
    seen.wait(120)
    until(f"{node} serves", lambda: node.status()["state"] == "serving", 120)
    assert not mark(node).exists()


def restart_with_transfer(node):
    """The node goes back to the leader's snapshot, as after an interrupted transfer."""
    node.stop()
    mark(node).touch()
    seen = Fetches(node)
    node.start(timeout=120)
    wait_serving(node, seen)
