"""A run that spends a budget of time, and that can be interrupted and continued.

Each kind of suite has a share of the budget. The next suite comes from the kind that has used the least of its share,
so a kind without further suites leaves its time to the others. A share limits no suite's length. Within a kind, the
failed suites come first, and then those that were unseen for longest.

A pytest suite runs in turns, and the ledger has each of its tests that ended. So a file may be of any length, and only
a single test has to fit into the watchdog's time. A long file lets the rest of its kind go first, and the next soak
continues it.
"""

import os
import time
from collections import defaultdict
from pathlib import Path
from typing import Optional

from .catalog import SEED, SOAK_SHARES, SWITCHES
from .ledger import Attempt, Entry, Ledger, Progress
from .load import Load
from .results import Result, count_pytest, early_findings, reports_beside, sanitizer_reports
from .run import Run
from .suite import GRACE, INTERRUPTED, TOP, Suite

KEPT = TOP / "build" / "soak"
TURN = 120  # seconds after which pytest begins no further test
LONG = 300  # seconds in one soak, after which a file waits for the rest of its kind
HALF_OF_PLACES = 120 * 60  # seconds of a soak, after which half of the files of `places` should have ended
RESERVE = GRACE + 15  # seconds at the end of the budget, in which the suites that it cuts clean up
SEED_VARIABLES = ("DQLITEFS_SEED", "WREP_TEST_SEED")
SEEDED = ("sim", "torture", "tools")  # the kinds whose findings each belong to one seed


def journal_of(suite: Suite) -> Path:
    return suite.log.with_suffix(".journal")


def read_journal(suite: Suite) -> dict[str, list[str]]:
    """The tests of its last turn by outcome, as pytest_main.py has noted them."""
    tests = defaultdict(list)
    for line in journal_of(suite).read_text().splitlines() if suite.count is count_pytest else ():
        outcome, _, name = line.partition(" ")
        tests[outcome].append(name)
    return tests


def keep_log(suite: Suite, folder: Path) -> str:
    """Copies its output there, because the next run overwrites the original. Returns a line that names the copy."""
    folder.mkdir(exist_ok=True)
    copy = folder / f"{time.strftime('%Y%m%d-%H%M%S')}-{suite.name.replace('/', '-')}.log"
    copy.write_bytes(b"".join(file.read_bytes() for file in (suite.log, *reports_beside(suite.log))))
    return f"the output is kept in {copy.relative_to(TOP)}"


class Soak(Run):
    def __init__(self, suites: list[Suite], jobs: int, ledger: Ledger, name: str, minutes: float) -> None:
        """Continues the ledger's soak of this name, if there is one."""
        super().__init__(suites, jobs)
        self.ledger, self.name, self.budget = ledger, name, 60 * minutes
        self.progress = ledger.soaks[name]
        self.broken, self.total = self.progress.findings, Result(**self.progress.total)
        self.origin = time.monotonic() - self.progress.spent - int(os.getenv("DQLITEFS_SETUP_SECONDS", 0))
        self.load = Load()
        self.commands = {suite: suite.command for suite in suites}
        self.suites = [suite for suite in suites if not suite.is_step]
        self.suites.sort(key=lambda suite: (not self.entry(suite).has_failed, self.entry(suite).seen_at))
        attempts = self.progress.attempts
        self.attempts = {suite: attempts.setdefault(suite.name, Attempt()) for suite in self.suites}
        kinds = dict.fromkeys(suite.kind for suite in suites if not suite.is_step)
        self.kinds = {kind: [self.attempts[suite] for suite in self.suites if suite.kind == kind] for kind in kinds}
        self.unbuilt: set[Suite] = set()  # the steps that failed in this run

    def entry(self, suite: Suite) -> Entry:
        """A run with other switches has results of its own."""
        switches = [f"{name}={value}" for name in SWITCHES.values() if (value := os.getenv(name))]
        return self.ledger.entries[" ".join([suite.name, *switches])]

    def seconds_left(self) -> float:
        return self.budget - RESERVE - (time.monotonic() - self.origin)

    def save(self) -> None:
        self.progress.spent = time.monotonic() - self.origin
        self.progress.total = {word: getattr(self.total, word) for word in ("passed", "failed", "skipped")}
        self.ledger.save()

    def estimate(self, suite: Suite) -> float:
        return self.entry(suite).seconds or suite.guess

    def cost(self, suite: Suite, seconds: float) -> float:
        """The seconds of the whole machine that the suite occupies in this time."""
        return seconds * min(1, suite.slots / self.jobs)

    def fits(self, suite: Suite, seconds: float) -> bool:
        """Whether to begin the suite with that much time left. A cut wastes all its work, unless pytest does it."""
        return seconds >= (TURN / 4 if suite.count is count_pytest else 1.5 * self.estimate(suite))

    def is_covered(self, kind: str) -> bool:
        return any(attempt.has_ended and attempt.passed + attempt.failed for attempt in self.kinds[kind])

    def ended(self, kind: str) -> int:
        return sum(attempt.has_ended for attempt in self.kinds[kind])

    def is_urgent(self, kind: str, used: float, ended: int, seconds_left: float) -> bool:
        """Whether the kind goes before its turn, with `used` seconds of the machine and `ended` suites."""
        share = self.budget * SOAK_SHARES[kind] / sum(SOAK_SHARES[each] for each in self.kinds)
        if kind == "places":  # they are what users run, so they may take up to three shares to keep their pace
            due = len(self.kinds[kind]) / 2 * min(1, (self.budget - seconds_left) / HALF_OF_PLACES)
            return ended < due and used < 3 * share
        return kind == "alone" and used < share  # in a row, because emptying the machine takes minutes

    def rank(self, kind: str) -> tuple[bool, bool, bool, float]:
        """The lowest one is next. Kinds that would otherwise be missing go early, and the last criterion is the used
        part of the share."""
        running = [self.cost(suite, min(self.estimate(suite), TURN)) for suite in self.running if suite.kind == kind]
        used = sum(running) + sum(attempt.cost for attempt in self.kinds[kind])
        can_wait = not self.is_urgent(kind, used, self.ended(kind), self.seconds_left())
        return can_wait or kind != "alone", bool(running) or self.is_covered(kind), can_wait, used / SOAK_SHARES[kind]

    def lateness(self, suite: Suite) -> float:
        """Orders the suites of a kind. The repeat of an earlier failure keeps its place, because it has to end."""
        attempt = self.attempts[suite]
        return 0 if self.entry(suite).has_failed and not attempt.failed else attempt.seconds // LONG

    def arrange(self) -> None:
        steps = [suite for suite in self.waiting if suite.is_step]
        self.waiting = steps + [suite for suite in self.suites if not self.attempts[suite].has_ended]
        print(f"{max(0, self.budget - self.progress.spent) / 60:.1f} of {self.budget / 60:g} minutes are left")

    def head(self, kind: str, waiting: list[Suite], seconds: float) -> Optional[Suite]:
        """The kind's next suite. One whose build still runs lets the others go first. None runs after its build has
        failed, which leaves an old program."""
        unready = self.unbuilt.union(self.running)
        suites = (suite for suite in waiting if suite.kind == kind and unready.isdisjoint(suite.needs))
        return next((suite for suite in sorted(suites, key=self.lateness) if self.fits(suite, seconds)), None)

    def next(self) -> Optional[Suite]:
        """A suite, or a step that it needs. Several busy suites on one core would miss their time limits."""
        if not self.load.has_room() and len(self.running) >= len(self.load.processors):
            return None
        for kind in sorted(self.kinds, key=self.rank):
            if suite := self.head(kind, self.waiting, self.seconds_left()):
                suite = next((need for need in suite.needs if not need.ended), suite)
                return suite if self.has_slots(suite) else None
        return None

    def start(self, suite: Suite, scratch: Path) -> None:
        """Gives the suite its seeds, and tells it which tests to leave out."""
        if not suite.is_step:
            entry = self.entry(suite)
            entry.seed = entry.seed or self.ledger.take_seeds(suite.seeds)
            words = [entry.seed if word == SEED else word for word in self.commands[suite]]
            suite.env = {name: str(entry.seed) if value == SEED else value for name, value in suite.env.items()}
            if suite.env.get("DQLITEFS_SOAK") == "1":
                suite.env = suite.env | {name: os.getenv(name) or str(entry.seed) for name in SEED_VARIABLES}
            if suite.count is count_pytest:
                suite.log.parent.mkdir(parents=True, exist_ok=True)
                journal_of(suite).write_text("")
                words += [f"--journal={journal_of(suite)}", f"--turn={TURN}"]
                words += [f"--without={name}" for name in self.attempts[suite].tests]
            suite.command = words
        self.save()
        super().start(suite, scratch)

    def finish(self, suite: Suite, result: Optional[Result], problem: str) -> None:
        tests = read_journal(suite)
        findings = early_findings(suite.log) if suite.late else []
        is_cut = problem == INTERRUPTED and not findings and not sanitizer_reports(suite.log)
        if is_cut:
            result = Result(len(tests["passed"]), len(tests["failed"]), len(tests["skipped"]), tests["failed"])
            problem, tests["interrupted"] = "", []
        elif result and suite.late:
            result.passed = len(tests["passed"])  # pytest's report counts the interrupted test too
            result.reasons += [line for line in findings if line not in result.reasons]
            if suite.is_overdue:
                result.reasons += [f"{name} hangs, or needs to be divided" for name in tests["interrupted"]]
        if result:
            self.tell(suite, result, problem, "cut" if is_cut else "part" if tests["postponed"] else "")
        if result and result.failed:
            self.broken[-1][1].insert(0, keep_log(suite, KEPT))
            self.unbuilt |= {suite} if suite.is_step else set()
        if suite.count is count_pytest or not (suite.is_step or is_cut):  # another suite starts again after a cut
            self.attempts[suite].tests += tests["passed"] + tests["failed"] + tests["skipped"] + tests["interrupted"]
            self.record(suite, result or Result(), bool(problem), not is_cut and not tests["postponed"])
        if tests["postponed"]:
            self.waiting.insert(0, suite)
        self.save()

    def record(self, suite: Suite, result: Result, has_problem: bool, has_ended: bool) -> None:
        attempt, entry = self.attempts[suite], self.entry(suite)
        attempt.has_ended = has_ended
        attempt.passed += result.passed
        attempt.failed += result.failed
        attempt.skipped += result.skipped
        attempt.seconds += suite.took()
        if not entry.has_failed:  # a repeat has no new seeds, and takes no time from the rotation of its kind
            attempt.cost += max(self.cost(suite, suite.took()), suite.worked / len(self.load.processors))
            if suite.kind in SEEDED and SEED in self.commands[suite]:
                # A problem, such as a sanitizer's report, has counted its seed's failure a second time.
                attempt.failed_seeds = min(suite.seeds, max(result.failed - has_problem, has_problem))
                attempt.new_seeds = min(suite.seeds, result.passed + attempt.failed_seeds)
        entry.has_failed = bool(attempt.failed) or (entry.has_failed and not has_ended)
        if has_ended:
            entry.seen_at, entry.seconds = time.time(), attempt.seconds
            entry.seed = entry.seed if entry.has_failed else None

    def wait(self) -> None:
        super().wait()
        if time.monotonic() - self.origin > self.progress.spent + 30:  # the runner may be killed
            self.save()
        for suite in self.running if self.seconds_left() <= 0 else ():
            if not suite.late:
                suite.interrupt()

    def plan(self) -> list[str]:
        """The suites that would run if each took what it last took, or its guess, and the builds took no time."""
        self.ledger.save()  # the order of the unseen suites
        self.arrange()
        used = {kind: sum(attempt.cost for attempt in attempts) for kind, attempts in self.kinds.items()}
        ended = {kind: self.ended(kind) for kind in used}
        seconds, lines = self.seconds_left(), []
        while heads := [suite for kind in used if (suite := self.head(kind, self.waiting, seconds))]:
            urgent = [each for each in heads if self.is_urgent(each.kind, used[each.kind], ended[each.kind], seconds)]
            suite = min(urgent or heads, key=lambda suite: used[suite.kind] / SOAK_SHARES[suite.kind])
            self.waiting.remove(suite)
            is_long = suite.count is count_pytest and self.entry(suite).seconds > LONG + TURN
            is_part = is_long and not self.entry(suite).has_failed and self.head(suite.kind, self.waiting, seconds)
            length = LONG + TURN if is_part else self.estimate(suite)
            ended[suite.kind] += not is_part
            used[suite.kind] += self.cost(suite, length)
            seconds -= self.cost(suite, length)
            lines += [f"plan {suite.name:<50} about {length:.0f} s{', for a part' if is_part else ''}"]
        return [*lines, *self.left_for_later(self.waiting)]

    def left_for_later(self, left: list[Suite]) -> list[str]:
        names = {kind: [suite.name for suite in left if suite.kind == kind] for kind in self.kinds}
        return [f"left for later, {len(some)} of --{kind}: {' '.join(some)}" for kind, some in names.items() if some]

    def close(self, wants_all: bool) -> tuple[list[str], bool]:
        """Ends the soak, unless it was interrupted. Returns its summary, and whether it ran all that it had to:
        a whole suite of each kind, each suite that had failed before, and with `wants_all` every suite."""
        left = [suite for suite in self.suites if not self.attempts[suite].has_ended]
        lines = self.left_for_later(left)
        if skipping := [suite.name for suite in self.suites if self.attempts[suite].skipped]:
            lines += [f"with skipped tests: {' '.join(skipping)}"]
        for kind in (kind for kind in SEEDED if kind in self.kinds):
            new = sum(attempt.new_seeds for attempt in self.kinds[kind])
            failed = sum(attempt.failed_seeds for attempt in self.kinds[kind])
            lines += [f"new seeds of {kind}: {new} ran, {failed} gave a finding"]
        if failed_suites := [f"--suite={suite.name}" for suite in self.suites if self.attempts[suite].failed]:
            lines += [f"repeat the failed suites with --soak {' '.join(failed_suites)}"]
        missing = [f"--{kind}" for kind in self.kinds if not self.is_covered(kind)] if self.kinds else ["any suite"]
        missing += [suite.name for suite in left if wants_all or self.entry(suite).has_failed]
        self.save()
        if self.interrupted:
            verdict = "was interrupted" + (": the same command continues it" if self.ledger.path else "")
        else:
            verdict = "has findings" if self.total.failed else "is incomplete" if missing else "found nothing"
            lines += [f"had to run, and did not: {' '.join(missing)}"] * bool(missing)
            # The next soak continues a file that was cut. Else the end of a long one might never run.
            cut = [suite for suite in left if not self.entry(suite).has_failed and not wants_all]
            rest = {suite.name: Attempt(tests) for suite in cut if (tests := self.attempts[suite].tests)}
            self.ledger.soaks[self.name] = Progress(attempts=rest)
            self.ledger.save()
        ran = f"{len(self.suites) - len(left)} of {len(self.suites)} suites in {self.progress.spent / 60:.0f} minutes"
        return [*lines, f"after {ran}, the soak {verdict}"], not missing
