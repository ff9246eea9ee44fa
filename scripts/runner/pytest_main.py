"""pytest with the options that scripts/test needs to divide a file of tests.

They name a test exactly, as PATH::NAME[VARIANT] from the top of the tree. pytest's --deselect would match a prefix.
"""

import os
import sys
import time
from pathlib import Path
from typing import Any, Generator, Optional

import pytest


def name_of(item: pytest.Item) -> str:
    return f"{item.path.relative_to(item.config.invocation_params.dir)}::{item.nodeid.partition('::')[2]}"


class Division:
    def __init__(self) -> None:
        self.begun = time.monotonic()
        self.outcomes: set[str] = set()  # of the setup, the call and the teardown of the test that runs

    def pytest_addoption(self, parser: pytest.Parser) -> None:
        parser.addoption("--only", action="append", default=[], metavar="TEST", help="run this test, which must exist")
        parser.addoption("--without", action="append", default=[], metavar="TEST", help="leave this test out")
        parser.addoption("--journal", type=Path, help="append 'OUTCOME TEST' for each test")
        parser.addoption("--turn", type=float, metavar="S", help="postpone the tests that have not begun by then")

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, session: pytest.Session, items: list[pytest.Item]) -> None:
        self.option = session.config.option
        names = set(map(name_of, items))
        if not session.testsfailed and (stale := sorted(set(self.option.only) - names)):
            remedy = "correct tests/quick.list or .ci/release.list"
            raise pytest.UsageError(f"no such test, or it is marked soak; {remedy}: {' '.join(stale)}")
        chosen = set(self.option.only or names) - set(self.option.without)
        session.config.hook.pytest_deselected(items=[item for item in items if name_of(item) not in chosen])
        items[:] = [item for item in items if name_of(item) in chosen]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.outcomes.add(report.outcome)

    def note(self, outcome: str, item: pytest.Item) -> None:
        if self.option.journal:
            with open(self.option.journal, "a") as journal:
                print(outcome, name_of(item), file=journal)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: Optional[pytest.Item]) -> Generator[None, Any, None]:
        self.outcomes.clear()
        is_interrupted = (yield).excinfo
        if "failed" in self.outcomes:
            self.note("failed", item)
        elif is_interrupted:
            self.note("interrupted", item)
        else:
            self.note("skipped" if "skipped" in self.outcomes else "passed", item)
        if nextitem and self.option.turn is not None and time.monotonic() - self.begun >= self.option.turn:
            items = item.session.items  # pytest's loop ends with this list
            for later in items[items.index(nextitem) :]:
                self.note("postponed", later)
                items.remove(later)


if __name__ == "__main__":
    sys.path[0] = os.getcwd()  # as with `python3 -m pytest`
    sys.exit(pytest.main(plugins=[Division()]))
