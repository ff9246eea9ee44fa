"""The daemon spares SQLite its routine work on the wal-index, and the kernel splits no write to a -journal."""

import mmap
import os
import sqlite3
from contextlib import closing

import pytest

import local_connections
from fuse_requests import needs_at_most, recorded
from harness import Connection, sql, until
from local_connections import counter, value

connect = local_connections.connect
needs_passthrough = pytest.mark.skipif(
    os.environ.get("DQLITEFS_PASSTHROUGH") == "off", reason="without passthrough, SQLite tends the wal-index itself"
)
ROWS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100) SELECT i FROM n"


def requests_of(work):
    with recorded() as requests:
        work()
    return requests


@needs_passthrough
def test_commit_in_wal_mode_moves_no_read_mark(shared_node, db, connect):
    """It takes four lock calls, two writes and an fsync."""
    writer = counter(connect(shared_node.path(db)), "wal")
    writer.execute("UPDATE t SET n = n + 1")

    def commit_twice():
        writer.execute("UPDATE t SET n = n + 1")
        writer.execute("UPDATE t SET n = n + 1")

    needs_at_most(2 * 7, commit_twice)


@needs_passthrough
def test_read_after_a_commit_of_another_node_moves_no_read_mark(shared_cluster, db, connect):
    writer = counter(connect(shared_cluster.wait_leader().path(db)), "wal")
    reader = connect(shared_cluster.followers()[0].path(db))
    value(reader)

    def lock_calls():
        writer.execute("UPDATE t SET n = n + 1")
        return requests_of(lambda: value(reader)).count("SETLK")

    until("five reads in a row make two lock calls each", lambda: [lock_calls() for _ in range(5)] == [2] * 5)


@pytest.mark.parametrize("readers", [1, 4])
def test_read_mark_in_use_keeps_its_snapshot(shared_node, db, connect, readers):
    """A mark that moved would let the checkpoint overwrite pages that its reader has yet to read."""
    writer = counter(connect(shared_node.path(db)), "wal")
    writer.execute(f"CREATE TABLE wide AS SELECT 0 AS n, zeroblob(3000) FROM ({ROWS})")
    writer.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    connections = [Connection(shared_node, db, busy_ms=20000) for _ in range(readers)]
    for number, reader in enumerate(connections, 1):
        writer.execute("UPDATE t SET n = n + 1")
        reader.execute("BEGIN")
        assert reader.value("SELECT n FROM t") == number
    for _ in range(5):
        writer.execute("UPDATE wide SET n = n + 1")
        writer.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
    for reader in connections:
        assert reader.value("SELECT sum(n) FROM wide") == 0
        reader.close()


@needs_passthrough
def test_first_connection_recovers_no_empty_wal(shared_node, db):
    """A recovery takes the write lock, the next two and each read mark, and releases them: at least ten more calls."""
    sql(shared_node, db, "PRAGMA journal_mode=wal; CREATE TABLE t AS SELECT 7 AS n")

    def lock_calls():
        with closing(sqlite3.connect(shared_node.path(db), timeout=20)) as reader:
            requests = requests_of(lambda: value(reader))
            assert value(reader) == 7
        return requests.count("SETLK")

    until("a first read makes at most nine lock calls", lambda: lock_calls() <= 9)


@pytest.mark.parametrize("mode", ["delete", "truncate", "persist"])
def test_each_write_to_a_journal_is_one_request(shared_node, db, connect, mode):
    """SQLite writes each page with three calls to the -journal, and one to the database."""
    writer = counter(connect(shared_node.path(db)), mode)
    writer.execute(f"CREATE TABLE wide AS SELECT 0 AS n, zeroblob(3000) FROM ({ROWS})")
    assert 400 <= requests_of(lambda: writer.execute("UPDATE wide SET n = 1")).count("WRITE") <= 420
    writer.executescript("BEGIN; UPDATE wide SET n = 2; ROLLBACK")
    assert writer.execute("SELECT sum(n) FROM wide").fetchall() == [(100,)]


def test_mapping_of_a_journal_follows_its_writes(shared_node, db, connect):
    writer = counter(connect(shared_node.path(db)), "persist")
    writer.execute("UPDATE t SET n = n + 1")
    with open(f"{shared_node.path(db)}-journal", "rb", buffering=0) as journal:
        with mmap.mmap(journal.fileno(), 0, prot=mmap.PROT_READ) as mapping:
            before = mapping[:]
            writer.execute("UPDATE t SET n = n + 1")
            assert before != mapping[:] == os.pread(journal.fileno(), len(before), 0)
