"""The default mode names the programs that need --locks=cluster."""

import contextlib
import os

import pytest

from children import python, start
from conditions import check_notice, provokes
from harness import LEADER_ONLY, PROGRAM, Cluster, Workspace, run, sql, until
from lock_agents import Agent, start_cluster

WRITER = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)
db.execute("SELECT * FROM t").fetchall()
print("open")
for line in sys.stdin:
    try:
        db.executescript(line)
        print("done")
    except sqlite3.OperationalError as error:
        print(error)
        db.rollback()
"""


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield start_cluster(workspace)


def hint(node, kind):
    return next((each for each in node.status()["locks"]["hints"] if each["kind"] == kind), None)


def ask(process, line):
    process.stdin.write(line + "\n")
    process.stdin.flush()
    return process.stdout.readline().strip()


def assert_told_once(node, kind, process, file):
    found = until(f"the hint {kind}", lambda: hint(node, kind))
    assert (found["pid"], found["file"]) == (process.pid, file)
    assert "--locks=cluster" in found["text"]
    (line,) = [line for line in node.log_text().splitlines() if found["text"] in line]
    assert f'process="{process.pid} ({found["name"]})" name={file}' in line
    shown = f"hint     process {process.pid} ({found['name']}) at {file} {found['text']}\n"
    assert shown in run([PROGRAM, "status", node.mnt]).out


@provokes("assumes-one-machine")
def test_each_lock_that_holds_on_one_node_is_told_once(three):
    node, _, quiet = three.nodes
    sql(node, "guarded.db", "CREATE TABLE t(x)", busy_ms=60000)
    agents = {name: Agent(node, name) for name in ("LOCK", "guarded.db")}
    for _ in range(2):
        assert agents["guarded.db"]("flock(fd, EX), flock(fd, UN)") == "(None, None)"
    assert agents["LOCK"]("os.lockf(fd, os.F_LOCK, 0), flock(os.open('.', os.O_RDONLY), EX)") == "(None, None)"
    harmless = Agent(quiet, "job")
    assert harmless("flock(fd, EX), os.close(os.open('new', os.O_CREAT | os.O_EXCL))") == "(None, None)"
    for kind, name in ("flock", "guarded.db"), ("fcntl", "LOCK"):
        assert_told_once(node, kind, agents[name].process, name)
    assert_told_once(node, "directory", agents["LOCK"].process, ".")
    assert quiet.status()["locks"] == {"mode": "node", "differs_on": [], "hints": []}
    check_notice(node, "assumes-one-machine")
    assert not quiet.status()["notices"]


def test_no_hints_where_only_the_leader_writes(workspace):
    leader = Cluster(workspace, options=[LEADER_ONLY]).start().wait_follows()
    sql(leader, "guarded.db", "CREATE TABLE t(x)")
    python(leader, "import fcntl; fcntl.flock(open('guarded.db'), fcntl.LOCK_EX)")
    assert leader.status()["locks"]["hints"] == []


@pytest.mark.parametrize("mode, number", [("WAL", 0), ("DELETE", 1)])
def test_refused_writer_that_does_not_retry_is_told(three, mode, number):
    node, other = three.nodes[number], three.nodes[2]
    name = f"{mode}.db"
    sql(other, name, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)", busy_ms=60000)
    three.wait_shown(name)
    plain, patient = start(node, WRITER, name), start(other, WRITER, name)
    assert [writer.stdout.readline() for writer in (plain, patient)] == ["open\n"] * 2

    def is_refused():
        """The first attempt may come before the node traces, or after the delegation."""
        assert ask(patient, "BEGIN IMMEDIATE; INSERT INTO t VALUES(1); COMMIT") == "done"
        if ask(plain, "BEGIN; SELECT * FROM t; INSERT INTO t VALUES(2); COMMIT") != "database is locked":
            return False
        with contextlib.suppress(AssertionError):
            return until("the hint", lambda: hint(node, "refused-writer"), timeout=5)

    until("a refusal is noticed", is_refused)
    assert_told_once(node, "refused-writer", plain, name)
    assert hint(other, "refused-writer") is None


def test_writer_that_is_refused_by_an_open_transaction_gets_no_hint(workspace):
    node, other, _ = start_cluster(workspace).nodes
    sql(other, "busy.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x)", busy_ms=60000)
    holder = start(other, WRITER, "busy.db")
    assert (holder.stdout.readline(), ask(holder, "BEGIN IMMEDIATE")) == ("open\n", "done")
    plain = start(node, WRITER, "busy.db")
    assert plain.stdout.readline() == "open\n"
    until("the node traces", lambda: traces(node) >= 1)

    def is_sampled():
        assert ask(plain, "BEGIN; SELECT * FROM t; INSERT INTO t VALUES(2); COMMIT") == "database is locked"
        with contextlib.suppress(AssertionError):
            return until("a sample begins", lambda: traces(node) > 1, timeout=2)

    until("a refusal is sampled", is_sampled)
    until("the sample has ended", lambda: traces(node) <= 1)
    assert hint(node, "refused-writer") is None


def traces(node):
    """A trace has one perf event for each CPU."""
    return run(["ls", "-l", f"/proc/{node.process.pid}/fd"]).out.count("perf_event") / os.cpu_count()
