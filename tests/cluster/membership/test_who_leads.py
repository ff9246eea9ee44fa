"""Leadership goes to a node that can serve: whose files are up to date, and not its log alone."""

import pytest
from harness import PROGRAM, Cluster, Connection, run, sql, until


def files_index(leader, node):
    """How far the files of a node are, as its leader has heard."""
    members = leader.status()["members"]
    return next(m["files_index"] for m in members if m["address"] == node.address)


@pytest.mark.parametrize("how", ["transfer", "umount"])
def test_leader_that_goes_hands_over_to_a_node_whose_files_are_up_to_date(workspace, db, how):
    """Only with these options does a follower's reader keep its node behind for as long as it likes."""
    cluster = Cluster(workspace, options=["--mode=single", "--reads=fresh"]).start()
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    sql(leader, "other.db", "CREATE TABLE t(a);")
    # each of the others in turn, or the one that is chosen might be so by chance
    for busy in range(2):
        cluster.wait_equal()
        cluster.wait_shown(db)  # until then the daemon has it locked now and then
        leader = cluster.wait_follows()
        lagging = cluster.followers()[busy]
        with Connection(lagging, db, busy_ms=5000) as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM t")
            sql(leader, db, "INSERT INTO t VALUES(2);", busy_ms=5000)
            sql(leader, "other.db", "INSERT INTO t VALUES(2);", busy_ms=5000)
            goal = leader.status()["commit_index"]

            def is_known():
                rest = [node for node in cluster.nodes if node not in (leader, lagging)]
                assert files_index(leader, rest[0]) >= goal
                assert files_index(leader, lagging) < goal
                return True

            until("the leader knows whose files are up to date", is_known)
            assert run([PROGRAM, how, str(leader.mnt)]).code == 0
            if how == "umount":
                leader.wait_ended()
            assert cluster.wait_leader(other_than=leader) is not lagging
            reader.execute("COMMIT")
        if how == "umount":
            leader.start()
    cluster.check_sound(db)


def test_leader_whose_disk_does_not_answer_hands_over(workspace, db):
    """Its heartbeats go on, so nobody else would stand; nor does anything fail, but nobody can write."""
    cluster = Cluster(workspace, lossy=True).start()
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    cluster.check_sound(db)
    others = [node for node in cluster.nodes if node is not leader]
    leader.disk.cut()
    try:

        def taken_over():
            return next((node for node in others if node.status()["role"] == "leader"), None)

        new = until("another node leads", taken_over, 60)  # it bears with its disk for four election timeouts
        sql(new, db, "INSERT INTO t VALUES(2);", busy_ms=10000)
        assert sql(new, db, "SELECT count(*) FROM t", busy_ms=5000) == "2"
    finally:
        leader.process.kill()
        leader.disk.release()
    leader.wait_ended()
    cluster.check_sound(db)
