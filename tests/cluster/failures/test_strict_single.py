"""Strict reads with --mode=single, where SQLite reads without asking the daemon, and in regular files that are open."""

import errno
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import pytest

from copies import succeeds
from freshness import fresh_nodes, reads
from harness import PATIENCE, Cluster, Connection, Network, SqlError, Workspace, sql, until
from majority import wait_locked

VALUE = "SELECT n FROM t"
COMMITS = 20


def start(workspace, *options):
    network = Network(workspace, 3)
    options = ["--mode=single", "--election-timeout=2000", *options]
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
    cluster.network = network
    return cluster.start()


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        yield start(workspace)


@pytest.fixture
def cluster(shared):
    """The first node leads."""
    shared.wait_voters()
    shared.have_lead(shared.nodes[0])
    fresh_nodes(shared)
    return shared


@contextmanager
def cut_off(cluster, node):
    """Yields the node that writes meanwhile."""
    cluster.network.cut(cluster.nodes.index(node))
    try:
        yield until("another node leads", lambda: [n for n in cluster.nodes if n is not node and leads(n)])[0]
    finally:
        cluster.network.heal(cluster.nodes.index(node))


def leads(node):
    return node.status()["role"] == "leader"


def create(node, db, journal):
    sql(node, db, f"PRAGMA journal_mode={journal}; CREATE TABLE t AS SELECT 0 AS n", busy_ms=20000)


def count_up(writer, db):
    with Connection(writer, db, busy_ms=20000) as connection:
        for _ in range(COMMITS):
            connection.execute("UPDATE t SET n = n + 1")


def answer(connection):
    """The result of the query that was sent. SQLite gives up on a veiled wal-index after ten seconds."""
    while True:
        try:
            return connection.receive()[0][0]
        except SqlError as error:
            assert "locking protocol" in str(error)
            connection.send(VALUE)


@pytest.mark.parametrize("cut", [2, 0], ids=["follower", "leader"])
def test_open_connections_show_nothing_old_while_their_node_is_away_or_catches_up(cluster, cut):
    there = cluster.nodes[cut]
    wal, delete = f"wal{cut}.db", f"delete{cut}.db"
    create(cluster.nodes[0], wal, "WAL")
    create(cluster.nodes[0], delete, "DELETE")
    with ExitStack() as stack:
        names = (wal, wal, wal, delete, delete)
        long, used, unused, patient, hasty = (stack.enter_context(Connection(there, n, busy_ms=60000)) for n in names)
        long.execute("BEGIN")
        assert {connection.value(VALUE) for connection in (long, used, patient, hasty)} == {0}
        hasty.execute("PRAGMA busy_timeout = 0")
        unused.execute("SELECT 1")
        with cut_off(cluster, there) as writer:
            count_up(writer, wal)
            count_up(writer, delete)
            for connection in used, unused, patient:
                connection.send(VALUE)
            with pytest.raises(SqlError, match="SQLITE_BUSY"):
                hasty.value(VALUE)
            assert long.value(VALUE) == 0
        assert [answer(connection) for connection in (used, unused, patient)] == [COMMITS] * 3
        assert long.value(VALUE) == 0
        long.execute("COMMIT")
        assert long.value(VALUE) == COMMITS


def test_writer_on_a_former_leader_lets_no_reader_in_when_it_ends(cluster, db):
    """The daemon cannot take the write lock before the writer has released it."""
    there = cluster.nodes[0]
    create(there, db, "WAL")
    with Connection(there, db, busy_ms=60000) as old, Connection(there, db, busy_ms=60000) as reader:
        assert reader.value(VALUE) == 0
        old.execute("BEGIN IMMEDIATE")
        with cut_off(cluster, there) as writer:
            count_up(writer, db)
            reader.send(VALUE)
            old.execute("ROLLBACK")
            old.send(VALUE)
        assert answer(old) == answer(reader) == COMMITS


def test_transaction_with_a_rollback_journal_can_end_on_a_former_leader(cluster):
    there = cluster.nodes[0]
    there.path("deep").mkdir()
    create(there, "deep/a.db", "DELETE")
    with Connection(there, "deep/a.db", busy_ms=60000) as connection:
        connection.execute("BEGIN")
        connection.execute("UPDATE t SET n = 1")
        with cut_off(cluster, there):
            until("the node is stale", lambda: not reads(there)["fresh"])
            connection.execute("ROLLBACK")
            assert not (there.data / "deep/a.db-journal").exists()
        assert connection.value(VALUE) == 0


@pytest.mark.parametrize("first", [b"0", b""], ids=["filled", "empty"])
def test_open_regular_file_shows_each_synced_write(cluster, first):
    leader, _, there = cluster.nodes
    name = f"offset{len(first)}"
    leader.path(name).write_bytes(first)
    with there.path(name).open("rb", buffering=0) as reader, leader.path(name).open("r+b", buffering=0) as writer:
        for i in range(1, 41):
            content = bytes([i]) * (1 + i // 2)
            os.pwrite(writer.fileno(), content, 0)
            os.fsync(writer.fileno())
            if i % 4 == 0:
                assert os.fstat(reader.fileno()).st_size == len(content)
            assert os.pread(reader.fileno(), len(content), 0) == content


def test_former_leader_claims_no_name_even_without_strict_reads(workspace):
    cluster = start(workspace, "--reads=fresh", "--commit-timeout=2")
    cluster.wait_voters()
    there = cluster.wait_follows()
    there.path("source").write_text("x")
    claims = {
        "write": lambda path: os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL),
        "update": lambda path: os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL),
        "mkdir": os.mkdir,
        "link": lambda path: os.link(there.path("source"), path),
    }
    with cut_off(cluster, there):
        until("it has stepped down", lambda: not leads(there))
        for name, claim in claims.items():
            with pytest.raises(OSError) as refusal:
                claim(there.path(name))
            assert refusal.value.errno in {errno.EROFS, errno.ETIMEDOUT}, name


def test_waiting_checkpoint_on_a_former_leader_lets_no_reader_in(cluster, db):
    """It keeps the locks that the daemon needs for the read marks."""
    there = cluster.nodes[0]
    create(there, db, "WAL")
    with ExitStack() as stack:
        long, checkpointer, reader = (stack.enter_context(Connection(there, db, busy_ms=60000)) for _ in range(3))
        long.execute("BEGIN")
        assert long.value(VALUE) == 0
        checkpointer.execute("UPDATE t SET n = 1")
        checkpointer.execute("UPDATE t SET n = 0")
        assert reader.value(VALUE) == 0
        checkpointer.send("PRAGMA wal_checkpoint(FULL)")
        with Connection(there, db) as rival:  # a second checkpoint could make the first one fail at once
            wait_locked(rival)
        with cut_off(cluster, there) as writer:
            count_up(writer, db)
            with pytest.raises(SqlError, match="locking protocol"):
                reader.value(VALUE)
            long.execute("COMMIT")
            checkpointer.receive()
        fresh_nodes(cluster)
        assert reader.value(VALUE) == COMMITS


def test_node_with_a_longer_election_timeout_reads_under_the_short_leases(workspace):
    cluster = Cluster(workspace, options=["--mode=single", "--election-timeout=500"]).start()
    cluster.wait_voters()
    leader, there = cluster.wait_follows(), cluster.followers()[0]
    create(leader, "a.db", "DELETE")

    def stored():
        return [node.status()["facts"][node.status()["node"]]["settings"]["cluster"] for node in cluster.nodes]

    until("all have the settings", lambda: all(len(values) == 4 for values in stored()))
    succeeds("settings", leader.mnt, "--election-timeout=8000")
    until("all have the change", lambda: all(values["election-timeout"] == "8000" for values in stored()))
    there.stop()
    there.options = ["--mode=single", "--election-timeout=8000"]
    there.start()
    with Connection(there, "a.db", busy_ms=20000) as reader:
        assert reader.value(VALUE) == 0


def test_reader_gets_nothing_old_while_a_lost_writer_is_revoked(workspace):
    cluster = start(workspace, "--reader-limit=1")
    cluster.wait_voters()
    there = cluster.wait_follows()
    create(there, "a.db", "DELETE")
    with Connection(there, "a.db", busy_ms=20000) as lost, Connection(there, "a.db") as reader:
        assert reader.value(VALUE) == 0
        lost.execute("BEGIN IMMEDIATE")
        with cut_off(cluster, there) as writer:
            count_up(writer, "a.db")
        end = time.monotonic() + PATIENCE
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            while time.monotonic() < end:
                try:
                    assert reader.value(VALUE) == COMMITS
                except SqlError as error:
                    if "SQLITE_BUSY" not in str(error):
                        raise
    fresh_nodes(cluster)
    with Connection(there, "a.db", busy_ms=20000) as reader:
        assert reader.value(VALUE) == COMMITS


def test_database_that_shrinks_by_a_copy_behind_a_veil_is_not_taken_for_damaged(cluster):
    here, *others = cluster.nodes
    for db in "small.db", "shrinks.db":
        create(here, db, "WAL")
    sql(here, "shrinks.db", "CREATE TABLE padding AS SELECT zeroblob(50000)", busy_ms=20000)
    content, wal = here.path("small.db").read_bytes(), here.data / "shrinks.db-wal"
    with ThreadPoolExecutor() as pool:
        copy = open(here.path("shrinks.db"), "wb", buffering=0)
        copy.write(content)
        for node in others:
            node.pause()
        try:
            commit = pool.submit(copy.close)
            until("the daemon's SQLite reads the previous header", lambda: copy.closed and wal.exists())
            cluster.network.cut(0)
        finally:
            for node in others:
                node.resume()
        with cut_off(cluster, here) as writer:
            count_up(writer, "shrinks.db")
        with suppress(OSError):  # the election may have come before the copy's entry
            commit.result()
    fresh_nodes(cluster)
    with Connection(here, "shrinks.db", busy_ms=20000) as reader:
        assert reader.value(VALUE) == COMMITS
    assert "damaged" not in here.log_text()
