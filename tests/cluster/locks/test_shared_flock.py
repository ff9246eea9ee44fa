"""What a read under a shared flock waits for. .NET takes one on every file that it opens."""

import ctypes
import fcntl
import os

import pytest

import former
import lock_agents
from harness import Cluster, Network, Workspace, read_proc
from lock_agents import BUSY, DONE
from name_cache import TIMES, wait_cached

agents = lock_agents.agents  # a fixture

IN_OPEN, EVENT_BYTES = 0x20, 16


@pytest.fixture(scope="module")
def apart():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes()).start()
        cluster.nodes[0].path("page").write_text("hello")
        yield cluster


def lock_and_unlock(file):
    fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    fcntl.flock(file, fcntl.LOCK_UN)


def segments_sent(node):
    names, values = read_proc(node.process.pid, "net/netstat").decode().splitlines()[:2]
    return int(values.split()[names.split().index("TCPOrigDataSent")])


def test_lock_takes_one_round_trip_and_unlock_none(apart):
    leader = apart.wait_follows()

    def answers(file):
        before = segments_sent(leader)
        lock_and_unlock(file)
        return segments_sent(leader) - before

    with apart.followers()[0].path("page").open() as file:
        assert sorted(answers(file) for _ in range(5 * TIMES))[TIMES] == 1  # heartbeats add to some
        wait_cached(lambda: lock_and_unlock(file), most=2)


def test_unlock_opens_the_file_only_if_it_may_have_dirty_pages(apart):
    libc, path = ctypes.CDLL(None), apart.followers()[0].path("page")
    for mode, opens in ("r", 0), ("r+", 1):
        with path.open(mode) as file, open(libc.inotify_init1(os.O_NONBLOCK), "rb", 0) as events:
            assert libc.inotify_add_watch(events.fileno(), bytes(path), IN_OPEN) >= 0
            lock_and_unlock(file)
            assert len(events.read(4096) or b"") == opens * EVENT_BYTES


def test_after_a_failover_only_a_lock_that_may_conflict_waits(apart, agents):
    leader, survivor = apart.wait_follows(), apart.followers()[0]
    holder, waiter = agents(leader, survivor, name="written")
    (reader,) = agents(survivor, name="page")
    assert holder("flock(fd, EX)") == DONE
    survivor.path("etilqs_renamed").write_text("no other node knows whether this was locked")
    survivor.path("etilqs_renamed").rename(survivor.path("renamed"))
    (doubter,) = agents(survivor, name="renamed")
    leader.kill9()
    waiter.wait_for("SH")
    doubter.wait_for("SH")
    assert reader("flock(fd, SH), os.read(fd, 5)") == "(None, b'hello')"
    assert waiter.state() == doubter.state() == "waiting"
    holder.end()
    leader.start()
    assert waiter.receive() == doubter.receive() == DONE


@pytest.mark.soak
@pytest.mark.limit(600)
def test_locks_hold_beside_the_previous_release(workspace, agents):
    cluster = Cluster(workspace, options=["--election-timeout=1250"])
    old, new, third = cluster.nodes
    old.program = third.program = former.program()
    cluster.start()
    a, b = agents(old, new, name="job")
    for leader in new, old:
        cluster.have_lead(leader)
        for writer, reader, text in (a, b, b"a"), (b, a, b"b"):
            assert writer(f"flock(fd, EX), os.pwrite(fd, {text}, 0)") == "(None, 1)"
            assert reader("flock(fd, SH | NB)") == BUSY
            assert writer("flock(fd, UN)") == DONE
            assert reader("flock(fd, SH | NB), os.pread(fd, 1, 0), flock(fd, UN)") == f"(None, {text}, None)"
