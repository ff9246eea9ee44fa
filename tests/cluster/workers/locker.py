"""Makes lock calls for a test. It evaluates each line of its input, and prints the value or the errno."""

import errno
import fcntl
import os
import signal
import struct
import sys
import threading

FLOCK = "hhqqi4x"
R, W, U = fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK
fds = {}


def interrupt(*_):
    raise OSError(errno.EINTR, "")


def use(key, path, flags=os.O_RDWR):
    fds[key] = os.open(path, flags)


def dup(key, new):
    fds[new] = os.dup(fds[key])


def close(key):
    os.close(fds.pop(key))


def spawn():
    """A child inherits all descriptors, and ends."""
    if not (child := os.fork()):
        os._exit(0)
    os.waitpid(child, 0)


def call(key, command, kind, start, length):
    """`command` is SETLK, OFD_GETLK, ... A test returns the lock that is in the way, with its process."""
    answer = fcntl.fcntl(fds[key], getattr(fcntl, "F_" + command), struct.pack(FLOCK, kind, 0, start, length, 0))
    kind, _, start, length, pid = struct.unpack(FLOCK, answer)
    return (kind, start, length, pid) if "GET" in command and kind != U else None


def in_thread(*arguments):
    thread = threading.Thread(target=call, args=arguments)
    thread.start()
    thread.join()


signal.signal(signal.SIGUSR1, interrupt)
for line in sys.stdin:
    try:
        print(repr(eval(line)), flush=True)
    except OSError as error:
        print(repr(errno.errorcode[error.errno]), flush=True)
