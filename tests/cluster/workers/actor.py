"""A program that somebody else drives (support/races.py). Each line is a Python expression, and each reply is the
repr of (True, its value) or (False, its error). The functions here are for those expressions."""

import ctypes
import mmap
import os
import sys
import time

import _sqlite3

MAPPED_BYTES = 16 << 20
PAGE = mmap.PAGESIZE

libc = ctypes.CDLL(None, use_errno=True)
libc.mmap.restype = ctypes.c_void_p
libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]
connections, descriptors, mappings = {}, {}, {}
scratch = os.memfd_create("scratch")


def sql(path, *statements, busy_ms=60000):
    """The rows of the last statement. The connection stays open."""
    if path not in connections:
        connections[path] = _sqlite3.connect(path, isolation_level=None)
    connections[path].execute(f"PRAGMA busy_timeout={busy_ms}")
    return [connections[path].execute(statement).fetchall() for statement in statements][-1]


def fd(path, flags=os.O_RDONLY):
    """A descriptor that stays open: a close would be a request of its own, and would end the process's locks."""
    if (path, flags) not in descriptors:
        descriptors[path, flags] = os.open(path, flags, 0o644)
    return descriptors[path, flags]


def mapping(path):
    if path not in mappings:
        address = libc.mmap(None, MAPPED_BYTES, mmap.PROT_READ, mmap.MAP_SHARED, fd(path), 0)
        assert address != ctypes.c_void_p(-1).value, os.strerror(ctypes.get_errno())
        mappings[path] = (ctypes.c_char * MAPPED_BYTES).from_address(address)
    return mappings[path]


def mapped(path, size):
    """The kernel copies the bytes, so that a page that cannot be read ends them, and raises no SIGBUS."""
    try:
        return os.pread(scratch, os.pwrite(scratch, memoryview(mapping(path))[:size], 0), 0)
    except OSError:
        return b""


def direct(path, offset=0, size=MAPPED_BYTES):
    """What the daemon has, whatever is in the cache."""
    content = b""
    with mmap.mmap(-1, min(size, 1 << 18)) as buffer:
        while len(content) < size and (count := os.preadv(fd(path, os.O_DIRECT), [buffer], offset + len(content))):
            content += buffer[:count]
            if count < len(buffer):
                break
    return content


def is_cached(path, offset):
    present = ctypes.c_ubyte()
    page = ctypes.byref(mapping(path), offset // PAGE * PAGE)
    assert not libc.mincore(page, ctypes.c_size_t(1), ctypes.byref(present))
    return bool(present.value & 1)


def evict(path):
    """As memory pressure does, this spares the pages that a request refers to."""
    assert not libc.madvise(mapping(path), ctypes.c_size_t(MAPPED_BYTES), mmap.MADV_DONTNEED)
    os.posix_fadvise(fd(path), 0, 0, os.POSIX_FADV_DONTNEED)


def drop(path):
    """Since Linux 6.6, mapping a descriptor that bypasses the cache drops all pages. The mapping stays, because
    its end would wait for a write."""
    address = libc.mmap(None, MAPPED_BYTES, mmap.PROT_READ, mmap.MAP_PRIVATE, fd(path, os.O_RDWR | os.O_DIRECT), 0)
    assert address != ctypes.c_void_p(-1).value, os.strerror(ctypes.get_errno())
    mappings[address] = (ctypes.c_char * MAPPED_BYTES).from_address(address)


def refill(path):
    """Brings all pages that can be read into the cache and into the mapping."""
    mapped(path, MAPPED_BYTES)


def await_owner(path, uid):
    while os.stat(path).st_uid != uid:
        time.sleep(0.002)


def differences(path):
    """Where the mapping and read(2) differ from the file. The mapping comes first, because a read may correct it."""
    content = direct(path)
    views = {"the mapping": mapped(path, len(content)), "read(2)": os.pread(fd(path), len(content) + PAGE, 0)}
    if direct(path) != content:  # the daemon has made a checkpoint
        return differences(path)
    return [
        f"{name} of {os.path.basename(path)} has {len(view)} of {len(content)} bytes, and differs in the pages at "
        f"{[at for at in range(0, len(content), PAGE) if view[at : at + PAGE] != content[at : at + PAGE]]}"
        for name, view in views.items()
        if view != content
    ]


def close():
    while mappings:
        libc.munmap(mappings.popitem()[1], ctypes.c_size_t(MAPPED_BYTES))
    while connections:
        connections.popitem()[1].close()
    while descriptors:
        os.close(descriptors.popitem()[1])


for line in sys.stdin:
    try:
        reply = True, eval(line)
    except (OSError, _sqlite3.Error) as error:
        reply = False, f"{getattr(error, 'sqlite_errorname', type(error).__name__)}: {error}"
    print(repr(reply), flush=True)
