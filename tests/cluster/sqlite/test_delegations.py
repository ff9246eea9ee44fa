"""Write delegations: programs on all nodes write at once, and leadership stays where it is.

The tests share one cluster. The rules themselves are tested in tests/unit/test_walrepl_delegations.c.
"""

import re
import subprocess
import time

import pytest

from counters import (
    INCREMENT,
    MODES,
    SCHEMA,
    VALUE,
    acknowledged,
    check_counters,
    counting,
    make,
    stop_counting,
    strike,
    wait_closed,
)
from harness import (
    LEADER_ONLY,
    PROGRAM,
    PYTHON,
    WORKERS,
    Cluster,
    Connection,
    Hang,
    Network,
    SqlError,
    Workspace,
    run,
    sql,
    until,
)
from members import wipe
from releases import OLDEST

LOCKED = "SQLITE_BUSY"


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster.start()


@pytest.fixture
def cluster(shared):
    return shared


def alone(node, db):
    """A connection that has opened the database before any other node does."""
    connection = Connection(node, db)
    connection.execute(VALUE)
    return connection


def holder(cluster, db):
    return cluster.wait_leader().database(db)["delegation"]["holder"]


def node_id(node):
    return node.status()["node"]


def is_refused(connection, statement=INCREMENT):
    try:
        connection.execute(statement)
    except SqlError as error:
        assert error.code == LOCKED, error
        return True
    return False


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_program_that_is_alone_needs_no_busy_timeout_on_any_node(cluster, db, mode):
    term = cluster.wait_follows().status()["term"]
    sql(cluster.followers()[0], db, f"PRAGMA journal_mode={mode}; {SCHEMA}")
    scripts = [
        f"BEGIN; {VALUE}; {INCREMENT}; COMMIT",
        f"PRAGMA locking_mode=EXCLUSIVE; {INCREMENT}",
        f"PRAGMA journal_mode=MEMORY; {INCREMENT}; PRAGMA journal_mode={mode}",
        f"{INCREMENT}; PRAGMA wal_checkpoint(TRUNCATE); VACUUM",
    ]
    for script in scripts:
        for node in cluster.nodes:
            wait_closed(cluster, db)
            sql(node, db, script)
    assert cluster.wait_same(db, VALUE) == str(len(scripts) * len(cluster.nodes))
    assert cluster.wait_follows().status()["term"] == term


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_open_does_not_overtake_the_opening_of_the_fence(cluster, db, mode):
    """The delegation has come, but the applier has had no processor yet, and the fence is still closed."""
    make(cluster, db, mode)
    late, other = cluster.followers()
    with alone(other, db), Connection(late, db) as fenced:
        assert fenced.value(VALUE) == 0
    wait_closed(cluster, db)
    command = [PYTHON, "-B", WORKERS / "hold_thread.py", str(late.process.pid), "applier"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holding:
        assert holding.stdout.readline() == b"held\n"
        idle = Connection(late, db)
        idle.send("SELECT 1")
        until("its open has fetched the delegation", lambda: late.database(db)["delegation"]["holder"] == node_id(late))
        writer = Connection(late, db)
        writer.send(INCREMENT)
        with pytest.raises(Hang):
            writer.receive(0.5)
    with idle, writer:
        writer.receive()
    assert cluster.wait_same(db, VALUE) == "1"


def test_programs_that_start_together_switch_a_new_database_to_wal(cluster, db):
    """SQLite does not retry that PRAGMA. The manual excuses it only if the creator commits late."""
    wal, patience_s = "PRAGMA journal_mode=WAL", 0.49
    first, *others = connections = [Connection(node, db, busy_ms=60000) for node in cluster.nodes]
    began = time.monotonic()
    first.execute("SELECT 1")
    for connection in others:
        connection.send(wal)
    time.sleep(0.1)  # a head start for the others, which the result must not depend on
    first.send(wal)
    refused = []
    for connection in connections:
        try:
            assert connection.receive() == [("wal",)]
        except SqlError as error:
            assert error.code == LOCKED
            refused.append(connection)
    assert not refused or time.monotonic() - began >= patience_s
    for connection in refused:
        until("its retry succeeds", lambda c=connection: not is_refused(c, wal))
    for connection in connections:
        with connection:
            connection.execute("CREATE TABLE IF NOT EXISTS t(x)")
            connection.execute("INSERT INTO t VALUES(1)")
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == "3"


def test_open_transactions_on_three_nodes_commit_side_by_side(cluster, db):
    connections = [Connection(node, f"{node.name}_{db}") for node in cluster.nodes]
    for connection in connections:
        connection.execute("PRAGMA locking_mode=EXCLUSIVE")
        connection.execute("BEGIN")
        connection.execute("CREATE TABLE t AS SELECT 7 AS x")
    for node, connection in zip(cluster.nodes, connections):
        connection.execute("COMMIT")
        cluster.wait_caught_up()
        assert holder(cluster, f"{node.name}_{db}") == node.status()["node"]
    for node, connection in zip(cluster.nodes, connections):
        connection.close()
        assert cluster.wait_same(f"{node.name}_{db}", "SELECT x FROM t") == "7"


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_open_transaction_delays_its_database_alone_and_status_says_so(cluster, db, mode):
    make(cluster, db, mode)
    leader, (first, second) = cluster.wait_follows(), cluster.followers()
    with alone(first, db) as writer, Connection(second, db, busy_ms=20000) as patient:
        writer.execute("BEGIN IMMEDIATE")
        writer.execute(INCREMENT)
        patient.send("BEGIN IMMEDIATE")
        waiting = until("the leader knows who waits", lambda: leader.database(db)["delegation"]["waiting"])
        assert waiting == [second.status()["node"]]
        assert f"delegated to {first.status()['node']}" in leader.text_status()
        until("the holder says so", lambda: f"another node waits for {db}" in first.text_status())
        why = rf"waited \d+ ms to write {db}: the holder is writing"
        until("the waiting node says why", lambda: re.search(why, second.text_status()))
        sql(second, f"other_{db}", SCHEMA)
        writer.execute("PRAGMA busy_timeout=20000")
        writer.execute("COMMIT")
        patient.receive()
        assert patient.value(VALUE) == 1
        patient.execute("COMMIT")


def test_writer_without_a_busy_timeout_fetches_the_delegation(cluster, db):
    make(cluster, db)
    first, second = cluster.followers()
    with alone(first, db) as former, Connection(second, db) as next_one:
        former.execute(INCREMENT)
        next_one.execute(INCREMENT)
        assert holder(cluster, db) == second.status()["node"]
        assert next_one.value(VALUE) == 2


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_killed_writer_keeps_no_other_node_out(cluster, db, mode):
    make(cluster, db, mode)
    first, second = cluster.followers()
    with Connection(first, db) as idle, Connection(first, db) as doomed:
        assert idle.value(VALUE) == 0
        doomed.execute("PRAGMA cache_size=5")
        doomed.execute("BEGIN")
        doomed.execute("INSERT INTO steps SELECT 1, zeroblob(1000000)")
        doomed.kill9()
        sql(second, db, INCREMENT, busy_ms=15000)
    assert cluster.wait_same(db, "SELECT value, (SELECT count(*) FROM steps) FROM counter") == "1|0"


def test_paused_holder_loses_it_and_its_late_commit_is_refused(cluster, db):
    make(cluster, db)
    first, second = cluster.followers()
    with Connection(first, db) as late:
        late.execute("BEGIN IMMEDIATE")
        assert late.value(VALUE) == 0
        first.pause()
        try:
            sql(second, db, "UPDATE counter SET value = 10", busy_ms=15000)
        finally:
            first.resume()
        with pytest.raises(SqlError):
            late.execute(INCREMENT)
            late.execute("COMMIT")
    sql(first, db, INCREMENT, busy_ms=15000)
    assert cluster.wait_same(db, VALUE) == "11"


def test_transfer_closes_no_fence(cluster, db):
    make(cluster, db)
    leader, other = cluster.wait_follows(), cluster.followers()[0]
    with alone(leader, db) as writer, Connection(other, db) as reader:
        assert reader.value(VALUE) == 0
        writer.execute("BEGIN")
        writer.execute(INCREMENT)
        cluster.have_lead(other)
        writer.execute("COMMIT")
        writer.execute(INCREMENT)
        assert holder(cluster, db) == leader.status()["node"]
    assert cluster.wait_same(db, VALUE) == "2"


def test_drained_node_refuses_writers_until_that_is_undone(cluster, db):
    make(cluster, db)
    node = cluster.followers()[0]
    with Connection(node, db) as writer:
        writer.execute(INCREMENT)
        assert run([PROGRAM, "drain", node.mnt]).code == 0
        try:
            until("it holds nothing", lambda: node.status()["delegations"]["held"] == 0)
            assert is_refused(writer)
            until("it says why", lambda: is_refused(writer) and "this node is drained" in node.text_status())
            assert "Read-only" in run(["mkdir", node.path(f"{db}.d")]).err
        finally:
            assert run([PROGRAM, "drain", "--undo", node.mnt]).code == 0
        until("it writes again", lambda: not is_refused(writer))
    assert cluster.wait_same(db, VALUE) == "2"


@pytest.mark.soak
def test_writers_on_all_nodes_lose_no_update_under_faults(cluster):
    for mode in MODES[:2]:
        make(cluster, f"{mode}.db", mode)
    counters = [(f"{mode}.db", node, counting(node, f"{mode}.db")) for mode in MODES[:2] for node in cluster.nodes]
    processes = [process for _, _, process in counters]
    for fault in ("kill", "pause", "end", "cut"):
        stop_counting(processes)
        strike(cluster, fault)
    until("each has written", lambda: stop_counting(processes), 30)
    check_counters(cluster, [(db, node, acknowledged(process)) for db, node, process in counters])


def test_emptied_node_joins_while_two_others_write_in_turns(cluster, db):
    make(cluster, db)
    node = cluster.followers()[0]
    node.stop()
    wipe(node)
    writers = {one: counting(one, db) for one in cluster.nodes if one is not node}
    node.start(join=cluster.wait_leader().address)
    assert all(writer.poll() is None for writer in writers.values()), "they wrote until then"
    until("each has written", lambda: stop_counting(list(writers.values())))
    cluster.wait_voters()
    check_counters(cluster, [(db, one, acknowledged(writer)) for one, writer in writers.items()])


def restart(cluster, node):
    node.stop()
    node.start()
    cluster.wait_voters()


def test_leader_that_does_not_follow_writers_is_the_only_writer(workspace, db):
    cluster = Cluster(workspace).start(hold=OLDEST)  # at that level each node has its own mode
    make(cluster, db)
    jealous, other = cluster.followers()
    usual = jealous.options
    jealous.options = [LEADER_ONLY]
    restart(cluster, jealous)
    wait_closed(cluster, db)
    with alone(other, db) as first, Connection(jealous, db) as second:
        first.execute(INCREMENT)
        assert is_refused(second)
        cluster.have_lead(jealous)
        until("the other node stops delegating", lambda: not other.status()["delegations"]["on"])
        until("the leader writes", lambda: not is_refused(second))
        assert is_refused(first)
        until("it says why", lambda: is_refused(first) and "mounted with --mode=single" in other.text_status())
        assert "Read-only" in run(["mkdir", other.path(f"{db}.d")]).err
        cluster.have_lead(other)
        until("the new leader writes", lambda: not is_refused(first))
    jealous.options = usual
    restart(cluster, jealous)
    assert cluster.wait_same(db, VALUE) == "3"
