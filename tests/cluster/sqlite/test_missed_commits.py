"""The daemon misses a WAL commit whose writer leaves bytes out. It notices, and acknowledges no second one."""

import json
import os
import shutil
import sqlite3
import struct
from contextlib import closing
from pathlib import Path

import pytest

from conditions import provokes, seen_everywhere, strict
from harness import Connection, SqlError, run, sql, sql_file, until
from preloads import preloaded
from users import BOB, command, user

ROWS = "SELECT group_concat(n) FROM t"


def miss_commit(node, db, tmp_path_factory, locking="NORMAL"):
    """Row 1 is committed. Returns a connection that has been told that row 2 is."""
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(n); INSERT INTO t VALUES(1)")
    sql(node, db, "PRAGMA wal_checkpoint(TRUNCATE)")
    shutil.copy(node.data / db, node.dir / "salvaged.db")
    node.misses_commits = True
    env = {"LD_PRELOAD": str(preloaded(tmp_path_factory, "other_habits")), "HABIT_SKIP": "1"}
    writer = Connection(node, db, busy_ms=20000, env=env)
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
    assert sql(node, db, f"INSERT INTO t VALUES(5); {ROWS}; PRAGMA integrity_check", busy_ms=20000) == "1,5\nok"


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
    assert sql(other, db, f"INSERT INTO t VALUES(3); {ROWS}", busy_ms=20000) == "1,3"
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
