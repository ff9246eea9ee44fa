"""With --locks=node the daemon learns late of the close of a handle with SQLite's flags. Its fsync is still exact."""

import errno
import mmap
import os
from contextlib import suppress

import pytest
from harness import Cluster, sql

AS_SQLITE = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW


def test_what_fsync_has_reported_holds_after_a_crash(workspace):
    node = Cluster(workspace, 1, options=["--locks=node"]).start().wait_follows()
    for db in "patched", "copied":
        sql(node, db, "CREATE TABLE t AS SELECT 'the old text' AS x", busy_ms=10000)
    image = node.path("patched").read_bytes()
    descriptors = [os.open(node.path(name), AS_SQLITE) for name in ("patched", "copied", "mapped")]
    patched, copied, mapped = descriptors
    try:
        os.pwrite(patched, b"a newer text", image.rindex(b"the old text"))
        os.fsync(patched)
        os.ftruncate(copied, 0)
        os.write(copied, image[:-100])
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            os.fsync(copied)
        os.write(mapped, b"old")
        with mmap.mmap(mapped, 3) as mapping:
            mapping[:] = b"new"
            mapping.flush()
            node.kill9()
    finally:
        for descriptor in descriptors:
            with suppress(OSError):
                os.close(descriptor)
    node.start()
    assert sql(node, "patched", "SELECT x FROM t", busy_ms=20000) == "a newer text"
    assert sql(node, "copied", "SELECT x FROM t") == "the old text"
    assert node.path("mapped").read_bytes() == b"new"
