"""A connection that rolls a hot journal back has no RESERVED lock, so the node can remove the zeroed journal."""

import os
import signal
import subprocess

import pytest

from harness import PYTHON, Cluster, run, sql, until
from name_cache import wait_cached

KILLED = """import signal, sqlite3, sys
c = sqlite3.connect(sys.argv[1], timeout=20, isolation_level=None)
c.executescript("PRAGMA journal_mode=PERSIST; PRAGMA cache_size=10")
c.executescript("BEGIN IMMEDIATE; UPDATE t SET x = randomblob(300000)")
signal.raise_signal(signal.SIGKILL)
"""
# It stops when it has zeroed the header of the journal. SQLite then asks for the size, and cuts the file to the limit.
READER = """import ctypes, signal, sqlite3, sys
from ctypes import c_char_p, c_int, c_long, c_size_t, c_ssize_t, c_void_p
@ctypes.CFUNCTYPE(c_ssize_t, c_int, c_void_p, c_size_t, c_long)
def write(fd, data, size, offset):
    written = ctypes.CDLL(None).pwrite(fd, c_void_p(data), c_size_t(size), c_long(offset))
    if size == 28:
        signal.raise_signal(signal.SIGSTOP)
    return written
find = ctypes.CDLL("libsqlite3.so.0").sqlite3_vfs_find
find.restype = ctypes.POINTER(c_void_p)
for name in b"pwrite", b"pwrite64":
    ctypes.CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p)(find(None)[18])(find(None), name, write)
c = sqlite3.connect(sys.argv[1], timeout=20, isolation_level=None)
c.executescript(f"PRAGMA journal_mode=PERSIST; PRAGMA journal_size_limit={sys.argv[2]}")
print(flush=True)
input()
for _ in range(2):
    print(c.execute("SELECT x = zeroblob(300000) FROM t").fetchall())
"""


@pytest.mark.parametrize("limit", [1, 100000])
def test_reader_cuts_a_journal_that_is_removed_after_its_rollback(workspace, db, limit):
    """Only where the kernel keeps the locks can another node write beside the stopped reader."""
    cluster = Cluster(workspace, 2, options=["--mode=single"]).start()
    node, other = cluster.leader(), cluster.followers()[0]
    sql(node, db, "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(300000));", busy_ms=20000)
    reader = subprocess.Popen([PYTHON, "-c", READER, node.path(db), str(limit)], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True)
    workspace.children.append(reader)
    assert reader.stdout.readline() == "\n"
    sql(node, db, "PRAGMA journal_mode=TRUNCATE; PRAGMA user_version=1;", busy_ms=20000)
    wait_cached(node.path(f"{db}-journal").stat)  # the kernel keeps the name of an empty one
    assert run([PYTHON, "-c", KILLED, node.path(db)]).code == -signal.SIGKILL
    print(file=reader.stdin, flush=True)
    assert os.WIFSTOPPED(os.waitpid(reader.pid, os.WUNTRACED)[1])
    cluster.have_lead(other)
    until("it writes", lambda: sql(other, db, "BEGIN IMMEDIATE; COMMIT;", busy_ms=20000) is not None)
    until("the journal is gone", lambda: not (node.data / f"{db}-journal").exists())
    reader.send_signal(signal.SIGCONT)
    assert reader.communicate(timeout=20)[0] == "[(1,)]\n" * 2
