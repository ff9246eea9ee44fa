"""A lease stays sound while the nodes restart with another election timeout."""

import pytest
from copies import succeeds
from freshness import fresh_nodes
from harness import Cluster, Connection, Network, SqlError, sql, until
from lock_agents import DONE, Agent


def start(workspace, timeout_ms, mode="all"):
    """Returns a cluster whose last node leads, and whose timeout has been lowered to 500 ms on no node yet."""
    network = Network(workspace, 3)
    options = [f"--mode={mode}", "--commit-timeout=2", f"--election-timeout={timeout_ms}"]
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes()).start()
    cluster.network = network
    cluster.have_lead(cluster.nodes[-1])

    def stored():
        return [node.status()["facts"][node.status()["node"]]["settings"]["cluster"] for node in cluster.nodes]

    until("all have the settings", lambda: all(len(values) == 4 for values in stored()))
    succeeds("settings", cluster.nodes[-1].mnt, "--election-timeout=500")
    until("all have the change", lambda: all(values["election-timeout"] == "500" for values in stored()))
    for node in cluster.nodes:
        node.options = [f"--mode={mode}", "--commit-timeout=60", "--election-timeout=500"]
    return cluster


def restart_in_turn(cluster, nodes):
    for node in nodes:
        node.stop()
        node.start()
        cluster.wait_voters()


def test_nodes_that_restart_with_a_shorter_timeout_wait_for_the_lock_of_one_that_is_cut_off(workspace):
    """After their restart they never hear that node, so only their own previous timeout tells them of its lease."""
    cluster = start(workspace, 3000)
    first, second, last = cluster.nodes
    holder = Agent(last, "job")
    assert holder("flock(fd, EX)") == DONE and holder.state() == "held"
    until("the others have the file", lambda: first.path("job").exists() and second.path("job").exists())
    cluster.network.cut(2)
    for node in first, second:
        node.kill9()
    for node in first, second:
        node.start()
    assert Agent(first, "job")("flock(fd, EX)") == DONE
    assert holder.state() == "lost"


def test_commit_under_a_shorter_timeout_does_not_pass_the_read_lease_of_the_previous_leader(workspace):
    cluster = start(workspace, 5000)
    first, second, last = cluster.nodes
    restart_in_turn(cluster, [first, second])
    cluster.have_lead(last)
    sql(first, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 'old' AS n", busy_ms=20000)
    fresh_nodes(cluster)
    with Connection(last, "a.db", busy_ms=20000) as reader:
        assert reader.value("SELECT n FROM t") == "old"
        cluster.network.cut(2)
        sql(first, "a.db", "UPDATE t SET n = 'new'", busy_ms=20000)
        with pytest.raises(SqlError):
            reader.value("SELECT n FROM t")
        cluster.network.heal(2)


def test_restarted_voters_elect_nobody_while_the_leader_that_is_cut_off_counts_on_them(workspace):
    cluster = start(workspace, 5000, "single")
    first, second, last = cluster.nodes
    fresh_nodes(cluster)
    cluster.network.cut(2)
    for node in first, second:
        node.kill9()
    for node in first, second:
        node.start()
    until("another node leads", lambda: "leader" in (first.status()["role"], second.status()["role"]))
    assert not last.status()["reads"]["fresh"]
    cluster.network.heal(2)


def test_longer_timeout_stops_counting_after_the_last_restart(workspace):
    cluster = start(workspace, 800)
    restart_in_turn(cluster, cluster.nodes)
    for node in cluster.nodes:

        def last_range(node=node):
            return node.log_text().rpartition("the range of election timeouts has changed ")[2]

        until("it waits by the new one", lambda: last_range().startswith("shortest_ms=500 longest_ms=500"))
        until("it has stored that", lambda n=node: '"timeout": 500' in (n.data / ".dqlitefs/settings").read_text())
