"""The daemon misses a WAL commit whose writer leaves bytes out. It notices, and acknowledges no second one."""

import json
import os
import resource
import shutil
import sqlite3
import struct
from contextlib import closing
from pathlib import Path

import pytest

from conditions import provokes, request, seen_everywhere, strict
from harness import Connection, SqlError, run, sql, sql_file, until
from preloads import preloaded
from users import BOB, command, user

ROWS = "SELECT group_concat(n) FROM t"


def skipping(tmp_path_factory):
    """The environment of a writer whose commits the daemon misses."""
    return {"LD_PRELOAD": str(preloaded(tmp_path_factory, "other_habits")), "HABIT_SKIP": "1"}


def miss_commit(node, db, tmp_path_factory, locking="NORMAL"):
    """Row 1 is committed. Returns a connection that has been told that row 2 is."""
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(n); INSERT INTO t VALUES(1)")
    sql(node, db, "PRAGMA wal_checkpoint(TRUNCATE)")
    shutil.copy(node.data / db, node.dir / "salvaged.db")
    node.misses_commits = True
    writer = Connection(node, db, busy_ms=20000, env=skipping(tmp_path_factory))
    writer.execute(f"PRAGMA locking_mode={locking}")
    writer.execute("INSERT INTO t VALUES(2)")
    assert node.status()["missed_commits"] == []
    return writer


def check_alarm(node, db, writer):
    """The status names the database and the program, and SQLite finds the lost row in the kept -wal."""
    (missed,) = until("the commit is reported", lambda: node.status()["missed_commits"])
    assert (missed["name"], missed["pid"]) == (db, writer.process.pid) and missed["program"].startswith("python")
    shutil.copy(missed["wal"], node.dir / "salvaged.db-wal")
    assert sql_file(node.dir / "salvaged.db", ROWS) == "1,2"
    return Path(missed["wal"])


@pytest.mark.parametrize("locking", ["NORMAL", "EXCLUSIVE"])
@pytest.mark.parametrize("statement", ["INSERT INTO t VALUES(3)", "PRAGMA wal_checkpoint"], ids=["commit", "copy"])
def test_next_call_fails_and_so_does_each_later_commit(node, db, tmp_path_factory, statement, locking):
    writer = miss_commit(node, db, tmp_path_factory, locking)
    for each in statement, "INSERT INTO t VALUES(4)":
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            writer.execute(each)
    check_alarm(node, db, writer)
    writer.close()
    remedy = f"PRAGMA journal_mode=DELETE; INSERT INTO t VALUES(5); {ROWS}; PRAGMA integrity_check"
    assert sql(node, db, remedy, busy_ms=20000) == "delete\n1,5\nok"


def commits(node, db, env=None):
    """Does a new connection get success for an INSERT?"""
    with Connection(node, db, busy_ms=20000, env=env) as writer:
        try:
            writer.execute("INSERT INTO t VALUES(7)")
        except SqlError as error:
            assert "SQLITE_IOERR" in str(error)
            return False
    return True


def test_new_connections_are_refused_until_the_record_is_removed(node, db, tmp_path_factory):
    sql(node, "other.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(n)")
    writer = miss_commit(node, db, tmp_path_factory)
    writer.close()
    wal = check_alarm(node, db, writer)
    assert not any(commits(node, db, skipping(tmp_path_factory)) for _ in range(5))
    assert commits(node, "other.db")
    node.stop()
    node.start()
    assert not commits(node, db)
    os.rename(node.path(db), node.path("renamed.db"))
    assert not commits(node, "renamed.db")
    sql(node, db, "CREATE TABLE t(n); PRAGMA journal_mode=WAL", busy_ms=20000)
    assert not commits(node, db)
    assert sql(node, "renamed.db", ROWS) == "1" and len(node.status()["missed_commits"]) == 1
    wal.parent.rename(node.dir / "seen")
    until("the database takes commits", lambda: commits(node, "renamed.db"))
    assert sql(node, "renamed.db", ROWS) == "1,7"


@pytest.mark.parametrize("record", ['{"name": "old.db", "pid": 1, "at": 1, "wal": null}', "{"], ids=["no-id", "cut"])
def test_record_without_an_id_bars_its_database(node, record):
    sql(node, "old.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(n)")
    node.stop()
    folder = node.data / ".dqlitefs/missed"
    folder.mkdir()
    (folder / "1-1.json").write_text(record)
    node.start()
    assert not commits(node, "old.db")


def test_other_nodes_refuse_too_even_while_that_node_is_down(cluster, db, tmp_path_factory):
    first = cluster.wait_follows()
    others = [node for node in cluster.nodes if node is not first]
    writer = miss_commit(first, db, tmp_path_factory)
    writer.close()
    wal = check_alarm(first, db, writer)
    seen_everywhere(others, "commit-missed")
    assert not any(commits(node, db) for node in others)
    first.stop()
    assert not any(commits(node, db) for node in others)
    assert [sql(node, db, ROWS, busy_ms=20000) for node in others] == ["1", "1"]
    wal.parent.rename(first.dir / "seen")
    first.start()
    for node in cluster.nodes:
        until(f"{node} takes commits", lambda node=node: commits(node, db))


def test_other_connection_cannot_build_on_it(node, db, tmp_path_factory):
    writer = miss_commit(node, db, tmp_path_factory)
    with Connection(node, db, busy_ms=20000) as other, pytest.raises(SqlError, match="SQLITE_IOERR"):
        other.execute("INSERT INTO t VALUES(3)")
    check_alarm(node, db, writer)


def test_writer_that_is_killed_after_it_is_noticed(node, db, tmp_path_factory):
    writer = miss_commit(node, db, tmp_path_factory)
    writer.kill9()
    check_alarm(node, db, writer)
    assert sql(node, db, ROWS, busy_ms=20000) == "1"


def frame_after(previous, page):
    """A frame of page 2 that commits nothing, and continues the frame header `previous`."""
    start = struct.pack(">II", 2, 0)
    first, second = struct.unpack(">II", previous[16:24])
    for a, b in struct.iter_unpack("=II", start + page):
        first = (first + a + second) % 2**32
        second = (second + b + first) % 2**32
    return start + previous[8:16] + struct.pack(">II", first, second) + page


@pytest.mark.parametrize("is_merged", [False, True], ids=["apart", "merged"])
def test_commit_mark_of_an_earlier_wal_is_no_proof(node, db, is_merged):
    """A writer fills two frames in pieces, and has yet to reach the first one's commit mark."""
    with closing(sqlite3.connect(node.path(db), isolation_level=None)) as writer:
        writer.executescript(
            "PRAGMA journal_mode=WAL; CREATE TABLE t(n); PRAGMA wal_checkpoint(RESTART);"
            "INSERT INTO t VALUES(1); BEGIN IMMEDIATE"
        )
        with open(node.path(f"{db}-wal"), "r+b", buffering=0) as wal:
            second_at, third_at = 32 + 4120, 32 + 2 * 4120
            assert os.pread(wal.fileno(), 4, second_at + 4) != bytes(4)
            second = frame_after(os.pread(wal.fileno(), 24, 32), b"x" * 4096)
            third = frame_after(second, b"y" * 4096)
            os.pwrite(wal.fileno(), third[24:], third_at + 24)
            if is_merged:
                os.pwrite(wal.fileno(), second[8:] + third[:24], second_at + 8)
            else:
                os.pwrite(wal.fileno(), second[8:], second_at + 8)
                os.pwrite(wal.fileno(), third[:24], third_at)
    assert node.status()["missed_commits"] == []
    assert sql(node, db, f"INSERT INTO t VALUES(2); {ROWS}", busy_ms=20000) == "1,2"


@provokes("commit-missed")
def test_handover_notices_it_and_the_condition_lasts_until_it_is_removed(cluster, db, tmp_path_factory):
    leader = cluster.wait_follows()
    other = next(node for node in cluster.nodes if node is not leader)
    writer = miss_commit(leader, db, tmp_path_factory)
    with Connection(other, db, busy_ms=20000) as successor:
        successor.execute("BEGIN IMMEDIATE")
        assert successor.value(ROWS) == "1"
    wal = check_alarm(leader, db, writer)
    with pytest.raises(SqlError, match="SQLITE_IOERR"):
        writer.execute("INSERT INTO t VALUES(4)")
    writer.close()
    leader.stop()
    leader.start()
    condition = seen_everywhere([other, leader], "commit-missed")
    assert condition["severity"] == "critical" and db in condition["message"] and "python" in condition["message"]
    public = json.loads(run(command(leader, user(BOB), "status", "--json")).out)
    assert db not in json.dumps([public["missed_commits"], public["conditions"]])
    wal.parent.rename(leader.dir / "seen")
    until("the strict check passes", lambda: strict(leader.mnt)[0] == 0)


def test_records_that_cannot_be_read_lift_no_bar(cluster, db, tmp_path_factory):
    first = cluster.wait_follows()
    other = next(node for node in cluster.nodes if node is not first)
    writer = miss_commit(first, db, tmp_path_factory)
    writer.close()
    check_alarm(first, db, writer)
    first_id = first.status()["node"]
    until("the other node has heard", lambda: "missed" in other.status()["facts"][first_id])
    limits = resource.prlimit(first.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(first.process.pid, resource.RLIMIT_NOFILE, (8, limits[1]))
    try:
        for n in range(50):  # each fact makes the first node read its records again
            request(other, command="facts", topic="trial", value={"n": n}, valid_ms=600_000)
            assert "missed" in other.status()["facts"][first_id]
    finally:
        resource.prlimit(first.process.pid, resource.RLIMIT_NOFILE, limits)


def test_shortage_of_descriptors_bars_no_database(cluster, db):
    """Each change of a member's facts makes the node review its bars."""
    node = cluster.wait_follows()
    other = next(each for each in cluster.nodes if each is not node)
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(n)")
    with Connection(node, db, busy_ms=20000) as writer:
        writer.execute("INSERT INTO t VALUES(0)")
        limits = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (8, limits[1]))
        try:
            for n in range(50):
                request(other, command="facts", topic="trial", value={"n": n}, valid_ms=600_000)
                writer.execute("INSERT INTO t VALUES(1)")
        finally:
            resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, limits)
    assert sql(other, db, "SELECT sum(n) FROM t", busy_ms=20000) == "50"
