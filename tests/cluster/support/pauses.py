"""Nodes that apply nothing until the test lets them, and stopped nodes."""

import ctypes
import json
import os
import socket
import struct
from contextlib import ExitStack, contextmanager, suppress

from harness import PATIENCE, read_proc, until
from processes import thread_stopped

SYS_PIDFD_GETFD = 438
CONDITION_WAITS = ["0x89", "0x189"]  # FUTEX_WAIT_BITSET_PRIVATE, on either clock; a mutex uses FUTEX_WAIT
QUEUE_LISTS = 8  # the lists of works that follow the condition `wake` in struct wrep_queue


def ask(node, **request):
    """Sends a request to the control socket, and returns the stream of the answer."""
    directory = os.open(node.data / ".dqlitefs", os.O_PATH)
    with socket.socket(socket.AF_UNIX) as control:
        control.settimeout(PATIENCE)
        control.connect(f"/proc/self/fd/{directory}/control")
        os.close(directory)
        control.sendall(json.dumps(request).encode() + b"\n")
        return control.makefile("rb")


def waits_at_empty_queue(tid):
    """Does this stopped thread wait for the condition of an empty work queue? The applier also waits for other
    conditions, amid a work. If it stops there, it keeps its locks, and a broadcast of that condition can hang."""
    call = read_proc(tid, "syscall").decode().split()
    if len(call) < 3 or call[2] not in CONDITION_WAITS:
        return False
    start = int(call[1], 16) & ~7
    with open(f"/proc/{tid}/mem", "rb", buffering=0) as memory:
        words = os.pread(memory.fileno(), 64 + 16 * QUEUE_LISTS, start)
    # The head of an empty TAILQ is a null pointer, followed by its own address.
    return any(
        b"".join(struct.pack("PP", 0, head + 16 * i) for i in range(QUEUE_LISTS)) in words
        for head in range(start, start + 64, 8)
    )


@contextmanager
def standstill(node):
    """The node's applier stands still after all its works, where it holds no lock. Raft goes on."""
    pid = node.process.pid
    if read_proc(pid, "comm") == b"unshare\n":  # the daemon has a PID namespace of its own
        pid = int(read_proc(pid, f"task/{pid}/children"))

    def stop_if_idle():
        tid = stack.enter_context(thread_stopped(pid, "applier"))
        return waits_at_empty_queue(tid) or stack.close()

    with ExitStack() as stack:
        until("the applier is idle", stop_if_idle)
        yield


def await_request(process):
    """Until the process waits for a daemon, or has ended."""
    until(
        "the program waits",
        lambda: process.poll() is not None or b"request_wait" in read_proc(process.pid, "wchan"),
    )


def shut_connections(node, port=None):
    """Breaks the TCP connections of a paused daemon, or those to one port, as a network can. Returns their number."""
    daemon, count = os.pidfd_open(node.process.pid), 0
    for entry in os.scandir(f"/proc/{node.process.pid}/fd"):
        if not os.readlink(entry).startswith("socket:"):
            continue
        copy = ctypes.CDLL(None).syscall(SYS_PIDFD_GETFD, daemon, int(entry.name), 0)
        with socket.socket(fileno=copy) as connection, suppress(OSError):  # it listens, or has lost its peer
            if connection.family == socket.AF_INET and port in (connection.getpeername()[1], None):
                connection.shutdown(socket.SHUT_RDWR)
                count += 1
    os.close(daemon)
    return count
