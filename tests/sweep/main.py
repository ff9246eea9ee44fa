"""Stops a real SQLite before the Nth call of open, transaction and close, lets one event happen, and lets it go on.

Before the stopped victim goes on, a rival attempts its own transaction. On every node, an acknowledged transaction must
then be whole, a refused one absent, an unknown one all or nothing, and the database sound. On a healthy cluster no call
may fail. Without options, the whole sweep runs. The last line reads "N passed, N failed". A finding makes the exit
code 1, and keeps the daemon logs.
"""

import argparse
import functools
import itertools
import math
import os
import re
import resource
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import application
import checker
import harness
import requirements
from batch import Batch, Point, Setup, enter_mount_namespace
from events import EVENTS, Event, create, create_by_sibling
from modes import MODES

BATCH_CASES = 160
WRITERS, NAMESPACES, ROLES = ("all", "single"), ("inside", "outside"), ("follower", "leader")
# The sample: the points where a lock begins, a journal's name is used or half of an ATTACH is written, and others.
# Each event gets every other one of the former.
SAMPLE_LABELS = re.compile(r"PRAGMA|open\(a.db-journal|unlink\(a.db-(journal|mj)|sync\(b.db-journal")
SAMPLE_STRIDE = 199


def parse_arguments():
    def listed(known):
        def parse(text):
            for word in set(text.split(",")) - set(known):
                raise argparse.ArgumentTypeError(f"{word!r} is not one of {', '.join(known)}")
            return list(dict.fromkeys(text.split(",")))

        return {"type": parse, "default": list(known), "metavar": "X,..."}

    def numbers(text):
        ranges = (word.partition("-") for word in text.split(","))
        return {number for first, _, last in ranges for number in range(int(first), int(last or first) + 1)}

    def share(text):
        index, count = map(int, text.split("/"))
        if not 1 <= index <= count:
            raise ValueError
        return slice(index - 1, None, count)

    epilog = "\n".join(["events:", *(f"  {name:16}{event.text}" for name, event in EVENTS.items())])
    parser = argparse.ArgumentParser(
        "scripts/sweep", description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--event", **listed(EVENTS), help="some of the events below (all)")
    add("--mode", **listed(MODES), help=f"some of {', '.join(MODES)} (all)")
    add("--writers", choices=WRITERS, help="the mode of the cluster (all in three setups of four)")
    add("--namespace", choices=NAMESPACES, help="of the applications, relative to the daemon's PID namespace (both)")
    add("--role", choices=ROLES, help="of the victim's node (both)")
    add("--at", type=numbers, metavar="N,N-M", help="the points at which to stop (all)")
    add("--sample", action="store_true", help="only a few points, and each event in one setup")
    add("--share", type=share, default=slice(None), metavar="I/N", help="only the Ith of N parts")
    add("--repeat", type=int, default=1, metavar="N", help="run everything so many times (1)")
    add("--list", action="store_true", help="print the points of the first event, and run nothing")
    add("--verbose", action="store_true", help="print what each connection was told")
    options = parser.parse_args()
    if (options.writers, options.role) == ("single", "follower"):
        parser.error("in the mode single, only the leader writes")
    return options


@functools.cache
def chart(names, prepare, program):
    """Steps through these modes on a mount. Returns {Point: (label, whether SQLite holds a mutex there)}."""
    points = {}

    def walk(batch):
        number = 0
        while stopped := [case for case in batch if case.victim.state == application.STOPPED]:
            number += 1
            for case in stopped:
                points[Point(case.point.mode, number)] = (case.victim.label, case.victim.holds_mutex)
            batch.go(1)
            batch.settle()
        for case in batch:
            assert case.victim.run.has_passed("COMMIT"), f"{case.point.mode} fails by itself: {case.victim.run.error}"

    with harness.Workspace() as workspace:
        batch = Batch(workspace, Setup("all", "inside", "leader"), ())
        batch.run(Event("nothing", walk, prepare), [Point(name, 1) for name in names], program)
    return dict(sorted(points.items(), key=lambda item: names.index(item[0].mode)))


def points_of(options, name, program):
    """Beside an open connection of its process, SQLite makes other calls."""
    has_sibling = EVENTS[name].prepare is create_by_sibling
    return chart(tuple(options.mode), create_by_sibling if has_sibling else create, program)


def choose_points(options, name, points):
    event, first = EVENTS[name], list(EVENTS).index(name)
    turns = itertools.count(first)
    for index, (point, (label, holds_mutex)) in enumerate(points.items(), first):
        if event.is_in_process and holds_mutex:
            continue
        if event.needs_journal and not MODES[point.mode].has_rollback_journal:
            continue
        if options.sample and index % SAMPLE_STRIDE and not (SAMPLE_LABELS.match(label) and next(turns) % 2):
            continue
        if not options.at or point.number in options.at:
            yield point


def setups_of(options, index):
    """The setups for the event with this index. An option replaces its field in each."""
    usual = [
        Setup("all", "inside", "follower"),
        Setup("single", NAMESPACES[1 - index % 2], "leader"),
        Setup("all", "outside", ROLES[index // 4 % 2]),
        Setup("all", "inside", "leader"),
    ]
    given = {field: value for field in Setup._fields if (value := getattr(options, field))}
    setups = dict.fromkeys(setup._replace(**given) for setup in usual)
    return [setup for setup in setups if (setup.writers, setup.role) != ("single", "follower")]


def plan(options, program):
    """Yields the event, the setup and the points of each batch."""
    for name in options.event:
        index = list(EVENTS).index(name)
        setups = setups_of(options, index)
        chosen = list(choose_points(options, name, points_of(options, name, program)))
        count = math.ceil(len(chosen) / BATCH_CASES)
        sampled = [setups[index % len(setups)]]
        if name == "kill" and setups[0] not in sampled:  # each mode learns of a writer's death in its own way
            sampled.append(setups[0])
        for setup in sampled if options.sample else setups:
            for part in range(count):
                yield name, setup, chosen[part * len(chosen) // count : (part + 1) * len(chosen) // count]


def describe(case):
    print(f"    {case.point.mode} {case.point.number}, before {case.label}")
    for name, run in {**case.transactions, **case.chores}.items():
        told = checker.outcome(run) if name in case.transactions else "ran"
        print(f"      {name}: " + "; ".join(filter(None, [told, run.error, *run.failed_calls[:3]])))


def report(batch, name, command, is_verbose):
    """Prints each kind of finding once for each mode. Returns the number of failed cases."""
    groups = {}
    for case in batch:
        if findings := checker.check(case, EVENTS[name], batch.setup):
            groups.setdefault((case.point.mode, findings[0]), []).append(case)
        if is_verbose:
            describe(case)
    for (mode, finding), cases in groups.items():
        print(f"FINDING {finding}: {command} --mode {mode} --at {','.join(str(case.point.number) for case in cases)}")
        describe(cases[0])
    return sum(map(len, groups.values()))


def keep_logs(workspace):
    kept = Path(tempfile.mkdtemp(prefix="sweep-", dir=os.environ.get("DQLITEFS_LOGS") or workspace.base.parent))
    for node in workspace.nodes:
        if node.stderr_path.exists():
            shutil.copy(node.stderr_path, kept / f"{node}.log")
    print(f"the logs are in {kept}")


def sweep(name, setup, points, program, is_verbose):
    """Runs one batch. Returns the number of failed cases."""
    command = f"scripts/sweep --event {name} " + " ".join(f"--{key} {value}" for key, value in setup._asdict().items())
    began, failed = time.monotonic(), len(points)
    try:
        with harness.Workspace() as workspace:
            batch = Batch(workspace, setup, EVENTS[name].options)
            try:
                batch.run(EVENTS[name], points, program)
                failed = report(batch, name, command, is_verbose)
            finally:
                if failed:
                    keep_logs(workspace)
    except AssertionError as error:
        print(f"FINDING {error}: {command} --mode {','.join(dict.fromkeys(point.mode for point in points))}")
        return len(points)
    runs = (each for case in batch for each in case.transactions.items())
    commits = Counter(who for who, run in runs if checker.outcome(run) == checker.ACKNOWLEDGED)
    account = ", ".join(f"{who} {count}" for who, count in sorted(commits.items()))
    print(f"{name} ({', '.join(setup)}): {len(points)} cases in {time.monotonic() - began:.1f} s; commits: {account}")
    return failed


def main():
    options = parse_arguments()
    if reason := requirements.unmet():
        sys.exit(f"sweep: the nodes cannot run here: {reason}")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    enter_mount_namespace()
    sys.stdout.reconfigure(line_buffering=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with harness.Workspace() as workspace:
        program = application.build(workspace.base)
        if options.list:
            for point, (label, _) in points_of(options, options.event[0], program).items():
                print(*point, label[:40])
            return 0
        batches = list(plan(options, program))[options.share] * options.repeat
        if not batches:
            sys.exit("sweep: these options select no case; --list prints the points")
        failed = sum(sweep(*batch, program, options.verbose) for batch in batches)
    print(f"{sum(len(batch[-1]) for batch in batches) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
