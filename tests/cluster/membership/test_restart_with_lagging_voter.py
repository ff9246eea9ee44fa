"""A restarted leader whose only other running voter needs a snapshot transfer. Each needs the other to catch up."""

from fetching import mark, outgrow
from harness import Cluster, sql, until


def test_restarted_leader_and_a_voter_behind_its_log_are_a_majority(workspace):
    cluster = Cluster(workspace, options=["--log-size", "4M"]).start()
    leader = cluster.leader()
    lagging, lost = cluster.followers()
    lagging.stop()
    outgrow(leader, "filler.db")
    sql(leader, "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(1);", busy_ms=20000)
    lost.kill9()
    leader.kill9()

    leader.start()
    lagging.start()
    until("both nodes serve", lambda: all(node.status()["state"] == "serving" for node in (leader, lagging)), 40)
    assert not mark(lagging).exists()
    sql(cluster.wait_leader(), "a.db", "INSERT INTO t VALUES(2);", busy_ms=20000)
    until("the second row is there", lambda: sql(lagging, "a.db", "SELECT sum(a) FROM t;", busy_ms=20000) == "3")
    cluster.check_sound("filler.db")
