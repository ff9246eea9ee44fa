"""`drain` and `app start` succeed only when the application runs, and `drain` only while a majority stays."""

import subprocess

import pytest

from harness import PROGRAM, Cluster, run, until
from run_maintenance import app
from supervised import PATIENCE, states

OPTIONS = ["--on-leader", "--settle=0", "--failover-after=2", "--health-interval=0.2"]
OPTIONS += ["--health=[ ! -e slow -a ! -e broken ]", "--", "sh", "-c", "[ ! -e broken ] && exec sleep 9999"]


def begin(node, *words):
    process = subprocess.Popen([PROGRAM, *words], cwd=node.dir)
    node.workspace.children.append(process)
    return process


@pytest.fixture
def single(workspace):
    return Cluster(workspace, options=["--mode=single", "--election-timeout=2500"]).start()


@pytest.fixture
def pair(single):
    old, new = single.wait_follows(), single.followers()[0]
    for node in old, new:
        begin(node, "run", node.mnt, *OPTIONS)
    until("both report", lambda: {"running", "standby"} <= set(states(old).values()), PATIENCE)
    return old, new


def test_drain_fails_and_lets_the_application_return_if_it_does_not_start_elsewhere(pair):
    old, new = pair
    (new.dir / "broken").touch()
    result = run([PROGRAM, "drain", old.mnt], PATIENCE)
    assert result.code == 1 and f"it failed on {new.address}" in result.err and not result.out, result
    assert not old.status()["follow_writer"]["drained"]
    until("it is back", lambda: states(old)[old.address] == "running", PATIENCE)


def test_app_start_succeeds_only_when_the_application_runs(pair):
    old, new = pair
    assert app("stop", new).code == 0
    (old.dir / "slow").touch()
    result = app("start", new, "--timeout=0.1")
    assert result.code == 1 and "the application is not up" in result.err, result
    assert app("start", new, "--timeout=0").code == 0
    (old.dir / "slow").unlink()
    assert app("start", new).code == 0 and new.status()["application_state"] == "running"


def test_commands_fail_but_undo_nothing_if_no_node_has_a_supervisor(single):
    leader, follower = single.wait_follows(), single.followers()[0]
    supervisor = begin(leader, "run", leader.mnt, *OPTIONS)
    until("it runs", lambda: "running" in states(follower).values(), PATIENCE)
    assert app("stop", leader).code == 0
    supervisor.terminate()
    supervisor.wait(PATIENCE)
    result = app("start", leader)
    assert result.code == 1 and "stays down" in result.err and not leader.status()["maintenance"], result
    result = app("exec", leader, "--timeout=1", "--", "true")
    assert result.code == 1 and "true itself has succeeded" in result.err, result
    result = run([PROGRAM, "drain", follower.mnt, "--timeout=1"], PATIENCE)
    assert result.code == 1 and "app forget" in result.err and follower.status()["follow_writer"]["drained"], result
    assert app("forget", leader).code == 0
    assert run([PROGRAM, "drain", follower.mnt], PATIENCE).code == 0


def test_app_start_waits_for_a_supervisor_that_is_late(single):
    leader = single.wait_follows()
    supervisor = begin(leader, "run", leader.mnt, *OPTIONS)
    until("it runs", lambda: "running" in states(leader).values(), PATIENCE)
    assert app("stop", leader).code == 0
    supervisor.terminate()
    supervisor.wait(PATIENCE)
    with subprocess.Popen([PROGRAM, "app", "start", leader.mnt], stderr=subprocess.PIPE, text=True) as start:
        assert "waiting for the application" in start.stderr.readline()
        begin(leader, "run", leader.mnt, *OPTIONS)
        assert start.wait(PATIENCE) == 0


def test_at_most_one_of_two_simultaneous_drains_succeeds(single):
    single.wait_follows()
    drains = {node: begin(node, "drain", node.mnt) for node in single.followers()}
    passed = [node for node, drain in drains.items() if drain.wait(PATIENCE) == 0]
    assert len(passed) <= 1 and passed == [node for node in drains if node.status()["follow_writer"]["drained"]]


def test_drain_does_not_count_on_a_frozen_voter(single):
    single.wait_follows()
    frozen, other = single.followers()
    frozen.pause()
    result = run([PROGRAM, "drain", other.mnt], PATIENCE)
    frozen.resume()
    assert result.code == 1 and frozen.address in result.err, result
