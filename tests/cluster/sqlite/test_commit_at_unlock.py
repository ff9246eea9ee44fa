"""With cluster locks, a COMMIT without a journal and without fsync returns only when a majority has it."""

import pytest
from freshness import fresh_nodes
from harness import Cluster, Connection, SqlError, Workspace, sql, until
from lock_agents import DONE, Agent

NO_JOURNAL = ["MEMORY", "OFF"]
ROWS = "SELECT count(*) FROM t"
PENDING = 1 << 30  # the first of SQLite's lock bytes
LOCK = "sys.modules['fcntl'].lockf"


@pytest.fixture(scope="module")
def cluster():
    with Workspace() as workspace:
        yield Cluster(workspace).start()


def connect(node, db, journal):
    connection = Connection(node, db, busy_ms=20000)
    for pragma in "synchronous=OFF", f"journal_mode={journal}":
        connection.execute(f"PRAGMA {pragma}")
    return connection


@pytest.mark.parametrize("journal", NO_JOURNAL)
def test_commit_shows_on_other_nodes_when_it_returns(cluster, db, journal):
    fresh_nodes(cluster)
    here, there = cluster.followers()
    sql(here, db, "CREATE TABLE t(x)", busy_ms=20000)
    with connect(here, db, journal) as writer, Connection(there, db, busy_ms=20000) as reader:
        for count in range(1, 101):
            writer.execute("INSERT INTO t VALUES(zeroblob(3000))")
            assert reader.value(ROWS) == count


@pytest.mark.parametrize("journal", NO_JOURNAL)
def test_commit_without_a_majority_fails(workspace, db, journal):
    """The leader does not know yet that it is alone."""
    cluster = Cluster(workspace, options=["--commit-timeout=2", "--election-timeout=20000"]).start()
    leader, followers = cluster.leader(), cluster.followers()
    writer = connect(leader, db, journal)
    for statement in "CREATE TABLE t(x)", "BEGIN EXCLUSIVE", "INSERT INTO t VALUES(1)":
        writer.execute(statement)
    for node in followers:
        node.pause()
    with pytest.raises(SqlError, match="IOERR_RDLOCK"):
        writer.execute("COMMIT")
    for node in followers:
        node.resume()
    assert cluster.wait_same(db, ROWS) in ("0", "1")  # its outcome was unknown
    sql(leader, db, "INSERT INTO t VALUES(2)", busy_ms=20000)  # the writer has kept no lock
    cluster.check_sound(db)


@pytest.mark.parametrize("writes_again", [False, True])
def test_unlock_on_a_former_leader_fails(workspace, db, writes_again):
    """The program makes SQLite's calls itself, so that it can pause before the last one."""
    cluster = Cluster(workspace, options=["--mode=single", "--locks=cluster", "--election-timeout=500"]).start()
    leader = cluster.wait_leader()
    sql(leader, db, "CREATE TABLE t(x)", busy_ms=20000)
    writer = Agent(leader, db)
    assert writer("os.close(fd), bool(fd := os.open(sys.argv[1], os.O_RDWR | os.O_NOFOLLOW))") == "(None, True)"
    for how, length, first in ("SH", 510, PENDING + 2), ("EX", 2, PENDING), ("EX", 510, PENDING + 2):
        assert writer(f"{LOCK}(fd, {how} | NB, {length}, {first})") == DONE
    assert writer("os.pwrite(fd, (page := os.pread(fd, 4096, 0))[:63] + b'\\7' + page[64:], 0)") == "4096"
    leader.pause()
    cluster.wait_leader(other_than=leader)
    leader.resume()
    until("it follows", lambda: leader.status()["role"] == "follower")
    if writes_again:
        assert writer("os.pwrite(fd, os.pread(fd, 4096, 4096), 4096)") in ("EROFS", "EIO")
    assert writer(f"{LOCK}(fd, SH | NB, 510, {PENDING + 2})") == "EIO"
    writer.end()
    assert cluster.wait_same(db, "PRAGMA user_version") == "0"
