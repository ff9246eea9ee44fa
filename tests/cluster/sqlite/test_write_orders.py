"""Any order and any cutting of the writes to a -wal gives the same commit."""

import pytest

from harness import Connection, sql
from preloads import preloaded

TOTALS = "SELECT count(*), sum(n), sum(length(b)) FROM t"
FILL = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < 40) INSERT INTO t SELECT 1, {} FROM c"


def write(connection, page_size):
    """Commits 10 times in each of three generations of the -wal. Equal pages make frames valid too early."""
    for _ in range(3):
        for n in range(8):
            connection.execute(f"INSERT INTO t VALUES({n}, zeroblob({n * page_size // 2}))")
        for end in "COMMIT", "ROLLBACK":
            for statement in "BEGIN", FILL.format(f"randomblob({page_size // 3})"), "UPDATE t SET n = n + 1", end:
                connection.execute(statement)
        for statement in "SAVEPOINT s", FILL.format(f"zeroblob({page_size // 3})"), "UPDATE t SET n = n + 1":
            connection.execute(statement)
        for statement in "SAVEPOINT u", FILL.format(f"zeroblob({page_size})"), "ROLLBACK TO u", "RELEASE s":
            connection.execute(statement)
        assert connection.value("PRAGMA wal_checkpoint(RESTART)") == 0
    connection.execute("INSERT INTO t VALUES(7, NULL)")


@pytest.mark.parametrize(
    "page_size, locking", [(512, "NORMAL"), (4096, "NORMAL"), (4096, "EXCLUSIVE"), (65536, "NORMAL")]
)
def test_reordered_writes_commit_what_the_writer_sees(cluster, db, tmp_path_factory, page_size, locking):
    leader = cluster.wait_follows()
    sql(leader, db, f"PRAGMA page_size={page_size}; PRAGMA journal_mode=WAL; CREATE TABLE t(n, b)")
    env = {"LD_PRELOAD": str(preloaded(tmp_path_factory, "other_habits")), "HABIT_SEED": str(page_size)}
    version = leader.database(db)["version"]
    writer = Connection(leader, db, busy_ms=20000, env=env)
    writer.execute(f"PRAGMA locking_mode={locking}")
    writer.execute("PRAGMA cache_size=2")
    write(writer, page_size)
    totals = "|".join(map(str, writer.execute(TOTALS)[0]))
    assert totals.startswith("265|") and leader.database(db)["version"] == version + 31
    writer.kill9()
    for node in cluster.nodes:
        assert sql(node, db, f"{TOTALS}; PRAGMA integrity_check", busy_ms=20000) == f"{totals}\nok"


def test_writer_that_mixes_two_orders_commits_after_a_rolled_back_spill(node, db, tmp_path_factory):
    """The second transaction spills one page over a rolled-back frame, replaces it, and extends the -wal."""
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE a(n); CREATE TABLE b(n); CREATE TABLE c(n)")
    env = {"LD_PRELOAD": str(preloaded(tmp_path_factory, "other_habits")), "HABIT_MIX": "1"}
    writer = Connection(node, db, busy_ms=20000, env=env)
    for statement in (
        "INSERT INTO c VALUES(0); PRAGMA cache_size=1;"
        "BEGIN; INSERT INTO a VALUES(9); INSERT INTO b VALUES(9); INSERT INTO c VALUES(9); ROLLBACK;"
        "BEGIN; INSERT INTO a VALUES(1); SELECT * FROM c; INSERT INTO a VALUES(2); INSERT INTO b VALUES(3); COMMIT"
    ).split(";"):
        writer.execute(statement)
    writer.kill9()
    assert sql(node, db, "SELECT group_concat(n) FROM (SELECT n FROM a UNION ALL SELECT n FROM b)") == "1,2,3"
