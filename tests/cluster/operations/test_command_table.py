"""The parser, the help, the manual page, the completion and the reference agree with the table of commands."""

import re
import shlex
import sys

import pytest
from harness import PROGRAM, TOP, Node, run

sys.path.append(str(TOP / "scripts" / "commands"))
import render  # noqa: E402
import table  # noqa: E402

SECTIONS = table.parse(table.TABLE.read_text())
COMMANDS = [section for section in SECTIONS if section.task]
MARKDOWN = re.compile(r"\]\(|`|\*\*|^\s*(\||##)")
each_command = pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command.name)


def refusal(*words):
    result = run([PROGRAM, *words])
    code, lines = (3, 1) if "--check=strict" in words else (2, 0)  # as a Nagios plugin
    assert result.code == code and result.err.count("\n") == 1 and len(result.out.splitlines()) == lines, result
    return result.err


def generated(folder, what, *arguments):
    result = run([sys.executable, "-B", TOP / "scripts/commands/generate.py", what, folder / what, *arguments])
    assert result.code == 0, result
    return folder / what


def test_committed_reference_is_what_the_table_generates():
    committed = (TOP / "docs/reference/commands.md").read_text()
    assert committed == render.markdown(SECTIONS), "run: python3 -B scripts/commands/generate.py reference"


def test_overview_fits_one_screen_and_names_every_command():
    text = run([PROGRAM, "--help"]).out
    assert len(text.splitlines()) < 24 and max(map(len, text.splitlines())) <= 80
    assert [command.name for command in COMMANDS if f"  {command.name} " not in text] == []


def test_overview_names_a_first_command_that_changes_nothing():
    assert re.search(r"^Try first.*: dqlitefs setup .*--dry-run$", run([PROGRAM, "--help"]).out, re.M)


@each_command
def test_short_help_fits_one_screen_and_leads_to_the_rest(command):
    short, whole = (run([PROGRAM, command.name, flag]).out for flag in ("-h", "--help"))
    assert len(short.splitlines()) < 24 and max(map(len, short.splitlines())) <= 80
    assert f"  $ {command.examples[0]}\n" in short
    assert short == whole or short.endswith(f"More: dqlitefs {command.name} --help\n")
    assert whole == run([PROGRAM, "help", command.name]).out


def test_help_is_plain_text_of_80_columns():
    lines = run([PROGRAM, "help", "--all"]).out.splitlines()
    assert len(lines) > len(SECTIONS)
    assert [line for line in lines if len(line) > 80 or not line.isascii() or MARKDOWN.search(line)] == []


def test_help_refers_only_to_topics_that_exist():
    topics = set(re.findall(r"'dqlitefs\s+help\s+([a-z-]+)'", run([PROGRAM, "help", "--all"]).out))
    assert topics
    assert [topic for topic in topics if run([PROGRAM, "help", topic]).code != 0] == []


@pytest.mark.parametrize(
    "command, flags",
    [
        ("mount", "--data --listen --token --join --mode"),
        ("run", "--on-leader --health --failover-after"),
        ("restore", "--force --to --check"),
    ],
)
def test_first_screen_of_help_has_the_usual_options(command, flags):
    screen = "\n".join(run([PROGRAM, "help", command]).out.splitlines()[:23])
    assert set(flags.split()) <= set(re.findall(r"^  (--[a-z-]+)", screen, re.M))


@each_command
def test_help_has_every_option_and_an_example_with_known_options(command):
    text = run([PROGRAM, "help", command.name]).out
    assert re.findall(r"^  (--?[a-z][a-z-]*)", text, re.M) == [option.flag for option in command.options]
    examples = re.findall(r"^  \$ dqlitefs (.*)", text, re.M)
    assert examples
    for example in examples:
        flags = [word for word in shlex.split(example.split(" -- ")[0]) if word.startswith("-") and word != "-"]
        assert {flag.split("=")[0] for flag in flags} <= {option.flag for option in command.options}


@each_command
def test_every_option_and_choice_reaches_its_command(command):
    for option in command.options:
        is_choice = re.fullmatch(r"[a-z0-9|]+", option.value)
        for value in option.value.split("|") if is_choice else ["1"]:
            joined = option.argument == "optional"
            words = [f"{option.flag}={value}"] if joined else [option.flag, value][: 1 + bool(option.value)]
            # The unknown option ends the run before the command does anything.
            complaint = refusal(command.name, *words, "--zzz")
            assert "unknown option '--zzz'" in complaint or not is_choice and f"'{option.flag}'" not in complaint


@pytest.mark.parametrize(
    "words, complaint",
    [
        ("stauts /mnt", "unknown command 'stauts': did you mean 'status'?"),
        ("unmount /mnt", "did you mean 'umount'?"),
        ("help members", "did you mean 'member'?"),
        ("version", "did you mean '--version'?"),
        ("frobnicate", "unknown command 'frobnicate': see"),
        ("values", "unknown command 'values': see"),
        ("mount --lisen=a:1", "unknown option '--lisen=a:1' for mount: did you mean '--listen'?"),
        ("mount --commit_timeout 5", "did you mean '--commit-timeout'?"),
        ("mount --writer on", "did you mean '--follow-writer'?"),
        ("mount --frobnicate", "for mount: see"),
        ("mount --lo x", "option '--lo' is ambiguous (--log, --locks, --local, --log-size)"),
        ("mount --commit-timeout 5M", "(M can mean months: write min for minutes)"),
        ("status /mnt -json", "unknown option '-json' for status: did you mean '--json'?"),
        ("status /mnt --json=yes", "option '--json' takes no value"),
        ("app exec /mnt --all apt-get install -y x", "put '--' before that command"),
        ("run /mnt ./server --heatlh", "put '--' before that command"),
        ("member lsit /mnt", "unknown subcommand 'lsit': did you mean 'list'?"),
        ("member remove /mnt", "usage: dqlitefs member remove MOUNTPOINT NODE"),
        ("tls", "tls needs one of init, issue, show"),
    ],
)
def test_mistyped_word_gets_a_suggestion_only_if_one_is_close(words, complaint):
    assert complaint in refusal(*words.split())


def test_overlong_word_is_refused_like_any_other():
    assert "unknown command" in refusal("x" * 100_000)
    assert "unknown option" in refusal("mount", "--" + "x" * 100_000)


def test_completion_offers_commands_subcommands_options_and_choices(tmp_path):
    expected = {
        "tr": "transfer",
        "help exit": "exit-codes",
        "member vo": "voters",
        "mount /mnt --follow-w": "--follow-writer",
        "mount /mnt --role ''": "voter standby tiebreaker",
        "mount /mnt --role =": "voter standby tiebreaker",
        "mount /mnt --files = re": "replicate refuse",
        "mount --data ''": "",
        "run /mnt -- ls --on": "",
    }
    script = f"source {generated(tmp_path, 'bash')}\n"
    for line in expected:
        script += f"COMP_WORDS=(dqlitefs {line}); COMP_CWORD={len(line.split())}; _dqlitefs; echo ${{COMPREPLY[*]}}\n"
    assert dict(zip(expected, run(["bash", "-c", script]).out.splitlines())) == expected


def test_completion_offers_mount_points_where_a_command_takes_one(tmp_path, workspace):
    node = Node(workspace, "my node").start()
    offered = {"status": True, "member list": True, "import old": True, "mount": False, "backup /mnt": False}
    script = f"source {generated(tmp_path, 'bash')}\n"
    for line in offered:
        script += f"COMP_WORDS=(dqlitefs {line} {workspace.base}/m); COMP_CWORD={len(line.split()) + 1}; _dqlitefs\n"
        script += 'echo "${COMPREPLY[*]}"\n'
    printed = [shlex.split(line) for line in run(["bash", "-c", script]).out.splitlines()]
    assert printed == [[str(node.mnt)] * is_offered for is_offered in offered.values()]


def test_short_help_of_mount_starts_three_nodes():
    shown = run([PROGRAM, "mount", "-h"]).out
    assert "--listen 10.0.0.1" in shown and "--token -" in shown


def test_manual_page_has_every_option(tmp_path):
    page = generated(tmp_path, "manual", "1.2.3").read_text().replace("\\-", "-")
    flags = [option.flag for command in COMMANDS for option in command.options]
    assert re.findall(r"^\.TP\n\\fB(--?[a-z][a-z-]*)", page, re.M) == flags


def test_manual_page_has_no_markdown_and_its_examples_fit_80_columns(tmp_path):
    page = generated(tmp_path, "manual", "1.2.3").read_text()
    assert [line for line in page.splitlines() if MARKDOWN.search(line)] == []
    examples = re.findall(r"^\.RS (\d+)\n\.nf\n(.*?)^\.fi", page, re.M | re.S)
    assert examples
    for indent, text in examples:
        lines = re.sub(r"\\(\(..|.)", "?", text).splitlines()  # an escape prints one character
        assert 7 + int(indent) + max(map(len, lines)) <= 80, text  # man indents by 7


@pytest.mark.parametrize(
    "rows, complaint",
    [
        ("@option --force | Replace files.", "line 5: @option"),
        ("| Holds | Fails | Ends |", "line 5: the help can show only tables of two columns"),
        ("@option --a b c | - | Text", "is none of"),
    ],
)
def test_table_that_is_malformed_is_refused(rows, complaint):
    with pytest.raises(ValueError, match=complaint):
        table.parse(f"@task Copy\n@command copy | copy files\n@usage DIR\n@example /srv\n{rows}")
