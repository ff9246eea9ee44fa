"""What applications do to their databases, and to themselves: each is told once in the log, and shown by status."""

import pytest

from fetching import LARGE_PAGES
from conditions import check_notice, provokes
from harness import Connection, Node, sql, until

ROWS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<4000)"


def lines(node, text):
    return [line for line in node.log_text().splitlines() if text in line]


@pytest.mark.soak(unless=["without_checkpoints"])
@pytest.mark.parametrize("reads", [True, False], ids=["beside_a_reader", "without_checkpoints"])
@provokes("wal-grows")
def test_wal_that_grows_is_told_of_once_and_by_status(workspace, db, reads):
    node = Node(workspace, "n1", options=["--log-size", "16M"]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    with Connection(node, db) as reader, Connection(node, db, busy_ms=5000, timeout=60) as writer:
        writer.execute(LARGE_PAGES)
        writer.execute("PRAGMA journal_mode=WAL")
        writer.execute("CREATE TABLE t(a, b)")
        if reads:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM t")
        else:
            writer.execute("PRAGMA wal_autocheckpoint=0")
        assert node.database(db)["long_wal_bytes"] == 0

        def is_told():
            """After 16 MiB more: without a reader two durable points have to find it long, and longer."""
            writer.execute("DELETE FROM t")
            writer.execute(f"{ROWS} INSERT INTO t SELECT i, randomblob(3900) FROM n")
            return lines(node, "the -wal grows")

        holder = f"{reader.process.pid} (" if reads else ""
        until("the log tells of it", is_told, 60, 0.3)
        [line] = lines(node, "the -wal grows")
        assert db in line and holder in line
        entry = node.database(db)
        assert entry["long_wal_bytes"] > 64 << 20 and entry["held_by"].startswith(holder)
        assert "LONG -WAL of" in node.text_status()
        check_notice(node, "wal-grows")
        if reads:
            reader.execute("COMMIT")
        writer.execute("PRAGMA wal_checkpoint(RESTART)")
        writer.execute("INSERT INTO t VALUES(1, 2)")
        assert node.database(db)["long_wal_bytes"] == 0
        assert node.database(db)["held_by"] == ""
    assert len(lines(node, "the -wal grows")) == 1


@pytest.mark.leader_only
def test_reader_that_keeps_replication_out_is_named(shared_cluster, db):
    leader, follower = shared_cluster.leader(), shared_cluster.followers()[0]
    sql(leader, db, "CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    shared_cluster.check_sound(db)
    with Connection(follower, db) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM t")
        sql(leader, db, "INSERT INTO t VALUES(2);", busy_ms=5000)
        holder = f"{reader.process.pid} ("
        until("it lags", lambda: follower.database(db)["behind"])
        assert follower.database(db)["held_by"].startswith(holder)
        assert f"held by {holder}" in follower.text_status()
        until(
            "the log names it",
            lambda: [line for line in lines(follower, "holds a lock") if db in line],
        )
        [line] = [line for line in lines(follower, "holds a lock") if db in line]
        assert holder in line
        reader.execute("COMMIT")
    shared_cluster.check_sound(db)
    assert follower.database(db)["held_by"] == ""
