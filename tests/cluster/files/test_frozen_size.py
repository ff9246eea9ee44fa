"""The kernel keeps a file's size while a cached write extends it, whatever the daemon reports."""

import os
from pathlib import Path

import pytest

from harness import until
from interpreters import Program

KERNEL = tuple(int(part) for part in os.uname().release.split(".")[:2])


@pytest.mark.skipif(KERNEL < (6, 6), reason="descriptors cannot bypass the cache before Linux 6.6")
def test_file_that_is_opened_beside_a_waiting_write_has_its_real_end(cluster):
    node, holder = cluster.wait_follows(), cluster.followers()[0]
    changes = {"cut": b"old", "grown": b"old text and more"}
    writers = {name: Program(node) for name in changes}
    reader, other = Program(node), Program(holder)
    for name, writer in writers.items():
        writer.do(f"fd = open('{name}', O_RDWR | O_CREAT); write(fd, b'old text'); fsync(fd)")
        other.do(f"fd = open('{name}', O_WRONLY | O_TRUNC); write(fd, {changes[name]}); fsync(fd)")
    holder.pause()
    for writer in writers.values():
        writer.send("pwrite(fd, b'x', 100000)")
        call = Path(f"/proc/{writer.process.pid}/syscall")
        until("the write waits", lambda: hex(100000) in call.read_text().split())
    for name, content in changes.items():
        found = reader.value(f"read(open('{name}', O_RDONLY), 100)")
        assert found in (content, content.ljust(100, b"\0")), "the file before the write, or after it"
    holder.resume()
    assert [writer.receive() for writer in writers.values()] == [None, None]


def test_seek_finds_the_end_while_a_dirty_page_cannot_be_dropped(cluster):
    cluster.wait_follows()
    node, holder = cluster.followers()
    here, there = Program(node), Program(holder)
    there.do("fd = open('log', O_WRONLY | O_CREAT); write(fd, b'x' * 5000); fsync(fd)")
    here.do("fd = open('log', O_RDWR); mapping = mmap.mmap(fd, 1); mapping[0] = ord('y')")
    node.pause()
    there.do("write(fd, b'x' * 1000); fsync(fd); pwrite(fd, b'x', 5999)")
    holder.pause()  # the write-back waits for its delegation
    node.resume()
    until("the node has the growth", lambda: (node.data / "log").stat().st_size == 6000)
    until("it shows the growth", lambda: here.value("fstat(fd).st_size") == 6000)
    end = here.value("lseek(fd, 0, SEEK_END)")
    holder.resume()
    assert end == 6000
