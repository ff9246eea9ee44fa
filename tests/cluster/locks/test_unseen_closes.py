"""With the kernel's locks no close of a handle with SQLite's flags reaches the daemon, so no write waits for one."""

import mmap
import os
from contextlib import suppress

import pytest

from database_pairs import AS_SQLITE
from harness import sql, sql_file
from preloads import preloaded
from races import Actor, call
from sight import CONTAINED, start

TABLE = "CREATE TABLE t AS SELECT randomblob({}) AS x"


@pytest.fixture
def image(tmp_path):
    sql_file(tmp_path / "image", TABLE.format(60000))
    return (tmp_path / "image").read_bytes()


@pytest.mark.soak(unless=["DELETE-seeing", "WAL-blind"])
@pytest.mark.parametrize("sight", ["seeing", "blind"])
@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_crash_leaves_what_a_local_disk_has(workspace, tmp_path, image, mode, sight):
    """A step is an offset and its bytes, or a size and None. The descriptors stay open, so no RELEASE helps."""
    pieces = [(at, image[at : at + 8192]) for at in range(0, len(image), 8192)]
    changes = {
        "patched": [(9000, b"a newer text"), (20000, b"!")],
        "pages": [(8192, b"x" * 8192), (20480, b"y" * 4096)],
        "cut": [(5000, None)],
        "emptied": [(0, None)],
        "incomplete": [(0, None), (0, image[:-100])],
        "half": pieces[:2],
        "backwards": pieces[-2::-1],
        "copied": pieces,
    }
    node = start(workspace, prefix=CONTAINED if sight == "blind" else ())
    for name in changes:
        sql(node, name, f"PRAGMA journal_mode={mode}; {TABLE.format(30000)}", busy_ms=10000)
        (tmp_path / name).write_bytes(node.path(name).read_bytes())
    descriptors = []
    try:
        for name, steps in changes.items():
            for path in tmp_path / name, node.path(name):
                descriptors.append(fd := os.open(path, AS_SQLITE))
                for at, data in steps:
                    os.pwrite(fd, data, at) if data else os.ftruncate(fd, at)
        descriptors.append(fd := os.open(node.path("mapped"), AS_SQLITE))
        os.write(fd, b"old")
        with mmap.mmap(fd, 3) as mapping:
            mapping[:] = b"new"
            mapping.flush()
            node.kill9()
    finally:
        for fd in descriptors:
            with suppress(OSError):
                os.close(fd)
    node.start()
    assert [name for name in changes if node.path(name).read_bytes() != (tmp_path / name).read_bytes()] == []
    assert sql(node, "copied", "INSERT INTO t VALUES(1); PRAGMA integrity_check", busy_ms=20000) == "ok"
    assert node.path("mapped").read_bytes() == b"new"


@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_write_that_commits_outlasts_a_drop_of_its_page(workspace, tmp_path_factory, image, mode):
    """The applier drops the pages after the truncation has its reply. By then the write keeps its last page locked, and
    waits for the applier to install its commit."""
    late = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'fuse_gate')}", "FUSE_PLANTS=late-drops"]
    node = start(workspace, "--fuse-uring=off", prefix=late)
    sql(node, "a.db", f"PRAGMA journal_mode={mode}; {TABLE.format(7)}", busy_ms=10000)
    part, fd = image[:-100], call("fd", node.path("a.db"), AS_SQLITE)
    writer = Actor(workspace)
    assert writer(f"os.ftruncate({fd}, 0) or os.pwrite({fd}, {part!r}, 0)") == len(part)
    assert writer(f"os.pread({fd}, {len(image)}, 0)") == part
    assert writer(f"os.pwrite({fd}, {image[-100:]!r}, {len(part)})") == 100
    writer("close()")
    assert sql(node, "a.db", "SELECT length(x) FROM t", busy_ms=10000) == "60000"


def test_part_that_the_mount_cannot_keep_is_refused(workspace, image):
    node = start(workspace, "--files=local")
    sql(node, "a.db", TABLE.format(7), busy_ms=10000)
    with open(os.open(node.path("a.db"), AS_SQLITE), "wb", 0) as file:
        with pytest.raises(OSError, match="busy"):
            file.truncate(0)
        with pytest.raises(OSError, match="busy"):
            file.write(image[:8192])
    assert sql(node, "a.db", "SELECT length(x) FROM t", busy_ms=10000) == "7"
