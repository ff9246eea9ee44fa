"""A close keeps another thread's lock, and a writer that has lost its lock all the same harms no commit."""

import mmap
import os
import sqlite3
import threading
from contextlib import closing
from pathlib import Path

import pytest

from database_pairs import AS_SQLITE
from harness import PATIENCE, PYTHON, Connection, Node, SqlError, Workspace, run, sql, sql_file, until
from modes import MODES, SINGLE, each_mode
from sight import CONTAINED

TABLE = "CREATE TABLE t AS SELECT 0 AS v, zeroblob(1000) AS pad FROM generate_series(1, 200);"
SUM = "SELECT sum(v) FROM t; PRAGMA integrity_check"
UNSYNCED = "PRAGMA journal_mode=MEMORY; PRAGMA synchronous=OFF"


def serve(mode, prefix=()):
    with Workspace() as workspace:
        node = Node(workspace, "n1", options=MODES[mode], prefix=prefix).start()
        until("the node leads", lambda: node.status()["role"] == "leader")
        yield node


@pytest.fixture(scope="module", params=MODES)
def seeing(request):
    yield from serve(request.param)


@pytest.fixture(scope="module", params=MODES)
def blind(request):
    """Its daemon sees none of the applications' processes."""
    yield from serve(request.param, CONTAINED)


def connect(node, db, script=""):
    connection = sqlite3.connect(node.path(db), isolation_level=None, check_same_thread=False, timeout=PATIENCE)
    connection.executescript(script)
    return closing(connection)


def start_until_blocked(call):
    """Returns the thread when it has ended, or waits for the paused daemon."""
    thread = threading.Thread(target=call)
    thread.start()

    def is_blocked():
        try:
            return Path(f"/proc/self/task/{thread.native_id}/wchan").read_text() == "request_wait_answer"
        except OSError:
            return True

    until("the thread is blocked or done", is_blocked, pause=0.002)
    return thread


@pytest.mark.parametrize("closed", ["creator", "later"])
def test_close_beside_a_thread_keeps_its_lock(seeing, db, closed):
    """The descriptor stands for a connection that SQLite has found safe to close."""
    if closed == "later":
        sql(seeing, db, TABLE)
    descriptor = os.open(seeing.path(db), AS_SQLITE)
    if closed == "creator":
        sql(seeing, db, TABLE)
    with connect(seeing, db, "SELECT count(*) FROM t") as working:
        if SINGLE not in seeing.options:  # the lock calls overtake the close
            working.execute("BEGIN IMMEDIATE")
            os.close(descriptor)
        else:
            seeing.pause()
            threads = [
                start_until_blocked(lambda: os.close(descriptor)),
                start_until_blocked(lambda: working.executescript("BEGIN; SELECT count(*) FROM t")),
            ]
            seeing.resume()
            for thread in threads:
                thread.join()
        with pytest.raises(SqlError, match="locked"):
            sql(seeing, db, "UPDATE t SET v = 5")
        working.execute("UPDATE t SET v = v + 1")
        working.execute("COMMIT")
    assert sql(seeing, db, SUM) == "200\nok"


def lose_locks(node, db):
    """As any close does on a kernel that always sends FLUSH."""
    os.close(os.open(node.path(db), os.O_RDONLY))


@pytest.mark.soak(unless=["single-DELETE", "single-PERSIST", "single-OFF", "all-DELETE", "all-PERSIST", "all-OFF"])
@pytest.mark.parametrize("mode", ["DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF"])
def test_commit_after_a_lost_lock_is_refused(blind, db, mode):
    sql(blind, db, TABLE)
    with connect(blind, db, f"PRAGMA journal_mode={mode}; BEGIN IMMEDIATE; SELECT sum(v) FROM t") as late:
        lose_locks(blind, db)
        sql(blind, db, "UPDATE t SET v = v + 1")
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
            late.execute("UPDATE t SET v = v + 10 WHERE rowid = 1")
            late.execute("COMMIT")
    assert sql(blind, db, SUM, busy_ms=10000) == "200\nok"


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
def test_same_update_without_a_journal_after_a_lost_lock_changes_nothing(blind, db, end):
    """Its commit writes the bytes of the other one. Its rollback, after a spill, writes the older ones."""
    sql(blind, db, TABLE)
    with connect(blind, db, f"{UNSYNCED}; BEGIN IMMEDIATE; SELECT sum(v) FROM t") as late:
        lose_locks(blind, db)
        with Connection(blind, db) as other:
            other.execute("UPDATE t SET v = v + 1")
        late.execute("UPDATE t SET v = v + 1 WHERE rowid <= ?", [200 if end == "COMMIT" else 100])
        if end == "COMMIT":
            with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
                late.commit()
        else:
            late.execute("PRAGMA cache_size=5")
            late.execute("SELECT sum(v) FROM t").fetchall()
            late.rollback()
    assert sql(blind, db, SUM, busy_ms=10000) == "200\nok"


@pytest.mark.parametrize("mode", ["MEMORY", "OFF"])
def test_same_update_with_a_spill_after_a_lost_lock_is_refused(blind, db, mode):
    sql(blind, db, f"{TABLE} CREATE TABLE unread AS SELECT * FROM t")
    with connect(blind, db, f"PRAGMA journal_mode={mode}; BEGIN IMMEDIATE; UPDATE t SET v = v + 1") as late:
        lose_locks(blind, db)
        with Connection(blind, db) as other:
            other.execute("UPDATE t SET v = v + 1")
        late.execute("PRAGMA cache_size=5")
        late.execute("SELECT sum(v) FROM unread").fetchall()
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
            late.commit()
        if mode == "OFF":  # MEMORY has restored the older pages, and is revoked for that
            late.execute("UPDATE t SET v = v + 1")
    assert sql(blind, db, SUM, busy_ms=10000) == ("400\nok" if mode == "OFF" else "200\nok")


@pytest.mark.parametrize("locking", ["NORMAL", "EXCLUSIVE"])
def test_rollback_of_spilled_pages_that_changed_nothing_revokes_nobody(seeing, db, locking):
    """Its writes are those of an outdated commit that repeats the last one."""
    sql(seeing, db, TABLE)
    there_and_back = "".join(f"UPDATE t SET v = {v} WHERE rowid = {row};" for row in range(200) for v in (0, 1))
    with Connection(seeing, db) as other:
        with connect(seeing, db, "PRAGMA journal_mode=MEMORY; PRAGMA cache_size=10") as writer:
            other.execute("UPDATE t SET v = 1")
            writer.execute(f"PRAGMA locking_mode={locking}")
            writer.executescript(f"BEGIN; PRAGMA user_version=3; {there_and_back} ROLLBACK")
            writer.executescript("UPDATE t SET v = v + 1; BEGIN; UPDATE t SET v = 9; ROLLBACK")
        assert int(other.value("SELECT sum(v) FROM t")) == 400
    assert sql(seeing, db, f"PRAGMA user_version; {SUM}") == "0\n400\nok"


def test_unsynced_rollback_of_unchanged_pages_revokes_nobody_if_another_writer_follows(seeing, db):
    sql(seeing, db, TABLE)
    there_and_back = "".join(f"UPDATE t SET v = {v} WHERE rowid = {row};" for row in range(200) for v in (0, 1))
    with Connection(seeing, db) as other, connect(seeing, db, f"{UNSYNCED}; PRAGMA cache_size=10") as writer:
        other.execute("UPDATE t SET v = 1")
        writer.executescript(f"BEGIN; PRAGMA user_version=3; {there_and_back} ROLLBACK")
        os.stat(seeing.path(db))  # waits for the daemon's verdict
        other.execute("UPDATE t SET v = v + 1")
        writer.execute("UPDATE t SET v = v + 1")
    assert sql(seeing, db, f"PRAGMA user_version; {SUM}", busy_ms=10000) == "0\n600\nok"


@pytest.mark.parametrize("mode, change", [("MEMORY", "INSERT INTO u VALUES (5)"), ("DELETE", "UPDATE t SET v = 5")])
def test_outdated_commit_that_resembles_a_rollback_overwrites_nothing_later(seeing, db, mode, change):
    sql(seeing, db, f"{TABLE} CREATE TABLE unread AS SELECT * FROM t; CREATE TABLE u AS VALUES (1), (2), (3)")
    with connect(seeing, db, f"{UNSYNCED}; BEGIN IMMEDIATE; UPDATE t SET v = v + 1") as late:
        cursor = late.execute("SELECT * FROM u")  # keeps that page in the cache
        lose_locks(seeing, db)
        sql(seeing, db, "BEGIN IMMEDIATE; UPDATE t SET v = v + 1; INSERT INTO u VALUES (4); COMMIT", busy_ms=10000)
        late.execute("PRAGMA cache_size=5")
        late.execute("SELECT sum(v) FROM unread").fetchall()
        late.execute("PRAGMA cache_size=2000")
        for value in (0, 1):
            late.execute("UPDATE t SET v = ? WHERE rowid < 30", [value])
        cursor.close()
        late.commit()
        os.stat(seeing.path(db))
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
            late.executescript(f"PRAGMA journal_mode={mode}; {change}")
        until("the journal is gone", lambda: not seeing.path(f"{db}-journal").exists())
    assert sql(seeing, db, f"SELECT group_concat(column1) FROM u; {SUM}", busy_ms=10000) == "1,2,3,4\n200\nok"


def test_same_update_as_another_nodes_after_a_lost_lock_is_refused(shared_cluster, db):
    node, other = shared_cluster.followers()
    sql(node, db, TABLE, busy_ms=10000)
    with connect(node, db, "PRAGMA journal_mode=MEMORY; BEGIN IMMEDIATE; UPDATE t SET v = v + 1") as late:
        lose_locks(node, db)
        sql(other, db, "BEGIN IMMEDIATE; UPDATE t SET v = v + 1; COMMIT", busy_ms=30000)
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error|locked"):
            late.commit()
    assert shared_cluster.wait_same(db, SUM) == "200\nok"


def test_exec_in_a_transaction_without_a_journal_rolls_it_back(seeing, db):
    sql(seeing, db, TABLE)
    script = "PRAGMA journal_mode=MEMORY; PRAGMA cache_size=5; BEGIN; UPDATE t SET v = 1"
    program = "import os, sqlite3, sys; c = sqlite3.connect(sys.argv[1]); c.executescript(sys.argv[2]); "
    assert run([PYTHON, "-c", program + "os.execlp('true', 'true')", seeing.path(db), script]).code == 0
    assert sql(seeing, db, SUM, busy_ms=10000) == "0\nok"


def test_spill_without_a_journal_is_not_committed_by_a_close(seeing, db):
    sql(seeing, db, TABLE)
    script = "PRAGMA journal_mode=MEMORY; PRAGMA cache_size=5; BEGIN; UPDATE t SET v = 1"
    version = seeing.database(db)["version"]
    with connect(seeing, db, script):
        os.close(os.open(seeing.path(db), AS_SQLITE))
        os.stat(seeing.path(db))
        assert seeing.database(db)["version"] == version
    assert sql(seeing, db, SUM, busy_ms=10000) == "0\nok"


def test_older_copy_with_sqlites_flags_is_not_taken_for_an_outdated_commit(blind, db):
    sql(blind, db, TABLE)
    older = Path(blind.path(db)).read_bytes()
    sql(blind, db, "UPDATE t SET v = 1")
    with open(os.open(blind.path(db), AS_SQLITE), "wb") as file:
        file.write(older)
    assert sql(blind, db, SUM, busy_ms=10000) == "0\nok"


@pytest.mark.parametrize("forks", [False, True])
def test_second_writer_commits_no_half_of_the_first(blind, db, forks):
    """The second takes the first one's journal for that of a dead writer. A child's close looks like its parent's."""
    sql(blind, db, TABLE)
    with Connection(blind, db) as second, connect(blind, db, "PRAGMA cache_size=5") as first:
        first.executescript("BEGIN; UPDATE t SET v = 1")
        if forks:
            sql_file(":memory:", "SELECT 1")
        lose_locks(blind, db)
        acknowledged = 0
        for worth, commit in (1000, lambda: second.execute("INSERT INTO t VALUES(1000, '')")), (200, first.commit):
            try:
                commit()
                acknowledged += worth
            except (SqlError, sqlite3.OperationalError):
                pass
    assert acknowledged
    assert sql(blind, db, SUM, busy_ms=10000) == f"{acknowledged}\nok"


def test_removal_of_the_journal_after_a_fork_commits_no_half(blind, db):
    sql(blind, db, TABLE)
    with connect(blind, db, "PRAGMA cache_size=5; BEGIN; UPDATE t SET v = 1") as writer:
        sql_file(":memory:", "SELECT 1")
        with pytest.raises(OSError, match="busy"):
            os.unlink(blind.path(f"{db}-journal"))
        writer.execute("ROLLBACK")
    assert sql(blind, db, SUM) == "0\nok"


@pytest.mark.parametrize("mode", ["MEMORY", "OFF"])
def test_commit_that_overlooks_a_dead_writers_journal_is_refused(seeing, db, mode):
    """OFF never plays a journal back. Any mode looks for one only when it begins to read."""
    sql(seeing, db, TABLE)
    with Connection(seeing, db) as dying, connect(seeing, db, f"PRAGMA journal_mode={mode}; BEGIN") as later:
        if mode == "MEMORY":
            later.execute("SELECT sum(v) FROM t").fetchall()
        for statement in "PRAGMA synchronous=OFF", "PRAGMA cache_size=5", "BEGIN", "UPDATE t SET v = 1":
            dying.execute(statement)
        dying.kill9()
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
            later.execute("UPDATE t SET v = v + 10 WHERE rowid = 1")
            later.execute("COMMIT")
    assert sql(seeing, db, SUM, busy_ms=10000) == "0\nok"


def test_pages_that_differ_only_on_the_freelist_are_not_outdated(seeing, db):
    """SQLite does not write a page that it has changed and then freed, and VACUUM journals the page from its cache."""
    sql(seeing, db, TABLE)
    script = """PRAGMA secure_delete=OFF; BEGIN; UPDATE t SET v = 1; DELETE FROM t WHERE rowid <= 100; COMMIT; VACUUM"""
    assert sql(seeing, db, f"{script}; {SUM}") == "0\n100\nok"


def writer_and_other(cluster, mount_mode):
    """The writer is a follower if the mode lets it write."""
    followers = cluster.followers()
    return (cluster.leader(), followers[0]) if mount_mode == "single" else followers


@each_mode
@pytest.mark.parametrize("content", ["text", "database"])
@pytest.mark.parametrize("exists", [False, True])
def test_program_with_sqlites_flags_commits_in_time(shared_cluster, db, tmp_path, content, exists, mount_mode):
    """With the kernel's locks its close does not reach the daemon, so it has committed before that."""
    node, other = writer_and_other(shared_cluster, mount_mode)
    sql_file(tmp_path / "source", TABLE)
    data = (tmp_path / "source").read_bytes() if content == "database" else b"text\n" * 30000
    if exists:
        sql(node, db, "CREATE TABLE previous(x)", busy_ms=10000)
    with open(os.open(node.path(db), AS_SQLITE), "wb", buffering=0) as file:
        for at in range(0, len(data), 65536):
            file.write(data[at : at + 65536])
        if mount_mode == "all":
            file.close()
        assert other.path(db).read_bytes() == data


@pytest.mark.parametrize(
    "setting", [pytest.param("locking_mode=NORMAL", marks=pytest.mark.leader_only), "locking_mode=EXCLUSIVE"]
)
def test_close_without_journal_and_fsync_waits_for_the_commit(shared_cluster, db, setting):
    """In the mode `all`, a COMMIT that unlocks has already waited."""
    leader, followers = shared_cluster.leader(), shared_cluster.followers()
    sql(leader, db, TABLE, busy_ms=10000)
    version = leader.database(db)["version"]
    with connect(leader, db, f"{UNSYNCED}; PRAGMA {setting}") as writer:
        writer.executescript("BEGIN IMMEDIATE; UPDATE t SET v = 1")
        for follower in followers:
            follower.pause()
        try:
            writer.commit()
            thread = start_until_blocked(writer.close)
            assert leader.database(db)["version"] == version
            assert thread.is_alive()
        finally:
            for follower in followers:
                follower.resume()
        thread.join()
    assert sql(followers[0], db, SUM, busy_ms=10000) == "200\nok"


@pytest.mark.leader_only
def test_reader_in_the_writers_process_does_not_wait_for_the_commit(shared_cluster, db):
    """The applier may be waiting for that reader's lock on another database."""
    leader, followers = shared_cluster.leader(), shared_cluster.followers()
    sql(leader, db, TABLE, busy_ms=10000)
    with connect(leader, db, f"{UNSYNCED}; BEGIN IMMEDIATE; UPDATE t SET v = 1") as writer:
        for follower in followers:
            follower.pause()
        try:
            writer.commit()
            assert writer.execute("SELECT sum(v) FROM t").fetchall() == [(200,)]
        finally:
            for follower in followers:
                follower.resume()
    assert sql(followers[0], db, SUM, busy_ms=10000) == "200\nok"


@each_mode
@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_patch_with_sqlites_flags_is_committed_when_its_close_returns(shared_cluster, db, mode, mount_mode):
    """The second descriptor holds the kernel's RELEASE back."""
    node, other = writer_and_other(shared_cluster, mount_mode)
    sql(node, db, f"PRAGMA journal_mode={mode}; {TABLE}", busy_ms=10000)
    descriptor = os.open(node.path(db), AS_SQLITE)
    with open(os.dup(descriptor), "rb"):
        os.pwrite(descriptor, b"\0\0\0\7", 60)
        os.pwrite(descriptor, b"\0\0\0\5", 68)
        os.close(descriptor)
        assert sql(other, db, "PRAGMA user_version; PRAGMA application_id", busy_ms=10000) == "7\n5"


@each_mode
@pytest.mark.parametrize("step", [512, 8192])
def test_change_in_place_with_sqlites_flags_is_committed(shared_cluster, db, tmp_path, step, mount_mode):
    node, other = writer_and_other(shared_cluster, mount_mode)
    sql(shared_cluster.leader(), db, "CREATE TABLE t(x UNIQUE); INSERT INTO t VALUES(1)", busy_ms=10000)
    (tmp_path / db).write_bytes(other.path(db).read_bytes())
    local = sqlite3.connect(tmp_path / db)
    local.executescript("INSERT INTO t VALUES(2)")
    local.close()
    new = (tmp_path / db).read_bytes()
    with open(os.open(node.path(db), AS_SQLITE), "rb") as file:
        for offset in range(4099, len(new), step):
            os.pwrite(file.fileno(), new[offset : offset + step], offset)
    assert sql(other, db, "SELECT sum(x) FROM t", busy_ms=10000) == "3"


@each_mode
def test_mapping_with_sqlites_flags_is_committed_when_it_is_unmapped_and_closed(shared_cluster, db, mount_mode):
    node, other = writer_and_other(shared_cluster, mount_mode)
    descriptor = os.open(node.path(db), AS_SQLITE)
    with open(os.dup(descriptor), "rb"):
        os.write(descriptor, b"old")
        with mmap.mmap(descriptor, 3) as mapping:
            mapping[:] = b"new"
        os.close(descriptor)
        assert other.path(db).read_bytes() == b"new"
