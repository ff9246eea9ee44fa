"""One database never waits for another: a reader in rollback mode keeps the log out of its own alone.

In the mode `all` with strict reads, such a reader would keep the writer out instead.
"""

import subprocess
import textwrap
import time

import pytest

from conditions import provokes, seen_everywhere
from fetching import LARGE_PAGES
from harness import LEADER_ONLY, PYTHON, Cluster, Connection, SqlError, change_journal_mode, run, sql, until

MAKE = "PRAGMA journal_mode=DELETE; CREATE TABLE t(x); INSERT INTO t VALUES(0);"
# Such tests read the old state beside the reader, which is otherwise locked (test_fresh_reads.py), or they need a
# follower that writes.
eventual = pytest.mark.parametrize("cluster", [("--reads=eventual",)], indirect=True, ids=["eventual"])


@pytest.fixture
def cluster(workspace, request):
    return Cluster(workspace, 2, options=getattr(request, "param", [LEADER_ONLY])).start()


@pytest.fixture
def kept_out(cluster):
    """(leader, follower, reader): a.db has a reader there that does not end, and a transaction waits for it."""
    leader = cluster.wait_follows()
    follower = cluster.followers()[0]
    for db in ("a.db", "b.db"):
        sql(leader, db, MAKE)
    cluster.wait_same("a.db", "SELECT count(*) FROM t")
    cluster.wait_same("b.db", "SELECT count(*) FROM t")
    with Connection(follower, "a.db") as reader:
        reader.execute("BEGIN")
        assert reader.value("SELECT count(*) FROM t") == 1
        sql(leader, "a.db", "INSERT INTO t VALUES(1)", busy_ms=5000)
        yield leader, follower, reader


def wait_count(node, db, count, timeout=20):
    def check():
        try:
            seen = sql(node, db, "SELECT count(*) FROM t", busy_ms=3000)
        except SqlError as error:  # who is opened while the database is taken away opens it again
            seen = error.message
        assert seen == str(count), f"{node} shows {seen} rows"
        return True

    until(f"{node} shows {count} rows of {db}", check, timeout)


def check_lost(reader):
    """Within its transaction it may go on with the pages that it has."""
    reader.execute("COMMIT")
    with pytest.raises(SqlError) as lost:
        reader.value("SELECT count(*) FROM t")
    assert lost.value.code.startswith("SQLITE_IOERR"), lost.value


@eventual
def test_reader_of_one_database_holds_up_no_other(cluster, kept_out):
    leader, follower, reader = kept_out
    for i in range(1, 5):
        sql(leader, "b.db", f"INSERT INTO t VALUES({i})", busy_ms=5000)
    wait_count(follower, "b.db", 5)
    # names, too
    run(["mkdir", leader.path("d")])
    sql(leader, "d/new.db", MAKE)
    until("the new one is there", lambda: run(["test", "-e", follower.path("d/new.db")]).code == 0)
    wait_count(follower, "d/new.db", 1)
    run(["rm", leader.path("b.db")])
    until("the other is gone", lambda: run(["test", "-e", follower.path("b.db")]).code != 0)
    assert reader.value("SELECT count(*) FROM t") == 1
    # others read the database beside it, as it was
    for _ in range(5):
        assert sql(follower, "a.db", "SELECT count(*) FROM t", busy_ms=3000) == "1"
    reader.execute("COMMIT")
    wait_count(follower, "a.db", 2)
    cluster.check_sound("a.db")


def test_node_killed_while_a_database_lags_has_all_of_it_afterwards(cluster, kept_out):
    leader, follower, reader = kept_out
    for i in range(1, 10):
        sql(leader, "a.db", f"INSERT INTO t VALUES({i + 1})", busy_ms=5000)
        sql(leader, "b.db", f"INSERT INTO t VALUES({i})", busy_ms=5000)
    wait_count(follower, "b.db", 10)
    follower.kill9()
    reader.kill9()
    follower.start()
    wait_count(follower, "a.db", 11)
    wait_count(follower, "b.db", 10)
    cluster.check_sound("a.db")
    cluster.check_sound("b.db")


@pytest.mark.soak(unless=["of_its_own-in_parts"])
@pytest.mark.parametrize("size", [900_000, 3_000_000], ids=["in_one", "in_parts"])
@pytest.mark.parametrize("mode", ["of_another", "of_its_own"])
def test_reader_does_not_make_the_log_grow(workspace, mode, size):
    """What is kept out of its database lies beside that, also after a crash."""
    cluster = Cluster(workspace, options=(LEADER_ONLY, "--log-size", "4M")).start()
    leader = cluster.wait_follows()
    follower = cluster.followers()[0]
    for db in ("a.db", "b.db"):
        sql(leader, db, LARGE_PAGES + MAKE)
        wait_count(follower, db, 1)
    busy = "b.db" if mode == "of_another" else "a.db"
    count = 15_000_000 // size  # more than the log may hold below
    with Connection(follower, "a.db") as reader:
        reader.execute("BEGIN")
        assert reader.value("SELECT count(*) FROM t") == 1
        sql(leader, "a.db", "INSERT INTO t VALUES(1)", busy_ms=5000)
        for i in range(count):
            sql(leader, busy, f"INSERT INTO t VALUES(randomblob({size}))", busy_ms=5000, timeout=60)
            if i % (4_000_000 // size) == 0:  # or it may have to fetch
                goal = leader.status()["commit_index"]
                until("it came", lambda: follower.status()["applied_index"] >= goal, 60)
        until("the log is let go of", lambda: follower.status()["log"]["bytes"] <= 12 << 20, 30)
        assert reader.value("SELECT count(*) FROM t") == 1
        missing = 1 if mode == "of_another" else count + 1
        until("all of it came", lambda: follower.database("a.db")["behind"] == missing)
        assert follower.database("a.db")["backlog_bytes"] > 0
        assert "BEHIND by" in follower.text_status()
        follower.kill9()
        reader.kill9()
    follower.start()
    wait_count(follower, "a.db", 2 if mode == "of_another" else count + 2, 60)
    cluster.check_sound("a.db")
    cluster.check_sound("b.db")
    until("status says so", lambda: follower.database("a.db")["behind"] == 0)


@provokes("reader-delays")
def test_node_is_healthy_as_soon_as_the_reader_has_gone(kept_out):
    """The backlog's file stays until the next durable point."""
    leader, follower, reader = kept_out

    def has_backlog():
        sql(leader, "a.db", "INSERT INTO t VALUES(zeroblob(3000000))", busy_ms=5000)
        return follower.database("a.db")["backlog_bytes"] > 0

    until("commits go into the backlog", has_backlog)
    check = [follower.program, "status", follower.mnt, "--check"]
    assert run(check).code == 7
    seen_everywhere([follower, leader], "reader-delays")
    reader.execute("COMMIT")
    goal = leader.database("a.db")["version"]
    until("all have come", lambda: follower.database("a.db")["version"] == goal)
    until("all are applied", lambda: follower.database("a.db")["behind"] == 0)
    assert follower.database("a.db")["backlog_bytes"] == 0
    assert run(check).code == 0


def test_node_whose_database_lags_can_lead(cluster, kept_out):
    """And takes the database away from who keeps it busy, since nobody could write it."""
    leader, follower, reader = kept_out
    result = run([leader.program, "transfer", leader.mnt, "--to", follower.address])
    assert result.code == 0, result
    assert cluster.wait_follows() is follower
    sql(follower, "b.db", "INSERT INTO t VALUES(1)", busy_ms=5000)
    wait_count(follower, "a.db", 2)
    sql(follower, "a.db", "INSERT INTO t VALUES(2)", busy_ms=5000)
    check_lost(reader)
    assert f'database=a.db process="{reader.process.pid} ' in follower.log_text()
    cluster.check_sound("a.db")
    assert sql(leader, "a.db", "SELECT group_concat(x) FROM t", busy_ms=5000) == "0,1,2"


def test_renamed_database_does_not_wait_for_its_readers(cluster, kept_out):
    leader, follower, reader = kept_out
    result = run(["mv", leader.path("a.db"), leader.path("c.db")])
    assert result.code == 0, result
    wait_count(follower, "c.db", 2)
    check_lost(reader)
    cluster.check_sound("c.db")


def write_both(leader):
    with Connection(leader, "a.db", busy_ms=5000) as writer:
        writer.execute("ATTACH ? AS b", str(leader.path("b.db")))
        writer.execute("BEGIN IMMEDIATE")
        writer.execute("INSERT INTO main.t VALUES(2)")
        writer.execute("INSERT INTO b.t VALUES(2)")
        writer.execute("COMMIT")


@eventual
def test_transaction_over_several_databases_waits_for_all_of_them(cluster, kept_out):
    leader, follower, reader = kept_out
    write_both(leader)
    sql(leader, "b.db", "INSERT INTO t VALUES(3)", busy_ms=5000)
    goal = leader.status()["commit_index"]
    until("the entries have come", lambda: follower.status()["applied_index"] >= goal)
    assert sql(follower, "b.db", "SELECT group_concat(x) FROM t", busy_ms=5000) == "0"
    reader.execute("COMMIT")
    wait_count(follower, "a.db", 3)
    wait_count(follower, "b.db", 3)
    cluster.check_sound("a.db")
    cluster.check_sound("b.db")


@eventual
def test_database_opens_while_its_transaction_waits_for_the_reader_of_another(cluster, kept_out):
    leader, follower, reader = kept_out
    sql(leader, "b.db", "INSERT INTO t VALUES(1)", busy_ms=5000)  # the applier lets go of it for that
    write_both(leader)
    goal = leader.status()["commit_index"]
    until("the entries have come", lambda: follower.status()["applied_index"] >= goal)
    until("the first is applied", lambda: follower.database("b.db")["behind"] == 1)
    assert sql(follower, "b.db", "SELECT group_concat(x) FROM t", busy_ms=5000) == "0,1"
    reader.execute("COMMIT")
    wait_count(follower, "b.db", 3)


@eventual
@pytest.mark.parametrize(
    "command", [["rm"], pytest.param(["chmod", "600"], marks=pytest.mark.soak)], ids=["rm", "chmod"]
)
def test_request_does_not_wait_for_a_reader_when_the_lead_has_left(workspace, cluster, kept_out, command):
    """The kernel keeps the directory, or the file, locked meanwhile, and the reader may wait for that."""
    leader, follower, reader = kept_out
    write_both(leader)
    cluster.have_lead(follower)
    before = follower.status()["commit_index"]
    request = subprocess.Popen([*command, follower.path("b.db")])
    workspace.children.append(request)
    until("it is committed", lambda: follower.status()["commit_index"] > before)
    cluster.have_lead(leader)
    assert request.wait(60) == 0
    check_lost(reader)
    wait_count(follower, "a.db", 3)
    cluster.check_sound("a.db")


@eventual
def test_chmod_behind_a_rename_by_another_node_succeeds_if_it_takes_effect(kept_out):
    """The reader delays the rename on the follower, which therefore revokes the inode while the chmod is under way."""
    leader, follower, _ = kept_out
    program = "import os, sys; os.rename(*sys.argv[1:3]); os.chmod(sys.argv[3], 0o604)"
    result = run([PYTHON, "-c", program, leader.path("a.db"), leader.path("c.db"), follower.path("a.db")], 60)
    wait_count(follower, "c.db", 2)
    mode = run(["stat", "-c", "%a", follower.path("c.db")]).out.strip()
    assert (result.code == 0) == (mode == "604"), result


@eventual
@pytest.mark.parametrize("moved", ["d/file", "d"])
def test_copy_of_a_database_into_a_regular_file_ends_behind_its_rename(kept_out, moved):
    """The first rename holds the second up on the follower, until the commit of the copy is delivered there."""
    leader, follower, _ = kept_out
    program = """
        import os, sys
        leader, follower, moved = sys.argv[1:]
        os.mkdir(f"{follower}/d")
        with open(f"{follower}/d/file", "w") as file:
            file.write("x")
        while not os.path.exists(f"{leader}/d/file"):
            pass
        with open(f"{leader}/b.db", "rb") as source, open(f"{follower}/d/file", "r+b", buffering=0) as file:
            file.write(source.read())
            os.rename(f"{leader}/a.db", f"{leader}/c.db")
            os.rename(f"{leader}/{moved}", f"{leader}/renamed")
    """
    run([PYTHON, "-c", textwrap.dedent(program), leader.mnt, follower.mnt, moved], 60)  # the copy may be revoked
    until("the follower has the new name", lambda: run(["test", "-e", follower.path("renamed")]).code == 0)
    wait_count(follower, "c.db", 2)


def start_with_limit(workspace, seconds):
    """(cluster, leader, follower): readers are waited for so long; a.db has one row."""
    cluster = Cluster(workspace, 2, options=(LEADER_ONLY, "--reader-limit", str(seconds))).start()
    leader = cluster.wait_follows()
    follower = cluster.followers()[0]
    sql(leader, "a.db", MAKE)
    wait_count(follower, "a.db", 1)
    return cluster, leader, follower


def test_reader_beyond_the_limit_loses_its_database(workspace):
    cluster, leader, follower = start_with_limit(workspace, 1)
    with Connection(follower, "a.db") as reader, Connection(follower, "a.db") as idle:
        assert idle.value("SELECT count(*) FROM t") == 1
        reader.execute("BEGIN")
        assert reader.value("SELECT count(*) FROM t") == 1
        sql(leader, "a.db", "INSERT INTO t VALUES(1)", busy_ms=5000)
        wait_count(follower, "a.db", 2)
        check_lost(reader)
    assert f'database=a.db process="{reader.process.pid} ' in follower.log_text()
    cluster.check_sound("a.db")


def test_who_reads_for_a_moment_is_not_blamed_for_who_stays(workspace):
    cluster, leader, follower = start_with_limit(workspace, 2)
    script = """
        import contextlib, sqlite3, sys, time
        while True:
            with contextlib.closing(sqlite3.connect(sys.argv[1], timeout=30)) as connection:
                with contextlib.suppress(sqlite3.Error):
                    rows = connection.execute("SELECT x FROM t")
                    rows.fetchone()
                    time.sleep(0.01)
        """
    with Connection(follower, "a.db") as reader:
        reader.execute("BEGIN")
        assert reader.value("SELECT count(*) FROM t") == 1
        for _ in range(2):
            command = [PYTHON, "-Sc", textwrap.dedent(script), follower.path("a.db")]
            workspace.children.append(subprocess.Popen(command))
        sql(leader, "a.db", "INSERT INTO t VALUES(1)", busy_ms=5000)
        until("it is taken away", lambda: "file handles are revoked" in follower.log_text())
        [line] = [line for line in follower.log_text().splitlines() if "file handles are revoked" in line]
        assert f'database=a.db process="{reader.process.pid} ' in line
        check_lost(reader)
    wait_count(follower, "a.db", 2)
    cluster.check_sound("a.db")


def make_wal_database(cluster):
    """(leader, follower): a.db is in WAL mode, with one row."""
    leader = cluster.wait_follows()
    follower = cluster.followers()[0]
    sql(leader, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(0);")
    wait_count(follower, "a.db", 1)
    return leader, follower


def leave_wal_mode(leader):
    change_journal_mode(leader, "a.db", "delete")
    sql(leader, "a.db", "INSERT INTO t VALUES(1)", busy_ms=5000)


def test_who_only_has_a_database_open_does_not_keep_it_in_wal_mode(cluster):
    """On the leader SQLite asks for all of them to close it; elsewhere nobody does."""
    leader, follower = make_wal_database(cluster)
    with Connection(follower, "a.db") as idle:
        assert idle.value("SELECT count(*) FROM t") == 1
        leave_wal_mode(leader)
        wait_count(follower, "a.db", 2)
        with pytest.raises(SqlError) as lost:
            idle.value("SELECT count(*) FROM t")
        assert lost.value.code.startswith("SQLITE_IOERR"), lost.value
        assert f'database=a.db process="{idle.process.pid} ' in follower.log_text()
    cluster.check_sound("a.db")


@pytest.mark.parametrize("cluster", [(LEADER_ONLY, "--reads=fresh")], indirect=True, ids=["fresh"])
def test_who_reads_a_database_that_leaves_wal_mode_goes_on(cluster):
    """It keeps its node stale. With strict reads it would be revoked for that."""
    leader, follower = make_wal_database(cluster)
    with Connection(follower, "a.db") as reader:
        reader.execute("BEGIN")
        assert reader.value("SELECT count(*) FROM t") == 1
        leave_wal_mode(leader)
        for _ in range(8):  # others are let in beside it, longer than who does not read may stay
            assert sql(follower, "a.db", "SELECT count(*) FROM t", busy_ms=3000) == "1"
            time.sleep(0.5)
        assert reader.value("SELECT count(*) FROM t") == 1
        reader.execute("COMMIT")
        wait_count(follower, "a.db", 2)
    cluster.check_sound("a.db")
