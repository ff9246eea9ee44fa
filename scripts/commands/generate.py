#!/usr/bin/env python3
"""Generates everything that derives from the table of commands, commands/cli/commands.txt.

    generate.py reference           rewrites docs/reference/commands.md
    generate.py c HEADER SOURCE     the option IDs and the table of commands/cli/command.h
    generate.py manual FILE VERSION the manual page, from packaging/dqlitefs.8.in
    generate.py bash FILE           the completion, from packaging/dqlitefs.bash.in
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

import render
from table import TABLE, TOP, Section, parse

NOTICE = "/* Generated from commands/cli/commands.txt. */"


def option_id(name: str) -> str:
    return "FSD_OPT_" + name.upper().replace("-", "_")


def c_header(commands: list[Section]) -> list[str]:
    ids = sorted({option_id(name) for command in commands for name in command.long_names})
    return [
        NOTICE,
        "#pragma once",
        "enum fsd_option_id { FSD_OPT_LAST_SHORT = 255,",
        *(f"\t{name}," for name in ids),
        "\tFSD_OPT_END };",
        *(f"int fsd_cmd_{command.name}(int argc, char **argv);" for command in commands),
        "#define FSD_EACH_COMMAND(X) " + " ".join(f"X({command.name})" for command in commands),
    ]


def c_strings(strings: list[str]) -> str:
    literals = "".join(f"\t{json.dumps(string, ensure_ascii=False)},\n" for string in strings)
    return "{\n" + literals + "\tNULL}"


def c_source(sections: list[Section]) -> list[str]:
    lines, rows = [NOTICE, '#include <stddef.h>\n#include "cli/command.h"'], []
    for number, section in enumerate(sections):
        arguments = {option.flag[2:]: option.argument for option in section.options}
        lines.append(f"static const struct option options{number}[] = {{")
        for name in section.long_names:
            lines.append(f'\t{{"{name}", {arguments[name]}_argument, NULL, {option_id(name)}}},')
        lines.append("\t{0}};")
        lines.append(f"static const char *const subcommands{number}[] = {c_strings(section.subcommands)};")
        lines.append(f"static const char *const help{number}[] = {c_strings(render.help_text(section, sections))};")
        lines.append(f"static const char *const brief{number}[] = {c_strings(render.brief_help(section, sections))};")
        single = [option_id(o.flag[2:]) for o in section.options if o.flag[2:] and o.value and not o.repeats]
        lines.append(f"static const int single{number}[] = {{{', '.join([*single, '0'])}}};")
        short = "".join(flag[1] + ":" * bool(value) for flag, value, *_ in section.options if len(flag) == 2)
        rows.append(
            f'\t{{"{section.name}", {int(not section.task)}, options{number}, '
            f'":{short}", subcommands{number}, help{number}, brief{number}, single{number}}},'
        )
    lines.append(f"const char *const fsd_overview[] = {c_strings(render.overview(sections))};")
    return [*lines, "const struct fsd_command fsd_commands[] = {", *rows, "\t{0}};"]


def completion_cases(sections: list[Section]) -> str:
    """The branches of _dqlitefs_words() in the template."""
    commands = [section for section in sections if section.task]
    words = {"": ["help", *(command.name for command in commands)], "help": [section.name for section in sections]}
    for command in commands:
        words[command.name] = [name for form in command.subcommands for name in form.split()[0].split("|")]
        # The positions on the command line at which a running node's mount point can stand.
        forms = [usage.split()[2:] for usage in command.usages] + [form.split() for form in command.subcommands]
        places = {i + 2 for form in forms for i, word in enumerate(form) if word.strip("[]") == "MOUNTPOINT"}
        words[f"{command.name} MOUNTPOINT"] = [] if command.name == "mount" else sorted(map(str, places))
        words[f"{command.name} -"] = ["--help", *(option.flag for option in command.options)]
        for option in command.options:
            if re.fullmatch(r"[a-z0-9|]+", option.value):
                key = f"{command.name} {option.flag}" + "=" * (option.argument == "optional")
                words[key] = option.value.split("|")
    return "\n".join(f"\t'{key}') echo '{' '.join(some)}' ;;" for key, some in words.items() if some)


def write(path: str | Path, text: str) -> None:
    """An unchanged file keeps its time, so that a new help text recompiles only the table."""
    if not Path(path).exists() or Path(path).read_text(encoding="utf-8") != text:
        Path(path).write_text(text, encoding="utf-8")


def template(name: str) -> str:
    return (TOP / "packaging" / name).read_text(encoding="utf-8")


def main(what: str = "", *arguments: str) -> None:
    try:
        sections = parse(TABLE.read_text(encoding="utf-8"))
    except ValueError as error:
        sys.exit(f"{TABLE}: {error}")
    if (what, len(arguments)) == ("reference", 0):
        write(TOP / "docs" / "reference" / "commands.md", render.markdown(sections))
    elif (what, len(arguments)) == ("c", 2):
        write(arguments[0], "\n".join(c_header([section for section in sections if section.task])) + "\n")
        write(arguments[1], "\n".join(c_source(sections)) + "\n")
    elif (what, len(arguments)) == ("manual", 2):
        page = template("dqlitefs.8.in").replace("@VERSION@", arguments[1])
        write(arguments[0], page.replace("@COMMANDS@", render.manual(sections)))
    elif (what, len(arguments)) == ("bash", 1):
        write(arguments[0], template("dqlitefs.bash.in").replace("@CASES@", completion_cases(sections)))
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main(*sys.argv[1:])
