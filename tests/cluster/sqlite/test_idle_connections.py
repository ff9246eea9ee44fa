"""What an idle connection on another node costs a writer, and what it reads afterwards."""

from contextlib import suppress
from pathlib import Path

import pytest

from freshness import fresh_nodes
from fuse_requests import recorded
from harness import Cluster, Connection, Workspace, until

VALUE = "SELECT n FROM t"
RAISE = "UPDATE t SET n = n + 1"


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--election-timeout=2000"]).start()


@pytest.fixture
def nodes(shared):
    """The leader comes first."""
    shared.wait_voters()
    return fresh_nodes(shared)


def create(node, name, journal="WAL"):
    writer = Connection(node, name, busy_ms=20000)
    writer.value(f"PRAGMA journal_mode={journal}")
    writer.execute("CREATE TABLE t AS SELECT 0 AS n")
    return writer


def applier_of(node):
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # a worker has just ended
            if (task / "comm").read_text() == "applier\n":
                return int(task.name)
    raise AssertionError(f"{node} has no applier")


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_applier_sends_its_daemon_no_lock_request(nodes, journal):
    name = f"applier-{journal}.db"
    with create(nodes[0], name, journal) as writer, Connection(nodes[1], name, busy_ms=20000) as reader:
        assert reader.value(VALUE) == 0
        applier = applier_of(nodes[1])

        def applies_without_locks():
            with recorded(applier) as requests:
                writer.execute(RAISE)
                assert reader.value(VALUE) == writer.value(VALUE)
            return not {"SETLK", "SETLKW", "GETLK"} & set(requests)

        until("a commit is applied without a lock request", applies_without_locks)
