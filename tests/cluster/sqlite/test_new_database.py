"""A connection to a file that is still empty is SQLite's too."""

import shutil
import sqlite3
from contextlib import closing

import pytest

import modes
from attached import leftovers, make, turns
from harness import Connection, Node, sql, sql_file
from log_contents import log, objects

reused_node = modes.reused_node  # a fixture


@pytest.mark.parametrize("files", ["replicate", "local"])
def test_transaction_beside_an_empty_main_database_is_one_entry(workspace, files):
    """SQLite names the super-journal after the main database, in which the transaction need not write."""
    node = Node(workspace, "n1", options=[f"--files={files}"]).start()
    a, b, _ = make(node, "a.db")
    node.path("touched").touch()
    for turn, main in enumerate(["new.db", "new", "touched"]):
        with Connection(node, main, busy_ms=10000) as writer:
            writer.execute(f"ATTACH '{node.path(a)}' AS a")
            writer.execute(f"ATTACH '{node.path(b)}' AS b")
            writer.execute("BEGIN")
            for name in "ab":
                writer.execute(f"INSERT INTO {name}.t VALUES({turn}, 0)")
            writer.execute("COMMIT")
    assert turns(node, a) == turns(node, b) == [0, 1, 2]
    assert not leftovers(node)
    node.stop()
    assert [entry["type"] for entry in objects(log(node, "--json"))["entry"]].count("group") == 3


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_program_overwrites_the_database_that_its_idle_connection_has_created(shared_node, db, tmp_path, mode):
    script = f"PRAGMA journal_mode={mode}; CREATE TABLE t AS SELECT {{}} AS x"
    sql_file(tmp_path / "backup.db", script.format(2))
    with closing(sqlite3.connect(shared_node.path(db), timeout=20, isolation_level=None)) as old:
        old.executescript(script.format(1))
        shutil.copyfile(tmp_path / "backup.db", shared_node.path(db))
        with pytest.raises(sqlite3.OperationalError):
            old.execute("DELETE FROM t")
    assert sql(shared_node, db, "SELECT x FROM t", busy_ms=10000) == "2"
