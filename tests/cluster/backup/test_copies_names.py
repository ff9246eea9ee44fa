"""Names, link targets and names of extended attributes are bytes: every copy brings them back as they were."""

import os
import random

import pytest

from archives import Archiver
from copies import describe, empty, fails, grow, succeeds
from former_data import fixtures, unpack
from harness import Node, run, until
from sampling import seed_for


@pytest.fixture
def node(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


def round_trips(workspace, node, seed, count):
    base, rng = workspace.base / f"seed{seed}", random.Random(seed)
    base.mkdir()
    grow(node.mnt, rng, count)
    archiver = Archiver(workspace, node, base / "archive")
    archiver.wait_base()
    grow(node.mnt, rng, count // 3)  # these are in the log
    assert archiver.end() == 0
    wanted = describe(node.mnt)
    succeeds("backup", node.mnt, base / "backup.tar.zst")
    succeeds("export", node.mnt, base / "export")
    succeeds("restore", base / "archive", base / "restored")
    for folder in ("export", "restored"):
        assert describe(base / folder) == wanted, f"{folder}, DQLITEFS_SEED={seed}"
    for command, source in (("restore", "backup.tar.zst"), ("restore", "archive"), ("import", "export")):
        empty(node.mnt)
        succeeds(command, base / source, node.mnt)
        assert describe(node.mnt) == wanted, f"{command} {source}, DQLITEFS_SEED={seed}"
    succeeds("restore", base / "backup.tar.zst", node.mnt, "--force")
    assert describe(node.mnt) == wanted, f"restore --force, DQLITEFS_SEED={seed}"
    empty(node.mnt)


def test_random_trees_come_back_from_every_copy(workspace, node, soak):
    first = seed_for(soak)
    for seed in range(first, first + (20 if soak else 1)):
        round_trips(workspace, node, seed, 45 if soak else 24)


@pytest.mark.parametrize("fixture", fixtures("backups-*"))
def test_what_a_release_wrote_is_restored_whole(workspace, node, fixture):
    base = workspace.base / "release"
    wanted = unpack(fixture, base)
    succeeds("restore", base / "backup.tar.zst", node.mnt)
    assert describe(node.mnt) == wanted
    if fixture.name != "backups-15e9c18.tar.xz":  # that build has no archiver
        succeeds("restore", base / "archive", base / "restored")
        assert describe(base / "restored") == wanted
        empty(node.mnt)
        succeeds("restore", base / "archive", node.mnt)
        assert describe(node.mnt) == wanted


def test_unpacked_backup_imports_cleanly(workspace, node):
    """GNU tar unpacks names in UTF-8, composed or not, without a warning."""
    file, unpacked = workspace.base / "backup.tar.gz", workspace.base / "unpacked"
    node.path("sub/lost+found").mkdir(parents=True)
    for name in (b"re\xcc\x81sume\xcc\x81", b"r\xc3\xa9sum\xc3\xa9", b"sub/lost+found/text"):
        node.path(os.fsdecode(name)).write_bytes(name)
    wanted = describe(node.mnt)
    succeeds("backup", node.mnt, file)
    unpacked.mkdir()
    result = run(["tar", "xf", file, "-C", unpacked], env={"LC_ALL": "C.UTF-8"})
    assert result.code == 0 and not result.err, result
    empty(node.mnt)
    fails("'dqlitefs import' copies it", "restore", unpacked, node.mnt)
    assert "0 left out" in succeeds("import", unpacked, node.mnt).out
    assert describe(node.mnt) == wanted
