"""What an idle connection on another node costs a writer, and what it reads afterwards."""

import sqlite3
import subprocess
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest

import small_disks
from freshness import fresh_nodes, reads
from fuse_requests import recorded
from harness import PROGRAM, Cluster, Connection, SqlError, Workspace, run, until
from processes import paused

disks = small_disks.disks  # a fixture

VALUE = "SELECT n FROM t"
ROWS = "SELECT count(*) FROM t"
RAISE = "UPDATE t SET n = n + 1"


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--election-timeout=2000"]).start()


def pinned_nodes(cluster):
    """The leader comes first, and stays although a follower commits most."""
    cluster.wait_voters()
    leader = cluster.wait_follows()
    assert run([PROGRAM, "transfer", leader.mnt, "--to", leader.address, "--keep=3600"]).code == 0
    return fresh_nodes(cluster)


@pytest.fixture
def nodes(shared):
    return pinned_nodes(shared)


def create(node, name, journal="WAL"):
    writer = Connection(node, name, busy_ms=20000)
    writer.value(f"PRAGMA journal_mode={journal}")
    writer.execute("CREATE TABLE t AS SELECT 0 AS n")
    return writer


def applier_of(node):
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # a worker has just ended
            if (task / "comm").read_text() == "applier\n":
                return int(task.name)
    raise AssertionError(f"{node} has no applier")


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_applier_sends_its_daemon_no_lock_request(nodes, journal):
    name = f"applier-{journal}.db"
    with create(nodes[0], name, journal) as writer, Connection(nodes[1], name, busy_ms=20000) as reader:
        assert reader.value(VALUE) == 0
        applier = applier_of(nodes[1])

        def applies_without_locks():
            with recorded(applier) as requests:
                writer.execute(RAISE)
                assert reader.value(VALUE) == writer.value(VALUE)
            return not {"SETLK", "SETLKW", "GETLK"} & set(requests)

        until("a commit is applied without a lock request", applies_without_locks)


def commit_until_unawaited(node, writer):
    def waits_for_nobody():
        before = reads(node)["waits"]
        for _ in range(20):
            writer.execute(RAISE)
        return reads(node)["waits"] == before

    until("commits wait for no reader", waits_for_nobody)


@pytest.mark.parametrize("here, there", [(0, 1), (1, 0), (1, 2)], ids=["leader", "to-leader", "followers"])
def test_commit_waits_for_no_idle_connection_which_still_sees_it(nodes, here, there):
    name = f"idle-{here}-{there}.db"
    with create(nodes[here], name) as writer, Connection(nodes[there], name) as reader:
        assert reader.value(VALUE) == 0
        for _ in range(2):
            commit_until_unawaited(nodes[here], writer)
            last = writer.value(VALUE)
            writer.execute(RAISE)
            assert reader.value(VALUE) == last + 1


def test_pool_that_shares_a_read_mark_after_a_pause_sees_each_commit(nodes):
    """The second connection begins without a lock call if it finds no free mark."""
    path = nodes[1].path("pool.db")
    with create(nodes[0], "pool.db") as writer:
        with closing(sqlite3.connect(path, isolation_level=None)) as long, closing(sqlite3.connect(path)) as short:
            assert long.execute(VALUE).fetchall() == short.execute(VALUE).fetchall() == [(0,)]
            commit_until_unawaited(nodes[0], writer)
            long.execute("BEGIN")
            [(first,)] = long.execute(VALUE)
            for count in range(1, 20):
                writer.execute(RAISE)
                assert short.execute(VALUE).fetchall() == [(first + count,)]


def test_commits_wait_for_a_node_with_an_open_read_transaction(nodes):
    """Another connection of that process could share its read mark at any moment."""
    with create(nodes[0], "open.db") as writer, Connection(nodes[1], "open.db") as reader:
        reader.execute("BEGIN")
        assert reader.value(VALUE) == 0
        time.sleep(0.6)  # after which a node without a reader turns dormant

        def waits():
            before = reads(nodes[0])["waits"]
            for _ in range(20):
                writer.execute(RAISE)
            return reads(nodes[0])["waits"] > before

        for _ in range(5):
            until("commits wait for the reader", waits, 20)


def test_idle_connection_reads_beside_a_paused_writer(nodes):
    with create(nodes[1], "paused.db") as writer, Connection(nodes[2], "paused.db") as reader:
        assert reader.value(VALUE) == 0
        commit_until_unawaited(nodes[1], writer)
        last = writer.value(VALUE)
        with paused(nodes[1]):
            assert reader.value(VALUE) == last


def test_idle_connection_keeps_another_node_in_wal_mode(nodes):
    with create(nodes[0], "stays.db") as writer, Connection(nodes[1], "stays.db") as reader:
        assert reader.value(VALUE) == 0
        commit_until_unawaited(nodes[0], writer)
        with pytest.raises(SqlError, match="locked"):
            writer.execute("PRAGMA journal_mode=DELETE")


def test_idle_connection_gets_the_last_commits_of_a_removed_database(nodes):
    path = nodes[0].path("removed.db")
    with create(nodes[0], "removed.db") as writer, Connection(nodes[1], "removed.db") as reader:
        assert reader.value(VALUE) == 0
        commit_until_unawaited(nodes[0], writer)
        last = writer.value(VALUE)
        for _ in range(20):
            writer.execute(RAISE)
        path.unlink()
        assert reader.value(VALUE) == last + 20


def test_checkpoint_of_an_idle_connection_copies_each_commit(nodes, tmp_path):
    path = nodes[1].path("copied.db")
    with create(nodes[0], "copied.db") as writer, closing(sqlite3.connect(path)) as idle:
        assert idle.execute(VALUE).fetchall() == [(0,)]
        commit_until_unawaited(nodes[0], writer)
        writer.execute(RAISE)

        def copies_all_frames():
            [(is_busy, frames, copied)] = idle.execute("PRAGMA wal_checkpoint(PASSIVE)")
            return not is_busy and frames == copied

        until("a checkpoint is complete", copies_all_frames)
        subprocess.run(["cp", path, tmp_path], check=True)  # a close in this process would end its locks
        with closing(sqlite3.connect(tmp_path / "copied.db")) as copy:
            assert copy.execute(VALUE).fetchall() == [(writer.value(VALUE),)]


def test_first_query_of_an_idle_connection_needs_no_busy_timeout_in_a_failover():
    with Workspace() as workspace:
        leader, follower, _ = pinned_nodes(Cluster(workspace, options=["--commit-timeout=60"]).start())
        with create(leader, "first.db") as writer:
            with closing(sqlite3.connect(follower.path("first.db"), timeout=0)) as idle:
                commit_until_unawaited(leader, writer)
                last = writer.value(VALUE)
                with paused(leader):
                    assert idle.execute(VALUE).fetchall() == [(last,)]


def test_copy_beside_an_idle_connection_misses_no_commit_that_finds_no_room(workspace, disks, tmp_path):
    cluster = Cluster(workspace, options=["--commit-timeout=5", "--election-timeout=2000"])
    here, _, there = cluster.nodes
    disk = disks(there)
    pinned_nodes(cluster.start())
    with create(here, "full.db") as writer, Connection(there, "full.db") as reader:
        assert reader.value(VALUE) == 0
        commit_until_unawaited(here, writer)
        disk.take(20 * small_disks.MIB)

        def is_full():
            writer.execute("INSERT INTO t VALUES(randomblob(1000000))")
            return "disk full" in there.log_text()

        until("the idle node lacks room for a commit", is_full, 60)
        with suppress(TimeoutError):  # unless the node has made room by cutting its log
            for name in ("full.db", "full.db-wal"):
                (tmp_path / name).write_bytes(there.path(name).read_bytes())
            with closing(sqlite3.connect(tmp_path / "full.db")) as copy:
                assert copy.execute(ROWS).fetchall() == [(writer.value(ROWS),)]
