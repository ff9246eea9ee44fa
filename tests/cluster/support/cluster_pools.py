"""Three nodes, and a connection on each."""

import pytest

from harness import PYTHON, WORKERS, Cluster, Connection, Workspace, over_io_uring, sql

NO_TRACING = [PYTHON, str(WORKERS / "refuse.py"), "perf_event_open"]
JOURNALS = ["wal", "delete"]
LONG_S = 600  # no test outlasts this commit timeout, so a wait that ends was not given up


@pytest.fixture(scope="module")
def three():
    """The first node uses the other transport."""
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=["--commit-timeout", str(LONG_S)], prefixes=[NO_TRACING] * 3)
        cluster.nodes[0].options += over_io_uring()
        cluster.start()
        yield cluster
        assert not any("does not report file locks" in node.log_text() for node in cluster.nodes)


@pytest.fixture
def pool(three, db):
    """Makes the database, and returns a connection on each node that has read it."""
    made = []

    def connect(journal, busy_ms=0):
        sql(three.nodes[0], db, f"PRAGMA journal_mode={journal}; CREATE TABLE t(x); INSERT INTO t VALUES(0);")
        made.extend(Connection(node, db, busy_ms) for node in three.nodes)
        assert [c.value("SELECT count(*) FROM t") for c in made] == [1] * 3
        return made

    yield connect
    for connection in made:
        connection.close()
