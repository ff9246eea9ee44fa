"""Other names, old connections and unfinished copies take no rows from a copied database and its side files."""

import contextlib
import fcntl
import os
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor
from subprocess import PIPE, Popen

import pytest

import database_pairs
from database_pairs import FILL, ROWS, connect, files, make_pair, ok, open_as_sqlite, put, rows
from fetching import flood, outgrow
from harness import Cluster, Node, Workspace, run, sql
from processes import paused

places = database_pairs.places  # a fixture


def test_links_to_a_database_with_different_wals_are_not_mixed(places, workspace):
    """As `rsync --link-dest` makes them, if no checkpoint lies between two backups."""
    old, new = places[0] / "old", places[0] / "new"
    with connect(workspace.base) as source:
        source.executescript(f"{FILL} PRAGMA journal_mode=WAL; UPDATE t SET x = 2")
        for place in (old, new):
            place.mkdir()
            put(place, files(workspace.base))
            source.execute("UPDATE t SET x = 3")
    ok("ln", "-f", new / "x.db", old / "x.db")
    before = files(old), files(new)
    with pytest.raises(sqlite3.OperationalError, match="unable to open"):
        rows(places[1] / "new", "ro")
    assert (files(old), files(new)) == before
    (old / "x.db").unlink()
    assert rows(places[1] / "new") == "3"


@pytest.mark.parametrize("linked", [["x.db-wal"], ["x.db", "x.db-wal", "x.db-shm"]], ids=len)
def test_read_only_connection_finds_a_wal_that_is_a_hard_link(places, workspace, linked):
    pair, first = make_pair(workspace), places[0] / "first"
    first.mkdir()
    put(first, pair)
    for name in pair:
        ok("ln" if name in linked else "cp", first / name, places[0] / name)
    with connect(places[1], "ro") as reader:
        assert reader.execute(ROWS).fetchall() == [("1,2",)]
        assert rows(places[1]) == "1,2"
    assert rows(places[2] / "first") == rows(places[2]) == "1,2"


@pytest.mark.parametrize("is_removed", [True, False])
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_connection_to_the_previous_database_leaves_the_side_files(places, workspace, mode, is_removed):
    pair = make_pair(workspace, mode)
    ok("sqlite3", workspace.base / "x.db", f"{FILL} PRAGMA journal_mode={mode}")
    put(places[0], files(workspace.base))
    with connect(places[1]) as old:
        assert old.execute(ROWS).fetchall() == [("1",)]
        if is_removed:
            (places[0] / "x.db").unlink()
        put(places[0], dict(reversed(pair.items())))
        with contextlib.suppress(sqlite3.Error):
            old.executescript(f"PRAGMA journal_mode=MEMORY; {ROWS}")
    assert files(places[2]) == pair
    assert rows(places[1]) == "1,2"


@pytest.mark.parametrize("written", [0, 9000])
def test_open_on_another_node_in_the_middle_of_the_wal_fails(places, workspace, written):
    pair = make_pair(workspace)
    put(places[0], {"x.db": pair["x.db"]})
    with open(places[0] / "x.db-wal", "wb", buffering=0) as file:
        file.write(pair["x.db-wal"][:written])
        os.fsync(file.fileno())
        with pytest.raises(sqlite3.OperationalError, match="unable to open"):
            sqlite3.connect(places[1] / "x.db")  # and does not become a read-only connection
        file.write(pair["x.db-wal"][written:])
    assert rows(places[1]) == "1,2"


def test_frozen_follower_does_not_keep_the_database_closed(workspace):
    cluster = Cluster(workspace, 3).start()
    leader, frozen = cluster.leader(), cluster.followers()[0]
    put(leader.mnt, make_pair(workspace))
    frozen.pause()
    try:
        with connect(leader.mnt) as writer:
            writer.execute("INSERT INTO t VALUES(3, 3)")
    finally:
        frozen.resume()
    assert rows(frozen.mnt) == "1,2,3"


def test_unseen_reader_on_a_read_only_mount_does_not_keep_the_copied_wal(workspace):
    """It would never see a later commit. Only with the kernel's locks can the daemon not tell that it is SQLite."""
    prefix = ["unshare", "--pid", "--fork", "--kill-child"]
    node = Node(workspace, "n1", options=["--mode=single"], prefix=prefix).start()
    pair, view = make_pair(workspace), workspace.base / "view"
    view.mkdir()
    put(node.mnt, pair)
    script = f"mount --bind -o ro {node.mnt} {view} && sqlite3 -readonly {view}/x.db '{ROWS}'"
    assert "unable to open" in run(["unshare", "--mount", "sh", "-c", script]).err
    ok("cp", "-a", *(node.path(name) for name in ("x.db", "x.db-wal", "x.db-shm")), view)
    assert files(view) == pair
    with connect(node.mnt) as writer:
        writer.execute("INSERT INTO t VALUES(3, 3)")
        assert run(["unshare", "--mount", "sh", "-c", script]).out.strip() == "1,2,3"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_copier_with_sqlites_flags_cannot_overwrite_a_side_file(places, workspace, mode):
    pair, name = make_pair(workspace, mode), "x.db-wal" if mode == "wal" else "x.db-journal"
    put(places[0], pair)
    with open_as_sqlite(places[0] / name) as file:
        with pytest.raises(OSError, match="busy"):
            file.truncate(0)
        with pytest.raises(OSError, match="busy"):
            file.write(pair[name])
    assert files(places[1]) == pair


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_copier_with_sqlites_flags_cannot_overwrite_what_its_open_has_joined(places, workspace, mode):
    pair = make_pair(workspace, mode)
    content = pair["x.db"]
    put(places[0], pair)
    for place in (places[0], places[0], places[1]):
        with open_as_sqlite(place / "x.db") as file:
            counter = (int.from_bytes(file.read(28)[24:], "big") + 1).to_bytes(4, "big")
            like_commit = content[:24] + counter + content[28:4096]
            for offset, part in ((4096, content[4096:8192]), (0, like_commit), (0, content[:4096]), (0, content)):
                with pytest.raises(OSError, match="busy"):
                    os.pwrite(file.fileno(), part, offset)
            with pytest.raises(OSError, match="busy"):
                file.truncate(0)
    assert rows(places[2]) == "1,2"


@pytest.mark.soak(
    unless=[
        "-off-wal",
        "-delete-delete",
        "&nolock=1-off-delete",
        "&nolock=1-delete-wal",
        "&vfs=unix-dotfile-off-delete",
        "&vfs=unix-dotfile-delete-wal",
    ]
)
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("journal", ["off", "delete"])
@pytest.mark.parametrize("options", ["", "&nolock=1", "&vfs=unix-dotfile"])
def test_connection_that_has_joined_a_pair_may_write(places, workspace, options, journal, mode):
    def write():
        with connect(places[0], f"rw{options}") as writer:
            if options and mode == "wal":
                writer.execute("PRAGMA locking_mode=EXCLUSIVE")
            writer.executescript(f"PRAGMA journal_mode={journal}; PRAGMA cache_size=1; UPDATE t SET x = 7")

    if (options, mode) == ("&nolock=1", "wal"):
        options = "&vfs=unix-none"  # nolock=1 opens no database in WAL mode
    put(places[0], make_pair(workspace, mode))
    if (options, journal) == ("&nolock=1", "off"):  # nothing tells it from a copier
        with pytest.raises(sqlite3.OperationalError, match="I/O error"):
            write()
        ok("sqlite3", places[0] / "x.db", ".timeout 20000", "VACUUM")
    write()
    assert rows(places[1]) == "7,7"


def test_copies_on_a_silent_node_fail_after_a_join(workspace):
    cluster = Cluster(workspace, 3).start()
    leader, silent, pair = cluster.leader(), cluster.followers()[0], make_pair(workspace)
    cases = {"half": ("x.db-wal", 9000), "unsynced": ("x.db-wal", None), "database": ("x.db", 0)}
    copiers, succeeded = {}, []
    for case, (name, _) in cases.items():
        silent.path(case).mkdir()
        put(silent.path(case), pair if name == "x.db" else {"x.db": pair["x.db"]})
    for case, (name, end) in cases.items():
        copiers[case] = open(os.open(silent.path(case) / name, os.O_WRONLY | os.O_CREAT), "wb", 0)
        copiers[case].write(pair[name][:end])
    os.fsync(copiers["half"].fileno())
    with paused(silent), ThreadPoolExecutor() as pool:
        list(pool.map(rows, map(leader.path, cases)))
    cluster.wait_caught_up()
    for case, (name, _) in cases.items():
        with contextlib.suppress(OSError):
            with copiers[case] as file:
                file.write(pair[name][file.tell() :])
            succeeded.append(case)
    assert {case: rows(leader.path(case)) for case in succeeded} == dict.fromkeys(succeeded, "1,2")
    assert rows(leader.path("database")) == "1,2"


def test_join_that_gets_no_delegation_leaves_no_read_only_connection(workspace):
    cluster = Cluster(workspace, 3)
    cluster.nodes[1].options = [*cluster.nodes[1].options, "--commit-timeout", "1"]
    leader, hasty, frozen = cluster.start().nodes
    cluster.have_lead(leader)
    put(leader.mnt, make_pair(workspace))
    frozen.pause()  # asking it takes longer than the commit timeout
    try:
        with pytest.raises(sqlite3.OperationalError, match="unable to open"):
            sqlite3.connect(hasty.path("x.db"))
    finally:
        frozen.resume()
    assert rows(leader.mnt) == "1,2"


@pytest.mark.parametrize(("mode", "side"), [("wal", "x.db-wal"), ("delete", "x.db-journal")])
def test_copier_that_updates_both_files_at_once_fails(places, workspace, mode, side):
    pair = make_pair(workspace, mode)
    database, beside = (os.open(places[0] / name, os.O_RDWR | os.O_CREAT) for name in ("x.db", side))
    try:
        os.write(database, pair["x.db"])
        with pytest.raises(OSError, match="busy|Input/output"):
            os.write(beside, pair[side])
    finally:
        os.close(beside)
        os.close(database)
    put(places[0], pair)
    assert rows(places[1]) == "1,2"


def test_copier_that_locks_like_sqlite_cannot_begin_a_database_beside_its_wal(places, workspace):
    pair = make_pair(workspace)
    put(places[0], {"x.db-wal": pair["x.db-wal"]})
    with pytest.raises(OSError, match="busy|Input/output"), open_as_sqlite(places[0] / "x.db") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        for offset in range(0, len(pair["x.db"]), 4096):
            file.write(pair["x.db"][offset : offset + 4096])
    put(places[0], {"x.db": pair["x.db"]})
    assert rows(places[1]) == "1,2"


def test_lock_does_not_let_a_copier_undo_the_rollback(places, workspace):
    pair = make_pair(workspace, "delete")
    put(places[0], pair)
    with open_as_sqlite(places[0] / "x.db") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        with pytest.raises(OSError, match="busy"):
            file.write(pair["x.db"][:4096])
    with connect(places[0]) as writer:
        writer.executescript("PRAGMA journal_mode=OFF; INSERT INTO t VALUES(3, 3)")
    assert rows(places[1]) == "1,2,3"


def test_empty_journal_does_not_bar_sqlite_without_locks(places, workspace):
    ok("sqlite3", workspace.base / "x.db", f"PRAGMA journal_mode=TRUNCATE; {FILL}")
    put(places[0], {**files(workspace.base), "x.db-journal": b""})
    with connect(places[0], "rw&nolock=1") as writer:
        writer.executescript("PRAGMA journal_mode=MEMORY; UPDATE t SET x = 7")
    assert rows(places[1]) == "7"


@pytest.fixture(scope="module")
def unlike():
    """A node with --files=local, and one without."""
    with Workspace() as space:
        cluster = Cluster(space, 2)
        cluster.nodes[0].options.append("--files=local")
        yield cluster.start().nodes


def put_preallocated(path, content):
    with open(path, "wb") as file:
        file.truncate(len(content))
        file.write(content)


@pytest.mark.parametrize(("mode", "suffix"), [("wal", "-wal"), ("delete", "-journal")])
@pytest.mark.parametrize("way", ["renamed", "touched", "preallocated"])
def test_side_file_does_not_stay_local_before_its_database(unlike, workspace, way, mode, suffix):
    (here, there), pair, name = unlike, make_pair(workspace, mode), way + mode
    side, content = here.path(name + suffix), pair[f"x.db{suffix}"]
    if way == "renamed":
        put_preallocated(here.path("part"), content)
        here.path("part").rename(side)
    elif way == "touched":
        here.path(name).touch()
        side.write_bytes(content)
    else:
        with pytest.raises(PermissionError):
            put_preallocated(side, content)
        side.unlink()
    there.path(name).write_bytes(pair["x.db"])
    if way == "preallocated":
        put_preallocated(side, content)
    assert there.path(side.name).read_bytes() == content
    assert sql(there, name, f"PRAGMA integrity_check; {ROWS}", busy_ms=20000).split() == ["ok", "1,2"]


@pytest.mark.parametrize("text", ["", "no database at all"], ids=len)
def test_note_beside_a_replicated_regular_file_stays_local(unlike, text):
    (here, there), name = unlike, f"travel{len(text)}"
    there.path(name).write_text(text)
    here.path(f"{name}-journal").write_text("private")
    assert not there.path(f"{name}-journal").exists()


LATE_COPIER = """
import os, sys
content = open(sys.argv[1], "rb").read()
with open(os.open(sys.argv[1], os.O_WRONLY), "wb") as file:
    input("\\n")
    file.write(content)
"""


@pytest.mark.soak
def test_copy_fails_after_a_snapshot_transfer_has_brought_the_join(workspace):
    cluster = Cluster(workspace, 3, ["--log-size=16M"]).start()
    leader, silent = cluster.leader(), cluster.followers()[0]
    put(silent.mnt, make_pair(workspace))
    with Popen([sys.executable, "-c", LATE_COPIER, silent.path("x.db")], stdin=PIPE, stdout=PIPE) as copier:
        copier.stdout.readline()
        with paused(silent):
            flood(leader, "grows.db")
            assert rows(leader.mnt) == "1,2"
            outgrow(leader, "grows.db")
        cluster.wait_equal(60)
        cluster.have_lead(silent)
        copier.communicate(b"\n", 60)
    assert (copier.returncode, rows(leader.mnt)) == (1, "1,2")
