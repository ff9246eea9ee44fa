"""Transactions over several databases: on every node, and after any crash, in all of them or in none."""

import threading
import time

import pytest

from attached import TURNS, both, leftovers, make, pair, turns
from harness import Cluster, Connection, Hang, SqlError, sql, sql_file, until
from killed_shell import kill_points, run_killed
from log_contents import log, objects
from sampling import chance_for

JOURNALS = ["DELETE", "TRUNCATE", "PERSIST"]
READS_ALONE = ["--reads=fresh", "--commit-timeout", "1"]  # for tests that read on a leader without a majority


# --- commits -------------------------------------------------------------------------------------


@pytest.mark.soak(unless=["DELETE", "PERSIST"])
@pytest.mark.parametrize("journal", JOURNALS)
def test_transaction_over_several_is_one_entry(shared_cluster, db, journal):
    cluster, leader = shared_cluster, shared_cluster.leader()
    a, b, prepare = make(leader, db, journal)
    before = leader.database(a)["version"], leader.database(b)["version"]
    index = leader.status()["commit_index"]
    sql(leader, a, prepare + both(1) + both(2, "randomblob(9000)"))
    assert leader.status()["commit_index"] == index + 2
    assert (leader.database(a)["version"], leader.database(b)["version"]) == (
        before[0] + 2,
        before[1] + 2,
    )
    for name in (a, b):
        cluster.check_sound(name)
        assert cluster.wait_same(name, TURNS) == "1\n2"
    # larger than an entry, in one of them and in both
    sql(leader, a, prepare + both(3, "randomblob(1100000)"), busy_ms=10000)
    sql(
        leader,
        a,
        prepare + "BEGIN; INSERT INTO t VALUES(4, 1);"
        "INSERT INTO o.t VALUES(4, randomblob(1100000)); COMMIT",
    )
    # three
    c = db[:-3] + "_c.db"
    sql(
        leader,
        a,
        prepare + f"ATTACH '{leader.path(c)}' AS p; CREATE TABLE p.t(turn, body);"
        "BEGIN; INSERT INTO t VALUES(5, 1); INSERT INTO o.t VALUES(5, 1);"
        "INSERT INTO p.t VALUES(5, 1); COMMIT;",
    )
    for name in (a, b):
        cluster.check_sound(name)
        assert cluster.wait_same(name, TURNS) == "1\n2\n3\n4\n5"
    assert cluster.wait_same(c, TURNS) == "5"
    assert not leftovers(leader, db)


def test_parts_that_left_before_the_commit_are_those_of_the_group(shared_cluster, db, soak):
    """Of large ones most pages are sent while SQLite still writes; some of them change again."""
    cluster, leader = shared_cluster, shared_cluster.leader()
    a, b, prepare = make(leader, db)
    for name in (a, b):
        sql(leader, name, "CREATE INDEX i ON t(body)")
    fill = (
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<1200)"
        " INSERT INTO {}.t SELECT i, randomblob(3000) FROM n;"
    )
    prepare += "PRAGMA main.cache_size=100; PRAGMA o.cache_size=100; BEGIN;"
    script = prepare + fill.format("main") + fill.format("o")
    if soak:
        sql(leader, a, script + "ROLLBACK;", timeout=60)
    script += "DELETE FROM t WHERE turn%3=0; UPDATE o.t SET body='short' WHERE turn>800;"
    sql(leader, a, script + "COMMIT;", timeout=60)
    sql(leader, a, prepare + "DELETE FROM t WHERE turn>10; DELETE FROM o.t; COMMIT;", timeout=60)
    for name in (a, b):
        cluster.check_sound(name, 60)
    assert cluster.wait_same(a, TURNS).split() == ["1", "2", "4", "5", "7", "8", "10"]
    assert cluster.wait_same(b, TURNS) == ""


def test_reader_of_both_sees_a_transaction_in_both_or_in_none(shared_cluster, db, soak):
    """In one statement, so in one read transaction over both, on every node."""
    cluster, leader = shared_cluster, shared_cluster.leader()
    a, b, _ = make(leader, db)
    cluster.check_sound(a)
    cluster.check_sound(b)
    count = 300 if soak else 20
    query = "SELECT (SELECT max(turn) FROM t), (SELECT max(turn) FROM o.t)"
    stop, wrong, seen = threading.Event(), [], {}

    def read(node):
        with Connection(node, a, busy_ms=20000, timeout=60) as reader:
            reader.execute(f"ATTACH '{node.path(b)}' AS o")
            while not stop.is_set():
                one, other = reader.execute(query)[0]
                seen[node] = one
                if one != other:
                    wrong.append((node, one, other))
                time.sleep(0.002 if soak else 0.005)

    threads = [threading.Thread(target=read, args=(node,)) for node in cluster.nodes]
    for thread in threads:
        thread.start()
    try:
        with Connection(leader, a, busy_ms=20000, timeout=60) as writer:
            writer.execute(f"ATTACH '{leader.path(b)}' AS o")
            for turn in range(count):
                writer.execute("BEGIN IMMEDIATE")
                writer.execute("INSERT INTO t VALUES(?, randomblob(300))", turn)
                writer.execute("INSERT INTO o.t VALUES(?, randomblob(300))", turn)
                writer.execute("COMMIT")
                time.sleep(0.01)
        until("readers have seen the last", lambda: all(seen.get(n) == count - 1 for n in cluster.nodes))
    finally:
        stop.set()
        for thread in threads:
            thread.join(60)
    assert not wrong


def test_refused_transaction_is_rolled_back_in_both(workspace, db):
    """No majority: SQLite takes back what it wrote to either, and goes on later."""
    cluster = Cluster(workspace, options=READS_ALONE).start()
    leader = cluster.leader()
    a, b, _ = make(leader, db)
    with Connection(leader, a, busy_ms=2000, timeout=30) as writer:
        writer.execute(f"ATTACH '{leader.path(b)}' AS o")
        for sentence in both(1).split(";")[:-1]:
            writer.execute(sentence)
        cluster.check_sound(b)
        for sentence in both(2).split(";")[:-2]:
            writer.execute(sentence)
        # from now on: who has not begun is told soon that the database is locked
        dead = [node for node in cluster.nodes if node is not leader]
        for node in dead:
            node.kill9()
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            writer.execute("COMMIT")
        try:
            writer.execute("ROLLBACK")
        except SqlError:
            pass  # SQLite has done it already
        for table in ("t", "o.t"):
            assert writer.execute(f"SELECT max(turn) FROM {table}") == [(1,)]
        dead[0].start()  # whose log is shorter: this one leads

        def again():
            try:
                for sentence in both(3).split(";")[:-1]:
                    writer.execute(sentence)
                return True
            except SqlError:
                try:
                    writer.execute("ROLLBACK")
                except SqlError:
                    pass
                return False

        until("writing goes on", again, 40, 0.2)
    dead[1].start()
    for name in (a, b):
        cluster.check_sound(name)
    seen = cluster.wait_same(a, TURNS).split()
    assert seen == cluster.wait_same(b, TURNS).split()
    assert seen in (["1", "3"], ["1", "2", "3"])
    assert not leftovers(leader)


# --- applications that die -----------------------------------------------------------------------

SCRIPT = "BEGIN; INSERT INTO t VALUES({turn}, 1); INSERT INTO o.t VALUES({turn}, 1); COMMIT;"
SPILLING = """
PRAGMA main.cache_size=2; PRAGMA o.cache_size=2; BEGIN;
INSERT INTO t SELECT {turn}, randomblob(700) FROM (VALUES(1),(2),(3),(4),(5),(6),(7),(8),(9));
INSERT INTO o.t SELECT {turn}, randomblob(700) FROM (VALUES(1),(2),(3),(4),(5),(6),(7),(8),(9));
COMMIT;
"""


def moments(number, soak):
    """After a call it is as before the next one, but for what is done to other files, which others find."""
    return ("before", "after") if number == 1 or soak else ("after",)


@pytest.mark.soak(
    unless=[
        "unlink_mj-small",
        "write_mj-small",
        "write_journal-small",
        "write_db-spill",
        "sync_db-small",
        "unlink_journal-small",
        "truncate-small",
        "persist_unlink_mj-spill",
    ]
)
@pytest.mark.limit(240)
@pytest.mark.parametrize("script", [SCRIPT, SPILLING], ids=["small", "spill"])
@pytest.mark.parametrize(
    "point",
    [
        pytest.param(("DELETE", "unlink", "-mj*"), id="unlink_mj"),
        pytest.param(("DELETE", "pwrite", "-mj*"), id="write_mj"),
        pytest.param(("DELETE", "pwrite", "-journal"), id="write_journal"),
        pytest.param(("DELETE", "pwrite", ".db"), id="write_db"),
        pytest.param(("DELETE", "fdatasync", ".db"), id="sync_db"),
        pytest.param(("DELETE", "unlink", "-journal"), id="unlink_journal"),
        pytest.param(("TRUNCATE", "ftruncate", "-journal"), id="truncate"),
        pytest.param(("PERSIST", "ftruncate", "-journal"), id="persist_truncate"),
        pytest.param(("PERSIST", "unlink", "-mj*"), id="persist_unlink_mj"),
    ],
)
def test_killed_application_committed_both_or_none(shared_cluster, workspace, db, kill_at, point, script, soak):
    journal, call, suffix = point
    cluster, leader = shared_cluster, shared_cluster.leader()
    a, b, prepare = make(leader, db, journal)
    count_file = workspace.base / "count"
    turn = 0

    def killed(when, number):
        nonlocal turn
        turn += 1
        text = prepare + script.format(turn=turn)
        return run_killed(leader, a, text, kill_at, call, suffix, when, number, count_file)

    # those with an old snapshot, or none, of what the dead one left
    with Connection(leader, a, busy_ms=10000) as old:
        old.execute(f"ATTACH '{leader.path(b)}' AS o")
        assert not killed("after", 0)
        total = int(count_file.read_text())
        assert total > 0, "the library saw no such call"
        expected = {1}
        for number in kill_points(total, soak):
            for when in moments(number, soak):
                died = killed(when, number)
                where = f"killed {when} call {number} of {total}" if died else "not killed"
                # the second first: each finds its own journal
                seen_b, seen_a = turns(leader, b), turns(leader, a)
                assert seen_a == seen_b, f"{where}: {seen_a} and {seen_b}"
                assert set(seen_a) - {turn} == expected, where
                assert died or turn in seen_a
                expected = set(seen_a)
                rows = old.execute("SELECT turn FROM t UNION SELECT turn FROM o.t")
                assert {row[0] for row in rows} == expected, where
        if call != "pwrite" or suffix == ".db":  # else no journal may have named it yet
            assert not leftovers(leader, db)
        # and a writer goes on
        sql(leader, a, prepare + script.format(turn=-1), busy_ms=10000)
    for name in (a, b):
        cluster.check_sound(name)
        seen = cluster.wait_same(name, TURNS).split()
        assert {int(word) for word in seen} == expected | {-1}


@pytest.mark.parametrize("journal", ["TRUNCATE", "PERSIST"])
def test_rollback_works_after_an_application_was_killed_at_its_commit(shared_cluster, workspace, db, kill_at, journal):
    """SQLite reuses the dead one's journal, and skips a rollback if its end still names the super-journal."""
    leader = shared_cluster.leader()
    a, _, prepare = make(leader, db, journal)
    sql(leader, a, "INSERT INTO t VALUES(1, randomblob(40000))", busy_ms=10000)
    with Connection(leader, a, busy_ms=10000) as heir:
        heir.execute(f"PRAGMA journal_mode={journal}")
        script = prepare + both(2).replace("BEGIN;", "BEGIN; UPDATE t SET body=randomblob(40000);")
        assert run_killed(leader, a, script, kill_at, "unlink", "-mj*", "after", 1, workspace.base / "count")
        for statement in ("BEGIN", "INSERT INTO t VALUES(3, 1)", "ROLLBACK", "INSERT INTO t VALUES(4, 1)"):
            heir.execute(statement)
    assert turns(leader, a) == [1, 2, 4]


# --- nodes that die ------------------------------------------------------------------------------


def write_until_it_fails(node, a, b, first, acknowledged, stop):
    """Transactions over both, until the node is no more; the acknowledged ones."""
    turn = first
    try:
        with Connection(node, a, busy_ms=5000, timeout=30) as writer:
            writer.execute(f"ATTACH '{node.path(b)}' AS o")
            while not stop.is_set():
                try:
                    writer.execute("BEGIN IMMEDIATE")
                    size = (10, 300, 5000, 1100000)[turn % 4]
                    writer.execute("INSERT INTO t VALUES(?, randomblob(?))", turn, size)
                    writer.execute("INSERT INTO o.t VALUES(?, randomblob(?))", turn, size)
                    writer.execute("COMMIT")
                    acknowledged.append(turn)
                except SqlError:
                    if not node.running:
                        return
                    try:
                        writer.execute("ROLLBACK")
                    except SqlError:
                        pass
                    time.sleep(0.02)
                turn += 1
    except (SqlError, EOFError, OSError, Hang):
        pass  # the mount is dead


def until_or_moved(cluster, leader, what, check):
    """On a busy machine the lead may move by itself. Then nothing more comes of who writes on that node, and
    what is there by now has to do."""
    until(what, lambda: check() or cluster.leader() not in (leader, None), 60, 0.05)


def check_pairs(cluster, a, b, acknowledged):
    for name in (a, b):
        cluster.check_sound(name, 60)
    seen = cluster.wait_same(a, TURNS).split()
    assert seen == cluster.wait_same(b, TURNS).split(), "in one, not in the other"
    missing = {str(turn) for turn in acknowledged} - set(seen)
    assert not missing, f"acknowledged {missing} are missing"


@pytest.mark.limit(240)
def test_leader_killed_midway_leaves_both_or_none_on_every_node(cluster, db, soak):
    a, b, _ = make(cluster.leader(), db)
    acknowledged, chance = [], chance_for(soak)
    for round in range(30 if soak else 1):
        leader = cluster.wait_follows(30)
        stop = threading.Event()
        until("databases are there", lambda: leader.database(a) and leader.database(b))
        thread = threading.Thread(
            target=write_until_it_fails, args=(leader, a, b, round * 10000, acknowledged, stop)
        )
        enough = len(acknowledged) + 5
        thread.start()
        until_or_moved(cluster, leader, "some are committed", lambda: len(acknowledged) >= enough)
        time.sleep(chance.random())
        leader.kill9()
        stop.set()
        thread.join(60)
        cluster.wait_leader(30)
        check_pairs(cluster, a, b, acknowledged)
        cluster.restart_dead()
        check_pairs(cluster, a, b, acknowledged)
    for node in cluster.nodes:
        assert not leftovers(node)


@pytest.mark.soak(unless=["three"])
@pytest.mark.limit(300)
@pytest.mark.parametrize("count", [1, 3], ids=["alone", "three"])
def test_restart_between_durable_points_finds_both_or_none(workspace, db, count, soak):
    """The log is short, so that points are taken while transactions come; other databases come and
    go meanwhile, and take part in some."""
    cluster = Cluster(workspace, count, options=("--log-size", "4M", "--commit-timeout", "3"))
    cluster.start()
    a, b, _ = make(cluster.wait_leader(), db)
    acknowledged, chance = [], chance_for(soak)

    def come_and_go(node, stop):
        third = db[:-3] + "_c.db"
        while not stop.is_set():
            try:
                prepare = f"ATTACH '{node.path(b)}' AS o; CREATE TABLE IF NOT EXISTS u(x);"
                change = "UPDATE o.t SET body=randomblob(100) WHERE rowid<20"
                script = prepare + 20 * f"BEGIN; INSERT INTO u VALUES(1); {change}; COMMIT;"
                sql(node, third, script, busy_ms=4000, timeout=30)
                node.path(third).unlink()
            except (SqlError, OSError, AssertionError):
                time.sleep(0.05)

    for round in range(12) if soak else [1]:
        leader = cluster.wait_follows(30)
        stop = threading.Event()
        until("databases are there", lambda: leader.database(a) and leader.database(b))
        threads = [
            threading.Thread(
                target=write_until_it_fails, args=(leader, a, b, round * 10000, acknowledged, stop)
            ),
            threading.Thread(target=come_and_go, args=(leader, stop)),
        ]
        enough = len(acknowledged) + 10
        first = leader.status()["log"]["first_index"]
        for thread in threads:
            thread.start()
        until_or_moved(
            cluster,
            leader,
            "some are committed, and a durable point was taken",
            lambda: len(acknowledged) >= enough and leader.status()["log"]["first_index"] > first,
        )
        time.sleep(chance.random())
        if round % 2:
            for node in cluster.nodes:
                if node is not leader:
                    node.kill9()
        leader.kill9()
        stop.set()
        for thread in threads:
            thread.join(60)
        for node in cluster.nodes:
            if not node.running:
                node.launch()
        for node in cluster.nodes:
            node.wait_mounted(30)
        cluster.wait_follows(30)
        check_pairs(cluster, a, b, acknowledged)


def test_log_command_shows_what_a_group_does_to_each(node, db):
    a, b, prepare = make(node, db)
    sql(node, a, prepare + both(1))
    versions = [node.database(name)["version"] for name in (a, b)]
    node.kill9()
    found = objects(log(node, "--json"))
    groups = [entry for entry in found["entry"] if entry["type"] == "group"]
    assert len(groups) == 1
    assert groups[0]["effect"] is True
    members = groups[0]["members"]
    assert [member["database"] for member in members] == [a, b]
    assert [member["version"] for member in members] == versions
    assert all(member["mode"] == "rollback" for member in members)
    assert {item["name"]: item["version"] for item in found["database"]} == {
        a: versions[0],
        b: versions[1],
    }
    text = log(node).out
    line = next(line for line in text.splitlines() if " group " in line)
    assert a in line and b in line, line
    node.start()
    assert turns(node, b) == [1]


# --- one of the databases is elsewhere ------------------------------------------------------------


@pytest.fixture
def local(workspace):
    """A database on the local disk."""
    return workspace.base / "local.db"


def local_script(node, b, turn):
    return f"ATTACH '{node.path(b)}' AS o;" + both(turn)


def local_turns(local):
    return [int(line) for line in sql_file(local, TURNS, busy_ms=5000).splitlines()]


class Beside:
    """In place of a node, for connections to a file of the local disk."""

    def __init__(self, workspace, file):
        self.workspace = workspace
        self.path = lambda _: file


@pytest.mark.soak(unless=["TRUNCATE"])
@pytest.mark.parametrize("journal", JOURNALS)
def test_refused_commit_of_one_elsewhere_is_undone(
    workspace, local, db, journal
):
    """The main database is local: SQLite heeds no error after its super-journal is gone."""
    cluster = Cluster(workspace, options=READS_ALONE).start()
    leader = cluster.leader()
    _, b = pair(db)
    modes = f"PRAGMA journal_mode={journal}; PRAGMA o.journal_mode={journal};"
    sql(leader, b, "CREATE TABLE t(turn, body)")
    sql_file(local, "CREATE TABLE t(turn, body)")
    script = f"ATTACH '{leader.path(b)}' AS o;" + modes
    sql_file(local, script + both(1))
    assert local_turns(local) == turns(leader, b) == [1]
    cluster.check_sound(b)
    dead = [node for node in cluster.nodes if node is not leader]
    with Connection(Beside(workspace, local), "", busy_ms=10000, timeout=30) as writer:
        for sentence in (script + both(2)).split(";")[:-2]:
            writer.execute(sentence)
        # from now on: who has not begun is told soon that the database is locked
        for node in dead:
            node.kill9()
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            writer.execute("COMMIT")
    assert local_turns(local) == turns(leader, b) == [1]
    dead[0].start()  # whose log is shorter: this one leads

    def again():
        try:
            sql_file(local, script + both(3), busy_ms=5000)
            return True
        except SqlError:
            return False

    until("writing goes on", again, 30, 0.2)
    dead[1].start()
    assert local_turns(local) == [1, 3]
    seen = cluster.wait_same(b, TURNS).split()
    # the outcome of the second was unknown: what is left alone of it is in this one
    assert seen in (["1", "3"], ["1", "2", "3"])
    cluster.check_sound(b)


@pytest.mark.soak(unless=["unlink_mj-local", "write_db-mounted", "sync_db-local", "unlink_journal-mounted"])
@pytest.mark.limit(240)
@pytest.mark.parametrize("main", ["local", "mounted"])
@pytest.mark.parametrize(
    "point",
    [
        pytest.param(("unlink", "-mj*"), id="unlink_mj"),
        pytest.param(("pwrite", ".db"), id="write_db"),
        pytest.param(("fdatasync", ".db"), id="sync_db"),
        pytest.param(("pwrite", "-journal"), id="write_journal"),
        pytest.param(("unlink", "-journal"), id="unlink_journal"),
    ],
)
def test_killed_application_with_one_elsewhere(
    shared_cluster, workspace, local, db, kill_at, point, main, soak
):
    call, suffix = point
    cluster, leader = shared_cluster, shared_cluster.leader()
    _, b = pair(db)
    count_file = workspace.base / "count"
    sql(leader, b, "CREATE TABLE t(turn, body)")
    sql_file(local, "CREATE TABLE t(turn, body)")

    class Main:  # where the application begins
        @staticmethod
        def path(_):
            return local if main == "local" else leader.path(b)

    other = leader.path(b) if main == "local" else local
    turn = 0

    def killed(when, number):
        nonlocal turn
        turn += 1
        text = f"ATTACH '{other}' AS o;" + both(turn)
        return run_killed(Main, b, text, kill_at, call, suffix, when, number, count_file)

    assert not killed("after", 0)
    total = int(count_file.read_text())
    assert total > 0
    expected = [1]
    for number in kill_points(total, soak):
        for when in moments(number, soak):
            died = killed(when, number)
            where = f"killed {when} call {number} of {total}" if died else "not killed"
            # who rolls the last journal back removes the super-journal
            first, second = (
                (turns(leader, b), local_turns(local))
                if number % 2
                else tuple(reversed((local_turns(local), turns(leader, b))))
            )
            assert first == second, f"{where}: {first} in the mount, {second} beside it"
            assert [t for t in first if t != turn] == expected, where
            assert died or turn in first
            expected = first
    if call != "pwrite" or suffix == ".db":  # else no journal may have named it yet
        assert not leftovers(leader, db)
    cluster.check_sound(b)
    assert [int(word) for word in cluster.wait_same(b, TURNS).split()] == expected
