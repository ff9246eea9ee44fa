"""A write reaches the next reader, or a call fails: after a stale lookup, and when a close ends a lock."""

import pytest

import lock_agents
from harness import Cluster, Network, Workspace, read_proc, until
from holders import wait_named
from lock_agents import DONE
from replacements import recreate, replace

agents = lock_agents.agents  # a fixture


@pytest.fixture(scope="module")
def three():
    """The last node is always stale."""
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = "--commit-timeout", "60"
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.nodes[2].options = [*cluster.nodes[2].options, "--reads=eventual"]
        cluster.network = network
        cluster.start().have_lead(cluster.nodes[0])
        yield cluster


def wait_for(path, content):
    until("it has arrived", lambda: path.exists() and path.read_text() == content)


@pytest.mark.parametrize("change", [replace, recreate])
@pytest.mark.parametrize("has_delegation", [False, True])
def test_write_to_a_file_that_was_gone_before_its_open_fails(three, agents, change, has_delegation):
    name = f"{change.__name__}-{has_delegation}"
    there, _, here = (node.mnt / name for node in three.nodes)
    (writer,) = agents(three.nodes[2])
    (here if has_delegation else there).write_text("old")
    wait_for(here, "old")
    three.network.cut(2)
    try:
        change(there)
        assert writer(f"bool(late := os.open('{name}', os.O_WRONLY | os.O_APPEND))") == "True"
        writer.send("os.write(late, b'+'), os.fsync(late)")
    finally:
        three.network.heal(2)
    assert writer.receive() in ("ESTALE", "EIO")
    wait_for(here, "new")
    if has_delegation and change is replace:  # once, because it takes seconds
        assert writer("os.write(late, b'+')") == "ESTALE"
        wait_named(writer.node, {writer.process.pid: "revoked"})


CUTS = {"open": "open('open', 'w').close()", "truncate": "os.truncate('truncate', 1)"}


@pytest.mark.parametrize("call", CUTS)
def test_stale_holder_of_the_delegation_does_not_truncate_a_renamed_file(three, agents, call):
    there, _, here = (node.mnt / call for node in three.nodes)
    (writer,) = agents(three.nodes[2])
    here.write_text("old")
    three.network.cut(2)
    try:
        kept = there.rename(there.with_suffix(".1"))
        there.write_text("new")
        assert writer(f"print(), {CUTS[call]}") == ""
        until("it waits", lambda: b"request_wait" in read_proc(writer.process.pid, "wchan"))
    finally:
        three.network.heal(2)
    assert writer.receive() == "(None, None)"
    assert (kept.read_text(), there.read_text()) == ("old", "" if call == "open" else "n")


def test_stale_holder_does_not_truncate_a_file_in_a_renamed_directory(three, agents):
    there, _, here = (node.mnt / "logs" for node in three.nodes)
    (writer,) = agents(three.nodes[2])
    here.mkdir()
    (here / "file").write_text("old")
    three.network.cut(2)
    try:
        kept = there.rename(there.with_suffix(".1"))
        assert writer("print(), os.truncate('logs/file', 1)") == ""
        until("it waits", lambda: b"request_wait" in read_proc(writer.process.pid, "wchan"))
    finally:
        three.network.heal(2)
    assert writer.receive() == "ENOENT"
    assert (kept / "file").read_text() == "old"


def test_stale_node_goes_on_writing_a_file_that_it_had_before_the_removal(three, agents):
    there, _, here = (node.mnt / "rotated" for node in three.nodes)
    here.write_text("old")
    (writer,) = agents(three.nodes[2], name=here.name)
    assert writer("os.write(fd, b'1'), os.fsync(fd)") == "(1, None)"
    replace(there)
    wait_for(here, "new")
    assert writer("os.write(fd, b'2'), os.fsync(fd), os.pread(fd, 3, 0)") == "(1, None, b'12d')"
    (remover,) = agents(three.nodes[2], name=here.name)
    assert remover("os.unlink('rotated'), os.write(fd, b'3'), os.fsync(fd)") == "(None, 1, None)"


def test_open_that_the_leader_has_confirmed_outlasts_a_removal(three, agents):
    there, _, here = (node.mnt / "confirmed" for node in three.nodes)
    here.write_text("old")
    (writer,) = agents(three.nodes[2], name=here.name)
    replace(there)
    wait_for(here, "new")
    assert writer("os.write(fd, b'1'), os.fsync(fd), os.pread(fd, 3, 0)") == "(1, None, b'1ld')"


LOCKS = {
    "posix": "__import__('fcntl').lockf(fd, EX)",
    "ofd": "(f := __import__('fcntl')).fcntl(fd, f.F_OFD_SETLKW, "
    "__import__('struct').pack('h30x', f.F_WRLCK)) and None",
}
ENDS = {"close": "os.close(fd)", "exec": "os.execlp('echo', 'echo', 'None')"}


@pytest.mark.parametrize("lock", LOCKS)
@pytest.mark.parametrize("end", ENDS)
def test_close_of_a_locked_file_commits_the_mappings_of_others(three, agents, lock, end):
    holder, successor = agents(*three.nodes[:2])
    name = f"mapped-{lock}-{end}"
    (holder.node.mnt / name).write_text("0")
    assert holder(LOCKS[lock]) == DONE
    assert holder(f"(mapping := __import__('mmap').mmap(os.open('{name}', os.O_RDWR), 1)).write(b'1')") == "1"
    assert holder(ENDS[end]) == DONE
    assert successor(f"{LOCKS[lock]}, open('{name}').read()") == "(None, '1')"
