"""The wall clock is set back while the daemon waits: nothing waits for longer."""

import pytest
from fetching import PAGE, fill
from freshness import fresh_nodes, reads
from harness import Cluster, Connection, Node, flip, sql, until


@pytest.fixture
def unsteady(workspace, stepped_clock):
    """A node alone whose wall clock goes back by an hour after every look at it."""
    options = ["--log-size", "16M", "--scrub-period", "1s"]
    prefix = ["env", f"LD_PRELOAD={stepped_clock}"]
    return Node(workspace, "n1", options=options, prefix=prefix).start()


def test_durable_points_and_scrub_go_on_when_the_wall_clock_is_set_back(unsteady):
    node = unsteady
    until("the node leads", lambda: node.status()["role"] == "leader")
    with Connection(node, "busy.db", busy_ms=5000) as connection:  # no last close wakes anybody
        connection.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, body)")
        assert node.status()["log"]["snapshot_index"] == 0
        for _ in range(4):
            connection.execute("INSERT INTO t(body) VALUES(randomblob(2000000))")
        until("a durable point", lambda: node.status()["log"]["snapshot_index"])
    fill(node, "large.db", 500)
    node.stop()
    flip(node.data / "large.db", PAGE * 300 + 100)
    node.start()
    found = "a page of a database file is damaged"
    until("the scrub finds it", lambda: found in node.log_text())
    assert sql(node, "busy.db", "SELECT count(*) FROM t", busy_ms=5000) == "4"


def test_read_lease_ends_while_the_machine_is_suspended(workspace, suspended_clock):
    suspends = workspace.base / "suspends"
    sleeper = ["env", f"LD_PRELOAD={suspended_clock}", f"SUSPENDS={suspends}"]
    cluster = Cluster(workspace, 2, prefixes=[(), sleeper]).start()
    fresh_nodes(cluster)
    node = cluster.nodes[1]
    periods = reads(node)["stale_periods"]
    suspends.write_text("x")
    assert reads(node)["stale_periods"] > periods
    fresh_nodes(cluster)
    sql(node, "a.db", "CREATE TABLE t(x)", busy_ms=20000)  # its waits end although the clocks now differ
