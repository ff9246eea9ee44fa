"""The part `media` of scripts/bench --scale: a media server's many small files, with the options that `setup` gives.

One tree is written, and two clusters import it: the large one all of it, and the small one a tenth.
"""

import os
import time
from pathlib import Path

from figures import Run
from harness import PROGRAM, Cluster, Node, run, until
from jobs import FILE_BYTES
from scale import FACTOR, PATIENCE_S, peak_mib
from stage import BASELINE, Session, Stage, by_turns, figures_of
from usual import setup_options

FILES = 200_000
FILES_PER_FOLDER = 4
FOLDERS_PER_SHELF = 250
UPLOADS = 2400  # at least; they continue until a snapshot has ended


def seconds_of(*command: object) -> float:
    begun = time.monotonic()
    result = run(command, PATIENCE_S)
    assert result.code == 0, f"{' '.join(map(str, command))}: {result.err.strip()[-500:]}"
    return time.monotonic() - begun


def write_tree(top: Path, files: int) -> None:
    for number in range(files):
        album = number // FILES_PER_FOLDER
        folder = top / str(album // FOLDERS_PER_SHELF) / f"album{album}"
        if number % FILES_PER_FOLDER == 0:
            folder.mkdir(parents=True)
        (folder / f"{number}.jpg").write_bytes(os.urandom(FILE_BYTES))


def compare(stage: Stage, words: str, sides: tuple[float, float], unit: str, at_most: float | None) -> None:
    """Records the ratio of two figures that were measured one right after the other."""
    found = figures_of(words, {side: {unit: value} for side, value in enumerate(sides)})
    stage.sheet.compare(words, found.get(0, unit), found.get(1, unit), unit, at_most=at_most)


def start(node: Node, join: str | None = None) -> None:
    """Waits by the daemon log, because a node answers no request while it loads its files."""

    def mounts() -> int:
        return node.stderr_path.read_text().count(" I mounted ") if node.stderr_path.exists() else 0

    earlier = mounts()
    node.launch(join)
    until(f"{node} has loaded its files", lambda: not node.running or mounts() > earlier, PATIENCE_S)
    node.wait_mounted(PATIENCE_S)
    seconds_of(node.program, "wait", node.mnt, "--timeout", PATIENCE_S)


def begin_cluster(stage: Stage, prefix: str) -> Cluster:
    """Three nodes, of which only the first runs."""
    cluster = Cluster(stage.workspace, options=["--no-protect", *setup_options(stage, prefix)], prefix=prefix)
    start(cluster.nodes[0])
    return cluster


def complete_cluster(cluster: Cluster) -> None:
    first, *others = cluster.nodes
    for node in others:
        start(node, first.address)
    cluster.wait_voters(timeout=PATIENCE_S)
    cluster.wait_caught_up(PATIENCE_S)


def measure_import(stage: Stage, tree: Path, node: Node, files: int) -> float:
    """Returns the import's seconds. The copy stays, because ext4 is slow to reuse the inodes of removed files."""
    stage.sync()
    copied = seconds_of("cp", "-a", tree, node.dir / "copy") + seconds_of("sync", "--file-system", tree)
    imported = seconds_of(PROGRAM, "import", tree, node.mnt)
    compare(stage, f"import of {files:,} files into one node: against cp -a and sync", (imported, copied), "s", 3)
    stage.sheet.record(f"peak memory in the import of {files:,} files", peak_mib(node.process.pid), "MiB")
    return imported


def measure_restore(stage: Stage, source: Node, imported_s: float) -> None:
    empty, tar = begin_cluster(stage, "empty").nodes[0], source.dir / "backup.tar"
    seconds_of(PROGRAM, "backup", source.mnt, tar)
    stage.sync()
    restored = seconds_of(PROGRAM, "restore", tar, empty.mnt)
    compare(stage, "restore of those files into an empty node: against the import", (restored, imported_s), "s", None)
    empty.stop(PATIENCE_S)


def restart_and_back_up(stage: Stage, node: Node, program: str) -> tuple[float, float]:
    """The seconds of a backup, and the daemon's peak in MiB over its start, that backup and a snapshot."""
    node.stop(PATIENCE_S)
    node.program = program
    start(node)
    stage.sync()
    seconds = seconds_of(program, "backup", node.mnt, node.dir / "backup.tar")
    (node.dir / "backup.tar").unlink()
    stage.job("churn", node.path("churned.db"), node.data / ".dqlitefs/raft/snapshot", 1)
    return seconds, peak_mib(node.process.pid)


def measure_backup(stage: Stage, node: Node) -> None:
    """Both programs open the same data directory, which saves the baseline's import."""
    theirs = restart_and_back_up(stage, node, str(stage.baseline)) if stage.baseline else None
    ours = restart_and_back_up(stage, node, PROGRAM)
    rows = ("backup", "s", 0.3), ("peak memory in a start, a backup and a snapshot", "MiB", 0.6)
    for i, (words, unit, at_most) in enumerate(rows):
        if theirs:
            compare(stage, f"{words}: against {BASELINE}", (ours[i], theirs[i]), unit, at_most)
        else:
            stage.sheet.record(words, ours[i], unit)


def compare_medians(stage: Stage, words: str, found: Run, at_most: float) -> None:
    stage.sheet.compare(words, *found.figures.values(), "ms", at_most=at_most)


def measure_names(stage: Stage, large: Node, small: Node, tree: Path) -> None:
    """`large` and `small` are the leaders."""
    stage.sync()
    tops = {"large": large.mnt, "small": small.mnt}
    found = by_turns("rename", tops, 5, lambda top: stage.job("rename_folders", top, 5)["median"] / 1000)
    compare_medians(stage, "renaming a small folder: against a tenth of the files", found, 1.5)

    tops = {"leader": large.mnt, "disk": tree}
    seconds_of("du", "-s", *tops.values())
    found = by_turns("du", tops, 3, lambda top: 1000 * seconds_of("du", "-s", top))
    compare_medians(stage, "a repeated du on the leader: against the disk", found, 3)

    worst = stage.job("upload", large.path("uploads"), large.data / ".dqlitefs/raft/snapshot", UPLOADS)
    sides = worst["rename"] / 1000, worst["creation"] / 1000
    compare(stage, "the slowest rename beside a snapshot: against the slowest creation", sides, "ms", 2)


def failover_ms(stage: Stage, cluster: Cluster) -> float:
    """From `kill -9` of the leader to a commit on another node. First restarts the previous call's victim."""
    for node in cluster.nodes:
        if not node.running:
            start(node)
    leader = cluster.wait_follows(PATIENCE_S)
    stage.job("steady", leader.path("app.db"), 10, 1)
    cluster.wait_caught_up(PATIENCE_S)
    stage.sync()
    writers = Session(stage.workspace, "first_commit", *(node.path("app.db") for node in cluster.followers()))
    writers.receive()
    begun = time.monotonic()
    leader.process.kill()
    writers.send("go")
    committed = writers.receive()["at"]
    leader.wait_ended(PATIENCE_S)
    return 1000 * (committed - begun)


def media(stage: Stage) -> None:
    tenth, tree = max(1, round(FILES * stage.size / FACTOR)), stage.disk
    for part in range(FACTOR):
        write_tree(tree / str(part), tenth)
    large, small = begin_cluster(stage, "large"), begin_cluster(stage, "small")
    measure_restore(stage, small.nodes[0], measure_import(stage, tree / "0", small.nodes[0], tenth))
    measure_import(stage, tree, large.nodes[0], FACTOR * tenth)
    measure_backup(stage, large.nodes[0])
    complete_cluster(small)
    complete_cluster(large)
    measure_names(stage, large.wait_follows(), small.wait_follows(), tree)
    peak = max(peak_mib(node.process.pid) for node in large.nodes)
    stage.sheet.record("the largest peak memory of three nodes", peak, "MiB")
    clusters = {"large": large, "small": small}
    found = by_turns("failover", clusters, stage.scaled(1, 3), lambda cluster: failover_ms(stage, cluster))
    compare_medians(stage, "from a killed leader to the next commit: against a tenth of the files", found, 3)
