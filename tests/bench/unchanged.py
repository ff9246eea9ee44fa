"""The parts of scripts/bench --costs about files that do not change: reading them, and setting what is set."""

import time

import peers
from harness import Hang, run
from network import DelayingNetwork
from places import DISK
from stage import BASELINE, figures_of, succeed

LEADER, FOLLOWER = "the leader", "a follower"
SINGLE = "the leader in the mode single"
FLOOR = "the FUSE floor"
QUIET_S = 1.5  # a node caches a directory that no other node has changed for a second
FAR_MS = 10
PATIENCE_S = 5  # for a walk over the tree; a round trip for each file takes a minute or more
FILE = "site/static/img/logo.svg"
GIT = ["env", "GIT_CONFIG_GLOBAL=/dev/null", "git", "-c", "user.name=bench", "-c", "user.email=bench@example.org"]

# The client's words, and the target against the disk. That of a select needs the kernel's locks, so it is for SINGLE.
SELECTS = {
    "point select, WAL": (["select", "--file", "wal"], None),
    "point select, DELETE": (["select", "--file", "delete"], 1.3),
    "point select, TRUNCATE": (["select", "--file", "truncate"], 1.3),
    "open, select, close in WAL mode": (["visit", "--file", "wal"], None),
}
READS = {
    "stat, three directories deep": (["stat", "--file", FILE], 1.5),
    "a name that does not exist": (["missing", "--file", f"{FILE}.gz"], 1.5),
    "open, read 5 KB, close": (["read", "--file", FILE], None),
    "listing a small directory": (["list", "--file", FILE.rpartition("/")[0]], None),
}


def fill_folders(stage):
    """{place: folder}. The leader writes the follower's files too."""
    cluster = stage.three_nodes()
    leader = cluster.wait_follows()
    written = {DISK: stage.disk, LEADER: leader.path("leader"), FOLLOWER: leader.path("follower")}
    written[SINGLE] = stage.three_nodes("single", ["--mode=single"]).wait_follows().path("leader")
    written |= peers.start_file_systems(stage.workspace)
    if stage.baseline:
        written[BASELINE] = stage.baseline_nodes().wait_follows().path("leader")
    for top in written.values():
        stage.job("site", top / FILE)
    for journal in ("delete", "truncate", "wal"):
        options = ["--file", journal, "--journal", journal, "--rows", 1000, "--count", 1, "--turn", 1]
        stage.measure(["commit", *options], written)
    time.sleep(QUIET_S)
    return written | {FOLLOWER: cluster.followers()[0].path("follower")}


def reads(stage):
    folders, sheet = fill_folders(stage), stage.sheet
    floor = {FLOOR: stage.floor()}
    stage.measure(["commit", "--file", "wal", "--rows", 1000, "--count", 1, "--turn", 1], floor)
    for _ in stage.runs:
        for words, (options, most) in (SELECTS | READS).items():
            places = {place: f"{'files' if words in READS else 'sqlite'}:{top}" for place, top in folders.items()}
            if options[0] == "visit":
                places |= floor
            found = stage.measure([*options, "--slice", 20, "--seconds", stage.scaled(0.02, 0.1)], places)
            for place in (each for each in places if each != DISK):
                figures = found.get(place, "median"), found.get(DISK, "median")
                target = most if place == SINGLE or (words in READS and place in (LEADER, FOLLOWER)) else None
                sheet.compare(f"{words}: {place} against the disk", *figures, "us", at_most=target)
            for place in (LEADER, FOLLOWER) if FLOOR in places else ():
                figures = found.get(place, "median"), found.get(FLOOR, "median")
                sheet.compare(f"{words}: {place} against {FLOOR}", *figures, "us", at_most=1.2)
            if stage.baseline:
                figures = found.get(LEADER, "median"), found.get(BASELINE, "median")
                sheet.compare(f"{words}: {LEADER} against {BASELINE}", *figures, "us")
        for place in (LEADER, FOLLOWER):
            for words, count in stage.job("waits", folders[place] / FILE).items():
                sheet.record(f"waits for the daemon, {words}: {place}", count, at_most=1.1)


def microseconds(*command, limit_s=300):
    """None if the command takes longer than the limit."""
    begun = time.monotonic()
    try:
        result = run(command, limit_s)
    except Hang:
        return None
    assert result.code == 0, f"{' '.join(map(str, command))}: {result.err.strip()[-500:]}"
    return 1e6 * (time.monotonic() - begun)


def walk_again(stage, network, command):
    """The times of the second walk, and then of each run. The first walk has no delay, which only saves time."""
    network.set_round_trip(0)
    time.sleep(QUIET_S)
    succeed(*command)  # git rewrites its index, since inode numbers differ between nodes
    network.set_round_trip(FAR_MS)
    times = []
    while len(times) <= len(stage.runs) and None not in times:
        times.append(microseconds(*command, limit_s=PATIENCE_S))
    return times


def tree(stage):
    """A git working tree, which each node has walked before.

    The second walk has rows of its own. A follower's first git status reads every file. After a read Linux drops the
    file's cached access time (fuse_invalidate_atime), so the second one makes a request for each file.
    """
    network, files = DelayingNetwork(stage.workspace, 3), stage.scaled(100, 5000)
    cluster = stage.three_nodes(hosts=network.hosts, prefixes=network.prefixes())
    tops = {DISK: stage.disk / "tree", LEADER: cluster.wait_follows().path("tree")}
    for top in tops.values():
        stage.job("tree", top, files)
        for words in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message", "All"]):
            succeed(*GIT, "-C", top, *words)
    tops[FOLLOWER] = cluster.followers()[0].path("tree")
    for name, command in (("ls -lR", ["ls", "-lR", "{}"]), ("git status", [*GIT, "-C", "{}", "status"])):
        walks = [walk_again(stage, network, [word.format(top) for word in command]) for top in tops.values()]
        for i, times in enumerate(zip(*walks)):
            words = f"{'a repeated' if i else 'the second'} {name} of {files:,} files, {FAR_MS} ms between nodes"
            if None in times:
                stage.sheet.record(f"{words}: given up after", PATIENCE_S, "s", at_most=0)
                break
            found = figures_of(name, {place: {"walk": us} for place, us in zip(tops, times)})
            for place, other, most in ((LEADER, DISK, None), (FOLLOWER, LEADER, 2 if i else None)):
                figures = found.get(place, "walk"), found.get(other, "walk")
                against = "the disk" if other == DISK else other
                stage.sheet.compare(f"{words}: {place} against {against}", *figures, "us", at_most=most)


def chown(stage):
    """As a container runs them at every start."""
    cluster, files = stage.three_nodes(), stage.scaled(100, 3000)
    leader = cluster.wait_follows()
    tops = {DISK: stage.disk / "tree", LEADER: leader.path("tree")}
    for top in tops.values():
        stage.job("tree", top, files)
    tops[FOLLOWER] = cluster.followers()[0].path("tree")
    for _ in stage.runs:
        for command in (["chown", "-R", "0:0"], ["chmod", "-R", "u+rw"]):
            words, before = f"{command[0]} -R of {files:,} files that changes nothing", leader.status()["commit_index"]
            found = figures_of(words, {place: {"all": microseconds(*command, top)} for place, top in tops.items()})
            for place in (LEADER, FOLLOWER):
                figures = found.get(place, "all"), found.get(DISK, "all")
                stage.sheet.compare(f"{words}: {place} against the disk", *figures, "us")
            entries = leader.status()["commit_index"] - before
            stage.sheet.record(f"{words}: entries in the Raft log", entries, at_most=0)
