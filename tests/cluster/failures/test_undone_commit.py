"""The daemon commits a database at its fsync, and SQLite undoes that when another database of the transaction fails."""

import pytest
from harness import Cluster, Connection, SqlError, sql, until

CONTENT = "SELECT hex(sha3(x)) FROM t; PRAGMA integrity_check"


@pytest.mark.parametrize("mode", ["MEMORY", "DELETE"])
def test_undone_commit_that_shrank_a_database_leaves_it_whole(workspace, mode):
    """With DELETE, the commit is early because the main database is outside the mount."""
    cluster = Cluster(workspace, options=["--max-transaction", "1M"]).start()
    leader = cluster.wait_follows()
    sql(leader, "a.db", "PRAGMA auto_vacuum=FULL; CREATE TABLE t AS SELECT randomblob(200000) AS x", busy_ms=10000)
    sql(leader, "b.db", "CREATE TABLE t(x)", busy_ms=10000)
    content, size = sql(leader, "a.db", CONTENT), leader.path("a.db").stat().st_size
    with Connection(leader, workspace.base / "main.db", busy_ms=10000) as writer:
        writer.execute("CREATE TABLE t(x)")
        for name in "ab":
            writer.execute(f"ATTACH ? AS {name}", str(leader.path(f"{name}.db")))
            for pragma in (f"journal_mode={mode}", "secure_delete=OFF", "cache_size=10000"):
                writer.execute(f"PRAGMA {name}.{pragma}")

        def delete_beside(blob_bytes):
            writer.execute("BEGIN")
            writer.execute("INSERT INTO main.t VALUES(1)")
            writer.execute("DELETE FROM a.t")
            writer.execute(f"INSERT INTO b.t VALUES(randomblob({blob_bytes}))")
            writer.execute("COMMIT")

        with pytest.raises(SqlError, match="full"):
            delete_beside(2_000_000)
        assert cluster.wait_same("a.db", CONTENT) == content
        # A follower that has it open keeps the size, and the kernel reports a close late.
        until("only the writer has it open", lambda: leader.database("a.db")["delegation"]["open_nodes"] == 1)
        delete_beside(10)
        assert leader.path("a.db").stat().st_size < size / 10
        assert not leader.database("a.db")["uncommitted"]
    cluster.wait_shown("a.db")
    cluster.check_sound("a.db")
    assert {node.path("a.db").stat().st_size for node in cluster.nodes} == {leader.path("a.db").stat().st_size}
