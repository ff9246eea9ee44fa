"""A new file is on all nodes when `open` returns, also beside a handover."""

import pytest

from children import finish, python, start
from harness import LEADER_ONLY, Cluster, Workspace, run
from lock_agents import Agent

# Prints whether another node has the file, while it is still open and empty.
CREATE = """
import os, sys
name, flags, elsewhere = sys.argv[1:]
os.open(name, os.O_CREAT | int(eval(flags, vars(os))))
print(os.path.exists(f"{elsewhere}/{name}"))
"""
KINDS = [("file", "O_RDWR"), ("mark", "O_RDONLY"), ("log", "O_RDWR | O_APPEND"), ("new.db", "O_RDWR")]
KINDS += [("copy", "O_WRONLY"), ("overwrite", "O_WRONLY | O_TRUNC"), ("temporary", "O_RDWR | O_EXCL")]


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield Cluster(workspace).start()


@pytest.fixture(scope="module")
def leader_only():
    with Workspace() as workspace:
        yield Cluster(workspace, options=[LEADER_ONLY]).start()


def test_creations_beside_handovers_reach_all_nodes(three):
    script = """
import itertools, os, select, sys
print("begun")
for i in itertools.takewhile(lambda _: not select.select([0], [], [], 0)[0], itertools.count()):
    name = f"{os.getpid()}-{i}"
    fd = os.open(name, os.O_RDWR | os.O_CREAT)
    os.unlink(name) if os.path.exists(f"{sys.argv[1]}/{name}") else print(name, "is missing")
    os.close(fd)
"""
    programs = [start(node, script, three.nodes[2].mnt) for node in three.nodes[:2]]
    assert [program.stdout.readline() for program in programs] == ["begun\n"] * 2
    for node in three.nodes[1], three.nodes[0], three.nodes[2]:
        three.have_lead(node)
    assert [finish(program) for program in programs] == ["", ""]


def test_only_writer_creates_on_all_nodes(leader_only):
    for kind in KINDS:
        assert python(leader_only.leader(), CREATE, *kind, leader_only.followers()[0].mnt) == "True", kind


def test_node_that_cannot_write_refuses_other_creations_and_the_rename_of_its_own_file(leader_only):
    agent = Agent(leader_only.followers()[0], "own")
    assert agent("os.open('refused', os.O_RDONLY | os.O_CREAT)") == "EROFS"
    assert agent("os.open('refused', os.O_RDWR | os.O_APPEND | os.O_CREAT)") == "EROFS"
    assert agent("os.rename('own', 'renamed')") == "EROFS"
    agent.end()


@pytest.mark.parametrize("name", ["early", "early.db"])
def test_file_from_before_the_node_could_write_is_renamed_on_all_nodes(leader_only, name):
    node, other = leader_only.followers()
    agent = Agent(node, name)
    leader_only.have_lead(node)
    assert agent(f"os.rename('{name}', 'not-{name}')") == "None"
    assert agent(f"os.path.exists('{other.mnt}/not-{name}')") == "True"
    agent.end()


def test_file_of_one_node_that_a_link_displaces_reports_its_loss(leader_only):
    node = leader_only.followers()[0]
    agent = Agent(node, "displaced")
    assert run(["ln", "-s", "target", leader_only.leader().path("displaced")]).code == 0
    leader_only.have_lead(node)
    assert [agent(call) for call in ("os.write(fd, b'x')", "os.fsync(fd)", "os.close(fd)")] == ["ESTALE"] * 3
    assert agent("os.readlink('displaced')") == "target"
    agent.end()
