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
    """The output without what differs between runs: the times and indexes that dqlitefs prints, and the successor of
    node a, which is the node that the tutorial kills and unmounts."""
    if not step.command.startswith("dqlitefs "):
        return re.sub(r"^saved in [bc]/", "saved in b or c/", step.output)
    text = re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME", step.output)
    text = re.sub(r"\d+\.\d\d s\b", "DURATION", text)
    text = re.sub(r"from 127\.0\.0\.[23]:", "from b or c:", text)
    return re.sub(r"index \d+", "index N", text)


def shows(shown, real):
    """Whether the page shows the real output. A line "..." stands for any number of lines."""
    parts = re.split(r"^\.\.\.\n", comparable(shown), flags=re.M)
    return re.fullmatch(r"(?:.*\n)*".join(map(re.escape, parts)), comparable(real)) is not None


def check_page(workspace, page, *commands):
    steps = steps_of((TOP / page).read_text())
    for command in commands:
        assert any(step.command.startswith(command) for step in steps), command
    for shown, real in zip(steps, play(steps, workspace), strict=True):
        assert shows(shown, real), f"$ {shown.command}the page shows:\n{shown.output}but it printed:\n{real.output}"


def test_readme_mounts_three_nodes_and_writes_on_after_unmounting_the_leader(workspace):
    check_page(workspace, "README.md", "dqlitefs mount", "sqlite3", "ls", "dqlitefs leads a", "umount a")


def test_commands_print_what_the_page_shows(workspace):
    commands = "dqlitefs run", "dqlitefs drill", "kill -9", "dqlitefs umount", "dqlitefs restore"
    check_page(workspace, "docs/tutorial.md", *commands)


def test_wrong_output_and_failing_command_are_noticed(workspace):
    command = "dqlitefs status a\n"
    assert shows(Step(command, "at index 2\n...\nend\n"), Step(command, "at index 7\nmore\nend\n"))
    assert not shows(Step(command, "1 database\n"), Step(command, "0 database\n"))
    assert not shows(Step(command), Step(command, "a warning\n"))
    assert shows(Step("notes\n", "saved in b/notes.db\n"), Step("notes\n", "saved in c/notes.db\n"))
    assert not shows(Step("notes\n", "saved in b/notes.db\n"), Step("notes\n", "saved in a/notes.db\n"))
    with pytest.raises(AssertionError, match="exit code 2.*unknown command"):
        play(steps_of("```console\n$ build/dqlitefs no-such\n$ true\n```\n"), workspace)
