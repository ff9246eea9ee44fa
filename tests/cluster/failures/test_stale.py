"""A node declares itself stale before it could answer with old data."""

import json
import os
import sqlite3
import stat
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
from freshness import fresh_nodes, reads
from harness import Cluster, Connection, Network, Workspace, run, sql, until
from releases import OLDEST

VALUE = "SELECT n FROM t"


@contextmanager
def networked(hold=None):
    with Workspace() as workspace:
        network = Network(workspace, 3)
        cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        for node in cluster.nodes:
            node.options += ["--http", "127.0.0.1:9000"]  # each has a network namespace of its own
        yield cluster.start(hold=hold)


@pytest.fixture(scope="module")
def shared():
    with networked() as cluster:
        yield cluster


@pytest.fixture(scope="module")
def unrelayed():
    """At this format level no confirmation goes through the leader, so one cut link keeps it from the writer."""
    with networked(hold=OLDEST) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    """The first node leads."""
    shared.wait_voters()
    shared.have_lead(shared.nodes[0])
    return shared


def must(*command):
    result = run(command)
    assert result.code == 0, result
    return result.out


def get(node, route):
    """Returns the code and the text."""
    script = """if True:
        import http.client, sys
        connection = http.client.HTTPConnection("127.0.0.1", 9000)
        connection.request("GET", sys.argv[1])
        answer = connection.getresponse()
        print(answer.status, answer.read().decode(), end="")"""
    code, text = must(*node.prefix, sys.executable, "-c", script, route).split(" ", 1)
    return int(code), text


@contextmanager
def unheard(cluster, node, other):
    """No packet of `node` reaches `other`."""
    route = ["ip", "-n", cluster.network.names[cluster.nodes.index(node)], "route"]
    host = cluster.network.hosts[cluster.nodes.index(other)]
    must(*route, "add", "blackhole", host)
    try:
        yield
    finally:
        must(*route, "del", "blackhole", host)


def shared_counter(writer_node, reader_node, db):
    sql(writer_node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 0 AS n", busy_ms=20000)
    reader = Connection(reader_node, db)
    assert reader.value(VALUE) == 0
    writer = Connection(writer_node, db, busy_ms=20000)
    writer.execute("UPDATE t SET n = 1")
    return writer, reader


def test_open_connection_sees_the_first_commits_of_a_database_with_any_name(cluster):
    nodes = fresh_nodes(cluster)
    for i in range(12):
        name = f"tenant{i}"
        here, there = nodes[i % 3], nodes[(i + 1 + i // 6) % 3]
        with (
            closing(sqlite3.connect(there.path(name), timeout=20)) as reader,
            closing(sqlite3.connect(here.path(name), isolation_level=None, timeout=20)) as writer,
        ):
            assert reader.execute("SELECT count(*) FROM sqlite_master").fetchall() == [(0,)]
            for tables in (1, 2, 3):
                writer.execute(f"CREATE TABLE t{tables}(x)")
                assert reader.execute("SELECT count(*) FROM sqlite_master").fetchall() == [(tables,)]


def lock_directory(node, name, witness):
    """Starts an rmdir on `node`. It holds the kernel's lock on the parent while it waits for a paused node."""
    process = subprocess.Popen(["rmdir", node.path(name)])
    until("the rmdir is committed", lambda: not witness.path(name).exists())
    return process


def test_directory_swap_shows_on_a_node_whose_kernel_has_the_parent_locked(workspace):
    cluster = Cluster(workspace, options=["--election-timeout", "2000"]).start()
    here, there, paused = fresh_nodes(cluster)
    for name in ("current", "next", "junk1", "junk2"):
        here.path(name).mkdir()
    assert there.path("current").is_dir()
    paused.pause()
    try:
        here.path("junk1").rmdir()  # from now on, this node does not wait for the paused one
        slow = lock_directory(there, "junk2", here)
        here.path("current").rename(here.path("old"))
        here.path("next").rename(here.path("current"))
        there.path("current/upload").write_text("data")
        assert slow.wait(20) == 0
    finally:
        paused.resume()
    assert (os.listdir(here.path("current")), os.listdir(here.path("old"))) == (["upload"], [])


def test_node_that_cannot_expire_the_name_of_an_open_database_is_stale(workspace):
    cluster = Cluster(workspace, options=["--election-timeout", "2000"]).start()
    here, there, paused = fresh_nodes(cluster)
    for name in ("junk1", "junk2"):
        here.path(name).mkdir()
    sql(here, "a.db", "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, "a.db", busy_ms=20000) as reader:
        assert reader.value(VALUE) == 0
        periods = reads(there)["stale_periods"]
        paused.pause()
        try:
            slow = lock_directory(there, "junk2", here)
            os.unlink(here.path("a.db"))
            assert not there.path("a.db").exists() or reads(there)["stale_periods"] > periods
            assert slow.wait(20) == 0
        finally:
            paused.resume()


def test_directory_mode_shows_through_a_descriptor_right_after_a_walk(cluster):
    here, there, _ = fresh_nodes(cluster)
    here.path("modes").mkdir()
    directory = os.open(there.path("modes"), os.O_RDONLY)
    try:
        for mode in range(0o700, 0o740):
            there.path("modes").stat()
            here.path("modes").chmod(mode)
            assert stat.S_IMODE(os.fstat(directory).st_mode) == mode
    finally:
        os.close(directory)


def test_reader_that_only_the_writer_cannot_reach_is_stale_before_the_commit_returns(unrelayed, db):
    cluster = unrelayed
    cluster.have_lead(cluster.nodes[0])
    fresh_nodes(cluster)
    _, here, there = cluster.nodes
    writer, reader = shared_counter(here, there, db)
    with writer, reader:
        fresh_nodes(cluster)
        periods = reads(there)["stale_periods"]
        with unheard(cluster, here, there):
            writer.execute("UPDATE t SET n = 2")
            assert not reads(there)["fresh"]
            assert reads(there)["stale_periods"] > periods
            assert get(there, "/readyz") == (503, "stale: it has not confirmed a commit in time\n")
            assert "dqlitefs_reads_fresh 0\n" in get(there, "/metrics")[1]
            assert "reads    wait on this node" in there.text_status()
            until("an event tells", lambda: kinds(there)[-1:] == ["stale"])
        fresh_nodes(cluster)
        assert reader.value(VALUE) == 2
        until("the node is ready", lambda: get(there, "/readyz") == (200, "ready\n"))
        until("an event tells", lambda: kinds(there)[-1:] == ["fresh"])


def test_writer_that_hears_the_leader_late_keeps_no_healthy_node_stale(unrelayed, db):
    """A slow link towards the writer held up all confirmations, and the leader suspended every other node for it."""
    cluster = unrelayed
    cluster.have_lead(cluster.nodes[0])
    fresh_nodes(cluster)
    leader, healthy, slow = cluster.nodes
    writer, reader = shared_counter(slow, healthy, db)
    tc = ["tc", "-n", cluster.network.hub, "qdisc"]
    with writer, reader:
        fresh_nodes(cluster)
        with unheard(cluster, healthy, slow):
            writer.execute("UPDATE t SET n = 2")
            assert not reads(healthy)["fresh"]
            must(*tc, "add", "dev", "p2", "root", "tbf", "rate", "500kbit", "burst", "5000", "latency", "200ms")
            try:
                leader.path("ballast").write_bytes(os.urandom(8 << 20))  # over two minutes of that link
                until("the healthy node is fresh", lambda: reads(healthy)["fresh"])
                assert reads(slow)["late_nodes"] and slow.status()["leader"]
                assert reader.value(VALUE) == 2
            finally:
                must(*tc, "del", "dev", "p2", "root")
    fresh_nodes(cluster)


def kinds(node):
    events = json.loads(get(node, "/events")[1])["events"]
    return [event["kind"] for event in events if event["kind"] in ("stale", "fresh")]


def test_node_that_the_leader_cannot_hear_is_stale(cluster, db):
    fresh_nodes(cluster)
    leader, _, there = cluster.nodes
    writer, reader = shared_counter(leader, there, db)
    with writer, reader, unheard(cluster, there, leader):
        writer.execute("UPDATE t SET n = 2")
        assert not reads(there)["fresh"]


def test_paused_node_counts_the_pause_as_stale_in_its_first_status(cluster):
    leader, follower, _ = fresh_nodes(cluster)
    leader.path("gone").mkdir()
    periods = reads(follower)["stale_periods"]
    follower.pause()
    try:
        leader.path("gone").rmdir()
    finally:
        follower.resume()
    assert reads(follower)["stale_periods"] > periods


def test_leader_that_reads_old_acknowledgements_is_stale_once_it_has_a_successor(cluster):
    """They wait in its sockets during a pause. Other delays than these would only make the test weaker."""
    leader, *others = fresh_nodes(cluster)
    try:
        for node in others:
            node.pause()
        time.sleep(0.1)  # heartbeats go unanswered
        leader.pause()
        for node in others:
            node.resume()
        time.sleep(0.1)
        cluster.network.cut(0)
        time.sleep(2.3)  # less than an election timeout
        leader.resume()
        until("a successor leads", lambda: any(node.status()["role"] == "leader" for node in others), pause=0.1)
        assert not reads(leader)["fresh"]
    finally:
        for node in cluster.nodes:
            node.resume()
        cluster.network.heal(0)
    fresh_nodes(cluster)


def test_node_behind_a_slow_link_lets_readers_wait_while_it_catches_up(cluster, db):
    fresh_nodes(cluster)
    leader, _, slow = cluster.nodes
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n", busy_ms=20000)
    assert sql(slow, db, VALUE, busy_ms=20000) == "0"  # the kernel keeps the name, so only the open waits
    tc = ["tc", "-n", cluster.network.hub, "qdisc"]
    must(*tc, "add", "dev", "p2", "root", "tbf", "rate", "20mbit", "burst", "20000", "latency", "50ms")
    try:
        leader.path("video").write_bytes(os.urandom(6 << 20))
        leader.path("caption").write_text("new")
        sql(leader, db, "UPDATE t SET n = 1", busy_ms=20000)
        with ThreadPoolExecutor() as pool:
            row = pool.submit(sql, slow, db, VALUE, busy_ms=20000)
            assert (slow.path("caption").read_text(), row.result()) == ("new", "1")
    finally:
        must(*tc, "del", "dev", "p2", "root")
