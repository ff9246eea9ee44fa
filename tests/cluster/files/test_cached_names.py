"""The kernel answers for what no other node changes, and never for anything else.

Requests are counted as the reader's voluntary context switches, which other load does not change.
"""

import errno
import os
import re
import sqlite3
import stat
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from freshness import fresh_nodes, reads
from harness import Cluster, Connection, Node, Workspace, run, until
from name_cache import requests, requests_once, wait_cached
from posix_checker import check_cluster
from preloads import preloaded


def read(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        return os.read(fd, 8192)
    finally:
        os.close(fd)


@pytest.fixture(scope="module")
def eager():
    """Its nodes watch a directory again right after a change."""
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--name-cache=0"]).start()


@pytest.fixture(scope="module")
def unleased():
    """Only without strict reads does the kernel keep listings and pages, which have no timeout."""
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--name-cache=0", "--reads=fresh"]).start()


def places_in(cluster, db):
    """The test's directory on the leader and on two followers."""
    nodes = fresh_nodes(cluster)
    nodes[0].path(f"{db}.d").mkdir()
    return [node.path(f"{db}.d") for node in nodes]


@pytest.fixture
def places(eager, db):
    return places_in(eager, db)


SELECT_LOCKS = 4  # requests of a select with a rollback journal, where the daemon keeps the locks


def stale_periods(cluster):
    return [reads(node)["stale_periods"] for node in cluster.nodes]


@pytest.mark.parametrize("mode", ["DELETE", "TRUNCATE"])
def test_select_with_a_rollback_journal_asks_for_no_name_and_finds_a_hot_journal(shared_node, db, mode):
    path = shared_node.path(db)
    with closing(sqlite3.connect(path, timeout=20)) as reader:
        reader.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t AS SELECT zeroblob(99999) AS x")
        wait_cached(lambda: reader.execute("SELECT length(x) FROM t").fetchall(), SELECT_LOCKS)
        with Connection(shared_node, db) as writer:
            for statement in (f"PRAGMA journal_mode={mode}", "PRAGMA cache_size=1", "BEGIN"):
                writer.execute(statement)
            writer.execute("UPDATE t SET x = randomblob(200000)")
            writer.kill9()
        assert reader.execute("SELECT x FROM t").fetchall() == [(bytes(99999),)]


def test_unchanged_things_come_from_the_kernel(unleased, db):
    leader, follower, _ = fresh_nodes(unleased)
    leader.path(f"{db}.d/static").mkdir(parents=True)
    leader.path(f"{db}.d/static/logo").write_bytes(b"x" * 5000)
    with closing(sqlite3.connect(leader.path(f"{db}.d/a.db"))) as connection:
        connection.execute("CREATE TABLE t AS SELECT 1")
    for node in (leader, follower):
        logo = node.path(f"{db}.d/static/logo")
        with closing(sqlite3.connect(node.path(f"{db}.d/a.db"))) as connection:
            wait_cached(lambda: connection.execute("SELECT * FROM t").fetchall(), SELECT_LOCKS)
        wait_cached(logo.stat)
        wait_cached(logo.with_suffix(".gz").exists)
        wait_cached(lambda: read(logo), 2)
        wait_cached(lambda: os.listdir(logo.parent), 1)


def test_second_walk_on_the_only_writer_asks_for_no_name_and_no_listing(workspace):
    cluster = Cluster(workspace, 2, options=["--mode=single", "--name-cache=0", "--reads=fresh"]).start()
    first, second = fresh_nodes(cluster)
    first.path("later").mkdir()
    for number in range(12):
        first.path(f"albums/{number}").mkdir(parents=True)
        for name in "abcd":
            first.path(f"albums/{number}/{name}").write_text("picture")
    cluster.have_lead(second)  # whose kernel knows none of this
    until("it writes", lambda: run(["touch", second.path("written")]).code == 0)
    fresh_nodes(cluster)
    wait_cached(second.path("albums/missing").exists)
    albums = list(second.path("albums").iterdir())
    wait_cached(second.path("later/missing").exists)  # watches begin in order

    def walk():
        return sorted(requests_once(lambda: [file.stat() for file in album.iterdir()]) for album in albums)

    walk()
    assert walk()[len(albums) // 2] <= 2  # the directory's attributes, and its open


def test_replacing_a_file_again_and_again_repeats_no_rename(places):
    draft, settings = places[0] / "draft", places[0] / "settings"
    wait_cached((places[0] / "missing").exists)

    def replace():
        draft.write_text("content")
        draft.parent.stat()  # after a creation, the kernel asks for these attributes again
        return requests_once(lambda: draft.rename(settings))

    until("each rename takes two lookups and itself", lambda: all(replace() <= 3 for _ in range(6)))


def test_first_open_and_last_close_leave_the_main_loop_asleep(unleased, db):
    """With strict reads, the signal that ends a leased answer would wake it through its signalfd."""
    places = places_in(unleased, db)
    status = Path(f"/proc/{unleased.leader().process.pid}/status")

    def wakes():
        return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", status.read_text(), re.M)[1])

    def wakes_of_reads():
        before = wakes()
        for _ in range(200):
            read(places[0] / "file")
        return wakes() - before

    (places[0] / "file").write_text("content")
    until("no read wakes it", lambda: wakes_of_reads() == 0)  # any mount on the machine wakes it too


NAMES = ["file", "link", "empty", "sub", "sub/inner", "new", "new/inner"]


def attributes(top):
    found = {}
    for name in NAMES:
        with suppress(FileNotFoundError, NotADirectoryError):
            st = os.lstat(top / name)
            found[name] = (st.st_mode, st.st_uid, *((st.st_size, st.st_mtime_ns) if name == "file" else ()))
    return found


def view(top):
    found = attributes(top)
    contents = {name: read(top / name) for name in found if stat.S_ISREG(found[name][0])}
    return found, contents, sorted(os.listdir(top))


def append(path):
    with open(path, "a") as file:
        file.write("more")


CHANGES = {
    "create": lambda top: (top / "new").write_text("new"),
    "mkdir": lambda top: (top / "new").mkdir(),
    "symlink": lambda top: (top / "new").symlink_to("file"),
    "unlink": lambda top: (top / "file").unlink(),
    "rename": lambda top: (top / "file").rename(top / "new"),
    "replace": lambda top: (top / "sub/inner").rename(top / "file"),
    "move directory": lambda top: (top / "sub").rename(top / "new"),
    "append": lambda top: append(top / "file"),
    "first write": lambda top: append(top / "empty"),
    "truncate": lambda top: os.truncate(top / "file", 1),
    "chmod": lambda top: (top / "file").chmod(0o600),
    "chown": lambda top: os.chown(top / "file", 12, 12),
    "utime": lambda top: os.utime(top / "file", (1, 2)),
    "chmod directory": lambda top: (top / "sub").chmod(0o700),
}


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("nodes", ["eager", "unleased"])
def test_change_shows_at_once_on_every_node_that_has_cached_it(request, db, nodes, change):
    places = places_in(request.getfixturevalue(nodes), db)
    writer = places[1]
    (writer / "sub").mkdir()
    (writer / "sub/inner").write_text("inner")
    (writer / "file").write_text("content")
    (writer / "empty").touch()
    (writer / "link").symlink_to("file")
    for top in places:
        before = view(top)
        wait_cached(lambda: attributes(top))
        if nodes == "unleased":
            wait_cached(lambda: os.listdir(top), 1)
    CHANGES[change](writer)
    views = [view(top) for top in places]
    assert views[0] != before and views == [views[0]] * 3


def test_writer_waits_only_for_a_directory_that_another_node_has_looked_at(eager, db):
    leader, follower, _ = fresh_nodes(eager)

    def waits_for_files_in(directory):
        before = reads(leader)["waits"]
        for i in range(10):
            leader.path(f"{directory}/{i}").write_text("content")
        return reads(leader)["waits"] - before

    for directory in ("unseen", "once", "seen"):
        leader.path(f"{db}.d/{directory}").mkdir(parents=True)
    wait_cached(follower.path(f"{db}.d/missing").exists)  # so the follower can watch
    assert not follower.path(f"{db}.d/once/0").exists()
    wait_cached(follower.path(f"{db}.d/seen/0").exists)  # watches begin in order
    assert waits_for_files_in(f"{db}.d/unseen") == 0
    assert waits_for_files_in(f"{db}.d/once") >= 1
    assert waits_for_files_in(f"{db}.d/seen") >= 1


def test_two_nodes_that_create_one_cached_name_wait_for_neither_lock(eager, places):
    def has_won(path):
        with suppress(FileExistsError):
            path.mkdir()
            return True
        return False

    periods = stale_periods(eager)
    with ThreadPoolExecutor(2) as pool:
        for i in range(5):
            paths = [top / f"lock{i}" for top in places[:2]]
            for path in paths:
                wait_cached(path.exists)
            assert sorted(pool.map(has_won, paths)) == [False, True]
            assert all(path.is_dir() for path in paths)
    assert stale_periods(eager) == periods


@pytest.mark.parametrize("changer", [0, 1])
def test_directory_that_loses_its_permissions_refuses_cached_names_at_once(places, changer):
    (places[0] / "file").touch()
    top = os.open(places[1], os.O_PATH)

    def may_reach():
        os.seteuid(12)
        try:
            return os.access("file", os.F_OK, dir_fd=top, effective_ids=True)
        finally:
            os.seteuid(0)

    try:
        places[0].chmod(0o755)
        wait_cached((places[1] / "file").stat)
        assert may_reach()
        places[changer].chmod(0)
        assert not may_reach()
    finally:
        os.close(top)


def test_directory_that_becomes_sticky_keeps_no_names(places):
    file = places[1] / "file"
    file.touch()
    wait_cached(file.stat)
    places[1].chmod(0o1777)
    until("each use asks", lambda: requests(file.stat) > 0)


def test_cached_name_that_moves_to_an_unwatched_directory_is_not_kept_there(places):
    here, there = places[1:]
    (there / "target").mkdir()
    (there / "file").write_text("content")
    wait_cached((here / "file").stat)
    (here / "file").rename(here / "target/file")
    (there / "target/file").rename(there / "target/other")
    assert not (here / "target/file").exists()


def test_name_that_is_looked_up_during_its_rename_is_not_kept_afterwards(eager, places):
    here, there = places[1:]
    watcher = next(node for node in eager.nodes if node.mnt in there.parents)
    (there / "target").mkdir()
    wait_cached((here / "missing").exists)
    wait_cached((there / "target/missing").exists)
    (here / "file").write_text("content")
    with ThreadPoolExecutor(7) as pool:
        watcher.pause()
        try:
            renaming = pool.submit((here / "file").rename, here / "target/file")
            for _ in range(6):  # while the rename waits for its recall
                wait([renaming], 0.05)
                pool.submit((here / "file").exists)
        finally:
            watcher.resume()
        renaming.result()
    fresh_nodes(eager)
    assert (here / "target/file").exists()
    (there / "target/file").unlink()
    assert not (here / "target/file").exists()


def test_listing_that_begins_in_the_cache_has_each_unchanged_name_once(unleased, db):
    here, there = places_in(unleased, db)[1:]
    names = {f"name{i}" for i in range(20)}
    for name in names:
        (there / name).mkdir()
    wait_cached(lambda: os.listdir(here), 1)
    fd = os.open(here, os.O_RDONLY)
    try:
        with os.scandir(here) as entries:
            listed = [next(entries).name]
            for i in range(5):
                (there / f"more{i}").mkdir()
            assert len(os.listdir(fd)) == 25
            listed += [entry.name for entry in entries]
        assert sorted(name for name in listed if name in names) == sorted(names)
        (there / "last").mkdir()
        assert "last" in os.listdir(fd)
    finally:
        os.close(fd)


def test_recall_detaches_no_mount_and_deletes_no_open_file(places):
    here, there = places[1:]
    (there / "nested").mkdir()
    (there / "file").touch()
    assert run(["mount", "-t", "tmpfs", "nested", here / "nested"]).code == 0
    try:
        wait_cached((here / "nested").stat)
        wait_cached((here / "file").stat)
        with open(here / "file") as file:
            (there / "other").touch()
            assert (here / "other").exists() and (here / "file").exists() and os.path.ismount(here / "nested")
            assert os.readlink(f"/proc/self/fd/{file.fileno()}") == str(here / "file")
    finally:
        run(["umount", here / "nested"])


def test_side_files_are_found_after_their_absence_was_cached(places):
    here, there = places[1:]
    with closing(sqlite3.connect(there / "a.db", timeout=20)) as writer:
        writer.execute("CREATE TABLE t AS SELECT 1")
        with closing(sqlite3.connect(here / "a.db", timeout=20)) as reader:
            wait_cached(lambda: reader.execute("SELECT * FROM t").fetchall(), SELECT_LOCKS)
            until("the mode has changed", lambda: writer.execute("PRAGMA journal_mode=WAL").fetchall() == [("wal",)])
            writer.executescript("INSERT INTO t VALUES (2)")
            assert (here / "a.db-wal").exists()
            assert len(reader.execute("SELECT * FROM t").fetchall()) == 2


def test_empty_file_in_the_place_of_a_database_gets_its_write_fence(eager, places):
    here, there = places[1:]
    with closing(sqlite3.connect(there / "data")) as writer:
        writer.execute("CREATE TABLE t(x)")
    with closing(sqlite3.connect(here / "data")) as reader:
        wait_cached(lambda: reader.execute("SELECT * FROM t").fetchall(), SELECT_LOCKS)
    (there / "data").unlink()
    with closing(sqlite3.connect(there / "data", isolation_level=None)) as writer:
        writer.execute("BEGIN IMMEDIATE")
        with closing(sqlite3.connect(here / "data", timeout=0)) as rival:
            with pytest.raises(sqlite3.OperationalError, match="locked"):
                rival.execute("BEGIN IMMEDIATE")


def test_watcher_that_missed_a_recall_is_fresh_only_without_its_cache(workspace):
    cluster = Cluster(workspace, options=["--name-cache=0", "--election-timeout=1000"]).start()
    leader, follower, _ = fresh_nodes(cluster)
    wait_cached(follower.path("file").exists)
    follower.pause()
    leader.path("file").write_text("content")
    follower.resume()
    fresh_nodes(cluster)
    assert follower.path("file").read_text() == "content"


def test_directory_that_two_nodes_change_needs_no_leader_and_no_cache(workspace):
    """As .git, in which each node rewrites the index. With strict reads, an uncached open asks the leader."""
    cluster = Cluster(workspace, options=["--name-cache=0.5", "--election-timeout=5000", "--reads=fresh"]).start()
    leader, follower, _ = fresh_nodes(cluster)
    there, here = leader.path("git"), follower.path("git")
    there.mkdir()
    (there / "HEAD").write_text("old")
    (here / "index").write_text("index")

    def look():
        return read(here / "HEAD"), (here / "MERGE_HEAD").exists(), len(os.listdir(here))

    def look_without_leader():
        look()
        with ThreadPoolExecutor(1) as pool:
            leader.pause()
            done = wait([pool.submit(look)], 0.2).done
            leader.resume()
        return done and done.pop().result()

    before = stale_periods(cluster)
    assert until("a look needs no round trip", look_without_leader) == (b"old", False, 2)
    assert requests((here / "HEAD").stat) > 0 and requests((here / "MERGE_HEAD").exists) > 0
    (there / "HEAD").write_text("newer")
    (there / "MERGE_HEAD").touch()
    assert look() == (b"newer", True, 3)
    assert stale_periods(cluster) == before


class Holds:
    """Where a daemon is held back: see workers/held_request.c."""

    def __init__(self, directory, library):
        self.expiry, self.exit = directory / "expiry", directory / "exit"
        self.prefix = ["env", f"LD_PRELOAD={library}", f"HOLD={directory}"]

    def stop_before_expiry(self, node):
        """The expiries go on after the node's session has ended, and before its process does."""

        def has_settled():
            with suppress(FileNotFoundError, ProcessLookupError):  # a thread has just ended
                threads = "".join(path.read_text() for path in Path(f"/proc/{node.process.pid}/task").glob("*/stat"))
                return not re.search(r"\(fsd-(kept|moved)\)|\(fsd-worker\) [RD]", threads)

        until("an expiry is held", self.expiry.read_text)
        self.exit.touch()
        node.process.terminate()
        until("the daemon is about to exit", self.exit.read_text)
        self.expiry.unlink()
        until("the expiries and what they have woken have ended", has_settled)
        self.exit.unlink()
        assert node.wait_ended() == 0, node.log_tail()


@pytest.fixture
def holds(workspace, tmp_path, tmp_path_factory):
    holds = Holds(tmp_path, preloaded(tmp_path_factory, "held_request"))
    yield holds
    holds.expiry.unlink(missing_ok=True)
    holds.exit.unlink(missing_ok=True)


def test_request_behind_a_barred_directory_is_answered_before_the_session_ends(workspace, holds):
    patient = ["--election-timeout=120000", "--commit-timeout=480"]  # the request may wait for a minute
    node = Node(workspace, "n1", options=patient, prefix=holds.prefix).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    path = node.path("directory/a.db")
    path.parent.mkdir()
    with closing(sqlite3.connect(path, timeout=20)) as connection:
        connection.execute("CREATE TABLE t AS SELECT 1")
    wait_cached(path.with_name("a.db-journal").exists)
    holds.expiry.touch()
    path.unlink()
    os.close(os.open(path, os.O_CREAT))  # the journal's absence must expire before this file is used
    with ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        directory = os.open(path.parent, os.O_PATH)
        stack.callback(os.close, directory)
        wchan = Path(f"/proc/self/task/{pool.submit(threading.get_native_id).result()}/wchan")
        passing = pool.submit(os.stat, path.name, dir_fd=directory)
        until("the request waits", lambda: passing.done() or wchan.read_text() == "request_wait_answer")
        holds.stop_before_expiry(node)
    assert passing.exception().errno in (errno.ENOTCONN, errno.ECONNABORTED)  # the abort may overtake the answer


def test_expiry_after_the_end_of_the_connection_is_no_error(workspace, holds):
    cluster = Cluster(workspace, 2, options=["--name-cache=off"], prefixes=[[], holds.prefix]).start()
    writer, stopping = cluster.nodes
    writer.path("directory").mkdir()
    until("the other node knows it", stopping.path("directory").exists)
    holds.expiry.touch()
    writer.path("directory").rename(writer.path("other"))
    holds.stop_before_expiry(stopping)
    assert "cannot expire" not in stopping.log_text()


def test_node_asks_without_the_cache(workspace):
    cluster = Cluster(workspace, options=["--name-cache=off"]).start()
    follower = fresh_nodes(cluster)[1]
    follower.path("file").touch()
    assert all(requests(follower.path("file").stat) > 0 for _ in range(5))


@pytest.mark.soak
@pytest.mark.parametrize("rest, seed", [("off", "1"), ("0.002", "2001")])
def test_model_explains_a_cluster_without_the_cache(workspace, rest, seed):
    check_cluster(Cluster(workspace, options=[f"--name-cache={rest}"]).start(), 10, "--seed", seed)
