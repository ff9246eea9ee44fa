"""The checks of two promises: no read is stale, and a commit on a surviving node gets no error."""

import bisect
import itertools

from history import ACKNOWLEDGED, UNKNOWN
from shared_files import SharedFiles
from transactions import Transactions

READERS = (Transactions.name, SharedFiles.name)  # the workloads that record their reads
# During one of these alone a majority stays in touch, and the connections to a dead node are refused at once.
GENTLE = ("kill", "unmount", "transfer")
THAW_SECONDS = 0.5  # after SIGCONT, until a daemon has noticed that its lease has ended
RETURN_SECONDS = 3  # after a fault, until all nodes know that it is over


def is_disturbed(periods, began, ended):
    return any(first <= ended and began <= last + RETURN_SECONDS for first, last in periods)


def rough_periods(arena):
    return [(fault.began, fault.ended) for fault in arena.faults if fault.name not in GENTLE or not fault.is_alone]


def is_beside_frozen_daemon(arena, read):
    """In the mode `single`, only the daemon can bar an open database: docs/reference/consistency.md, "Strict reads"."""
    pauses = [(began, ended) for node, began, ended in arena.pauses if node == read["node"]]
    is_frozen = any(began <= read["ended"] and read["began"] <= ended + THAW_SECONDS for began, ended in pauses)
    return arena.is_like_setup and read["workload"] == Transactions.name and is_frozen


def stale_reads(arena, workload, tree):
    """Of the reads that began after a commit, yields a description for each stale one, and None for each other."""
    for target, operations in arena.history.by_target(workload).items():
        ids = tree.get(f"{workload}/{target}", {}).get("ids", [])
        positions = {id: position for position, id in enumerate(ids, 1)}
        done = [each for each in operations if each.outcome == ACKNOWLEDGED and each.id in positions]
        done.sort(key=lambda each: each.ended)
        ends = [each.ended for each in done]
        newest = list(itertools.accumulate(done, lambda a, b: max(a, b, key=lambda each: positions[each.id])))
        for read in arena.history.reads:
            if (read["workload"], read["target"]) != (workload, target):
                continue
            before = bisect.bisect_left(ends, read["began"])
            if before and not is_beside_frozen_daemon(arena, read):
                due = newest[before - 1]
                text = f"a reader of {workload}/{target} on {read['node']} missed {due}"
                yield text if read["count"] < positions[due.id] else None


def check_fresh_reads(arena, tree):
    reads = [read for workload in READERS for read in stale_reads(arena, workload, tree)]
    stale = [text for text in reads if text]
    arena.say(f"of {len(reads)} reads that had to be fresh, {len(stale)} were stale")
    if arena.history.reads and not reads:
        yield "stale: no read began after a commit"
    yield from (f"stale: {text}" for text in stale)


def check_survivors(arena):
    """A commit that is under way during a gentle fault gets no I/O error, unless its own node ends."""
    rough = rough_periods(arena)
    for operation in arena.history.of(Transactions.name):
        if operation.outcome != UNKNOWN:
            continue
        ends = [(began, ended) for node, began, ended in arena.downtimes if node == operation.node]
        if not is_disturbed(rough + ends, operation.began, operation.ended):
            yield f"survivor: {operation.target} failed for {operation}, whose node had a majority"
