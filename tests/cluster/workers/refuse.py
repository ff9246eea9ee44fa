"""refuse.py CALL[,CALL...][=ERRNO] COMMAND...: runs the command without those system calls, as a container's rules
would. They fail with EPERM unless another error is named."""

import ctypes
import errno
import os
import struct
import sys

NUMBERS = {
    "perf_event_open": {"x86_64": 298, "aarch64": 241},
    "io_uring_setup": {"x86_64": 425, "aarch64": 425},
    "io_uring_enter": {"x86_64": 426, "aarch64": 426},
    "io_uring_register": {"x86_64": 427, "aarch64": 427},
}
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x00050000


class Program(ctypes.Structure):
    _fields_ = [("count", ctypes.c_ushort), ("filter", ctypes.c_void_p)]


calls, _, error = sys.argv[1].partition("=")
steps = [(LOAD_NUMBER, 0, 0, 0)]
for call in calls.split(","):
    steps.append((JUMP_IF_EQUAL, 0, 1, NUMBERS[call][os.uname().machine]))
    steps.append((RETURN, 0, 0, FAIL | getattr(errno, error or "EPERM")))
steps.append((RETURN, 0, 0, ALLOW))
code = b"".join(struct.pack("HBBI", *step) for step in steps)
text = ctypes.create_string_buffer(code, len(code))
program = Program(len(steps), ctypes.addressof(text))
libc = ctypes.CDLL(None, use_errno=True)
if libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, ctypes.byref(program), 0, 0):
    sys.exit(f"cannot filter system calls: {os.strerror(ctypes.get_errno())}")
os.execvp(sys.argv[2], sys.argv[2:])
