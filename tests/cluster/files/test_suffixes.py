"""Names that end like SQLite's side files, and databases that are copied with their -wal."""

import contextlib
import fcntl
import mmap
import os
import sqlite3

import pytest
from harness import PROGRAM, run, sql

SUFFIXES = ["-wal", "-shm", "-journal", "-mj0A1B2C93D"]
COUNT = "SELECT count(*) FROM t"


def ok(*command):
    result = run([str(word) for word in command], timeout=60)
    assert result.code == 0, result


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir() if path.is_file() and path.name[0] != "."}


@pytest.fixture
def places(shared_cluster, workspace):
    """One new directory, on a follower and on the leader."""
    here, there = (n.path(workspace.base.name) for n in (shared_cluster.followers()[0], shared_cluster.leader()))
    here.mkdir()
    yield here, there
    for place in (here, there):  # each node has its own side files
        ok("rm", "-rf", *place.iterdir())


@pytest.fixture
def pair(workspace):
    """The bytes of a database with one row, and of its -wal with two more."""
    path = workspace.base / "source"
    with contextlib.closing(sqlite3.connect(path)) as source:
        source.executescript(
            "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1); PRAGMA wal_checkpoint(TRUNCATE);"
            "INSERT INTO t VALUES(2); INSERT INTO t VALUES(3);"
        )
        return {"": path.read_bytes(), "-wal": path.with_name("source-wal").read_bytes()}


def count(path):
    with contextlib.closing(sqlite3.connect(path, timeout=20)) as connection:
        return connection.execute(COUNT).fetchone()[0]


@pytest.mark.parametrize("base", ["fix", "gone.db"])
def test_file_with_a_suffix_outlives_whatever_happens_to_its_neighbor(places, base):
    here, there = places
    wanted = {base + suffix: suffix.encode() for suffix in SUFFIXES}
    for name, content in wanted.items():
        (here / "etilqs_new").write_bytes(content)
        (here / "etilqs_new").rename(here / name)
    (there / base).touch()
    assert sorted(os.listdir(here)) == sorted([base, *wanted])
    (here / base).write_text("text")
    (there / base).rename(there / "other")
    (there / "other").rename(there / base)
    here.rename(f"{here}.moved")
    os.rename(f"{here}.moved", here)
    (here / base).unlink()
    assert contents(here) == contents(there) == wanted


def test_directory_and_link_can_have_a_suffix(places):
    here, there = places
    (here / "a-wal").mkdir()
    (here / "a").touch()
    (here / "a-journal").symlink_to("a")
    (here / "a-shm").mkdir()
    assert sorted(os.listdir(there)) == ["a", "a-journal", "a-shm", "a-wal"]


def test_name_and_database_exclude_each_other(places, pair):
    here, there = places
    (here / "a-shm").write_text("a poem")
    (there / "b").write_bytes(pair[""])
    with pytest.raises(PermissionError):
        (there / "b").rename(there / "a")
    with pytest.raises(PermissionError):
        (here / "a-shm").rename(here / "b-shm")
    assert run(["sqlite3", str(there / "a"), "CREATE TABLE t(x)"]).code != 0
    (here / "a").write_bytes(pair[""])
    assert (there / "a").read_bytes() == pair[""]
    assert (there / "a-shm").read_text() == "a poem"


def test_new_database_replaces_empty_side_files(shared_cluster, places):
    here, there = places
    for suffix in SUFFIXES[:3]:
        (there / f"x.db{suffix}").touch()
    script = "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1);"
    sql(shared_cluster.followers()[0], f"{here.name}/x.db", script, busy_ms=20000)
    assert count(there / "x.db") == 1


@pytest.mark.parametrize("order", [("", "-wal"), ("-wal", "")], ids=["database first", "database last"])
@pytest.mark.parametrize("draft", ["x.db{}", "x.db{}.part", "new{}"])
def test_pair_is_copied_without_truncation_and_through_temporary_names(places, pair, order, draft):
    here, there = places
    for suffix in order:
        with open(os.open(here / draft.format(suffix), os.O_RDWR | os.O_CREAT), "wb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # as .NET does
            file.write(pair[suffix])
    for suffix in order:
        (here / draft.format(suffix)).rename(here / f"x.db{suffix}")
    assert count(there / "x.db") == count(here / "x.db") == 3


def test_lone_wal_is_replicated_and_joins_its_database_on_another_node(places, pair):
    here, there = places
    (here / "x.db-wal").write_bytes(pair["-wal"])
    assert (there / "x.db-wal").read_bytes() == pair["-wal"]
    (there / "x.db").write_bytes(pair[""])
    assert count(here / "x.db") == 3


def test_copied_side_files_outlast_a_read_of_its_database(places, workspace):
    here, _ = places
    ok("sqlite3", workspace.base / "x.db", "CREATE TABLE t(x)")
    ok("cp", workspace.base / "x.db", here)
    (here / "x.db-journal").write_bytes(bytes(32))
    (here / "x.db-shm").write_bytes(bytes(32))
    (here / "x.db").read_bytes()
    assert sorted(os.listdir(here)) == ["x.db", "x.db-journal", "x.db-shm"]


def test_wal_whose_header_comes_last_is_played(places, pair):
    here, there = places
    (here / "x.db").write_bytes(pair[""])
    (here / "x.db-wal").write_bytes(bytes(512) + pair["-wal"][512:])
    with open(os.open(here / "x.db-wal", os.O_WRONLY), "wb") as file:
        file.write(pair["-wal"][:512])
    assert count(there / "x.db") == 3


@pytest.mark.parametrize("order", [("", "-wal"), ("-wal", "")], ids=["database first", "database last"])
def test_both_files_are_open_during_their_copy(places, pair, order):
    here, there = places
    files = {suffix: os.open(here / f"x.db{suffix}", os.O_WRONLY | os.O_CREAT) for suffix in pair}
    for suffix in order:
        os.write(files[suffix], pair[suffix])
    for suffix in order:
        os.close(files[suffix])
    assert count(there / "x.db") == 3


def test_wal_is_played_into_a_copy_that_was_used(places, pair):
    here, there = places
    (here / "x.db").write_bytes(pair[""])
    assert count(here / "x.db") == 1
    (here / "x.db-wal").write_bytes(pair["-wal"])
    assert count(there / "x.db") == 3


def test_wal_is_copied_through_a_mapping(places, pair):
    here, there = places
    (here / "x.db").write_bytes(pair[""])
    with open(here / "x.db-wal", "w+b") as file:
        file.truncate(len(pair["-wal"]))
        with mmap.mmap(file.fileno(), 0) as mapping:
            mapping[:] = pair["-wal"]
            mapping.flush()
    assert count(there / "x.db") == 3


@pytest.mark.parametrize("order", [("", "-wal"), ("-wal", "")], ids=["database first", "database last"])
def test_pair_is_published_and_moved_by_links(places, pair, order):
    here, there = places
    for suffix, content in pair.items():
        (here / "part").write_bytes(content)
        os.link(here / "part", here / f"x.db{suffix}")
        (here / "part").unlink()
    for suffix in order:
        os.link(here / f"x.db{suffix}", here / f"y.db{suffix}")
    for suffix in order:
        (here / f"x.db{suffix}").unlink()
    assert count(there / "y.db") == count(here / "y.db") == 3


@pytest.mark.parametrize("name", ["x", "x.db", "x.db-journal"])
def test_wal_is_copied_in_the_middle_of_its_database(places, pair, name):
    here, there = places
    with open(here / name, "wb", buffering=0) as file:
        file.write(pair[""][:5000])
        (here / f"{name}-wal").write_bytes(pair["-wal"])
        file.write(pair[""][5000:])
    assert count(there / name) == 3


def test_wal_is_copied_beside_a_committed_copy_that_stays_open(places, pair):
    here, there = places
    with open(here / "x.db", "wb", buffering=0) as file:
        with open(here / "x.db-wal", "wb") as wal:
            file.write(pair[""])
            os.fsync(file.fileno())
            wal.write(pair["-wal"])
    assert count(there / "x.db") == 3


@pytest.mark.parametrize("how", ["new", "in place", "in two commits"])
def test_wal_is_copied_beside_a_copy_from_another_node(places, pair, how):
    here, there = places
    if how == "in place":
        ok("sqlite3", there / "x.db", "CREATE TABLE earlier(x)")
    cut = 5000 if how == "in two commits" else len(pair[""])
    (there / "x.db").write_bytes(pair[""][:cut])
    with open(there / "x.db", "ab") as file:
        file.write(pair[""][cut:])
    (here / "x.db-wal").write_bytes(pair["-wal"])
    assert count(there / "x.db") == 3


@pytest.mark.parametrize("source", ["part", "y.db-wal"])
def test_wal_is_renamed_over_another(places, pair, source):
    here, there = places
    (there / "x.db").write_bytes(pair[""])
    (here / "x.db-wal").write_bytes(bytes(32))
    ok("sqlite3", here / "y.db", "CREATE TABLE t(x)")
    (here / source).write_bytes(pair["-wal"])
    (here / source).rename(here / "x.db-wal")
    assert count(there / "x.db") == 3


def test_wal_between_two_copies_is_kept(places, pair):
    here, there = places
    for suffix in ("", "-wal", ""):
        (here / f"x.db{suffix}").write_bytes(pair[suffix])
    assert count(there / "x.db") == 3


def test_wal_follows_its_replaced_database_into_a_backup(places, pair):
    here, _ = places
    for suffix, content in pair.items():
        (here / f"x.db{suffix}").write_bytes(content)
    (here / "part").write_bytes(pair[""])
    (here / "x.db").rename(here / "old.db")
    (here / "part").rename(here / "x.db")
    (here / "x.db-wal").rename(here / "old.db-wal")
    assert (count(here / "old.db"), count(here / "x.db")) == (3, 1)


def test_copied_wal_keeps_its_directory(places, pair):
    """rsync --delay-updates tries to remove its directory after each file."""
    here, there = places
    (here / "d").mkdir()
    for suffix, content in pair.items():
        (here / f"d/x.db{suffix}").write_bytes(content)
    for suffix in pair:
        with pytest.raises(OSError, match="not empty"):
            (here / "d").rmdir()
        (here / f"d/x.db{suffix}").rename(here / f"x.db{suffix}")
    (here / "d").rmdir()
    assert count(there / "x.db") == 3


def test_journal_without_a_transaction_keeps_its_time(places, pair):
    here, _ = places
    (here / "x.db").write_bytes(pair[""])
    (here / "part").write_bytes(bytes(512))
    os.utime(here / "part", (1000, 1000))
    (here / "part").rename(here / "x.db-journal")
    assert (here / "x.db-journal").stat().st_mtime == 1000


def test_wal_is_continued_on_another_node(places, pair):
    here, there = places
    (here / "x.db").write_bytes(pair[""])
    (here / "x.db-wal").write_bytes(pair["-wal"][:5000])
    with open(there / "x.db-wal", "ab") as file:
        file.write(pair["-wal"][5000:])
    assert count(there / "x.db") == 3


def test_suffixes_and_a_refusal_outlast_restart_import_export_and_backup(node, workspace):
    wanted = {"fix": b"a", "fix-wal": b"b", "x.db": b"", "x.db-shm": b"c", "travel-journal": b"d"}
    source, exported, unpacked = (workspace.base / name for name in ("in", "out", "unpacked"))
    source.mkdir()
    for name, content in wanted.items():
        (source / name).write_bytes(content)
    ok(PROGRAM, "import", source, node.mnt)
    assert run(["sqlite3", str(node.path("x.db")), "CREATE TABLE t(x)"]).code != 0
    # The rename of a directory writes a manifest, in which the obstacle to that commit is gone.
    node.path("x.db-shm").rename(node.path("y.db-shm"))
    node.path("d").mkdir()
    node.path("d").rename(node.path("e"))
    node.path("y.db-shm").rename(node.path("x.db-shm"))
    node.kill9()
    node.start()
    assert contents(node.mnt) == wanted
    ok(PROGRAM, "export", node.mnt, exported)
    ok(PROGRAM, "backup", node.mnt, workspace.base / "b.tar")
    unpacked.mkdir()
    ok("tar", "xf", workspace.base / "b.tar", "-C", unpacked)
    assert contents(exported) == contents(unpacked) == wanted
    for name in wanted:
        node.path(name).unlink()
    node.path("e").rmdir()
    ok(PROGRAM, "restore", workspace.base / "b.tar", node.mnt)
    assert contents(node.mnt) == wanted
