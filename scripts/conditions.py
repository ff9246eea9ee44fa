#!/usr/bin/env python3
"""Writes docs/reference/conditions.md from fusefs/conditions/table.c. With --print, it prints the page instead."""

import re
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parents[1]
STRING = r'"(?:[^"\\]|\\.)*"'
CHECKS = {"FSD_CHECK_CLUSTER": "--check=cluster", "FSD_CHECK_APPLICATION": "--check=application"}
EFFECTS = {
    "FSD_DISABLES_NODE": "That node is not ready to take over.",
    "FSD_BLOCKS_FAILOVER": "No failover is ready.",
}
HEAD = """# Conditions

<!-- scripts/conditions.py generates this page from fusefs/conditions/table.c. -->

A condition is a problem that `dqlitefs status`, the status page and the metrics report under a stable name. Each
warning and each critical condition fails the [strict check](../monitoring.md#health-checks). A notice fails no check:
only `status` and the status page of that node list it. `status`, the status page and notifications print each
condition with its remedy, fitted to the way that the node was started. [Messages](messages.md) has more help for the
harder cases.
"""


def rows() -> list[dict[str, str]]:
    """The fields of each row, in the table's order."""
    found: list[dict[str, str]] = []
    source = (TOP / "fusefs/conditions/table.c").read_text()
    for field, value in re.findall(rf"\.(\w+) =\s+((?:{STRING}\s*)+|\w+)", source):
        if field == "name":
            found.append({})
        text = "".join(part[1:-1] for part in re.findall(STRING, value))
        found[-1][field] = re.sub(r"\\(.)", r"\1", text) or value
    return found


def sentence(clause: str) -> str:
    marked = re.sub(r"(?<!\w)'([^']+)'(?!\w)|(--[\w=-]+)", lambda match: f"`{match[1] or match[2]}`", clause)
    return f"{marked[0].upper()}{marked[1:]}."


def section(row: dict[str, str], codes: dict[str, str]) -> str:
    facts = [f"**{row['severity'].removeprefix('FSD_').title()}.**", sentence(row["summary"])]
    if "find" not in row:
        facts.append("Only a [notification](../monitoring.md#notifications) reports it.")
    if row.get("effect") in EFFECTS:
        facts.append(EFFECTS[row["effect"]])
    if "code" in row:
        facts.append(f"`{CHECKS.get(row.get('check', ''), '--check')}` exits with {codes[row['code']]}.")
    return f"\n## {row['name']}\n\n{' '.join(facts)}\n"


def page() -> str:
    codes = dict(re.findall(r"(FSD_\w+) = (\d+)", (TOP / "fusefs/include/conditions/conditions.h").read_text()))
    return HEAD + "".join(section(row, codes) for row in sorted(rows(), key=lambda row: row["name"]))


if __name__ == "__main__":
    if sys.argv[1:] == ["--print"]:
        print(page(), end="")
    elif sys.argv[1:]:
        sys.exit(__doc__)
    else:
        (TOP / "docs/reference/conditions.md").write_text(page())
