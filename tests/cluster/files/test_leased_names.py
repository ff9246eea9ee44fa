"""With strict reads the kernel answers from its cache only under the read lease, whatever becomes of the daemon."""

import ctypes
import errno
import os
import signal
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from freshness import fresh_nodes
from harness import Cluster, Node, Workspace, sql, until
from name_cache import requests, wait_cached
from preloads import preloaded
from sight import UNSEEN

OPTIONS = ["--name-cache=0", "--election-timeout=1000"]
AT_EMPTY_PATH, AT_STATX_FORCE_SYNC, STATX_MODE = 0x1000, 0x2000, 2


@pytest.fixture(scope="module", params=["all", "single"])
def leasing(request):
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=[*OPTIONS, f"--mode={request.param}"]).start()
        cluster.mode = request.param
        yield cluster


def exists(path, directory=None):
    """Unlike os.path.exists(), it takes no other error for a missing name."""
    try:
        os.stat(path, dir_fd=directory)
    except FileNotFoundError:
        return False
    return True


@contextmanager
def opened(path):
    fd = os.open(path, os.O_PATH)
    try:
        yield fd
    finally:
        os.close(fd)


def test_stat_asks_nothing_at_any_depth(leasing, db):
    nodes = fresh_nodes(leasing)
    nodes[0].path(f"{db}.d/a/b/c").mkdir(parents=True)
    for name in (f"{db}.file", f"{db}.d/a/b/c/file"):
        nodes[0].path(name).write_text("content")
        for node in nodes[:2]:
            wait_cached(node.path(name).stat)
            wait_cached(node.path(f"{name}.missing").exists)


def test_open_database_is_found_without_a_request(leasing, db):
    nodes = fresh_nodes(leasing)
    sql(nodes[0], db, "CREATE TABLE t AS SELECT 1")
    for node in nodes[:2]:
        with node.path(db).open("rb"):
            wait_cached(node.path(db).stat)


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_closed_database_has_the_size_of_its_last_commit(leasing, db, journal):
    """An archiver reads as many bytes as stat has announced."""
    writer, reader, _ = fresh_nodes(leasing)
    sql(writer, db, f"PRAGMA journal_mode={journal}; CREATE TABLE t(x)")
    for _ in range(10):
        with reader.path(db).open("rb"):
            wait_cached(reader.path(db).stat)
        wait_cached(reader.path(db).stat, 1)
        sql(writer, db, "INSERT INTO t VALUES(randomblob(9000))")
        assert reader.path(db).stat().st_size == len(reader.path(db).read_bytes())


def count_timers(node):
    timers = Path(f"/proc/{node.process.pid}/timers")
    if not timers.exists():
        pytest.skip("this kernel does not list a process's timers")
    return timers.read_text().count("signal:")


def test_last_answer_about_each_file_keeps_its_timer(leasing, db):
    """It drops the attributes after a suspension, in which the kernel's timeouts stand still."""
    leader = fresh_nodes(leasing)[0]
    paths = [leader.path(f"{db}.{number}") for number in range(12)]
    for path in paths:
        path.write_text("content")

    def has_a_timer_for_each():
        for path in paths:
            path.stat()
        return count_timers(leader) >= len(paths)

    until("each file has a timer", has_a_timer_for_each)


def test_answers_about_one_file_do_not_use_up_the_timers(leasing, db):
    leader = fresh_nodes(leasing)[0]
    path = leader.path(f"{db}.file")
    path.write_text("content")
    with opened(path) as fd:
        wait_cached(path.stat)
        for _ in range(500):
            ask_for_attributes(fd)
        count = count_timers(leader)
    assert count <= 2 * len(list(leader.thread_states()))  # for the file and the top directory


def test_select_with_a_rollback_journal_asks_only_for_its_locks(leasing, db):
    nodes = fresh_nodes(leasing)
    nodes[0].path(f"{db}.d").mkdir()
    with closing(sqlite3.connect(nodes[0].path(f"{db}.d/a.db"), timeout=20)) as connection:
        connection.execute("CREATE TABLE t AS SELECT 1")
    for node in nodes[:2]:
        with closing(sqlite3.connect(node.path(f"{db}.d/a.db"), timeout=20)) as connection:
            wait_cached(lambda: connection.execute("SELECT * FROM t").fetchall(), 4 if leasing.mode == "all" else 0)


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_paused_daemon_leaves_nothing_old_in_the_kernel(leasing, db, role):
    leader, follower, _ = fresh_nodes(leasing)
    paused = leader if role == "leader" else follower
    leader.path(f"{db}.d/moved").mkdir(parents=True)
    for name in ("removed", "grown"):
        leader.path(f"{db}.d/{name}").write_text("old")
    sql(leader, db, "CREATE TABLE t AS SELECT 1")
    with opened(paused.path(f"{db}.d")) as directory, opened(paused.path(f"{db}.d/grown")) as grown:
        looks = [
            lambda: exists(paused.path(f"{db}.new")),
            lambda: exists(paused.path(f"{db}.d/moved")),
            lambda: exists(paused.path(db)),
            lambda: exists("new", directory),
            lambda: exists("removed", directory),
            lambda: os.fstat(grown).st_size,
        ]
        with ThreadPoolExecutor(len(looks)) as pool:
            wait_cached(paused.path(f"{db}.d/grown").stat)
            wait_cached(lambda: [look() for look in looks], 1)  # the attributes of the closed database
            paused.pause()
            try:
                others = [node for node in leasing.nodes if node is not paused]
                writer = until("another leads", lambda: [n for n in others if n.status()["role"] == "leader"])[0]
                until("it writes", lambda: creates(writer.path(f"{db}.new")))
                writer.path(f"{db}.d/moved").rename(writer.path(f"{db}.d/other"))
                writer.path(db).unlink()
                writer.path(f"{db}.d/new").touch()
                writer.path(f"{db}.d/removed").unlink()
                writer.path(f"{db}.d/grown").write_text("longer")
                results = [pool.submit(look) for look in looks]
                assert not wait(results, 0.2).done
            finally:
                paused.resume()
            assert [result.result() for result in results] == [True, False, False, True, False, 6]


def creates(path):
    """In the mode single, a new leader refuses changes for a moment."""
    try:
        path.touch()
    except OSError:
        return False
    return True


def ask_for_attributes(fd):
    result = ctypes.create_string_buffer(256)
    assert ctypes.CDLL(None).statx(fd, b"", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_MODE, result) == 0


@contextmanager
def watching(is_changed, prepare):
    """Looks for a change without a pause. Yields a list with the time at which the last look began that missed it."""
    missed, ends = [], threading.Event()

    def look():
        while not ends.is_set():
            prepare()
            began = time.monotonic()
            try:
                if is_changed():
                    return
            except OSError as error:
                assert error.errno in (errno.ENOTCONN, errno.ECONNABORTED)
                return
            missed[:] = [began]

    with ThreadPoolExecutor(1) as pool:
        looking = pool.submit(look)
        try:
            yield missed
        finally:
            ends.set()
        looking.result()


@pytest.mark.parametrize("in_series", [False, True], ids=["alone", "in_series"])
def test_answer_that_is_sent_after_the_lease_has_ended_is_not_kept(workspace, tmp_path, tmp_path_factory, in_series):
    """In a series, each answer cancels the timer of the one before."""
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={tmp_path}"]
    cluster = Cluster(workspace, options=[*OPTIONS, "--fuse-uring=off"], prefixes=[[], prefix, []]).start()
    writer, reader, _ = cluster.nodes
    cluster.have_lead(writer)
    fresh_nodes(cluster)
    writer.path("directory").mkdir()
    with opened(reader.path("directory")) as directory:

        def is_changed():
            return exists("new", directory)

        wait_cached(is_changed)
        with watching(is_changed, lambda: in_series and ask_for_attributes(directory)) as missed:
            try:
                (tmp_path / "leased").touch()
                until("it stops before the answer", lambda: set(reader.thread_states()) == {"T"})
                writer.path("directory/new").touch()
                acknowledged = time.monotonic()
                reader.process.send_signal(signal.SIGCONT)
                until("the answer is sent", (tmp_path / "sent").exists)
                until("it stops after the answer", lambda: set(reader.thread_states()) == {"T"})
                time.sleep(0.1)  # in which the next calls could use that answer
            finally:
                reader.resume()
            assert all(began < acknowledged for began in missed)
        assert is_changed()


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_killed_daemon_leaves_nothing_old_in_the_kernel(workspace, role):
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader, follower, _ = fresh_nodes(cluster)
    killed, writer = (leader, follower) if role == "leader" else (follower, leader)
    writer.path("directory").mkdir()
    with opened(killed.path("directory")) as directory:
        wait_cached(lambda: exists("new", directory))
        killed.process.kill()
        writer.path("directory/new").mkdir()
        with pytest.raises(OSError, match="not connected|connection abort"):
            exists("new", directory)
    killed.wait_ended()


def changes_names(directory, ends):
    """Makes, finds and removes names until `ends` is set."""
    while not ends.is_set():
        name = directory / f"{threading.get_native_id()}-{time.monotonic_ns()}"
        assert not exists(name)
        name.mkdir()
        name.rmdir()
        os.close(os.open(name, os.O_CREAT | os.O_WRONLY))
        for _ in range(4):
            name.stat()
        name.unlink()


def test_calls_that_queue_for_a_cached_directory_get_no_error_in_a_handover(workspace):
    cluster = Cluster(workspace, options=OPTIONS).start()
    node, other, _ = fresh_nodes(cluster)
    directory, ends = node.path("directory"), threading.Event()
    directory.mkdir()
    with ThreadPoolExecutor(8) as pool:
        changers = [pool.submit(changes_names, directory, ends) for _ in range(8)]
        try:
            for _ in range(2):
                cluster.have_lead(node)
                until("the kernel keeps it", lambda: requests((directory / "missing").exists) <= 1)
                cluster.have_lead(other)
        finally:
            ends.set()
        for changer in changers:
            changer.result()


def test_no_name_is_kept_for_programs_that_the_daemon_cannot_see(workspace):
    """A bar could not tell their retries from first attempts."""
    node = Node(workspace, "n1", options=OPTIONS, prefix=UNSEEN).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    node.path("file").touch()
    wait_cached(node.mnt.stat)
    assert all(requests(node.path("file").stat) > 0 for _ in range(20))
