"""The kernel's requests during a reload: those that wait for the successor, and the rings that carry them."""

import os
import subprocess
from pathlib import Path

import pytest
from children import finish, start
from harness import PROGRAM, Cluster, Node, over_io_uring, run, until
from preloads import preloaded
from processes import paused

CROWD = 100  # a ring begins with 32 entries

# After a line, threads on one processor each look for a name of their own. The file of every second one exists.
LOOKERS = """
import os, sys, threading
os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
found = set()
def look(number):
    try:
        os.stat(str(number))
        found.add(number)
    except FileNotFoundError:
        found.add(-number)
os.chdir("crowd")
print("ready")
input()
threads = [threading.Thread(target=look, args=[number]) for number in range(int(sys.argv[1]))]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
assert found == {-number if number % 2 else number for number in range(len(threads))}
"""


@pytest.fixture(params=["dev_fuse", "io_uring"])
def transport(request):
    return ["--fuse-uring=off"] if request.param == "dev_fuse" else with_rings()


def with_rings():
    return over_io_uring() or pytest.skip("FUSE over io_uring is missing, or the run has --passthrough=off")


def waiting(process):
    """How many of its threads wait for the daemon."""
    places = [(task / "wchan").read_text() for task in Path(f"/proc/{process.pid}/task").iterdir()]
    return places.count("request_wait_answer")


def ring_bytes(node):
    """The buffers lie just above the middle of the address space."""
    lines = Path(f"/proc/{node.process.pid}/maps").read_text().splitlines()
    ranges = {tuple(int(end, 16) for end in line.split()[0].split("-")): line for line in lines}
    middle = 1 << next(first for (first, _), line in ranges.items() if "[stack]" in line).bit_length() - 1
    return sum(end - first for first, end in ranges if middle <= first < middle + middle // 7)


def connection_descriptors(node):
    links = run(["find", f"/proc/{node.process.pid}/fd", "-printf", "%l\n"]).out.splitlines()
    return sorted(link for link in links if "io_uring" in link or "memfd:connection" in link)


def test_a_crowd_outwaits_the_successor_and_a_killed_program_need_not(workspace, transport):
    cluster = Cluster(workspace, 2, [*transport, "--no-protect"])
    node, other = cluster.nodes
    os.mkfifo(pipe := node.dir / "pipe")
    node.program = str(node.dir / "dqlitefs")
    assert run(["cp", PROGRAM, node.program]).code == 0
    cluster.start()
    node.path("crowd").mkdir()
    for number in range(0, CROWD, 2):
        node.path(f"crowd/{number}").touch()
    crowd = start(node, LOOKERS, str(CROWD))
    assert crowd.stdout.readline() == "ready\n"
    os.unlink(node.program)
    Path(node.program).write_text(
        f'#!/bin/sh\ncase "$*" in *--check) ;; *) read line <{pipe};; esac\nexec {os.path.abspath(PROGRAM)} "$@"'
    )
    os.chmod(node.program, 0o755)
    cluster.wait_follows()
    reload = subprocess.Popen([PROGRAM, "reload", node.mnt], stdout=subprocess.DEVNULL)
    workspace.children.append(reload)

    between = open(pipe, "w")  # no daemon runs now
    with paused(other):  # so the successor will not catch up, and holds what it reads
        with between:
            crowd.stdin.write("\n")
            crowd.stdin.flush()
            until("all wait in the kernel", lambda: waiting(crowd) == CROWD)
        tasks = Path(f"/proc/{node.process.pid}/task")
        until("the successor reads", lambda: "fuse_worker" in run(["sh", "-c", f"cat {tasks}/*/comm"]).out)
        killed = subprocess.Popen(["stat", node.path("missing")])
        workspace.children.append(killed)
        until("it waits", lambda: waiting(killed))
        killed.kill()
        killed.wait(30)
        assert reload.poll() is None

    assert reload.wait(60) == 0
    assert finish(crowd) == ""


def test_reloads_leave_no_ring_entries_behind(workspace):
    node = Node(workspace, "n1", options=with_rings()).start().wait_settled()
    before = ring_bytes(node), connection_descriptors(node)
    assert all(before)
    for _ in range(3):
        assert run([PROGRAM, "reload", node.mnt]).code == 0
    assert (ring_bytes(node), connection_descriptors(node)) == before
    assert node.status()["paths"]["fuse"] == "io_uring"


def test_rings_are_not_handed_over_from_a_cpuset(workspace, tmp_path_factory):
    if len(os.sched_getaffinity(0)) < 2:
        pytest.skip("needs two processors")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'cpuset')}"]
    node = Node(workspace, "n1", options=with_rings(), prefix=prefix).start().wait_settled()
    result = run([PROGRAM, "reload", node.mnt])
    assert result.code == 3 and "cpuset" in result.err and "--fuse-uring=off" in result.err
    node.path("still-serves").touch()


def test_a_successor_does_not_enter_its_mount(workspace):
    """It repeats the options of a mount that began in the mount point."""
    node = Node(workspace, "n1")
    (config := node.dir / "config").write_text("zone = a\n")
    node.options += ["--config", str(config)]
    node.prefix = ["env", "-C", str(node.mnt)]
    node.start().wait_settled()
    for _ in range(2):
        assert run([PROGRAM, "reload", node.mnt]).code == 0
