"""Runs real tools on a local directory and on three nodes, and compares exit codes and trees.

Without --sample, it runs every combination of the chosen tools, names and contents. Each filter takes a list of
patterns, such as 'rsync*,tar'.
"""

import argparse
import fnmatch
import itertools
import random
import re
import sys

import batch
from harness import Workspace
from inputs import CONTENTS, NAMES
from tools import TOOLS

CASES_PER_CLUSTER = 240
FINDINGS_SHOWN = 4
ROLES = ("leader", "follower")  # of the writer's node
SETUPS = (("all", "leader"), ("all", "follower"), ("single", "leader"))


def chooser(table):
    def choose(text):
        chosen = []
        for pattern in text.split(","):
            if not (found := fnmatch.filter(table, pattern)):
                raise argparse.ArgumentTypeError(f"{pattern} matches none of {', '.join(table)}")
            chosen += found
        return list(dict.fromkeys(chosen))

    return choose


def parse():
    parser = argparse.ArgumentParser(prog="scripts/tools", description=__doc__)
    tables = {"mode": batch.MODES, "role": ROLES, "tool": TOOLS, "name": NAMES, "content": CONTENTS}
    for option, table in tables.items():
        parser.add_argument(f"--{option}", type=chooser(table), default="*", help=", ".join(table))
    parser.add_argument("--sample", type=int, metavar="N", help="at most N cases for each mode and role")
    parser.add_argument("--seed", type=int, default=1, help="decides the sample and the sizes")
    parser.add_argument("--verbose", action="store_true", help="print all differences, and the ends of the logs")
    options = parser.parse_args()
    if not any(mode in options.mode and role in options.role for mode, role in SETUPS):
        parser.error("in the mode single, only the leader writes")
    return options


def shuffled_forever(values, rng):
    while True:
        yield from rng.sample(values, len(values))


def plan(options):
    """Yields (mode, role, [(tool, name, content)]) for each cluster. A sample uses all values before it repeats."""
    axes = (options.tool, options.name, options.content)
    rng = random.Random(options.seed)
    drawn = zip(*(shuffled_forever(axis, rng) for axis in axes))
    for mode, role in SETUPS:
        if mode not in options.mode or role not in options.role:
            continue
        cases = sorted(set(itertools.islice(drawn, options.sample) if options.sample else itertools.product(*axes)))
        for start in range(0, len(cases), CASES_PER_CLUSTER):
            yield mode, role, cases[start : start + CASES_PER_CLUSTER]


def report(options, mode, role, case):
    filters = f"--tool {case.tool} --name {case.name} --content {case.content}"
    print(f"FAILED scripts/tools --seed {options.seed} --mode {mode} --role {role} {filters}")
    for finding, places in list(case.findings.items())[: None if options.verbose else FINDINGS_SHOWN]:
        print("   ", re.sub(r"(.)\1{30,}", r"\1\1\1...", finding), f"({', '.join(places)})")


def main():
    options = parse()
    sys.stdout.reconfigure(errors="backslashreplace", line_buffering=True)
    passed = failed = 0
    for mode, role, choices in plan(options):
        with Workspace() as workspace:
            cases = [batch.Case(workspace.base, options.seed, *choice) for choice in choices]
            has_ended = False
            try:
                batch.check(workspace, mode, role, cases)
                has_ended = True
            finally:
                wrong = [case for case in cases if case.findings]
                for case in wrong:
                    report(options, mode, role, case)
                if options.verbose or not has_ended:
                    print(*(tail for _, tail in workspace.log_tails()), sep="\n")
        passed, failed = passed + len(cases) - len(wrong), failed + len(wrong)
    print(f"{passed} passed, {failed} failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
