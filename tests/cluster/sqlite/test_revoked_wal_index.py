"""A commit or checkpoint that ends after a revocation makes its wal-index valid again. Its connection must not go on
reading its cache."""

import contextlib
import mmap
import os
import struct

import pytest

import sight
from harness import Cluster, Connection, SqlError, sql, until
from modes import SINGLE
from transfers import OPTIONS, away, wait_serving

TABLE = "PRAGMA journal_mode=WAL; CREATE TABLE t(x)"
COUNT = "SELECT count(*) FROM t"
MAX_FRAME, BACKFILL = 16, 96  # offsets in a wal-index

SHM = {"default": [], "cached": sight.CACHED}


def start(workspace, *options):
    """Returns the cluster, a node that may write, and another one."""
    cluster = Cluster(workspace, options=options).start()
    leader, follower = cluster.wait_leader(), cluster.followers()[0]
    sql(leader, "a.db", TABLE, busy_ms=30000)
    return (cluster, leader, follower) if SINGLE in options else (cluster, follower, leader)


def rename(cluster, node, other):
    """Revokes the handles on `node`, which would itself refuse a rename beside a transaction."""
    cluster.have_lead(other).path("a.db").rename(other.path("b.db"))
    until("the node shows the new name", node.path("b.db").exists)


def is_refused(connection):
    try:
        connection.value(COUNT)
    except SqlError as error:
        assert "disk I/O error" in str(error)
        return True
    return False


@pytest.fixture
def revoke_in_commit(kill_at, tmp_path):
    """Calls `revoke` between a connection's commit frame and its update of the wal-index, and returns the writer."""
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    env = {"LD_PRELOAD": str(kill_at), "KILL_WAITS": str(gate), "KILL_SUFFIX": "-wal"}
    env.update(KILL_CALL="pwrite", KILL_WHEN="after", KILL_N="2")  # a frame's header and its page

    def run(node, revoke):
        first = stack.enter_context(Connection(node, "a.db", 30000))
        first.execute("INSERT INTO t VALUES(0)")  # writes the header of the -wal
        old = stack.enter_context(Connection(node, "a.db", 30000, env=env))
        old.execute("PRAGMA synchronous=NORMAL")
        old.send("INSERT INTO t VALUES(1)")
        with gate.open("w"):
            revoke()
        old.receive()
        return old

    with contextlib.ExitStack() as stack:
        yield run


@pytest.mark.soak(unless=["default"])
@pytest.mark.parametrize("options", SHM.values(), ids=list(SHM))
def test_checkpoint_that_ends_after_the_last_commit_hides_nothing(workspace, options):
    cluster, node, other = start(workspace, *options)
    with Connection(node, "a.db", 60000) as old, Connection(node, "a.db") as reader:
        old.execute("INSERT INTO t VALUES(0)")
        reader.execute("BEGIN")
        assert reader.value(COUNT) == old.value(COUNT) == 1
        old.send("PRAGMA wal_checkpoint(TRUNCATE)")
        with (
            node.path("a.db").open("rb"),  # only its users may open the -shm
            node.path("a.db-shm").open("r+b") as file,
            mmap.mmap(file.fileno(), BACKFILL + 4) as index,
        ):
            frames = struct.unpack_from("I", index, MAX_FRAME)
            until("the checkpoint has copied all", lambda: struct.unpack_from("I", index, BACKFILL) == frames)
        rename(cluster, node, other)
        sql(node, "b.db", "INSERT INTO t VALUES(1)", busy_ms=30000)
        reader.execute("ROLLBACK")
        with pytest.raises(SqlError, match="disk I/O error"):
            old.receive()
        assert is_refused(old)


@pytest.mark.soak(unless=["cached"])
@pytest.mark.parametrize("options", SHM.values(), ids=list(SHM))
def test_late_commit_with_cluster_locks_is_the_last_success(workspace, revoke_in_commit, options):
    cluster, node, other = start(workspace, *options)
    assert is_refused(revoke_in_commit(node, lambda: rename(cluster, node, other)))


@pytest.mark.soak(unless=["default"])
@pytest.mark.parametrize("options", SHM.values(), ids=list(SHM))
def test_late_commit_hides_no_later_one(workspace, revoke_in_commit, options):
    cluster, node, other = start(workspace, SINGLE, *options)
    old = revoke_in_commit(node, lambda: rename(cluster, node, other))
    sql(cluster.have_lead(node), "b.db", "INSERT INTO t VALUES(2)", busy_ms=30000)
    assert is_refused(old)


@pytest.mark.soak(unless=["cached"])
@pytest.mark.parametrize("options", SHM.values(), ids=list(SHM))
def test_late_commit_is_noticed_without_any_request(workspace, revoke_in_commit, options):
    cluster, node, other = start(workspace, SINGLE, *options)
    assert is_refused(revoke_in_commit(node, lambda: rename(cluster, node, other)))


@pytest.mark.soak(unless=["default"])
@pytest.mark.parametrize("options", SHM.values(), ids=list(SHM))
def test_late_commit_hides_none_that_has_overtaken_it(workspace, revoke_in_commit, options):
    cluster, node, other = start(workspace, SINGLE, "--reader-limit=1", *options)

    def overtake():
        sql(cluster.have_lead(other), "a.db", "INSERT INTO t VALUES(2)", busy_ms=30000)
        until("the writer is revoked", lambda: "file handles are revoked" in node.log_text())
        assert sql(node, "a.db", COUNT, busy_ms=30000) == "3"

    assert is_refused(revoke_in_commit(node, overtake))


def test_commit_that_ends_after_a_transfer_hides_no_later_one(workspace, revoke_in_commit):
    _, node, leader = start(workspace, *OPTIONS)

    def transfer():
        with away(node, leader) as seen:
            leader.path("a.db").rename(leader.path("b.db"))
        wait_serving(node, seen)

    old = revoke_in_commit(node, transfer)
    sql(leader, "b.db", "INSERT INTO t VALUES(2)", busy_ms=30000)
    until("the node shows the commit", lambda: sql(node, "b.db", COUNT, busy_ms=30000) == "3")
    assert is_refused(old)


def test_unidentified_user_of_a_previous_database_removes_no_open_side_file(workspace):
    """SQLite's close removes the side files by name, also if they have just become those of another database."""
    node = sight.start(workspace, prefix=sight.UNSEEN)
    sql(node, "a.db", TABLE)
    with node.path("a.db").open("rb"):
        node.path("a.db").unlink()
        sql(node, "a.db", TABLE)
        with Connection(node, "a.db", 30000) as reader:
            assert reader.value(COUNT) == 0
            for name in "a.db-shm", "a.db-wal":
                with pytest.raises(OSError, match="busy"):
                    node.path(name).unlink()
            sql(node, "a.db", "INSERT INTO t VALUES(1)")
            assert reader.value(COUNT) == 1
            for count, mode in enumerate(["delete", "wal"], 2):  # the last connection still removes its own -wal
                assert reader.value(f"PRAGMA journal_mode={mode}") == mode
                reader.execute("INSERT INTO t VALUES(1)")
                assert sql(node, "a.db", COUNT) == str(count)
                assert node.path("a.db-wal").exists() == (mode == "wal")
