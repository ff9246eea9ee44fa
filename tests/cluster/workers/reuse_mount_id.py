"""reuse_mount_id.py MOUNTPOINT: unmounts it, and mounts a tmpfs there that has the same mount ID.

The kernel hands out the lowest free ID, so this stacks file systems until the top one has it. It exits with 3 if
another process took the ID first.
"""

import ctypes
import os
import sys

libc = ctypes.CDLL(None, use_errno=True)
point = sys.argv[1]


def top_id():
    with open("/proc/self/mountinfo") as table:
        return [int(fields[0]) for fields in map(str.split, table) if fields[4] == point][-1]


def check(result):
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


wanted = top_id()
check(libc.umount2(point.encode(), 0))
while True:
    check(libc.mount(b"successor", point.encode(), b"tmpfs", 0, b"size=4k"))
    got = top_id()
    if got >= wanted:
        sys.exit(0 if got == wanted else 3)
