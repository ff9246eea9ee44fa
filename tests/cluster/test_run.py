"""`dqlitefs run`: programs that follow the lead."""

import signal
import subprocess
import textwrap

import pytest
from harness import PROGRAM, PYTHON, run, sql, until

NOTES = """
    import os, signal, sys, time
    def end(*_):
        print("ends", flush=True)
        sys.exit(7)
    signal.signal(signal.SIGTERM, end)
    print("begins", flush=True)
    time.sleep(1000)
    """


@pytest.fixture
def start(workspace):
    def start(node, *words):
        out = open(workspace.base / f"{node.name}.out", "wb")
        process = subprocess.Popen([PROGRAM, "run", str(node.mnt), "--settle", "0.2", *words], stdout=out)
        workspace.children.append(process)
        process.lines = lambda: (workspace.base / f"{node.name}.out").read_text().split()
        return process

    return start


def test_program_runs_where_the_lead_is(cluster, start):
    leader, other = cluster.wait_follows(), cluster.followers()[0]
    script = textwrap.dedent(NOTES)
    here, there = (start(node, "--on-leader", "--", PYTHON, "-c", script) for node in (leader, other))
    until("it runs on the leader", lambda: here.lines() == ["begins"])
    assert there.lines() == []
    assert run([PROGRAM, "transfer", str(leader.mnt), "--to", other.address]).code == 0
    until("it ends there", lambda: here.lines() == ["begins", "ends"])
    until("and begins here", lambda: there.lines() == ["begins"])
    other.kill9()
    until("it ends with the daemon", lambda: there.lines() == ["begins", "ends"])
    there.send_signal(signal.SIGTERM)
    assert there.wait(20) == 0
    if cluster.wait_follows() is not leader:
        assert here.lines() == ["begins", "ends"]
        here.send_signal(signal.SIGTERM)
        assert here.wait(20) == 0
    else:
        until("it runs again", lambda: here.lines()[-1] == "begins")
        here.send_signal(signal.SIGTERM)
        assert here.wait(20) == 7


def test_changes_are_told(cluster, start):
    leader, other = cluster.wait_follows(), cluster.followers()[0]
    told = start(other, "--on-change", "--", "echo")
    until("it follows", lambda: told.lines() == ["follower"])
    assert run([PROGRAM, "transfer", str(leader.mnt), "--to", other.address]).code == 0
    until("it leads", lambda: told.lines() == ["follower", "leader"])
    cluster.have_lead(leader)  # a leader that stops is a follower in between, perhaps for longer than --settle
    until("it follows again", lambda: told.lines() == ["follower", "leader", "follower"])
    other.stop()
    until("it is down", lambda: told.lines() == ["follower", "leader", "follower", "down"])
    told.send_signal(signal.SIGTERM)
    assert told.wait(20) == 0


def test_it_ends_as_its_program_does(node):
    sql(node, "a.db", "CREATE TABLE t(x)")
    assert run([PROGRAM, "run", str(node.mnt), "--settle", "0", "--", "sh", "-c", "exit 5"]).code == 5
    assert run([PROGRAM, "run", str(node.mnt), "--settle", "0", "--", "sh", "-c", "kill -9 $$"]).code == 137
    missing = run([PROGRAM, "run", str(node.mnt), "--settle", "0", "--", "no-such-program"])
    assert missing.code == 127 and "no-such-program" in missing.err, missing
    for words in ([], [str(node.mnt)], [str(node.mnt), "--settle", "x", "--", "true"]):
        result = run([PROGRAM, "run", *words])
        assert result.code == 2 and result.err, result
