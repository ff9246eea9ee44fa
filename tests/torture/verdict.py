"""The checks at the end of a run, when all faults are healed and all clients have ended. Each yields its findings."""

import re
import sys

import content
import harness
import posix_calls
import promises
from arena import HERE, PATIENCE_SECONDS, Node, run, wait
from client import WORKLOADS
from history import REFUSED
from maintenance import Maintenance, unpack


def agreed_tree(arena):
    """Returns the survey that all nodes give."""
    arena.wait_whole()
    arena.cluster.wait_equal(PATIENCE_SECONDS)

    def agreed():
        first, *others = (arena.survey(node.mnt) for node in arena.nodes)
        for node, tree in zip(arena.nodes[1:], others):
            assert tree == first, f"on {node}, unlike {arena.nodes[0]}, {content.differences(tree, first)}"
        return [first]

    return wait("all nodes show the same files", agreed)[0]


def check_account(history, workloads, tree):
    for name in workloads:
        below = {path[len(name) + 1 :]: entry for path, entry in tree.items() if path.startswith(f"{name}/")}
        yield from (f"{name}: {finding}" for finding in WORKLOADS[name].check(history, below))
    for sight in history.sights:
        path, count, last = f"{sight['workload']}/{sight['target']}", sight["count"], sight["last"]
        if last in history.operations and history.operations[last].outcome == REFUSED:
            yield f"{sight['where']} saw {history.operations[last]} in {path}"
        elif count and tree.get(path, {}).get("ids", [])[count - 1 : count] != [last]:
            yield f"{sight['where']} saw {last} at position {count} of {path}, which is no prefix of its final history"


def upheavals(nodes):
    """Changes with each election, and whenever a node becomes stale."""
    return [(status["term"], status["reads"]["stale_periods"]) for status in (node.status() for node in nodes)]


def succeed(nodes, *arguments):
    """Runs a command that needs these nodes. Even without a fault, a busy machine can cause an election or make a node
    stale. Only a failure beside that is repeated."""

    def has_succeeded():
        before = upheavals(nodes)
        wait_fresh(nodes)
        result = run(harness.PROGRAM, *arguments)
        if result.code and (result.code != 1 or upheavals(nodes) == before):
            raise harness.Hang(f"{arguments[0]} fails without a fault: {result}")
        assert result.code == 0, result
        return True

    wait(f"{arguments[0]} succeeds", has_succeeded)


def check_copies(arena, tree):
    """The archive, a backup, and a new cluster that is restored from the backup must all equal the mounts."""
    goal, base = arena.leader().status()["commit_index"], arena.workspace.base

    def is_archived():
        arena.check_processes()
        reached = (re.match(r"\w+-(?:base|log)-\d+-(\d+)-", path.name) for path in arena.archive.iterdir())
        return any(found and int(found[1]) >= goal for found in reached)

    def write_and_look():
        run("touch", arena.leader().path("archived.ballast"))  # an election takes an index that no file shows
        return is_archived()

    wait(f"the archive reaches entry {goal}", lambda: is_archived() or write_and_look())
    succeed([], "restore", arena.archive, base / "restored")
    succeed(arena.nodes, "backup", arena.nodes[-1].mnt, base / "backup.tar")
    unpack(base / "backup.tar", base / "unpacked")
    new = Node(arena.workspace, "new", options=("--xattrs",)).start(timeout=PATIENCE_SECONDS)
    succeed([new], "restore", base / "backup.tar", new.mnt, "--force")
    copies = {"the restored archive": base / "restored", "the backup": base / "unpacked", "the new cluster": new.mnt}
    for name, root in copies.items():
        if difference := content.differences(arena.survey(root), tree):
            yield f"in {name}, {difference}"


def check_restart(arena, tree):
    arena.kill(*arena.nodes)
    arena.bring_up(*arena.nodes)
    if difference := content.differences(agreed_tree(arena), tree):
        yield f"after a crash of all nodes, {difference}"


def clear_rounds(arena):
    def is_clear():
        for node in arena.nodes:
            result = run(sys.executable, "-B", HERE / "client.py", "clear", node.mnt)
            assert result.code == 0, result
        return True

    wait("the directories of interrupted rounds are removed", is_clear)


def wait_fresh(nodes):
    """Under load a node may stay stale. Without load it must not."""

    def are_fresh():
        for node in nodes:
            reads = node.status()["reads"]
            assert reads["fresh"] or reads["mode"] == "eventual", f"{node}: {reads['stale_because']}"
        return True

    wait("all nodes are fresh", are_fresh)


def check_all(arena):
    wait_fresh(arena.nodes)
    if posix_calls.PosixCalls.name in arena.workloads:
        yield from posix_calls.check_errors(arena, promises.RETURN_SECONDS)
        clear_rounds(arena)
    tree = agreed_tree(arena)
    yield from check_account(arena.history.refresh(), arena.workloads, tree)
    yield from promises.check_fresh_reads(arena, tree)
    yield from promises.check_survivors(arena)
    succeed(arena.nodes, "verify", arena.nodes[0].mnt)
    if Maintenance.name in arena.workloads:
        yield from check_copies(arena, tree)
    yield from check_restart(arena, tree)
    arena.check_processes()
