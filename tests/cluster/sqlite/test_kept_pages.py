"""A small change of a database leaves its other pages in the kernel's cache."""

import pytest

import modes
from children import python
from harness import Connection, sql

reused_node = modes.reused_node  # a fixture

FILL = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {}) INSERT INTO t SELECT randomblob(3000) FROM n"
SCAN = "SELECT count(*), sum(length(x)), max(hex(x)) FROM t"
PAGES = 500

# Prints how many pages are cached, and fails if the cache differs from the file.
CACHED_PAGES = """
import ctypes, mmap, os, sys
pages = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, mmap.MAP_PRIVATE)
present = (ctypes.c_ubyte * -(-len(pages) // mmap.PAGESIZE))()
start = ctypes.byref(ctypes.c_char.from_buffer(pages))
assert ctypes.CDLL(None).mincore(start, ctypes.c_size_t(len(pages)), present) == 0
cached, direct = pages[:], mmap.mmap(-1, len(pages) + mmap.PAGESIZE)
got = os.preadv(os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECT), [direct], 0)
assert cached == direct[:got]
print(sum(page & 1 for page in present))
"""


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_commit_leaves_the_other_pages_of_a_followers_closed_database(shared_cluster, db, mode):
    leader, follower = shared_cluster.wait_leader(), shared_cluster.followers()[0]
    sql(leader, db, f"PRAGMA auto_vacuum=FULL; PRAGMA journal_mode={mode}; CREATE TABLE t(x); {FILL.format(PAGES)}")
    update = "UPDATE t SET x = randomblob(3000) WHERE rowid % 99 = 0"
    for change in update, FILL.format(9), "DELETE FROM t WHERE rowid > 495":
        shared_cluster.wait_shown(db)
        python(follower, CACHED_PAGES, db)
        sql(leader, db, change, busy_ms=10000)
        shared_cluster.wait_shown(db)
        assert int(python(follower, CACHED_PAGES, db)) > PAGES - 20
        assert sql(follower, db, SCAN, busy_ms=10000) == sql(leader, db, SCAN, busy_ms=10000)


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_growth_with_mmap_size_leaves_the_pages(shared_node, db, mode):
    with Connection(shared_node, db, busy_ms=10000) as writer:
        writer.execute(f"PRAGMA journal_mode={mode}")
        for statement in "CREATE TABLE t(x)", FILL.format(PAGES), "PRAGMA wal_checkpoint":
            writer.execute(statement)
        writer.execute("PRAGMA mmap_size=134217728")
        writer.execute(SCAN)
        for _ in range(3):
            writer.execute(FILL.format(30))
            writer.execute("PRAGMA wal_checkpoint")
            assert int(python(shared_node, CACHED_PAGES, db)) > PAGES
        assert writer.value("PRAGMA integrity_check") == "ok"
