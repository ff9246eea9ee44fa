"""No rename or truncation of a regular file reports success for what a fault has undone."""


import pytest

from harness import Cluster, Node, run, sql, sql_file, until
from interpreters import Program, together
from majority import wait_unwatched
from preloads import preloaded


@pytest.fixture
def node(workspace):
    return Node(workspace, "n1", options=["--commit-interval=5"]).start().wait_settled()


def test_rename_after_a_restart_does_not_publish_a_file_without_its_writes(node):
    def rename(name):
        return writer.value(f"rename('{node.path(name)}', '{node.path(name)}.new')")

    writer = Program(node)
    writer.do("mkdir('folder'); fd = open('synced', O_WRONLY | O_CREAT); write(fd, b'text'); fsync(fd)")
    writer.do("for name in 'lost', 'folder/lost', 'rewritten': write(open(name, O_WRONLY | O_CREAT), b'text')")
    for _ in range(2):
        node.kill9()
        node.start()
    node.path("rewritten").write_text("again")
    assert rename("synced") is rename("rewritten") is None
    for name, file in ("lost", "lost"), ("folder", "folder/lost"):
        if not node.path(file).read_text():  # a slow test meets the daemon's own commit
            assert rename(name) == "EIO"
        assert rename(name) is None


def test_truncation_that_keeps_the_size_is_a_commit_with_eventual_reads(workspace):
    """Other nodes do not wait for such a node's read lease, so only the Raft log knows the size."""
    cluster = Cluster(workspace, 1, options=["--reads=eventual", "--max-file=1M"]).start()
    node = cluster.leader()
    writer = Program(node)
    writer.do("full, empty = (open(name, O_RDWR | O_CREAT) for name in 'fe'); write(full, b'old'); fsync(full)")
    for call in "ftruncate(full, 3); fsync(full)", "truncate('e', 0)", "fsync(fd := open('e', O_WRONLY | O_TRUNC))":
        index = node.status()["commit_index"]
        writer.do(call)
        assert node.status()["commit_index"] > index, call
    # The emptied file still takes a database that is too large for a regular file.
    writer.do("close(fd); close(empty)")
    sql_file(workspace.base / "large.db", "CREATE TABLE t AS SELECT zeroblob(2000000)")
    assert run(["cp", workspace.base / "large.db", node.path("e")]).code == 0
    assert sql(node, "e", "SELECT count(*) FROM t", busy_ms=10000) == "1"


def test_truncation_behind_a_commit_of_unknown_outcome_needs_a_majority(workspace):
    """That commit may still bring the bytes that the truncation is to remove."""
    cluster = Cluster(workspace, options=["--commit-interval=5", "--commit-timeout=1", "--follow-writer=off"]).start()
    writer = Program(cluster.wait_follows())
    writer.do("fd = open('file', O_RDWR | O_CREAT | O_EXCL); write(fd, b'text')")
    for node in cluster.followers():
        node.pause()
    assert writer.value("write(fd, b'more'), fsync(fd)") in ("EIO", "EROFS")
    assert writer.value("ftruncate(fd, 0), fsync(fd)") in ("EIO", "EROFS")


def test_writes_behind_a_truncation_on_a_full_disk_bar_the_rename_too(node, tmp_path_factory):
    node.path("file").write_text("old")
    node.kill9()
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'full_for_a_note')}"]
    node.start()
    writer = Program(node)
    writer.do("write(open('file', O_WRONLY | O_TRUNC), b'new')")
    node.kill9()
    node.prefix = []
    node.start()
    is_lost = node.path("file").read_text() != "new"  # a slow test meets the daemon's own commit
    assert writer.value(f"rename('{node.path('file')}', '{node.path('final')}')") == ("EIO" if is_lost else None)


@pytest.mark.parametrize("mode", ["single", "all"])
def test_unlock_reports_the_writes_that_were_lost_under_it(workspace, mode):
    """The lease outlasts the commits' timeout. One commit is the unlock's own, and two have failed before it.

    `unlocked` and `ranged` take their locks only after they have lost a write.
    """
    options = "--commit-timeout=1", "--election-timeout=3000", "--commit-interval=5", f"--mode={mode}"
    cluster = Cluster(workspace, options=options).start()
    node = cluster.wait_follows()
    wait_unwatched(cluster)
    files = {"a.mutex": "a", "b.mutex": "b", "c": "c"}
    writers, others = [Program(node) for _ in files], [Program(node) for _ in range(2)]
    for writer, names in zip(writers, files.items()):
        for name in names:
            node.path(name).write_text("old")
        writer.do(f"from fcntl import *; lock, fd = (open(name, O_RDWR) for name in {names}); flock(lock, LOCK_EX)")
    unlocked, ranged = Program(node), Program(node)
    together([unlocked, ranged], "from fcntl import *; fd = open('b', O_RDWR)")
    together([*writers, unlocked, ranged], "write(fd, b'new')")
    followers = cluster.followers()
    for follower in followers:
        follower.pause()
    writers[0].send("flock(lock, LOCK_UN)")
    assert together(others, "truncate('bc'[me], 3)") == ["EIO"] * 2  # which gives the writes up
    first = writers[0].receive()
    for follower in followers:
        follower.resume()
    assert [first, *together(writers[1:], "flock(lock, LOCK_UN)")] == ["EIO"] * 3
    # A commit with an unknown outcome that arrives late rolls back a write that has begun before it.
    until("those commits have arrived", lambda: all(node.path(name).read_text() == "new" for name in "abc"))
    again = "flock(lock, LOCK_EX); write(open('abc'[me], O_WRONLY), b'next'); flock(lock, LOCK_UN)"
    assert together(writers, again) == [None] * 3
    assert [unlocked.value("flock(fd, LOCK_EX) or flock(fd, LOCK_UN)") for _ in range(2)] == ["EIO", None]
    if mode == "all":
        assert [ranged.value("lockf(fd, LOCK_EX) or lockf(fd, LOCK_UN)") for _ in range(2)] == ["EIO", None]
    assert together([unlocked, ranged], "close(fd)") == ["EIO"] * 2
