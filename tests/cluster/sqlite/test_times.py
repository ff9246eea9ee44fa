"""`ls -l` shows the same for a closed database on every node, with the time of its last commit."""

import os
import time

import pytest
from fetching import Fetches, outgrow
from harness import PROGRAM, Cluster, Connection, run, sql, until

MODES = ["wal", "delete"]
LONG_AGO_NS = 1_000_000_000_123_456_789


def listed(path):
    st = path.stat()
    return st.st_size, st.st_uid, st.st_gid, st.st_mode, st.st_mtime_ns


def agreed(cluster, db):
    """What all nodes show. Another node than the writer's checkpoints a moment after its last close."""
    cluster.wait_equal()
    until("all nodes list the same", lambda: len({listed(node.path(db)) for node in cluster.nodes}) == 1)
    return listed(cluster.nodes[0].path(db))


def commit(node, db, script="INSERT INTO t VALUES(1)"):
    """Returns the range of times in which that was."""
    before = time.time_ns()
    sql(node, db, script, busy_ms=10000)
    return range(before, time.time_ns())


def succeeds(*words):
    result = run([PROGRAM, *words], 60)
    assert result.code == 0, result


@pytest.mark.parametrize("mode", MODES)
def test_time_is_that_of_the_last_commit_and_lasts_through_restarts(cluster, db, mode):
    leader, (away, other) = cluster.leader(), cluster.followers()
    commit(leader, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(99999))")
    leader.path(db).chmod(0o640)
    os.chown(leader.path(db), 12, 34)
    agreed(cluster, db)
    away.stop()
    span = commit(leader, db, "DELETE FROM t; VACUUM")
    away.start()
    shown = agreed(cluster, db)
    assert shown[-1] in span and shown[1:4] == (12, 34, 0o100640)
    away.stop()  # with a snapshot
    other.kill9()  # without
    away.start()
    other.start()
    assert agreed(cluster, db) == shown


@pytest.mark.parametrize("checkpoint", [None, "PASSIVE", "TRUNCATE"])
def test_late_checkpoints_change_no_time(cluster, db, checkpoint):
    leader, follower = cluster.leader(), cluster.followers()[0]
    commit(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    cluster.wait_shown(db)
    with Connection(leader, db, busy_ms=5000) as writer, Connection(follower, db, busy_ms=5000) as reader:
        assert reader.value("SELECT count(*) FROM t") == 0
        before = time.time_ns()
        writer.execute("INSERT INTO t VALUES(1)")
        span = range(before, time.time_ns())
        cluster.wait_equal()
        while_open = [listed(node.path(db)) for node in (leader, follower)]
        if checkpoint:  # then the close writes nothing, which would make the kernel ask again
            writer.execute(f"PRAGMA wal_checkpoint({checkpoint})")
            listed(leader.path(db))
    shown = agreed(cluster, db)
    assert shown[-1] in span
    assert shown not in while_open, "a program that compares times would miss the checkpoint"


@pytest.mark.parametrize("mode", MODES)
def test_time_that_is_set_lasts_until_the_next_commit(cluster, db, mode):
    leader, follower = cluster.leader(), cluster.followers()[0]
    commit(leader, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
    os.utime(leader.path(db), ns=(LONG_AGO_NS, LONG_AGO_NS))
    assert agreed(cluster, db)[-1] == LONG_AGO_NS
    assert run(["cp", "-p", leader.path(db), leader.path(f"copy_{db}")]).code == 0
    assert sql(leader, f"copy_{db}", "SELECT count(*) FROM t", busy_ms=5000) == "0"
    assert agreed(cluster, f"copy_{db}")[-1] == LONG_AGO_NS
    span = commit(leader, db)
    follower.kill9()
    follower.start()
    assert agreed(cluster, db)[-1] in span


def test_transaction_over_two_databases_gives_both_a_time(cluster, db):
    leader = cluster.leader()
    attach = f"ATTACH '{leader.path('b_' + db)}' AS b;"
    commit(leader, db, f"{attach} CREATE TABLE t(x); CREATE TABLE b.u(x)")
    span = commit(leader, db, f"{attach} BEGIN; INSERT INTO t VALUES(1); INSERT INTO u VALUES(1); COMMIT")
    assert agreed(cluster, db)[-1] in span and agreed(cluster, f"b_{db}")[-1] in span


def test_snapshot_transfer_brings_the_time(workspace, db):
    cluster = Cluster(workspace, options=["--log-size=4M"]).start()
    leader, away = cluster.leader(), cluster.followers()[0]
    commit(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    cluster.wait_equal()
    away.stop()
    span = commit(leader, db)
    outgrow(leader, "pushed.db")
    fetches = Fetches(away)
    away.start()
    fetches.wait()
    assert agreed(cluster, db)[-1] in span


@pytest.mark.parametrize("mode", MODES)
def test_restore_brings_the_time_back(cluster, db, tmp_path, mode):
    leader = cluster.leader()
    commit(leader, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
    shown = agreed(cluster, db)
    succeeds("backup", leader.mnt, tmp_path / "a.tar", db)
    commit(leader, db)
    succeeds("restore", tmp_path / "a.tar", leader.mnt, "--force")
    assert agreed(cluster, db) == shown
