"""The parts of scripts/bench --costs: the costs that the main table leaves out."""

import os
import time

from application import cliffs, cold_scan
from everyday import everyday, import_slope
from harness import PROGRAM, Node
from idle import idle, idle_setup
from places import DISK, FLOOR
from small_machine import small_machine
from spread import ONE, STALL, THREE
from stage import BASELINE, by_turns, cpu_us, figures_of, resident_kib, succeed
from unchanged import chown, tree
from usual import archive
from vacuum import vacuum
from variants import fallbacks, gluster, layouts

PLAIN = "three nodes with --insecure"


def disk_one_three(stage):
    """Returns the cluster of three, and the folders of all places."""
    one, cluster = stage.one_node(), stage.three_nodes()
    return cluster, {DISK: stage.disk, ONE: one, THREE: cluster.wait_follows().mnt}


def record_latencies(sheet, turns, run, places):
    rows = [
        (FLOOR, DISK, "median", None),
        (ONE, FLOOR, "median", None),
        (ONE, DISK, "median", 1.6),
        (THREE, DISK, "median", 2.5),
        (THREE, DISK, "p99", 5),
        (THREE, PLAIN, "median", 1.1),
        (THREE, BASELINE, "median", None),
    ]
    for place, other, statistic, most in rows:
        if place in places and other in places:
            words = f"{turns}, {'99th percentile' if statistic == 'p99' else statistic}: {place} against {other}"
            sheet.compare(words, run.get(place, statistic), run.get(other, statistic), "us", at_most=most)


def cpu_by_role(cluster):
    """In microseconds. A follower's is the mean of both."""
    followers = cluster.followers()
    cluster.wait_caught_up()
    return {"leader": cpu_us(cluster.leader()), "each follower": sum(map(cpu_us, followers)) / len(followers)}


def measure_cpu(stage, clusters):
    """In a run of its own, in which the daemons are hardly idle."""
    sheet, turn = stage.sheet, stage.scaled(10, 250)
    places = {place: cluster.wait_follows().mnt for place, cluster in clusters.items()}
    before = {place: cpu_by_role(cluster) for place, cluster in clusters.items()}
    stage.measure(["commit", "--count", 3 * turn, "--turn", turn], places)
    after = {place: cpu_by_role(cluster) for place, cluster in clusters.items()}
    commits = 4 * turn  # with the turn that warms up
    spent = {at: {role: (after[at][role] - us) / commits for role, us in before[at].items()} for at in after}
    run = figures_of("processor time", spent)
    for role, most in (("leader", 0.67), ("each follower", 0.5)):
        sheet.record(f"CPU for a commit: {role}", run.get(THREE, role).value, "us")
        if BASELINE in spent:
            words = f"CPU for a commit: {role}, against {BASELINE}"
            sheet.compare(words, run.get(THREE, role), run.get(BASELINE, role), "us", at_most=most)


def commit(stage):
    """One-row commits. Short turns cancel the machine's noise; long ones include checkpoints and throttling."""
    cluster, places = disk_one_three(stage)
    places[FLOOR] = stage.floor()
    clusters = {THREE: cluster} | ({BASELINE: stage.baseline_nodes()} if stage.baseline else {})
    places |= {place: each.wait_follows().mnt for place, each in clusters.items()}
    with_plain = places | {PLAIN: stage.three_nodes("plain", ["--insecure"]).wait_follows().mnt}
    long_turn = stage.scaled(30, 1500)
    for _ in stage.runs:
        run = stage.measure(["commit", "--count", stage.scaled(20, 1000), "--turn", 10], with_plain)
        record_latencies(stage.sheet, "turns of 10 commits", run, with_plain)
        run = stage.measure(["commit", "--count", long_turn, "--turn", long_turn], places)
        record_latencies(stage.sheet, f"turns of {long_turn:,} commits", run, places)
        measure_cpu(stage, clusters)


def chores(stage):
    """Programs that write many small files. Each waits for the entries of the Raft log in turn."""
    leader, items = stage.three_nodes().wait_follows(), stage.scaled(5, 40)
    places = {THREE: leader.mnt, DISK: stage.disk}
    clones = {top: stage.workspace.base / f"clone{i}" for i, top in enumerate(places.values())}
    works = {
        "an item of a library scan": lambda top: stage.job("scan", top, items)["item"],
        "a git push of one commit": lambda top: stage.job("push", top, clones[top], items // 10 + 1)["item"],
    }
    for _ in stage.runs:
        for words, work in works.items():
            run = by_turns(words, places, stage.scaled(2, 7), work)
            stage.sheet.compare(f"{words}: against {DISK}", run.get(THREE, "median"), run.get(DISK, "median"), "us")


def record_stall(sheet, words, place, result):
    run = figures_of(words, {place: result})
    most = None if place == DISK else STALL
    words = f"{words}, against a mean commit: {place}"
    sheet.compare(words, run.get(place, "worst"), run.get(place, "commit"), "us", at_most=most)


def join(stage, cluster, files, commit_us):
    for i in stage.runs:
        node, leader = Node(stage.workspace, f"new{i}"), cluster.wait_follows()
        stage.sync()
        begun = time.monotonic()
        node.start(leader.address, 200)
        succeed(PROGRAM, "wait", node.mnt, "--timeout", 200)
        seconds = time.monotonic() - begun
        found = succeed("find", node.mnt, "-name", "*.txt", "-printf", "x")
        assert len(found) == files, f"the new node has {len(found)} of {files} files"
        stage.sheet.record(f"a new node joins {files:,} files of 2 KB", seconds, "s", at_most=5)
        run = figures_of("join", {THREE: {"file": 1e6 * seconds / files, "commit": commit_us}})
        figures = run.get(THREE, "file"), run.get(THREE, "commit")
        stage.sheet.compare("its time for a file, against a mean commit", *figures, "us", at_most=0.3)
        if seconds > 10:  # repeating it would take longer than all other parts
            return


def small_files(stage):
    """Four batches of files on three nodes, each a run. The disk shows what stalls the machine has anyway."""
    cluster, sheet = stage.three_nodes(), stage.sheet
    leader = cluster.wait_follows()
    batches, files, resident = stage.scaled(2, 4), stage.scaled(50, 5000), []
    for batch in range(batches):
        for place, top in ((DISK, stage.disk), (THREE, leader.mnt)):
            stage.sync()
            result = stage.job("small_files", top / "beside.db", stage.scaled(20, 1000), top / f"batch{batch}", files)
            record_stall(sheet, f"worst commit after {files:,} small files", place, result)
        run = figures_of("small files", {THREE: result})
        figures = run.get(THREE, "file"), run.get(THREE, "commit")
        sheet.compare("writing a small file, against a mean commit", *figures, "us", at_most=2)
        resident.append([resident_kib(node) for node in cluster.nodes])
    for first, last in zip(resident[0], resident[-1]):  # during the first batch, buffers fill too
        sheet.record("memory for each file, on each node", (last - first) / (batches - 1) / files, "KiB", at_most=1)
    join(stage, cluster, batches * files, result["commit"])


def large_file(stage):
    """Random bytes, copied with dd and synced."""
    (cluster, places), sheet = disk_one_three(stage), stage.sheet
    megabytes, source = stage.scaled(3, 300), stage.workspace.base / "source"
    with open(source, "wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(1_000_000))

    def copy(top, *job):
        cluster.wait_caught_up(120)
        stage.sync()
        result = stage.job(*job, source, top / "large")
        succeed("rm", top / "large")
        return result

    for _ in stage.runs:
        run = figures_of("large file", {place: copy(top, "copy") for place, top in places.items()})
        for place, most in ((ONE, 2.5), (THREE, 5)):
            figures = run.get(place, "copy"), run.get(DISK, "copy")
            sheet.compare(f"a file of {megabytes} MB: {place} against the disk", *figures, "us", at_most=most)
        beside = {at: copy(top, "beside_copy", top / "beside.db", stage.scaled(0.1, 2)) for at, top in places.items()}
        run = figures_of("beside a copy", beside)
        for place in (ONE, THREE):
            words = f"worst commit while and after {megabytes} MB are copied in: {place} against the disk"
            sheet.compare(words, run.get(place, "worst"), run.get(DISK, "worst"), "us", at_most=1)


PARTS = (commit, chores, small_files, large_file, tree, chown, everyday, import_slope, vacuum, fallbacks, layouts)
PARTS += (gluster, idle, idle_setup, archive, cold_scan, cliffs, small_machine)
COSTS = {part.__name__: part for part in PARTS}
