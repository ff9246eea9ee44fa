"""Pages may leave the kernel's cache at any moment of a write, and a reader may bring them back."""

import os
import re

import pytest

from children import finish, python, start
from harness import Connection, sql, until
from majority import NoMajority, wait_unwatched

RANGE = "SELECT min(n), max(n) FROM t"
COUNT_UP = "UPDATE t SET n = n + 1"

needs_direct_mappings = pytest.mark.skipif(
    tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 6),
    reason="before Linux 6.6, no descriptor of a database that can be mapped bypasses the cache",
)

# The kernel drops all pages of a file when a descriptor that bypasses the cache is mapped.
BYSTANDER = """
import mmap, os, select, sys
cached = [os.open(path, os.O_RDONLY) for path in sys.argv[1:]]
direct = [os.open(path, os.O_RDWR | os.O_DIRECT) for path in sys.argv[1:]]

def drop():
    for fd in direct:
        mmap.mmap(fd, 1, mmap.MAP_PRIVATE, mmap.PROT_READ).close()

def read():
    for fd in cached:
        os.pread(fd, 1 << 20, 0)

def evict():
    for fd in cached:
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)

def storm():
    while not select.select([0], [], [], 0.0002)[0]:
        drop()
        read()

print("done")
while steps := input().split():
    for step in steps:
        globals()[step]()
    print("done")
"""

CACHED_PAGES = """
import ctypes, mmap, os, sys
pages = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, mmap.MAP_PRIVATE)
present = (ctypes.c_ubyte * -(-len(pages) // mmap.PAGESIZE))()
start = ctypes.byref(ctypes.c_char.from_buffer(pages))
assert ctypes.CDLL(None).mincore(start, ctypes.c_size_t(len(pages)), present) == 0
print(sum(page & 1 for page in present))
"""


def prepare(writer, mode, page_bytes=4096, rows=20):
    """Gives each row a page, and leaves a side file that is long enough for the next transaction."""
    writer.execute(f"PRAGMA page_size={page_bytes}")
    assert writer.value(f"PRAGMA journal_mode={mode}") == mode
    writer.execute("CREATE TABLE t(n, padding)")
    writer.execute("INSERT INTO t VALUES" + ",".join([f"(-1, zeroblob({page_bytes * 2 // 3}))"] * rows))
    writer.execute(COUNT_UP)
    writer.execute("PRAGMA wal_checkpoint(RESTART)")


def start_bystander(node, db, mode):
    process = start(node, BYSTANDER, db, db + ("-wal" if mode == "wal" else "-journal"))
    assert process.stdout.readline() == "done\n", process.stdout.read()
    return process


def perform(bystander, steps):
    print(steps, file=bystander.stdin, flush=True)
    assert bystander.stdout.readline() == "done\n", bystander.stdout.read()


def assert_file_shows(writer, count):
    writer.execute("PRAGMA shrink_memory")
    assert writer.execute(RANGE) == [(count, count)]


@needs_direct_mappings
def test_commit_that_waits_for_its_majority_leaves_no_previous_page(cluster, db):
    node = cluster.wait_leader()
    with Connection(node, db, busy_ms=10000) as writer:
        prepare(writer, "wal")
        bystander = start_bystander(node, db, "wal")
        perform(bystander, "read")
        writer.execute("UPDATE t SET n = 0, padding = 'first frame' WHERE rowid = 1")
        perform(bystander, "read")  # the commit's last write then locks no page
        wait_unwatched(cluster)
        index = node.status()["log"]["last_index"]
        with NoMajority(cluster):
            writer.send(COUNT_UP)
            until("the commit is in the leader's log", lambda: node.status()["log"]["last_index"] > index)
            perform(bystander, "drop read")
        writer.receive()
        assert_file_shows(writer, 1)
        finish(bystander)
    cluster.check_sound(db)


@needs_direct_mappings
@pytest.mark.parametrize("mode", ["wal", "persist"])
@pytest.mark.parametrize("steps", ["drop read", "drop read drop", "drop read evict"])
def test_commit_succeeds_whether_or_not_its_last_page_is_still_cached(shared_node, db, mode, steps):
    with Connection(shared_node, db) as writer:
        prepare(writer, mode, page_bytes=1024)
        bystander = start_bystander(shared_node, db, mode)
        for count in range(1, 4):
            perform(bystander, steps)
            writer.execute(COUNT_UP)
            assert_file_shows(writer, count)
        finish(bystander)


@needs_direct_mappings
@pytest.mark.parametrize("mode", ["wal", "persist"])
@pytest.mark.parametrize("page_bytes", [1024, 4096])
def test_storm_of_drops_and_reads_costs_no_commit(shared_node, db, mode, page_bytes, soak):
    with Connection(shared_node, db) as writer:
        prepare(writer, mode, page_bytes)
        bystander = start_bystander(shared_node, db, mode)
        print("storm", file=bystander.stdin, flush=True)
        for count in range(1, 1000 if soak else 100):
            writer.execute(COUNT_UP)
            assert_file_shows(writer, count)
            writer.execute("PRAGMA wal_checkpoint(RESTART)")
            assert_file_shows(writer, count)
        finish(bystander)
    assert sql(shared_node, db, "PRAGMA integrity_check") == "ok"


def test_nodes_that_take_turns_beside_a_reader_lose_no_commit(shared_cluster, db):
    """Each commit of the other node drops the last page of the -wal, which the next frame shares."""
    node, other = shared_cluster.wait_leader(), shared_cluster.followers()[0]
    with Connection(node, db, busy_ms=10000) as writer:
        prepare(writer, "wal")
        with Connection(node, db, busy_ms=10000) as reader, Connection(other, db, busy_ms=10000) as second:
            for count in range(1, 40, 2):
                second.execute(COUNT_UP)
                assert_file_shows(reader, count)
                writer.execute(COUNT_UP)
                assert_file_shows(reader, count + 1)


def test_attributes_from_another_node_leave_the_pages_in_the_cache(shared_cluster, db):
    node, other = shared_cluster.wait_leader(), shared_cluster.followers()[0]
    with Connection(node, db, busy_ms=10000) as writer:
        prepare(writer, "wal")
        cached = int(python(node, CACHED_PAGES, db))
        assert cached > 0
        os.utime(other.path(db))
        os.chown(other.path(db), 12, 34)
        until("the writer's node shows the owner", lambda: node.path(db).stat().st_uid == 12)
        assert int(python(node, CACHED_PAGES, db)) == cached
