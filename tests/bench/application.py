"""The parts of scripts/bench --costs about whole workloads, on the leader of three nodes with the options of `setup`.

`cold_scan` compares a scan with the disk. `cliffs` changes one circumstance that must cost little.
"""

from collections.abc import Sequence
from itertools import count
from pathlib import Path

from figures import Run
from harness import PROGRAM, Cluster, over_io_uring
from places import DISK, build
from spread import THREE
from stage import Stage
from turns import Place, by_turns, place_of
from usual import setup_options, start_leaders

DEVICE = "--fuse-uring=off"
RAILS_MMAP_SIZE = 128 << 20
NAMES = (f"{number}.db" for number in count())


def start(stage: Stage, name: str, *options: str, prefixes: Sequence = ()) -> Cluster:
    """`prefixes`: of each daemon's command. The first node leads."""
    cluster = stage.nodes_of(PROGRAM, name, [*setup_options(stage, name), *options], prefixes=prefixes)
    assert cluster.wait_follows() is cluster.nodes[0], "another node leads"
    return cluster


def measure(stage: Stage, sides: dict[str, tuple[Place, Sequence[object]]], turns: int = 3) -> Run:
    """As by_turns(), but gives each side a new database. An argument that is a Path gets the name of that database."""
    named = {}
    for side, (place, (workload, *words)) in sides.items():
        name = next(NAMES)
        named[side] = place, [workload, *(it / name if isinstance(it, Path) else it for it in (place.folder, *words))]
    return by_turns(stage, named, stage.scaled(1, turns))


def start_places(stage: Stage) -> dict[str, Place]:
    leaders = start_leaders(stage)
    return {DISK: Place(stage.disk, stage.disk)} | {name: place_of(leader) for name, leader in leaders.items()}


def cold_scan(stage: Stage) -> None:
    places, megabytes = start_places(stage), stage.scaled(2, 100)
    by_turns(stage, {at: (it, ["load", it.folder / "cold.db", megabytes, "wal"]) for at, it in places.items()}, 1)
    sides = {at: (it, ["reads", it.folder / "cold.db", "scan", 1, it.backing / "cold.db"]) for at, it in places.items()}
    for _ in stage.runs:
        run = by_turns(stage, sides, stage.scaled(1, 8))
        for other in (name for name in places if name != THREE):
            for figure, words in (("time", "time"), ("cpu", "CPU")):
                figures = run.get(THREE, figure), run.get(other, figure)
                stage.sheet.compare(f"a cold scan of {megabytes} MB: {words} against {other}", *figures, "us")


def cold_reads(stage: Stage) -> None:
    slow = ["env", f"LD_PRELOAD={build(stage.workspace, 'slow.so', ['slow_reads.c'], '-shared', '-fPIC')}"]
    places = {DISK: Place(stage.disk, stage.disk, prefix=slow)}
    places[THREE] = place_of(start(stage, "slow", prefixes=[slow, (), ()]).leader())
    if over_io_uring():
        places[DEVICE] = place_of(start(stage, "device", DEVICE, prefixes=[slow, (), ()]).leader())
    megabytes, reads = stage.scaled(5, 60), stage.scaled(10, 200)
    for _ in stage.runs:
        run = measure(stage, {at: (it, ["cold_reads", megabytes, reads, it.backing]) for at, it in places.items()}, 5)
        for other in (name for name in places if name != THREE):
            words = f"16 readers, 1 ms for a read: time against {other}"
            figures = [run.get(at, "time") for at in (THREE, other)]
            stage.sheet.compare(words, *figures, "us", at_most=2 if other == DISK else 1)
            words = f"a commit beside them: time against {other}"
            figures = [run.get(at, "commit") for at in (THREE, other)]
            stage.sheet.compare(words, *figures, "us", at_most=None if other == DISK else 1)


def record_read_again(stage: Stage, words: str, place: Place, work: Sequence[object], **target: float) -> None:
    run = measure(stage, {THREE: (place, work)})
    figures = run.get(THREE, "read"), run.get(THREE, "bytes")
    stage.sheet.compare(f"{words}: read again, against the database's size", *figures, "bytes", **target)


def cliffs(stage: Stage) -> None:
    cluster = start(stage, "n")
    leader, follower = place_of(cluster.leader()), place_of(cluster.followers()[0])
    megabytes, requests = stage.scaled(2, 20), stage.scaled(10, 200)
    for _ in stage.runs:
        for mode in ("wal", "delete"):
            sizes = {"with": RAILS_MMAP_SIZE, "without": 0}
            run = measure(stage, {it: (leader, ["site", megabytes, requests, mode, sizes[it]]) for it in sizes}, 5)
            words = f"Rails' mmap_size, {mode.upper()}: CPU against none"
            stage.sheet.compare(words, run.get("with", "cpu"), run.get("without", "cpu"), "us", at_most=1.15)
        words = "a scan after auto_vacuum has shrunk the file"
        record_read_again(stage, words, leader, ["scan_after_shrinking", megabytes])
        run = measure(stage, {it: (leader, ["server", requests // 2, it]) for it in ("5000", "0")}, 5)
        words = "5,000 idle sockets: the daemon's CPU against none"
        stage.sheet.compare(words, run.get("5000", "daemon"), run.get("0", "daemon"), "us", at_most=1.1)
        both = Place(leader.folder, leader.backing, follower.daemon)
        work = ["scan_elsewhere", megabytes, follower.folder]
        record_read_again(stage, "a follower's scan after one changed row", both, work, at_most=0.01)
    cold_reads(stage)
