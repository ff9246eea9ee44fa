"""Disks whose sectors are not 512 bytes, as loop devices."""

import pytest
from copies import succeeds
from harness import Node, run, sql, sql_file, until


@pytest.fixture
def disk(workspace):
    """Mounts an ext4 with sectors of the given size, and returns its directory."""

    def make(sector_bytes):
        image, point = workspace.base / "image", workspace.base / "disk"
        point.mkdir()
        with open(image, "wb") as file:
            file.truncate(128 << 20)
        result = run(["mkfs.ext4", "-qF", "-b", sector_bytes, "-O", "^has_journal", image], 60)
        assert result.code == 0, result
        result = run(["losetup", "--find", "--show", "--sector-size", sector_bytes, image])
        if result.code != 0:
            pytest.skip(f"no loop device with sectors of {sector_bytes} bytes: {result}")
        device = result.out.strip()
        result = run(["mount", device, point])
        run(["losetup", "--detach", device])  # takes effect when the workspace unmounts it
        if result.code != 0:
            pytest.skip(f"this kernel mounts no ext4 with blocks of {sector_bytes} bytes: {result}")
        return point

    return make


def test_disk_with_4_kib_sectors_works(workspace, disk):
    node = Node(workspace, "n1")
    node.data = disk(4096) / "data"
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(7)")
    node.kill9()
    node.start()
    assert sql(node, "a.db", "SELECT a FROM t", busy_ms=10000) == "7"


@pytest.mark.parametrize("sector_bytes", [8192, 16384])
def test_disk_with_larger_sectors_is_refused_by_name_before_joining(workspace, node, disk, sector_bytes):
    second = Node(workspace, "n2")
    second.data = disk(sector_bytes) / "data"
    result = run(second.command(join=node.address))
    assert result.code == 1 and f"sectors of {sector_bytes} bytes" in result.err, result
    assert not second.data.exists()
    assert len(node.status()["members"]) == 1


def test_disk_with_larger_sectors_takes_an_export(node, disk):
    """The temporary copy has a Raft log, so it must lie elsewhere."""
    sql(node, "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(7)")
    out = disk(8192) / "out"
    succeeds("export", node.mnt, out)
    assert sql_file(out / "a.db", "SELECT a FROM t") == "7"
