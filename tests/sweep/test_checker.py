"""The sweep's checker reports each wrong result, and accepts the right ones."""

from sqlite3 import SQLITE_BUSY, SQLITE_IOERR
from types import SimpleNamespace

import pytest
from application import Run
from checker import check
from modes import CONTENTS, INTEGRITY, READ, Mode

THERE, ABSENT = (["victim"], ["victim"]), ([], [])


def inspected(tables, integrity="ok"):
    return Run(rows={INTEGRITY: [integrity], READ: ["0"], **dict(zip(CONTENTS, tables))}, has_ended=True)


def findings(code, first, second=None, away=None, is_healthy=False):
    victim = Run(["COMMIT"], code=code, error="an error" * bool(code), failed_step="COMMIT" * bool(code))
    victim.has_ended = True
    inspections = {
        "a.db": {"home": inspected(first), "away": away or inspected(first)},
        "b.db": {"home": inspected(second or first)},
    }
    case = SimpleNamespace(transactions={"victim": victim}, chores={}, inspections=inspections, was_killed=False)
    case.mode = Mode(("DELETE", "DELETE"))
    return check(case, SimpleNamespace(is_healthy=is_healthy), SimpleNamespace(namespace="inside", writers="all"))


@pytest.mark.parametrize("result", [(0, THERE), (SQLITE_BUSY, ABSENT), (SQLITE_IOERR, THERE), (SQLITE_IOERR, ABSENT)])
def test_right_result(result):
    assert findings(*result) == []


@pytest.mark.parametrize(
    "result, finding",
    [
        ((0, ABSENT), "acknowledged, and is lost"),
        ((SQLITE_BUSY, THERE), "refused, and is there"),
        ((SQLITE_IOERR, (["victim"], [])), "part of a transaction"),
        ((SQLITE_IOERR, THERE, ABSENT), "only one of two databases"),
        ((0, (["victim"] * 2,) * 2), "committed twice"),
        ((0, THERE, None, inspected(ABSENT)), "differs between home and away"),
        ((0, THERE, None, inspected(THERE, "page 2 is never used")), "not sound on away"),
        ((SQLITE_IOERR, ABSENT, None, None, True), "on a healthy cluster"),
    ],
)
def test_wrong_result(result, finding):
    assert finding in findings(*result)[0]
