"""Finds a daemon's guard, stops one of its threads, and sees processes end."""

import contextlib
import ctypes
import os
import re
import time
from pathlib import Path

from harness import Hang

ENDS_WITHIN = 60  # it takes a moment; without the guard it would never end
PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_ALL = 17, 0x4206, 0x4207, 0x40000000


def guard_of(node):
    """The number of the guard process, a child of the daemon."""
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                words = (entry / "stat").read_text().rsplit(")", 1)
            except OSError:
                continue
            state, parent = words[1].split()[:2]
            if words[0].endswith("(fsd-guard") and parent == str(node.process.pid) and state != "Z":
                return int(entry.name)
    return None


def gone(pid):
    try:
        # whoever adopted it may take a while to notice
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] == "Z"
    except OSError:
        return True


def describe_threads(node):
    """Where each of them is, for who has to find out why they do not end."""
    lines = []
    for task in sorted(Path(f"/proc/{node.process.pid}/task").iterdir()):
        try:
            where = [line.split()[1] for line in (task / "stack").read_text().splitlines()[:4]]
            status = (task / "status").read_text()
            signals = re.findall(r"^(?:State|TracerPid|SigPnd|ShdPnd|SigBlk):.*", status, re.M)
            lines.append(f"{(task / 'comm').read_text().strip()} {signals} {where}")
        except OSError:  # it is gone
            continue
    return "\n".join(lines)


def check_ended(node, within=ENDS_WITHIN):
    started = time.monotonic()
    try:
        node.wait_ended(within)
    except Hang as error:
        raise Hang(f"{error}:\n{describe_threads(node)}") from None
    print(f"{node} ended after {time.monotonic() - started:.3f} s")


def has_ended(pid):
    try:
        return not Path("/proc", pid, "cmdline").read_bytes()
    except (FileNotFoundError, ProcessLookupError):
        return True


@contextlib.contextmanager
def thread_stopped(pid, name):
    """One thread of the daemon stands still, as in a deadlock. Yields its ID."""
    libc = ctypes.CDLL(None, use_errno=True)

    def ptrace(request, data=0):
        assert libc.ptrace(request, tid, None, ctypes.c_long(data)) == 0, os.strerror(ctypes.get_errno())

    def is_it(task):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            return (task / "comm").read_text().strip() == name

    [tid] = [int(task.name) for task in Path(f"/proc/{pid}/task").iterdir() if is_it(task)]
    ptrace(PTRACE_SEIZE)
    ptrace(PTRACE_INTERRUPT)
    _, status = os.waitpid(tid, WAIT_ALL)
    intercepted = 0 if status >> 16 else os.WSTOPSIG(status)  # a signal has stopped it first, and must not get lost
    try:
        yield tid
    finally:
        ptrace(PTRACE_DETACH, intercepted)


@contextlib.contextmanager
def paused(node):
    node.pause()
    try:
        yield
    finally:
        node.resume()
