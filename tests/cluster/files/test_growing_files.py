"""The kernel discards a size that was on its way during an invalidation, and then reads up to the size that it knew."""

import os

import pytest

from harness import run, until
from interpreters import Program

APPEND = """
    for _ in range(rounds):
        write(fd, b'x')
        fsync(fd)
"""
FOLLOW = """
    import fcntl
    result, size = [], 0
    while size < rounds:
        size = len(pread(there, 2000, 0)) - 1  # the last byte may not be committed
        fcntl.flock(fd, fcntl.LOCK_SH)
        if (found := len(pread(fd, 2000, 0))) < size:
            result.append((found, size))
        fcntl.flock(fd, fcntl.LOCK_UN)
        size += 1
"""
READ_LAST_BYTES = """
    result, size = [], 0
    while size < end:
        if (size := fstat(fd).st_size) and not pread(fd, 1, size - 1):
            result.append(size)
"""


def test_read_under_a_lock_has_all_earlier_commits_beside_a_later_one(shared_cluster, soak):
    cluster, rounds = shared_cluster, 600 if soak else 150
    writer, reader = Program(cluster.nodes[1]), Program(cluster.nodes[0])
    writer.do(f"rounds, fd = {rounds}, open('growing', O_CREAT | O_WRONLY); write(fd, b'x'); fsync(fd)")
    reader.do(f"fd, there = open('growing', O_RDONLY), open('{cluster.nodes[1].path('growing')}', O_RDONLY); nice(10)")
    reader.do(f"rounds = {rounds}")
    reader.send(FOLLOW)
    writer.do(APPEND)
    assert reader.receive() == []


@pytest.mark.parametrize("writes", [1, 300], ids=["first", "later"])
def test_read_finds_the_size_that_stat_has_shown_beside_a_cached_write(node, writes):
    """SQLite takes an empty read of a file that has a size for "not a database"."""
    writer, reader = Program(node), Program(node)
    for number in range(600 // (writes + 5)):
        writer.do(f"fd = open('{number}', O_CREAT | O_RDWR)")
        reader.do(f"fd, end = open('{number}', O_RDONLY), {writes * 1000}")
        reader.send(READ_LAST_BYTES)
        writer.do(f"for _ in range({writes}): write(fd, bytes(1000)); sched_yield()")
        assert reader.receive() == []
        for program in writer, reader:
            program.do("close(fd)")


def wait_cached_size(descriptor, size):
    command = ["stat", "--dereference", "--cached=always", "--format=%s", f"/proc/{os.getpid()}/fd/{descriptor}"]
    until(f"{size} bytes", lambda: int(run(command).out) == size)


def test_kernel_learns_each_size_without_asking(shared_cluster):
    there, here = (node.path("sized") for node in shared_cluster.nodes[:2])
    there.write_bytes(b"x")
    unopened = os.open(here, os.O_PATH)
    try:
        there.write_bytes(b"xxx")
        wait_cached_size(unopened, 3)
    finally:
        os.close(unopened)
    with here.open("rb", buffering=0) as file:
        for size in 10, 20000, 8192, 5000, 0, 4096:
            there.write_bytes(b"x" * size)
            wait_cached_size(file.fileno(), size)
            assert os.pread(file.fileno(), 30000, 0) == b"x" * size
