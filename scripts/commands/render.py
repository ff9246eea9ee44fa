"""The table of commands as text for people: help for a terminal, Markdown and roff."""

from __future__ import annotations

import posixpath
import re
import textwrap
from typing import Iterator

from table import SUMMARY_MAX, Block, Section, by_task

WIDTH = 80
HEIGHT = 23  # the prompt takes the last line of a screen
LINK = re.compile(r"\[([^\]]+)\]\(([^)]+)\)")
NO_DEFAULT = "-"
NO_BREAK = "\N{NO-BREAK SPACE}"


def prose(block: Block) -> str:
    return " ".join(row[0] for row in block.rows)


def definitions(block: Block) -> Iterator[tuple[str, str]]:
    """The rows of a table as terms with their text. An option's text ends with its default."""
    for term, *default, text in block.rows[block.kind == "table" :]:
        if block.kind == "option":
            text = text.rstrip(".") + "." + ("" if default == [NO_DEFAULT] else f" Default: {default[0]}")
        yield term, text


def anchors(section: Section) -> set[str]:
    titles = [section.title, *(prose(block) for block in section.blocks if block.kind == "heading")]
    return {"#" + title.lower().replace(" ", "-") for title in titles}


def introduction_length(section: Section) -> int:
    """The number of blocks before the first heading. The examples follow them."""
    return next((i for i, block in enumerate(section.blocks) if block.kind == "heading"), len(section.blocks))


def references(section: Section, sections: list[Section]) -> list[str]:
    """Where the links of a section lead: other help topics, and pages of the manual."""
    targets = {link[2] for block in section.blocks for row in block.rows for link in LINK.finditer(" ".join(row))}
    topics = {f"`dqlitefs help {other.name}`" for other in sections if anchors(other) & (targets - anchors(section))}
    pages = {posixpath.normpath("docs/reference/" + target.split("#")[0]) for target in targets if target[0] != "#"}
    return sorted(topics) + sorted(pages)


def plain(markdown: str) -> str:
    """Code is put in quotes, except for options and placeholders."""
    unlinked = LINK.sub(r"\1", markdown)
    return re.sub(r"`(?:(--[a-z-]+|[A-Z_]+)|([^`]*))`", lambda code: code[1] or f"'{code[2]}'", unlinked)


def wrap(markdown: str, first: str = "", indent: int = 0) -> list[str]:
    """No line ends inside code, or between "Default:" and its value."""
    text = plain(re.sub(r"`[^`]*`|Default: ", lambda whole: whole[0].replace(" ", NO_BREAK), markdown))
    lines = textwrap.wrap(text, WIDTH, initial_indent=first, subsequent_indent=" " * indent, break_on_hyphens=False)
    return [line.replace(NO_BREAK, " ") for line in lines]


def overview(sections: list[Section]) -> list[str]:
    lines = ["dqlitefs replicates a directory of SQLite databases and files across machines."]
    lines += ["Usage: dqlitefs COMMAND [ARGUMENTS] [OPTIONS]"]
    lines += ["Try first, which changes nothing: dqlitefs setup --service UNIT --dry-run"]
    for task, commands in by_task(sections).items():
        cells = [f"  {command.name:<9}{command.summary:<{SUMMARY_MAX + 1}}" for command in commands]
        lines += [f"{task}:", *("".join(cells[start : start + 2]).rstrip() for start in range(0, len(cells), 2))]
    topics = "|".join(section.name for section in sections if not section.task)
    return lines + [f"More: dqlitefs help COMMAND|{topics}|--all, dqlitefs --version"]


def help_block(block: Block) -> list[str]:
    if block.kind == "heading":
        return [f"{prose(block)}:"]
    if block.kind == "paragraph":
        return wrap(prose(block))
    if block.kind == "code":
        return [f"  {row[0]}" for row in block.rows[1:-1]]
    items = list(definitions(block))
    indent = 6 if block.kind == "subcommand" else min(28, 4 + max(len(term) for term, _ in items))
    lines = []
    for term, text in items:
        fits = len(term) + 4 <= indent
        lines += ([] if fits else [f"  {term}"]) + wrap(text, f"  {term if fits else ''}".ljust(indent), indent)
    return lines


def help_text(section: Section, sections: list[Section]) -> list[str]:
    usages = section.usages or [f"dqlitefs {section.name} SUBCOMMAND ..."]
    parts = [["Usage:", *(f"  {usage}" for usage in usages)] if section.task else [f"{section.title}:"]]
    parts += [help_block(block) for block in section.blocks]
    if section.examples:
        parts.insert(1 + introduction_length(section), ["Example:", *(f"  $ {line}" for line in section.examples)])
    if see_also := references(section, sections):
        parts.append(wrap("See also: " + ", ".join(see_also), indent=2))
    return [line for part in parts for line in ("", *part)][1:]


def first_sentence(markdown: str) -> str:
    return re.split(r"(?<=\.) (?=[A-Z`\[])", markdown)[0]


def brief_rows(section: Section) -> list[list[str]]:
    """The subcommands and options that -h shows, as rows of options: each has the first sentence of its text."""
    rows = [row for block in section.blocks if block.kind in ("subcommand", "option") for row in block.rows]
    rows = [[row[0].removeprefix(f"dqlitefs {section.name} "), NO_DEFAULT, first_sentence(row[-1])] for row in rows]
    return [row for row in rows if not section.brief or re.split(r"[ =\[]", row[0])[0] in section.brief]


def brief_help(section: Section, sections: list[Section]) -> list[str]:
    """What -h prints: the whole help if it fits a screen, else an extract. Raises ValueError if neither fits."""
    whole = help_text(section, sections)
    if len(whole) <= HEIGHT or not section.task:
        return whole
    lines = [f"dqlitefs {section.name}: {section.summary}", "", *whole[: whole.index("")]]
    rest = [*help_block(Block("option", rows)), ""] if (rows := brief_rows(section)) else []
    rest.append(f"More: dqlitefs {section.name} --help")
    room = HEIGHT - len(lines) - len(rest) - 2
    lines += ["Example:", *(f"  $ {example}" for example in section.examples[: max(room, 1)]), "", *rest]
    if len(lines) > HEIGHT:
        raise ValueError(f"command {section.name}: -h has {len(lines)} lines; name fewer options in its @brief")
    return lines


def markdown_table(rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(re.sub(r"(?<!\\)\|", r"\\|", cell) for cell in row) + " |" for row in rows]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]]).replace("|  |", "| |")


def markdown_block(block: Block) -> str:
    if block.kind == "heading":
        return f"### {prose(block)}"
    if block.kind == "table":
        return markdown_table(block.rows)
    if block.kind == "subcommand":
        return markdown_table([["Command", "Effect"], *([f"`{form}`", effect] for form, effect in block.rows)])
    if block.kind != "option":
        return "\n".join(row[0] for row in block.rows)
    return markdown_table([["Option", "Meaning"], *([f"`{form}`", text] for form, text in definitions(block))])


def markdown(sections: list[Section]) -> str:
    tasks = [[task, ", ".join(f"[`{c.name}`](#{c.name})" for c in some)] for task, some in by_task(sections).items()]
    parts = [
        "<!-- Generated from commands/cli/commands.txt by: python3 -B scripts/commands/generate.py reference -->",
        "# Commands",
        "`dqlitefs help COMMAND` and `dqlitefs COMMAND --help` print a section of this page with examples,\n"
        "and `dqlitefs COMMAND -h` one screen of it. `dqlitefs help --all` prints every section.\n"
        "`dqlitefs --version` prints the version.\n"
        "`status`, `wait`, `events` and `run` work [without root](../monitoring.md#status). The mount point's owner\n"
        "may also run `leads`, `app stop` and `app start`. Run the other commands as root.",
        markdown_table([["Task", "Commands"], *tasks]),
    ]
    for section in sections:
        parts.append(f"## {section.title}")
        if section.usages:
            parts.append("\n".join(["```text", *section.usages, "```"]))
        parts += map(markdown_block, section.blocks)
    return "\n\n".join(parts) + "\n"


def roff(text: str) -> str:
    """Escapes what roff would interpret or replace by a typographic character."""
    for character, escape in (("\\", r"\e"), ("-", r"\-"), ("'", r"\(aq"), ("~", r"\(ti")):
        text = text.replace(character, escape)
    return re.sub(r"^\.", r"\\&.", text)


def roff_prose(text: str) -> str:
    return re.sub(r"`([^`]*)`", r"\\fB\1\\fR", roff(LINK.sub(r"\1", text)))


def roff_code(lines: list[str]) -> list[str]:
    return [".PP", ".RS 2", ".nf", *map(roff, lines), ".fi", ".RE"]


def roff_block(block: Block) -> list[str]:
    if block.kind in ("heading", "paragraph"):
        return [".PP", (".I " if block.kind == "heading" else "") + roff_prose(prose(block))]
    if block.kind == "code":
        return roff_code([row[0] for row in block.rows[1:-1]])
    return [line for term, text in definitions(block) for line in (".TP", roff_prose(f"`{term}`"), roff_prose(text))]


def roff_section(section: Section) -> list[str]:
    lines = [f".SS {section.name}" if section.task else f".SH {section.title.upper()}"]
    for usage in section.usages:
        lines += [roff_prose(f"`{usage}`"), ".br"]
    parts = [roff_block(block) for block in section.blocks]
    if section.examples:
        parts.insert(introduction_length(section), [".PP", "Example:", *roff_code(section.examples)])
    return lines + [line for part in parts for line in part]


def manual(sections: list[Section]) -> str:
    """The commands, then the topics."""
    ordered = sorted(sections, key=lambda section: not section.task)
    return "\n".join(line for section in ordered for line in roff_section(section))
