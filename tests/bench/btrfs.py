"""The part `btrfs` of scripts/bench --scale: the bytes that a commit writes to a loop device under one node."""

from harness import PROGRAM, Node
from small_disks import Disk
from stage import BASELINE, Stage, figures_of, succeed
from usual import setup_options

DISK_MIB = 2048


def kib_per_commit(stage: Stage, name: str, kind: str, program: str) -> float:
    """Includes the zeros of new segments and the writes to the backing files."""
    node = Node(stage.workspace, name, options=["--no-protect", *setup_options(stage, name, program)])
    node.program = program
    disk, commits = Disk(node, DISK_MIB, kind=kind), stage.scaled(200, 4000)
    succeed(program, "wait", node.start().mnt)
    stage.job("insert", node.path("app.db"), commits // 4)
    disk.sync()
    before = disk.written_bytes()
    stage.job("insert", node.path("app.db"), commits)
    disk.sync()
    written = disk.written_bytes() - before
    node.stop()
    return written / commits / 1024


def btrfs(stage: Stage) -> None:
    places = {"btrfs": ("btrfs", PROGRAM), "ext4": ("ext4", PROGRAM)}
    places |= {BASELINE: ("btrfs", str(stage.baseline))} if stage.baseline else {}
    written = {at: {"KiB": kib_per_commit(stage, f"n{i}", *how)} for i, (at, how) in enumerate(places.items())}
    ours, *others = figures_of("bytes of a commit", written).figures.values()
    for other in others:
        words = f"bytes that a small commit writes on btrfs: against {other.place}"
        stage.sheet.compare(words, ours, other, "KiB", at_most=3 if other.place == "ext4" else None)
