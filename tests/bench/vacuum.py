"""The part of scripts/bench --costs about the disk space that a VACUUM takes at its peak.

SQLite's own temporary copy of the database is in $TMPDIR, and counts nowhere.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from harness import Connection
from places import DISK
from stage import figures_of, succeed

MIB = 1 << 20
ROW_BYTES = 1000
SAMPLE_S = 0.01


def used_bytes(folder, pid=None):
    """The blocks of all files beneath `folder`, also of those without a name that the process has open there."""
    paths = [Path(above, name) for above, _, names in os.walk(folder) for name in names]
    for link in Path(f"/proc/{pid}/fd").iterdir() if pid else ():
        with suppress(FileNotFoundError):
            if os.readlink(link).startswith(f"{folder}/"):
                paths.append(link)
    blocks = {}
    for path in paths:
        with suppress(FileNotFoundError):
            about = path.stat()
            blocks[about.st_dev, about.st_ino] = about.st_blocks
    return 512 * sum(blocks.values())


def peaks_mib(places, work):
    """`places` has the arguments of used_bytes() for each name. Returns the most that each has used during `work`."""
    peaks = dict.fromkeys(places, 0)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(work)
        while not running.done():
            peaks = {name: max(peaks[name], used_bytes(*where)) for name, where in places.items()}
            time.sleep(SAMPLE_S)
        running.result()
    return {name: {"peak": peak / MIB} for name, peak in peaks.items()}


def fill(path, mode, size_mib):
    rows = size_mib * MIB // 1024
    numbers = f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})"
    insert = f"CREATE TABLE t(x); {numbers} INSERT INTO t SELECT randomblob({ROW_BYTES}) FROM n"
    succeed("sqlite3", "-cmd", ".timeout 20000", path, f"{insert}; PRAGMA journal_mode={mode}")


def run_vacuum(path):
    succeed("sqlite3", "-cmd", ".timeout 20000", path, "VACUUM")


def measure(stage, cluster, mode, size_mib):
    leader, name = cluster.wait_follows(), f"{mode}.db"
    reading, idle = cluster.followers()
    nodes = {"the leader": leader, "a follower with a reader": reading, "a follower without one": idle}
    fill(stage.disk / name, mode, size_mib)
    succeed("cp", stage.disk / name, leader.path(name))
    peaks = peaks_mib({DISK: (stage.disk,)}, lambda: run_vacuum(stage.disk / name))
    cluster.wait_caught_up(120)
    with Connection(reading, name, busy_ms=60000) as reader:
        reader.execute("SELECT max(rowid) FROM t")
        places = {role: (node.data, node.process.pid) for role, node in nodes.items()}
        peaks |= peaks_mib(places, lambda: (run_vacuum(leader.path(name)), cluster.wait_shown(name, 120)))
    run = figures_of("vacuum", peaks)
    for role in nodes:
        words = f"peak disk space of a VACUUM of {size_mib} MiB, journal_mode={mode}: {role} against the disk"
        stage.sheet.compare(words, run.get(role, "peak"), run.get(DISK, "peak"), "MiB", at_most=1.5)
    succeed("rm", leader.path(name), stage.disk / name)


def vacuum(stage):
    """Space does not vary as time does, so one run is enough."""
    cluster = stage.three_nodes()
    for mode in ("wal", "delete"):
        measure(stage, cluster, mode, stage.scaled(4, 200))
