"""Answers whether this commit may be released. Run it as root, on a machine with nothing else to do.

It runs the suites of .ci/release.list, and prints a line for each claim. A claim fails unless each of its suites has
run to its end, and has passed without skipping a test. It takes at most 90 minutes, builds included.

The whole check needs a tree that equals its commit. On the same commit, it continues after an interruption, and
repeats only the suites that were skipped or cut. A check of some claims takes any tree, and counts for no release.

The line of a suite ends with the time that it took, and with its processor time ("works").

Exit status: 0 every claim holds, 1 one does not or nothing was run, 2 wrong usage, 130 interrupted.
"""

import argparse
import fcntl
import os
import subprocess
import sys
import time

from runner import claims
from runner.catalog import SWITCHES
from runner.quick import StaleEntry
from runner.release import KEPT, Record, Refused, Release, clean_commit, git
from runner.run import DELAY_VARIABLES, JOBS
from runner.scratch import Scratch, why_nothing_mounts
from runner.soak import SEED_VARIABLES
from runner.suite import TOP

# These choose another program, other options, old seeds or fewer tests.
CHANGING = ["DQLITEFS", "DQLITEFS_CUT", "DQLITEFS_RECORDING", "PYTEST_ADDOPTS"]
CHANGING += [*SWITCHES.values(), *SEED_VARIABLES, *DELAY_VARIABLES]
INTERRUPTED = 130


def parse_options(listed: list[claims.Claim]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog=".ci/release",
        description=__doc__,
        epilog="claims:\n" + "\n".join(f"  {claim.name:<15} {claim.text}" for claim in listed),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("claims", nargs="*", metavar="CLAIM", help="check only these")
    parser.add_argument("--restart", action="store_true", help="forget the results of this commit")
    parser.add_argument("-j", type=int, default=JOBS, metavar="N", help="as for scripts/test")
    options = parser.parse_intermixed_args()
    names = [claim.name for claim in listed]
    if unknown := [name for name in options.claims if name not in names]:
        parser.error(f"there is no claim {unknown[0]!r}: choose from {', '.join(names)}")
    if options.claims and options.restart:
        parser.error("a check of some claims keeps no results: give no --restart")
    if options.j < 1:
        parser.error("-j wants a number of suites, 1 or more")
    return options


def lock() -> None:
    """Until this process ends. Two checks would write the same logs. Raises Refused."""
    KEPT.mkdir(parents=True, exist_ok=True)
    try:
        fcntl.flock(os.open(KEPT / "lock", os.O_CREAT | os.O_WRONLY, 0o644), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise Refused("another .ci/release runs in this tree: wait for it, or interrupt it") from None


def record_of_whole_check(restart: bool) -> Record:
    """Raises Refused."""
    if variables := list(filter(os.getenv, CHANGING)):
        raise Refused(f"{variables[0]} changes what the suites test: unset it")
    commit = clean_commit()
    if git("rev-parse", "--is-shallow-repository") == "true":
        raise Refused("the upgrade tests build earlier releases, which this clone lacks: run 'git fetch --unshallow'")
    record = Record(commit) if restart else Record.of(commit)
    record.save()
    kept = len(record.passed) + len(record.failed)
    print(f"release: commit {commit[:12]}" + (f"; {kept} suites have a result" if kept else ""), flush=True)
    return record


def prepare() -> Release:
    """Raises Refused, StaleEntry and OSError."""
    begun, listed = time.monotonic(), claims.read()
    options = parse_options(listed)
    if os.geteuid():
        raise Refused("the suites mount, and boot machines: run it as root")
    if not os.path.isdir(os.getenv("DQLITEFS_TMP") or "/"):
        raise Refused("DQLITEFS_TMP names no directory: create that, or unset the variable")
    lock()
    record = Record() if options.claims else record_of_whole_check(options.restart)
    if subprocess.run([TOP / "scripts/setup", "--for-soak"]).returncode:
        raise Refused("scripts/setup failed")
    if hindrance := why_nothing_mounts():
        raise Refused(hindrance)
    chosen = [claim for claim in listed if claim.name in options.claims] or listed
    return Release(chosen, options.j, record, begun)


def main() -> int:
    try:
        run = prepare()
    except (Refused, StaleEntry, OSError) as error:
        print(f"release: nothing was run: {error}\n0 passed, 1 failed")
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    scratch = Scratch(soak=True)
    try:
        run.all(scratch.path)
    finally:
        scratch.remove()
    lines, holds = run.close()
    run.print_totals(time.monotonic() - run.begun, lines)
    return 0 if holds else INTERRUPTED if run.interrupted else 1


sys.exit(main())
