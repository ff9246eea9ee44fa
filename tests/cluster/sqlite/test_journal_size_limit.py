"""A connection that rolls a hot journal back has no RESERVED lock, so the node can remove the journal once it is zeroed."""

import os
import signal
import subprocess

import pytest

from harness import PYTHON, run, sql, until

KILLED = """import signal, sqlite3, sys
c = sqlite3.connect(sys.argv[1], timeout=20, isolation_level=None)
c.executescript("PRAGMA cache_size=10; BEGIN IMMEDIATE; UPDATE t SET x = randomblob(300000)")
signal.raise_signal(signal.SIGKILL)
"""
# It stops before it cuts the journal to the limit.
READER = """import ctypes, signal, sqlite3, sys
from ctypes import c_char_p, c_int, c_long, c_void_p
@ctypes.CFUNCTYPE(c_int, c_int, c_long)
def truncate(fd, size):
    if size == int(sys.argv[2]):
        signal.raise_signal(signal.SIGSTOP)
    return ctypes.CDLL(None).ftruncate(fd, c_long(size))
find = ctypes.CDLL("libsqlite3.so.0").sqlite3_vfs_find
find.restype = ctypes.POINTER(c_void_p)
ctypes.CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p)(find(None)[18])(find(None), b"ftruncate", truncate)
c = sqlite3.connect(sys.argv[1], timeout=20, isolation_level=None)
c.executescript(f"PRAGMA journal_mode=PERSIST; PRAGMA journal_size_limit={sys.argv[2]}")
print(flush=True)
input()
print(c.execute("SELECT x = zeroblob(300000) FROM t").fetchall())
"""


@pytest.mark.parametrize("limit", [1, 100000])
def test_reader_cuts_a_journal_that_is_removed_after_its_rollback(shared_cluster, workspace, db, limit):
    node, other = shared_cluster.leader(), shared_cluster.followers()[0]
    sql(node, db, "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(300000));", busy_ms=20000)
    reader = subprocess.Popen([PYTHON, "-c", READER, node.path(db), str(limit)], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True)
    workspace.children.append(reader)
    assert reader.stdout.readline() == "\n"
    assert run([PYTHON, "-c", KILLED, node.path(db)]).code == -signal.SIGKILL
    print(file=reader.stdin, flush=True)
    assert os.WIFSTOPPED(os.waitpid(reader.pid, os.WUNTRACED)[1])
    sql(other, db, "BEGIN IMMEDIATE; COMMIT;", busy_ms=20000)
    until("the journal is gone", lambda: not (node.data / f"{db}-journal").exists())
    reader.send_signal(signal.SIGCONT)
    assert reader.communicate(timeout=20)[0] == "[(1,)]\n"
