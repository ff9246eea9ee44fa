"""Reads tests/quick.list, which defines the quick tier."""

import re
from pathlib import Path
from typing import Collection, NamedTuple

from .suite import TOP

LIST = "tests/quick.list"
LEFT_OUT = """\
This was the quick tier. It left out most tests on real mounts, the sanitizers, the fuzzers, containers and systemd.
  ./scripts/test --all     runs those too, in about 30 minutes; it installs clang and a browser
  ./scripts/test --soak    runs long variants and new seeds, for 150 minutes; it can be interrupted and continued"""


class StaleEntry(Exception):
    """The message names the line."""


class QuickList(NamedTuple):
    units: list[str]  # names of programs
    simulators: list[str]  # names of suites
    tests: dict[Path, list[str]]  # for each file of cluster tests, its lines. pytest_main.py checks their names.


def read(simulators: Collection[str]) -> QuickList:
    """`simulators` has the names that may follow "simulator/". Raises StaleEntry."""
    chosen = QuickList([], [], {})
    for number, line in enumerate((TOP / LIST).read_text().splitlines(), 1):
        source = TOP / line.partition("::")[0]
        if re.fullmatch(r"tests/unit/test_\w+\.c", line) and source.exists():
            chosen.units.append(source.stem)
        elif re.fullmatch(r"tests/cluster/\w+/test_\w+\.py::.+", line) and source.exists():
            chosen.tests.setdefault(source, []).append(line)
        elif line in (f"simulator/{name}" for name in simulators):
            chosen.simulators.append(line)
        elif line and not line.startswith("#"):
            raise StaleEntry(f"line {number} of {LIST} names no unit test, simulator or cluster test: {line}")
    return chosen
