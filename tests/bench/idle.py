"""The part of scripts/bench --costs about idle clusters: three nodes beside three of etcd, in the same seconds."""

import re
import time
from collections import Counter
from pathlib import Path

import peers
from spread import THREE
from stage import BASELINE, figures_of


def usage(pid):
    """Of a process and its children so far. A wake-up is a voluntary context switch of a thread that still exists."""
    io = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    total = Counter(read=int(io["read_bytes"]), written=int(io["write_bytes"]))
    total["cpu"] = time.clock_gettime_ns(~pid << 3 | 2) / 1000  # as clock_getcpuclockid(3) makes it
    for thread in Path(f"/proc/{pid}/task").iterdir():
        try:
            status, children = (thread / "status").read_text(), (thread / "children").read_text()
        except (FileNotFoundError, ProcessLookupError):  # the thread has ended
            continue
        total["wake-ups"] += int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", status, re.M)[1])
        for child in children.split():
            total.update(usage(int(child)))
    return total


def rates(places, seconds):
    """{place: the usage of its processes in a second}"""
    before = {place: sum(map(usage, pids), Counter()) for place, pids in places.items()}
    begun = time.monotonic()
    time.sleep(seconds)
    after = {place: sum(map(usage, pids), Counter()) for place, pids in places.items()}
    seconds = time.monotonic() - begun
    kinds = ("cpu", "wake-ups", "read", "written")
    return {at: {kind: (after[at][kind] - before[at][kind]) / seconds for kind in kinds} for at in places}


def idle(stage):
    assert peers.etcd_program(), "there is no etcd to compare with: add --install-peers"
    clusters = {THREE: stage.three_nodes()} | ({BASELINE: stage.baseline_nodes()} if stage.baseline else {})
    places = {place: [node.process.pid for node in cluster.nodes] for place, cluster in clusters.items()}
    earlier = len(stage.workspace.children)
    written = {place: cluster.wait_follows().mnt for place, cluster in clusters.items()}
    written["etcd"] = peers.start_etcd(stage.workspace)
    places["etcd"] = [process.pid for process in stage.workspace.children[earlier:]]
    stage.measure(["commit", "--count", 20, "--turn", 10], written)
    time.sleep(stage.scaled(0, 5))  # for the work that follows a commit, and the first pass of the scrub
    for _ in stage.runs:
        run = figures_of("idle", rates(places, stage.scaled(1, 8)))
        for other in (place for place in places if place != THREE):
            for words, kind, unit in (("CPU", "cpu", "us/s"), ("wake-ups", "wake-ups", "/s")):
                figures = run.get(THREE, kind), run.get(other, kind)
                stage.sheet.compare(f"{words} of three idle nodes, against {other}", *figures, unit, at_most=1)
        stage.sheet.record("disk writes of three idle nodes", run.get(THREE, "written").value, "B/s", at_most=0)
        stage.sheet.record("disk reads of three idle nodes", run.get(THREE, "read").value / 1024, "KiB/s")
