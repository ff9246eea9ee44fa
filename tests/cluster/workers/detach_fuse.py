"""Detaches all FUSE mounts from this mount namespace, which must be a private one.

`umount` would have their paths in its command line, and the cleanup of another test kills such a process as its own.
"""

import ctypes
import re
import sys

MNT_DETACH = 2

if sys.argv[1:] != ["--in-private-namespace"]:
    sys.exit("this would detach all FUSE mounts: run it under `unshare --mount`, with --in-private-namespace")
with open("/proc/self/mountinfo", "rb") as table:
    points = [line.split(b" ")[4] for line in table if b" - fuse" in line]
for point in reversed(points):
    path = re.sub(rb"\\([0-7]{3})", lambda escape: bytes([int(escape[1], 8)]), point)
    while not ctypes.CDLL(None).umount2(path, MNT_DETACH):  # another mount may cover it
        pass
