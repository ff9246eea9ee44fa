"""The checks of promises that hold only while no timeout has passed: fresh reads, and no error on a surviving node.

A loaded machine can cause a timeout without any fault. So these checks go by what the run has recorded: the faults, the
daemon logs, and how long each operation took.
"""

import bisect
import itertools
import re
import time
from datetime import datetime

from arena import ELECTION_TIMEOUT_SECONDS
from history import ACKNOWLEDGED, UNKNOWN
from shared_files import SharedFiles
from transactions import Transactions

READERS = (Transactions.name, SharedFiles.name)  # the workloads that record their reads
# During one of these alone a majority stays in touch, and the connections to a dead node are refused at once.
GENTLE = ("kill", "unmount", "transfer")
PATIENCE_SECONDS = 0.8 * ELECTION_TIMEOUT_SECONDS  # an operation that took longer may have met a timeout
RETURN_SECONDS = 3  # after a fault or a timeout, until all nodes know that it is over
LATENESS = re.compile(r"^(\S+)Z I commits (no longer )?wait for a node.* node=(\w+)", re.M)


def is_disturbed(periods, began, ended):
    return any(first <= ended and began <= last + RETURN_SECONDS for first, last in periods)


def rough_periods(arena):
    return [(fault.began, fault.ended) for fault in arena.faults if fault.name not in GENTLE or not fault.is_alone]


def late_periods(arena):
    """Yields the periods in which a writer's node did not wait for a reader's node that had not ended."""
    offset = time.time() - time.monotonic()
    for node in arena.nodes:
        since = {}
        for stamp, is_late, reader in LATENESS.findall(node.stderr_path.read_text(errors="replace")):
            moment = datetime.fromisoformat(f"{stamp}+00:00").timestamp() - offset
            if is_late:
                since.setdefault(reader, moment)
            elif reader in since:
                yield since.pop(reader), moment
        yield from ((moment, moment + RETURN_SECONDS) for moment in since.values())


def stale_reads(history, workload, tree, periods):
    """Yields (moment, description) for each stale read, and (moment, None) for each fresh one."""
    for target, operations in history.by_target(workload).items():
        ids = tree.get(f"{workload}/{target}", {}).get("ids", [])
        positions = {id: position for position, id in enumerate(ids, 1)}
        done = [each for each in operations if each.outcome == ACKNOWLEDGED and each.id in positions]
        done.sort(key=lambda each: each.ended)
        ends = [each.ended for each in done]
        newest = list(itertools.accumulate(done, lambda a, b: max(a, b, key=lambda each: positions[each.id])))
        for read in history.reads:
            if (read["workload"], read["target"]) != (workload, target):
                continue
            before = bisect.bisect_left(ends, read["began"])
            if not before or read["ended"] - read["began"] > PATIENCE_SECONDS:
                continue
            due = newest[before - 1]
            if not is_disturbed(periods, due.began, read["ended"]):
                text = f"a reader of {workload}/{target} on {read['node']} missed {due}"
                yield read["began"], text if read["count"] < positions[due.id] else None


def check_fresh_reads(arena, tree):
    """The leader logs nothing when it loses a node that stood still for a moment, so one episode proves nothing."""
    periods = [*rough_periods(arena), *late_periods(arena)]
    reads = []
    for workload in READERS:
        reads += stale_reads(arena.history, workload, tree, periods)
    stale = sorted(read for read in reads if read[1])
    arena.say(f"of {len(reads)} reads that had to be fresh, {len(stale)} were stale")
    if stale and stale[-1][0] - stale[0][0] > RETURN_SECONDS:
        yield from (f"stale: {text}" for _, text in stale)


def check_survivors(arena):
    """A commit that is under way during a gentle fault gets no I/O error, unless its own node ends."""
    rough = rough_periods(arena)
    for operation in arena.history.of(Transactions.name):
        if operation.outcome != UNKNOWN or operation.ended - operation.began > PATIENCE_SECONDS:
            continue
        ends = [(began, ended) for node, began, ended in arena.downtimes if node == operation.node]
        if not is_disturbed(rough + ends, operation.began, operation.ended):
            yield f"survivor: {operation.target} failed for {operation}, whose node had a majority"
