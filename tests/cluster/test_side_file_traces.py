"""After a checkpoint for a dead writer, an empty -wal stays for a moment. No SQLite may take it for its own."""

from harness import PYTHON, Connection, Node, run, sql, until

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
