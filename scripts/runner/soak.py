"""A run that continues the earlier ones.

A suite is current if it has passed on the present sources (ledger.py). The others run: first those that have failed,
then those that passed longest ago. A suite that Ctrl-C or the time limit ends has neither passed nor failed.

A pytest suite runs in turns, and the ledger has each of its tests that passed. So a file may be of any length, and only
a single test has to fit into the watchdog's time.
"""

import math
import os
import time
from collections import defaultdict
from pathlib import Path
from typing import Optional

from .catalog import SEED, SWITCHES
from .ledger import PRODUCT, Entry, Ledger, digest_of
from .load import Load
from .results import Result, count_pytest, reports_beside, sanitizer_reports
from .run import Run
from .suite import INTERRUPTED, TOP, Suite

KEPT = TOP / "build" / "soak"
TURN = 120  # seconds after which pytest begins no further test
SEED_VARIABLES = ("DQLITEFS_SEED", "WREP_TEST_SEED")


def journal_of(suite: Suite) -> Path:
    return suite.log.with_suffix(".journal")


def read_journal(suite: Suite) -> dict[str, list[str]]:
    """The tests of its last turn by outcome, as pytest_main.py has noted them."""
    tests = defaultdict(list)
    for line in journal_of(suite).read_text().splitlines() if suite.count is count_pytest else ():
        outcome, _, name = line.partition(" ")
        tests[outcome].append(name)
    return tests


class Soak(Run):
    def __init__(self, suites: list[Suite], jobs: int, ledger: Ledger, minutes: Optional[float], again: bool) -> None:
        super().__init__(suites, jobs)
        self.ledger = ledger
        self.load = Load()
        self.deadline = time.monotonic() + 60 * minutes if minutes else math.inf
        self.suites = [suite for suite in suites if not suite.is_step]
        self.commands = {suite: suite.command for suite in self.suites}
        self.tried: dict[Suite, list[str]] = defaultdict(list)  # tests of this run that the ledger does not have
        self.failed: set[Suite] = set()  # in this run
        product = digest_of(PRODUCT)
        self.sources = {suite: f"{product} {digest_of(suite.sources)}" for suite in self.suites}
        for suite in self.suites if again else ():
            self.entry(suite).begin_attempt(self.sources[suite])
        ledger.save()

    def entry(self, suite: Suite) -> Entry:
        """A run with other switches has results of its own."""
        switches = [f"{name}={value}" for name in (*SWITCHES.values(), "DQLITEFS_LOCKS") if (value := os.getenv(name))]
        return self.ledger.entries[" ".join([suite.name, *switches])]

    def is_current(self, suite: Suite) -> bool:
        return self.entry(suite).is_complete and self.entry(suite).sources == self.sources[suite]

    def fits(self, suite: Suite) -> bool:
        """Whether to begin the suite in the time that is left. An interruption wastes all but the work of pytest."""
        if suite.is_step or suite.count is count_pytest:
            return True
        entry = self.entry(suite)
        return time.monotonic() + (entry.seconds if entry.is_complete else suite.guess) <= self.deadline

    def arrange(self) -> None:
        """A step comes just before the first suite that needs it."""
        due = [suite for suite in self.suites if not self.is_current(suite) and self.fits(suite)]
        due.sort(key=lambda suite: (not self.entry(suite).has_failed, self.entry(suite).passed_at, suite.slots))
        self.waiting = list(dict.fromkeys(each for suite in due for each in (*suite.needs, suite)))

    def next(self) -> Optional[Suite]:
        """Many long variants never wait. Several of them on one core would miss their time limits."""
        return super().next() if self.load.has_room() or len(self.running) < len(self.load.processors) else None

    def start(self, suite: Suite, scratch: Path) -> None:
        if self.failed.intersection(suite.needs) or not self.fits(suite):  # a failed build leaves an old program
            return
        if not suite.is_step:
            self.resume(suite)
        super().start(suite, scratch)

    def resume(self, suite: Suite) -> None:
        """Gives the suite its seeds, and tells it which tests to leave out."""
        entry = self.entry(suite)
        if entry.sources != self.sources[suite] or not (entry.passed_tests or self.tried[suite]):
            entry.begin_attempt(self.sources[suite])
        if not self.tried[suite]:
            entry.skipped = 0
        if entry.seed is None:
            entry.seed = self.ledger.take_seeds(suite.seeds)
        self.ledger.save()
        words = [entry.seed if word == SEED else word for word in self.commands[suite]]
        if suite.env.get("DQLITEFS_SOAK") == "1":
            suite.env = suite.env | {name: os.getenv(name) or str(entry.seed) for name in SEED_VARIABLES}
        if suite.count is count_pytest:
            suite.log.parent.mkdir(parents=True, exist_ok=True)
            journal_of(suite).write_text("")
            words += [f"--journal={journal_of(suite)}", f"--turn={TURN}"]
            words += [f"--without={name}" for name in (*entry.passed_tests, *self.tried[suite])]
        suite.command = words

    def finish(self, suite: Suite, result: Optional[Result], problem: str) -> None:
        tests = read_journal(suite)
        is_cut_short = problem == INTERRUPTED and not sanitizer_reports(suite.log)
        if is_cut_short:
            result = Result(len(tests["passed"]), len(tests["failed"]), len(tests["skipped"]), tests["failed"])
            problem = ""
        elif result and suite.is_overdue:
            result.passed = len(tests["passed"])  # pytest's report counts the interrupted test too
            result.reasons += [f"{name} hangs, or needs to be divided" for name in tests["interrupted"]]
        goes_on = is_cut_short or bool(tests["postponed"])
        if result:
            self.tell(suite, result, problem, goes_on)
        if result and result.failed:
            self.failed.add(suite)
            self.keep_log(suite)
        if suite.is_step:
            return
        entry = self.entry(suite)
        entry.seconds += round(suite.took())
        entry.processor_seconds += round(suite.worked)
        entry.skipped += result.skipped if result else 0
        self.tried[suite] += tests["failed"] + tests["skipped"] + tests["interrupted"]
        # Any test of the turn may have caused a sanitizer's report or left a mount behind.
        (self.tried[suite] if problem else entry.passed_tests).extend(tests["passed"])
        if suite in self.failed:
            entry.has_failed = True
        elif not goes_on:
            entry.is_complete, entry.has_failed, entry.passed_at = True, False, time.time()
            entry.passed_tests, entry.seed = [], None
        self.ledger.save()
        if tests["postponed"]:
            self.waiting.insert(0, suite)

    def keep_log(self, suite: Suite) -> None:
        """The next run overwrites the original."""
        KEPT.mkdir(exist_ok=True)
        copy = KEPT / f"{time.strftime('%Y%m%d-%H%M%S')}-{suite.name.replace('/', '-')}.log"
        copy.write_bytes(b"".join(file.read_bytes() for file in (suite.log, *reports_beside(suite.log))))
        self.broken[-1][1].insert(0, f"the output is kept in {copy.relative_to(TOP)}")

    def wait(self) -> None:
        super().wait()
        if time.monotonic() >= self.deadline and not self.interrupted:
            self.waiting.clear()
            for suite in self.running:
                if not suite.late:
                    suite.interrupt()

    def summary(self) -> str:
        """Lines that end with "N of M suites are current"."""
        current = [suite for suite in self.suites if self.ledger.path and self.is_current(suite)]
        worked = sum(self.entry(suite).processor_seconds for suite in current)
        lines = [f"the current suites took {worked:.0f} s of processor time"]
        if skipping := [suite.name for suite in current if self.entry(suite).skipped]:
            lines += [f"current, but with skipped tests: {', '.join(skipping)}"]
        if not self.ledger.path:
            lines += ["the results of a run with -k, --coverage, another program or a given seed are not kept"]
        elif len(current) < len(self.suites):
            lines += ["the soak is not complete: run it again to continue, with ten minutes or more and no --again"]
        elif not self.started:
            lines += ["nothing was left to run: --again repeats the suites, with new seeds"]
        return "\n".join([*lines, f"{len(current)} of {len(self.suites)} suites are current"])
