"""Large transactions that leave while they are being written: what is there before the commit, and what
becomes of it when the transaction comes out otherwise, or not at all."""

import sys
import threading
import time

import pytest

from fetching import LARGE_PAGES
from harness import PROGRAM, TOP, Cluster, Connection, Node, SqlError, run, sql, sql_file, stored, until
from large_transactions import check_no_unnamed_files, count, load, make, unnamed_files
from log_contents import MIB, log_bytes
from transfers import away

MODES = ["WAL", "DELETE"]
# In the mode `all`, a writer that has spilled beside a rollback journal keeps the readers of all nodes out.
BESIDE_A_READER = ["WAL", pytest.param("DELETE", marks=pytest.mark.leader_only)]
IDLE = 5  # seconds without a write after which what was sent is discarded
LARGE = 20 << 8  # pages: parts leave from 16 MiB on
OPTIONS = ("--log-size", "16M")
LOG_MAX = 40 * MIB  # of its directory, with the segments that are made ahead or kept
PARTS = 4  # that are waited for; there are more


@pytest.fixture(scope="module")
def newer_sqlite():
    """Debian 12's has a bug in the very place: ROLLBACK TO after a spill, in WAL mode."""
    sys.path.append(str(TOP / "tests" / "compat"))
    import programs

    return {"LD_LIBRARY_PATH": str(programs.build_library())}


def connect(node, db, **kwargs):
    return Connection(node, db, busy_ms=10000, timeout=100, **kwargs)


def begin(connection, pages, first=1):
    """A transaction of that many pages, but for its end."""
    connection.execute("BEGIN IMMEDIATE")
    connection.execute(load(pages, first))


def commit_index(cluster):
    return cluster.wait_follows().status()["commit_index"]


def go_on(writer):
    """Its transaction is not idle, and comes to the same."""
    writer.execute("INSERT INTO t VALUES (-1, zeroblob(400000))")
    writer.execute("DELETE FROM t WHERE rowid = last_insert_rowid()")


def check_streamed(cluster, base, writer):
    """Until every node has applied PARTS entries more than `base`, and keeps them. However long that takes, the
    transaction is never idle meanwhile."""
    written = time.monotonic()

    def check():
        nonlocal written
        if time.monotonic() - written > IDLE / 5:
            go_on(writer)
            written = time.monotonic()
        for node in cluster.running:
            applied = node.status()["applied_index"] - base
            assert applied >= PARTS, f"{node} has applied {applied} entries"
            assert unnamed_files(node), f"{node} keeps nothing"
        return True

    until("all nodes have parts", check, 60)


# --- good ends ------------------------------------------------------------------------------------


@pytest.mark.soak
@pytest.mark.limit(180)
@pytest.mark.parametrize("mode", BESIDE_A_READER)
def test_parts_arrive_before_the_commit(shared_cluster, mode):
    """In what memory: see test_large_transactions.py."""
    cluster, db = shared_cluster, f"arrives-{mode.lower()}.db"
    leader = cluster.wait_follows()
    make(leader, db, mode)
    cluster.wait_shown(db)
    hot, _ = cluster.followers()
    base = commit_index(cluster)
    before = leader.database(db)
    with connect(hot, db) as reader, connect(leader, db) as writer:
        assert reader.value("SELECT count(*) FROM t") == 0
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        assert stored(leader.database(db)) == stored(before)
        assert reader.value("SELECT count(*) FROM t") == 0
        writer.execute("COMMIT")
        until("it is seen", lambda: reader.value("SELECT count(*) FROM t") == LARGE, 60)
        cluster.wait_equal(60)
        # and once more, of pages that all of them have
        base = commit_index(cluster)
        writer.execute("BEGIN IMMEDIATE")
        writer.execute("UPDATE t SET x = randomblob(4000)")
        check_streamed(cluster, base, writer)
        writer.execute("COMMIT")
    cluster.check_sound(db, timeout=60)
    check_no_unnamed_files(cluster)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.limit(180)
@pytest.mark.parametrize("mode", BESIDE_A_READER)
def test_pages_written_again_come_out_as_they_are_at_last(shared_cluster, mode, newer_sqlite, soak):
    cluster, db = shared_cluster, f"again-{mode.lower()}.db"
    leader = cluster.wait_follows()
    make(leader, db, mode)
    sql(leader, db, load(2 << 8), timeout=60)
    cluster.wait_shown(db)
    hot, cold = cluster.followers()
    with (
        connect(hot, db) as reader,
        connect(leader, db, env=newer_sqlite) as writer,
    ):
        assert reader.value("SELECT count(*) FROM t") == 2 << 8
        writer.execute("PRAGMA cache_size=50")
        base = commit_index(cluster)
        begin(writer, LARGE, first=1 << 20)
        check_streamed(cluster, base, writer)
        # in place, also pages that were there before
        writer.execute("UPDATE t SET x = randomblob(3990) WHERE i % 5 = 0")
        writer.execute("SAVEPOINT s")
        # cut off, and written over by other pages
        writer.execute(load(6 << 8, first=1 << 21))
        writer.execute("CREATE TABLE other(i, x)")
        writer.execute("DELETE FROM t WHERE i % 7 = 0")
        writer.execute("ROLLBACK TO s")
        writer.execute("UPDATE t SET x = randomblob(3980) WHERE i % 11 = 0")
        writer.execute(load(2 << 8, first=1 << 22))
        assert reader.value("SELECT count(*) FROM t") == 2 << 8
        writer.execute("COMMIT")
        cluster.wait_equal(60)
        # a follower publishes a moment after its status counts the entry
        now = LARGE + (4 << 8)
        until("it is seen", lambda: reader.value("SELECT count(*) FROM t") == now)
        if soak:  # pages that are not of the database any more at the end
            base = commit_index(cluster)
            writer.execute("BEGIN IMMEDIATE")
            writer.execute("UPDATE t SET x = randomblob(4000)")
            check_streamed(cluster, base, writer)
            writer.execute("DELETE FROM t WHERE i >= 1 << 20")
            writer.execute("COMMIT")
            writer.execute("VACUUM")
            until("it is seen", lambda: reader.value("SELECT count(*) FROM t") == 2 << 8, 60)
    cold.kill9()  # it has to put the parts together again
    cold.start()
    cluster.check_sound(db, timeout=60)
    check_no_unnamed_files(cluster)


@pytest.mark.soak
@pytest.mark.limit(180)
@pytest.mark.parametrize("mode", MODES)
def test_restart_behind_a_streamed_transaction_finds_it(cluster, mode, newer_sqlite):
    """From the log: there was no durable point in between, or there was."""
    leader = cluster.wait_follows()
    make(leader, "a.db", mode)
    with connect(leader, "a.db", env=newer_sqlite) as writer:
        writer.execute("PRAGMA cache_size=50")
        begin(writer, LARGE)
        writer.execute("UPDATE t SET x = randomblob(3990) WHERE i % 5 = 0")
        writer.execute("SAVEPOINT s")
        writer.execute(load(4 << 8, first=1 << 20))
        writer.execute("ROLLBACK TO s")
        writer.execute("COMMIT")
    cluster.wait_equal(60)
    for node in list(cluster.running):
        node.kill9()
    cluster.restart_dead(60)
    cluster.wait_equal(60)
    assert count(cluster.wait_follows(), "a.db") == LARGE
    cluster.check_sound("a.db", timeout=60)
    check_no_unnamed_files(cluster)


@pytest.mark.limit(180)
def test_copied_database_arrives(shared_cluster, tmp_path, soak):
    """By a program that knows nothing of SQLite, with --soak over one with other pages."""
    cluster, db = shared_cluster, "copied.db"
    leader = cluster.wait_follows()
    for page_size in (4096, 8192) if soak else [65536]:
        local = tmp_path / f"{page_size}.db"
        sql_file(local, f"PRAGMA page_size={page_size}; CREATE TABLE t(i, x); {load(LARGE)}", 60)
        result = run(["cp", str(local), str(leader.path(db))], timeout=60)
        assert result.code == 0, result
        cluster.wait_equal(60)
        digest = sql_file(local, ".sha3sum", 60)
        for node in cluster.running:
            assert sql(node, db, ".sha3sum", timeout=60) == digest
        cluster.check_sound(db, timeout=60)
    check_no_unnamed_files(cluster)


# --- other ends -----------------------------------------------------------------------------------


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.limit(180)
@pytest.mark.parametrize("mode", MODES)
def test_rolled_back_transaction_leaves_nothing(shared_cluster, mode):
    cluster, db = shared_cluster, f"rolled-back-{mode.lower()}.db"
    leader = cluster.wait_follows()
    make(leader, db, mode, LARGE_PAGES)
    before = leader.database(db)
    with connect(leader, db) as writer:
        for again in (False, True):
            base = commit_index(cluster)
            begin(writer, LARGE)
            check_streamed(cluster, base, writer)
            writer.execute("ROLLBACK")
            if again:
                # the next transaction shows it
                writer.execute("INSERT INTO t VALUES (0, 'after')")
                cluster.wait_equal()
            check_no_unnamed_files(cluster)
        assert leader.database(db)["version"] == before["version"] + 1
        assert writer.value("SELECT count(*) FROM t") == 1
    cluster.check_sound(db)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.limit(180)
@pytest.mark.parametrize("mode", MODES)
def test_application_that_dies_leaves_nothing(shared_cluster, mode):
    cluster, db = shared_cluster, f"died-{mode.lower()}.db"
    leader = cluster.wait_follows()
    make(leader, db, mode, LARGE_PAGES)
    sql(leader, db, "INSERT INTO t VALUES (0, 'before')")
    for last_try in (False, False, True):
        base = commit_index(cluster)
        writer = connect(leader, db)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        start = time.monotonic()
        writer.execute(load(64, first=1 << 20))  # it is not idle
        writer.kill9()
        assert count(leader, db) == 1  # which rolls a journal back
        check_no_unnamed_files(cluster)
        if time.monotonic() - start < IDLE:
            break
        # on a machine that took so long it may have been idleness
        assert not last_try, "only idleness ended it"
    sql(leader, db, "INSERT INTO t VALUES (0, 'after')", busy_ms=10000)
    cluster.check_sound(db)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.limit(180)
@pytest.mark.parametrize("mode", MODES)
def test_leader_that_dies_leaves_nothing(cluster, mode):
    leader = cluster.wait_follows()
    make(leader, "a.db", mode, LARGE_PAGES)
    sql(leader, "a.db", "INSERT INTO t VALUES (0, 'before')")
    base = commit_index(cluster)
    writer = connect(leader, "a.db")
    begin(writer, LARGE)
    check_streamed(cluster, base, writer)
    leader.kill9()
    cluster.wait_leader(other_than=leader)
    check_no_unnamed_files(cluster)
    assert count(cluster.wait_follows(), "a.db") == 1
    sql(cluster.wait_follows(), "a.db", "INSERT INTO t VALUES (0, 'after')", busy_ms=10000)
    writer.kill9()
    cluster.restart_dead()
    cluster.wait_voters()
    cluster.check_sound("a.db", timeout=60)
    check_no_unnamed_files(cluster)


def transfer(cluster, to=None):
    leader = cluster.wait_follows()
    words = [PROGRAM, "transfer", str(leader.mnt)]
    if to:
        words += ["--to", to.status()["node"]]
    result = run(words)
    assert result.code == 0, result
    return cluster.wait_follows()


@pytest.mark.limit(180)
def test_transaction_outlives_a_transfer_that_discards_its_parts(shared_cluster, db):
    cluster, leader = shared_cluster, shared_cluster.wait_follows()
    make(leader, db, "WAL", LARGE_PAGES)
    with connect(leader, db) as writer:
        base = commit_index(cluster)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        assert transfer(cluster) is not leader
        writer.execute("COMMIT")
    cluster.check_sound(db, timeout=60)
    assert count(cluster.wait_follows(), db) == LARGE
    check_no_unnamed_files(cluster)


@pytest.mark.soak
@pytest.mark.leader_only
@pytest.mark.limit(180)
def test_transfer_leaves_nothing_and_a_leader_that_is_back_sends_it_anew(cluster):
    leader = cluster.wait_follows()
    make(leader, "a.db", "WAL", LARGE_PAGES)
    with connect(leader, "a.db") as writer:
        base = commit_index(cluster)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        assert transfer(cluster) is not leader
        check_no_unnamed_files(cluster)
        with pytest.raises(SqlError):
            writer.execute("COMMIT")
        assert count(cluster.wait_follows(), "a.db") == 0
        transfer(cluster, leader)

        base = commit_index(cluster)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        transfer(cluster)
        assert transfer(cluster, leader) is leader
        check_no_unnamed_files(cluster)
        writer.execute("COMMIT")
        cluster.wait_equal(60)
        assert writer.value("SELECT count(*) FROM t") == LARGE
    cluster.check_sound("a.db", timeout=60)
    check_no_unnamed_files(cluster)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.parametrize("mode", MODES)
def test_transaction_over_the_limit_leaves_nothing(workspace, mode, soak):
    node = Node(workspace, "limited", options=["--max-transaction", "24M"]).start()
    until("it leads", lambda: node.status()["role"] == "leader")
    make(node, "a.db", mode, LARGE_PAGES)
    before = node.database("a.db")
    pages = LARGE if soak else 10
    base = node.status()["commit_index"]
    with connect(node, "a.db") as writer:
        writer.execute("BEGIN")
        with pytest.raises(SqlError) as error:
            writer.execute(load(32 << 8))
        assert error.value.code == "SQLITE_FULL"
        until("parts of it had left", lambda: node.status()["commit_index"] > base + 1)
        assert stored(node.database("a.db")) == stored(before)
        # SQLite rolls its journal back when it reads again
        assert writer.value("SELECT count(*) FROM t") == 0
        until("no part is left", lambda: not unnamed_files(node))
        writer.execute(load(pages))
        assert writer.value("SELECT count(*) FROM t") == pages
    assert sql(node, "a.db", "PRAGMA integrity_check", timeout=60) == "ok"


# --- the log --------------------------------------------------------------------------------------


def fill_log(cluster, node, mib, stop=None):
    """Writes that much into the log from another database. No follower falls so far behind that it needs a transfer."""
    written = 0
    while written < mib and not (stop and stop.is_set()):
        sql(node, "other.db", "UPDATE t SET x = randomblob(4000)", timeout=60, busy_ms=30000)
        cluster.wait_caught_up()
        written += 4
    return written


@pytest.fixture
def small_log_cluster(workspace):
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader = cluster.wait_follows()
    for db in ("a.db", "other.db"):
        make(leader, db, "WAL", LARGE_PAGES)
    sql(leader, "other.db", load(1000))
    return cluster


def check_log_is_small(cluster, more=0):
    for node in cluster.running:
        until(f"the log of {node} is small", lambda: log_bytes(node) <= LOG_MAX + more)


@pytest.mark.soak
@pytest.mark.limit(240)
def test_idle_half_transaction_does_not_hold_the_log(small_log_cluster):
    cluster = small_log_cluster
    leader = cluster.wait_follows()
    with connect(leader, "a.db") as writer:
        base = commit_index(cluster)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        largest = 0
        for _ in range(5):
            fill_log(cluster, leader, 16)
            largest = max(largest, *(log_bytes(node) for node in cluster.running))
        # What was streamed is given up when others have written half of --log-size, which is less than
        # the log may hold without it. No time is in this: the nodes look as the log grows.
        assert largest <= LOG_MAX + 32 * MIB
        check_log_is_small(cluster)
        check_no_unnamed_files(cluster)
        writer.execute("COMMIT")
        assert writer.value("SELECT count(*) FROM t") == LARGE
    cluster.wait_equal(60)
    cluster.check_sound("a.db", timeout=60)
    check_log_is_small(cluster)


@pytest.mark.parametrize("is_open", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_snapshot_transfer_drops_the_parts_whose_end_the_node_has_missed(workspace, is_open):
    cluster = Cluster(workspace, options=["--log-size=4M"]).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    make(leader, "a.db", "WAL", LARGE_PAGES)
    cluster.wait_shown("a.db")
    reader = connect(follower, "a.db")
    assert reader.value("SELECT count(*) FROM t") == 0
    if not is_open:
        reader.close()  # the kernel keeps the inode
    with connect(leader, "a.db") as writer:
        base = commit_index(cluster)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        with away(follower, leader) as fetches:
            writer.execute("ROLLBACK")
    fetches.wait()
    check_no_unnamed_files(cluster)
    cluster.check_sound("a.db")


@pytest.mark.limit(240)
def test_transaction_that_takes_long_does_not_hold_the_log(small_log_cluster):
    """It goes on and on, and is never idle."""
    cluster = small_log_cluster
    leader = cluster.wait_follows()
    stop = threading.Event()
    filler = threading.Thread(target=fill_log, args=(cluster, leader, 400, stop))
    with connect(leader, "a.db") as writer:
        base = commit_index(cluster)
        begin(writer, LARGE)
        check_streamed(cluster, base, writer)
        rows = LARGE
        filler.start()

        def is_given_up():
            nonlocal rows
            writer.execute(load(64, first=rows + 1))
            rows += 64
            return not any(unnamed_files(node) for node in cluster.running)

        try:
            until("it is given up", is_given_up, 60, 0.1)
        finally:
            stop.set()
            filler.join(60)
        check_log_is_small(cluster)
        writer.execute("COMMIT")
        assert writer.value("SELECT count(*) FROM t") == rows
    cluster.wait_equal(60)
    cluster.check_sound("a.db", timeout=60)
