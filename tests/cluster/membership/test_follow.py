"""The lead follows the writer: programs on all nodes write, and none knows which of them leads. This is how a
cluster works below format level 6; test_delegations.py has the others.

All tests share one cluster, in the order in which they stand here. What decides who leads when is tested without one:
tests/unit/test_fusefs_tenure.c.
"""

import re
import time

import pytest

from counters import MODES, SCHEMA, acknowledged, check_order, counting, stop_counting, strike
from conditions import check_notice, provokes
from harness import PROGRAM, PYTHON, WORKERS, Cluster, Connection, Network, SqlError, Workspace, run, sql, until
from members import wipe

PAUSE_MS = 40  # between two transactions of a counter
LOCKED = "SQLITE_BUSY"


@pytest.fixture(scope="module")
def cluster():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        cluster = Cluster(
            workspace,
            hosts=network.hosts,
            prefixes=network.prefixes(),
        )
        cluster.network = network
        cluster.start(hold=5)
        for mode in MODES:
            # the first database is made on the leader, the others on a node that does not lead
            maker = cluster.wait_follows() if mode == "WAL" else cluster.followers()[0]
            sql(maker, f"{mode}.db", SCHEMA, busy_ms=10000)
            sql(maker, f"{mode}.db", f"PRAGMA journal_mode={mode}", busy_ms=10000)
        cluster.wait_equal()
        yield cluster


def follow(node):
    return node.status()["follow_writer"]


def wait_counting(processes):
    """Until they have committed some more transactions."""

    def acks():
        return sum(process.output.read_text().count("ack ") for process in processes)

    goal = acks() + 30
    until("they write", lambda: acks() >= goal)


def test_counters_writers_on_all_nodes_and_faults_lose_no_update(cluster):
    counters = [(mode, node, counting(node, f"{mode}.db", 0, PAUSE_MS)) for mode in MODES for node in cluster.nodes]
    processes = [process for _, _, process in counters]
    for fault in ("kill", "pause", "end", "cut"):
        wait_counting(processes)
        strike(cluster, fault)
    wait_counting(processes)
    until("each has written", lambda: stop_counting(processes))
    found = [(mode, node, acknowledged(process)) for mode, node, process in counters]
    for mode in MODES:
        cluster.check_sound(f"{mode}.db")
        rows = sql(cluster.nodes[0], f"{mode}.db", "SELECT value, name FROM steps ORDER BY value", busy_ms=5000)
        names = dict(line.split("|") for line in rows.splitlines())
        total = sql(cluster.nodes[0], f"{mode}.db", "SELECT value FROM counter", busy_ms=5000)
        assert list(names) == [str(i + 1) for i in range(int(total))], "an update was lost"
        for of, node, steps in found:
            if of != mode:
                continue
            assert steps, f"{node} never came to write to {mode}.db"
            for value, _, _ in steps:
                assert names.get(str(value)) == node.name, f"the {value} of {node} is not there"
        check_order([step for of, _, steps in found if of == mode for step in steps])
    assert sum(follow(node)["given"] for node in cluster.nodes) > 0


def test_names_change_on_any_node(cluster):
    def shell(node, script):
        result = run(["sh", "-ec", script], cwd=node.mnt)
        assert result.code == 0, f"{script} on {node}: {result}"

    def elsewhere(path="."):
        """Where others' names come a little later."""
        node = cluster.followers()[0]
        until(f"{node} has {path}", lambda: run(["test", "-e", node.path(path)]).code == 0)
        return node

    shell(elsewhere(), "mkdir d d/e")
    # SQLite waits for nobody when the first statement is this one
    sql(elsewhere("d/e"), "d/new.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES (1)")
    shell(elsewhere("d/new.db"), "mv d/new.db d/e/moved.db")
    copy = elsewhere("d/e/moved.db")
    shell(copy, "cp d/e/moved.db d/copy.db")
    assert cluster.wait_same("d/copy.db", "SELECT x FROM t") == "1"
    shell(elsewhere("d/copy.db"), "rm d/copy.db d/e/moved.db")
    shell(elsewhere(), "rm -rf d")
    for node in cluster.nodes:
        until(f"it is gone on {node}", lambda: run(["test", "-e", node.path("d")]).code != 0)


def test_open_transaction_on_the_leader_is_not_ended(cluster):
    leader, other = cluster.wait_follows(), cluster.followers()[0]
    with Connection(leader, "WAL.db", busy_ms=5000) as holder, Connection(other, "WAL.db") as hasty:
        holder.execute("BEGIN IMMEDIATE")
        holder.execute("UPDATE counter SET value = value + 1")
        before = int(hasty.value("SELECT value FROM counter"))

        def refused():
            with pytest.raises(SqlError) as error:
                hasty.execute("UPDATE counter SET value = value + 1")
            assert error.value.code == LOCKED
            return follow(other)["waits_for"] == "a transaction is open on the leader"

        until("the other node is told why", refused)
        for node, words in ((other, "to write"), (leader, "requested leadership for")):
            line = rf"{words}.*: a transaction is open on the leader\n"
            until(f"{node} says so", lambda: refused() and re.search(line, node.text_status()))
        with Connection(other, "DELETE.db", busy_ms=20000) as patient:  # of another database, too
            patient.send("UPDATE counter SET value = value + 0 RETURNING 4711")
            time.sleep(0.3)
            holder.execute("COMMIT")
            assert patient.receive() == [(4711,)]
        assert follow(other)["got"] > 0
        until("the commit is there", lambda: hasty.value("SELECT value FROM counter") == before + 1)


def test_transfer_by_hand_keeps_the_lead_where_it_is(cluster):
    leader, other = cluster.wait_follows(), cluster.followers()[0]
    with Connection(leader, "WAL.db") as former:
        result = run([PROGRAM, "transfer", leader.mnt, "--to", other.address, "--keep", "600"])
        assert result.code == 0, result

        def refused():
            with pytest.raises(SqlError):
                former.execute("UPDATE counter SET value = value + 1")
            return "pinned leadership" in (follow(leader)["waits_for"] or "")

        until("the former leader is told why", refused)
        made = run(["mkdir", leader.path("d")])
        assert made.code != 0 and "Read-only file system" in made.err, made
        assert cluster.wait_follows() is other
        assert "has pinned leadership" in other.text_status()
        result = run([PROGRAM, "transfer", other.mnt, "--to", other.address, "--keep", "1"])
        assert result.code == 0, result
    sql(leader, "WAL.db", "UPDATE counter SET value = value + 1", busy_ms=20000)


def test_emptied_node_joins_while_two_others_write_in_turns(cluster):
    """Its former self has to go first, for which one of them must lead for a moment longer than they mostly do."""
    node = cluster.followers()[0]
    node.stop()
    wipe(node)
    writers = [counting(one, "WAL.db", 0, PAUSE_MS) for one in cluster.nodes if one is not node]
    node.start(join=cluster.wait_leader().address)
    assert all(writer.poll() is None for writer in writers), "they wrote until then"
    until("each has written", lambda: stop_counting(writers))
    for writer in writers:
        assert acknowledged(writer)
    cluster.check_sound("WAL.db")


@provokes("no-lock-tracing")
def test_node_that_hears_of_no_locks_says_so_and_works_as_before(cluster):
    node = cluster.followers()[0]
    node.stop()
    node.prefix += [PYTHON, str(WORKERS / "refuse.py"), "perf_event_open"]
    node.start()
    leader = next(one for one in cluster.nodes if one is not node)
    sql(leader, "WAL.db", "UPDATE counter SET value = value + 1", busy_ms=20000)
    with Connection(node, "WAL.db") as connection:
        connection.execute("SELECT * FROM counter")
        until("a line says what to allow", lambda: "allow perf_event_open()" in node.log_text())
        assert follow(node)["deaf"]
        check_notice(node, "no-lock-tracing")
        with pytest.raises(SqlError) as error:
            connection.execute("UPDATE counter SET value = value + 1")
        assert error.value.code == LOCKED
    cluster.check_sound("WAL.db")
