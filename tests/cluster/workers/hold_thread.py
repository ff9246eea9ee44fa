#!/usr/bin/python3
"""Stops one thread of a process until stdin ends, as a busy machine does for a moment.

    hold_thread.py PID NAME
"""

import ctypes
import os
import sys
from pathlib import Path

PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207
WALL = 0x40000000

libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]


def name_of(task):
    try:
        return (task / "comm").read_text().strip()
    except OSError:
        return None  # the thread has just ended


[thread] = [int(task.name) for task in Path(f"/proc/{sys.argv[1]}/task").iterdir() if name_of(task) == sys.argv[2]]
for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
    if libc.ptrace(request, thread, None, None) < 0:
        sys.exit(f"ptrace: {os.strerror(ctypes.get_errno())}")
os.waitpid(thread, WALL)
print("held", flush=True)
sys.stdin.read()  # the kernel lets the thread go on when this process ends
