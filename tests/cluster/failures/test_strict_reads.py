"""A node that cannot prove that it is current makes reads wait. Those of databases then fail."""

import errno
import fcntl
import json
import os
import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from freshness import fresh_nodes, reads
from harness import (
    PROGRAM,
    PYTHON,
    WORKERS,
    Cluster,
    Connection,
    Network,
    Node,
    SqlError,
    Workspace,
    end_process,
    run,
    sql,
    until,
)
from name_cache import wait_cached
from preloads import preloaded

VALUE = "SELECT n FROM t"


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = ["--election-timeout=2000", "--commit-timeout=8"]
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster.start()


@pytest.fixture
def cluster(shared):
    """The first node leads."""
    shared.wait_voters()
    shared.have_lead(shared.nodes[0])
    fresh_nodes(shared)
    return shared


@pytest.fixture(scope="module")
def single():
    """In this mode a follower's reader blocks no writer, so it can delay a commit on a healthy node."""
    with Workspace() as workspace:
        options = ["--mode=single", "--locks=cluster", "--election-timeout=2000", "--commit-timeout=8"]
        yield Cluster(workspace, options=options).start()


@contextmanager
def cut_off(cluster, node):
    cluster.network.cut(cluster.nodes.index(node))
    try:
        yield
    finally:
        cluster.network.heal(cluster.nodes.index(node))


class Scene:
    """Files whose names begin with `prefix`, and workers/looks.py on the node `reader`."""

    def __init__(self, writer, reader, prefix):
        self.writer, self.prefix = writer, prefix
        self.path("dir").mkdir(0o700)
        for name in ("file", "gone"):
            self.path(name).write_text("old")
        for name, journal in (("wal", "WAL"), ("delete", "DELETE"), ("gone", "DELETE")):
            sql(writer, f"{prefix}{name}.db", f"PRAGMA journal_mode={journal}; CREATE TABLE t AS SELECT 0 AS n")
        command = [PYTHON, "-BS", WORKERS / "looks.py", reader.path(prefix)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        reader.workspace.children.append(self.process)
        for _ in range(2):  # the kernel then has all that it may keep
            self.begin()
            self.expect("old")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        end_process(self.process)

    def path(self, name):
        return self.writer.path(self.prefix + name)

    def change(self):
        self.path("dir").chmod(0o750)
        for name in ("file", "new", "dir/new"):
            self.path(name).write_text("newer")
        for name in ("gone", "gone.db"):
            self.path(name).unlink()
        for name in ("wal.db", "delete.db"):
            sql(self.writer, self.prefix + name, "UPDATE t SET n = 1", busy_ms=20000)

    def begin(self):
        print(file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == "begun\n"

    def expect(self, result, but=()):
        results = json.loads(self.process.stdout.readline())
        assert results and results == dict.fromkeys(results, result) | dict(but)


def test_node_that_is_cut_off_serves_no_read_until_it_is_back(cluster):
    """It only confirms the directories and databases that it knows."""
    leader, _, there = cluster.nodes
    with Scene(leader, there, "cut-") as scene:
        with cut_off(cluster, there):
            scene.change()
            scene.begin()
            threads = Path(f"/proc/{scene.process.pid}/task")
            until("only the seven looks at files still wait", lambda: len(list(threads.iterdir())) == 1 + 7, 60)
            assert (reads(there)["mode"], reads(there)["fresh"]) == ("strict", False)
            assert "reads    wait on this node" in there.text_status()
            assert "refused a read: this node is stale" in there.log_text()
        refused = {"WAL": "locking protocol", "rollback journal": "database is locked", "listing": "ETIMEDOUT"}
        confirmed = dict.fromkeys(("removed database", "mode of a directory", "fstat of a directory"), "old")
        scene.expect("new", but=refused | confirmed)
        fresh_nodes(cluster)
        scene.begin()
        scene.expect("new")


def test_copy_of_a_database_with_a_cached_name_misses_no_commit(cluster, db):
    """No commit waits for a node that has not opened the database, so the open begins under the read lease."""
    leader, _, there = cluster.nodes
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n")
    wait_cached(there.path(db).stat, 1)  # only for the attributes
    with cut_off(cluster, there):
        sql(leader, db, "UPDATE t SET n = 1", busy_ms=20000)
        with pytest.raises(TimeoutError):
            there.path(db).read_bytes()


def test_revoked_handle_of_a_database_fails_without_a_wait_on_a_stale_node(cluster, db):
    leader, _, there = cluster.nodes
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n")
    with there.path(db).open("rb") as file, ThreadPoolExecutor(1) as pool:

        def error():
            try:
                os.fstat(file.fileno())
            except OSError as refusal:
                return refusal.errno

        leader.path(db).rename(leader.path(f"renamed-{db}"))
        until("the handle is revoked", error)
        with cut_off(cluster, there):
            until("the node is stale", lambda: not reads(there)["fresh"])
            call = pool.submit(error)
            while not call.done():
                assert not there.status()["waiting_reads"]
            assert call.result() == errno.ESTALE


def test_calls_that_outlast_an_outage_find_what_was_changed_meanwhile(cluster):
    """The node has to update the kernel's names and sizes while these calls wait in the kernel."""
    leader, _, there = cluster.nodes
    leader.path("outage").mkdir()
    for name in ("outage/file", "outage/open", "outage-long"):
        leader.path(name).write_text("older")
    sql(leader, "outage.db", "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 0 AS n")
    with (
        Connection(there, "outage.db") as connection,
        there.path("outage/open").open(),
        there.path("outage-long").open() as long,
    ):
        assert connection.value(VALUE) == 0
        with cut_off(cluster, there):
            leader.path("outage.db").unlink()
            leader.path("outage-long").write_text("longer")
            leader.path("outage").rename(leader.path("outage-old"))
            leader.path("outage").mkdir()
            for name in ("outage/file", "outage/open", "outage-new"):
                leader.path(name).write_text("new")
            paths = map(there.path, ("outage/file", "outage/open", "outage-new"))
            calls = [subprocess.Popen(["cat", path], stdout=subprocess.PIPE, text=True) for path in paths]
            command = ["stat", "-c%s", there.path("outage/open")]
            calls.append(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
            seek = "import os, sys; print(os.lseek(int(sys.argv[1]), 0, os.SEEK_END))"
            command = [PYTHON, "-Sc", seek, str(long.fileno())]
            calls.append(subprocess.Popen(command, pass_fds=[long.fileno()], stdout=subprocess.PIPE, text=True))
            cluster.workspace.children += calls

            def outlasting():
                return sum(read["waited_ms"] > 9000 for read in there.status()["waiting_reads"])

            until("all outlast the timeout", lambda: outlasting() == len(calls), 60)
        assert [call.communicate(timeout=60)[0] for call in calls] == ["new", "new", "new", "3\n", "6\n"]


@pytest.mark.parametrize("paused", [2, 0], ids=["follower", "leader"])
def test_reads_that_begin_during_a_pause_see_what_was_committed_meanwhile(cluster, paused):
    there = cluster.nodes[paused]
    with Scene(cluster.nodes[1], there, f"pause{paused}-") as scene:
        there.pause()
        try:
            cluster.wait_leader(other_than=there)
            scene.change()
            scene.begin()
        finally:
            there.resume()
        scene.expect("new")


def test_transaction_with_a_rollback_journal_can_end_on_a_stale_node(cluster):
    """Its lock keeps the applier out, so the node could not become fresh while the transaction waited for that."""
    leader, _, there = cluster.nodes
    leader.path("deep").mkdir()
    sql(leader, "deep/a.db", "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, "deep/a.db", busy_ms=20000) as connection:
        connection.execute("BEGIN")
        connection.execute("UPDATE t SET n = 1")
        with cut_off(cluster, there):
            until("the node is stale", lambda: not reads(there)["fresh"])
            connection.execute("ROLLBACK")
            assert not (there.data / "deep/a.db-journal").exists()
        assert connection.value(VALUE) == 0


def test_reader_with_a_rollback_journal_keeps_only_its_database_waiting(cluster, db):
    """It may need the directory that another program's waiting lookup has locked."""
    leader, _, there = cluster.nodes
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, db) as reader, Connection(there, db, busy_ms=0) as later:
        reader.execute("BEGIN")
        assert reader.value(VALUE) == later.value(VALUE) == 0
        with cut_off(cluster, there):
            sql(leader, db, "UPDATE t SET n = 1; CREATE TABLE large AS SELECT randomblob(6000000)", busy_ms=20000)
        fresh_nodes(cluster)
        there.path("beside-reader").mkdir()
        with pytest.raises(SqlError, match="locked"):
            later.value(VALUE)
        reader.execute("COMMIT")
        assert sql(there, db, VALUE, busy_ms=20000) == "1"


def test_transaction_admits_no_other_path_of_its_process(cluster):
    leader, _, there = cluster.nodes
    leader.path("own").mkdir()
    for name in ("own.db", "own/other.db"):
        sql(leader, name, "CREATE TABLE t AS SELECT 0 AS n")
    script = """if True:
        import os, sqlite3, sys
        connection = sqlite3.connect(sys.argv[1] + ".db")
        print(connection.executescript("BEGIN; SELECT n FROM t") and "locked", flush=True)
        input()
        os.stat(sys.argv[1] + ".db")
        os.open(sys.argv[1], os.O_RDONLY)"""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    process = subprocess.Popen([PYTHON, "-c", script, there.path("own")], text=True, **pipes)
    cluster.workspace.children.append(process)
    assert process.stdout.readline() == "locked\n"
    with cut_off(cluster, there):
        until("the node is stale", lambda: not reads(there)["fresh"])
        assert process.communicate("\n", 60)[1].endswith(f"Connection timed out: '{there.path('own')}'\n")


def test_election_timeout_that_is_too_short_for_a_read_lease_is_raised(workspace):
    node = Node(workspace, "n1", options=["--election-timeout=300"]).start()
    assert "counts as 400 ms" in node.log_text()


@pytest.mark.soak
def test_waiting_reader_gets_nothing_old_when_the_applier_makes_way_for_another(single):
    """The applier waits for a reader of one database, and gives up its bar on the other one."""
    leader, _, there = fresh_nodes(single)
    for name in "one.db", "two.db":
        sql(leader, name, "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, "two.db", busy_ms=0) as reader, Connection(there, "one.db", busy_ms=20000) as later:
        reader.execute("ATTACH ? AS one", str(there.path("one.db")))
        reader.execute("BEGIN")
        assert reader.value(VALUE) == later.value(VALUE) == 0
        both = "BEGIN; UPDATE t SET n = 1; UPDATE two.t SET n = 1; COMMIT"
        sql(leader, "one.db", f"ATTACH '{leader.path('two.db')}' AS two; {both}", busy_ms=20000)
        later.send(VALUE)
        with pytest.raises(SqlError, match="SQLITE_BUSY"):
            reader.value("SELECT n FROM one.t")
        reader.execute("COMMIT")
        assert later.receive()[0][0] == 1


def test_reader_that_delays_a_commit_gets_nothing_old_through_another_connection(single):
    leader, _, there = fresh_nodes(single)
    for name in "held.db", "other.db":
        sql(leader, name, "CREATE TABLE t AS SELECT 0 AS n")
    with (
        closing(sqlite3.connect(there.path("held.db"))) as held,
        closing(sqlite3.connect(there.path("other.db"), timeout=0)) as other,
    ):
        held.execute("BEGIN")
        assert held.execute(VALUE).fetchall() == other.execute(VALUE).fetchall() == [(0,)]
        both = "BEGIN; UPDATE t SET n = 1; UPDATE held.t SET n = 1; COMMIT"
        sql(leader, "other.db", f"ATTACH '{leader.path('held.db')}' AS held; {both}", busy_ms=20000)
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            other.execute(VALUE)
        held.execute("COMMIT")
        fresh_nodes(single)
        assert other.execute(VALUE).fetchall() == [(1,)]


def test_reader_that_delays_a_commit_fails_within_its_busy_timeout(single):
    """SQLite repeats the call about 30 times. If each waited at the bar, both databases would be locked for minutes."""
    leader, _, there = fresh_nodes(single)
    for name in "first.db", "second.db":
        sql(leader, name, "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, "first.db", busy_ms=2500) as reader:
        reader.execute("ATTACH ? AS second", str(there.path("second.db")))
        reader.execute("BEGIN")
        assert reader.value(VALUE) == 0
        both = "BEGIN; UPDATE t SET n = 1; UPDATE second.t SET n = 1; COMMIT"
        sql(leader, "first.db", f"ATTACH '{leader.path('second.db')}' AS second; {both}", busy_ms=20000)
        with pytest.raises(SqlError, match="SQLITE_BUSY"):
            reader.value("SELECT n FROM second.t")
        reader.execute("COMMIT")
        assert reader.value("SELECT n FROM second.t") == 1


@pytest.mark.soak
def test_reader_that_only_tests_the_pending_byte_gets_nothing_old(cluster, db, tmp_path_factory):
    leader, _, there = cluster.nodes
    env = {"LD_PRELOAD": str(preloaded(tmp_path_factory, "lock_style")), "LOCK_STYLE": "ofd-test"}
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, db, busy_ms=20000, env=env) as reader:
        reader.execute("UPDATE t SET n = 1")
        assert reader.value(VALUE) == 1
        reader.execute("PRAGMA busy_timeout = 0")
        with cut_off(cluster, there):
            sql(leader, db, "UPDATE t SET n = 2", busy_ms=20000)
            with pytest.raises(SqlError, match="SQLITE_BUSY"):
                reader.value(VALUE)
        fresh_nodes(cluster)
        reader.execute("PRAGMA busy_timeout = 20000")
        assert reader.value(VALUE) == 2


def test_shared_lock_alone_does_not_pass_a_bar(single, db):
    """Its caller may have tested the PENDING byte while the node was stale, before the applier barred readers."""
    leader, _, there = fresh_nodes(single)
    shared_size, shared_first = 510, 0x40000002
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(there, db, busy_ms=20000) as old, there.path(db).open("rb") as file:
        old.execute("BEGIN")
        assert old.value(VALUE) == 0
        sql(leader, db, "UPDATE t SET n = 1", busy_ms=20000)
        with pytest.raises((BlockingIOError, TimeoutError)):
            fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB, shared_size, shared_first)


def test_member_is_stale_before_its_removal_returns_and_can_be_unmounted(cluster):
    """This is the last test of the cluster, which loses a node."""
    leader, _, there = cluster.nodes
    with cut_off(cluster, there):
        result = run([PROGRAM, "member", "remove", leader.mnt, there.address])
        assert result.code == 0 and not reads(there)["fresh"], result
        there.stop()
