"""No majority: commits fail, fresh reads go on, nothing refused appears, and writing goes on later."""

import time

import pytest

from harness import LEADER_ONLY, Cluster, Connection, Hang, Network, SqlError, Writer, run, sql, until
from majority import wait_locked, wait_unwatched

BUSY = "locked"
FRESH = "--reads=fresh"  # lets a program get as far as its write on a stale node


def insert_until_accepted(connection, statement, timeout=30):
    """An application that tries again whatever the error is; the number of tries."""
    tries = 0
    end = time.monotonic() + timeout
    while True:
        tries += 1
        try:
            connection.execute(statement)
            return tries
        except SqlError as error:
            if time.monotonic() > end:
                raise AssertionError(f"not accepted within {timeout} s, {tries} tries: {error}")
            time.sleep(0.05)


# --- no quorum -----------------------------------------------------------------------------------


def test_writer_waits_until_an_unknown_commit_is_decided(workspace, db):
    """The leader outlasts the pause of its followers, so the commit that has timed out takes effect."""
    cluster = Cluster(workspace, 2, options=["--commit-timeout", "1", "--election-timeout", "10000"]).start()
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a);", busy_ms=20000)
    with Connection(leader, db) as first, Connection(leader, db, busy_ms=20000) as second:

        def is_locked():
            try:
                first.execute("BEGIN IMMEDIATE")
            except SqlError as error:
                return BUSY in str(error)
            first.execute("ROLLBACK")
            return False

        second.execute("INSERT INTO t VALUES(1)")
        followers = cluster.followers()
        for node in followers:
            node.pause()
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            first.execute("INSERT INTO t VALUES(2)")
        until("the write fence is closed", is_locked, timeout=8)
        second.send("INSERT INTO t SELECT max(a) + 1 FROM t")
        for node in followers:
            node.resume()
        second.receive()
    assert cluster.wait_same(db, "SELECT group_concat(a) FROM t") == "1,2,3"


@pytest.mark.soak
def test_status_blames_the_missing_leader_for_a_wait_behind_an_unknown_commit(workspace, db):
    cluster = Cluster(workspace, options=["--commit-timeout", "1", FRESH]).start()
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a);", busy_ms=20000)
    with Connection(leader, db, busy_ms=60000) as writer:
        writer.execute("BEGIN IMMEDIATE")
        writer.execute("INSERT INTO t VALUES(1)")
        for node in cluster.followers():
            node.kill9()
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            writer.execute("COMMIT")
        until("it steps down", lambda: not leader.status()["leader"])
        writer.send("BEGIN IMMEDIATE")
        reason = until("the writer waits", lambda: leader.database(db)["delegation"]["waits_for"])
        writer.kill9()
    assert reason == "the leader has not answered"


def test_first_commit_that_takes_effect_late_never_looks_like_damage(workspace, db):
    """SQLite would find the change counter that it wrote, and keep its cache of the empty file."""
    cluster = Cluster(workspace, 2, options=["--commit-timeout", "1", "--election-timeout", "10000"]).start()
    leader = cluster.leader()
    wait_unwatched(cluster)
    with Connection(leader, db, busy_ms=20000) as connection:
        connection.execute("BEGIN IMMEDIATE")
        connection.execute("CREATE TABLE t(a)")
        followers = cluster.followers()
        for node in followers:
            node.pause()
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            connection.execute("COMMIT")
        connection.execute("SELECT count(*) FROM sqlite_schema")
        for node in followers:
            node.resume()
        until("the commit takes effect", lambda: (leader.mnt / db).stat().st_size > 0)
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            connection.execute("SELECT count(*) FROM sqlite_schema")
    assert cluster.wait_same(db, "SELECT name FROM sqlite_schema") == "t"


def test_commit_without_quorum_fails_after_its_timeout_and_goes_on_later(workspace, db):
    """Two of three are dead. One connection stays open through all of it. The first commit is on its way
    before that is known."""
    options = ["--commit-timeout", "2", "--election-timeout", "5000", FRESH]
    cluster = Cluster(workspace, options=options).start()
    leader = cluster.leader()
    with Connection(leader, db, timeout=30) as writer, Connection(leader, db) as reader:
        writer.execute("PRAGMA journal_mode=WAL")
        writer.execute("CREATE TABLE t(a)")
        writer.execute("INSERT INTO t VALUES('before')")
        cluster.check_sound(db)
        dead = [node for node in cluster.nodes if node is not leader]
        for node in dead:
            node.kill9()

        started = time.monotonic()
        with pytest.raises(SqlError, match="SQLITE_IOERR.*disk I/O error"):
            writer.execute("INSERT INTO t VALUES('refused 1')")
        waited = time.monotonic() - started
        assert 1.5 < waited < 6, f"waited {waited:.1f} s for --commit-timeout 2"

        # reads go on, in that connection, another, and a new one
        for turn in range(3):
            assert writer.execute("SELECT a FROM t") == [("before",)]
            assert reader.execute("SELECT a FROM t") == [("before",)]
            assert sql(leader, db, "SELECT a FROM t; PRAGMA integrity_check;") == "before\nok"
        # the next ones fail too, with whichever code, and soon
        for turn in range(2, 4):
            started = time.monotonic()
            with pytest.raises(SqlError, match="SQLITE_(IOERR|BUSY)"):
                writer.execute(f"INSERT INTO t VALUES('refused {turn}')")
            assert time.monotonic() - started < 6
        status = leader.status()
        assert status["commit_index"] >= 1

        dead[0].start()
        tries = insert_until_accepted(writer, "INSERT INTO t VALUES('after')", 30)
        assert tries < 200
        # From here on it is decided whether a transaction of unknown outcome was committed.
        decided = cluster.wait_same(db, "SELECT a FROM t ORDER BY a")
        rows = decided.split("\n")
        assert rows.count("before") == 1 and rows.count("after") == 1
        assert set(rows) <= {"before", "after", "refused 1", "refused 2", "refused 3"}
        assert len(set(rows)) == len(rows)
        insert_until_accepted(writer, "INSERT INTO t VALUES('and on')", 10)
        rows.append("and on")
    dead[1].start()
    cluster.check_sound(db)
    # and no crash brings a refused one back
    for node in cluster.nodes:
        node.kill9()
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted(30)
    cluster.check_sound(db)
    assert sorted(cluster.wait_same(db, "SELECT a FROM t").split("\n")) == sorted(rows)


def test_rollback_mode_commit_without_quorum_fails_and_goes_on_later(workspace, db):
    options = ["--commit-timeout", "2", "--election-timeout", "5000"]
    cluster = Cluster(workspace, options=options).start()
    leader = cluster.leader()
    with Connection(leader, db, timeout=30) as writer:
        writer.execute("CREATE TABLE t(a)")
        writer.execute("INSERT INTO t VALUES('before')")
        dead = [node for node in cluster.nodes if node is not leader]
        for node in dead:
            node.kill9()
        with pytest.raises(SqlError, match="SQLITE_(IOERR|BUSY)"):
            writer.execute("INSERT INTO t VALUES('refused')")
        dead[0].start()
        insert_until_accepted(writer, "INSERT INTO t VALUES('after')", 30)
    dead[1].start()
    cluster.check_sound(db)
    rows = cluster.wait_same(db, "SELECT a FROM t").split("\n")
    assert rows in (["before", "after"], ["before", "refused", "after"])


def without_majority(cluster, leader):
    """The others stop, until `leader` knows that it has no majority."""
    for node in cluster.nodes:
        if node is not leader:
            node.pause()
    until("the leader knows", lambda: leader.status()["role"] != "leader")


def check_leads_on(cluster, leader, term):
    """It does so again, and no election was needed."""
    until("the leader leads again", lambda: leader.status()["role"] == "leader")
    assert leader.status()["term"] == term
    assert cluster.wait_follows() is leader


@pytest.mark.soak(unless=["all"])
@pytest.mark.parametrize("more", [[], [LEADER_ONLY]], ids=["all", "single"])
def test_program_that_writes_a_file_without_quorum_waits_once(workspace, more):
    """And not again when it closes the file, as often as it does."""
    options = ["--commit-timeout", "5", FRESH, *more]
    cluster = Cluster(workspace, count=2, options=options).start()
    leader, other = cluster.leader(), cluster.followers()[0]
    other.kill9()
    until("it knows", lambda: not leader.status()["leader"])
    for script in ("echo x > new", "cp /etc/passwd copy"):
        started = time.monotonic()
        result = run(["sh", "-c", f"cd {leader.mnt} && {script}"])
        waited = time.monotonic() - started
        assert result.code and 4 < waited < 10, f"{script}: waited {waited:.1f} s for --commit-timeout 5: {result}"
    result = run(["sh", "-c", f"cd {leader.mnt} && touch one two three"], 60)
    assert all(name in result.err for name in ("one", "two", "three")), f"nobody else has them: {result}"
    left = run(["ls", leader.mnt]).out.split()
    assert not left, f"what was refused is not there: {left}"
    other.start()
    until("it is written", lambda: run(["sh", "-c", f"echo x > {leader.path('new')}"]).code == 0)
    until("everywhere", lambda: other.path("new").exists() and other.path("new").read_text() == "x\n")


@pytest.mark.parametrize("mode", [pytest.param("delete", marks=pytest.mark.soak), "wal"])
def test_writer_without_a_majority_is_told_before_it_begins(workspace, db, mode):
    cluster = Cluster(workspace, options=[FRESH]).start()
    leader = cluster.wait_follows()
    with Connection(leader, db) as writer:
        writer.execute(f"PRAGMA journal_mode={mode}")
        writer.execute("CREATE TABLE t(a)")
        cluster.check_sound(db)
        term = leader.status()["term"]
        without_majority(cluster, leader)
        wait_locked(writer)
        for _ in range(3):
            assert writer.value("SELECT count(*) FROM t") == 0
            assert sql(leader, db, "SELECT count(*) FROM t") == "0"
            with pytest.raises(SqlError, match=BUSY):
                sql(leader, db, "INSERT INTO t VALUES('refused');")
            with pytest.raises(SqlError, match=BUSY):
                sql(leader, f"new-{db}", "CREATE TABLE t(a);")

        for node in cluster.nodes:
            node.resume()
        sql(leader, db, "INSERT INTO t VALUES('after');", busy_ms=20000)
        writer.execute("INSERT INTO t VALUES('and on')")
        check_leads_on(cluster, leader, term)
    cluster.check_sound(db)
    assert cluster.wait_same(db, "SELECT a FROM t") == "after\nand on"


@pytest.mark.parametrize("mode", ["delete", pytest.param("wal", marks=pytest.mark.soak), "memory"])
def test_commit_on_its_way_is_committed_when_the_majority_is_back(shared_cluster, db, mode):
    cluster = shared_cluster
    leader = cluster.wait_follows()
    with Connection(leader, db, timeout=30) as writer:
        writer.execute(f"PRAGMA journal_mode={mode}")
        writer.execute("CREATE TABLE t(a, b)")
        cluster.check_sound(db)
        term = leader.status()["term"]
        writer.execute("PRAGMA cache_size=2")
        writer.execute("BEGIN IMMEDIATE")
        fill = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100)"
        writer.execute(f"INSERT INTO t {fill} SELECT i, randomblob(1000) FROM n")
        without_majority(cluster, leader)
        # also what it only writes now
        writer.execute(f"INSERT INTO t {fill} SELECT i, randomblob(1000) FROM n")
        writer.send("COMMIT")
        with pytest.raises(Hang):
            writer.receive(0.5)
        for node in cluster.nodes:
            node.resume()
        writer.receive()
        writer.execute("DELETE FROM t WHERE a = 1")
        check_leads_on(cluster, leader, term)
    cluster.check_sound(db)
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == "198"


def test_reads_go_on_upon_the_last_follower_without_quorum(workspace, db):
    cluster = Cluster(workspace, options=["--election-timeout", "1000", FRESH]).start()
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    cluster.check_sound(db)
    last, other = cluster.followers()
    with Connection(last, db) as reader:
        assert reader.value("SELECT count(*) FROM t") == 1
        other.kill9()  # first: the two that remain would have a majority, and elect at once
        leader.kill9()
        assert reader.value("SELECT count(*) FROM t") == 1
        wait_locked(reader)
        for _ in range(5):
            assert reader.value("SELECT count(*) FROM t") == 1
            assert sql(last, db, "SELECT count(*) FROM t") == "1"
            with pytest.raises(SqlError, match=BUSY):
                sql(last, db, "INSERT INTO t VALUES(2);")
            time.sleep(0.2)
        assert last.status()["role"] != "leader"
    cluster.restart_dead()
    cluster.check_sound(db)


def test_killed_leader_with_an_unreplicated_transaction_never_shows_it(workspace, db):
    """The transaction reached the leader's own disk only; the leader dies, the others go on
    without it, and when it returns its transaction is gone for good."""
    cluster = Cluster(workspace, options=["--commit-timeout", "20"]).start()
    old = cluster.leader()
    connection = Connection(old, db, timeout=30)
    connection.execute("PRAGMA journal_mode=WAL")
    connection.execute("CREATE TABLE t(a)")
    connection.execute("INSERT INTO t VALUES('before')")
    cluster.check_sound(db)
    others = [node for node in cluster.nodes if node is not old]
    for node in others:
        node.kill9()
    connection.send("INSERT INTO t VALUES('never')")
    time.sleep(0.5)
    old.kill9()
    with pytest.raises((SqlError, EOFError)):
        connection.receive()
    connection.kill9()
    for node in others:
        node.launch()
    for node in others:
        node.wait_mounted(30)
    new = cluster.wait_leader()
    sql(new, db, "INSERT INTO t VALUES('after');", busy_ms=10000)
    old.start()
    cluster.check_sound(db)
    assert cluster.wait_same(db, "SELECT a FROM t") == "before\nafter"


# --- a network that splits -----------------------------------------------------------------------


@pytest.fixture
def split_cluster(workspace):
    """Three nodes, each in a network namespace of its own."""
    try:
        network = Network(workspace, 3)
    except OSError as error:
        pytest.skip(f"no network namespaces here: {error}")
    cluster = Cluster(
        workspace,
        options=["--commit-timeout", "3"],
        hosts=network.hosts,
        prefixes=network.prefixes(),
    )
    cluster.network = network
    return cluster.start()


@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_leader_cut_off_acknowledges_nothing_that_is_lost(split_cluster, db, mode):
    cluster, network = split_cluster, split_cluster.network
    old = cluster.leader()
    sql(
        old,
        db,
        f"PRAGMA journal_mode={mode};"
        "CREATE TABLE rows(writer TEXT, seq INTEGER, body BLOB, PRIMARY KEY(writer, seq));",
    )
    cluster.check_sound(db)
    inside = Writer([old], db, "--mode", mode, "--busy-ms", 100, "--pause-ms", 4)
    inside.wait_acks(20)
    network.cut(cluster.nodes.index(old))
    cut = time.monotonic()
    others = [node for node in cluster.nodes if node is not old]

    def elected():
        return any(node.status()["role"] == "leader" for node in others)

    until("the majority has a new leader", elected, 40)
    outside = Writer(others, db, "--mode", mode, "--busy-ms", 50, "--pause-ms", 40)
    outside.wait_acks(20, 30)
    until("the old leader knows", lambda: old.status()["role"] != "leader", 15)
    late = [event for event in inside.acks() if event[3] > cut][1:]  # the first may have had its majority before
    assert not late, f"acknowledged without a majority: {late[:3]}"

    network.heal(cluster.nodes.index(old))
    outside.wait_acks(10, 30)
    inside.kill9()
    outside.stop()
    cluster.wait_follows(30)
    assert cluster.check_rows(db, [inside, outside], timeout=60) >= 200


def test_follower_cut_off_disturbs_nobody_and_catches_up(split_cluster, db):
    cluster, network = split_cluster, split_cluster.network
    leader = cluster.leader()
    term = leader.status()["term"]
    writer = Writer([leader], db, "--pause-ms", 60)
    writer.wait_acks(10)
    victim = cluster.followers()[0]
    cluster.wait_caught_up()  # it has the table
    network.cut(cluster.nodes.index(victim))
    time.sleep(3)
    writer.wait_acks(20)
    with pytest.raises(SqlError, match="unable to open"):
        sql(victim, db, "DELETE FROM rows;")
    network.heal(cluster.nodes.index(victim))
    writer.wait_acks(20)
    writer.stop()
    assert not writer.fails()
    cluster.wait_equal(60)
    assert cluster.leader() is leader and leader.status()["term"] == term, "pre-vote keeps the term"
    assert cluster.check_rows(db, [writer]) >= 250
