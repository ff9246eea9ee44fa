"""The parts of scripts/bench --costs about files that do not change: walking over them, and setting what is set."""

import time

from harness import Hang, run
from network import DelayingNetwork
from places import DISK
from stage import figures_of, succeed

LEADER, FOLLOWER = "the leader", "a follower"
CACHED_AFTER_S = 1.5  # a node caches a directory that no other node has changed for a second
FAR_MS = 10
PATIENCE_S = 5  # for a walk over the tree; a round trip for each file takes a minute or more
GIT = ["env", "GIT_CONFIG_GLOBAL=/dev/null", "git", "-c", "user.name=bench", "-c", "user.email=bench@example.org"]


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
    time.sleep(CACHED_AFTER_S)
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
                stage.sheet.compare(f"{words}: {place} against {other}", *figures, "us", at_most=most)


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
