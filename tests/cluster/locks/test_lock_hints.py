"""A lock on a directory holds on one node only, and the node names the program that takes one."""

from conditions import check_notice, provokes
from harness import PROGRAM, run, until
from lock_agents import Agent, start_cluster


@provokes("assumes-one-machine")
def test_only_a_lock_on_a_directory_is_told_and_only_once(workspace):
    node, _, quiet = start_cluster(workspace).nodes
    harmless, agent = Agent(quiet, "job"), Agent(node, "LOCK")
    assert harmless("flock(fd, EX), os.lockf(fd, os.F_LOCK, 0), os.open('.', os.O_RDONLY) > 0") == "(None, None, True)"
    assert agent("[flock(os.open('.', os.O_RDONLY), SH) for _ in range(2)]") == "[None, None]"

    (hint,) = until("the hint", lambda: node.status()["locks"]["hints"])
    pid, name, text = agent.process.pid, hint["name"], hint["text"]
    assert (hint["kind"], hint["pid"], hint["file"]) == ("directory", pid, ".")
    (line,) = [line for line in node.log_text().splitlines() if text in line]
    assert f'process="{pid} ({name})" name=.' in line
    assert f"hint     process {pid} ({name}) at . {text}\n" in run([PROGRAM, "status", node.mnt]).out
    check_notice(node, "assumes-one-machine")
    assert quiet.status()["locks"] == {"mode": "cluster", "differs_on": [], "hints": []}
    assert not quiet.status()["notices"]
