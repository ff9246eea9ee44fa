"""A program was killed after a cache spill, and its database is copied into the mount with the hot journal."""

import shutil
import sqlite3
from contextlib import closing

import pytest

import database_pairs
from database_pairs import connect
from harness import Node, sql_file

places = database_pairs.places  # a fixture
NAMES = ["x.db", "x.db-journal"]
SPILL = "INSERT INTO u VALUES(randomblob(3000));" * 60


def leave_hot_journal(directory, mode, is_new):
    """A copy of the open files is what a kill leaves."""
    with closing(sqlite3.connect(directory / "open.db", isolation_level=None)) as db:
        db.execute(f"PRAGMA journal_mode={mode}")
        if not is_new:
            db.executescript("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
        db.executescript("PRAGMA cache_size=1; BEGIN; CREATE TABLE u(x);" + SPILL)
        for name in NAMES:
            shutil.copy(directory / name.replace("x", "open"), directory / name)
    assert (directory / "x.db").read_bytes().startswith(bytes(100)) == is_new


@pytest.mark.parametrize("is_new", [True, False], ids=["new", "existing"])
@pytest.mark.parametrize("names", [NAMES, NAMES[::-1]], ids=["database_first", "journal_first"])
@pytest.mark.parametrize("mode", ["delete", "persist", "truncate", "wal", "exclusive"])
def test_program_starts_again(shared_cluster, places, tmp_path, mode, names, is_new):
    """With locking_mode=EXCLUSIVE, SQLite keeps the journal that it has rolled back, and writes the next into it."""
    setting = "locking_mode" if mode == "exclusive" else "journal_mode"
    leave_hot_journal(tmp_path, mode if mode in ("persist", "truncate") else "delete", is_new)
    for name in names:
        shutil.copy(tmp_path / name, places[0])
    with connect(places[names == NAMES]) as db:
        db.execute(f"PRAGMA {setting}={mode}")
        db.executescript("CREATE TABLE IF NOT EXISTS t(x); CREATE TABLE u(x); INSERT INTO t VALUES(2)")
    for place in places:
        rows = sql_file(place / "x.db", "SELECT group_concat(x) FROM t; PRAGMA integrity_check", busy_ms=10000)
        assert rows == ("2\nok" if is_new else "1,2\nok")
    assert shared_cluster.leader().database(f"{places[0].name}/x.db")["mode"] != "file"


@pytest.mark.parametrize("mode", ["single", "all"])
def test_first_transaction_is_rolled_back_in_each_mode(workspace, tmp_path, mode):
    node = Node(workspace, "n1", options=[f"--mode={mode}"]).start().wait_settled()
    leave_hot_journal(tmp_path, "delete", True)
    for name in NAMES:
        shutil.copy(tmp_path / name, node.mnt)
    assert sql_file(node.path("x.db"), "CREATE TABLE u(x); INSERT INTO u VALUES(2); SELECT x FROM u") == "2"
