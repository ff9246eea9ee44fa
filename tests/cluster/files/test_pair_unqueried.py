"""An open without a query does not take the side file from a database that is copied next."""

import errno
import fcntl
import os
import sqlite3
import sys

import pytest

import database_pairs
from archives import Archiver
from database_pairs import FILL, ROWS, connect, files, make_pair, ok, put, rows
from fetching import Fetches, outgrow
from harness import PROGRAM, Cluster, Node, run
from replacements import exchange

places = database_pairs.places  # a fixture


UPDATE = "import os, sys; os.write(os.open(sys.argv[2], os.O_RDWR | os.O_NOFOLLOW), open(sys.argv[1], 'rb').read())"


@pytest.fixture
def source(workspace):
    """Another database, with only the row 1."""
    ok("sqlite3", workspace.base / "x.db", FILL)
    ok("tar", "-C", workspace.base, "-cf", workspace.base / "x.tar", "x.db")
    return workspace.base / "x.db"


def join(place, pair):
    put(place, pair)
    sqlite3.connect(place / "x.db").close()


def assert_copies_fail(source, place):
    target = place / "x.db"
    ok("cp", source, place / "other")
    for command in (
        ["install", source, target],
        ["cp", source, target],
        ["cp", "-f", source, target],
        ["rsync", "-I", source, target],
        ["dd", f"if={source}", f"of={target}", "bs=1M", "conv=notrunc"],
        [sys.executable, "-S", "-c", UPDATE, source, target],
        ["truncate", "-s0", target],
        ["tar", "-C", place, "-xf", source.with_suffix(".tar")],
        ["mv", source, target],
        ["mv", place / "other", target],
        ["mv", target, place / "away"],
    ):
        result = run(command, timeout=60)
        assert result.code and ("exists" if command[0] == "tar" else "busy") in result.err, (command, result)
    assert exchange(place, "x.db", "other") == exchange(place, "other", "x.db") == errno.EBUSY


def assert_query_admits_copy(reader, source, place, access="rw"):
    assert rows(reader, access) == "1,2"
    ok("cp", source, place)
    assert rows(place) == "1"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_database_is_replaced_only_after_a_query_on_any_node(places, workspace, source, mode, soak):
    pair = make_pair(workspace, mode)
    for reader, access in zip(places, ("rw", "rw", "ro")):
        put(places[0], pair)
        with connect(places[0]):
            for place in places:  # these are no queries, and must not hide one
                (place / "x.db-wal").exists()
                run(["stat", place / "x.db-journal", place / "x.db-wal"])
                ok("tar", "-C", place, "-cf", workspace.base / "read.tar", "x.db")
        if soak or access == "ro":
            assert_copies_fail(source, reader)
        else:
            assert "busy" in run(["cp", source, reader]).err
        assert_query_admits_copy(reader, source, places[1], access)


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_side_file_that_changes_nothing_in_the_old_database_counts_too(places, workspace, source, mode):
    pair = make_pair(workspace, mode)
    put(places[0], pair)
    assert rows(places[0]) == "1,2"
    del pair["x.db"]
    join(places[0], pair)
    assert_copies_fail(source, places[1])
    assert_query_admits_copy(places[0], source, places[1], "rw" if mode == "wal" else "rw&nolock=1")


def test_locking_copier_of_single_pages_is_refused(places, workspace):
    pair = make_pair(workspace, "delete")
    put(places[0], pair)
    with open(os.open(places[0] / "x.db", os.O_RDWR | os.O_NOFOLLOW), "r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        with pytest.raises(OSError, match="busy"):
            os.pwrite(file.fileno(), pair["x.db"][4096:8192], 4096)
    assert rows(places[1]) == "1,2"


def test_pair_is_removable_after_tools_or_a_read_only_connection_have_read_it(places, workspace):
    pair = make_pair(workspace)
    put(places[0], pair)
    ok("tar", "-C", places[1], "-cf", workspace.base / "read.tar", ".")
    ok("rsync", "-a", places[1], workspace.base / "rsync")
    ok("cp", "-a", places[1], workspace.base / "cp")
    ok("grep", "-r", "SQLite", places[1])
    (places[0] / "x.db").unlink()
    put(places[0], pair)
    assert rows(places[1], "ro") == "1,2"
    (places[0] / "x.db").unlink()


def test_file_that_its_journal_empties_keeps_that_journal_and_is_removable(places, workspace):
    with connect(workspace.base) as first:
        first.executescript(f"PRAGMA cache_size=2; BEGIN; {FILL}")
        journal = files(workspace.base)["x.db-journal"]
        first.execute("COMMIT")
    pair = {"x.db-journal": journal, **files(workspace.base)}
    for access in "ro", "rw&nolock=1":
        join(places[0], pair)
        with connect(places[1], access) as reader:
            assert reader.execute("SELECT * FROM sqlite_master").fetchall() == []
        (places[2] / "x.db").unlink()
    join(places[0], pair)
    ok("cp", workspace.base / "x.db", places[1])
    assert files(places[2]) == pair


def test_unseen_query_counts_if_the_name_has_no_room_for_a_journal(workspace):
    node = Node(workspace, "n1", prefix=["unshare", "--pid", "--fork", "--kill-child"]).start()
    path = node.path("x" * 250)
    pair = {name.replace("x.db", path.name): content for name, content in make_pair(workspace).items()}
    for query in ["sqlite3", path, ROWS], [PROGRAM, "backup", node.mnt, workspace.base / "backup", path.name]:
        put(node.mnt, pair)
        ok(*query)
        path.unlink()


def test_refusal_outlasts_the_joiner_until_a_node_that_never_writes_queries(workspace, source):
    cluster = Cluster(workspace, 3, ["--follow-writer=off"]).start()
    leader, (joiner, reader) = cluster.leader(), cluster.followers()
    put(leader.mnt, make_pair(workspace, "delete"))
    join(joiner.mnt, {})
    joiner.kill9()
    assert_copies_fail(source, leader.mnt)
    assert "run one query" in leader.log_text()
    assert_query_admits_copy(reader.mnt, source, leader.mnt, "ro")


@pytest.mark.soak(unless=["snapshot"])
@pytest.mark.parametrize("way", ["log", "snapshot", "transfer"])
def test_refusal_and_its_end_outlast_a_restart(workspace, source, way):
    cluster = Cluster(workspace, 3 if way == "transfer" else 1, ["--log-size=4M"]).start()
    first, last = cluster.nodes[0], cluster.nodes[-1]

    def restart_after(action):
        fetches = Fetches(last)
        if way == "transfer":
            last.stop()
            cluster.wait_leader()
        action()
        for node in cluster.running if way != "log" else ():
            outgrow(node, "grows.db")
        if way != "transfer":
            last.kill9()
        last.start()
        cluster.wait_equal(60)
        assert bool(fetches.begun()) == (way == "transfer")

    restart_after(lambda: join(first.mnt, make_pair(workspace)))
    assert_copies_fail(source, last.mnt)
    restart_after(lambda: rows(first.mnt))
    ok("install", source, last.mnt)
    assert rows(first.mnt) == "1"


@pytest.mark.soak(unless=["delete"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_first_query_needs_no_majority(workspace, source, mode):
    cluster = Cluster(workspace, 3, ["--reads=fresh"]).start()
    reader = cluster.leader()
    join(reader.mnt, make_pair(workspace, mode))
    for node in cluster.followers():
        node.kill9()
    with connect(reader.mnt) as connection:
        assert connection.execute(ROWS).fetchall() == [("1,2",)]
    cluster.restart_dead()
    cluster.wait_equal(60)
    assert_query_admits_copy(reader.mnt, source, reader.mnt)


@pytest.mark.soak(unless=["wal"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_own_commands_leave_a_pair_replaceable(node, workspace, source, mode):
    pair, out = make_pair(workspace, mode), workspace.base
    for command, *rest in (["export", out / "e"], ["backup", out / "one", "x.db"], ["backup", out / "all"], ["verify"]):
        put(node.mnt, pair)
        ok(PROGRAM, command, node.mnt, *rest)
        ok("cp", source, node.mnt)
    for backup in ("one", "all"):
        join(node.mnt, pair)
        ok(PROGRAM, "verify", node.mnt)
        assert run(["rm", node.path("x.db")]).code
        ok(PROGRAM, "restore", "--force", out / backup, node.mnt)
        assert rows(node.mnt) == "1,2"


def test_archive_restores_the_rows_without_the_refusal(node, workspace, source):
    pair, archive = make_pair(workspace), workspace.base / "archive"
    join(node.mnt, pair)
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    assert_copies_fail(source, node.mnt)
    assert_query_admits_copy(node.mnt, source, node.mnt)
    node.path("later").mkdir()
    join(node.path("later"), pair)
    archiver.process.terminate()
    assert archiver.process.wait(60) == 0
    ok(PROGRAM, "restore", "--force", archive, node.mnt)
    node.path("later/x.db").rename(node.path("x.db"))
    assert rows(node.mnt) == "1,2"
