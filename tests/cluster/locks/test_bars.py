"""In the mode `all`, SQLite's SHARED and EXCLUSIVE locks exclude each other across nodes. No fault leaves a bar.

test_lock_histories.py covers healthy nodes at random. No connection has a busy timeout unless its test says so.
"""

import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from freshness import fresh_nodes, reads
from harness import PATIENCE, PYTHON, Cluster, Connection, Network, SqlError, Workspace, sql, until
from late_moves import muted
from releases import OLDEST
from small_disks import Disk

OPTIONS = ["--election-timeout=2000", "--commit-timeout=600"]
VALUE = "SELECT n FROM t"
PATIENT = 600000


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        cluster = Cluster(workspace, options=OPTIONS, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster.start()


@pytest.fixture
def cluster(shared):
    """The first node leads."""
    shared.wait_voters()
    shared.have_lead(shared.nodes[0])
    fresh_nodes(shared)
    return shared


@pytest.fixture
def connect(cluster, db):
    """Makes the database. The function returns a connection that has read it, on the node with that index."""
    sql(cluster.nodes[0], db, "CREATE TABLE t AS SELECT 0 AS n")
    with ExitStack() as stack:

        def make(index, busy_ms=0):
            connection = stack.enter_context(Connection(cluster.nodes[index], db, busy_ms))
            assert connection.value(VALUE) == 0
            return connection

        yield make


@contextmanager
def cut_off(cluster, index):
    cluster.network.cut(index)
    try:
        yield
    finally:
        cluster.network.heal(index)


def is_locked(connection, statement):
    with pytest.raises(SqlError, match="database is locked"):
        connection.execute(statement)


def begin_reading(connection):
    connection.execute("BEGIN")
    assert connection.value(VALUE) == 0


def test_writer_that_meets_a_reader_keeps_new_readers_out_until_it_lets_go(connect):
    later, writer, reader = connect(0), connect(1), connect(2)
    begin_reading(reader)
    writer.execute("BEGIN")
    writer.execute("UPDATE t SET n = 1")
    is_locked(writer, "COMMIT")
    is_locked(later, VALUE)
    assert reader.value(VALUE) == 0
    reader.execute("COMMIT")
    is_locked(reader, VALUE)
    writer.execute("COMMIT")
    assert later.value(VALUE) == reader.value(VALUE) == 1


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_exclusive_locking_mode_keeps_other_nodes_out_once_it_has_read(cluster, db, journal):
    sql(cluster.nodes[0], db, f"PRAGMA journal_mode={journal}; CREATE TABLE t AS SELECT 0 AS n")
    with Connection(cluster.nodes[1], db, PATIENT) as owner, Connection(cluster.nodes[2], db) as writer:
        owner.execute("PRAGMA locking_mode=EXCLUSIVE")
        assert owner.value(VALUE) == 0
        is_locked(writer, "UPDATE t SET n = 1")
        owner.execute("UPDATE t SET n = 2")
        is_locked(writer, VALUE)
        owner.close()
        assert writer.value(VALUE) == 2


def test_empty_database_serves_as_a_readers_writer_lock(cluster, db):
    cluster.nodes[0].path(db).touch()
    with Connection(cluster.nodes[1], db) as reader, Connection(cluster.nodes[2], db) as writer:
        reader.execute("BEGIN")
        reader.execute("SELECT name FROM sqlite_schema")
        is_locked(writer, "BEGIN EXCLUSIVE")
        reader.execute("ROLLBACK")
        writer.execute("BEGIN EXCLUSIVE")
        is_locked(reader, "SELECT name FROM sqlite_schema")


def test_locks_hold_between_nodes_that_reach_each_other_only_through_the_leader(cluster, connect, db):
    writer = connect(1)
    writer.execute("BEGIN EXCLUSIVE")
    with muted(cluster.network, 1, 2), muted(cluster.network, 2, 1), Connection(cluster.nodes[2], db) as newcomer:
        is_locked(newcomer, VALUE)
        writer.execute("ROLLBACK")
        begin_reading(newcomer)
        is_locked(writer, "BEGIN EXCLUSIVE")
        newcomer.execute("ROLLBACK")
        writer.execute("BEGIN EXCLUSIVE")


BUSY = """
import select, sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=600, isolation_level=None)
count = 0
while not select.select([sys.stdin], [], [], 0)[0]:
    db.executescript(sys.argv[2])
    count += 1
    if count == 30:
        print("enough", flush=True)
"""


def test_neither_readers_nor_a_writer_starve(cluster, connect, db):
    scripts = ["BEGIN; SELECT n FROM t; SELECT length(randomblob(100000)); COMMIT"] * 2 + ["UPDATE t SET n = n + 1"]
    pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    programs = []
    for i in 0, 2, 1:  # the writer begins beside a reader, and the other reader beside the writer
        programs.append(subprocess.Popen([PYTHON, "-S", "-c", BUSY, cluster.nodes[i].path(db), scripts[i]], **pipes))
        cluster.workspace.children.append(programs[-1])
        assert programs[-1].stdout.readline() == "enough\n"
    for program in programs:
        program.communicate("", PATIENCE)
        assert program.returncode == 0


GUARDED = """
import contextlib, fcntl, random, sqlite3, sys, time
path, witness, rounds, rng = sys.argv[1], open(sys.argv[2]), int(sys.argv[3]), random.Random(sys.argv[4])
for _ in range(rounds):
    with contextlib.closing(sqlite3.connect(path, timeout=600, isolation_level=None)) as db:
        for writes in rng.choices([True, False], k=rng.randint(1, 2)):
            db.execute("BEGIN EXCLUSIVE" if writes else "BEGIN")
            db.execute("UPDATE t SET n = n + 1" if writes and rng.random() < 0.5 else "SELECT n FROM t").fetchall()
            fcntl.flock(witness, (fcntl.LOCK_EX if writes else fcntl.LOCK_SH) | fcntl.LOCK_NB)
            time.sleep(rng.random() / 200)
            fcntl.flock(witness, fcntl.LOCK_UN)
            db.execute("COMMIT")
"""


def test_programs_that_keep_opening_the_database_never_overlap_with_a_writer(cluster, connect, db, tmp_path, soak):
    """Inside its transaction, each takes the same kind of lock on a local file, which fails if they overlap."""
    (tmp_path / "witness").touch()
    arguments = [tmp_path / "witness", "1000" if soak else "30"]
    commands = [[PYTHON, "-S", "-c", GUARDED, node.path(db), *arguments, str(node)] for node in cluster.nodes]
    programs = [subprocess.Popen(command) for command in commands]
    cluster.workspace.children += programs
    assert [program.wait(20 * PATIENCE) for program in programs] == [0] * 3


def test_bar_ends_when_its_writer_is_cut_off(cluster, connect):
    reader, writer = connect(2, PATIENT), connect(1)
    writer.execute("BEGIN EXCLUSIVE")
    with cut_off(cluster, 1):
        assert reader.value(VALUE) == 0
        reader.execute("UPDATE t SET n = 1")
    until("it is back", lambda: all(m["connected"] for m in cluster.nodes[1].status()["members"]))
    reader.execute("UPDATE t SET n = 2")  # the deposed writer's lock keeps nobody out


def test_bar_ends_with_its_writers_daemon(cluster, connect):
    reader, writer = connect(2), connect(1)
    writer.execute("BEGIN EXCLUSIVE")
    is_locked(reader, VALUE)
    cluster.nodes[1].kill9()
    try:
        assert reader.value(VALUE) == 0
    finally:
        writer.kill9()
        cluster.nodes[1].start()


def test_bar_ends_when_its_writers_disk_hangs(workspace, db):
    """No writer elsewhere gets as far as RESERVED, so the readers have to recall the delegation."""
    cluster = Cluster(workspace)
    healthy, _, sick = cluster.nodes
    disk = Disk(sick)
    cluster.start().wait_voters()
    cluster.have_lead(healthy)
    fresh_nodes(cluster)
    sql(healthy, db, "CREATE TABLE t AS SELECT 0 AS n", busy_ms=PATIENT)
    with Connection(healthy, db, PATIENT) as other, Connection(sick, db, PATIENT) as stuck:
        assert other.value(VALUE) == 0
        stuck.execute("BEGIN EXCLUSIVE")
        subprocess.run(["fsfreeze", "--freeze", disk.point], check=True)
        try:
            other.execute("UPDATE t SET n = 1")
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", disk.point], check=True)
        assert other.value(VALUE) == 1


def test_healthy_writer_keeps_its_lock_however_long_readers_try(connect):
    reader, writer = connect(2, 3000), connect(1)  # longer than the leader's patience with a recalled holder
    writer.execute("BEGIN EXCLUSIVE")
    writer.execute("UPDATE t SET n = 1")
    is_locked(reader, VALUE)
    writer.execute("COMMIT")
    assert reader.value(VALUE) == 1


def test_exclusive_does_not_wait_for_an_election_that_cannot_happen(workspace, db):
    """SQLite holds a mutex meanwhile. The commit timeout is longer than the connection's patience."""
    cluster = Cluster(workspace, options=OPTIONS).start()
    cluster.wait_voters()
    leader, node, other = fresh_nodes(cluster)
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n", busy_ms=PATIENT)
    with Connection(leader, db, PATIENT) as reader, Connection(node, db) as writer:
        assert reader.value(VALUE) == 0
        writer.execute("BEGIN")
        writer.execute("UPDATE t SET n = 1")
        other.kill9()
        leader.kill9()
        is_locked(writer, "COMMIT")
        reader.kill9()
        writer.kill9()  # its close would look up the path


def test_reader_that_has_outlasted_its_nodes_lease_blocks_no_writer(cluster, connect):
    writer, reader = connect(1, PATIENT), connect(2)
    begin_reading(reader)
    with cut_off(cluster, 2):
        writer.execute("UPDATE t SET n = 1")
        assert not reads(cluster.nodes[2])["fresh"]
    fresh_nodes(cluster)
    writer.execute("PRAGMA busy_timeout=0")
    writer.execute("UPDATE t SET n = 2")


def test_locks_outlast_a_change_of_leader(cluster, connect):
    reader, writer = connect(0), connect(1)
    begin_reading(reader)
    cluster.have_lead(cluster.nodes[2])
    is_locked(writer, "BEGIN EXCLUSIVE")
    reader.execute("ROLLBACK")
    writer.execute("BEGIN EXCLUSIVE")
    cluster.have_lead(cluster.nodes[0])
    is_locked(reader, VALUE)


@pytest.mark.parametrize(
    "options, hold",
    [(["--mode=single", "--locks=cluster"], None), ([], OLDEST)],
    ids=["single", "beside the last release"],
)
def test_reader_on_another_node_blocks_no_writer(workspace, db, options, hold):
    leader, follower = fresh_nodes(Cluster(workspace, 2, options).start(hold=hold))
    sql(leader, db, "CREATE TABLE t AS SELECT 0 AS n")
    with Connection(follower, db, PATIENT) as reader:
        begin_reading(reader)
        sql(leader, db, "UPDATE t SET n = 1")
        reader.execute("COMMIT")
        assert reader.value(VALUE) == 1
