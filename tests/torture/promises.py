"""The checks of promises that the manual limits: fresh reads, and no error on a surviving node.

A loaded machine can cause a timeout without any fault. These checks learn of that as a user does, from `status`.
"""

import bisect
import itertools
import sys

import observer
from history import ACKNOWLEDGED, UNKNOWN
from shared_files import SharedFiles
from transactions import Transactions
from workload import has_cluster_locks

READERS = (Transactions.name, SharedFiles.name)  # the workloads that record their reads
# During one of these alone a majority stays in touch, and the connections to a dead node are refused at once.
GENTLE = ("kill", "unmount", "transfer")
RETURN_SECONDS = 3  # after a fault, until all nodes know that it is over


def observe(arena):
    """Starts to record the nodes' statuses."""
    for node in arena.nodes:
        output = arena.scratch / f"{node.name}.statuses"
        arena.spawn([sys.executable, "-B", observer.__file__, node.data, output], output.with_suffix(".errors"))


def fresh_periods(arena):
    return {node.name: list(observer.fresh_periods(arena.scratch / f"{node.name}.statuses")) for node in arena.nodes}


def freshness(arena):
    """Returns a function: was the named node fresh all the time between two moments?"""
    periods = fresh_periods(arena)
    return lambda name, began, ended: any(first <= began and ended <= last for first, last in periods[name])


def has_timed_out(arena, operation, was_fresh):
    is_slow = operation.ended - operation.began > arena.election_seconds
    return is_slow and not was_fresh(operation.node, operation.began, operation.ended)


def has_lagged(arena, operation, periods):
    """Was its node stale from an election timeout before it to its end? Such a node may lose a delegation at once:
    docs/reference/consistency.md, "The wait beside a sick node"."""
    since = operation.began - arena.election_seconds
    return not any(first <= operation.ended and since <= last for first, last in periods[operation.node])


def is_disturbed(periods, began, ended):
    return any(first <= ended and began <= last + RETURN_SECONDS for first, last in periods)


def rough_periods(arena):
    return [(fault.began, fault.ended) for fault in arena.faults if fault.name not in GENTLE or not fault.is_alone]


def stale_reads(arena, workload, tree, was_fresh):
    """Of the reads that had to be fresh, yields a description for each stale one, and None for each other."""
    for target, operations in arena.history.by_target(workload).items():
        ids = tree.get(f"{workload}/{target}", {}).get("ids", [])
        positions = {id: position for position, id in enumerate(ids, 1)}
        done = [each for each in operations if each.outcome == ACKNOWLEDGED and each.id in positions]
        # The writer's node may have lost the leader while it waited for a reader:
        # docs/reference/consistency.md, "Read leases".
        done = [each for each in done if not has_timed_out(arena, each, was_fresh)]
        done.sort(key=lambda each: each.ended)
        ends = [each.ended for each in done]
        newest = list(itertools.accumulate(done, lambda a, b: max(a, b, key=lambda each: positions[each.id])))
        for read in arena.history.reads:
            if (read["workload"], read["target"]) != (workload, target):
                continue
            before = bisect.bisect_left(ends, read["began"])
            if before and (has_cluster_locks() or was_fresh(read["node"], read["began"], read["ended"])):
                due = newest[before - 1]
                text = f"a reader of {workload}/{target} on {read['node']} missed {due}"
                yield text if read["count"] < positions[due.id] else None


def check_fresh_reads(arena, tree):
    was_fresh = freshness(arena)
    reads = [read for workload in READERS for read in stale_reads(arena, workload, tree, was_fresh)]
    stale = [text for text in reads if text]
    arena.say(f"of {len(reads)} reads that had to be fresh, {len(stale)} were stale")
    if arena.history.reads and not reads:
        yield "stale: no node was fresh during any read"
    yield from (f"stale: {text}" for text in stale)


def check_survivors(arena):
    """A commit that is under way during a gentle fault gets no I/O error, unless its own node ends."""
    rough, was_fresh, periods = rough_periods(arena), freshness(arena), fresh_periods(arena)
    for operation in arena.history.of(Transactions.name):
        if operation.outcome != UNKNOWN:
            continue
        if has_timed_out(arena, operation, was_fresh) or has_lagged(arena, operation, periods):
            continue
        ends = [(began, ended) for node, began, ended in arena.downtimes if node == operation.node]
        if not is_disturbed(rough + ends, operation.began, operation.ended):
            yield f"survivor: {operation.target} failed for {operation}, whose node had a majority"
