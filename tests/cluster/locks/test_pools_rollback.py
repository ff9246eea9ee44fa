"""The connections of one process share a read lock. With a rollback journal, none of them begins to read old rows."""

import os
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest

from freshness import fresh_nodes, reads
from harness import PATIENCE, Cluster, Network, Workspace, read_proc, sql, until
from pauses import standstill

VALUE = "SELECT n FROM t"
REFUSED = "SQLITE_IOERR_FSTAT"
ROWS = 300


@contextmanager
def cluster_with(commit_timeout, mode="all"):
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = ["--election-timeout=2000", f"--commit-timeout={commit_timeout}", f"--mode={mode}"]
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster.start()


@pytest.fixture(scope="module")
def hasty():
    with cluster_with(8) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def patient():
    with cluster_with(600) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def single():
    with cluster_with(8, "single") as cluster:
        yield cluster


@contextmanager
def cut_off(cluster):
    cluster.network.cut(2)
    try:
        yield
    finally:
        cluster.network.heal(2)


@contextmanager
def pool(cluster, db):
    """The leader, the last node, and two connections there that have read the database."""
    cluster.wait_voters()
    cluster.have_lead(cluster.nodes[0])
    fresh_nodes(cluster)
    leader, _, there = cluster.nodes
    rows = f"SELECT zeroblob(2000) FROM generate_series(1, {ROWS})"
    sql(leader, db, f"PRAGMA page_size = 512; CREATE TABLE t AS SELECT 0 AS n; CREATE TABLE large AS {rows}")
    with ExitStack() as stack:
        options = {"timeout": PATIENCE, "isolation_level": None, "check_same_thread": False}
        connections = [stack.enter_context(closing(sqlite3.connect(there.path(db), **options))) for _ in range(2)]
        for connection in connections:
            assert value(connection) == 0
        yield leader, there, *connections


def value(connection):
    try:
        return connection.execute(VALUE).fetchall()[0][0]
    except sqlite3.OperationalError as error:
        return error.sqlite_errorname


@pytest.mark.parametrize("kind, begin", [("hasty", "BEGIN"), ("hasty", "BEGIN IMMEDIATE"), ("single", "BEGIN")])
def test_new_read_gets_nothing_old_on_a_node_that_is_cut_off_or_back(request, db, kind, begin):
    cluster = request.getfixturevalue(kind)
    with pool(cluster, db) as (leader, there, first, second):
        first.execute(begin)
        assert value(first) == value(second) == 0
        with cut_off(cluster):
            sql(leader, db, "UPDATE t SET n = 1", busy_ms=20000)
            assert value(second) == REFUSED
            assert os.stat(there.path(db)).st_size
            assert len(first.execute("SELECT * FROM large").fetchall()) == ROWS
        fresh_nodes(cluster)
        assert value(second) == REFUSED
        assert value(first) == 0
        first.execute("ROLLBACK")
        assert value(second) == value(first) == 1


def test_new_read_gets_nothing_old_from_a_database_that_is_about_to_be_removed(hasty, db):
    with pool(hasty, db) as (leader, there, first, second):
        first.execute("BEGIN")
        assert value(first) == 0
        with ExitStack() as stack:
            with cut_off(hasty):
                sql(leader, db, "UPDATE t SET n = 1", busy_ms=20000)
                leader.path(db).unlink()
                stack.enter_context(standstill(there))
            index = leader.status()["commit_index"]
            until("the entries are delivered", lambda: there.status()["applied_index"] >= index)
            assert value(second) == REFUSED


def test_writer_in_a_pool_can_roll_back_on_a_stale_node(hasty, db):
    with pool(hasty, db) as (_, there, first, second):
        first.executescript("PRAGMA cache_size = 1; BEGIN; UPDATE t SET n = 1; INSERT INTO large SELECT * FROM large")
        with cut_off(hasty):
            until("the node is stale", lambda: not reads(there)["fresh"])
            first.execute("ROLLBACK")
            assert not (there.data / f"{db}-journal").exists()
        fresh_nodes(hasty)
        assert value(second) == value(first) == 0


@pytest.mark.parametrize("misses", [False, True], ids=["nothing missed", "commit missed"])
def test_read_that_waits_for_its_node_fails_only_if_that_has_missed_a_commit(patient, db, misses):
    with pool(patient, db) as (leader, there, first, second), ThreadPoolExecutor(1) as threads:
        thread = threads.submit(threading.get_native_id).result()
        first.execute("BEGIN")
        assert value(first) == 0
        with cut_off(patient):
            until("the node is stale", lambda: not reads(there)["fresh"])
            if misses:
                sql(leader, db, "UPDATE t SET n = 1", busy_ms=20000)
            result = threads.submit(value, second)
            until("the read waits", lambda: b"request_wait" in read_proc(thread, "wchan"))
            assert value(first) == 0
        assert result.result(PATIENCE) == (REFUSED if misses else 0)
        first.execute("COMMIT")
        assert value(second) == value(first) == int(misses)


def test_pool_gets_no_error_in_an_election(patient, db):
    with pool(patient, db) as (leader, there, first, second):
        first.execute("BEGIN")
        assert value(first) == 0
        periods = reads(there)["stale_periods"]

        def is_over():
            state = reads(there)
            results.add(value(second))
            return state["fresh"] and state["stale_periods"] > periods

        results = set()
        leader.pause()
        try:
            until("the node has been stale, and is fresh again", is_over)
        finally:
            leader.resume()
        assert results == {0} and value(first) == 0
