"""A read that begins on another node after a commit has returned sees that commit.

Nothing here waits between a commit and the read. Only in the mode `single` does a commit pass a reader with a rollback
journal on a healthy node.
"""

import shutil
import sqlite3
from contextlib import closing

import pytest

import local_connections
from conditions import provokes, seen_everywhere
from freshness import fresh_nodes, reads
from harness import PROGRAM, Cluster, Connection, run, until
from interpreters import Program
from local_connections import counter, value
from pauses import standstill
from releases import OLDEST

connect = local_connections.connect  # a fixture

ROUNDS = 12
BOTH = "SELECT main.t.n, b.t.n FROM main.t, b.t"


def is_locked(connection):
    try:
        value(connection)
    except sqlite3.OperationalError as error:
        assert "locked" in str(error)
        return True
    return False


@pytest.mark.parametrize("mode", ["WAL", "DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF"])
def test_open_connection_sees_each_commit(shared_cluster, db, connect, mode):
    leader, *followers = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), mode)
    readers = [connect(node.path(db), timeout=0) for node in followers]
    for i in range(1, ROUNDS):
        writer.execute("UPDATE t SET n = ?", (i,))
        assert [value(reader) for reader in readers] == [i, i]


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_new_connection_sees_each_commit(shared_cluster, db, connect, mode):
    leader, *followers = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), mode)
    for i in range(1, ROUNDS):
        writer.execute("UPDATE t SET n = ?", (i,))
        with closing(sqlite3.connect(followers[i % 2].path(db), timeout=20)) as reader:
            assert value(reader) == i


@pytest.mark.parametrize("mode", ["WAL", "DELETE"])
def test_every_node_sees_the_commits_of_every_other(shared_cluster, db, connect, mode):
    nodes = fresh_nodes(shared_cluster)
    counter(connect(nodes[0].path(db)), mode)
    connections = [connect(node.path(db)) for node in nodes]
    for i in range(1, ROUNDS):
        connections[i % 3].execute("UPDATE t SET n = n + 1")
        assert [value(connection) for connection in connections] == [i] * 3
        nodes[i % 3].path(f"{mode}{i}").write_text(str(i))
        assert [node.path(f"{mode}{i}").read_text() for node in nodes] == [str(i)] * 3
        nodes[i % 3].path("directory").mkdir()
        assert all(node.path("directory").is_dir() for node in nodes)
        nodes[(i + 1) % 3].path("directory").rename(nodes[(i + 1) % 3].path(f"{mode}-directory{i}"))
        assert not any(node.path("directory").exists() for node in nodes)


def test_commit_over_several_databases_is_seen_in_each(shared_cluster, db, connect):
    leader, *followers = fresh_nodes(shared_cluster)
    counter(connect(leader.path(f"b_{db}")), "DELETE")
    writer = counter(connect(leader.path(db)), "DELETE")
    writer.execute("ATTACH ? AS b", (str(leader.path(f"b_{db}")),))
    readers = [connect(followers[0].path(db)), connect(followers[1].path(f"b_{db}"))]
    for i in range(1, ROUNDS):
        writer.executescript(f"BEGIN IMMEDIATE; UPDATE main.t SET n = {i}; UPDATE b.t SET n = {i}; COMMIT")
        assert [value(reader) for reader in readers] == [i, i]


def test_copy_over_a_database_revokes_the_readers_before_it_returns(shared_cluster, db, connect, tmp_path):
    leader, follower, _ = fresh_nodes(shared_cluster)
    counter(connect(leader.path(db)), "DELETE").close()
    counter(connect(tmp_path / db), "DELETE").execute("UPDATE t SET n = 7")
    reader = connect(follower.path(db))
    assert value(reader) == 0
    shutil.copyfile(tmp_path / db, leader.path(db))
    with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
        value(reader)
    assert value(connect(follower.path(db))) == 7


def test_large_transaction_is_seen(shared_cluster, db, connect):
    leader, follower, _ = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), "WAL")
    reader = connect(follower.path(db))
    assert value(reader) == 0
    writer.executescript("BEGIN IMMEDIATE; CREATE TABLE big AS SELECT zeroblob(6e6); UPDATE t SET n = 1; COMMIT")
    assert value(reader) == 1


@pytest.mark.leader_only
def test_long_reader_holds_up_no_writer_and_no_new_reader_sees_the_past(shared_cluster, db, connect):
    leader, follower, _ = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), "DELETE")
    old, new = Connection(follower, db), connect(follower.path(db), timeout=0)
    old.execute("BEGIN")
    assert old.value("SELECT n FROM t") == 0
    timeouts = reads(leader)["timeouts"]
    for i in range(1, ROUNDS):
        writer.execute("UPDATE t SET n = ?", (i,))
        assert is_locked(new)
    assert reads(leader)["timeouts"] == timeouts
    # A node with eventual reads admits new readers again after a second.
    patient = connect(follower.path(db), timeout=1.6)
    assert is_locked(patient)
    assert old.value("SELECT n FROM t") == 0
    old.close()
    while True:  # the first read that is admitted sees the last of the commits
        try:
            assert value(new) == ROUNDS - 1
            break
        except sqlite3.OperationalError as error:
            assert "locked" in str(error)


@pytest.mark.leader_only
def test_lone_long_reader_holds_up_no_writer_and_a_new_open_sees_no_past(shared_cluster, db, connect):
    leader, follower, _ = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), "DELETE")
    with Connection(follower, db) as old:
        old.execute("BEGIN")
        assert old.value("SELECT n FROM t") == 0
        writer.execute("UPDATE t SET n = 1")
        new = connect(follower.path(db), timeout=0)
        assert is_locked(new)
    until("readers are admitted", lambda: not is_locked(new))
    assert value(new) == 1


@pytest.mark.leader_only
def test_long_reader_of_one_attached_database_locks_the_other_too(shared_cluster, db, connect):
    leader, follower, _ = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), "DELETE")
    counter(connect(leader.path(f"b_{db}")), "DELETE")
    writer.execute("ATTACH ? AS b", (str(leader.path(f"b_{db}")),))
    # In another process: for a reader whose process has both open, the second is unlocked after three seconds.
    with Connection(follower, db) as old:
        other = connect(follower.path(f"b_{db}"), timeout=0)
        old.execute("BEGIN")
        assert (old.value("SELECT n FROM t"), value(other)) == (0, 0)
        timeouts = reads(leader)["timeouts"]
        writer.executescript("BEGIN IMMEDIATE; UPDATE main.t SET n = 1; UPDATE b.t SET n = 1; COMMIT")
        assert is_locked(other)
        assert reads(leader)["timeouts"] == timeouts
    until("readers are admitted", lambda: not is_locked(other))
    assert value(other) == 1


def commit_between_two_reads(cluster, db, connect, timeout=20):
    """Returns a follower's connection that has read the first database, before a commit to both."""
    leader, follower, *_ = fresh_nodes(cluster)
    writer = counter(connect(leader.path(db)), "DELETE")
    counter(connect(leader.path(f"b_{db}")), "DELETE")
    writer.execute("ATTACH ? AS b", (str(leader.path(f"b_{db}")),))
    reader = connect(follower.path(db), timeout=timeout)
    reader.execute("ATTACH ? AS b", (str(follower.path(f"b_{db}")),))
    reader.execute("BEGIN")
    assert value(reader) == 0
    writer.executescript("BEGIN IMMEDIATE; UPDATE main.t SET n = 1; UPDATE b.t SET n = 1; COMMIT")
    return reader


def test_fresh_reader_of_two_attached_databases_is_not_deadlocked_between_them(workspace, db, connect):
    cluster = Cluster(workspace, 2, ["--mode=single", "--reads=fresh"]).start()
    reader = commit_between_two_reads(cluster, db, connect)
    assert reader.execute("SELECT n FROM b.t").fetchall() == [(0,)]
    reader.execute("COMMIT")
    assert reader.execute(BOTH).fetchall() == [(1, 1)]


@pytest.mark.leader_only
def test_strict_reader_between_two_attached_databases_is_busy_and_stops_no_node(shared_cluster, db, connect):
    follower = fresh_nodes(shared_cluster)[1]
    periods = reads(follower)["stale_periods"]
    reader = commit_between_two_reads(shared_cluster, db, connect, timeout=4)  # a fresh reader passes after 3 seconds
    with pytest.raises(sqlite3.OperationalError, match="locked"):
        reader.execute("SELECT n FROM b.t").fetchall()
    reader.execute("COMMIT")
    assert reader.execute(BOTH).fetchall() == [(1, 1)]
    assert reads(follower)["stale_periods"] == periods


def test_reader_that_loses_one_attached_database_sees_no_half_in_the_other(workspace, db, connect):
    cluster = Cluster(workspace, 2, ["--mode=single", "--reader-limit=1"]).start()
    reader = commit_between_two_reads(cluster, db, connect)
    with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
        reader.execute("SELECT n FROM b.t").fetchall()


def test_database_that_is_opened_behind_a_waiting_transaction_is_locked(workspace, db, connect):
    """With strict reads the open waits instead, until the reader is revoked."""
    leader, follower = fresh_nodes(Cluster(workspace, 2, ["--mode=single", "--reads=fresh"]).start())
    writer = counter(connect(leader.path(db)), "DELETE")
    counter(connect(leader.path(f"b_{db}")), "DELETE")
    writer.execute("ATTACH ? AS b", (str(leader.path(f"b_{db}")),))
    with Connection(follower, db) as old:  # in another process, as above
        old.execute("BEGIN")
        assert old.value("SELECT n FROM t") == 0
        writer.executescript("BEGIN IMMEDIATE; UPDATE main.t SET n = 1; UPDATE b.t SET n = 1; COMMIT")
        other = connect(follower.path(f"b_{db}"), timeout=0)
        assert is_locked(other)
    until("readers are admitted", lambda: not is_locked(other))
    assert value(other) == 1


def test_commit_without_readers_waits_for_nobody(shared_cluster, db, connect):
    leader, *_ = fresh_nodes(shared_cluster)
    writer = counter(connect(leader.path(db)), "WAL")
    waits = reads(leader)["waits"]
    for i in range(ROUNDS):
        writer.execute("UPDATE t SET n = ?", (i,))
    assert reads(leader)["waits"] == waits


@provokes("commit-unconfirmed")
def test_paused_reader_delays_once_and_a_dead_one_never(cluster, connect):
    leader, follower, _ = fresh_nodes(cluster)
    follower_id = follower.status()["node"]
    writers = [counter(connect(leader.path(name)), "WAL") for name in ("a.db", "b.db")]
    # Not in this process: its children would close their copies of the descriptors, and wait for the paused node.
    readers = [Connection(follower, name) for name in ("a.db", "b.db")]

    def commit(n):
        for writer in writers:
            writer.execute("UPDATE t SET n = ?", (n,))

    def values():
        return [reader.value("SELECT n FROM t") for reader in readers]

    assert values() == [0, 0]
    with standstill(follower):  # or it would be fresh again half a second after its pause
        follower.pause()
        try:
            for i in range(1, 6):
                commit(i)
            # The reader's lease runs from before the pause, so its end may release the writer before it is late.
            until("the reader is late", lambda: reads(leader)["late_nodes"] == [follower_id])
            assert reads(leader)["timeouts"] == 1
            assert f"reads    node {follower_id} is stale" in leader.text_status()
            assert "commit-unconfirmed" in [each["name"] for each in leader.status()["notices"]]
        finally:
            follower.resume()
        until("the reader knows", lambda: reads(follower)["stale_because"] == "it has not confirmed a commit in time")
    fresh_nodes(cluster)
    for i in range(6, ROUNDS):
        commit(i)
        assert values() == [i, i]

    follower.kill9()
    commit(0)
    assert reads(leader)["timeouts"] == 1


@provokes("reads-stale")
def test_node_that_stays_late_changes_the_size_of_a_regular_file(workspace, connect):
    """A long reader keeps the node from applying the commit, so it gets no new read lease. The level is held, because
    a writer that first bars the paused node may no longer ask it for a confirmation."""
    cluster = Cluster(workspace, options=["--reads=fresh"]).start(hold=OLDEST)
    leader, follower, _ = fresh_nodes(cluster)
    writer, program = counter(connect(leader.path("a.db")), "DELETE"), Program(follower)
    program.do("fd = open('file', O_RDWR | O_CREAT); write(fd, b'text'); fsync(fd)")
    with Connection(follower, "a.db") as reader:
        reader.execute("BEGIN")
        assert reader.value("SELECT n FROM t") == 0
        follower.pause()
        try:
            writer.execute("UPDATE t SET n = 1")
            until("the reader is late", lambda: reads(leader)["late_nodes"])
        finally:
            follower.resume()
        until("it knows", lambda: reads(follower)["stale_because"] == "it has not confirmed a commit in time")
        for call in "ftruncate(fd, 3)", "truncate('file', 2)", "posix_fallocate(fd, 0, 4)":
            program.do(f"{call}; fsync(fd)")
        assert not reads(follower)["fresh"]
        seen_everywhere([follower], "reads-stale", as_user=False)
    until("the changes arrive", lambda: leader.path("file").read_bytes() == b"te\0\0")


def test_eventual_node_is_never_waited_for(workspace, connect):
    cluster = Cluster(workspace)
    eventual = cluster.nodes[2]
    eventual.options.append("--reads=eventual")
    leader, *_ = fresh_nodes(cluster.start())
    assert (reads(eventual)["mode"], reads(eventual)["fresh"]) == ("eventual", False)
    writer = counter(connect(leader.path("a.db")), "WAL")
    leader.path("directory").mkdir()
    leader.path("directory").chmod(0o700)
    cluster.wait_shown("a.db")
    reader = Connection(eventual, "a.db")
    assert reader.value("SELECT n FROM t") == 0
    eventual.pause()
    try:
        writer.execute("UPDATE t SET n = 1")
        leader.path("directory").rmdir()
        assert (reads(leader)["timeouts"], reads(leader)["late_nodes"]) == (0, [])
    finally:
        eventual.resume()
    until("the commit arrives", lambda: reader.value("SELECT n FROM t") == 1)


def test_unknown_mode_is_refused(tmp_path):
    result = run([PROGRAM, "mount", tmp_path, "--reads=strong"])
    assert result.code == 2
    assert "--reads=strong is not one of fresh, eventual, strict" in result.err
