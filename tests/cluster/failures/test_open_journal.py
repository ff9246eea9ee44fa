"""A fault takes the accepted writes to an open file only from their end."""

import re
from pathlib import Path

import pytest

from harness import Cluster, Node, until
from interpreters import Program
from majority import wait_unwatched
from small_disks import disks  # noqa: F401

# append() writes the next record through each descriptor, and notes those that were accepted.
JOURNALS = """
    fds = {name: open(name, O_WRONLY | O_CREAT | flag) for name, flag in (('appended', O_APPEND), ('positioned', 0))}
    accepted, number = {name: b'' for name in fds}, 0

    def append():
        global number
        number, results = number + 1, []
        for name, fd in fds.items():
            try:
                write(fd, b'%99d\\n' % number)
                accepted[name] += b'%99d\\n' % number
                results.append(None)
            except OSError as error:
                results.append(errno.errorcode[error.errno])
        return results

    def sync():
        return [fsync(fd) for fd in fds.values()] and None
"""


def start_journals(node):
    writer = Program(node)
    writer.do(JOURNALS)
    writer.do("append(); sync()")
    assert writer.value("append()") == [None, None]
    return writer


def check_continues(writer, nodes):
    """The same descriptors take records again, and each node gets exactly the accepted ones."""
    until("records are accepted again", lambda: writer.value("append()") == [None, None])
    until("they are committed", lambda: writer.value("sync()") is None)
    for name, content in writer.value("accepted").items():
        for node in nodes:
            until(f"{node} has {name}", lambda: node.path(name).read_bytes() == content)


@pytest.mark.parametrize("waits", ["timer", "fsync"])
@pytest.mark.parametrize("mode", ["single", "all"])
def test_journal_outlasts_a_lost_majority(workspace, mode, waits):
    """The paused nodes have the failed commit in their sockets, so it takes effect late."""
    cluster = Cluster(workspace, options=[f"--mode={mode}", "--commit-timeout=1", "--election-timeout=60000"])
    node = cluster.start().wait_follows()
    wait_unwatched(cluster)
    writer = start_journals(node)
    followers = cluster.followers()
    for follower in followers:
        follower.pause()
    writer.do("append()")
    if waits == "fsync":
        assert writer.value("sync()") == "EIO"
    until("both commits have failed", lambda: all(
        f"database={name} base_version" in node.log_text() for name in ("appended", "positioned")))
    assert None not in writer.value("append()"), "no record is accepted while the earlier ones are in doubt"
    for follower in followers:
        follower.resume()
    check_continues(writer, cluster.nodes)


# The flags of the descriptor, a call through it, and what that makes of "old".
CALLS = {
    "direct": ("O_WRONLY | O_APPEND", "write(fd, b'new')", "oldnew"),
    "cached": ("O_RDWR", "write(fd, b'new')", "oldnew"),
    "mapped": ("O_RDWR", "m = mmap.mmap(fd, 3); m[:] = b'new'; m.flush()", "new"),
    "cut": ("O_RDWR", "ftruncate(fd, 1)", "o"),
    "reopened": ("O_RDWR", "write(open(name, O_WRONLY | O_TRUNC), b'new')", "new"),
}


def start_calls_without_a_leader(cluster, is_ahead):
    """Kills the followers, and returns a program for each call. A node that `is_ahead` wins the next election."""
    node, followers = cluster.wait_follows(), cluster.followers()
    programs = {name: Program(node) for name in CALLS}
    if is_ahead:
        followers.pop(0).kill9()
    for name, (flags, _, _) in CALLS.items():
        programs[name].do(f"name = '{name}'; fd = open(name, O_CREAT | {flags}); write(fd, b'old'); fsync(fd)")
    for follower in followers:
        follower.kill9()
    until("the leader has stepped down", lambda: node.status()["role"] != "leader")
    for name, (_, call, _) in CALLS.items():
        programs[name].send(call)
        wchan = Path(f"/proc/{programs[name].process.pid}/wchan")
        until(f"the call waits: {name}", lambda: re.search("request_wait|fuse|wait_bit|page_bit", wchan.read_text()))
    return programs.values()


def test_calls_wait_until_the_leader_is_elected_again(workspace):
    cluster = Cluster(workspace, options=["--mode=single", "--commit-timeout=600"]).start()
    cluster.wait_follows()
    lagging = cluster.followers()[0]
    programs = start_calls_without_a_leader(cluster, is_ahead=True)
    lagging.start()
    for program in programs:
        assert program.receive() is None
        program.do("fsync(fd)")
    for name, (_, _, content) in CALLS.items():
        for node in cluster.running:
            until(f"{node} has {name}", lambda: node.path(name).read_text() == content)


def test_waiting_calls_fail_when_another_node_leads(workspace):
    cluster = Cluster(workspace, options=["--commit-interval=5", "--mode=single", "--commit-timeout=600"]).start()
    node = cluster.wait_follows()
    programs = start_calls_without_a_leader(cluster, is_ahead=False)
    node.pause()
    cluster.restart_dead()
    cluster.wait_leader(other_than=node)
    node.resume()
    for program in programs:
        assert program.receive() in ("EROFS", "EIO")
    for name in CALLS:
        until(f"{name} is unchanged", lambda: node.path(name).read_text() == "old")


def test_journal_outlasts_a_change_of_leader(workspace):
    """The other nodes restart without the failed commit, and elect one of themselves."""
    cluster = Cluster(workspace, options=["--commit-timeout=1"]).start()
    node = cluster.wait_follows()
    writer = start_journals(node)
    for follower in cluster.followers():
        follower.kill9()
    writer.do("append()")
    assert writer.value("sync()") == "EIO"
    node.pause()
    cluster.restart_dead()
    cluster.wait_leader(other_than=node)
    node.resume()
    check_continues(writer, cluster.nodes)


def test_journal_outlasts_a_full_disk(workspace, disks):  # noqa: F811
    node = Node(workspace, "n1", options=["--mode=single"])
    disk = disks(node)
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    writer = start_journals(node)
    writer.do("for _ in range(100): append()")
    disk.keep_full()
    until("a commit has failed", lambda: writer.value("append() and sync()") == "ENOSPC")
    disk.give_back()
    check_continues(writer, [node])


def test_discarded_writes_end_their_handles(workspace):
    """The next leader's application owns the file. The previous writer must not continue behind its gap."""
    cluster = Cluster(workspace, options=["--mode=single", "--commit-timeout=1", "--commit-interval=3600"]).start()
    node = cluster.wait_follows()
    writer = start_journals(node)
    node.pause()
    cluster.wait_leader(other_than=node)
    node.resume()
    until("the writes are discarded", lambda: node.log_text().count("are rolled back") == 2)
    cluster.have_lead(node)
    for _ in range(2):
        assert writer.value("append()") == ["EIO", "EIO"]
        assert writer.value("sync()") == "EIO"
        for size in 0, 1, 200:
            assert writer.value(f"ftruncate(fds['appended'], {size})") == "EIO"
    writer.do("fd = open('appended', O_WRONLY | O_APPEND); write(fd, b'new'); close(fd)")
    assert node.path("appended").read_bytes() == b"%99d\nnew" % 1


def test_failed_close_of_the_last_writer_rolls_back(workspace):
    """A child's close of an inherited descriptor is not the writer's last word."""
    options = "--mode=single", "--commit-timeout=1", "--election-timeout=60000", "--commit-interval=5"
    cluster = Cluster(workspace, options=options)
    node = cluster.start().wait_follows()
    wait_unwatched(cluster)
    node.path("file").write_text("old")
    writer = Program(node)
    writer.do("fd = open('file', O_WRONLY | O_APPEND)")
    for follower in cluster.followers():
        follower.pause()
    writer.do("write(fd, b'new'); waitpid(fork() or _exit(0), 0)")
    assert node.path("file").read_text() == "oldnew"
    assert writer.value("close(fd)") == "EIO"
    assert node.path("file").read_text() == "old"


def test_commit_interval_decides_when_an_open_file_is_replicated(workspace):
    """The default interval passes for the later write too, which its node must still hold back."""
    cluster = Cluster(workspace).start()
    patient, default, reader = cluster.nodes
    patient.stop()
    patient.options.append("--commit-interval=3600")
    patient.start()
    for node in patient, default:
        Program(node).do(f"write(open('{node.name}', O_WRONLY | O_CREAT), b'text')")
    until("the timer has committed", lambda: reader.path(default.name).read_text() == "text")
    assert reader.path(patient.name).read_text() == ""
