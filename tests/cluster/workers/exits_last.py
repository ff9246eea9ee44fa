#!/usr/bin/python3
"""Kills a process, and holds one thread at the start of its exit until each of the others has ended or is stuck.

exits_last.py PID THREAD_NAME
"""

import ctypes
import os
import signal
import sys
import time
from pathlib import Path

PTRACE_SEIZE, PTRACE_O_TRACEEXIT, PTRACE_EVENT_EXIT = 0x4206, 0x40, 6
WALL = 0x40000000

pid, name = int(sys.argv[1]), sys.argv[2]
libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]


def threads():
    """The id, name and state of each."""
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            head, tail = (task / "stat").read_text().rsplit(") ", 1)
        except (FileNotFoundError, ProcessLookupError):
            continue
        yield int(task.name), head.split("(", 1)[1], tail[0]


(last,) = (thread for thread, its_name, _ in threads() if its_name == name)
if libc.ptrace(PTRACE_SEIZE, last, None, PTRACE_O_TRACEEXIT) < 0:
    sys.exit(f"ptrace: {os.strerror(ctypes.get_errno())}")
os.kill(pid, signal.SIGKILL)
_, status = os.waitpid(last, WALL)
assert status >> 16 == PTRACE_EVENT_EXIT, hex(status)
while any(thread != last and state not in "ZD" for thread, _, state in threads()):
    time.sleep(0.01)
