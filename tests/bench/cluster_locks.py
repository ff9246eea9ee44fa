"""The part of scripts/bench --costs about locks: FUSE requests by default, and the kernel's in the mode single."""

from places import DISK
from spread import assert_none_refused, everywhere, refused_percent

ALL, SINGLE, FLOOR = "the default mode", "--mode=single", "the FUSE floor"


def record_alone(stage, places):
    """One program on the leader."""
    commits = stage.measure(["commit", "--count", stage.scaled(20, 500), "--turn", 10], places)
    selects = stage.measure(["select", "--count", stage.scaled(500, 5000), "--turn", 500], places)
    rows = [
        ("one-row commit", commits, SINGLE, 1.3),
        ("point select", selects, FLOOR, 1.2),
        ("point select", selects, SINGLE, None),
        ("point select", selects, DISK, None),
    ]
    for words, run, other, most in rows:
        figures = run.get(ALL, "median"), run.get(other, "median")
        stage.sheet.compare(f"{words}, median: {ALL} against {other}", *figures, "us", at_most=most)


def record_shared(stage, places):
    """Three programs on one database, each with 50 transactions a second that read and then write.

    There is one on each node, or all are on the leader in the mode single."""

    def load(begin, seconds):
        words = ["update", "--clients", 3, "--rate", 150, "--begin", begin, "--file", begin, "--slice", 500]
        return stage.measure([*words, "--seconds", stage.scaled(0.5, seconds)], places)

    run = load("immediate", 2)
    assert_none_refused(run, places)
    for place, most in ((ALL, 5), (SINGLE, None)):
        words = f"three programs, BEGIN IMMEDIATE, 99th percentile: {place} against the disk"
        stage.sheet.compare(words, run.get(place, "p99"), run.get(DISK, "p99"), "us", at_most=most)
    run = load("deferred", 1)
    failed = {place: refused_percent(run, place) for place in places}
    for place, percent in failed.items():
        stage.sheet.record(f"three programs, plain BEGIN, failed: {place}", percent, "%")
    if failed[DISK]:
        words = f"three programs, plain BEGIN: failures in {ALL} against the disk"
        stage.sheet.record(words, failed[ALL] / failed[DISK], at_most=3)


def locks(stage):
    clusters = {ALL: stage.three_nodes(), SINGLE: stage.three_nodes("single", options=[SINGLE])}
    alone = {DISK: stage.disk, FLOOR: stage.floor()}
    alone |= {place: cluster.wait_follows().mnt for place, cluster in clusters.items()}
    shared = {DISK: stage.disk, ALL: everywhere(clusters[ALL], "shared"), SINGLE: alone[SINGLE]}
    for _ in stage.runs:
        record_alone(stage, alone)
        record_shared(stage, shared)
