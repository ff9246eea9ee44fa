#!/usr/bin/python3
"""Holds a file in one of several ways. Prints "holds PID" when it does, and "term PID" at SIGTERM.

    holder.py FILE open       keeps a descriptor for reading
    holder.py FILE writable   keeps a descriptor for reading and writing
    holder.py FILE mapped     keeps only a mapping
    holder.py FILE inherited  leaves the descriptor to a child, and goes on without it
    holder.py FILE stubborn   keeps a descriptor, and survives SIGTERM
    holder.py FILE closing    closes its descriptor at SIGTERM, and goes on
"""

import ctypes
import mmap
import os
import signal
import sys
import time

PR_SET_PDEATHSIG = 1
path, how = sys.argv[1:]
libc = ctypes.CDLL(None)


def say(word):
    os.write(1, f"{word} {os.getpid()}\n".encode())


def terminated(*_):
    if how == "closing":
        libc.close(fd)  # on a dead mount it reports an error, and closes all the same
    say("term")
    if how not in ("stubborn", "closing"):
        os._exit(0)


signal.signal(signal.SIGTERM, terminated)
fd = os.open(path, os.O_RDWR if how == "writable" else os.O_RDONLY)
if how == "mapped":  # Python's mmap would keep a copy of the descriptor
    assert libc.mmap(None, ctypes.c_size_t(4096), mmap.PROT_READ, mmap.MAP_SHARED, fd, ctypes.c_long(0)) != -1
    os.close(fd)
if how == "inherited":
    child_waits, parent_is_done = os.pipe()
    if os.fork():
        os.close(fd)
        os.write(parent_is_done, b".")
    else:
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        os.read(child_waits, 1)
        say("holds")
else:
    say("holds")
while True:
    time.sleep(1)  # signal.pause() would miss a signal that comes just before it
