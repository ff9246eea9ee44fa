"""A node that starts while most others are down: calls fail after a while, and all goes on once there is a majority.
With fresh reads it answers what it knows."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import PROGRAM, PYTHON, Cluster, SqlError, run, sql, until

TIMEOUT = 3
UNANSWERED = 110  # ETIMEDOUT
FRESH = "--reads=fresh"

# Prints the errno of a system call on a path, 0 for none.
CALL = """
import os, sys
what, path = sys.argv[1:]
try:
    os.stat(path) if what == "stat" else os.close(os.open(path, os.O_RDWR))
    print(0)
except OSError as error:
    print(error.errno)
"""


def call(node, what, name):
    result = run([PYTHON, "-Sc", CALL, what, str(node.path(name))])
    assert result.code == 0, result
    return int(result.out)


@pytest.fixture
def alone(request, workspace):
    """One of two nodes, restarted while the other is down. The parameter has further options."""
    cluster = Cluster(workspace, 2, options=["--commit-timeout", str(TIMEOUT), *getattr(request, "param", [])]).start()
    leader = cluster.leader()
    assert run(["mkdir", str(leader.path("sub"))]).code == 0
    sql(leader, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    sql(leader, "sub/b.db", "CREATE TABLE t(a); INSERT INTO t VALUES(2);")
    for name in ("a.db", "sub/b.db"):
        cluster.check_sound(name)
    node = cluster.followers()[0]
    node.stop()
    for other in cluster.running:
        other.kill9()
    node.start()
    node.cluster = cluster
    return node


@pytest.mark.parametrize("alone", [[FRESH]], ids=["fresh"], indirect=True)
def test_known_names_without_a_majority_are_answered_at_once(alone):
    listing = run(["ls", "-la", str(alone.mnt), str(alone.path("sub"))])
    assert listing.code == 0 and "a.db" in listing.out and "b.db" in listing.out, listing
    assert run(["df", str(alone.mnt)]).code == 0
    assert run(["test", "-e", str(alone.path("a.db"))]).code == 0
    assert run(["stat", "-c", "%F", str(alone.path("sub/b.db"))]).out == "regular file\n"
    assert call(alone, "stat", "a.db-journal") == 2
    assert not run(["find", str(alone.mnt)]).err
    # nothing of it took a look at the clock
    assert alone.log_text().count("has not caught up") == 0


def test_unknown_names_without_a_majority_fail_and_are_not_said_to_be_missing(alone):
    assert call(alone, "stat", "new.db") == UNANSWERED
    assert call(alone, "stat", "sub/new.db") == UNANSWERED
    with pytest.raises(SqlError, match="unable to open"):
        sql(alone, "new.db", "CREATE TABLE t(a);")
    assert not (alone.data / "new.db").exists()
    assert "recover" in alone.log_text() and "name=new.db" in alone.log_text()


def check_commands(alone):
    """Those that would read or write all databases say at once what is missing."""
    copy = alone.dir / "copy"
    (alone.dir / "old.tar").touch()
    commands = (["export", alone.mnt, copy], ["verify", alone.mnt], ["backup", alone.mnt, alone.dir / "a.tar"],
                ["import", alone.dir, alone.mnt], ["restore", alone.dir / "old.tar", alone.mnt])
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda words: run([PROGRAM, *words]), commands))
    for result in results:
        assert result.code == 1 and "majority of the voters: start the others" in result.err, result
        assert result.err.count("\n") == 1, result
    assert not copy.exists()


def test_opens_without_a_majority_fail_after_the_commit_timeout(alone):
    def waits(most, ask):
        """A busy machine may take longer once."""

        def check():
            started = time.monotonic()
            ask()
            waited = time.monotonic() - started
            assert TIMEOUT * 0.6 < waited < TIMEOUT * most, f"waited {waited:.1f} s"
            return True

        until("it waits for as long", check, 30)

    def open_it():
        assert call(alone, "open", "a.db") == UNANSWERED

    def read_it():
        with pytest.raises(SqlError, match="unable to open"):
            sql(alone, "a.db", "SELECT a FROM t")

    waits(3, open_it)
    waits(1.8, read_it)  # SQLite tries to open it again, for reading: that is not waited for once more
    status = alone.status()
    assert status["state"] == "catching up" and "majority" in status["waits"]
    assert "majority" in run([PROGRAM, "status", str(alone.mnt)]).out
    assert "refused a read" in alone.log_text()
    check_commands(alone)


def test_open_waits_although_the_lookup_of_its_name_has_waited_in_vain(workspace):
    cluster = Cluster(workspace, 2, options=["--commit-timeout", "60", "--election-timeout", "500", FRESH]).start()
    node, other = cluster.nodes
    sql(node, "a.db", "CREATE TABLE t AS SELECT 1")
    node.stop()
    other.kill9()
    node.start()
    with ThreadPoolExecutor() as pool:
        query = pool.submit(sql, node, "a.db", "SELECT * FROM t", timeout=90, busy_ms=20000)
        assert call(node, "stat", "a.db") == 0  # it ends together with the query's lookup
        cluster.restart_dead()
        assert query.result() == "1"


def test_node_without_a_majority_serves_once_there_is_one(alone):
    assert call(alone, "open", "a.db") == UNANSWERED
    cluster = alone.cluster
    cluster.restart_dead()
    cluster.wait_leader()
    until("the node serves", lambda: alone.status()["waits"] is None)
    assert sql(alone, "a.db", "SELECT a FROM t", busy_ms=5000) == "1"
    assert sql(alone, "sub/b.db", "SELECT a FROM t", busy_ms=5000) == "2"
    assert call(alone, "stat", "new.db") == 2
    cluster.check_sound("a.db")


def test_name_removed_by_the_others_meanwhile_is_gone_once_the_node_knows(workspace):
    """It is listed as of before until then; an open of it waits, and finds what the others have made of it."""
    cluster = Cluster(workspace, options=["--commit-timeout", "20", FRESH]).start()
    leader = cluster.leader()
    for name in ("gone.db", "moved.db", "new.db"):
        sql(leader, name, f"CREATE TABLE t(a); INSERT INTO t VALUES('{name}');")
        cluster.check_sound(name)
    node = cluster.followers()[0]
    node.stop()
    others = cluster.running
    leader = cluster.wait_leader()
    assert run(["rm", str(leader.path("gone.db"))]).code == 0
    assert run(["rm", str(leader.path("new.db"))]).code == 0
    sql(leader, "new.db", "CREATE TABLE t(a); INSERT INTO t VALUES('another');")
    assert run(["mv", str(leader.path("moved.db")), str(leader.path("moved2.db"))]).code == 0
    for other in others:
        other.kill9()
    node.start()
    assert run(["ls", str(node.mnt)]).out.split() == ["gone.db", "moved.db", "new.db"]
    for other in others:
        other.launch()
    with pytest.raises(SqlError, match="unable to open"):
        sql(node, "gone.db", "SELECT a FROM t", options=["-readonly"], timeout=60)
    with pytest.raises(SqlError, match="unable to open"):
        sql(node, "moved.db", "SELECT a FROM t", options=["-readonly"], timeout=60)
    assert sql(node, "new.db", "SELECT a FROM t", timeout=60, busy_ms=5000) == "another"
    assert sql(node, "moved2.db", "SELECT a FROM t", busy_ms=5000) == "moved.db"
    assert run(["ls", str(node.mnt)]).out.split() == ["moved2.db", "new.db"]


def test_node_that_knows_no_names_fails_to_list_them(workspace):
    """Nothing is not an answer that it may give."""
    cluster = Cluster(workspace, 2, options=["--commit-timeout", str(TIMEOUT)]).start()
    sql(cluster.leader(), "a.db", "CREATE TABLE t(a);")
    cluster.check_sound("a.db")
    node = cluster.followers()[0]
    for one in cluster.nodes:  # before there was a durable point
        one.kill9()
    node.start()
    listing = run(["ls", str(node.mnt)])
    assert listing.code != 0 and "Connection timed out" in listing.err, listing
    assert call(node, "stat", "a.db") == UNANSWERED
    assert "it knows of no leader" in node.log_text()
    cluster.restart_dead()
    until("it lists them", lambda: run(["ls", str(node.mnt)]).out.split() == ["a.db"])
