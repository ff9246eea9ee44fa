"""The FUSE requests that a thread makes, from the kernel's tracepoint fuse_request_send."""

import ctypes
import functools
import mmap
import os
import re
import struct
import tempfile
from contextlib import contextmanager

import pytest

from harness import run, until

PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
TYPE_TRACEPOINT, SAMPLE_RAW, RECORD_SAMPLE, FD_CLOEXEC = 2, 1 << 10, 9, 8
DATA_HEAD = 1024  # in struct perf_event_mmap_page
RING_BYTES = 1 << 21  # for 40,000 requests


@functools.cache
def tracepoint():
    """(its id, the offset of the opcode in a record, {opcode: name})"""
    script = 'mount -t tracefs none "$0" && { cat "$0"/events/fuse/fuse_request_send/format || true; }'
    with tempfile.TemporaryDirectory() as point:
        result = run(["unshare", "--mount", "sh", "-c", script, point])
    assert result.code == 0, result
    if not result.out:
        pytest.skip("this kernel cannot count FUSE requests: the tracepoint fuse_request_send came with Linux 6.12")
    names = {int(number): name for number, name in re.findall(r'\{(\d+), "FUSE_(\w+)"\}', result.out)}
    return int(re.search(r"ID: (\d+)", result.out)[1]), int(re.search(r"opcode;\s+offset:(\d+)", result.out)[1]), names


@contextmanager
def recorded(thread=0, warm_up=lambda: None):
    """A list that, after the block, names the requests of that thread (0: this one), such as ["LOOKUP", "OPEN"].

    The kernel may send a request that nobody waits for, such as RELEASE, from another thread. To begin a record can
    outlast the kernel's caches, so `warm_up` is called after that, and its requests are left out."""
    number, opcode_at, names = tracepoint()
    attributes = struct.pack("IIQQQ", TYPE_TRACEPOINT, 128, number, 1, SAMPLE_RAW).ljust(128, b"\0")
    libc = ctypes.CDLL(None, use_errno=True)
    fd = libc.syscall(PERF_EVENT_OPEN[os.uname().machine], attributes, thread, -1, -1, FD_CLOEXEC)
    assert fd >= 0, f"perf_event_open: {os.strerror(ctypes.get_errno())}"
    with open(fd, "rb"), mmap.mmap(fd, mmap.PAGESIZE + RING_BYTES) as ring:
        warm_up()
        at = mmap.PAGESIZE + struct.unpack_from("Q", ring, DATA_HEAD)[0]
        yield (requests := [])
        (used,) = struct.unpack_from("Q", ring, DATA_HEAD)
        assert used < RING_BYTES - mmap.PAGESIZE, "too many requests to record"
        while at < mmap.PAGESIZE + used:
            kind, _, size = struct.unpack_from("IHH", ring, at)
            assert kind == RECORD_SAMPLE
            (opcode,) = struct.unpack_from("I", ring, at + 12 + opcode_at)
            requests.append(names.get(opcode, str(opcode)))
            at += size


def needs_at_most(limit, work, thread=0):
    """Repeats `work` until a call makes at most `limit` requests, and returns their names.

    Caches take a moment to begin, and a lease can lapse under load, so one call is no measure."""

    def check():
        with recorded(thread, warm_up=work) as requests:
            work()
        assert len(requests) <= limit, f"{len(requests)} requests: {' '.join(requests)}"
        return [requests]

    return until(f"at most {limit} FUSE requests", check)[0]
