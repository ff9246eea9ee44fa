"""A run in which every suite has to pass, on one commit.

The record keeps each suite that has passed or failed, so a continued check runs only those that were skipped, cut or
not begun. A failure stays for as long as the record does: a second attempt would only show that a test needs luck.
"""

import json
import os
import random
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Optional

from .catalog import SEED
from .claims import Claim
from .results import Result, count_pytest, early_findings, sanitizer_reports
from .run import Run
from .soak import RESERVE, journal_of, keep_log, read_journal
from .suite import INTERRUPTED, TOP, Suite

KEPT = TOP / "build" / "release"
RECORD = KEPT / "record.json"
BUDGET = 90 * 60  # seconds for one run, with the builds
PROGRESS_EVERY = 5  # suites


class Refused(Exception):
    """The message names the cause and the remedy."""


def git(*words: str) -> str:
    """Raises Refused."""
    # The tree may belong to another user than the one who runs the tests.
    command = ["git", "-c", "safe.directory=*", "--no-optional-locks", f"--git-dir={TOP / '.git'}", *words]
    result = subprocess.run(command, cwd=TOP, capture_output=True, text=True, start_new_session=True)
    if result.returncode:
        raise Refused(f"a release is checked in a git clone: {result.stderr.strip()}")
    return result.stdout.strip()


def clean_commit() -> str:
    """The commit that the tree equals. Raises Refused."""
    if changes := git("status", "--porcelain", "--untracked-files=normal"):
        raise Refused(f"the tree differs from its commit ({changes.splitlines()[0]}): commit or remove the changes")
    return git("rev-parse", "HEAD")


@dataclass
class Record:
    commit: str = ""  # empty in a check of some claims, which is never stored
    seed: int = field(default_factory=lambda: random.randrange(2**32, 2**33))  # the first one of the check
    seconds: float = 0  # of all runs
    passed: dict[str, int] = field(default_factory=dict)  # the number of tests, by suite
    failed: dict[str, list[str]] = field(default_factory=dict)  # the reasons, by suite

    @classmethod
    def of(cls, commit: str) -> "Record":
        """The stored record if it is of this commit, or else a new one. Raises Refused."""
        try:
            kept = cls(**json.loads(RECORD.read_text())) if RECORD.exists() else cls()
        except (ValueError, TypeError) as error:
            raise Refused(f"{RECORD} is damaged ({error}): begin again with --restart") from error
        return kept if kept.commit == commit else cls(commit)

    def save(self) -> None:
        if self.commit:
            with open(f"{RECORD}.new", "w") as new:
                json.dump(vars(self), new, indent=1)
                new.flush()
                os.fsync(new.fileno())
            os.replace(new.name, RECORD)


class Release(Run):
    def __init__(self, claims: list[Claim], jobs: int, record: Record, begun: float) -> None:
        """`begun` is the time.monotonic() at which the budget began."""
        suites = list(dict.fromkeys(suite for claim in claims for suite in claim.suites))
        seed = record.seed
        for suite in suites:
            suite.command = [seed if word == SEED else word for word in suite.command]
            seed += suite.seeds
        suites = [suite for suite in suites if suite.name not in record.passed and suite.name not in record.failed]
        super().__init__([*dict.fromkeys(need for suite in suites for need in suite.needs), *suites], jobs)
        self.claims, self.record, self.begun, self.earlier_seconds = claims, record, begun, record.seconds
        self.total = Result(sum(record.passed.values()), len(record.failed))
        self.broken = list(record.failed.items())
        self.unproven: dict[Suite, str] = {}  # why a suite or a step of this run has no place in the record
        self.stop_reason = ""  # why the check has ended its own run

    def save(self) -> None:
        self.record.seconds = self.earlier_seconds + time.monotonic() - self.begun
        self.record.save()

    def stop(self, reason: str) -> None:
        self.stop_reason, self.waiting = reason, []
        for suite in self.running:
            if not suite.late:
                suite.interrupt()

    def is_tree_unchanged(self) -> bool:
        """Stops the run if it is not."""
        try:
            if self.record.commit and clean_commit() != self.record.commit:
                raise Refused("another commit was checked out")
        except Refused as error:
            self.stop(f"the tree has changed during the check: {error}")
            return False
        return True

    def arrange(self) -> None:
        """Builds would starve the tests beside them. Simulators come next, so that a finding shows early.
        Wide suites go before narrow ones, so that the machine seldom has to empty."""
        self.waiting.sort(key=lambda suite: (not suite.is_step, suite.seeds == 1, -suite.slots))

    def start(self, suite: Suite, scratch: Path) -> None:
        if unmade := [need.name for need in suite.needs if need in self.unproven]:
            self.unproven[suite] = f"did not run without {unmade[0]}"
            return
        if suite.count is count_pytest:
            suite.log.parent.mkdir(parents=True, exist_ok=True)
            journal_of(suite).write_text("")
            suite.command = [*suite.command, f"--journal={journal_of(suite)}"]
        super().start(suite, scratch)

    def finish(self, suite: Suite, result: Optional[Result], problem: str) -> None:
        result = result or Result()
        findings = early_findings(suite.log) + read_journal(suite)["failed"] if suite.late else []
        is_cut = problem == INTERRUPTED and not findings and not sanitizer_reports(suite.log)
        if not self.is_tree_unchanged() or is_cut:
            self.unproven[suite] = "was cut"
            self.tell(suite, Result(), "", "cut")
            return
        if not (suite.is_step or result.passed or result.failed or result.skipped):
            result.failed, problem = 1, "ran no test"
        result.reasons += findings
        self.tell(suite, result, problem, "SKIP" if result.skipped else "")
        if result.failed:
            self.broken[-1][1][:0] = [keep_log(suite, KEPT), f"it ran {' '.join(map(str, suite.command))}"]
        if suite.is_step:
            self.unproven |= {suite: "failed"} if result.failed else {}
        elif result.failed:
            self.record.failed[suite.name] = self.broken[-1][1]
        elif result.skipped:
            self.unproven[suite] = "skipped a test"
        else:
            self.record.passed[suite.name] = result.passed
        self.save()
        if not suite.is_step and self.count % PROGRESS_EVERY == 0:
            print(f"release: {len(self.waiting)} suites wait to begin", flush=True)

    def wait(self) -> None:
        super().wait()
        if not self.stop_reason and (self.running or self.waiting) and time.monotonic() - self.begun > BUDGET - RESERVE:
            self.stop(f"the {BUDGET // 60} minutes are over")

    def shortfalls(self, claim: Claim) -> list[str]:
        """A phrase for each of its suites that has not passed."""
        return [
            f"{suite.name} {'failed' if suite.name in self.record.failed else self.unproven.get(suite, 'did not run')}"
            for suite in claim.suites
            if suite.name not in self.record.passed
        ]

    def close(self) -> tuple[list[str], bool]:
        """Returns a line for each claim and one with the answer, and whether every claim holds."""
        self.save()
        lines = []
        for claim in self.claims:
            shortfalls = self.shortfalls(claim)
            why = f" - {shortfalls[0]}" if shortfalls else ""
            more = f", and {len(shortfalls) - 1} more did not pass" if shortfalls[1:] else ""
            lines += [f"claim {'FAILS' if shortfalls else 'holds'}  {claim.name}: {claim.text}{why}{more}"]
        holds = not any(map(self.shortfalls, self.claims)) and self.is_tree_unchanged()
        lines += [self.stop_reason] * bool(self.stop_reason)
        return [*lines, f"after {self.record.seconds / 60:.0f} minutes, {self.answer(holds)}"], holds

    def answer(self, holds: bool) -> str:
        if not self.record.commit:
            return f"the named claims {'hold' if holds else 'do not all hold'}; only a whole check allows a release"
        commit = f"commit {self.record.commit[:12]}"
        if holds:
            return f"every claim holds: {commit} may be released"
        if self.record.failed:
            return f"{commit} must not be released; its failures stay until another commit or --restart"
        return f"{commit} must not be released yet; the same command continues the check"
