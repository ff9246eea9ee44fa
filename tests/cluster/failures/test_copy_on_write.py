"""A disk on which even an overwrite needs space: btrfs, and XFS after a reflink copy."""

import itertools
import os
import statistics

import pytest

from freshness import reads
from harness import Cluster, Connection, Node, SqlError, change_journal_mode, run, sql, until
from small_disks import MIB, OPTIONS, Disk, try_sql

SIZES_MIB = {"btrfs": 200, "xfs": 300}
TABLE = (
    "CREATE TABLE t(n, x); WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 50)"
    " INSERT INTO t SELECT 0, randomblob(3000) FROM r;"
)


def take_every_block(disk):
    fd = os.open(disk.balloon, os.O_WRONLY | os.O_CREAT)
    try:
        for _ in range(2):  # a sync releases reservations
            for piece in (8 << 20, 1 << 20, 64 << 10, 4096):
                with pytest.raises(OSError, match="No space"):
                    while True:
                        os.posix_fallocate(fd, os.fstat(fd).st_size, piece)
            assert run(["sync", "-f", disk.point], timeout=60).code == 0
    finally:
        os.close(fd)


def fill(disk):
    """Takes every block, after a copy has come to share those of the data directory."""
    copied = run(["cp", "-a", "--reflink=always", disk.node.data, disk.point / "copy"], timeout=60)
    assert copied.code == 0, copied
    take_every_block(disk)


def make_room(disk):
    """btrfs reports the blocks of a removed file as free only after its next commit."""
    disk.give_back()
    assert run(["sync", "-f", disk.point], timeout=60).code == 0


def turn_seen(node, db):
    return sql(node, db, "SELECT DISTINCT n FROM t", busy_ms=5000)


def test_free_space_of_btrfs_omits_what_only_metadata_can_use(workspace):
    node = Node(workspace, "n1")
    disk = Disk(node, SIZES_MIB["btrfs"], kind="btrfs")
    node.start()
    until("status agrees with df", lambda: node.status()["disk"]["free_bytes"] == disk.free())


def test_commit_on_btrfs_syncs_once(workspace, db):
    node = Node(workspace, "n1")
    disk = Disk(node, 1024, kind="btrfs")
    node.start().wait_settled()

    def median_bytes(action):
        written = []
        for _ in range(41):
            action()
            written.append(disk.written_bytes())
        return statistics.median(after - before for before, after in itertools.pairwise(written))

    with Connection(node, db, busy_ms=5000) as connection, open(disk.point / "plain", "wb", 0) as plain:
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("CREATE TABLE t(x)")

        def costs_one_sync():
            disk.sync()  # empties the tree that each sync of a file rewrites
            commit = median_bytes(lambda: connection.execute("INSERT INTO t VALUES(1)"))
            disk.sync()
            synced = median_bytes(lambda: (plain.write(bytes(4096)), os.fdatasync(plain)))
            return 0.5 * synced < commit < 1.5 * synced

        until("a commit writes about as much as one fdatasync", costs_one_sync)  # a new segment adds to it


@pytest.mark.soak(unless=["btrfs-wal"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("kind", list(SIZES_MIB))
def test_follower_outlasts_commits_and_an_election(workspace, db, kind, mode):
    cluster = Cluster(workspace)
    first, second, victim = cluster.nodes
    disk = Disk(victim, SIZES_MIB[kind], kind=kind)
    cluster.start()
    cluster.have_lead(first)
    sql(first, db, f"PRAGMA journal_mode={mode}; {TABLE}", busy_ms=5000)
    cluster.wait_shown(db)
    reader = Connection(victim, db, busy_ms=5000)
    reader.execute("SELECT n FROM t")
    fill(disk)
    for turn in range(1, 11):
        sql(first, db, f"UPDATE t SET n = {turn}, x = randomblob(3000)", busy_ms=5000)
    until("it reports the full disk", lambda: "disk-full on this node" in victim.text_status())
    cluster.have_lead(second)
    sql(second, db, "UPDATE t SET n = 11", busy_ms=5000)
    until("it has heard of the new term", lambda: victim.status()["term"] == second.status()["term"])
    assert not reads(victim)["fresh"]
    make_room(disk)
    until("it has caught up", lambda: reads(victim)["fresh"], 60)
    assert reader.execute("SELECT DISTINCT n FROM t") == [(11,)]
    reader.close()
    cluster.check_sound(db, 60)
    victim.kill9()
    victim.start()
    cluster.check_sound(db, 60)


@pytest.mark.soak(unless=["xfs-wal"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("kind", list(SIZES_MIB))
def test_node_alone_refuses_commits_and_continues_later(workspace, db, kind, mode):
    node = Node(workspace, "n1", options=["--commit-timeout", "3"])
    disk = Disk(node, SIZES_MIB[kind], kind=kind)
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, db, f"PRAGMA journal_mode={mode}; {TABLE}")
    with Connection(node, db, busy_ms=5000) as connection:
        connection.execute("UPDATE t SET n = 1, x = randomblob(3000)")
        fill(disk)
        # A full XFS cannot create the journal, which SQLite reports as on a local disk.
        told = "unable to open" if (kind, mode) == ("xfs", "delete") else "disk is full"
        with pytest.raises(SqlError, match=told):
            for turn in range(2, 200):
                connection.execute("UPDATE t SET n = ?, x = randomblob(3000)", turn)
        assert connection.value("SELECT count(*) FROM t WHERE n = ?", turn - 1) == 50
    assert node.running

    make_room(disk)
    until("it writes", lambda: try_sql(node, db, "UPDATE t SET n = n + 1000;"), 60, 0.2)
    node.kill9()
    node.start()
    assert turn_seen(node, db) == str(turn - 1 + 1000)
    assert sql(node, db, "PRAGMA integrity_check") == "ok"


@pytest.mark.parametrize("databases", ["one", "several"])
def test_large_overwrite_without_room_is_refused_before_its_commit(workspace, db, databases):
    """The journal and the Raft log have room for the 32 MiB, and the database file has none."""
    node = Node(workspace, "n1", options=OPTIONS)
    disk = Disk(node, SIZES_MIB["xfs"], kind="xfs")
    node.start().wait_settled()
    sql(node, db, TABLE.replace("i < 50", "i < 8192"), busy_ms=5000, timeout=90)
    sql(node, "other.db", TABLE, busy_ms=5000)
    node.stop(30)  # no snapshot frees room later
    node.start().wait_settled()
    assert run(["cp", "--reflink=always", node.data / db, disk.point / "copy"], timeout=60).code == 0
    with Connection(node, db, busy_ms=5000) as connection:
        connection.execute("ATTACH ? AS other", str(node.path("other.db")))
        connection.execute("BEGIN")
        if databases == "several":
            connection.execute("UPDATE other.t SET n = 1")
        connection.execute("UPDATE t SET n = 1")
        disk.sync()
        # XFS would give up what it has allocated ahead for growing files.
        assert run(["xfs_spaceman", "-c", "prealloc -s", disk.point], timeout=60).code == 0
        disk.take(24 * MIB)
        with pytest.raises(SqlError, match="disk I/O error|disk is full"):
            connection.execute("COMMIT")
    assert turn_seen(node, db) == turn_seen(node, "other.db") == "0"

    make_room(disk)
    until("it writes", lambda: try_sql(node, db, "UPDATE t SET n = 2 WHERE rowid = 1;"), 60, 0.2)
    assert sql(node, db, "SELECT sum(n) FROM t; PRAGMA integrity_check") == "2\nok"


def test_follower_that_cannot_create_a_wal_waits(workspace, db):
    """A full XFS creates no file. The database changes to WAL mode while an application has it open."""
    cluster = Cluster(workspace, options=["--reads=fresh"])
    first, _, victim = cluster.nodes
    disk = Disk(victim, SIZES_MIB["xfs"], kind="xfs")
    cluster.start()
    cluster.have_lead(first)
    sql(first, db, TABLE, busy_ms=5000)
    cluster.wait_shown(db)
    with Connection(victim, db, busy_ms=5000) as reader:
        reader.execute("SELECT n FROM t")
        take_every_block(disk)
        change_journal_mode(first, db, "wal")
        sql(first, db, "UPDATE t SET n = 1", busy_ms=5000)
        until("it waits or has ended", lambda: "disk full" in victim.log_text() or not victim.running)
        assert victim.running
        reader.execute("PRAGMA busy_timeout = 600")  # lets the applier make further attempts
        with pytest.raises(SqlError, match="locked"):
            reader.execute("SELECT n FROM t")
        make_room(disk)
        # The change of mode is half applied, so reads fail until the applier's next attempt.
        until("it is readable", lambda: try_sql(victim, db, "SELECT n FROM t;"), 60, 0.2)
        until("it has caught up", lambda: turn_seen(victim, db) == "1", 60)
        assert reader.execute("SELECT DISTINCT n FROM t") == [(1,)]
    cluster.check_sound(db, 60)


@pytest.mark.soak
@pytest.mark.parametrize("kind, mode", [("btrfs", "wal"), ("xfs", "delete")])
def test_leader_hands_over(workspace, db, kind, mode):
    cluster = Cluster(workspace, options=["--commit-timeout", "3"])
    disk = Disk(cluster.nodes[0], SIZES_MIB[kind], kind=kind)
    cluster.start()
    leader = cluster.have_lead(cluster.nodes[0])
    sql(leader, db, f"PRAGMA journal_mode={mode}; {TABLE}", busy_ms=5000)
    cluster.wait_shown(db)
    fill(disk)

    def another_writes():
        node = cluster.wait_leader()
        return try_sql(node, db, "UPDATE t SET n = 1, x = randomblob(3000);") and node is not leader

    until("another node takes the commit", another_writes, 60, 0.2)
    assert leader.running
    make_room(disk)
    until("it has caught up", lambda: reads(leader)["fresh"], 60)
    assert turn_seen(leader, db) == "1"
    cluster.check_sound(db, 60)
