"""Which network namespaces the runner takes for a suite's own, and removes."""

import os
import subprocess

import pytest
from small_tree import PYTHON, TOP, needs_root, write

pytestmark = needs_root

NETWORK = """
import os, sys, harness
workspace = harness.Workspace()
network = harness.Network(workspace, 1)
with open("made", "a") as made:
    print(network.hub, *network.names, file=made)
print(os.getpid(), flush=True)
os._exit(0) if sys.argv[1] == "crashes" else workspace.close()
"""
RUNNER = """
import pathlib, select, sys
from runner.results import count_status
from runner.suite import Suite
suite = Suite("suite", sys.argv[2:], count_status)
suite.start(pathlib.Path(sys.argv[1]).resolve())
select.select([suite.fd], [], [])
result, problem = suite.end()
print(suite.process.pid, result.failed, problem)
"""
PYTHON_WORDS = " ".join(PYTHON)
WITH_NEW_PIDS = "unshare --pid --fork"


def run_script(tree, script):
    """Returns the lines of the script's output, and the namespaces that it left. It removes those."""
    write(tree, "network.py", NETWORK)
    write(tree, "suite.py", RUNNER)
    other = tree / "12"  # its path begins like that of the suite's directory, 1
    other.mkdir()
    env = os.environ | {"PYTHONPATH": f"{tree}/scripts:{TOP}/tests/cluster/support", "DQLITEFS_TMP": str(other)}
    output = subprocess.check_output(["sh", "-ec", script], cwd=tree, env=env, text=True)
    remain = [name for name in (tree / "made").read_text().split() if os.path.exists(f"/run/netns/{name}")]
    for name in remain:
        subprocess.run(["ip", "netns", "del", name], check=True)
    return output.splitlines(), remain


@pytest.mark.parametrize("command", ["true", f"{PYTHON_WORDS} network.py closes"], ids=["no network", "a network"])
def test_namespaces_of_an_earlier_process_with_the_same_id_do_not_fail_a_suite(tree, command):
    """Each is the first child of a process 1, and so gets the same ID. `true` keeps the shell from exec."""
    earlier = f"{WITH_NEW_PIDS} sh -c '{PYTHON_WORDS} network.py crashes; true'"
    (pid, ended), remain = run_script(tree, f"{earlier}; {WITH_NEW_PIDS} {PYTHON_WORDS} suite.py 1 {command}")
    assert ended.split() == [pid, "0"]
    assert len(remain) == 2


@pytest.mark.parametrize("shell", ["exec {}", "{}; true"], ids=["the suite", "its child"])
def test_namespaces_that_a_suite_leaves_fail_it_and_are_removed(tree, shell):
    command = shell.format(f"{PYTHON_WORDS} network.py crashes")
    (ended,), remain = run_script(tree, f"{PYTHON_WORDS} suite.py 1 sh -c '{command}'")
    assert ended.split()[1:4] == ["1", "left", "behind:"] and ended.count("namespace dqfs") == 2
    assert not remain
