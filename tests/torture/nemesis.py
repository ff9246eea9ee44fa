"""The faults. Each is a context manager that strikes on entry, yields a description, and heals on exit.

The seed determines every choice, but not the timing, and so not which node is the leader at a given moment.
"""

import itertools
import os
import shutil
import signal
import time
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Callable

import harness
from arena import DISK, ELECTION_TIMEOUT_SECONDS, PATIENCE_SECONDS, STUTTERS, run, wait
from fetching import Fetches

BALLAST_BYTES = 16 << 20  # of Raft log, far above --log-size
BALLAST = "CREATE TABLE IF NOT EXISTS t(x); REPLACE INTO t(rowid, x) VALUES(1, randomblob(2000000))"
# docs/reference/consistency.md bounds the wait beside a sick node. A loaded machine gets five times as long.
WRITE_SECONDS = 5 * 3 * ELECTION_TIMEOUT_SECONDS
LOCK_SECONDS = 5 + WRITE_SECONDS
TURN = "CREATE TABLE IF NOT EXISTS t(x); REPLACE INTO t(rowid, x) VALUES(1, randomblob(8))"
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
    began = time.monotonic()
    for node in nodes:
        node.pause()
    yield names(nodes)
    for node in nodes:
        node.resume()
    arena.pauses += [(node.name, began, time.monotonic()) for node in nodes]


@contextmanager
def unmount(arena, choice):
    """SIGTERM for a node, which unmounts while applications have files open"""
    nodes = victims(arena, choice, 1)
    for node, code in zip(nodes, arena.kill(*nodes, number=signal.SIGTERM)):
        assert code == 0, f"{node} exited with {code} after SIGTERM"
    yield names(nodes)
    arena.bring_up(*nodes)


@contextmanager
def cut_off(arena, cuts):
    """Drops the packets of each (sender, receiver)."""

    def neighbour(verb, sender, receiver, *more):
        namespace = arena.network.names[arena.nodes.index(sender)]
        arena.network.ip("-n", namespace, "neigh", verb, receiver.address.partition(":")[0], "dev", "eth0", *more)

    for cut in cuts:
        neighbour("replace", *cut, "lladdr", NOBODY, "nud", "permanent")
    yield
    for cut in cuts:
        neighbour("del", *cut)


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
    with cut_off(arena, cuts):
        yield f"{names(inside)} from {names(outside)}, {shape}"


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


def write(arena, name, script):
    def is_written():
        with suppress(harness.SqlError):
            harness.sql(arena.leader(), name, script, PATIENCE_SECONDS, busy_ms=2000)
            return True
        return False

    wait(f"{name} is written", is_written)


def outrun(arena, others):
    """Writes until the Raft logs of these nodes have dropped all that they hold now."""
    missed = max(other.status()["log"]["last_index"] for other in others) + 1
    looks = itertools.count()

    def has_moved_on():
        logs = [log for log in (other.status()["log"] for other in others) if log["first_index"] <= missed]
        # A node keeps its Raft log for ten seconds after a snapshot transfer or a base backup, however large it grows.
        if any(log["bytes"] < BALLAST_BYTES for log in logs) or (logs and next(looks) % 20 == 0):
            with suppress(harness.SqlError):
                harness.sql(arena.leader(), "log.ballast", BALLAST, PATIENCE_SECONDS, busy_ms=2000)
        return not logs

    wait(f"the Raft log is compacted beyond entry {missed}", has_moved_on)


@contextmanager
def small_log(arena, choice):
    """a node is down until the Raft log has moved on, and needs a snapshot transfer"""
    (node,) = victims(arena, choice, 1)
    arena.kill(node)
    outrun(arena, arena.cluster.running)
    yield node.name
    arena.bring_up(node)


def is_listed(node, name):
    return any(each["name"] == name for each in node.status()["databases"])


def reaches(node, other):
    return any(each["address"] == other.address and each["connected"] for each in node.status()["members"])


def set_value(arena, mode, value):
    script = f"PRAGMA journal_mode={mode}; CREATE TABLE IF NOT EXISTS t(x); REPLACE INTO t(rowid, x) VALUES(1, {value})"
    write(arena, f"{mode}.ballast", script)


@contextmanager
def absence(arena, choice):
    """a node is cut off until it needs a snapshot transfer, which idle connections must outlive"""
    (node,) = victims(arena, choice, 1)
    modes = ("WAL", "DELETE")

    def wait_value(connection, value):
        def has_value():
            try:
                return connection.execute("SELECT x FROM t") == [(value,)]
            except harness.SqlError as error:
                raise AssertionError(f"it fails: {error}") from error

        wait(f"an open connection on {node} reads {value}", has_value)

    with ExitStack() as stack:
        for mode in modes:
            set_value(arena, mode, 1)
        wait(f"{node} has both databases", lambda: all(is_listed(node, f"{mode}.ballast") for mode in modes))
        connections = [
            stack.enter_context(harness.Connection(node, f"{mode}.ballast", 2000, PATIENCE_SECONDS)) for mode in modes
        ]
        for connection in connections:
            wait_value(connection, 1)
        transfers = Fetches(node)
        others = [other for other in arena.nodes if other is not node]
        with cut_off(arena, [cut for other in others for cut in ((node, other), (other, node))]):
            # Else the entries that it misses would wait for it in the connections.
            wait(f"no node is connected to {node}", lambda: not any(reaches(other, node) for other in others))
            for mode in modes:
                set_value(arena, mode, 2)
            outrun(arena, others)
            yield node.name
        transfers.wait(PATIENCE_SECONDS)
        for connection in connections:
            wait_value(connection, 2)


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


# ---- one node is sick


def must(*command):
    result = run(*command)
    assert result.code == 0, result


@contextmanager
def hung_disk(arena, node):
    must("fsfreeze", "--freeze", node.dir / DISK)
    try:
        yield
    finally:
        must("fsfreeze", "--unfreeze", node.dir / DISK)


@contextmanager
def slow_disk(arena, node):
    """It hangs for 0.3 s at a time."""
    flag, errors = node.dir / STUTTERS, node.dir / "stutters.errors"
    flag.touch()
    loop = 'while [ -e "$0" ]; do fsfreeze --freeze "$1"; sleep 0.3; fsfreeze --unfreeze "$1"; done'
    process = arena.spawn(["sh", "-ec", loop, flag, node.dir / DISK], errors)
    try:
        yield
    finally:
        flag.unlink()
        assert process.wait(PATIENCE_SECONDS) == 0, errors.read_text()


@contextmanager
def full_disk(arena, node):
    balloon = node.dir / DISK / "balloon"
    run("fallocate", "--length=1G", balloon)  # ext4 keeps what it has allocated before the failure
    assert balloon.stat().st_blocks * 512 > 100 << 20, "the disk was not filled"
    yield
    balloon.unlink()


@contextmanager
def slow_link(arena, node):
    tc, port = ("tc", "-n", arena.network.hub, "qdisc"), ("dev", f"p{arena.nodes.index(node)}", "root")
    must(*tc, "add", *port, "tbf", "rate", "1mbit", "burst", "5000", "latency", "50ms")
    yield
    must(*tc, "del", *port)


def deaf(arena, node):
    return cut_off(arena, [(other, node) for other in arena.nodes if other is not node])


SICKNESSES = (deaf, slow_link, hung_disk, slow_disk, full_disk)


def serves_reads(node):
    """A node refuses them once it has been stale for --commit-timeout."""
    reads = node.status()["reads"]
    return reads["fresh"] or reads["mode"] == "eventual"


def take_turn(node):
    """Writes and locks there, within the bound. Returns the seconds that each took."""
    began = time.monotonic()
    try:
        harness.sql(node, "turn.ballast", TURN, WRITE_SECONDS, busy_ms=int(WRITE_SECONDS * 1000))
        written = time.monotonic()
        result = harness.run(["flock", node.path("job.ballast"), "true"], LOCK_SECONDS)
    except (harness.SqlError, harness.Hang) as error:
        raise AssertionError(f"bound: healthy {node} did not get its turn beside a sick node: {error}") from None
    assert result.code == 0, f"bound: healthy {node} cannot lock beside a sick node: {result}"
    return written - began, time.monotonic() - written


@contextmanager
def sick(arena, choice):
    """a node that wrote last gets a slow, hung or full disk, or a slow or deaf link; the others must go on"""
    *others, node = arena.nodes
    sickness = SICKNESSES[(arena.seed + sum(fault.name == "sick" for fault in arena.faults)) % len(SICKNESSES)]

    leads = sickness is slow_disk and arena.seed % 2 == 1

    def has_its_role():
        leader = arena.leader()
        if leader and (leader is node) != leads:
            run(harness.PROGRAM, "transfer", leader.mnt, *(["--to", node.address] if leads else []))
        return (arena.leader() is node) == leads

    # After the previous fault, a node may not have noticed yet that it needs a snapshot transfer.
    arena.cluster.wait_caught_up(PATIENCE_SECONDS)
    arena.wait_whole()
    wait(f"{node} leads" if leads else f"{node} follows", has_its_role)
    wait("no node refuses reads for the previous fault", lambda: all(map(serves_reads, others)))
    must("touch", others[0].path("job.ballast"))
    harness.sql(others[0], "turn.ballast", TURN, PATIENCE_SECONDS, busy_ms=60000)
    arena.cluster.wait_caught_up(PATIENCE_SECONDS)
    with harness.Connection(node, "turn.ballast", busy_ms=60000, timeout=PATIENCE_SECONDS) as holder:
        holder.execute("UPDATE t SET x = randomblob(8)")
        with sickness(arena, node):
            # It may be granted the lock while it cannot catch up.
            locker = arena.spawn(["flock", "--nonblock", node.path("job.ballast"), "true"], os.devnull)
            seconds = take_turn(choice.choice(others))
            yield "{}, {}; a write took {:.1f} s, a flock {:.1f} s".format(node, sickness.__name__, *seconds)
    locker.wait(PATIENCE_SECONDS)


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
    "absence": Nemesis(absence, 3, combines=False),
    "sick": Nemesis(sick, 3, combines=False),
    "transfer": Nemesis(transfer, 2),
    "clients": Nemesis(clients),
}
