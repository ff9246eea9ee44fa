"""An application whose wal-index is written back and evicted between its statements.

    evicting.py write|read DATABASE COUNT    COUNT transactions; or reads, until it has seen so many
    evicting.py outlive DATABASE             prints a line, waits for one, and reads; exit code 3: that failed
"""

import ctypes
import os
import sqlite3
import sys

MS_SYNC, MADV_PAGEOUT = 4, 21
libc = ctypes.CDLL(None)


def evict():
    """Through the mappings: closing a descriptor of the -shm would drop SQLite's locks."""
    with open("/proc/self/maps") as maps:
        spans = [line.split()[0].split("-") for line in maps if line.rstrip().endswith("-shm")]
    assert spans, "the -shm is not mapped"
    for first, end in spans:
        address, size = ctypes.c_void_p(int(first, 16)), ctypes.c_size_t(int(end, 16) - int(first, 16))
        libc.msync(address, size, MS_SYNC)
        libc.madvise(address, size, MADV_PAGEOUT)


def write(db, count):
    db.execute("PRAGMA wal_autocheckpoint=5000")  # more frames than one region of the wal-index holds
    for _ in range(count):
        db.executescript("BEGIN IMMEDIATE; INSERT INTO t VALUES(zeroblob(250000)); UPDATE n SET n=n+1; COMMIT")
        evict()


def read(db, count):
    seen = 0
    while seen < count:
        rows, now = db.execute("SELECT count(*), (SELECT n FROM n) FROM t").fetchone()
        assert rows == now >= seen, (rows, now, seen)
        seen = now
        evict()
        os.sched_yield()


def outlive(db):
    db.execute("SELECT * FROM t").fetchall()
    evict()
    print(flush=True)
    input()
    try:
        db.execute("SELECT * FROM t").fetchall()
    except sqlite3.Error:
        sys.exit(3)


role = {"write": write, "read": read, "outlive": outlive}[sys.argv[1]]
role(sqlite3.connect(sys.argv[2], isolation_level=None, timeout=60), *map(int, sys.argv[3:]))
