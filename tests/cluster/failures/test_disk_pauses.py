"""With --mode=single, a disk that pauses restarts no application, and one that hangs does."""

import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from harness import PROGRAM, Cluster, Workspace, command_lines, run, sql, until
from small_disks import Disk
from supervised import Site

PAUSE_SECONDS = 1.5


@contextmanager
def frozen(disks):
    """All at once, because each freeze first syncs, which would lengthen the others' pause."""

    def for_all(option):
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda disk: run(["fsfreeze", option, disk.point]).code, disks))

    try:
        assert not any(for_all("--freeze"))
        yield
    finally:
        for_all("--unfreeze")


@contextmanager
def held_up(nodes):
    """A stopped daemon stands in for a Raft loop that waits for its disk."""
    try:
        for node in nodes:
            node.pause()
        yield
    finally:
        for node in nodes:
            node.resume()


def synchronously(path, flags):
    return os.open(path, flags | os.O_SYNC)


@pytest.fixture(scope="module")
def site():
    """Each node's disk is an image on another file system. Freezing that one stops only the device."""
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=["--mode=single", "--election-timeout", "500", "--log-size", "16M"])
        cluster.devices = {node: Disk(node, 400) for node in cluster.nodes}
        cluster.file_systems = {n: Disk(SimpleNamespace(dir=d.point), 350) for n, d in cluster.devices.items()}
        for node, file_system in cluster.file_systems.items():
            node.data = file_system.node.data
            node.options += ["--log", str(file_system.point / "log")]
        with Site(cluster.start()) as running:
            yield running
            running.check_entries()


def instance(site):
    node = site.wait_settled()
    return node, node.status()["term"], site.request(node, "GET", "health")


def test_pause_of_the_leaders_disk_moves_nothing(site):
    before = instance(site)
    with frozen([site.cluster.devices[before[0]]]):
        site.post([before[0]])
        time.sleep(PAUSE_SECONDS)
    assert instance(site) == before


@pytest.mark.parametrize("disks", [pytest.param("devices", marks=pytest.mark.soak), "file_systems"])
def test_vacuum_on_equally_slow_disks_moves_nothing(site, db, disks, soak):
    """It takes several segments of the Raft log."""
    before = instance(site)
    rows = 3000 if soak else 700
    script = f"PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT randomblob(10000) FROM generate_series(1, {rows})"
    leader = before[0]
    sql(leader, db, script, busy_ms=10000, timeout=60)
    index = leader.status()["commit_index"]
    with ThreadPoolExecutor() as pool:
        vacuum = pool.submit(sql, leader, db, "VACUUM", busy_ms=10000, timeout=120)
        until("the VACUUM writes", lambda: vacuum.done() or leader.status()["commit_index"] > index, pause=0.01)
        for _ in range(5 if soak else 2):
            with frozen(getattr(site.cluster, disks).values()):
                time.sleep(PAUSE_SECONDS)
            wait([vacuum], 0.03)
        vacuum.result()
    assert instance(site) == before


def test_followers_that_wake_before_the_leader_elect_no_other(workspace):
    cluster = Cluster(workspace, options=["--mode=single", "--election-timeout", "500"]).start()
    leader = cluster.wait_leader()
    term = leader.status()["term"]
    with held_up([leader]):
        with held_up([node for node in cluster.nodes if node is not leader]):
            time.sleep(PAUSE_SECONDS)
        time.sleep(0.5)
    assert (cluster.wait_leader(), leader.status()["term"]) == (leader, term)


def test_followers_that_read_nothing_of_a_large_write_move_nothing(workspace):
    """The write closes their receive windows, which are small on new connections. The pause outlasts four election
    timeouts, after which other modes give a connection up."""
    cluster = Cluster(workspace, options=["--mode=single", "--election-timeout", "500"]).start()
    with Site(cluster) as site, ThreadPoolExecutor() as pool:
        before = instance(site)
        leader = before[0]
        with open(leader.mnt / "large", "wb", buffering=0, opener=synchronously) as file:
            with held_up([node for node in cluster.nodes if node is not leader]):
                write = pool.submit(file.write, os.urandom(12 << 20))
                time.sleep(2.8)
            assert write.result() == 12 << 20
        assert instance(site) == before


def test_disk_that_hangs_moves_the_application(site):
    leader = site.wait_settled()
    with frozen([site.cluster.devices[leader]]):
        site.post([leader])
        site.wait_answer([node for node in site.cluster.nodes if node is not leader])
    until("the former leader follows", lambda: leader.status()["role"] == "follower")


def test_leader_whose_loop_waits_for_its_disk_ends_its_application(site):
    """The loop logs the handover before it sends anything, and the daemon log is on that disk."""
    leader, _, pid = instance(site)
    with frozen([site.cluster.file_systems[leader]]):
        site.supervisors[leader].send_signal(signal.SIGSTOP)  # or it would stop the instance for the planned move
        site.cluster.workspace.children.append(subprocess.Popen([PROGRAM, "transfer", leader.mnt]))
        site.wait_answer([node for node in site.cluster.nodes if node is not leader])
        site.supervisors[leader].send_signal(signal.SIGCONT)
        until("the previous instance exits", lambda: not command_lines([pid]).get(pid))
    site.wait_settled()
