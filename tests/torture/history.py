"""The account of a run: what each client attempted, and what it was told.

A client appends one JSON line to its own journal before an operation, and one after it. The journals lie outside the
mounts. An operation without a second line belongs to a killed client, so its outcome is unknown.
"""

import itertools
import json
import math
import os
import time
from dataclasses import dataclass, field

ACKNOWLEDGED, REFUSED, UNKNOWN = "acknowledged", "refused", "unknown"
OUTCOMES = (ACKNOWLEDGED, REFUSED, UNKNOWN)


@dataclass
class Operation:
    id: str
    workload: str
    node: str
    target: str  # a path below the workload's directory
    began: float  # CLOCK_MONOTONIC, which all processes share
    ended: float = math.inf
    outcome: str = UNKNOWN
    facts: dict = field(default_factory=dict)

    def __str__(self):
        error = f": {self.facts['error']}" if "error" in self.facts else ""
        return f"{self.id} on {self.node} ({self.outcome}{error})"


class Journal:
    """The writing side, in a client."""

    def __init__(self, path, workload, lies=False):
        self.fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.client = path.stem
        self.workload = workload
        self.lies = lies  # report every third acknowledged operation as refused
        self.numbers = itertools.count(1)  # threads share it
        self.acknowledged = 0

    def write(self, kind, **fields):
        os.write(self.fd, json.dumps({"kind": kind, **fields}).encode() + b"\n")

    def next_id(self):
        return f"{self.client}-{next(self.numbers)}"

    def begin(self, id, node, target):
        self.write("begin", id=id, workload=self.workload, node=node, target=target, began=time.monotonic())

    def end(self, id, outcome, **facts):
        """Returns the outcome that it recorded."""
        self.acknowledged += outcome == ACKNOWLEDGED
        if self.lies and outcome == ACKNOWLEDGED and self.acknowledged % 3 == 1:
            outcome = REFUSED
        self.write("end", id=id, ended=time.monotonic(), outcome=outcome, facts=facts)
        return outcome

    def saw(self, where, workload, target, count, last):
        """A reader found `count` operations in the target, and `last` was the newest."""
        self.write("saw", where=where, workload=workload, target=target, count=count, last=last)

    def read(self, node, workload, target, count, began):
        """A read on `node` that began at that moment, and ends now, has found `count` operations in the target."""
        ended = time.monotonic()
        self.write("read", node=node, workload=workload, target=target, count=count, began=began, ended=ended)

    def finding(self, text):
        self.write("finding", text=f"{self.workload}: {text}")


class History:
    """The reading side: all journals of a directory."""

    def __init__(self, directory):
        self.directory = directory
        self.offsets = {}
        self.operations = {}  # by id; those of one client are in order
        self.sights = []
        self.reads = []
        self.findings = []

    def refresh(self):
        for path in sorted(self.directory.glob("*.journal")):
            with open(path, "rb") as file:
                file.seek(self.offsets.get(path, 0))
                data = file.read()
            whole = data[: data.rfind(b"\n") + 1]
            self.offsets[path] = self.offsets.get(path, 0) + len(whole)
            for line in whole.splitlines():
                self.add(json.loads(line))
        return self

    def add(self, record):
        kind = record.pop("kind")
        if kind == "begin":
            self.operations[record["id"]] = Operation(**record)
        elif kind == "end":
            operation = self.operations[record["id"]]
            operation.ended, operation.outcome = record["ended"], record["outcome"]
            operation.facts.update(record["facts"])
        elif kind == "saw":
            self.sights.append(record)
        elif kind == "read":
            self.reads.append(record)
        else:
            self.findings.append(record["text"])

    def of(self, workload):
        return [operation for operation in self.operations.values() if operation.workload == workload]

    def by_target(self, workload):
        groups = {}
        for operation in self.of(workload):
            groups.setdefault(operation.target, []).append(operation)
        return groups

    def acknowledged_since(self, moment):
        """The pairs of workload and node with an acknowledged operation that began after that moment."""
        return {
            (operation.workload, operation.node)
            for operation in self.operations.values()
            if operation.outcome == ACKNOWLEDGED and operation.began > moment
        }


def check_sequence(target, operations, found):
    """Yields what is wrong with `found`, the ids that the target holds at the end, oldest first.

    It must hold every acknowledged operation once, no refused one, and an order that agrees with real time.
    """
    known = {operation.id: operation for operation in operations}
    present = set(found)
    if len(present) != len(found):
        yield f"{target} holds an operation twice"
    for operation in operations:
        if operation.outcome == ACKNOWLEDGED and operation.id not in present:
            yield f"{target} lost {operation}"
        if operation.outcome == REFUSED and operation.id in present:
            yield f"{target} shows {operation}"
    latest = None  # of those so far, the operation that began last
    for id in found:
        operation = known.get(id)
        if not operation:
            yield f"{target} shows {id}, which no client wrote there"
            continue
        if latest and operation.outcome == ACKNOWLEDGED and operation.ended < latest.began:
            yield f"{target} has {operation} after {latest}, which began when the first had ended"
        if not latest or operation.began > latest.began:
            latest = operation


def check_register(target, operations, found):
    """Yields what is wrong with `found`, the id of the operation that replaced the target last, or None."""
    last = next((operation for operation in operations if operation.id == found), None)
    if found and not last:
        yield f"{target} shows {found}, which no client wrote there"
    elif last and last.outcome == REFUSED:
        yield f"{target} shows {last}"
    elif not last or last.outcome == ACKNOWLEDGED:
        for operation in operations:
            if operation.outcome == ACKNOWLEDGED and (not last or operation.began > last.ended):
                yield f"{target} lost {operation}: it shows {last or 'nothing'}"
