"""Reads .ci/release.list, and turns its lines into suites. The list's first lines describe its format."""

import argparse
import re
from typing import NamedTuple

from .catalog import Catalog
from .quick import StaleEntry
from .suite import TOP, Suite

LIST = ".ci/release.list"
SCRIPT_KINDS = ["sim", "torture", "sweep", "tools", "compat"]
TEST_LIMIT = 900  # seconds, as in --all
TEST_LINE = re.compile(r"(?P<file>tests/(?P<kind>cluster|places)/[\w/]+\.py)(?P<test>::(?P<function>\w+)(\[.+\])?)?")


class Claim(NamedTuple):
    name: str
    text: str
    suites: list[Suite]  # a suite may belong to several claims


class Reader:
    def __init__(self) -> None:
        self.catalog = Catalog(argparse.Namespace(soak=True, rest=False, coverage=False, k=None))
        # By their line in the list. The soak's files of pytest are left out, because they need its turns.
        self.suites = {suite.name: suite for suite in self.catalog.suites(SCRIPT_KINDS) if not suite.is_step}
        self.suites.pop("simulator/plants")

    def test_suite(self, line: str) -> Suite:
        """Raises LookupError. pytest_main.py checks the name of a variant, when the suite runs."""
        match = TEST_LINE.fullmatch(line)
        if not match or not (source := TOP / match["file"]).exists():
            raise LookupError("names no suite, and no file of tests/cluster or tests/places")
        if match["test"] and f"def {match['function']}(" not in source.read_text():
            raise LookupError("names no test of that file")
        name = re.sub(r"[^\w/-]+", "-", f"release/{source.stem}{match['test'] or ''}").rstrip("-")
        suite = self.catalog.pytest(name, [source], *([f"--only={line}"] if match["test"] else []))
        suite.seconds, suite.env["DQLITEFS_SOAK"] = TEST_LIMIT, "1" if match["test"] else "0"
        suite.slots = self.catalog.slots_of(source)
        suite.needs = self.catalog.mounting_needs() if match["kind"] == "cluster" else []
        return suite

    def suite(self, line: str) -> Suite:
        if line not in self.suites:
            self.suites[line] = self.test_suite(line)
        return self.suites[line]

    def read(self) -> list[Claim]:
        claims: list[Claim] = []
        steps: list[Suite] = []  # of the last claim
        for number, line in enumerate((TOP / LIST).read_text().splitlines(), 1):
            entry = line.strip()
            try:
                if not entry or entry.startswith("#"):
                    continue
                if heading := re.fullmatch(r"([\w-]+): (.+)", line):
                    claims.append(Claim(heading[1], heading[2], []))
                    steps = []
                elif not claims:
                    raise LookupError("belongs to no claim")
                elif entry.startswith("prepare "):
                    steps.append(self.catalog.preparation(entry.removeprefix("prepare ")))
                else:
                    suite = self.suite(entry)
                    suite.needs = [*suite.needs, *steps]
                    claims[-1].suites.append(suite)
            except LookupError as error:
                raise StaleEntry(f"line {number} of {LIST} {error}: {entry}") from None
        return claims


def read() -> list[Claim]:
    """At least one claim, each with at least one suite. Raises StaleEntry."""
    claims = Reader().read()
    if empty := [claim.name for claim in claims if not claim.suites] if claims else ["any claim"]:
        raise StaleEntry(f"{LIST} has no suite for {', '.join(empty)}")
    return claims
