"""Reads commands/cli/commands.txt, whose head describes the format."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

TOP = Path(__file__).resolve().parents[2]
TABLE = TOP / "commands" / "cli" / "commands.txt"
SUMMARY_MAX = 28  # two summaries share a line of 80 columns
CELLS = {"command": 2, "subcommand": 2, "option": 3}
CELLS |= dict.fromkeys(["task", "topic", "usage", "example", "brief"], 1)
OPTION_FORM = re.compile(r"(--[a-z][a-z-]+|-[a-z])(?:[ =](\S+)|\[=(\S+)\])?")


class Option(NamedTuple):
    flag: str  # with its dashes
    value: str  # as in the table; empty for a flag
    argument: str  # "no", "required" or "optional", as in getopt_long(3)
    repeats: bool  # every value counts


class Block(NamedTuple):
    """A piece of text. Only the kinds table, option and subcommand have more than one cell in a row."""

    kind: str  # paragraph, heading, code, table, option or subcommand
    rows: list[list[str]]


@dataclass
class Section:
    """A command, or a topic if it has no task."""

    title: str
    task: str = ""
    summary: str = ""
    usages: list[str] = field(default_factory=list)
    examples: list[str] = field(default_factory=list)
    subcommands: list[str] = field(default_factory=list)  # each with its arguments
    options: list[Option] = field(default_factory=list)
    brief: list[str] = field(default_factory=list)  # the options and subcommands that -h shows; empty: all
    blocks: list[Block] = field(default_factory=list)

    @property
    def name(self) -> str:
        return self.title.lower().replace(" ", "-")

    @property
    def long_names(self) -> list[str]:
        return [option.flag[2:] for option in self.options if option.flag.startswith("--")]


def add_row(section: Section, kind: str, cells: list[str], continues: bool) -> None:
    if not continues or not section.blocks or section.blocks[-1].kind != kind:
        section.blocks.append(Block(kind, []))
    section.blocks[-1].rows.append(cells)


def add_directive(section: Section, kind: str, cells: list[str]) -> None:
    if kind == "brief":
        section.brief = cells[0].split()
    elif kind == "option":
        form = OPTION_FORM.fullmatch(cells[0])
        if not form:
            raise ValueError(f"'{cells[0]}' is none of --flag, --name VALUE, --name=a|b, --name[=a|b]")
        argument = "required" if form[2] else "optional" if form[3] else "no"
        repeats = "may be repeated" in cells[2].lower()
        section.options.append(Option(form[1], form[2] or form[3] or "", argument, repeats))
        add_row(section, kind, cells, continues=True)
    elif kind == "subcommand":
        section.subcommands.append(cells[0])
        add_row(section, kind, [f"dqlitefs {section.name} {cells[0]}", cells[1]], continues=True)
    else:
        (section.usages if kind == "usage" else section.examples).append(f"dqlitefs {section.name} {cells[0]}")


def check(command: Section) -> None:
    names = command.long_names
    terms = [option.flag for option in command.options] + [form.split()[0] for form in command.subcommands]
    problems = [
        *([] if command.examples else ["it has no @example"]),
        *([] if command.usages or command.subcommands else ["it has no @usage and no @subcommand"]),
        *([] if len(command.summary) <= SUMMARY_MAX else [f"its summary is longer than {SUMMARY_MAX} characters"]),
        *(f"@brief names {term}, which it lacks" for term in command.brief if term not in terms),
        *(f"--{name} is listed twice" for name in names if names.count(name) > 1),
    ]
    if problems:
        raise ValueError(f"command {command.name}: {problems[0]}")


def parse(text: str) -> list[Section]:
    """The topics and commands in their order. Raises ValueError, which names the line or the command."""
    sections: list[Section] = []
    task, previous, in_code = "", "", False
    for number, line in enumerate(text.splitlines(), 1):
        if in_code or line.startswith("```"):
            add_row(sections[-1], "code", [line], continues=in_code)
            in_code = line != "```" or not in_code
        elif line.startswith("@"):
            kind, _, rest = line[1:].partition(" ")
            cells = rest.split(" | ")
            if len(cells) != CELLS.get(kind):
                raise ValueError(f"line {number}: @{kind} is unknown, or has the wrong number of ' | '")
            if kind == "task":
                task = rest
            elif kind in ("command", "topic"):
                sections.append(Section(cells[0], task, cells[1]) if kind == "command" else Section(rest))
            else:
                add_directive(sections[-1], kind, cells)
        elif line.startswith("### "):
            add_row(sections[-1], "heading", [line[4:]], continues=False)
        elif line.startswith("| "):
            cells = [cell.strip() for cell in line[1:-1].split(" | ")]
            if len(cells) != 2:
                raise ValueError(f"line {number}: the help can show only tables of two columns; write sentences")
            add_row(sections[-1], "table", cells, bool(previous))
        elif line and not line.startswith(("%", "|---")):
            add_row(sections[-1], "paragraph", [line], bool(previous))
        previous = line
    for section in sections:
        if section.task:
            check(section)
    return sections


def by_task(sections: list[Section]) -> dict[str, list[Section]]:
    tasks: dict[str, list[Section]] = {}
    for section in sections:
        if section.task:
            tasks.setdefault(section.task, []).append(section)
    return tasks
