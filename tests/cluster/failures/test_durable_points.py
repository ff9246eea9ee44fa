"""Durable points: a log that stays small, a restart that takes up where the last point was."""

import os
import re
import threading
import time

import pytest

from harness import Cluster, Connection, Node, Writer, sql, until
from log_contents import MIB, bytes_of, log_bytes

LOG_SIZE = 4 * MIB
SEGMENT = 2 * MIB
OPTIONS = ("--log-size", "4M")
# Segments go whole, and one more is being written.
IN_USE_MAX = LOG_SIZE + 2 * SEGMENT
# One is made ahead, and four are kept to be used again.
LOG_MAX = IN_USE_MAX + 5 * SEGMENT


def data_bytes(node):
    return bytes_of(node.data.rglob("*"))


def resident_mib(node):
    """Without what maps files: the wal-index is the kernel's memory, whoever maps it."""
    text = open(f"/proc/{node.process.pid}/status").read()
    return int(re.search(r"RssAnon:\s+(\d+) kB", text).group(1)) // 1024


def make(node, db, mib, mode="WAL", page_size=4096):
    sql(
        node,
        db,
        f"PRAGMA page_size={page_size}; PRAGMA journal_mode={mode};"
        "CREATE TABLE t(id INTEGER PRIMARY KEY, body);",
    )
    for first in range(0, mib * 256, 8192):
        last = min(first + 8192, mib * 256)
        sql(
            node,
            db,
            f"WITH RECURSIVE n(i) AS (SELECT {first + 1} UNION ALL SELECT i+1 FROM n"
            f" WHERE i<{last}) INSERT INTO t SELECT i, randomblob(3900) FROM n;",
            timeout=120,
            busy_ms=30000,
        )


def rewrite(node, db, mib):
    """Writes that much into the log, into the same pages."""
    for _ in range(mib):
        sql(node, db, "UPDATE t SET body=randomblob(3900) WHERE id<=256", timeout=60, busy_ms=30000)


def wait_compacted(node):
    def check():
        log = node.status()["log"]
        return log["first_index"] > 1 and log["bytes"] <= IN_USE_MAX and log_bytes(node) <= LOG_MAX

    until(f"{node} lets go of its log", check, 30)


@pytest.fixture
def small_log(workspace):
    """A node alone, with the smallest log."""
    node = Node(workspace, "n1", options=OPTIONS).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


def total(node, db):
    script = "SELECT count(*), sum(length(body)), max(id) FROM t; PRAGMA integrity_check"
    return sql(node, db, script, timeout=60)


@pytest.mark.parametrize("mode", ["WAL", pytest.param("DELETE", marks=pytest.mark.soak)])
def test_rewriting_the_same_rows_keeps_the_data_directory_small(small_log, db, mode):
    make(small_log, db, 1, mode, 65536)
    rewrite(small_log, db, 24)
    wait_compacted(small_log)
    # the database, its -wal (of one transaction), the log
    assert data_bytes(small_log) <= 2 * MIB + 2 * MIB + LOG_MAX
    before = total(small_log, db)
    small_log.kill9()
    small_log.start()
    assert total(small_log, db) == before
    assert small_log.database(db)["checksum"]


@pytest.mark.limit(180)
def test_log_stays_small_beside_a_writer_that_never_rests(workspace, db, soak):
    """A point is due again when one has been taken, if that much came meanwhile."""
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader = cluster.wait_follows()
    make(leader, db, 1, page_size=65536)
    stop = threading.Event()

    def write():
        while not stop.is_set():
            rewrite(leader, db, 1)

    def check(former):
        for node in cluster.nodes:
            first = node.status()["log"]["first_index"]
            assert first > former[node], f"{node} keeps its log from {first} on"
            assert log_bytes(node) <= LOG_MAX, f"the log of {node} has {log_bytes(node)} bytes"
        return True

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for _ in range(20 if soak else 3):
            former = {node: node.status()["log"]["first_index"] for node in cluster.nodes}
            until("all let go of more of their logs", lambda: check(former), 60)
    finally:
        stop.set()
        writer.join()
    cluster.check_sound(db)


def test_long_reader_neither_stops_writers_nor_lets_the_log_grow(small_log, db):
    make(small_log, db, 1, page_size=65536)
    with Connection(small_log, db) as reader:
        reader.execute("BEGIN")
        seen = reader.execute("SELECT sum(id), hex(min(body)) FROM t")
        rewrite(small_log, db, 10)
        wait_compacted(small_log)
        assert reader.execute("SELECT sum(id), hex(min(body)) FROM t") == seen
        # what the reader keeps in the -wal the manifest counts on: power fails now
        sql(small_log, db, "INSERT INTO t VALUES(1000000, 'last')")
        small_log.kill9()
    before = small_log.start()
    assert sql(before, db, "SELECT body FROM t WHERE id=1000000") == "last"
    assert total(small_log, db).splitlines()[1] == "ok"
    # and once more: the -wal that was set aside is needed as long as no point was taken since
    small_log.kill9()
    small_log.start()
    assert sql(small_log, db, "SELECT body FROM t WHERE id=1000000") == "last"
    assert total(small_log, db).splitlines()[1] == "ok"


def test_idle_database_beside_a_busy_one_stays_as_it_was(small_log):
    make(small_log, "idle.db", 1)
    make(small_log, "busy.db", 1, page_size=65536)
    idle = total(small_log, "idle.db")
    version = small_log.database("idle.db")["version"]
    rewrite(small_log, "busy.db", 6)
    wait_compacted(small_log)
    for _ in range(2):
        small_log.kill9()
        small_log.start()
        assert total(small_log, "idle.db") == idle
        assert small_log.database("idle.db")["version"] == version
    sql(small_log, "idle.db", "INSERT INTO t VALUES(1000000, 'awake')")
    assert small_log.database("idle.db")["version"] == version + 1


def test_restart_finds_names_and_attributes_as_they_were(small_log):
    make(small_log, "kept.db", 1)
    make(small_log, "gone.db", 1)
    make(small_log, "busy.db", 1, page_size=65536)
    rewrite(small_log, "busy.db", 4)
    wait_compacted(small_log)
    os.chmod(small_log.path("kept.db"), 0o640)
    os.chown(small_log.path("kept.db"), 12, 34)
    os.unlink(small_log.path("gone.db"))
    make(small_log, "new.db", 1)
    small_log.kill9()
    small_log.start()
    st = os.stat(small_log.path("kept.db"))
    assert (st.st_mode & 0o777, st.st_uid, st.st_gid) == (0o640, 12, 34)
    assert sorted(os.listdir(small_log.mnt)) == ["busy.db", "kept.db", "new.db"]
    assert total(small_log, "new.db").splitlines()[1] == "ok"


def test_journal_size_limit_cuts_the_wal(small_log, db):
    make(small_log, db, 1)
    with Connection(small_log, db) as connection:
        connection.execute("PRAGMA journal_size_limit=100000")
        connection.execute("UPDATE t SET body=randomblob(3900)")
        connection.execute("PRAGMA wal_checkpoint")
        connection.execute("UPDATE t SET body='' WHERE id=1")
        connection.execute("UPDATE t SET body='' WHERE id=2")
        assert os.path.getsize(small_log.path(db + "-wal")) <= 100000
    assert "refused" not in small_log.log_text().replace("earlier versions are refused", "")


@pytest.mark.soak(unless=["TRUNCATE"])
@pytest.mark.parametrize("checkpoint", ["TRUNCATE", "RESTART", "FULL", "PASSIVE"])
def test_checkpoints_between_points_lose_nothing(small_log, db, checkpoint, soak):
    """The manifest may count on a -wal that SQLite starts over, cuts or removes."""
    make(small_log, db, 1)
    stop = threading.Event()
    count = 0

    def checkpoints():
        with Connection(small_log, db, busy_ms=5000) as connection:
            connection.execute("PRAGMA wal_autocheckpoint=0")
            while not stop.is_set():
                connection.execute(f"PRAGMA wal_checkpoint({checkpoint})")
                time.sleep(0.003)

    thread = threading.Thread(target=checkpoints)
    thread.start()
    try:
        with Connection(small_log, db, busy_ms=5000) as connection:
            for count in range(1, 250 if soak else 40):
                connection.execute("UPDATE t SET body=randomblob(3900) WHERE id<=40")
                connection.execute(f"INSERT INTO t VALUES({10000 + count}, {count})")
    finally:
        stop.set()
        thread.join()
    wait_compacted(small_log)
    small_log.kill9()
    small_log.start()
    assert sql(small_log, db, "SELECT count(*) FROM t WHERE id>10000") == str(count)
    assert total(small_log, db).splitlines()[1] == "ok"


@pytest.mark.limit(180)
def test_whole_cluster_killed_under_load_has_all_that_was_acknowledged(workspace, db, soak):
    cluster = Cluster(workspace, options=OPTIONS).start()
    make(cluster.leader(), db, 1)
    writers = []
    for _ in range(20 if soak else 1):
        writer = Writer(cluster.nodes, db, "--busy-ms", 20, "--pause-ms", 1)
        writers.append(writer)
        writer.wait_acks(5, 30)  # with so short a busy timeout it may get no turn beside the rewriting
        rewrite(cluster.wait_leader(), db, 4)
        for node in cluster.nodes:
            node.kill9()
        for node in cluster.nodes:
            node.launch()
        for node in cluster.nodes:
            node.wait_mounted()
        cluster.wait_leader(30)
        writer.stop()
        cluster.check_rows(db, writers)
    cluster.check_sound(db)


@pytest.mark.limit(180)
def test_transaction_in_parts_across_durable_points_commits_everywhere(workspace, soak):
    cluster = Cluster(workspace, options=(*OPTIONS, "--election-timeout", "3000")).start()
    leader = cluster.leader()
    make(leader, "busy.db", 1)
    mib = 32 if soak else 8
    with Connection(leader, "busy.db", busy_ms=20000) as connection:
        errors = []

        def keep_busy():
            try:
                while not stop.is_set():
                    connection.execute("UPDATE t SET body=randomblob(3900) WHERE id<=40")
            except BaseException as error:  # told in the test's own thread
                errors.append(error)

        stop = threading.Event()
        thread = threading.Thread(target=keep_busy)
        thread.start()
        try:
            make(leader, "large.db", mib)  # one transaction: at least twice the log's size
        finally:
            stop.set()
            thread.join()
        assert not errors
    for node in cluster.nodes:
        wait_compacted(node)
    for node in cluster.nodes:
        node.kill9()
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_leader(30)
    cluster.check_sound("large.db")
    cluster.check_sound("busy.db")
    assert total(cluster.leader(), "large.db").startswith(f"{mib * 256}|")


@pytest.mark.soak
@pytest.mark.limit(300)
def test_memory_stays_within_its_bound(workspace, db):
    """Figures of docs/reference/resources.md: page hashes, a window of the log, one transaction in the -wal."""
    mib = 2048
    node = Node(workspace, "n1").start()
    make(node, db, mib)
    assert resident_mib(node) < 128 + mib // 256
    node.stop()
    node.start()
    assert sql(node, db, "PRAGMA integrity_check", timeout=60) == "ok"
    assert resident_mib(node) < 128 + mib // 256
    # restart time follows the log, not the database: 2 GiB is not read
    node.kill9()
    node.start()
    read = int(re.search(r"rchar: (\d+)", open(f"/proc/{node.process.pid}/io").read()).group(1))
    assert read < 256 * MIB
