"""The commands of the README and the tutorial work as they stand there, and print what the page shows."""

import re

import pytest
from harness import TOP, Workspace, run
from transcript import Step, play, steps_of


@pytest.fixture
def workspace(workspace):
    """On a disk, as a reader's is: a node warns of a data directory in memory."""
    if run(["stat", "-f", "-c", "%T", workspace.base]).out.strip() not in ("tmpfs", "ramfs"):
        yield workspace
        return
    with Workspace("/var/tmp") as on_disk:
        yield on_disk


def comparable(step):
    """The output without what differs between runs: the IDs, times and indexes that dqlitefs prints."""
    if not step.command.startswith("dqlitefs "):
        return step.output
    text = re.sub(r"\b[0-9a-f]{8}(?:[0-9a-f]{8})?\b", "ID", step.output)
    text = re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME", text)
    text = re.sub(r"(term|index) \d+", r"\1 N", text)
    text = re.sub(r"(yes) +(\d+|-) ", r"\1 N ", text)  # the match index of a member
    return re.sub(" +", " ", text)


def shows(shown, real):
    """Whether the page shows the real output. A line "..." stands for any number of lines."""
    parts = re.split(r"^\.\.\.\n", comparable(shown), flags=re.M)
    return re.fullmatch(r"(?:.*\n)*".join(map(re.escape, parts)), comparable(real)) is not None


@pytest.mark.parametrize("page", ["README.md", "docs/tutorial.md"])
def test_commands_print_what_the_page_shows(workspace, page):
    steps = steps_of((TOP / page).read_text())
    assert any(step.command.startswith("kill -9") for step in steps)
    for shown, real in zip(steps, play(steps, workspace), strict=True):
        assert shows(shown, real), f"$ {shown.command}{page} shows:\n{shown.output}but it printed:\n{real.output}"


def test_wrong_output_and_failing_command_are_noticed(workspace):
    command = "dqlitefs status a\n"
    assert shows(Step(command, "in term 2\n...\nend\n"), Step(command, "in term 7\nmore\nend\n"))
    assert not shows(Step(command, "1 database\n"), Step(command, "0 database\n"))
    assert not shows(Step(command), Step(command, "a warning\n"))
    with pytest.raises(AssertionError, match="exit code 2.*unknown command"):
        play(steps_of("```console\n$ build/dqlitefs no-such\n$ true\n```\n"), workspace)
