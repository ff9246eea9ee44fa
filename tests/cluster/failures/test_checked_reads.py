"""Damage is found also where the files lack the newest version: beside commits, on a node that lags, and in a -wal.
A wal-index that is out of date undoes no commit."""

import os

import pytest
from fetching import PAGE, Fetches
from harness import LEADER_ONLY, PROGRAM, Cluster, Connection, SqlError, flip, run, sql, until
from reuse import Reused

# The scrub would find the damage before the test meets it.
OPTIONS = ["--scrub-rate", "0", "--election-timeout", "3000"]
ROW = "SELECT x FROM t WHERE i = 100"


@pytest.fixture(scope="module")
def reused():
    clusters = Reused(lambda workspace: Cluster(workspace, options=OPTIONS, prefix="checked").start())
    yield clusters
    clusters.close()


@pytest.fixture(scope="module")
def reused_single():
    """Only in this mode does a follower's reader with a rollback journal let a commit pass."""
    clusters = Reused(lambda workspace: Cluster(workspace, options=[*OPTIONS, LEADER_ONLY], prefix="single").start())
    yield clusters
    clusters.close()


@pytest.fixture
def cluster(request, reused, reused_single):
    cluster = (reused_single if request.node.get_closest_marker("leader_only") else reused).get()
    cluster.wait_follows()
    return cluster


@pytest.fixture
def db(workspace):
    return f"{workspace.base.name}.db"


def create(cluster, db, mode="WAL"):
    """Each row has a page of its own."""
    sql(
        cluster.leader(),
        db,
        f"PRAGMA journal_mode={mode}; CREATE TABLE t(i INTEGER PRIMARY KEY, x, pad); CREATE TABLE other(x);"
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)"
        " INSERT INTO t SELECT i, iif(i = 100, 'first value', ''), zeroblob(3000) FROM n;",
        busy_ms=20000,
    )
    cluster.wait_shown(db)


def connect(node, db):
    connection = Connection(node, db, busy_ms=20000)
    connection.execute("SELECT * FROM other")
    return connection


def offset_of(node, name, text):
    return (node.data / name).read_bytes().rindex(text.encode())


def uncache(node, name):
    fd = os.open(node.path(name), os.O_RDONLY)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    os.close(fd)


def damage(node, name, text):
    offset = offset_of(node, name, text)
    uncache(node, name)
    flip(node.data / name, offset, 1)


def check_right_or_error(connection, right):
    try:
        connection.execute("PRAGMA shrink_memory")
        assert connection.value(ROW) == right
    except SqlError as error:
        assert error.code.startswith(("SQLITE_IOERR", "SQLITE_CORRUPT")), error


def check_heals(cluster, seen, db, right):
    seen.wait_repaired(20)
    sql(cluster.leader(), db, "UPDATE t SET pad = 1 WHERE i = 100;", busy_ms=20000)
    cluster.wait_shown(db)
    assert [sql(node, db, f"{ROW};", busy_ms=20000) for node in cluster.nodes] == [right] * 3
    assert run([PROGRAM, "verify", cluster.leader().mnt]).code == 0


@pytest.mark.parametrize("mmap_size", [0, 1 << 28])
def test_page_is_checked_while_a_commit_waits_for_a_majority(cluster, db, mmap_size):
    create(cluster, db)
    leader, followers = cluster.leader(), cluster.followers()
    seen = Fetches(leader)
    with connect(leader, db) as writer, connect(leader, db) as reader:
        damage(leader, db, "first value")
        reader.execute(f"PRAGMA mmap_size={mmap_size}")
        last_index = leader.status()["log"]["last_index"]
        writer.execute("BEGIN")
        writer.execute("INSERT INTO other VALUES(1)")
        reader.execute("BEGIN")  # no read begins once the leader's read lease has ended
        reader.execute("SELECT * FROM other")
        try:
            for node in followers:
                node.pause()
            writer.send("COMMIT")
            until("the commit is in the log", lambda: leader.status()["log"]["last_index"] > last_index)
            reader.execute("PRAGMA shrink_memory")
            reader.send(ROW)
            until("the read meets the damage", lambda: "is damaged" in seen.text())
        finally:
            for node in followers:
                node.resume()
        assert reader.receive()[0][0] == "first value"
        writer.receive()
    check_heals(cluster, seen, db, "first value")


@pytest.mark.leader_only
def test_page_is_checked_on_a_node_that_lags(cluster, db):
    create(cluster, db, "DELETE")
    node = cluster.followers()[0]
    seen = Fetches(node)
    with connect(node, db) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM other")  # its lock keeps the next commit out of the file
        sql(cluster.leader(), db, "UPDATE t SET x = 'second value' WHERE i = 100;", busy_ms=20000)
        cluster.wait_caught_up()
        assert reader.value(ROW) == "first value"
        assert "damaged" not in seen.text()
        damage(node, db, "first value")
        check_right_or_error(reader, "first value")
    check_heals(cluster, seen, db, "second value")


@pytest.mark.parametrize("mode", [pytest.param("DELETE", marks=pytest.mark.leader_only), "WAL"])
def test_page_that_a_newer_commit_cuts_off_is_checked(cluster, db, mode):
    create(cluster, db, mode)
    node = cluster.followers()[0]
    seen = Fetches(node)
    with connect(node, db) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM other")
        sql(cluster.leader(), db, "DELETE FROM t WHERE i > 10; VACUUM;", busy_ms=20000)
        cluster.wait_caught_up()
        assert reader.value(ROW) == "first value"
        assert "damaged" not in seen.text()
        damage(node, db, "first value")
        check_right_or_error(reader, "first value")
        assert "a page of a former version is damaged" in seen.text()
    cluster.wait_shown(db)
    assert sql(node, db, "SELECT count(*) FROM t;", busy_ms=20000) == "10"


@pytest.mark.parametrize("where", ["leader", "follower"])
@pytest.mark.parametrize("place", ["-wal", "before a checkpoint", "after a checkpoint", "lost checkpoint"])
def test_page_with_a_frame_in_the_wal_is_checked(cluster, db, where, place):
    create(cluster, db)
    leader = cluster.leader()
    node = leader if where == "leader" else cluster.followers()[0]
    seen = Fetches(node)
    with connect(leader, db) as writer, connect(node, db) as reader:
        if place == "before a checkpoint":
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM other")
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        cluster.wait_shown(db)
        at = offset_of(node, db, "first value") // PAGE * PAGE
        previous = (node.data / db).read_bytes()[at : at + PAGE]
        if place in ("after a checkpoint", "lost checkpoint"):
            assert reader.execute("PRAGMA wal_checkpoint") == [(0, 1, 1)]
        if place == "lost checkpoint":
            uncache(node, db)
            with open(node.data / db, "r+b", 0) as file:
                os.pwrite(file.fileno(), previous, at)
        else:
            name = db + "-wal" * (place == "-wal")
            damage(node, name, "first value" if place == "before a checkpoint" else "second value")
        check_right_or_error(reader, "first value" if place == "before a checkpoint" else "second value")
        check_heals(cluster, seen, db, "second value")


def test_damage_that_stops_writes_is_repaired_under_the_connection(cluster, db):
    """Nobody reads the page, but the -wal cannot start over without it."""
    create(cluster, db)
    leader = cluster.leader()
    seen = Fetches(leader)
    with connect(leader, db) as writer:
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        writer.execute("PRAGMA wal_checkpoint")
        flip(leader.data / db, offset_of(leader, db, "second value"))
        with pytest.raises(SqlError, match="I/O"):
            writer.execute("INSERT INTO other VALUES(1)")
        seen.wait_repaired(20)
        writer.execute("INSERT INTO other VALUES(1)")
    assert leader.status()["damage"]["found"]
    check_heals(cluster, seen, db, "second value")


def test_damaged_wal_of_a_new_leader_is_repaired(cluster, db):
    """Nobody reads the damaged frame, but no commit can follow it."""
    create(cluster, db)
    leader, node = cluster.leader(), cluster.followers()[0]
    seen = Fetches(node)
    with connect(node, db) as writer:
        sql(leader, db, "UPDATE t SET x = 'second value' WHERE i = 100;", busy_ms=20000)
        cluster.wait_shown(db)
        flip(node.data / f"{db}-wal", offset_of(node, f"{db}-wal", "second value"))
        cluster.have_lead(node)
        with pytest.raises(SqlError, match="I/O"):
            writer.execute("INSERT INTO other VALUES(1)")
        check_heals(cluster, seen, db, "second value")


def test_single_node_takes_a_damaged_page_from_its_wal(workspace, db):
    cluster = Cluster(workspace, count=1, options=OPTIONS).start()
    node = cluster.leader()
    create(cluster, db)
    seen = Fetches(node)
    with connect(node, db) as writer:
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        writer.execute("PRAGMA wal_checkpoint")
        damage(node, db, "second value")
        check_right_or_error(writer, "second value")
        seen.wait_repaired(20)
    assert sql(node, db, f"{ROW};", busy_ms=20000) == "second value"


def test_single_node_outlives_damage_in_a_frame_that_no_page_needs(workspace, db):
    cluster = Cluster(workspace, count=1, options=OPTIONS).start()
    node = cluster.leader()
    create(cluster, db)
    seen = Fetches(node)
    with connect(node, db) as writer:
        for value in "second value", "third value", "fourth value":
            writer.execute(f"UPDATE t SET x = '{value}' WHERE i = 100")
        damage(node, f"{db}-wal", "third value")
        run([PROGRAM, "verify", node.mnt])
        seen.wait_repaired(20)
    assert sql(node, db, f"UPDATE t SET pad = 1; {ROW};", busy_ms=20000) == "fourth value"
    node.kill9()
    node.start()
    assert sql(node, db, f"{ROW};", busy_ms=20000) == "fourth value"
    assert run([PROGRAM, "verify", node.mnt]).code == 0


@pytest.mark.parametrize("from_end", [PAGE // 2, PAGE + 24 - 7], ids=["page", "size"])
def test_single_node_outlives_damage_in_a_wal_that_is_checkpointed(workspace, db, from_end):
    cluster = Cluster(workspace, count=1, options=OPTIONS).start()
    node = cluster.leader()
    create(cluster, db)
    seen = Fetches(node)
    with connect(node, db) as writer:
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        writer.execute("PRAGMA wal_checkpoint")
        wal = node.data / f"{db}-wal"
        flip(wal, wal.stat().st_size - from_end, 0x80)
        assert run([PROGRAM, "verify", node.mnt]).code != 0
        seen.wait_repaired(20)
    assert sql(node, db, f"UPDATE t SET pad = 1; {ROW};", busy_ms=20000) == "second value"
    node.kill9()
    node.start()
    assert sql(node, db, f"{ROW};", busy_ms=20000) == "second value"
    assert run([PROGRAM, "verify", node.mnt]).code == 0


def test_single_node_keeps_its_files_if_the_last_frame_names_a_wrong_size(workspace, db):
    cluster = Cluster(workspace, count=1, options=OPTIONS).start()
    node = cluster.leader()
    create(cluster, db)
    with connect(node, db) as writer:
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        files = [node.data / db, node.data / f"{db}-wal"]
        sizes = [file.stat().st_size for file in files]
        flip(files[1], sizes[1] - PAGE - 24 + 7, 0x80)  # the low byte of about 200 pages
        assert run([PROGRAM, "verify", node.mnt]).code != 0
        until("the repair has given up", lambda: "no other node has a copy" in node.log_text())
        assert [file.stat().st_size for file in files] == sizes


def test_checkpoint_of_the_daemon_copies_no_damaged_frame(cluster, db):
    create(cluster, db)
    node = cluster.followers()[0]
    seen = Fetches(node)
    with connect(node, db) as reader:
        sql(cluster.leader(), db, "UPDATE t SET x = 'second value' WHERE i = 100;", busy_ms=20000)
        cluster.wait_shown(db)
        flip(node.data / f"{db}-wal", offset_of(node, f"{db}-wal", "second value"))
        reader.kill9()
    check_heals(cluster, seen, db, "second value")


def test_recovery_by_the_daemon_undoes_no_commit(cluster, db):
    """The daemon rebuilds an invalid wal-index before another node may write."""
    create(cluster, db)
    leader, node = cluster.leader(), cluster.followers()[0]
    seen = Fetches(leader)
    with connect(leader, db) as writer:
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        flip(leader.data / f"{db}-wal", offset_of(leader, f"{db}-wal", "second value"))
        with open(leader.path(db), "r+b"), open(leader.path(f"{db}-shm"), "r+b", 0) as file:
            file.write(bytes(96))
        sql(node, db, "BEGIN IMMEDIATE; COMMIT;", busy_ms=20000)
        check_right_or_error(writer, "second value")
        check_heals(cluster, seen, db, "second value")


def test_frame_that_is_damaged_before_its_commit_reaches_no_other_node(cluster, db):
    create(cluster, db)
    leader = cluster.leader()
    seen = [Fetches(node) for node in cluster.followers()]
    with connect(leader, db) as writer:
        writer.execute("PRAGMA cache_size=10")
        writer.execute("BEGIN")
        writer.execute("UPDATE t SET x = iif(i = 100, 'second value', 'other')")
        flip(leader.data / f"{db}-wal", offset_of(leader, f"{db}-wal", "second value"))
        with pytest.raises(SqlError, match="I/O"):
            writer.execute("COMMIT")
    assert [sql(node, db, f"{ROW};", busy_ms=20000) for node in cluster.nodes] == ["first value"] * 3
    assert not any("mismatch" in log.text() for log in seen)


def test_verify_reads_the_wal(cluster, db):
    create(cluster, db)
    leader = cluster.leader()
    seen = Fetches(leader)
    with connect(leader, db) as writer:
        writer.execute("UPDATE t SET x = 'second value' WHERE i = 100")
        flip(leader.data / f"{db}-wal", offset_of(leader, f"{db}-wal", "second value"))
        assert run([PROGRAM, "verify", leader.mnt]).code == 6
        check_heals(cluster, seen, db, "second value")


@pytest.mark.parametrize("next_step", ["last close", "commit"])
def test_outdated_wal_index_undoes_no_commit(cluster, db, next_step):
    """A program behind bindfs or virtiofs writes its own copy of the -shm back."""
    create(cluster, db)
    leader, node = cluster.leader(), cluster.followers()[0]
    seen = Fetches(node)
    with connect(node, db) as reader:
        sql(leader, db, "INSERT INTO other VALUES(1);", busy_ms=20000)
        cluster.wait_shown(db)
        outdated = node.path(f"{db}-shm").read_bytes()
        sql(leader, db, "UPDATE t SET x = 'second value' WHERE i = 100;", busy_ms=20000)
        cluster.wait_shown(db)
        with open(node.path(db), "r+b"), open(node.path(f"{db}-shm"), "r+b", 0) as file:
            file.write(outdated)
        if next_step == "commit":
            sql(leader, db, "INSERT INTO other VALUES(2);", busy_ms=20000)
            cluster.wait_shown(db)
            assert reader.value(ROW) == "second value"
        reader.kill9()
    assert sql(node, db, f"{ROW};", busy_ms=20000) == "second value"
    assert "damaged" not in seen.text()
    assert "the -shm does not match the -wal" in seen.text()
