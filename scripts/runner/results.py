"""How many tests of a suite passed, by what it printed. There is one function for each form of output."""

import re
import xml.etree.ElementTree
from dataclasses import dataclass, field
from pathlib import Path
from typing import Callable, Optional

USAGE_ERROR = 4  # pytest's exit status when it refused its arguments
NO_TESTS = 5  # pytest's exit status when it ran none

# The lines with which suites report a finding before their end. A fuzzer ends at its first one.
EARLY_FINDINGS = (
    r"(FINDING|FAIL|FAILED) ",  # sweep and torture, compat, tools
    r"seed \d+(:| FAILED)",  # the simulators
    r"not ok\b(?!.*# *SKIP)",  # cmocka
    r"AssertionError: .* has crashed:",  # the harness, as it cleans up
)


@dataclass
class Result:
    passed: int = 0
    failed: int = 0
    skipped: int = 0
    reasons: list[str] = field(default_factory=list)  # a line for each failed test, where the output has one
    is_missing: bool = False  # the output has no result


# Gets the suite's log and its exit status. None means that the suite has no test in this run.
Counter = Callable[[Path, int], Optional[Result]]


def text_of(log: Path) -> str:
    return log.read_text(errors="backslashreplace")


def count_tap(log: Path, status: int) -> Result:
    """TAP, as cmocka writes it. A program that ends well short of its plan stopped half-way."""
    planned, result = 0, Result()
    for line in text_of(log).splitlines():
        if plan := re.match(r"1\.\.(\d+)", line):
            planned += int(plan[1])
        elif re.match(r"(not )?ok\b", line):
            if re.search(r"# *SKIP", line, re.I):
                result.skipped += 1
            elif line.startswith("ok"):
                result.passed += 1
            else:
                result.failed += 1
                result.reasons.append(line)
    missing = planned - result.passed - result.failed - result.skipped
    result.is_missing = not planned
    if status == 0 and missing > 0:
        result.failed += missing
    return result


def count_summary(log: Path, status: int) -> Result:
    """The last line that reads "N passed, N failed[, N skipped]"."""
    found = re.findall(r"^(\d+) passed, (\d+) failed(?:, (\d+) skipped)?", text_of(log), re.M)
    if not found:
        return Result(is_missing=True)
    passed, failed, skipped = (int(count or 0) for count in found[-1])
    return Result(passed, failed, skipped)


def count_pytest(log: Path, status: int) -> Optional[Result]:
    """pytest's own report in XML, beside the log. A file of which -k or the soak marker left nothing is no suite.
    A file that skipped itself as a whole has the same exit status, and is counted."""
    try:
        cases = xml.etree.ElementTree.parse(log.with_suffix(".xml")).getroot().iter("testcase")
    except (OSError, xml.etree.ElementTree.ParseError):
        return Result(is_missing=True)
    result = Result(reasons=re.findall(r"^ERROR: .*", text_of(log), re.M) if status == USAGE_ERROR else [])
    for case in cases:
        kinds = {child.tag for child in case}
        if kinds & {"failure", "error"}:
            result.failed += 1
            why = next(child for child in case if child.tag in ("failure", "error")).get("message", "")
            result.reasons.append(f"{case.get('name')}: {' '.join(why.split())}")
        elif "skipped" in kinds:
            result.skipped += 1
        else:
            result.passed += 1
    return None if status == NO_TESTS and not result.skipped else result


def count_fuzzer(log: Path, status: int) -> Result:
    """A run of libFuzzer is one test."""
    if status:
        return Result(failed=1, reasons=re.findall(r"^.*does not hold.*|Test unit written to .*", text_of(log), re.M))
    return Result(passed=1) if re.search(r"^Done \d+ runs", text_of(log), re.M) else Result(is_missing=True)


def count_status(log: Path, status: int) -> Result:
    """A step that other suites need. It counts only when it fails."""
    if not status:
        return Result()
    return Result(failed=1, reasons=re.findall(r"^.*\berror: .*", text_of(log), re.M))


def reports_beside(log: Path) -> list[Path]:
    """The files into which the sanitizers of a suite's daemons have written."""
    return sorted(log.parent.glob(f"{log.stem}.report.*"))


def sanitizer_reports(log: Path) -> list[str]:
    """One line for each different report."""
    texts = map(text_of, [log, *reports_beside(log)])
    return list(dict.fromkeys(line for text in texts for line in re.findall(r"^SUMMARY: \w+Sanitizer.*", text, re.M)))


def early_findings(log: Path) -> list[str]:
    """The lines with findings in the output of a suite that was ended before it could count them."""
    return [line for line in text_of(log).splitlines() if re.match("|".join(EARLY_FINDINGS), line)]
