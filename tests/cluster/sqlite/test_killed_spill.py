"""The kernel puts a write into its cache before the daemon hears of it. The page of a writer that is killed in between
must leave the mappings of other programs before the writer's journal goes."""

import ctypes
import fcntl
import mmap
import os
import signal
import struct
import subprocess

import pytest
from harness import PROGRAM, PYTHON, Cluster, SqlError, sql, until
from modes import SINGLE, each_mode
from preloads import preloaded

RESERVED_BYTE, SHARED_FIRST, SHARED_BYTES = 2**30 + 1, 2**30 + 2, 510

# It stops just before its first write to the database, which is descriptor 3.
JOB = """import ctypes, os, signal, sqlite3, sys
from ctypes import c_char_p, c_int, c_long, c_size_t, c_ssize_t, c_void_p
stops = [1]
@ctypes.CFUNCTYPE(c_ssize_t, c_int, c_void_p, c_size_t, c_long)
def write(fd, data, size, offset):
    if fd == 3 and stops:
        stops.pop()
        signal.raise_signal(signal.SIGSTOP)
        if "exits" in sys.argv:
            os._exit(0)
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


def stopped_job(workspace, node, *words):
    job = subprocess.Popen([PYTHON, "-c", JOB, node.path("app.db"), *words])
    workspace.children.append(job)
    assert os.WIFSTOPPED(os.waitpid(job.pid, os.WUNTRACED)[1])
    return job


def is_reserved(file):
    asked = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, RESERVED_BYTE, 1, 0)
    return struct.unpack_from("h", fcntl.fcntl(file, fcntl.F_OFD_GETLK, asked))[0] != fcntl.F_UNLCK


@each_mode
def test_pages_leave_the_mappings_with_the_journal_of_a_killed_writer(workspace, cluster, mount_mode):
    """Some kernels unmap the page of a failed write themselves, so this looks at the cache and not at the rows."""
    node, other = cluster.leader(), cluster.followers()[0]
    sql(node, "app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(300000));", busy_ms=20000)
    with open(node.path("app.db"), "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as pages:
        job = stopped_job(workspace, node)
        offset = 4 * 65536
        assert pages[offset + 100] == 0 and is_cached(pages, offset)
        job.send_signal(signal.SIGKILL)
        job.wait()
        if mount_mode == "single":
            cluster.have_lead(other)
        sql(other, "app.db", "BEGIN IMMEDIATE; COMMIT;", busy_ms=20000)
        until("the journal is gone", lambda: not (node.data / "app.db-journal").exists())
        assert not is_cached(pages, offset)
    assert sql(node, "app.db", "SELECT length(x) FROM t;", busy_ms=20000) == "300000"


def test_pages_have_left_when_a_reader_can_take_the_journal_for_a_living_writers(workspace, tmp_path_factory):
    """SQLite takes SHARED first, and then asks who holds RESERVED. The writer exits, as if by another thread:
    the daemon drops the pages of a killed one at its close."""
    hold = workspace.base / "hold"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_fence')}", f"HOLD={hold}"]
    cluster = Cluster(workspace, options=[SINGLE], prefixes=[prefix, (), ()]).start()
    node, other, _ = cluster.nodes
    sql(node, "app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(300000));", busy_ms=20000)
    with open(node.path("app.db"), "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as pages:
        job = stopped_job(workspace, node, "exits")
        offset = 4 * 65536
        job.send_signal(signal.SIGCONT)
        job.wait()
        assert pages[offset + 100] == 0 and is_cached(pages, offset)
        fcntl.lockf(file, fcntl.LOCK_SH, SHARED_BYTES, SHARED_FIRST)
        hold.touch()
        workspace.children.append(subprocess.Popen([PROGRAM, "transfer", node.mnt, "--to", other.address]))
        until("the fence is closed beside the reader", lambda: is_reserved(file))
        was_cached = is_cached(pages, offset)
        hold.unlink()
        assert not was_cached
        until("the journal is gone", lambda: not (node.data / "app.db-journal").exists())
    assert sql(node, "app.db", "SELECT length(x) FROM t;", busy_ms=20000) == "300000"


def test_journal_stays_while_a_reader_rolls_it_back(workspace, cluster):
    node, other = cluster.leader(), cluster.followers()[0]
    sql(node, "app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(300000));", busy_ms=20000)
    with open(node.path("app.db"), "rb"):
        writer = stopped_job(workspace, node)
        writer.send_signal(signal.SIGKILL)
        writer.wait()
        reader = stopped_job(workspace, node)  # at the first write of its rollback, which takes no RESERVED
        with pytest.raises(SqlError, match="locked"):
            sql(other, "app.db", "BEGIN IMMEDIATE; COMMIT;", busy_ms=1000)
        assert (node.data / "app.db-journal").exists()
        reader.send_signal(signal.SIGCONT)
        assert reader.wait(60) == 0
    assert sql(other, "app.db", "SELECT x FROM t;", busy_ms=20000) == "0"
