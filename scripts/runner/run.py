"""Runs suites side by side, and adds up their results.

The suites that others need begin first. Then the longest ones begin, by what they took the last time
(build/test.seconds) or else by a guess, so that the run does not end with a wait for one of them.
"""

import json
import os
import re
import select
import signal
import sys
import time
from pathlib import Path
from typing import Optional

from .results import Result, text_of
from .suite import TOP, Suite, processor_seconds

TIMES = TOP / "build" / "test.seconds"
JOBS = 3 * len(os.sched_getaffinity(0)) + 1  # the default of -j: suites mostly wait
SHOWN = 200  # lines of the output of a suite that failed
DELAY_VARIABLES = ("DQLITEFS_DELAYS", "DQLITEFS_LATE_START")  # seeds that the suites do not print


def read_times() -> dict[str, float]:
    try:
        return json.loads(TIMES.read_text())
    except (OSError, ValueError):
        return {}


class Run:
    def __init__(self, suites: list[Suite], jobs: int) -> None:
        self.waiting = suites
        self.jobs = jobs
        self.started = 0
        self.running: list[Suite] = []
        self.count = 0
        self.total = Result()
        self.broken: list[tuple[str, list[str]]] = []
        self.untested: list[str] = []  # what a step could not build here, and why
        self.interrupted = False
        self.signals: list[int] = []  # those that the running suites have not got yet
        self.times = read_times()

    def tell(self, suite: Suite, result: Result, problem: str, partly: str = "") -> None:
        """Prints one line, and the suite's output if it failed. `partly` is the word for an unfinished one."""
        self.total.passed += result.passed
        self.total.failed += result.failed
        self.total.skipped += result.skipped
        cost = f"({suite.took():.0f} s, works {suite.worked:.0f} s)"
        if suite.is_step and not result.failed:
            print(f"{partly or 'made':<4} {suite.name:<63} {cost}", flush=True)
            self.untested += re.findall("^# SKIP (.*)", text_of(suite.log), re.M)
            return
        self.count += 1
        print(
            f"{'FAIL' if result.failed else partly or 'ok':<4} {suite.name:<42} {result.passed:3} passed,"
            f" {result.failed} failed"
            + (f", {result.skipped} skipped" if result.skipped else "")
            + f"  {cost}"
            + (f" - {problem}" if problem else "")
        )
        lines = text_of(suite.log).splitlines()
        if result.failed:
            seeds = [f"it ran with {name}={suite.env[name]}" for name in DELAY_VARIABLES if name in suite.env]
            self.broken.append((suite.name, seeds + [problem] * bool(problem) + result.reasons))
            lines = [line for line in lines if not re.search(r"::.* PASSED\b", line)][-SHOWN:]
        else:
            lines = [line for line in lines if re.search("# ?SKIP|^SKIPPED", line)]
        for line in lines if result.failed or result.skipped else ():
            print(f"     | {line}")
        sys.stdout.flush()

    def missing(self, name: str, why: str) -> None:
        """Counts a suite that was to be there and is not."""
        self.total.failed += 1
        self.broken.append((name, [why]))
        print(f"FAIL {name:<42} - {why}", flush=True)

    def has_slots(self, suite: Suite) -> bool:
        return not self.running or sum(other.slots for other in self.running) + suite.slots <= self.jobs

    def next(self) -> Optional[Suite]:
        suite = next((suite for suite in self.waiting if all(need.ended for need in suite.needs)), None)
        return suite if suite and self.has_slots(suite) else None

    def fill(self, scratch: Path) -> None:
        while not self.interrupted and (suite := self.next()):
            self.waiting.remove(suite)
            self.start(suite, scratch)

    def start(self, suite: Suite, scratch: Path) -> None:
        program = suite.command[0]
        if isinstance(program, Path) and not os.access(program, os.X_OK):
            suite.ended = True
            self.missing(suite.name, f"{program.relative_to(TOP)} was not built: does a meson.build list it?")
            return
        self.started += 1
        suite.start(scratch / str(self.started))
        self.running.append(suite)

    def finish(self, suite: Suite, result: Optional[Result], problem: str) -> None:
        if result:
            self.tell(suite, result, problem)
            if not result.failed:
                self.times[suite.name] = round(suite.took(), 1)

    def interrupt(self, number: int, _: object) -> None:
        """Only notes the signal, which may come while a suite is starting. wait() passes it on."""
        self.interrupted = True
        self.signals.append(number)

    def wait(self) -> None:
        """Until one ends, or its time is over. After Ctrl-C all get the time to clean up, after a second one not."""
        while self.signals:
            self.signals.pop()
            print("test: interrupted; ending what runs", file=sys.stderr)
            for suite in self.running:
                suite.interrupt()
        poll = select.poll()
        for suite in self.running:
            poll.register(suite.fd, select.POLLIN)
        now = time.monotonic()
        left = min(suite.next_signal for suite in self.running) - now
        # not longer: a signal does not end the poll
        ready = {fd for fd, _ in poll.poll(min(max(0, left), 1) * 1000 + 1)}
        for suite in list(self.running):
            if suite.fd in ready:
                self.running.remove(suite)
                self.finish(suite, *suite.end())
            elif time.monotonic() >= suite.next_signal:
                suite.interrupt()

    def arrange(self) -> None:
        """Puts the waiting suites into the order in which they begin."""
        needed = {need for suite in self.waiting for need in suite.needs}
        self.waiting.sort(key=lambda one: (-one.slots, one not in needed, -self.times.get(one.name, one.guess)))

    def all(self, scratch: Path) -> None:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self.interrupt)
        self.arrange()
        self.fill(scratch)
        while self.running:
            self.wait()
            self.fill(scratch)

    def print_totals(self, seconds: float, notes: list[str]) -> None:
        worked = processor_seconds()
        print(f"{self.count} suites, up to {self.jobs} at once, in {seconds:.0f} s; processors worked {worked:.0f} s")
        for name, reasons in self.broken:  # once more, where one looks first
            print(f"failed: {name}")
            for reason in reasons[:10]:
                print(f"     | {reason[:1200]}")
        for note in [*notes, *(f"NOT TESTED: {what}" for what in self.untested)]:
            print(note)
        skipped = f", {self.total.skipped} skipped" if self.total.skipped else ""
        print(f"{self.total.passed} passed, {self.total.failed} failed{skipped}", flush=True)

    def keep_times(self) -> None:
        TIMES.write_text(json.dumps(self.times, indent=1, sort_keys=True) + "\n")
