"""`dqlitefs app`: the cluster stops its application for maintenance, and remembers that it expects one."""

import os
import shlex
import signal
import subprocess
import time

import pytest

from fetching import outgrow
from harness import PROGRAM, Cluster, Node, run, sql, until
from processes import has_ended
from run_maintenance import SERVICE, app, starts, supervise
from supervised import states
from users import open_up, user


def wait_held_back(node, times=1):
    log = node.dir / "run.log"
    until(f"run on {node} knows", lambda: log.read_text().count("stays stopped") >= times)


@pytest.fixture
def single(workspace):
    return Cluster(workspace, options=["--mode=single", "--log-size=4M"]).start()


def test_stop_on_a_follower_holds_through_a_failover_and_a_power_cut(single):
    leader, follower = single.wait_leader(), single.followers()[0]
    for node in single.nodes:
        supervise(node, *SERVICE)
    (first,) = until("it runs", lambda: starts(leader))
    stopped = app("stop", follower)
    assert stopped.code == 0 and "app start" in stopped.out and not stopped.err, stopped
    assert has_ended(first)
    assert "stopping sh: the cluster is in maintenance" in (leader.dir / "run.log").read_text()

    leader.kill9()
    single.wait_leader(other_than=leader)
    again = app("stop", follower)
    assert again.code == 0 and f"{leader.address} does not answer" in again.err, again
    for node in single.running:
        node.kill9()
    for node in single.nodes:
        until("run misses the daemon", lambda node=node: "does not answer" in (node.dir / "run.log").read_text())
    single.restart_dead()
    single.wait_follows()
    for node in single.nodes:
        wait_held_back(node, 2)
    assert starts(*single.nodes) == [first]

    assert app("start", single.followers()[0]).code == 0
    until("it runs again", lambda: len(starts(*single.nodes)) == 2)
    assert "was not on" in app("start", leader).out


def test_node_that_was_away_learns_the_settings_from_a_snapshot(single):
    leader, away = single.wait_leader(), single.followers()[0]
    away.stop()
    assert app("stop", leader).code == 0
    assert run(["chown", "60001:60002", leader.mnt]).code == 0
    sql(leader, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(i INTEGER PRIMARY KEY, x)")
    outgrow(leader, "a.db")
    supervise(away)
    away.start()
    wait_held_back(away)
    single.wait_voters()  # the owner changes when the node begins to serve, and the kernel may still have the old one
    until("it shows the owner", lambda: run(["stat", "-c", "%u:%g", away.mnt]).out == "60001:60002\n")
    assert not starts(away) and "snapshot transfer" in away.log_text()
    assert not away.status()["hidden_xattrs"]


def test_stop_ends_plain_commands_and_hooks_on_every_node(cluster):
    first, second, third = cluster.nodes
    supervise(first)
    supervise(second)
    hook = ["--settle=0", "--on-change", "--", "sh", "-c", 'sleep 0.3; echo "$0" >told']
    cluster.workspace.children.append(subprocess.Popen([PROGRAM, "run", third.mnt, *hook], cwd=third.dir))
    until("all run", lambda: len(starts(first, second)) == 2 and (third.dir / "told").exists())
    assert app("stop", first).code == 0
    assert all(map(has_ended, starts(first, second))) and (third.dir / "told").read_text() == "down\n"
    assert app("start", third).code == 0
    until("both run again", lambda: len(starts(first, second)) == 4)


def test_stop_outlasts_a_pause_of_the_node_whose_application_is_slow_to_end(single):
    leader, slow = single.wait_leader(), single.followers()[0]
    supervise(slow, "--grace=600")
    (pid,) = until("it runs", lambda: starts(slow))
    stop = subprocess.Popen([PROGRAM, "app", "stop", leader.mnt], stderr=subprocess.PIPE, text=True)
    single.workspace.children.append(stop)
    try:
        assert "waiting for the application to stop" in stop.stderr.readline()
        time.sleep(3.5)  # the command is now older than its patience with a silent node
        slow.pause()
        time.sleep(1.2)  # two questions go unanswered
        slow.resume()
        assert stop.poll() is None, stop.stderr.read()
    finally:
        os.kill(int(pid), signal.SIGKILL)
    assert stop.wait(30) == 0 and not stop.stderr.read()


def test_application_is_expected_after_a_power_cut_until_it_is_forgotten(single):
    supervisors = [supervise(node, *SERVICE) for node in single.nodes]
    until("it is expected", lambda: all(len(states(node)) == 3 for node in single.nodes) and starts(*single.nodes))
    refused = app("forget", single.followers()[0])
    assert refused.code == 1 and "stop it on every node" in refused.err, refused
    assert app("start", single.wait_leader()).code == 0  # commits behind the expectation
    for node, supervisor in zip(single.nodes, supervisors):
        node.kill9()
        supervisor.terminate()
    for supervisor in supervisors:
        supervisor.wait(30)
    single.restart_dead()
    for node in single.nodes:
        until("all are down", lambda node=node: list(states(node).values()) == ["stopped"] * 3)
    single.wait_follows()
    assert app("forget", single.followers()[0]).code == 0
    until("it is forgotten", lambda: not any(map(states, single.nodes)))


def test_only_root_and_the_owner_stop_the_application(workspace):
    node = Node(workspace, "n1").start().wait_settled()
    program = open_up(workspace)
    assert run(["chown", "60001", node.mnt]).code == 0
    for verb in "stop", "start", "forget":
        refused = run([*user(60002), program, "app", verb, node.mnt])
        assert refused.code == 1 and "only root and the owner" in refused.err, refused
        assert run([*user(60001), program, "app", verb, node.mnt]).code == 0
    assert "nothing was stopped" in app("stop", node).err
    assert app("stop", node, "--force").code == app("halt", node).code == 2
    node.stop()
    assert "setting of the cluster, maintenance" in run([PROGRAM, "log", "--data", node.data]).out


def test_stop_fails_while_a_program_without_a_supervisor_uses_the_mount(single):
    leader, follower = single.wait_follows(), single.followers()[0]
    sql(leader, "a.db", "CREATE TABLE t(x)")
    single.wait_equal()
    with open(follower.path("a.db")):
        failed = app("stop", leader)
        assert failed.code == 1 and f"a program on {follower.address} still has files" in failed.err, failed
        assert "maintenance is on" in failed.out and leader.status()["maintenance"]
        supervise(leader)
        wait_held_back(leader)
        assert app("stop", leader).code == 0, "beside a supervised application, it is a mere reader"


def test_stop_fails_while_the_leader_is_in_use_and_lacks_a_supervisor(single):
    leader, follower = single.wait_follows(), single.followers()[0]
    supervise(follower, *SERVICE)
    until("it stands by", lambda: "standby" in states(leader).values())
    sql(leader, "a.db", "CREATE TABLE t(x)")
    assert run([PROGRAM, "transfer", leader.mnt, "--to", leader.address, "--keep=600"]).code == 0
    with open(leader.path("a.db")):
        failed = app("stop", follower)
    assert failed.code == 1 and f"a program on {leader.address} still has files" in failed.err, failed
    assert app("stop", follower).code == 0


def test_advised_command_runs_as_printed(workspace):
    node = Node(workspace, "it's a $node").start().wait_settled()
    words = shlex.split(app("stop", node).out.split("until: dqlitefs ")[1])
    assert words == ["app", "start", str(node.mnt)] and "maintenance is off" in run([PROGRAM, *words]).out


def test_stop_is_refused_without_a_majority(workspace):
    first, second = Cluster(workspace, 2, ["--commit-timeout=1"]).start().nodes
    second.kill9()
    refused = app("stop", first)
    assert refused.code == 1 and "dqlitefs status" in refused.err and not refused.out, refused
