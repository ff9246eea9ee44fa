"""Every way in which SQLite locks a database works as on a local disk: in a pool, and from another pid namespace."""


import pytest

import locking_styles
from harness import Connection, Node, SqlError, sql, until
from locking_styles import FILL, ROWS, STYLES, Pool
from modes import MODES
from sight import CONTAINED

library = locking_styles.library  # a fixture

SEEN = [f"{mode}_seen" for mode in MODES]
PLACES = SEEN + [f"{mode}_contained" for mode in MODES]


@pytest.fixture
def place(workspace, request):
    """A node. Where it is contained, its daemon sees none of the applications' processes."""
    mode, sight = request.param.split("_")
    node = Node(workspace, "n1", options=MODES[mode], prefix=CONTAINED if sight == "contained" else ()).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


def take_turns(pool, can_roll_back):
    """Leaves 203 rows with the sum 609. Each UPDATE spills the cache."""
    for number in range(3):
        pool.run(number, "INSERT INTO t VALUES(0, '')")
    for number in range(3):
        pool.run(number, "UPDATE t SET v = v + 1")
        if can_roll_back:
            pool.run((number + 1) % 3, "BEGIN", "UPDATE t SET v = 100", "ROLLBACK")
        assert pool.run((number + 2) % 3, ROWS) == [(203, 203 * (number + 1))]


def check_after_crash(node, expected):
    """Only what is in the Raft log outlives the daemon."""
    node.kill9()
    node.start()
    for db, rows in expected.items():
        assert sql(node, db, f"{ROWS}; PRAGMA integrity_check", busy_ms=10000) == f"{rows}\nok", db


@pytest.mark.soak(
    unless=[
        "single_seen-posix",
        "single_seen-flock",
        "single_contained-ofd",
        "single_contained-excl",
        "all_seen-dotfile",
        "all_contained-posix",
        "all_contained-none",
    ]
)
@pytest.mark.parametrize("style", list(STYLES))
@pytest.mark.parametrize("place", PLACES, indirect=True)
def test_commits_of_a_pool_outlive_its_process_and_the_daemon(place, library, style, soak):
    modes = ["DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF"]
    modes += ["WAL"] if style in ("posix", "ofd", "excl") else []  # SQLite has no shared wal-index without them
    modes = [mode for mode in modes if soak or mode not in ("TRUNCATE", "PERSIST") or style == "posix"]
    for mode in modes:
        sql(place, f"{mode}.db", f"CREATE TABLE t AS {FILL}", busy_ms=10000)
        pool = Pool(place, f"{mode}.db", style, library, f"journal_mode={mode}")
        take_turns(pool, mode != "OFF")
        pool.kill9()
    check_after_crash(place, {f"{mode}.db": "203|609" for mode in modes})


@pytest.mark.parametrize("place", PLACES, indirect=True)
def test_commits_without_journal_and_fsync_are_replicated(place, library):
    """With locks that come and go, that happens while the connections stay open. Otherwise it happens at the close."""
    for style in STYLES:
        db = f"{style}.db"
        sql(place, db, f"CREATE TABLE t AS {FILL}", busy_ms=10000)
        with Pool(place, db, style, library, "journal_mode=MEMORY", "synchronous=OFF") as pool:
            take_turns(pool, True)
            pool.run(0, "DELETE FROM t WHERE rowid > 200")
            if style in ("posix", "ofd"):
                until(f"{db} is committed", lambda: not place.database(db)["uncommitted"])
                pool.kill9()
    until("all is applied", lambda: not any(place.database(f"{style}.db")["uncommitted"] for style in STYLES))
    check_after_crash(place, {f"{style}.db": "200|600" for style in STYLES})


@pytest.mark.parametrize("place", SEEN, indirect=True)
def test_writer_killed_in_a_transaction_without_journal_leaves_nothing(place, library):
    for style in STYLES:
        db = f"{style}.db"
        sql(place, db, f"CREATE TABLE t AS {FILL}", busy_ms=10000)
        pool = Pool(place, db, style, library, "journal_mode=MEMORY")
        pool.run(0, "INSERT INTO t VALUES(1, '')", "BEGIN", "UPDATE t SET v = 100", "fork")
        assert place.database(db)["uncommitted"], style
        pool.kill9()
        assert sql(place, db, f"{ROWS}; PRAGMA integrity_check", busy_ms=10000) == "201|1\nok", style


@pytest.mark.parametrize("place", SEEN, indirect=True)
def test_closing_another_descriptor_ends_no_ofd_transaction(place, library):
    sql(place, "a.db", f"CREATE TABLE t AS {FILL}", busy_ms=10000)
    version = place.database("a.db")["version"]
    with Pool(place, "a.db", "ofd", library, "journal_mode=MEMORY") as pool:
        pool.run(0, "BEGIN", "UPDATE t SET v = 1", "peek", "fork")
        assert place.database("a.db")["version"] == version
        pool.run(0, "UPDATE t SET v = v + 1", "COMMIT")
    assert sql(place, "a.db", ROWS) == "200|400"


@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
def test_ofd_writer_meets_the_fence_and_gets_the_delegation(cluster, library, mode):
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    sql(leader, "a.db", f"PRAGMA journal_mode={mode}; CREATE TABLE t AS {FILL}", busy_ms=10000)
    cluster.wait_shown("a.db")
    with Connection(leader, "a.db", busy_ms=10000) as holder:
        holder.execute("BEGIN IMMEDIATE")
        with Pool(follower, "a.db", "ofd", library, "busy_timeout=0") as pool:
            with pytest.raises(SqlError, match="locked"):
                pool.run(0, "BEGIN IMMEDIATE")
            holder.execute("COMMIT")
            pool.run(1, "PRAGMA busy_timeout=10000", "BEGIN IMMEDIATE", "UPDATE t SET v = 1", "COMMIT")
    assert cluster.wait_same("a.db", ROWS) == "200|200"
