"""The faults. Each is a context manager that strikes on entry, yields a description, and heals on exit.

The seed determines every choice, but not the timing, and so not which node is the leader at a given moment.
"""

import itertools
import shutil
import signal
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Callable

import harness
from arena import PATIENCE_SECONDS, run, wait

BALLAST_BYTES = 16 << 20  # of Raft log, far above --log-size
NOBODY = "02:00:00:00:00:01"  # a link-layer address that no interface has


def names(nodes):
    return ", ".join(node.name for node in nodes)


def victims(arena, choice, most):
    """Returns up to `most` running nodes. The first is the leader more often than not."""
    order = choice.sample(arena.nodes, len(arena.nodes))
    count, prefers_leader = choice.randint(1, max(1, most)), choice.random() < 0.6
    leader = arena.cluster.leader() if prefers_leader else None
    running = [node for node in order if node in arena.cluster.running]
    return sorted(running, key=lambda node: node is not leader)[:count]


@contextmanager
def kill(arena, choice):
    """SIGKILL for a minority of the nodes"""
    nodes = victims(arena, choice, (len(arena.nodes) - 1) // 2)
    arena.kill(*nodes)
    yield names(nodes)
    arena.bring_up(*nodes)


@contextmanager
def blackout(arena, choice):
    """SIGKILL for all nodes at once"""
    arena.kill(*arena.nodes)
    yield names(arena.nodes)
    arena.bring_up(*arena.nodes)


@contextmanager
def stop(arena, choice):
    """SIGSTOP for some nodes, perhaps a majority"""
    nodes = victims(arena, choice, len(arena.nodes) - 1)
    for node in nodes:
        node.pause()
    yield names(nodes)
    for node in nodes:
        node.resume()


@contextmanager
def unmount(arena, choice):
    """SIGTERM for a node, which unmounts while applications have files open"""
    nodes = victims(arena, choice, 1)
    for node, code in zip(nodes, arena.kill(*nodes, number=signal.SIGTERM)):
        assert code == 0, f"{node} exited with {code} after SIGTERM"
    yield names(nodes)
    arena.bring_up(*nodes)


@contextmanager
def partition(arena, choice):
    """packets vanish between two groups, in one direction or both, or on a single link"""
    inside = victims(arena, choice, len(arena.nodes) // 2)
    outside = [node for node in choice.sample(arena.nodes, len(arena.nodes)) if node not in inside]
    shape = choice.choice(("both ways", "both ways", "one way", "one link"))
    if shape == "one link":
        inside, outside = inside[:1], outside[:1]
    cuts = [(near, far) for near in inside for far in outside]
    if shape != "one way":
        cuts += [(far, near) for near, far in cuts]

    def neighbour(verb, sender, receiver, *more):
        namespace = arena.network.names[arena.nodes.index(sender)]
        arena.network.ip("-n", namespace, "neigh", verb, receiver.address.partition(":")[0], "dev", "eth0", *more)

    for cut in cuts:
        neighbour("replace", *cut, "lladdr", NOBODY, "nud", "permanent")
    yield f"{names(inside)} from {names(outside)}, {shape}"
    for cut in cuts:
        neighbour("del", *cut)


@contextmanager
def wipe(arena, choice):
    """a node loses its data directory, and joins again"""
    (node,) = victims(arena, choice, 1)
    previous = node.status()["node"]
    arena.kill(node)
    shutil.rmtree(node.data)
    node.data.mkdir()
    yield node.name
    arena.bring_up(node)
    wait(
        f"the new {node} replaces the previous one",
        lambda: all(previous != member["node"] for each in arena.nodes for member in each.status()["members"]),
    )


@contextmanager
def small_log(arena, choice):
    """a node is down until the Raft log has moved on, and needs a snapshot transfer"""
    (node,) = victims(arena, choice, 1)
    arena.kill(node)
    others = arena.cluster.running
    missed = max(other.status()["log"]["last_index"] for other in others) + 1
    ballast = "CREATE TABLE IF NOT EXISTS t(x); REPLACE INTO t(rowid, x) VALUES(1, randomblob(2000000))"
    looks = itertools.count()

    def has_moved_on():
        logs = [log for log in (other.status()["log"] for other in others) if log["first_index"] <= missed]
        # A node keeps its Raft log for ten seconds after a snapshot transfer or a base backup, however large it grows.
        if any(log["bytes"] < BALLAST_BYTES for log in logs) or (logs and next(looks) % 20 == 0):
            with suppress(harness.SqlError):
                harness.sql(arena.leader(), "log.ballast", ballast, PATIENCE_SECONDS, busy_ms=2000)
        return not logs

    wait(f"the Raft log is compacted beyond entry {missed}", has_moved_on)
    yield node.name
    arena.bring_up(node)


@contextmanager
def transfer(arena, choice):
    """`dqlitefs transfer`"""
    leader = arena.cluster.leader() or arena.nodes[0]
    if leader in arena.cluster.running:
        run(harness.PROGRAM, "transfer", leader.mnt)
    yield f"from {leader}"


@contextmanager
def clients(arena, choice):
    """SIGKILL for some applications, and SIGSTOP for another"""
    alive = [client for client in arena.clients if not client.is_ending]
    stopped, *killed = choice.sample(alive, min(len(alive), 4))
    stopped.process.send_signal(signal.SIGSTOP)
    for client in killed:
        client.is_ending = True
        client.process.kill()
        arena.start_client(client.workload, client.node)
    yield ", ".join(f"{client.workload} on {client.node}" for client in (stopped, *killed))
    stopped.process.send_signal(signal.SIGCONT)


@dataclass
class Nemesis:
    strike: Callable
    least_nodes: int = 1
    combines: bool = True  # it may strike during another fault, and another during it


NEMESES = {
    "kill": Nemesis(kill),
    "blackout": Nemesis(blackout, combines=False),
    "stop": Nemesis(stop),
    "unmount": Nemesis(unmount),
    "partition": Nemesis(partition, 2),
    "wipe": Nemesis(wipe, 3, combines=False),
    "small-log": Nemesis(small_log, 3, combines=False),
    "transfer": Nemesis(transfer, 2),
    "clients": Nemesis(clients),
}
