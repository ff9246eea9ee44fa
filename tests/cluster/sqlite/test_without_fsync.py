"""SQLite without a journal and without fsync (synchronous=OFF): a transaction is committed when its
EXCLUSIVE lock is released, while the connection stays open. In the mode `single` the daemon has to trace the unlock,
or to look for it. test_commit_at_unlock.py has the mode `all`."""

import contextlib
import os
import sqlite3
import subprocess
import time

import pytest

from conditions import check_notice, provokes
from harness import PYTHON, WORKERS, Cluster, Connection, SqlError, Workspace, over_io_uring, sql, until
from modes import SINGLE, each_mode
from sight import start

NO_JOURNAL = ["MEMORY", "OFF"]
KERNELS = ["told", "not told"]
NOT_TOLD = [PYTHON, str(WORKERS / "refuse.py"), "perf_event_open"]

# Pairs of rows, far apart, that are the same at the end of each transaction.
PAIRS = """
CREATE TABLE pairs(i INTEGER PRIMARY KEY, number, x);
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 40)
INSERT INTO pairs SELECT i, 0, hex(zeroblob(1500)) FROM n;
"""
UNEQUAL = "SELECT count(DISTINCT number) - 1, max(number) FROM pairs"

# Writes them in some transactions, or until it is told to stop, with a cache of a few pages, so that each is
# written in pieces.
WRITER = """if True:
    import select, sqlite3, sys
    path, journal, count, pause = sys.argv[1], sys.argv[2], int(sys.argv[3]), float(sys.argv[4])
    c = sqlite3.connect(path, isolation_level=None, timeout=30)
    for pragma in ("synchronous=OFF", f"journal_mode={journal}", "cache_size=4"):
        c.execute(f"PRAGMA {pragma}").fetchall()
    number = c.execute("SELECT max(number) FROM pairs").fetchone()[0]
    for _ in range(count):
        number += 1
        c.execute("BEGIN")
        c.execute("UPDATE pairs SET number=? WHERE i%2=0", (number,))
        c.execute("UPDATE pairs SET number=? WHERE i%2=1", (number,))
        c.execute("COMMIT")
        print(number, flush=True)
        if select.select([sys.stdin], [], [], pause)[0]:
            break
    print("done", flush=True)
    sys.stdin.read()
    """


@pytest.fixture(scope="module")
def on_kernel(request):
    """On a kernel that tells the daemons of lock calls, and on one that does not; each on one of the
    two transports."""
    told = request.param == "told"
    options = [SINGLE, *(over_io_uring() if told else ["--fuse-uring=off"])]
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=options, prefixes=None if told else [NOT_TOLD] * 3)
        cluster.told = told
        yield cluster.start()


@pytest.fixture(scope="module")
def patient_nodes():
    with Workspace() as workspace:
        yield Cluster(workspace, options=[SINGLE, "--election-timeout", "10000"]).start()


@pytest.fixture
def cluster(patient_nodes):
    """Its leader leads on while the others are paused: else who writes then is told so before he begins."""
    patient_nodes.wait_follows()
    yield patient_nodes
    for node in patient_nodes.nodes:
        node.resume()


def connect(node, db, journal, *pragmas, **more):
    c = Connection(node, db, busy_ms=10000, timeout=40, **more)
    for pragma in ("synchronous=OFF", f"journal_mode={journal}", *pragmas):
        c.execute(f"PRAGMA {pragma}")
    return c


def start_writer(node, db, journal, count, pause):
    process = subprocess.Popen(
        [PYTHON, "-Sc", WRITER, str(node.path(db)), journal, str(count), str(pause)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    node.workspace.children.append(process)
    return process


def is_told(node):
    """Has the daemon switched on that it is told of lock calls?"""
    folder = f"/proc/{node.process.pid}/fd"
    links = []
    for name in os.listdir(folder):
        try:
            links.append(os.readlink(f"{folder}/{name}"))
        except FileNotFoundError:
            pass
    return any("perf_event" in link for link in links)


@pytest.mark.parametrize("on_kernel", KERNELS, indirect=True)
def test_transactions_are_replicated_while_the_connection_stays_open(on_kernel):
    leader = on_kernel.wait_follows()
    for journal in NO_JOURNAL:
        db = f"{journal.lower()}.db"
        sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
        with connect(leader, db, journal) as c:
            for number in range(1, 4):
                c.execute("INSERT INTO t(x) VALUES(hex(randomblob(3000)))")
                for node in on_kernel.nodes:
                    until(
                        f"transaction {number} is on {node}",
                        lambda: sql(node, db, "SELECT count(*) FROM t", busy_ms=5000)
                        == str(number),
                    )
            until("it is committed", lambda: not leader.database(db)["uncommitted"])
            c.kill9()
        assert on_kernel.wait_same(db, "SELECT count(*) FROM t") == "3"
        on_kernel.check_sound(db)
    told = "does not report file locks" not in leader.log_text()
    assert told == on_kernel.told


@pytest.mark.soak(unless=["told-OFF"])
@pytest.mark.parametrize("journal", NO_JOURNAL)
@pytest.mark.parametrize("on_kernel", KERNELS, indirect=True)
def test_what_was_replicated_outlives_application_and_leader(on_kernel, db, journal):
    leader = on_kernel.wait_follows()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
    c = connect(leader, db, journal)
    for _ in range(20):
        c.execute("INSERT INTO t(x) VALUES(hex(randomblob(3000)))")
    until("it is committed", lambda: not leader.database(db)["uncommitted"])
    c.kill9()
    leader.kill9()
    on_kernel.wait_leader(30, other_than=leader)
    # both may lack the last for a moment
    until("all is there", lambda: on_kernel.wait_same(db, "SELECT count(*) FROM t") == "20")
    leader.start()
    on_kernel.check_sound(db)
    assert on_kernel.wait_same(db, "SELECT count(*) FROM t") == "20"


@each_mode
@pytest.mark.parametrize("journal", NO_JOURNAL)
def test_process_killed_in_its_next_transaction_loses_only_that(shared_cluster, db, journal, mount_mode):
    """However soon that follows: what the overlay holds then is two transactions, or would be."""
    leader = shared_cluster.leader()
    sql(leader, db, PAIRS)
    script = WRITER.replace(
        'print("done", flush=True)',
        'c.execute("BEGIN"); c.execute("UPDATE pairs SET number=-1"); print("done", flush=True)',
    )
    for turn in range(1, 3):
        process = subprocess.Popen(
            [PYTHON, "-Sc", script, str(leader.path(db)), journal, "3", "0"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        leader.workspace.children.append(process)
        lines = [process.stdout.readline().strip() for _ in range(4)]
        assert lines[-1] == "done", lines
        process.kill()
        process.wait()
        assert sql(leader, db, UNEQUAL, busy_ms=5000) == f"0|{3 * turn}"
    shared_cluster.check_sound(db)
    assert shared_cluster.wait_same(db, UNEQUAL) == "0|6"


def test_reader_does_not_keep_what_was_lost_with_a_process(workspace, db):
    """What it had ended and others had read goes with its next transaction where lock calls are not told yet: as long
    as the last one had synced."""
    node = start(workspace)
    sql(node, db, PAIRS)
    with Connection(node, db, busy_ms=5000) as reader:
        writer = Connection(node, db, busy_ms=5000)
        writer.execute("PRAGMA journal_mode=MEMORY")
        writer.execute("UPDATE pairs SET number = 1")
        assert reader.value("SELECT max(number) FROM pairs") == 1
        time.sleep(2)  # lock calls are told for a second after each session
        writer.execute("UPDATE pairs SET number = 2")
        writer.execute("PRAGMA synchronous=OFF")
        writer.execute("PRAGMA cache_size=4")
        writer.execute("UPDATE pairs SET number = 3 WHERE i < 20")
        assert reader.value("SELECT max(number) FROM pairs") == 3
        writer.execute("BEGIN")
        writer.execute("UPDATE pairs SET number = 4")
        writer.kill9()
        sql(node, db, "UPDATE pairs SET number = 5 WHERE i > 30", busy_ms=5000)
        numbers = "SELECT group_concat(number) FROM pairs"
        now = sql(node, db, numbers)
        try:
            assert reader.value(numbers) == now
        except SqlError as error:
            assert error.code.startswith("SQLITE_IOERR"), error


@pytest.mark.soak(unless=["told-MEMORY", "not told-OFF"])
@pytest.mark.parametrize("journal", NO_JOURNAL)
@pytest.mark.parametrize("on_kernel", KERNELS, indirect=True)
def test_every_version_of_a_busy_writer_is_whole(on_kernel, db, journal, soak):
    pause = 0 if on_kernel.told == (journal == "MEMORY") else 0.01  # each with each
    leader = on_kernel.wait_follows()
    sql(leader, db, PAIRS)
    assert on_kernel.wait_same(db, UNEQUAL) == "0|0"
    version = leader.database(db)["version"]
    enough = 1000 if soak else 10
    readers = [Connection(node, db, busy_ms=20000, timeout=60) for node in on_kernel.followers()]
    for reader in readers:  # they are there when the first transaction comes
        assert reader.execute(UNEQUAL) == [(0, 0)]
    process = start_writer(leader, db, journal, 1000000, pause)
    seen = set()
    while len(seen) < enough:
        assert process.poll() is None
        for reader in readers:
            (unequal, number), *_ = reader.execute(UNEQUAL)
            assert unequal == 0, f"a part of transaction {number} is seen"
            seen.add(number)
    process.stdin.write("\n")
    process.stdin.flush()
    *_, last = iter(process.stdout.readline, "done\n")
    count = int(last)
    until("the last is committed", lambda: not leader.database(db)["uncommitted"])
    on_kernel.wait_equal()
    assert sql(on_kernel.followers()[0], db, UNEQUAL, busy_ms=5000) == f"0|{count}"
    if on_kernel.told:  # each was committed for itself
        assert leader.database(db)["version"] == version + count
    for reader in readers:
        reader.close()
    process.communicate("")
    on_kernel.check_sound(db)


@pytest.mark.soak(unless=["told-OFF", "not told-MEMORY"])
@pytest.mark.parametrize("journal", NO_JOURNAL)
@pytest.mark.parametrize("on_kernel", KERNELS, indirect=True)
def test_transaction_written_in_pieces_is_not_split(on_kernel, db, journal):
    leader = on_kernel.wait_follows()
    sql(leader, db, PAIRS)
    version = leader.database(db)["version"]
    with connect(leader, db, journal, "cache_size=4") as c:
        for number in range(1, 3):
            c.execute("BEGIN")
            for i in range(1, 41):
                c.execute(f"UPDATE pairs SET number={number} WHERE i={i}")
                if i % 20 == 0:  # time to be looked at
                    assert leader.database(db)["uncommitted"]
                    time.sleep(0.6)
            assert leader.database(db)["version"] == version + number - 1
            c.execute("COMMIT")
            until("committed", lambda: leader.database(db)["version"] == version + number)
            assert on_kernel.wait_same(db, UNEQUAL) == f"0|{number}"
    on_kernel.check_sound(db)


@pytest.mark.soak(unless=["told-MEMORY", "not told-OFF"])
@pytest.mark.parametrize("journal", NO_JOURNAL)
@pytest.mark.parametrize("on_kernel", KERNELS, indirect=True)
@provokes("writes-uncommitted")
def test_exclusive_locking_mode_is_told_of_and_committed_by_the_close(on_kernel, db, journal):
    leader = on_kernel.wait_follows()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
    version = leader.database(db)["version"]

    def lines():
        text = leader.stderr_path.read_text().splitlines()
        return [line for line in text if "keeps its lock" in line and f"database={db}" in line]

    with connect(leader, db, journal, "locking_mode=EXCLUSIVE") as c:
        for _ in range(10):
            c.execute("INSERT INTO t(x) VALUES(1)")
        assert leader.database(db)["uncommitted"]
        until("a line", lines, timeout=30)
        c.execute("INSERT INTO t(x) VALUES(1)")
        time.sleep(1)
        assert leader.database(db)["version"] == version
        assert len(lines()) == 1
        status = leader.text_status()
        assert [line for line in status.splitlines() if db in line and "UNCOMMITTED" in line]
        check_notice(leader, "writes-uncommitted")
    on_kernel.check_sound(db)
    assert on_kernel.wait_same(db, "SELECT count(*) FROM t") == "11"
    assert not leader.database(db)["uncommitted"]


@each_mode
def test_leaving_the_exclusive_locking_mode_commits(shared_cluster, db, mount_mode):
    leader = shared_cluster.leader()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
    with connect(leader, db, "MEMORY", "locking_mode=EXCLUSIVE") as c:
        c.execute("INSERT INTO t(x) VALUES(1)")
        c.execute("PRAGMA locking_mode=NORMAL")
        c.value("SELECT count(*) FROM t")  # releases it
        until("it is committed", lambda: not leader.database(db)["uncommitted"])
        assert shared_cluster.wait_same(db, "SELECT count(*) FROM t") == "1"


@pytest.mark.soak(unless=["told-OFF", "not told-MEMORY"])
@pytest.mark.parametrize("journal", NO_JOURNAL)
@pytest.mark.parametrize("on_kernel", KERNELS, indirect=True)
def test_processes_take_turns(on_kernel, db, journal):
    leader = on_kernel.wait_follows()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
    journals = [journal, journal, "DELETE", "TRUNCATE", "PERSIST"]
    writers = [connect(leader, db, mode) for mode in journals]
    for turn in range(4):
        for c in writers:
            c.execute("INSERT INTO t(x) VALUES(hex(randomblob(2000)))")
    until("it is committed", lambda: not leader.database(db)["uncommitted"])
    on_kernel.wait_equal()
    assert on_kernel.wait_same(db, "SELECT count(*) FROM t") == "20"
    for c in writers:
        c.kill9()
    on_kernel.check_sound(db)


@pytest.mark.parametrize("other", ["DELETE", pytest.param("TRUNCATE", marks=pytest.mark.soak), "PERSIST"])
def test_rollback_of_another_process_meets_a_commit_on_its_way(cluster, db, other):
    """Its journal goes while the session before it waits for a majority."""
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 1);")
    cluster.wait_equal()
    a, b = connect(leader, db, "MEMORY"), connect(leader, db, other)
    assert b.value("SELECT count(*) FROM t") == 1
    if other == "PERSIST":
        b.execute("INSERT INTO t VALUES(2, 2)")
    cluster.wait_equal()
    before = b.value("SELECT count(*) FROM t")
    followers = cluster.followers()
    for node in followers:
        node.pause()
    a.execute("INSERT INTO t(x) VALUES('a')")
    b.execute("BEGIN IMMEDIATE")
    b.execute("INSERT INTO t(x) VALUES('b')")
    b.execute("ROLLBACK")
    assert leader.database(db)["uncommitted"]
    for node in followers:
        node.resume()
    until("it is committed", lambda: not leader.database(db)["uncommitted"])
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == str(before + 1)
    b.execute("INSERT INTO t(x) VALUES('b')")
    cluster.check_sound(db)
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == str(before + 2)


@pytest.mark.parametrize("journal", NO_JOURNAL)
def test_process_killed_while_its_commit_is_on_its_way_loses_nothing(cluster, db, journal):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
    cluster.wait_equal()
    c = connect(leader, db, journal)
    followers = cluster.followers()
    for node in followers:
        node.pause()
    c.execute("INSERT INTO t VALUES(1, hex(randomblob(3000)))")
    assert leader.database(db)["uncommitted"]
    c.process.kill()  # its end waits for the commit
    time.sleep(0.3)
    assert leader.database(db)["uncommitted"]
    for node in followers:
        node.resume()
    c.process.wait(30)
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == "1"
    cluster.check_sound(db)


@pytest.mark.soak(unless=["MEMORY"])
@pytest.mark.parametrize("journal", NO_JOURNAL)
def test_commit_that_fails_later_is_told_by_the_log(workspace, db, journal):
    """SQLite has reported success: all who have the database open lose it. The leader does not know yet that it has
    no majority, and shows what it has afterwards."""
    options = [SINGLE, "--reads=fresh", "--commit-timeout", "1", "--election-timeout", "5000"]
    cluster = Cluster(workspace, options=options).start()
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'before');")
    cluster.wait_equal()
    c = connect(leader, db, journal)
    dead = [node for node in cluster.nodes if node is not leader]
    for node in dead:
        node.kill9()
    c.execute("INSERT INTO t VALUES(2, 'alone')")
    until("a line", lambda: "lost: writes without a journal" in leader.log_text())
    with pytest.raises(SqlError, match="IOERR|CANTOPEN"):
        c.execute("INSERT INTO t VALUES(3, 'behind')")
    c.kill9()
    assert sql(leader, db, "SELECT group_concat(i) FROM t; PRAGMA integrity_check", busy_ms=5000) == "1\nok"
    for node in dead:
        node.start()
    cluster.wait_leader(30)
    cluster.check_sound(db)
    # its outcome was unknown: all or nothing
    assert cluster.wait_same(db, "SELECT group_concat(i) FROM t") in ("1", "1,2")


def test_commit_that_awaits_the_close_and_is_lost_with_the_lead_is_told_by_the_log(workspace, db):
    cluster = Cluster(workspace, options=[SINGLE]).start()
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(i); INSERT INTO t VALUES(1);")
    cluster.wait_equal()
    with contextlib.closing(sqlite3.connect(f"file:{leader.path(db)}?nolock=1", uri=True)) as c:
        c.executescript("PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF; INSERT INTO t VALUES(2);")
        leader.pause()
        cluster.wait_leader(30, other_than=leader)
        leader.resume()
        until("a line", lambda: "lost: writes without a journal" in leader.log_text())
    assert cluster.wait_same(db, "SELECT group_concat(i) FROM t") == "1"


@pytest.mark.leader_only
def test_lock_calls_are_told_only_while_somebody_writes_so(shared_cluster, db):
    leader = shared_cluster.leader()
    sql(leader, db, "CREATE TABLE t(i INTEGER PRIMARY KEY, x);")
    with Connection(leader, db, busy_ms=5000) as c:
        c.execute("PRAGMA journal_mode=MEMORY")
        c.execute("INSERT INTO t(x) VALUES('the first is watched, as it may be without fsync')")
        until("off", lambda: not is_told(leader))
        told, slowest = 0, 0
        for _ in range(50):
            begun = time.monotonic()
            c.execute("INSERT INTO t(x) VALUES('with fsync')")
            told += is_told(leader)
            slowest = max(slowest, time.monotonic() - begun)
        # On a busy machine one may last so long that it is watched, and for a second more all are.
        assert told < 25 or slowest > 0.1, (told, slowest)
        c.execute("PRAGMA synchronous=OFF")
        c.execute("PRAGMA cache_size=4")
        c.execute("BEGIN")
        for _ in range(20):
            c.execute("INSERT INTO t(x) VALUES(hex(randomblob(3000)))")
        until("on", lambda: is_told(leader))
        c.execute("COMMIT")
        until("it is committed", lambda: not leader.database(db)["uncommitted"])
        until("off", lambda: not is_told(leader))
    shared_cluster.check_sound(db)
