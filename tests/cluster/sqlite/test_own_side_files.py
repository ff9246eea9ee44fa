"""The daemon's own side files are hidden, listed ones can be removed, and idle connections do not prevent a rename."""

import errno
import os
import shutil
import sqlite3
from contextlib import closing

import pytest
from harness import Cluster, Connection, Workspace, run, sql_file, until
from modes import MODES, SINGLE

ROWS = "SELECT group_concat(x) FROM t"


@pytest.fixture(scope="module", params=MODES)
def three(request):
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=MODES[request.param]).start()
        cluster.wait_follows()
        yield cluster


@pytest.fixture
def here(three, workspace):
    """A new directory, on the leader."""
    path = three.leader().path(workspace.base.name)
    path.mkdir()
    return path


@pytest.fixture
def there(three, here):
    """The same on a follower."""
    return three.followers()[0].path(here.name)


@pytest.fixture
def writable(three, here, there):
    """The same on a follower, if that may write."""
    return here if SINGLE in three.nodes[0].options else there


def connect(path):
    return closing(sqlite3.connect(path, timeout=20, isolation_level=None))


def make(path, mode="wal", row=1):
    with connect(path) as db:
        db.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t AS SELECT {row} AS x")


def value(db):
    return db.execute(ROWS).fetchall()[0][0]


def rows(path):
    with connect(path) as db:
        return value(db)


def shell(command, directory):
    result = run(["sh", "-ec", command], cwd=str(directory))
    assert (result.code, result.err) == (0, ""), result


def state(directory):
    names, about = sorted(os.listdir(directory)), directory.stat()
    return names, about.st_mtime_ns, about.st_ctime_ns


@pytest.mark.parametrize("mode", ["wal", "truncate", "persist"])
def test_reading_a_closed_database_changes_nothing_in_its_directory(here, there, writable, tmp_path, mode):
    make(here / "a.db", mode)
    for directory in (there, here):
        before = state(directory)
        with open(directory / "a.db", "rb"):
            assert state(directory) == before
        shell(f"tar cf {tmp_path}/a.tar .; cp -a . {tmp_path}/cp; rsync -a . {tmp_path}/rsync", directory)
        assert state(directory) == before
        until("no -wal is found", lambda: not (directory / "a.db-wal").exists())
    shell(f"mv {writable} {tmp_path}/mv", tmp_path)
    for tool in ("cp", "rsync", "mv"):
        assert sql_file(tmp_path / tool / "a.db", ROWS) == "1"


def test_commits_in_the_daemons_wal_are_listed_and_the_name_stays(here, there, tmp_path):
    make(here / "a.db")
    with open(there / "a.db", "rb"):
        with connect(here / "a.db") as db:
            db.execute("INSERT INTO t VALUES(2)")
        shutil.copytree(there, tmp_path / "copy")
    assert sql_file(tmp_path / "copy/a.db", ROWS) == "1,2"
    until("the checkpoint is done", lambda: not (there / "a.db-wal").stat().st_size)
    (there / "a.db").read_bytes()
    (there / "a.db-wal").unlink()
    assert os.listdir(there) == ["a.db"]
    assert rows(there / "a.db") == "1,2"


@pytest.mark.parametrize("mode", ["wal", "truncate"])
@pytest.mark.parametrize("call", ["unlink", "rename"])
@pytest.mark.parametrize("reverse", [False, True])
def test_listed_side_files_can_be_removed_or_moved_in_any_order(here, writable, mode, call, reverse):
    old, new = writable / "old", writable / "new"
    old.mkdir()
    new.mkdir()
    make(old / "a.db", mode)
    with open(old / "a.db", "rb"):
        assert rows(old / "a.db") == "1"
        if mode == "wal":
            with connect(here / "old/a.db") as db:
                db.execute("CREATE TABLE u(x)")
        names = sorted(os.listdir(old), reverse=reverse)
    assert len(names) > 1 or (mode == "wal" and writable == here)
    for name in names:
        if call == "unlink":
            (old / name).unlink()
        else:
            (old / name).rename(new / name)
    old.rmdir()
    if call == "rename":
        assert rows(here / "new/a.db") == rows(new / "a.db") == "1"


@pytest.mark.parametrize("tool", ["cp", "rsync -I"])
def test_hidden_wal_does_not_block_a_copied_one(here, writable, tmp_path, tool):
    make(here / "a.db")
    assert rows(writable / "a.db") == "1"
    make(tmp_path / "a.db", row=2)
    with connect(tmp_path / "a.db") as source:
        source.execute("INSERT INTO t VALUES(3)")
        shell(f"{tool} a.db-wal {writable}; {tool} a.db {writable}", tmp_path)
    assert rows(here / "a.db") == "2,3"


@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("change", ["rename", "directory", "overwrite"])
def test_idle_connection_allows_a_migration_and_cannot_harm_the_new_database(here, writable, tmp_path, mode, change):
    path = writable / "in/a.db"
    path.parent.mkdir()
    make(path, mode)
    make(tmp_path / "new.db", mode, row=3)
    with connect(path) as old:
        old.execute("INSERT INTO t VALUES(2)")
        if change == "rename":
            path.rename(writable / "in/b.db")
            assert rows(writable / "in/b.db") == rows(here / "in/b.db") == "1,2"
        elif change == "directory":
            path.parent.rename(writable / "out")
            path.parent.mkdir()
            assert rows(writable / "out/a.db") == rows(here / "out/a.db") == "1,2"
        shutil.copyfile(tmp_path / "new.db", path)
        with connect(path) as new:
            new.executescript("INSERT INTO t VALUES(4); BEGIN; INSERT INTO t VALUES(5)")
            names = sorted(os.listdir(path.parent))
            for statement in (ROWS, "DELETE FROM t", "PRAGMA wal_checkpoint; PRAGMA journal_mode=OFF; VACUUM"):
                with pytest.raises(sqlite3.OperationalError):
                    old.executescript(statement)
            old.close()
            assert sorted(os.listdir(path.parent)) == names
            new.execute("COMMIT")
    assert rows(path) == rows(here / "in/a.db") == "3,4,5"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_transaction_prevents_an_overwrite(writable, mode):
    make(writable / "a.db", mode)
    with connect(writable / "a.db") as db:
        for begin in ("BEGIN", "BEGIN IMMEDIATE"):
            db.execute(begin)
            assert value(db) == "1"
            with pytest.raises(OSError, match=os.strerror(errno.EBUSY)):
                (writable / "a.db").write_bytes(b"")
            db.execute("COMMIT")


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_idle_reader_behind_the_write_fence_allows_a_rename(three, here, writable, mode):
    make(here / "a.db", mode)
    with Connection(three.leader(), f"{here.name}/a.db", busy_ms=20000) as writer, connect(writable / "a.db") as old:
        assert value(old) == "1"
        writer.execute("INSERT INTO t VALUES(2)")
        (writable / "a.db").rename(writable / "b.db")
    assert rows(writable / "b.db") == "1,2"
