"""In the mode `all` the daemon serves fcntl locks, and SQLite on several nodes behaves as on one disk.

No daemon here may trace lock calls, and no connection has a busy timeout unless its test says so.
"""

import ast
import fcntl
import os
import random
import select
import signal
import subprocess

import pytest

import cluster_pools
from cluster_pools import JOURNALS, LONG_S
from harness import LEADER_ONLY, PATIENCE, PYTHON, WORKERS, Cluster, Connection, Node, SqlError, sql, until
from pauses import standstill

three = cluster_pools.three  # a fixture
pool = cluster_pools.pool  # a fixture


def is_locked(connection, statement):
    with pytest.raises(SqlError, match="database is locked"):
        connection.execute(statement)


# ---- SQLite ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("journal", JOURNALS)
def test_plain_begin_never_fails_without_contention(pool, journal):
    for count, c in enumerate(pool(journal) * 3, 1):
        c.execute("BEGIN")
        assert c.value("SELECT count(*) FROM t") == count
        c.execute("INSERT INTO t VALUES(1)")
        c.execute("COMMIT")


ASK_IF_ALONE = """
import fcntl, os, sqlite3, struct, sys
db = sqlite3.connect(sys.argv[1])
db.execute("SELECT count(*) FROM t").fetchall()
lock = struct.pack("hhqqi", fcntl.F_WRLCK, 0, 128, 1, 0)
print(struct.unpack("hhqqi", fcntl.fcntl(os.open(sys.argv[1] + "-shm", os.O_RDWR), fcntl.F_GETLK, lock))[0])
"""


def test_only_connection_of_a_node_does_not_see_the_daemon_on_the_wal_index(three, db):
    """SQLite 3.55 asks that before it tries to leave WAL mode, and gives up if there is another lock."""
    writer, reader = three.nodes[:2]
    command = [PYTHON, "-c", ASK_IF_ALONE, reader.path(db)]
    with Connection(writer, db, busy_ms=20000) as holder:
        for statement in "PRAGMA journal_mode=WAL", "CREATE TABLE t(x)":
            holder.execute(statement)
        assert int(subprocess.check_output(command, timeout=PATIENCE)) == fcntl.F_UNLCK
        with Connection(reader, db) as second:
            second.execute("SELECT count(*) FROM t")
            assert int(subprocess.check_output(command, timeout=PATIENCE)) == fcntl.F_RDLCK


UPDATE_IN_LOOP = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=0, isolation_level=None)
for (row,) in db.execute("SELECT rowid FROM t"):
    db.execute("UPDATE t SET x=x+1 WHERE rowid=?", (row,))
"""


@pytest.mark.parametrize("journal", JOURNALS)
def test_update_inside_a_select_loop(three, pool, db, journal):
    first = pool(journal)[0]
    first.execute("INSERT INTO t VALUES(0), (0), (0)")
    for node in reversed(three.nodes):
        subprocess.run([PYTHON, "-S", "-c", UPDATE_IN_LOOP, node.path(db)], check=True, timeout=PATIENCE)
    assert first.execute("SELECT x FROM t") == [(3,)] * 4


@pytest.mark.parametrize("journal", JOURNALS)
def test_a_writer_fails_only_while_another_is_in_its_transaction(pool, journal):
    a, b, c = pool(journal)
    for holder, other, end in (a, b, "COMMIT"), (c, a, "ROLLBACK"), (b, c, "COMMIT"):
        holder.execute("BEGIN IMMEDIATE")
        is_locked(other, "INSERT INTO t VALUES(1)")
        holder.execute("INSERT INTO t VALUES(1)")
        is_locked(other, "BEGIN IMMEDIATE")
        holder.execute(end)
        other.execute("INSERT INTO t VALUES(1)")
    assert a.value("SELECT count(*) FROM t") == 6


def test_an_outdated_snapshot_cannot_write(pool):
    a, b, _ = pool("wal")
    b.execute("BEGIN")
    b.execute("SELECT * FROM t")
    a.execute("UPDATE t SET x=1")
    is_locked(b, "UPDATE t SET x=2")
    b.execute("ROLLBACK")
    assert b.value("SELECT x FROM t") == 1


def write_often(connection):
    for _ in range(3):
        connection.execute("UPDATE t SET x=x+1")


def test_an_expected_writer_gets_the_delegation_before_its_snapshot(three, pool):
    a, b, _ = pool("wal")

    def read_brings_it():
        write_often(b)
        a.execute("UPDATE t SET x=0")
        before = three.nodes[1].status()["delegations"]["grants"]
        if (x := b.value("SELECT x FROM t")) != 0:
            pytest.fail(f"a read after the commit finds {x}")  # until() would repeat after an assertion
        return three.nodes[1].status()["delegations"]["grants"] > before

    until("a handover ends before the read gives up", read_brings_it)


@pytest.mark.parametrize("node", [0, 1], ids=["same node", "other node"])
def test_an_expected_writer_that_only_reads_blocks_nobody_and_is_forgotten(three, pool, db, node):
    others = pool("wal")
    a = others[0]
    with Connection(three.nodes[node], db) as b:
        write_often(b)
        b.execute("BEGIN")
        assert b.value("SELECT x FROM t") == 3
        write_often(a)
        b.execute("COMMIT")
        write_often(b)
        a.execute("BEGIN IMMEDIATE")
        assert b.value("SELECT x FROM t") == b.value("SELECT x FROM t") == 9
        a.execute("COMMIT")
        # b's first read has asked for the delegation. A commit on its node uses that grant, which could come late.
        others[node].execute("UPDATE t SET x=x+1")
        write_often(a)
        before = three.nodes[node].status()["delegations"]["grants"]
        assert b.value("SELECT x FROM t") == 13
        assert three.nodes[node].status()["delegations"]["grants"] == before


def test_a_reader_that_would_write_does_not_deadlock_with_a_writer(pool):
    a, b, _ = pool("delete")
    b.execute("BEGIN")
    b.execute("SELECT * FROM t")
    a.execute("BEGIN")
    a.execute("UPDATE t SET x=1")
    a.execute("PRAGMA busy_timeout=600000")
    a.send("COMMIT")
    is_locked(b, "UPDATE t SET x=2")
    b.execute("ROLLBACK")
    a.receive()
    b.execute("UPDATE t SET x=x+2")
    assert a.value("SELECT x FROM t") == 3


def test_checkpoints_run_on_any_node(three, pool, db):
    connections = pool("wal")
    for i, mode in enumerate(["FULL", "RESTART", "TRUNCATE"]):
        connections[i - 1].execute("INSERT INTO t VALUES(1)")
        busy, frames, copied = connections[i].execute(f"PRAGMA wal_checkpoint({mode})")[0]
        assert (busy, frames) == (0, copied)
    assert os.path.getsize(three.nodes[2].path(db + "-wal")) == 0


def test_the_journal_mode_changes_as_on_one_disk(three, pool, db):
    a, b, c = pool("delete")
    a.execute("INSERT INTO t VALUES(1)")
    assert b.value("PRAGMA journal_mode=WAL") == "wal"
    c.execute("INSERT INTO t VALUES(1)")
    assert a.value("SELECT count(*) FROM t") == b.value("SELECT count(*) FROM t") == 3
    for connection in b, c:  # the last holds the delegation
        is_locked(connection, "PRAGMA journal_mode=DELETE")
    a.close()
    c.close()
    assert b.value("PRAGMA journal_mode=DELETE") == "delete"
    assert three.wait_same(db, "PRAGMA journal_mode; SELECT count(*) FROM t").split() == ["delete", "3"]


def test_a_readers_close_leaves_the_delegation_alone(three, pool, db):
    a, b, _ = pool("wal")
    a.execute("INSERT INTO t VALUES(1)")
    before = three.nodes[1].status()["delegations"]["grants"]
    b.close()
    assert sql(three.nodes[1], db, "SELECT count(*) FROM t") == "2"
    assert three.nodes[1].status()["delegations"]["grants"] == before


WITHOUT_A_PAUSE = """
import select, sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=600, isolation_level=None)
count = 0
while not select.select([sys.stdin], [], [], 0)[0]:
    db.execute("BEGIN IMMEDIATE")
    db.execute("UPDATE t SET x=x+1")
    db.execute("COMMIT")
    count += 1
    if count == 15:
        print("enough", flush=True)
print(count)
"""


@pytest.mark.parametrize("journal", JOURNALS)
def test_no_writer_starves(three, pool, db, journal):
    first = pool(journal)[0]
    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    writers = [subprocess.Popen([PYTHON, "-S", "-c", WITHOUT_A_PAUSE, node.path(db)], **pipes) for node in three.nodes]
    three.workspace.children += writers
    assert [writer.stdout.readline() for writer in writers] == ["enough\n"] * 3
    assert sum(int(writer.communicate("", PATIENCE)[0]) for writer in writers) == first.value("SELECT x FROM t")


def test_a_transaction_without_journal_and_fsync_ends_with_its_lock(three, pool, db):
    a, b, _ = pool("delete")
    for pragma in "synchronous=OFF", "journal_mode=OFF", "cache_size=4":
        b.execute(f"PRAGMA {pragma}")
    for count in range(2, 6):
        b.execute("INSERT INTO t VALUES(1)")
    b.execute("BEGIN")
    b.execute("INSERT INTO t VALUES(zeroblob(200000))")  # spills into the file
    b.kill9()
    until("all but the last are committed", lambda: a.value("SELECT count(*) FROM t") == count)
    a.execute("PRAGMA synchronous=OFF")
    a.execute("PRAGMA journal_mode=MEMORY")
    a.execute("INSERT INTO t VALUES(1)")
    assert three.wait_same(db, "SELECT count(*) FROM t") == str(count + 1)
    three.check_sound(db)


def test_a_waiting_writer_can_be_killed_and_outlasts_the_holder(workspace, db):
    cluster = Cluster(workspace, options=["--commit-timeout", str(LONG_S)]).start()
    holder, other = cluster.followers()
    sql(holder, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x);")
    a, b, c = Connection(holder, db), Connection(other, db), Connection(other, db)
    assert b.value("SELECT count(*) FROM t") == c.value("SELECT count(*) FROM t") == 0
    a.execute("INSERT INTO t VALUES(1)")
    holder.pause()
    b.send("INSERT INTO t VALUES(2)")
    until("it waits", lambda: is_in_fcntl(b.process) or select.select([b.process.stdout], [], [], 0)[0])
    b.kill9()
    c.send("INSERT INTO t VALUES(3)")
    holder.kill9()
    c.receive()
    assert c.execute("SELECT x FROM t WHERE x!=2") == [(1,), (3,)]
    c.close()
    other.stop()


def test_without_a_majority_a_writer_fails_and_a_fresh_reader_goes_on(workspace, db):
    options = ["--reads=fresh", "--commit-timeout", str(LONG_S), "--election-timeout", "1500"]
    cluster = Cluster(workspace, 2, options).start()
    leader, (follower,) = cluster.wait_follows(), cluster.followers()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x);")
    with Connection(leader, db, busy_ms=60000) as a, Connection(follower, db) as b:
        assert a.value("SELECT count(*) FROM t") == b.value("SELECT count(*) FROM t") == 0
        a.execute("BEGIN IMMEDIATE")
        leader.kill9()
        is_locked(b, "INSERT INTO t VALUES(1)")
        assert b.value("SELECT count(*) FROM t") == 0
        b.execute("PRAGMA busy_timeout=600000")
        b.send("INSERT INTO t VALUES(1)")
        until("status has the reason", lambda: "to write: there is no leader" in follower.text_status())
        b.kill9()


def test_retries_do_not_wait_again_on_a_removed_database(workspace, db):
    """It has no write fence, and so no lock between the retries. A commit timeout for each would outlast the test."""
    cluster = Cluster(workspace, 2, ["--commit-timeout", "3"]).start()
    leader, (follower,) = cluster.wait_follows(), cluster.followers()
    sql(leader, db, "CREATE TABLE t(x)")
    cluster.wait_equal()
    with Connection(leader, db, busy_ms=60000) as holder, Connection(follower, db, busy_ms=2000) as writer:
        assert writer.value("SELECT count(*) FROM t") == 0
        holder.execute("BEGIN IMMEDIATE")
        holder.execute("COMMIT")
        leader.path(db).unlink()
        until("it is removed", lambda: not (follower.data / db).exists())
        with standstill(follower):  # it cannot accept the delegation
            is_locked(writer, "BEGIN IMMEDIATE")


def test_writer_fails_at_once_where_only_the_leader_writes(workspace, db):
    cluster = Cluster(workspace, 3, [LEADER_ONLY, "--locks=cluster", "--commit-timeout", str(LONG_S)]).start()
    sql(cluster.wait_follows(), db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x);")
    cluster.wait_same(db, "SELECT count(*) FROM t")
    with Connection(cluster.followers()[0], db) as c:
        is_locked(c, "INSERT INTO t VALUES(1)")


# ---- the kernel's rules ---------------------------------------------------------------------------


class Locker:
    def __init__(self, workspace):
        command = [PYTHON, "-BS", WORKERS / "locker.py"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        workspace.children.append(self.process)

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)

    def receive(self):
        return ast.literal_eval(self.process.stdout.readline())

    def __call__(self, line):
        self.send(line)
        return self.receive()

    def end(self, kills=False):
        if kills:
            self.process.kill()
        self.process.communicate(timeout=PATIENCE)


def is_in_fcntl(process):
    number = {"x86_64": "72", "aarch64": "25"}[os.uname().machine]
    with open(f"/proc/{process.pid}/syscall") as text:
        return text.read().split()[0] == number


def random_call(rng):
    command = rng.choice(["SETLK"] * 4 + ["OFD_SETLK"] * 2 + ["GETLK"] * 2 + ["OFD_GETLK"])
    kind = rng.choice("RRW" if "GET" in command else "RRWUU")
    start = rng.choice([rng.randrange(24)] * 9 + [2**63 - 1 - rng.randrange(4)])
    return command, f"{kind}, {start}, {rng.choice([1, 1, 2, 3, 8, 0, -2])}"


def visible(command, answer):
    """FUSE reports no process to F_OFD_GETLK, and cannot report -1 for an OFD lock to F_GETLK."""
    return answer[:3] if isinstance(answer, tuple) and (command == "OFD_GETLK" or answer[3] < 0) else answer


@pytest.mark.parametrize("transport", [0, 1])
def test_random_lock_calls_end_as_in_a_local_directory(three, db, tmp_path, soak, transport):
    """Each process makes each call on a local file and on one of the mount."""
    seed = int(os.environ.get("SEED", random.randrange(1 << 30) if soak else transport))
    rng = random.Random(seed)
    paths = {"disk": tmp_path / "file", "mount": three.nodes[transport].path(db + ".data")}
    for path in paths.values():
        path.write_text("content")
    lockers = {Locker(three.workspace): set() for _ in range(4)}
    seen = set()
    for step in range(30000 if soak else 600):
        locker, slot, luck = rng.choice(list(lockers)), rng.randrange(3), rng.random()
        slots, command = lockers[locker], None
        if luck < 0.004:
            locker.end(kills=rng.random() < 0.5)
            lockers = {Locker(three.workspace) if old is locker else old: lockers[old] for old in lockers}
            slots.clear()
            continue
        if slot not in slots and slots and luck < 0.05:
            line = f"dup(({{0!r}}, {min(slots)}), ({{0!r}}, {slot}))"
        elif slot not in slots:
            line = f"use(({{0!r}}, {slot}), {{1!r}}, {rng.choice([os.O_RDWR] * 8 + [os.O_RDONLY, os.O_WRONLY])})"
        elif luck < 0.04:
            line = f"close(({{0!r}}, {slot}))"
        elif luck < 0.043:
            line = "spawn()"
        else:
            command, arguments = random_call(rng)
            line = f"call(({{0!r}}, {slot}), {command!r}, {arguments})"
        (slots.remove if line.startswith("close") else slots.add)(slot)
        disk, mount = (locker(line.format(place, str(path))) for place, path in paths.items())
        disk = visible(command, disk)
        if isinstance(disk, tuple) and isinstance(mount, tuple):
            mount = mount[: len(disk)]
        assert mount == disk, f"SEED={seed}, step {step}: {line}"
        seen.add(len(disk) if isinstance(disk, tuple) else disk)
    assert seen >= {None, "EAGAIN", "EBADF", 3, 4}
    for locker in lockers:
        locker.end()


@pytest.fixture(params=[pytest.param("disk", marks=pytest.mark.soak), "mount", "mount over the other transport"])
def lockers(request, three, db, tmp_path):
    """Three processes that have one file open as 0."""
    path = tmp_path / "file" if request.param == "disk" else three.nodes[request.param == "mount"].path(db + ".data")
    path.write_text("content")
    made = [Locker(three.workspace) for _ in range(3)]
    assert [locker(f"use(0, {str(path)!r})") for locker in made] == [None] * 3
    yield made
    for locker in made:
        locker.end(kills=True)


def wait_for(locker, command, start):
    locker.send(f"call(0, {command!r}, W, {start}, 1)")
    until("it waits", lambda: is_in_fcntl(locker.process))


@pytest.mark.parametrize("style", ["", "OFD_"])
def test_a_waiting_call_ends_by_a_signal_an_unlock_a_close_or_a_kill(lockers, style):
    a, b, c = lockers
    assert a(f"call(0, '{style}SETLK', W, 0, 0)") is None
    wait_for(b, style + "SETLKW", 5)
    b.process.send_signal(signal.SIGUSR1)
    assert b.receive() == "EINTR"
    wait_for(b, style + "SETLKW", 5)
    assert a(f"call(0, '{style}SETLK', U, 5, 1)") is None
    assert b.receive() is None
    wait_for(c, style + "SETLKW", 6)
    assert a("close(0)") is None
    assert c.receive() is None
    wait_for(c, style + "SETLKW", 5)
    b.end(kills=True)
    assert c.receive() is None


def test_a_waiter_that_is_killed_leaves_nothing(lockers):
    a, b, c = lockers
    assert a("call(0, 'SETLK', W, 0, 1)") is b("call(0, 'SETLK', W, 1, 1)") is None
    wait_for(b, "SETLKW", 0)
    b.end(kills=True)
    assert a("in_thread(0, 'SETLK', W, 1, 1)") is None
    assert c("call(0, 'GETLK', R, 0, 0)") == (fcntl.F_WRLCK, 0, 2, a.process.pid)


@pytest.mark.parametrize(
    "journal, suffix, calls",
    [
        ("delete", "", [("'SETLK', R, 0, 0", None)]),
        ("wal", "-shm", [("'SETLKW', W, 120, 1", None)]),
        ("wal", "-shm", [("'SETLK', R, 128, 1", None), ("'SETLK', W, 120, 1", "EAGAIN"), ("'SETLK', W, 120, 1", None)]),
    ],
    ids=["whole file", "blocking", "polling"],
)
def test_other_locks_that_meet_the_fence_bring_the_delegation(three, pool, db, journal, suffix, calls):
    """As a backup tool takes them, and an SQLite that is built with SQLITE_ENABLE_SETLK_TIMEOUT."""
    first = pool(journal)[0]
    first.execute("INSERT INTO t VALUES(1)")
    locker = Locker(three.workspace)
    for key, name in (1, db), (0, db + suffix):  # only a process that has the database open gets its -shm
        assert locker(f"use({key}, {str(three.nodes[1].path(name))!r})") is None
    for call, answer in calls:
        assert locker(f"call(0, {call})") == answer
    is_locked(first, "INSERT INTO t VALUES(2)")
    locker.end()
    first.execute("INSERT INTO t VALUES(2)")


@pytest.mark.parametrize("held", ["0, 'SETLK', W, 123, 5", "1, 'SETLK', W, 1 << 30, 1"], ids=["read marks", "PENDING"])
def test_a_writer_does_not_wait_for_a_handover_that_its_process_holds_up(three, pool, db, held):
    """Another thread has a lock, and SQLite's mutex keeps it from unlocking during the writer's call."""
    a, b, _ = pool("wal")
    a.execute("INSERT INTO t VALUES(1)")
    assert a.value("SELECT count(*) FROM t") == 2
    holder, locker = three.nodes[0], Locker(three.workspace)
    for key, name in (1, db), (0, db + "-shm"):
        assert locker(f"use({key}, {str(holder.path(name))!r})") is None
    assert locker("call(0, 'SETLK', R, 123, 1)") is locker(f"call({held})") is None
    b.send("INSERT INTO t VALUES(2)")
    until("it is recalled", lambda: holder.database(db)["delegation"]["recalled"])
    for _ in range(10):
        assert locker("call(0, 'SETLK', W, 120, 1)") in (None, "EAGAIN")
        assert locker("call(0, 'SETLK', U, 120, 1)") is None
        holder.status()
    locker.end()
    try:
        b.receive()
    except SqlError as error:  # it has met the other writer
        assert "database is locked" in error.message
        b.execute("INSERT INTO t VALUES(2)")
    assert a.value("SELECT count(*) FROM t") == 3


def test_a_daemon_that_stops_answers_a_waiting_call(workspace):
    node = Node(workspace, "n1").start()
    until("the node leads", lambda: node.status()["leads"])
    node.path("file").write_text("content")
    a, b = Locker(workspace), Locker(workspace)
    assert a(f"use(0, {str(node.path('file'))!r})") is b(f"use(0, {str(node.path('file'))!r})") is None
    assert a("call(0, 'SETLK', W, 0, 0)") is None
    wait_for(b, "SETLKW", 0)
    node.process.terminate()
    assert b.receive() in ("ENOLCK", "EIO", "ENOTCONN")
    assert node.wait_ended() == 0


def test_one_call_of_a_deadlock_fails(lockers):
    for byte, locker in enumerate(lockers):
        assert locker(f"call(0, 'SETLK', W, {byte}, 1)") is None
    for byte, locker in enumerate(lockers):
        locker.send(f"call(0, 'SETLKW', W, {(byte + 1) % 3}, 1)")
    waiting = {locker.process.stdout: locker for locker in lockers}
    for answer in "EDEADLOCK", None, None:
        (pipe,) = select.select(list(waiting), [], [], PATIENCE)[0]
        assert waiting[pipe].receive() == answer
        assert waiting.pop(pipe)("close(0)") is None
