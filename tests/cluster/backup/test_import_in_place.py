"""`import MOUNTPOINT MOUNTPOINT` adds the files that a node other than the first had in its mount point."""

import os
import sqlite3
from contextlib import closing

import former
import pytest
from copies import dqlitefs
from harness import Node, SqlError, Workspace, run, sql, sql_file


@pytest.fixture
def node():
    """A stopped member with an application's database in its mount point. /var/tmp has immutable directories, which a
    tmpfs may lack."""
    with Workspace("/var/tmp") as workspace:
        node = Node(workspace, "n1").start()
        node.stop()
        sql(node, "app.db", "CREATE TABLE t AS SELECT 'old' AS x")
        yield node


@pytest.mark.parametrize("protect", ["--protect", "--no-protect"])
def test_old_files_move_aside_whole(node, protect):
    taken, aside = node.dir / "mnt.before-import", node.dir / "mnt.before-import.2"
    taken.mkdir()
    node.path("uploads").mkdir()
    node.path("uploads/a.txt").write_text("text")
    node.options.append(protect)
    node.start().wait_settled()
    result = dqlitefs("import", node.mnt, node.mnt)
    assert result.code == 0 and f"aside to {aside}:" in result.err, result
    assert sql(node, "app.db", "SELECT x FROM t") == "old" and node.mnt.stat().st_mode & 0o777 == 0o755
    assert dqlitefs("import", node.mnt, node.mnt).code == 0
    node.stop()
    assert sorted(node.dir.glob("mnt.*")) == [taken, aside] and not os.listdir(taken)
    assert os.listdir(node.mnt) == [] and aside.stat().st_mode & 0o777 == 0o700
    assert sql_file(aside / "app.db", "SELECT x FROM t") == "old"
    assert (aside / "uploads/a.txt").read_text() == "text"
    with pytest.raises(SqlError, match="unable to open" if protect == "--protect" else "no such table"):
        sql(node, "app.db", "SELECT x FROM t")


def test_files_that_the_previous_release_hides_are_imported(workspace):
    node = Node(workspace, "n1", options=["--protect"])
    sql(node, "app.db", "CREATE TABLE t AS SELECT 'old' AS x")
    node.program = former.program()
    node.start().wait_settled()
    assert dqlitefs("import", node.mnt, node.mnt).code == 0
    assert sql(node, "app.db", "SELECT x FROM t") == "old"
    node.stop()
    assert os.listdir(node.mnt) == [] and os.listdir(node.dir / "mnt.before-import") == ["app.db"]
    with pytest.raises(PermissionError):
        node.path("app.db").touch()


def test_incomplete_import_moves_nothing_and_says_so(node):
    assert run(["mkfifo", node.path("pipe")]).code == 0
    node.start().wait_settled()
    result = dqlitefs("import", node.mnt, node.mnt)
    assert result.code == 1 and f"the old files stay in {node.mnt}.not-imported" in result.err, result
    assert sorted(os.listdir(f"{node.mnt}.not-imported")) == ["app.db", "pipe"]


def test_directory_that_another_user_has_named_so_is_not_imported(node):
    node.start().wait_settled()
    os.chown(f"{node.mnt}.not-imported", 60001, 60001)
    assert dqlitefs("import", node.mnt, node.mnt).code == 0
    assert os.listdir(node.mnt) == []


def test_wal_of_an_interrupted_move_is_not_played_into_the_database(node):
    with closing(sqlite3.connect(node.path("app.db"), isolation_level=None)) as database:
        database.executescript("PRAGMA journal_mode=wal; UPDATE t SET x = 'in the wal'")
        wal = node.path("app.db-wal").read_bytes()
    node.start().wait_settled()
    assert dqlitefs("import", node.mnt, node.mnt).code == 0
    sql(node, "app.db", "UPDATE t SET x = 'new'")
    node.stop()
    node.path("app.db-wal").write_bytes(wal)
    node.start().wait_settled()
    result = dqlitefs("import", node.mnt, node.mnt)
    assert sql(node, "app.db", "SELECT x FROM t") == "new"
    assert result.code == 1 and "left out app.db-wal: its database is missing" in result.err, result


def test_name_that_the_cluster_has_gets_a_remedy_that_keeps_both_databases(node):
    node.start().wait_settled()
    sql(node, "app.db", "PRAGMA journal_mode=wal; CREATE TABLE t AS SELECT 'new' AS x")
    result = dqlitefs("import", node.mnt, node.mnt)
    assert result.code == 1 and "rename it, and import again" in result.err, result
    node.path("app.db").rename(node.path("other.db"))
    result = dqlitefs("import", node.mnt, node.mnt)
    assert result.code == 0 and "moved the old files aside" in result.err, result
    assert [sql(node, name, "SELECT x FROM t") for name in ("app.db", "other.db")] == ["old", "new"]
