"""In the mode `all`, a writer that is alone needs no busy timeout, even on a node that a backup has made stale."""

import select
import time

import pytest

import cluster_pools
from cluster_pools import JOURNALS
from freshness import fresh_nodes, reads
from harness import Cluster, Connection, Hang, read_proc, sql, until
from lock_agents import DONE, Agent
from pauses import standstill

pool = cluster_pools.pool  # a fixture
three = cluster_pools.three  # a fixture


@pytest.mark.parametrize("journal", JOURNALS)
def test_transaction_waits_for_the_commits_that_its_node_lacks(three, pool, journal):
    first, _, last = pool(journal)
    first.execute("UPDATE t SET x = 1")
    with standstill(three.nodes[2]):
        first.execute("UPDATE t SET x = 2")
        last.send("UPDATE t SET x = x + 1")
        # A stale node refuses a read mark at once, and SQLite sleeps before it asks again.
        place = b"nanosleep" if journal == "wal" else b"request_wait_answer"
        until("it waits", lambda: place in read_proc(last.process.pid, "wchan"))
    last.receive()
    assert last.value("SELECT x FROM t") == 3


def test_transaction_with_fresh_reads_waits_as_long_as_an_election_can_take(workspace, db):
    """Its first read index fails after one election timeout. The leader is silent, so it may yet vote."""
    cluster = Cluster(workspace, 2, ["--reads=fresh", "--election-timeout", "1000"]).start()
    sql(cluster.nodes[0], db, "CREATE TABLE t(x)", busy_ms=20000)
    cluster.wait_equal()
    with Connection(cluster.nodes[1], db, 20000) as reader, Connection(cluster.nodes[0], db, 20000) as writer:
        reader.execute("SELECT x FROM t")
        writer.execute("BEGIN IMMEDIATE")  # the reader's node would not wait if it had the delegation
        fresh_nodes(cluster)
        paused = time.monotonic()
        cluster.nodes[0].pause()
        until("no late message can refresh it", lambda: not cluster.nodes[1].status()["leader"])
        until("it is stale", lambda: not reads(cluster.nodes[1])["fresh"])
        began = time.monotonic()
        assert reader.value("SELECT count(*) FROM t") == 0
        ended = time.monotonic()
        cluster.nodes[0].resume()
        assert ended - began > 1.99 or ended - paused > 3.7  # no call waits after three timeouts without a leader


def test_read_mark_that_is_not_repeated_does_not_exempt_the_next_transaction(workspace, db):
    """SQLite keeps the mark that has waited if its snapshot already had the commit. A strict node refuses the mark."""
    three = Cluster(workspace, options=["--reads=fresh", "--commit-timeout=600"]).start()
    sql(three.nodes[0], db, "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 0 AS x")
    writer, *others = (Connection(node, db) for node in three.nodes)
    assert [connection.value("SELECT x FROM t") for connection in (writer, *others)] == [0] * 3
    writer.execute("UPDATE t SET x = 1")
    reader = Agent(three.nodes[2], db)
    lock = "sys.modules['fcntl'].lockf(shm, {}, 1, {})".format
    try:
        assert reader("(shm := os.open(sys.argv[1] + '-shm', os.O_RDWR))").isdigit()
        assert reader(lock("SH | NB", 128)) == DONE
        for _ in range(2):
            time.sleep(0.5)  # SQLite would have repeated the call by now
            with standstill(three.nodes[2]):
                writer.execute("UPDATE t SET x = x + 1")
                began = time.monotonic()
                reader.send(lock("SH | NB", 127))
                is_answered = select.select([reader.process.stdout], [], [], 0.2)[0]
                assert not is_answered or time.monotonic() - began > 0.79, "it neither waits nor has given up"
            assert reader.receive() == DONE
            assert reader(lock("UN", 127)) == DONE
            fresh_nodes(three)
    finally:
        reader.end()


@pytest.mark.soak(unless=["DELETE-new", "WAL-settled"])
@pytest.mark.parametrize("leader_is", ["new", "settled"])
@pytest.mark.parametrize("journal", ["DELETE", "WAL"])
def test_commit_of_a_dead_follower_precedes_the_next_transaction(workspace, db, journal, leader_is):
    """The commit has no majority yet, so no read index covers it. A leader is new for one election timeout."""
    timeout_s = 60 if leader_is == "new" else 10
    cluster = Cluster(workspace, 4, ["--election-timeout", str(timeout_s * 1000)]).start()
    cluster.wait_voters()
    leader, follower, *others = fresh_nodes(cluster)
    sql(leader, db, f"PRAGMA journal_mode={journal}; CREATE TABLE t(x); INSERT INTO t VALUES(0)", busy_ms=20000)
    if leader_is == "settled":
        time.sleep(timeout_s)
    with Connection(follower, db, 20000) as dead, Connection(leader, db) as survivor:
        assert survivor.value("SELECT x FROM t") == 0
        dead.execute("BEGIN IMMEDIATE")
        dead.execute("UPDATE t SET x = x + 1")
        before = leader.status()["log"]["last_index"]
        for node in others:
            node.pause()
        dead.send("COMMIT")
        until("the commit has arrived", lambda: leader.status()["log"]["last_index"] > before)
        if leader_is == "settled":
            assert survivor.value("SELECT x FROM t") == 0, "no reader waits for a live writer"
        follower.kill9()
        until("the connection is down", lambda: not all(m["connected"] for m in leader.status()["members"]))
        survivor.execute("BEGIN")
        survivor.send("SELECT x FROM t")
        with pytest.raises(Hang):
            survivor.receive(0.2)
        for node in others:
            node.resume()
        survivor.receive()
        survivor.execute("UPDATE t SET x = x + 1")
        survivor.execute("COMMIT")
        assert survivor.value("SELECT x FROM t") == 2
