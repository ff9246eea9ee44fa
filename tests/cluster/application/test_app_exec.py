"""`dqlitefs app exec` runs a command on a node that leads for it, and `dqlitefs leads` guards a scheduled job."""

import json
import signal
import subprocess
from contextlib import contextmanager

import pytest

from harness import PROGRAM, Cluster, run, sql, until
from pauses import ask
from processes import has_ended
from run_maintenance import SERVICE, app, starts, supervise
from users import ALICE, open_up, user


@pytest.fixture
def single(workspace):
    cluster = Cluster(workspace, options=["--mode=single"]).start()
    for node in cluster.nodes:
        supervise(node, *SERVICE)
    until("it runs", lambda: starts(cluster.wait_leader()))
    return cluster


def execute(node, *command):
    return run([PROGRAM, "app", "exec", node.mnt, "--", *command])


@contextmanager
def executing(node):
    """Its command succeeds after a line of input."""
    words = [PROGRAM, "app", "exec", node.mnt, "--", "sh", "-c", "echo; read line"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(words, text=True, **pipes) as process:
        assert process.stdout.readline() == "\n", process.stderr.read()
        yield process


def running(cluster):
    return [node for node in cluster.nodes if not all(map(has_ended, starts(node)))]


def test_follower_writes_and_then_runs_the_application(single):
    node = single.followers()[0]
    result = execute(node, "sqlite3", node.mnt / "new.db", "CREATE TABLE t(x); SELECT 7")
    assert (result.code, result.out) == (0, "7\n"), result
    assert running(single) == [node]
    assert sql(node, "new.db", "SELECT name FROM sqlite_master") == "t"
    assert execute(node, "/no/such/program").code == 127
    assert running(single) == [node]
    assert execute(node).code == 2


def test_failure_that_changes_nothing_resumes_the_application(single):
    node = single.followers()[0]
    sql(single.wait_leader(), "app.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    result = execute(node, "sh", "-c", f"sqlite3 {node.mnt}/app.db 'SELECT count(*) FROM t'; exit 3")
    assert (result.code, result.out) == (3, "0\n") and running(single) == [node], result


def test_failure_that_leaves_only_empty_files_resumes_the_application(single):
    node = single.followers()[0]
    for script in ("sqlite3 mistyped.db 'SELECT * FROM t'", "mkdir new; touch new/file; : >log; false"):
        result = execute(node, "sh", "-c", f"cd {node.mnt}; {script}")
        assert result.code == 1 and running(single) == [node], result
    (node.mnt / "log").write_text("data")
    assert "stays stopped" in execute(node, "sh", "-c", f": >{node.mnt}/log; false").err


def test_failure_after_a_write_leaves_maintenance_on_and_so_does_the_next_command(single):
    node = single.followers()[0]
    for code in (3, 0):
        result = execute(node, "sh", "-c", f"echo >>{node.mnt}/half; exit {code}")
        assert result.code == code and f"dqlitefs app start {node.mnt}" in result.err, result
        assert node.status()["maintenance"] and not running(single)


def test_command_keeps_leadership_and_outlives_its_connection(single):
    node, other = single.followers()
    with executing(node) as process:
        until("the other node knows", lambda: any("exec" in facts for facts in other.status()["facts"].values()))
        transfer = run([PROGRAM, "transfer", other.mnt, "--to", other.address])
        drain = run([PROGRAM, "drain", node.mnt])
        for result in (transfer, drain, app("start", other), execute(other, "true"), execute(node, "true")):
            assert result.code == 1 and f"runs on {node.address}" in result.err, result
        assert not running(single)
        process.stderr.close()
        process.send_signal(signal.SIGHUP)
        process.stdin.write("\n")
    assert process.returncode == 0 and running(single) == [node]


@pytest.mark.parametrize("number", [signal.SIGTERM, pytest.param(signal.SIGKILL, marks=pytest.mark.soak)])
def test_killed_command_starts_nothing(single, number):
    node = single.followers()[0]
    with executing(node) as process:
        process.send_signal(number)
        assert process.wait() in (128 + number, -signal.SIGKILL)
    assert node.status()["maintenance"] and not running(single)
    until("the application can be resumed", lambda: app("start", node).code == 0)


def test_lost_leadership_is_no_success(single):
    node, other = single.followers()
    with executing(node) as process:
        term = node.status()["term"]
        node.pause()
        until("there is an election", lambda: other.status()["term"] > term)
        node.resume()
        until("the node knows", lambda: node.status()["term"] > term)
        _, errors = process.communicate("\n")
    assert process.returncode == 1 and "lost leadership" in errors
    assert not running(single)


def test_guard_passes_on_the_leader_outside_maintenance(single, workspace):
    leader, program = single.wait_leader(), open_up(workspace)

    def passing():
        results = {node: run([*user(ALICE), program, "leads", node.mnt]) for node in single.nodes}
        assert not any(result.out or result.err for result in results.values())
        return [node for node, result in results.items() if result.code == 0]

    assert passing() == [leader]
    assert app("stop", leader).code == 0
    assert not passing()


def test_guard_refuses_a_replaced_version(workspace):
    program = open_up(workspace)
    leader = Cluster(workspace, options=["--mode=single"]).start().wait_leader()
    assert "error" not in json.load(ask(leader, command="maintenance", outdated="app 1"))
    for version, code in ("app 1", 1), (None, 1), ("app 2", 0):
        json.load(ask(leader, command="facts", topic="application", value={"version": version}, valid_ms=600000))
        result = run([*user(ALICE), program, "leads", leader.mnt])
        assert (result.code, "outdated" in result.err) == (code, bool(code)), result
