"""An exclusive creation or a rename may be a lock. A node gets none while it lacks what the previous holder wrote."""

import os

import pytest

from children import start
from harness import Cluster, until
from lock_agents import DONE, Agent
from preloads import preloaded
from small_disks import Disk

LOCKS = {
    "open": "os.close(os.open('{0}/lock', os.O_WRONLY | os.O_CREAT | os.O_EXCL))",
    "mkdir": "os.mkdir('{0}/lock')",
    "link": "os.link('{0}/own', '{0}/lock')",
    "symlink": "os.symlink('own', '{0}/lock')",
    "rename": "os.rename('{0}/own', '{0}/lock')",
    "rename_directory": "os.rename('{0}/free', '{0}/lock')",
}
DATA = b"new" * 100000
ROOM_FOR_NAMES = 64 << 10


@pytest.fixture
def scene(workspace, tmp_path_factory):
    """A healthy node, a full one, its disk, a program on it for each lock, and a flag that holds up "victim" there."""
    flag = workspace.base / "short"
    faults = "no_descriptor", "fills_amid_a_file", "full_for_names"
    libraries = ":".join(str(preloaded(tmp_path_factory, name)) for name in faults)
    prefix = ["env", f"LD_PRELOAD={libraries}", f"SHORT_WHILE={flag}", f"FILLS_WHILE={flag.with_name('fills')}"]
    prefix.append(f"FULL={flag.with_name('no_names')}")
    cluster = Cluster(workspace, prefixes=[(), (), prefix])
    healthy, _, full = cluster.nodes
    disk = Disk(full)
    cluster.start().wait_voters()
    cluster.have_lead(healthy)
    for call in LOCKS:
        full.path(f"{call}/free").mkdir(parents=True)
        full.path(f"{call}/own").write_text("owner")
    agents = {call: Agent(full, "unused") for call in LOCKS}
    for agent in agents.values():
        assert agent("os.close(fd)") == DONE
    disk.keep_full(ROOM_FOR_NAMES)
    yield healthy, full, disk, agents, flag
    for name in flag.name, "fills", "no_names":
        flag.with_name(name).unlink(missing_ok=True)
    disk.give_back()
    for agent in agents.values():
        agent.end()


def taken(node):
    return [call for call in LOCKS if os.path.lexists(node.path(f"{call}/lock"))]


def test_lock_is_refused_while_a_commit_waits_for_space(scene):
    healthy, full, disk, agents, _ = scene

    def lock_all():
        return {call: agent(LOCKS[call].format(full.path(call))) for call, agent in agents.items()}

    healthy.path("victim").write_bytes(DATA)
    until("the commit waits", lambda: "free some space database=victim" in full.log_text())
    full.path("unused").unlink()  # a removal still works
    assert lock_all() == dict.fromkeys(LOCKS, "ENOSPC")
    assert not taken(healthy)
    disk.give_back()
    until("it has caught up", lambda: full.path("victim").stat().st_size == len(DATA))
    full.path("victim").chmod(0o600)  # waits for the end of the commit
    assert lock_all() == dict.fromkeys(LOCKS, DONE)


@pytest.mark.soak(unless=["after_a_slice"])
@pytest.mark.parametrize("is_sliced", [False, True], ids=["at_once", "after_a_slice"])
def test_lock_fails_if_an_earlier_commit_finds_no_space_after_the_proposal(scene, is_sliced):
    healthy, full, disk, agents, flag = scene
    if is_sliced:
        disk.give_back()
        flag.with_name("fills").touch()
    full.path("held").mkdir()
    flag.touch()
    # Behind another node's creation, lookups would give up. A stale node then proposes no rename.
    creator = start(full, "open('held/victim', 'a').close()")
    until("the applier waits", lambda: "out of file descriptors" in full.log_text())
    with open(healthy.path("held/victim"), "r+b") as victim:
        victim.write(b"n" * (6 << 20) if is_sliced else DATA)
    for call, agent in agents.items():
        agent.send(LOCKS[call].format(full.path(call)))
    until("the names are committed", lambda: taken(healthy) == list(LOCKS))
    flag.unlink()
    assert {call: agent.receive() for call, agent in agents.items()} == dict.fromkeys(LOCKS, "EIO")
    until("the log names them", lambda: full.log_text().count("remove the name if it is a lock") == len(LOCKS))
    flag.with_name("fills").unlink(missing_ok=True)
    disk.give_back()
    until("the names are there all the same", lambda: taken(full) == list(LOCKS))
    until("the old ones go", lambda: not any(full.path(n).exists() for n in ("rename/own", "rename_directory/free")))
    assert creator.wait(60) == 0


@pytest.mark.soak(unless=["directory"])
@pytest.mark.parametrize("suffix", ["", "/inner"], ids=["file", "directory"])
def test_failed_rename_is_answered_only_when_its_old_name_is_gone(scene, suffix):
    """Otherwise a program that starts its temporary file again would empty the target."""
    healthy, full, disk, agents, flag = scene
    agent, source = agents["rename"], full.path(f"top/new{suffix}")
    disk.give_back()
    healthy.path("victim").touch()  # so that only its commit waits, and no name
    source.parent.mkdir(parents=True)
    source.write_text("content")
    flag.touch()
    healthy.path("victim").write_bytes(DATA)
    until("the applier waits", lambda: "out of file descriptors" in full.log_text())
    flag.with_name("no_names").touch()
    agent.send(f"os.rename('{full.path('top/new')}', '{full.path('top/target')}')")
    agent.send(f"os.listdir('{full.path('top')}'), os.path.exists('{source}')")
    until("the rename is tried again", lambda: full.log_text().count("no space for a name") >= 3)
    flag.with_name("no_names").unlink()
    assert (agent.receive(), agent.receive()) == ("EIO", "(['target'], False)")
    assert full.path(f"top/target{suffix}").read_text() == "content"


def test_node_lists_no_directory_without_its_own_name_that_waits_for_space(workspace, tmp_path_factory):
    """The call has failed, but other nodes show its effect."""
    flag = workspace.base / "no_names"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'full_for_names')}", f"FULL={flag}"]
    cluster = Cluster(workspace, options=["--commit-timeout=3"], prefixes=[(), (), prefix])
    healthy, _, full = cluster.nodes
    cluster.start().wait_voters()
    cluster.have_lead(healthy)
    full.path("top").mkdir()
    full.path("top/old").write_text("content")
    flag.touch()
    try:
        with pytest.raises(OSError, match="Input/output error"):
            full.path("top/old").rename(full.path("top/new"))
        assert os.listdir(healthy.path("top")) == ["new"]
        with pytest.raises(TimeoutError):
            os.listdir(full.path("top"))
    finally:
        flag.unlink()
    until("it is fresh", lambda: full.status()["reads"]["fresh"])
    assert os.listdir(full.path("top")) == ["new"]


def test_unlink_makes_room_on_a_stale_node_but_takes_no_renamed_file(workspace, tmp_path_factory):
    """While a name waits for space on all nodes, each becomes stale at its first read."""
    flag = workspace.base / "no_names"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'full_for_names')}", f"FULL={flag}"]
    cluster = Cluster(workspace, options=["--commit-timeout=2"], prefixes=[prefix] * 3)
    leader, other, own = cluster.nodes
    cluster.start().wait_voters()
    cluster.have_lead(leader)
    own.path("top").mkdir()
    for name in "top/old", "own", "other":
        own.path(name).write_text("content")
    assert all(node.path("other").read_text() for node in cluster.nodes)
    flag.touch()
    try:
        with pytest.raises(OSError, match="Input/output error"):
            own.path("top/old").rename(own.path("top/new"))
        for node, name in (other, "top/old"), (other, "other"), (own, "own"):
            with pytest.raises(OSError):  # its answer waits behind the rename
                node.path(name).unlink()
        until("there is room", lambda: not any((n.data / f).exists() for n in cluster.nodes for f in ("own", "other")))
    finally:
        flag.unlink()
    assert leader.path("top/new").read_text() == "content"
