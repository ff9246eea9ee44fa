"""A file that is large for the daemon's memory is not cached a second time as its backing file."""

import ctypes
import mmap
import os

import pytest

from harness import Node, drop_cache, sql
from memory_limit import limited

MEMORY_MB = 160
FILL = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {}) INSERT INTO t SELECT zeroblob(4000) FROM n"


def cached_megabytes(path):
    with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as pages:
        present = (ctypes.c_ubyte * -(-len(pages) // mmap.PAGESIZE))()
        start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(pages)))
        assert ctypes.CDLL(None).mincore(start, ctypes.c_size_t(len(pages)), present) == 0
    return sum(page & 1 for page in present) * mmap.PAGESIZE / 1e6


@pytest.mark.parametrize("megabytes, least, most", [(10, 10, 11), (50, 15, 30)])
def test_scan_keeps_an_eighth_of_the_memory_of_the_backing_file(workspace, megabytes, least, most):
    with limited(workspace.base.name, MEMORY_MB) as prefix:
        node = Node(workspace, "n1", prefix=prefix).start().wait_settled()
        rows = megabytes * 250
        sql(node, "app.db", f"CREATE TABLE t(x); {FILL.format(rows)}")
        drop_cache(node, "app.db")
        with open(node.data / "app.db", "rb") as backing:
            os.fsync(backing.fileno())
            os.posix_fadvise(backing.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert sql(node, "app.db", "SELECT count(*), sum(length(x)) FROM t") == f"{rows}|{rows * 4000}"
        assert least <= cached_megabytes(node.data / "app.db") <= most
        node.stop()
