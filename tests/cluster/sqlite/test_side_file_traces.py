"""After a checkpoint for a dead writer, each SQLite gets the -wal of its own database, or none."""

import pytest
from harness import PYTHON, Connection, Node, SqlError, run, sql, until

READ_BESIDE_A_WRITER = """
import sqlite3, sys
reader = sqlite3.connect(f"file:{sys.argv[1]}?mode=ro", uri=True, timeout=10)
print(*reader.execute("SELECT sum(a) FROM t").fetchall()[0])
writer = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=10)
writer.execute("INSERT INTO t VALUES(2)")
print(*reader.execute("SELECT sum(a) FROM t").fetchall()[0])
"""


def test_read_only_sqlite_of_another_pid_namespace_gets_the_real_wal_after_a_dead_writer(workspace):
    node = Node(workspace, "n1", prefix=["unshare", "--pid", "--fork", "--kill-child"]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a);", busy_ms=10000)
    dead = Connection(node, "a.db", busy_ms=10000)
    dead.execute("INSERT INTO t VALUES(1)")
    dead.kill9()
    result = run([PYTHON, "-c", READ_BESIDE_A_WRITER, str(node.path("a.db"))])
    assert result.out.split() == ["1", "3"], result


def test_connection_to_a_replaced_database_commits_nothing_into_the_empty_wal(node):
    for name in ("a.db", "new.db"):
        sql(node, name, "PRAGMA journal_mode=WAL; CREATE TABLE t(a);")
    with Connection(node, "a.db") as old:
        old.execute("PRAGMA locking_mode=EXCLUSIVE")  # it needs no -shm, and has not read yet
        node.path("new.db").rename(node.path("a.db"))
        dead = Connection(node, "a.db", busy_ms=10000)
        dead.execute("INSERT INTO t VALUES(1)")
        dead.kill9()
        until("the daemon has run its checkpoint", lambda: not (node.data / "a.db-wal").exists())
        with pytest.raises(SqlError, match="SQLITE_CANTOPEN"):
            old.execute("INSERT INTO t VALUES(2)")
    assert sql(node, "a.db", "SELECT a FROM t", busy_ms=10000) == "1"
