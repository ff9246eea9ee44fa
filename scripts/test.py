"""What scripts/test does after the setup: chooses the suites, runs them, and prints the totals."""

import argparse
import os
import shutil
import subprocess
import sys
import time
from fnmatch import fnmatchcase
from pathlib import Path

from runner import builds, coverage, quick
from runner.catalog import SOAK_SHARES, SUBJECTS, SWITCHES, Catalog
from runner.ledger import Ledger, Unreadable
from runner.run import DELAY_VARIABLES, JOBS, Run
from runner.scratch import Scratch, why_nothing_mounts
from runner.soak import KEPT, SEED_VARIABLES, Soak
from runner.suite import OUT, Suite

NOT_IN_ALL = ("lint", "address", "threads", "alone", "delays")
MOUNTING = ("cluster", "torture", "sweep", "tools", "compat", "places", "address", "threads")
KINDS = ("unit", "source", "lint", "sim", "fuzz", "alone", "delays", *MOUNTING)
COUNTED = ("unit", "sim", "cluster", "torture", "sweep", "tools", "compat")  # by --coverage
INCOMPLETE = 3  # the exit status of a soak that found nothing, but did not run all that it had to


class NoSuchSuite(Exception):
    """The message names the pattern."""


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/test", add_help=False, allow_abbrev=False)
    for flag in (*KINDS, "coverage", "plan", "restart"):
        parser.add_argument(f"--{flag}", action="store_true")
    tiers = parser.add_mutually_exclusive_group()
    for tier in ("all", "rest", "soak"):
        tiers.add_argument(f"--{tier}", action="store_true")
    parser.add_argument("--minutes", type=float, metavar="N")
    parser.add_argument("--suite", action="append", default=[], metavar="PATTERN")
    parser.add_argument("--results", type=Path, metavar="FILE")
    for switch in SWITCHES:
        parser.add_argument(f"--{switch.replace('_', '-')}", choices=["on", "off"])
    parser.add_argument("-j", type=int, default=JOBS, metavar="N")
    parser.add_argument("-k", metavar="EXPR")
    parser.add_argument("subjects", nargs="*", metavar="SUBJECT")
    options = parser.parse_intermixed_args()
    for subject in options.subjects:
        if subject not in SUBJECTS:
            parser.error(f"there is no subject {subject!r}: choose from {', '.join(SUBJECTS)}")
    if options.subjects and not options.address and not options.threads:
        options.cluster = True
    if options.j < 1:
        parser.error("-j wants a number of suites, 1 or more")
    for kind in KINDS:
        if options.coverage and getattr(options, kind) and kind not in COUNTED:
            parser.error(f"--coverage cannot count --{kind}")
        if options.soak and getattr(options, kind) and kind not in SOAK_SHARES:
            parser.error(f"--{kind} is no part of the soak: run it without --soak")
    for word in ("minutes", "plan", "restart", "suite", "results"):
        if getattr(options, word) and not options.soak:
            parser.error(f"--{word} belongs to the soak: add --soak")
    if options.minutes is not None and not options.minutes >= 2:
        parser.error("--minutes wants 2 or more: the last minute is for cleaning up")
    if options.plan and options.restart:
        parser.error("--plan changes nothing, and --restart discards a soak: give only one")
    if options.all and any(getattr(options, word) for word in (*KINDS, "k")):
        parser.error("--all takes no subject, kind or -k: each of those runs all its tests without it")
    if (options.alone or options.delays) and (options.k or options.rest or options.subjects):
        parser.error("--alone and --delays run the quick tier's list: give no subject, -k or --rest")
    options.quick = not any(getattr(options, word) for word in (*KINDS, "k", "coverage", "all", "rest", "soak"))
    return options


def chosen_kinds(options: argparse.Namespace) -> list[str]:
    if named := [kind for kind in (*KINDS, "quick") if getattr(options, kind)]:
        return named
    if options.k:
        return ["cluster"]
    if options.coverage:
        return list(COUNTED)
    return list(SOAK_SHARES) if options.soak else [kind for kind in KINDS if kind not in NOT_IN_ALL]


def soak_of(suites: list[Suite], options: argparse.Namespace) -> Soak:
    """Keeps no results of a part of a suite, of another program or of a given seed."""
    is_kept = not options.k and not any(map(os.getenv, ("DQLITEFS", *SEED_VARIABLES, *DELAY_VARIABLES)))
    ledger = Ledger((options.results or KEPT / "ledger.json") if is_kept else None)
    minutes = options.minutes or sum(SOAK_SHARES.values())
    switches = [os.getenv(variable, "") for variable in SWITCHES.values()]
    name = " ".join([f"{minutes:g}", *chosen_kinds(options), *sorted(options.subjects + options.suite), *switches])
    if options.restart:
        ledger.soaks.pop(name, None)
    for pattern in options.suite:
        if not any(fnmatchcase(suite.name, pattern) for suite in suites if not suite.is_step):
            raise NoSuchSuite(f"no suite matches {pattern!r}: --soak --plan lists them")
    patterns = options.suite or ["*"]
    suites = [suite for suite in suites if suite.is_step or any(fnmatchcase(suite.name, each) for each in patterns)]
    return Soak(suites, options.j, ledger, name, minutes)


def prepare(options: argparse.Namespace) -> Run:
    for switch, variable in SWITCHES.items():
        if wish := getattr(options, switch):
            os.environ[variable] = wish
    if options.coverage:
        os.environ["DQLITEFS"] = str(builds.COVERAGE.directory / "dqlitefs")
        coverage.begin()
    if not options.soak:
        shutil.rmtree(OUT, ignore_errors=True)
    OUT.mkdir(parents=True, exist_ok=True)
    kinds = chosen_kinds(options)
    mounting = [kind for kind in kinds if kind in (*MOUNTING, "fuzz", "quick", "alone", "delays")]
    hindrance = why_nothing_mounts() if mounting else ""
    options.can_mount = not hindrance
    suites = Catalog(options).suites([kind for kind in kinds if not hindrance or kind not in MOUNTING])
    run = soak_of(suites, options) if options.soak else Run(suites, options.j)
    if hindrance:
        run.missing(", ".join(mounting), hindrance)
    return run


def main() -> int:
    options = parse_options()
    try:
        run = prepare(options)
    except (quick.StaleEntry, Unreadable, NoSuchSuite, OSError) as error:
        print(f"test: nothing was run: {error}\n0 passed, 1 failed")
        return 1
    if isinstance(run, Soak) and options.plan:
        print(*run.plan(), sep="\n")
        return 0
    programs = [suite.command[0] for suite in run.waiting if isinstance(suite.command[0], Path)]
    scratch = Scratch(options.soak)
    begun = time.monotonic()
    try:
        run.all(scratch.path)
    finally:
        scratch.remove()
    if not (options.k or options.soak or options.coverage):
        run.keep_times()
    if (options.k or options.subjects) and not (run.count or run.broken or options.soak):
        run.missing("cluster", "no test matches")
    if options.coverage and not run.interrupted:
        try:
            coverage.report(programs)
        except (builds.CannotBuild, subprocess.CalledProcessError) as error:
            run.missing("coverage", str(error))
    notes, is_complete = [quick.LEFT_OUT] * options.quick, True
    if isinstance(run, Soak):
        notes, is_complete = run.close(wants_all=bool(options.suite))
    run.print_totals(time.monotonic() - begun, notes)
    return 130 if run.interrupted else 1 if run.total.failed else 0 if is_complete else INCOMPLETE


sys.exit(main())
