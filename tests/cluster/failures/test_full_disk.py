"""A data directory on a disk that is full. Applications are told so, or another node takes over; what
was acknowledged stays, reads go on unless the node lacks a commit, and once there is space again everything goes on
by itself."""

import os
import time
from contextlib import suppress

import pytest

import small_disks
from conditions import provokes, seen_everywhere
from fetching import LARGE_PAGES, Fetches, fill, push_log, segments
from freshness import reads
from harness import PROGRAM, Cluster, Connection, Hang, Node, SqlError, Writer, check_acknowledged, run, sql, until
from small_disks import MIB, OPTIONS, try_sql

disks = small_disks.disks  # a fixture
small = small_disks.small  # a fixture

# Less than a piece of the log is, and than is left to make the databases durable: neither can the log grow nor a -wal.
NO_LOG = 3 << 19
ROWS = 100  # that are written over and over, a page each
FULL = "database or disk is full"
# A follower's reader delays a commit there, and the follower answers while it lacks that commit.
READERS_DELAY = "--mode=single", "--reads=fresh"
OVERWRITE = "DELETE FROM t", "INSERT INTO t VALUES(randomblob(800000))"


def overwrite(connection, turn):
    """Writes the same pages over and over: the database and its -wal do not grow, the log does."""
    connection.execute("UPDATE t SET n = ?, x = randomblob(3900)", turn)


def accepts(connection, *statements):
    """Or is the disk full?"""
    try:
        for statement in statements:
            connection.execute(statement)
        return True
    except SqlError as error:
        assert error.code == "SQLITE_FULL", error
        return False


def begin_overwriting(node, db):
    fill(node, db, ROWS)
    sql(node, db, "ALTER TABLE t ADD COLUMN n;")
    connection = Connection(node, db, busy_ms=1000, timeout=60)
    connection.execute("PRAGMA wal_autocheckpoint=200")
    for turn in range(4):  # its -wal is as long as it will get
        overwrite(connection, turn)
    return connection, 3


def overwrite_until_refused(connection, turn):
    """The last turn that was acknowledged, and what the next one was told."""
    for turn in range(turn + 1, turn + 200):
        try:
            overwrite(connection, turn)
        except SqlError as error:
            return turn - 1, error
    raise AssertionError("the disk never ran full")


def check_turn(node, db, last, unknown=False):
    """All rows are of the last turn that was acknowledged (or of the one behind it)."""
    seen = sql(node, db, "SELECT DISTINCT n FROM t", busy_ms=5000)
    assert seen in ([str(last), str(last + 1)] if unknown else [str(last)]), (seen, last)
    assert sql(node, db, "PRAGMA integrity_check", busy_ms=5000) == "ok"


# ---- a node alone -----------------------------------------------------------------------------------


@pytest.mark.soak(unless=["wal", "delete"])
@pytest.mark.parametrize("mode", ["wal", "delete", "truncate", "persist"])
def test_application_of_a_node_alone_is_told_and_goes_on_later(small, db, mode):
    node, disk = small
    writer = Writer([node], db, "--mode", mode, "--body", 3000, "--pause-ms", 10)
    writer.wait_acks(20, 60)
    disk.keep_full()
    until("it is told", writer.fails, 60)
    time.sleep(1)
    assert int(sql(node, db, "SELECT count(*) FROM rows", busy_ms=10000)) >= 100
    assert node.running
    disk.give_back()
    writer.wait_acks(20, 60)
    messages = {event[5] for event in writer.fails()}
    assert FULL in messages and messages <= {FULL, "disk I/O error"}, messages
    writer.stop()
    for restarted in (False, True):
        if restarted:
            node.kill9()
            node.start()
        text = sql(node, db, "SELECT writer, seq FROM rows", busy_ms=5000)
        assert check_acknowledged(text, [writer]) >= 100
        assert sql(node, db, "PRAGMA integrity_check", busy_ms=5000) == "ok"


@pytest.mark.soak(unless=["delete", "memory"])
@pytest.mark.parametrize("mode", ["wal", "delete", "truncate", "persist", "memory"])
def test_application_that_fills_the_disk_is_told_that(workspace, disks, db, mode):
    """Not that there was some error, which is all that SQLite makes of a journal that cannot be removed."""
    node = Node(workspace, "n1")
    disks(node, 52)
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    told = []
    with Connection(node, db, busy_ms=5000) as connection:
        connection.execute(LARGE_PAGES)
        connection.execute(f"PRAGMA journal_mode={mode}")
        connection.execute("CREATE TABLE t(x)")
        for _ in range(100):
            try:
                connection.execute("INSERT INTO t VALUES(randomblob(1000000))")
            except SqlError as error:
                told.append(error.code)
                if len(told) == 5:
                    break
        # (the log may be trying just then whether it can grow again)
        assert told.count("SQLITE_FULL") >= 4, told

        def is_told():
            accepts(connection, "INSERT INTO t VALUES(randomblob(1000000))")
            check = run([PROGRAM, "status", node.mnt, "--check"])
            return check.code and "the disk is full" in check.out

        until("the check says so", is_told)  # (for some seconds after each)


def test_padding_is_no_room(small, db):
    """Zeros behind the last page take no space. A commit that counted on them would wait for space with its lock held."""
    node, disk = small
    with Connection(node, db, busy_ms=5000) as connection:
        connection.execute("PRAGMA journal_mode=MEMORY")
        connection.execute("CREATE TABLE t(x)")
        with open(node.path(db), "r+b") as file:
            file.truncate(MIB)  # as SQLITE_FCNTL_SIZE_HINT
        disk.keep_full()
        with pytest.raises(SqlError):
            for _ in range(20):
                connection.execute("INSERT INTO t VALUES(randomblob(40000))")
        assert connection.value("PRAGMA integrity_check") == "ok"
        disk.give_back()
        until("it commits again", lambda: accepts(connection, "INSERT INTO t VALUES(randomblob(40000))"))


@pytest.mark.soak(unless=["nothing-delete", "no log-wal"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("leave", [0, NO_LOG], ids=["nothing", "no log"])
def test_node_alone_that_has_no_room_refuses_at_once_and_says_so(small, db, leave, mode):
    node, disk = small
    connection, turn = begin_overwriting(node, db)
    with connection:
        connection.execute(f"PRAGMA journal_mode={mode}")
        disk.keep_full(leave)
        turn, error = overwrite_until_refused(connection, turn)
        assert error.code == "SQLITE_FULL", error
        check_turn(node, db, turn)
        again = f"UPDATE t SET n = {turn}, x = randomblob(3900)"
        # (for some seconds after each refusal)
        until("status says so", lambda: not accepts(connection, again) and "disk-full" in node.text_status())
        assert "disk full" in node.log_text()
        for _ in range(2):  # a durable point may let go of some of the log meanwhile
            turn, error = overwrite_until_refused(connection, turn)
            assert error.code == "SQLITE_FULL", error
            assert connection.value("SELECT count(*) FROM t WHERE n = ?", turn) == ROWS
        disk.give_back()
        for later in range(turn + 1, turn + 12):  # from now on none is refused
            overwrite(connection, later)
    node.kill9()
    node.start()
    check_turn(node, db, turn + 11)


@pytest.mark.parametrize("mode", ["wal", pytest.param("delete", marks=pytest.mark.soak)])
def test_log_of_a_node_alone_makes_room_for_itself(workspace, disks, db, mode, soak):
    """All of it is in the databases' files; where there is space it would stay, being as short as it is."""
    node = Node(workspace, "n1")
    disk = disks(node, 120)
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
    with Connection(node, db, busy_ms=5000) as connection:
        for _ in range(17):
            assert accepts(connection, *OVERWRITE)
        assert node.status()["log"]["first_index"] == 1
        disk.take(8 * MIB)
        for _ in range(60 if soak else 24):  # more than the disk and the log's spare segment hold
            until("it finds room", lambda: accepts(connection, *OVERWRITE), pause=0.1)
        last = connection.value("SELECT hex(x) FROM t")
    node.kill9()  # the log was cut behind what the files have, and no further
    node.start()
    assert sql(node, db, "SELECT hex(x) FROM t; PRAGMA integrity_check;", busy_ms=5000) == f"{last}\nok"


def test_failed_transaction_leaves_what_the_others_need(workspace, disks, db, soak):
    """It was as large as the disk, and its -wal stays."""
    node = Node(workspace, "n1")
    disks(node, 150 if soak else 64)
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, db, f"{LARGE_PAGES} PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES('a');")
    with Connection(node, db, busy_ms=5000, timeout=90) as connection:
        connection.execute("PRAGMA cache_size=-1000")
        with pytest.raises(SqlError, match=FULL):
            connection.execute(
                "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40000)"
                " INSERT INTO t SELECT randomblob(3900) FROM n"
            )
        for _ in range(200 if soak else 50):  # (the log looks for room once a second)
            until("it writes", lambda: accepts(connection, "INSERT INTO t VALUES(randomblob(100000))"))
            until("it removes", lambda: accepts(connection, "DELETE FROM t WHERE x <> 'a'"))
    assert sql(node, db, "SELECT x FROM t; PRAGMA integrity_check;") == "a\nok"


def reads_or_waits(node, db, skip, seen):
    """If it cannot bring the files up to date it says so, and who opens waits."""
    try:
        seen.append(sql(node, db, "SELECT DISTINCT n FROM t", timeout=3, busy_ms=2000))
        return True
    except Hang:
        return "disk full, replication waits" in node.log_text()[skip:]


@pytest.mark.soak(unless=["umount-no log", "kill-nothing"])
@pytest.mark.parametrize("leave", [0, NO_LOG], ids=["nothing", "no log"])
@pytest.mark.parametrize("how", ["umount", "kill"])
def test_node_alone_started_with_a_full_disk_serves_or_waits(small, db, how, leave, soak):
    node, disk = small
    connection, turn = begin_overwriting(node, db)
    disk.keep_full(leave)
    with connection:
        turn, error = overwrite_until_refused(connection, turn)
        assert error.code == "SQLITE_FULL", error
    for _ in range(3 if soak else 2):
        if node.running and how == "umount":
            node.stop(30)
        elif node.running:
            node.kill9()
        skip = len(node.log_text())
        node.launch()
        try:
            node.wait_mounted(30)
            seen = []
            until("it reads, or says why not", lambda: reads_or_waits(node, db, skip, seen))
            assert seen in ([str(turn)], [])
        except AssertionError:
            assert not node.running, node.log_tail()
            said = node.log_text()[skip:].splitlines()[-1]
            assert "space" in said or "disk" in said, said
    disk.give_back()
    if not node.running:
        node.start()
    until("it writes", lambda: try_sql(node, db, f"UPDATE t SET n = {turn + 1};"), 30, 0.2)
    check_turn(node, db, turn + 1)
    node.stop(30)  # what the log kept to use it again goes with the next start
    node.start()
    left = [path.name for path in (node.data / ".dqlitefs/raft").glob("*.tmp")]
    assert len(left) <= 1, left  # the spare


@pytest.mark.parametrize("mode", [pytest.param("wal", marks=pytest.mark.soak), "delete"])
def test_transaction_that_is_larger_than_the_disk_is_refused_alone(small, db, mode):
    node, disk = small
    sql(node, db, f"{LARGE_PAGES} PRAGMA journal_mode={mode}; CREATE TABLE t(i, x); INSERT INTO t VALUES(0, 'a');")
    disk.take(30 * MIB)
    with pytest.raises(SqlError, match=FULL):
        sql(
            node,
            db,
            "PRAGMA cache_size=-1000; WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n"
            " WHERE i < 20000) INSERT INTO t SELECT i, randomblob(3900) FROM n;",
            timeout=90,
        )
    assert sql(node, db, "SELECT count(*) FROM t; PRAGMA integrity_check;", busy_ms=5000) == "1\nok"
    disk.give_back()
    until("it writes", lambda: try_sql(node, db, "INSERT INTO t VALUES(1, 'b');"), 30, 0.2)
    node.kill9()
    node.start()
    assert sql(node, db, "SELECT count(*) FROM t; PRAGMA integrity_check;", busy_ms=5000) == "2\nok"


# ---- in a cluster -----------------------------------------------------------------------------------


def have_first_lead(cluster):
    """Another one may have been elected while they started."""
    return cluster.have_lead(cluster.nodes[0])


def cluster_with(workspace, disks, which):
    """Three nodes, the first of which leads; `which` of them has a disk of its own."""
    cluster = Cluster(workspace, options=OPTIONS)
    for node in cluster.nodes:
        # The others' log holds all that the one without space lacks: it cannot fetch.
        if node is not cluster.nodes[which]:
            node.options += ["--log-size", "1G"]
    disk = disks(cluster.nodes[which])
    cluster.start()
    have_first_lead(cluster)
    return cluster, disk


def test_leader_with_a_full_disk_hands_over(workspace, disks, db):
    cluster, disk = cluster_with(workspace, disks, 0)
    leader = cluster.nodes[0]
    connection, turn = begin_overwriting(leader, db)
    with connection:
        disk.keep_full(NO_LOG)
        turn, error = overwrite_until_refused(connection, turn)
        assert error.code in ("SQLITE_FULL", "SQLITE_BUSY"), error
        again = f"UPDATE t SET n = {turn + 1};"

        def other():
            with suppress(AssertionError):  # a refusal counts for some seconds: applications try again
                try_sql(leader, db, again)
            new = cluster.leader()
            return new if new is not leader else None

        new = until("another one leads", other, 60, 0.2)
        # by its majority, while the first is still full
        until("another one writes", lambda: try_sql(new, db, again), 30, 0.2)
    # A fixed amount: a writer without a limit could exceed the whole disk.
    options = ["more.db", "--rows", 20, "--body", 3000]
    writers = [Writer([new], *options, "--count", 20)]
    writers[0].wait()
    disk.give_back()
    writers.append(Writer([new], *options, "--count", 5))
    writers[1].wait()
    cluster.check_rows("more.db", writers, 60)
    cluster.check_sound(db)
    check_turn(leader, db, turn + 1)


@pytest.mark.parametrize("mode", ["wal", pytest.param("delete", marks=pytest.mark.soak)])
def test_leader_whose_databases_find_no_space_hands_over(workspace, disks, db, mode):
    """Its log has room: segments are made ahead."""
    cluster = Cluster(workspace)
    disk = disks(cluster.nodes[0])
    cluster.start()
    leader = have_first_lead(cluster)
    sql(leader, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(a)", busy_ms=5000)
    disk.keep_full()

    def write():
        try:
            sql(cluster.wait_leader(), db, "INSERT INTO t VALUES(randomblob(50000))", busy_ms=1000)
        except SqlError as error:
            raise AssertionError(error) from None
        return cluster.leader() is not leader

    until("another node takes the rows", write, 60)
    disk.give_back()
    cluster.check_sound(db)


def test_follower_with_a_full_disk_holds_nobody_up(workspace, disks, db):
    cluster, disk = cluster_with(workspace, disks, 2)
    leader, victim = cluster.nodes[0], cluster.nodes[2]
    writer = Writer([leader], db, "--rows", 20, "--body", 3000, "--pause-ms", 40)
    writer.wait_acks(20, 60)
    cluster.wait_caught_up()
    with Connection(victim, db, busy_ms=5000) as reader:
        reader.execute("SELECT count(*) FROM rows")
        disk.keep_full()
        until("the follower says so", lambda: "disk full" in victim.log_text(), 60)
        until("also in status", lambda: "disk-full on this node" in victim.text_status(), 20)
        # Another follower, which is needed now, is told so before its maintenance.
        needed = f"2 are needed: no application could write any more; {victim.address} has a full disk"
        until("it is", lambda: needed in run([PROGRAM, "drain", str(cluster.nodes[1].mnt)]).err)
        run([PROGRAM, "drain", "--undo", str(cluster.nodes[1].mnt)])  # a look that had no reply drained it
        writer.wait_acks(20, 60)
        assert not reads(victim)["fresh"]
        assert victim.running and not writer.fails()
        disk.give_back()
        acknowledged = 20 * len(writer.acks())
        until("it is fresh", lambda: reads(victim)["fresh"])
        assert reader.value("SELECT count(*) FROM rows") >= acknowledged
    writer.wait_acks(20, 60)
    writer.stop()
    assert cluster.check_rows(db, [writer], 60) >= 60 * 20


@pytest.mark.parametrize("mode", ["wal", pytest.param("delete", marks=pytest.mark.soak)])
@provokes("disk-full")
def test_follower_with_a_full_disk_is_read_and_cuts_its_log(workspace, disks, db, mode):
    """Nobody has the database open there when what comes finds no room."""
    cluster = Cluster(workspace, options=["--reads=fresh"])
    victim = cluster.nodes[2]
    disk = disks(victim)
    cluster.start()
    leader = have_first_lead(cluster)
    sql(leader, db, f"{LARGE_PAGES} PRAGMA journal_mode={mode}; CREATE TABLE t(x)", busy_ms=5000)
    disk.take(20 * MIB)

    def is_full():
        sql(leader, db, "INSERT INTO t VALUES(randomblob(1000000))", busy_ms=5000)
        return "disk full" in victim.log_text()

    until("it says so", is_full, 60)
    assert int(sql(victim, db, "SELECT count(*) FROM t", timeout=10, busy_ms=5000)) > 0
    assert sql(victim, db, "PRAGMA integrity_check", timeout=10, busy_ms=5000) == "ok"
    until("also the check", lambda: "the disk is full" in run([PROGRAM, "status", victim.mnt, "--check"]).out)
    seen_everywhere(cluster.nodes, "disk-full")
    until("its log is shorter", lambda: victim.status()["log"]["first_index"] > 1)
    disk.give_back()
    cluster.check_sound(db, 60)


def test_follower_uses_the_reserve_and_takes_no_room_for_holes(workspace, disks, db):
    """A disk has blocks that only the superuser gets, as the daemon is. And a file of holes takes none."""
    cluster = Cluster(workspace, count=2)
    victim = cluster.nodes[1]
    disk = disks(victim, 300, reserved=30)
    cluster.start()
    leader = have_first_lead(cluster)
    disk.take()
    assert disk.free() < MIB
    with open(leader.path("holes"), "wb") as file:
        file.truncate(1 << 30)
    sql(leader, db, "CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(1000000));", busy_ms=5000)
    until("it has the file", lambda: victim.path("holes").stat().st_size == 1 << 30)
    cluster.check_sound(db, 60)
    assert "disk full" not in victim.log_text()


def test_padding_is_no_room_on_a_follower(workspace, disks, db):
    """A transaction that stopped halfway through the padding would keep readers out."""
    cluster = Cluster(workspace, options=READERS_DELAY)
    victim = cluster.nodes[2]
    disk = disks(victim)
    cluster.start()
    leader = have_first_lead(cluster)
    sql(leader, db, f"{LARGE_PAGES} CREATE TABLE t(x)", busy_ms=5000)
    cluster.wait_shown(db)
    with Connection(victim, db, busy_ms=5000) as reader:
        os.truncate(victim.data / db, 4 * MIB)  # as after a VACUUM without a journal
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM t")
        sql(leader, db, "INSERT INTO t VALUES(randomblob(2000000))", busy_ms=5000)
        until("the transaction waits for the reader", lambda: victim.database(db).get("held_by"))
        disk.keep_full()
        reader.execute("COMMIT")
        until("it says so", lambda: "disk full, replication waits" in victim.log_text())
        assert reader.value("PRAGMA integrity_check") == "ok"
        disk.give_back()
        cluster.check_sound(db, 60)


def test_readers_of_a_full_follower_are_let_in_again(workspace, disks, db):
    """Somebody read when the transaction came, and was waited for; then there was no room for it."""
    cluster = Cluster(workspace, options=READERS_DELAY)
    victim = cluster.nodes[2]
    disk = disks(victim)
    cluster.start()
    leader = have_first_lead(cluster)
    both = (db, "other.db")
    for name in both:
        sql(leader, name, f"{LARGE_PAGES} CREATE TABLE t(x); INSERT INTO t VALUES('a');", busy_ms=5000)
    cluster.wait_caught_up()
    with Connection(victim, db, busy_ms=5000) as reader, Connection(victim, "other.db") as idle:
        idle.execute("SELECT x FROM t")
        reader.execute("BEGIN")
        reader.execute("SELECT x FROM t")
        disk.take(12 * MIB)
        sql(
            leader,
            db,
            f"ATTACH '{leader.path('other.db')}' AS other; BEGIN;"
            "INSERT INTO main.t SELECT randomblob(15000000); INSERT INTO other.t VALUES('b'); COMMIT;",
            busy_ms=5000,
        )
        sql(leader, "third.db", "CREATE TABLE t(x)", busy_ms=5000)
        time.sleep(1)
        reader.execute("COMMIT")
        until("it says so", lambda: "disk full" in victim.log_text(), 60)
        for name in both:
            assert sql(victim, name, "SELECT x FROM t", busy_ms=5000) == "a"
        disk.give_back()
        until("both have it", lambda: sql(victim, "other.db", "SELECT x FROM t", busy_ms=5000) == "a\nb", 60)
    for name in both:
        cluster.check_sound(name, 60)


def test_disk_that_runs_full_while_the_node_fetches_delays_it(workspace, disks, db):
    first = Node(workspace, "n1", options=OPTIONS).start()
    until("the node leads", lambda: first.status()["role"] == "leader")
    beginning = segments(first)
    sql(first, db, f"{LARGE_PAGES} PRAGMA journal_mode=WAL")
    fill(first, db, 5000)
    push_log(first, "pushed.db", beginning)
    second = Node(workspace, "n2", options=OPTIONS)
    disk = disks(second, 128)
    disk.take(22 * MIB)
    seen = Fetches(second)
    second.launch(join=first.address)
    until("it is full", lambda: "free some disk space" in seen.text(), 60)
    assert second.running and not seen.done()
    fill(first, db, 10, 100000)  # commits go on
    disk.give_back()
    seen.wait()
    second.wait_mounted(30)
    cluster = Cluster(workspace, count=0)
    cluster.nodes = [first, second]
    cluster.wait_voters(2, 60)
    cluster.check_sound(db, 60)


@pytest.mark.soak
def test_node_that_was_killed_with_a_full_disk_comes_back(workspace, disks, db):
    """Full on a follower, which is killed and started again meanwhile, more than once."""
    cluster, disk = cluster_with(workspace, disks, 1)
    leader, victim = cluster.nodes[0], cluster.nodes[1]
    writer = Writer([leader], db, "--rows", 20, "--body", 3000, "--pause-ms", 5)
    writer.wait_acks(20, 60)
    disk.keep_full()
    until("the follower says so", lambda: "disk full" in victim.log_text(), 60)
    for _ in range(3):
        if victim.running:
            victim.kill9()
        skip = len(victim.log_text())
        victim.launch()
        until(
            "it is up or has ended",
            lambda: not victim.running or victim.status(check=False) is not None,
            30,
        )
        if not victim.running:
            said = victim.log_text()[skip:].splitlines()[-1]
            assert "space" in said or "disk" in said, said
        writer.wait_acks(5, 60)
    disk.give_back()
    if not victim.running:
        victim.start()
    victim.wait_mounted(30)
    cluster.wait_caught_up(60)
    writer.stop()
    cluster.check_rows(db, [writer], 60)
