"""The kernel puts a write into its cache before the daemon hears of it. The page of a writer that is killed in between
must leave the mappings of other programs before the writer's journal goes."""

import ctypes
import mmap
import os
import signal
import subprocess

from harness import PYTHON, Cluster, sql, until

# It stops just before its first write to the database, which is descriptor 3.
JOB = """import ctypes, signal, sqlite3, sys
from ctypes import c_char_p, c_int, c_long, c_size_t, c_ssize_t, c_void_p
@ctypes.CFUNCTYPE(c_ssize_t, c_int, c_void_p, c_size_t, c_long)
def write(fd, data, size, offset):
    if fd == 3:
        signal.raise_signal(signal.SIGSTOP)
    return ctypes.CDLL(None).pwrite(fd, c_void_p(data), c_size_t(size), c_long(offset))
find = ctypes.CDLL("libsqlite3.so.0").sqlite3_vfs_find
find.restype = ctypes.POINTER(c_void_p)
set_system_call = ctypes.CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p)(find(None)[18])
for name in b"pwrite", b"pwrite64":
    set_system_call(find(None), name, write)
sqlite3.connect(sys.argv[1], timeout=20, isolation_level=None).execute("UPDATE t SET x = 0")
"""


def is_cached(pages, offset):
    cached = ctypes.c_byte()
    page = ctypes.byref(ctypes.c_char.from_buffer(pages, offset))
    assert not ctypes.CDLL(None).mincore(page, 1, ctypes.byref(cached))
    return cached.value & 1


def test_pages_leave_the_mappings_with_the_journal_of_a_killed_writer(workspace):
    """Some kernels unmap the page of a failed write themselves, so this looks at the cache and not at the rows."""
    cluster = Cluster(workspace, options=["--election-timeout", "3000"]).start()
    node, other = cluster.leader(), cluster.followers()[0]
    sql(node, "app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(300000));", busy_ms=20000)
    with open(node.path("app.db"), "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as pages:
        job = subprocess.Popen([PYTHON, "-c", JOB, node.path("app.db")])
        workspace.children.append(job)
        assert os.WIFSTOPPED(os.waitpid(job.pid, os.WUNTRACED)[1])
        offset = 4 * 65536
        assert pages[offset + 100] == 0 and is_cached(pages, offset)
        job.send_signal(signal.SIGKILL)
        job.wait()
        sql(other, "app.db", "BEGIN IMMEDIATE; COMMIT;", busy_ms=20000)
        until("the journal is gone", lambda: not (node.data / "app.db-journal").exists())
        assert not is_cached(pages, offset)
    assert sql(node, "app.db", "SELECT length(x) FROM t;", busy_ms=20000) == "300000"
