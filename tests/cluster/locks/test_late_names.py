"""A removal or a rename under a lock reaches the Raft log after the lock has passed to another node."""

import os

import pytest

import lock_agents
from harness import Cluster, Network, until
from lock_agents import DONE

agents = lock_agents.agents  # a fixture

RENAME = "os.rename('new', 'data')"
EXCHANGE = "None if __import__('ctypes').CDLL(None).renameat2(-100, b'new', -100, b'data', 2) == 0 else 'EIO'"
UNLINK = "os.unlink('data')"
BY_CHILD = (
    "('EIO' if os.wait()[1] else None) if os.fork() else "
    "os._exit(__import__('ctypes').CDLL(None).rename(b'new', b'data'))"
)


def put(path, text):
    with path.open("w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def replace(folder):
    put(folder / "other", "rival")
    (folder / "other").rename(folder / "data")


def rewrite(folder):
    put(folder / "data", "rival")


def rewrite_source(folder):
    put(folder / "new", "rival")


def contents(folder):
    return {path.name: path.read_text() for path in folder.iterdir()}


# The holder's call, and what the next holder does meanwhile.
CONFLICTS = {
    "replaced": (RENAME, replace),
    "rewritten": (RENAME, rewrite),
    "child": (BY_CHILD, replace),
    "created": (RENAME, rewrite),
    "source": (RENAME, rewrite_source),
    "exchange": (EXCHANGE, rewrite),
    "unlink-replaced": (UNLINK, replace),
    "unlink-rewritten": (UNLINK, rewrite),
    "unlink-linked": (UNLINK, rewrite),
    "waiting": (RENAME, replace),
    "unlink-waiting": (UNLINK, replace),
    "child-waiting": (BY_CHILD, replace),
}
# There is no next holder, or it has changed nothing so far.
OTHERS = {"alone": RENAME, "unlink-alone": UNLINK, "read": RENAME, "unlink-read": UNLINK}


@pytest.mark.parametrize("reads", [[], ["--reads=fresh"]], ids=["default", "fresh"])
def test_late_change_of_a_name_keeps_the_work_of_the_next_holder(workspace, agents, reads):
    """With strict reads, a call that needs a lookup waits there. With fresh reads its entry can be under way."""
    network = Network(workspace, 3)
    options = *reads, "--election-timeout", "1250", "--commit-timeout", "60"
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader, cut_off, _ = cluster.nodes
    cluster.have_lead(leader)
    calls = OTHERS | {case: call for case, (call, _) in CONFLICTS.items()}
    holders, rivals = {}, {}
    for case in calls:
        folder = leader.mnt / case  # the kernel lets only one call at a time change a directory
        folder.mkdir()
        put(folder / "new", "holder")
        if case != "created":
            put(folder / "data", "old")
        if case == "unlink-linked":
            os.link(folder / "data", folder / "link")
        holders[case], rivals[case] = agents(cut_off, leader, name=f"{case}.job")
        assert holders[case](f"flock(fd, EX), os.chdir('{case}')") == "(None, None)"
    for case, holder in holders.items():
        if not case.endswith("waiting"):  # a call that needs a lookup submits no entry before the cut ends
            assert holder("os.path.exists('data') | os.path.exists('new')") == "True"
    network.cut(1)
    for case, call in calls.items():
        holders[case].send(call)
    for case, rival in rivals.items():
        if not case.endswith("alone"):
            assert rival("flock(fd, EX)") == DONE
    for case, (_, change) in CONFLICTS.items():
        change(leader.mnt / case)
    before = {case: contents(leader.mnt / case) for case in CONFLICTS}
    network.heal(1)

    results = {case: holder.receive() for case, holder in holders.items()}
    assert {case: contents(leader.mnt / case) for case in CONFLICTS} == before
    unconfirmed = {"read", "unlink-read"}
    assert results == {case: "EIO" if case in CONFLICTS or case in unconfirmed else DONE for case in calls}
    assert contents(leader.mnt / "alone") == {"data": "holder"}
    for case in calls:
        assert contents(cut_off.mnt / case) == contents(leader.mnt / case)


@pytest.mark.parametrize("call", ["os.rename(new, data)", "os.rename(data, new)", "os.unlink(data)"])
def test_holder_changes_the_name_of_a_file_that_others_keep_writing(shared_cluster, db, agents, call):
    leader, follower = shared_cluster.wait_leader(), shared_cluster.followers()[0]
    new, data = f"{db}.new", f"{db}.data"
    put(leader.mnt / new, "new")
    (writer,) = agents(leader, name=data)
    (holder,) = agents(follower, name=f"{db}.job")
    assert holder(f"flock(fd, EX), bool(new := '{new}'), bool(data := '{data}')") == "(None, True, True)"
    writer.send("any(os.write(fd, b'x') and os.fsync(fd) for _ in range(1000000))")
    until("it writes", lambda: (leader.mnt / data).stat().st_size)
    assert holder(call) == DONE
