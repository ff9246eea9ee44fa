"""The connections of one process share a read mark, so all but the first begin to read without a system call."""

import select
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from freshness import fresh_nodes, reads
from harness import PATIENCE, PYTHON, Cluster, Network, Workspace, end_process, read_proc, run, sql, until

VALUE = "SELECT n FROM t"
POOL = """if True:
    import os, sqlite3, sys
    from concurrent.futures import ThreadPoolExecutor

    def answer(connection, statement):
        try:
            result = connection.execute(statement).fetchall()
        except sqlite3.Error as error:
            result = error
        os.write(1, f"{result}\\n".encode())

    def connect():
        return sqlite3.connect(sys.argv[1], timeout=0, isolation_level=None, check_same_thread=False)

    pool = {name: (ThreadPoolExecutor(1), connect()) for name in "AB"}
    for line in sys.stdin:
        thread, connection = pool[line[0]]
        thread.submit(answer, connection, line[1:])"""

ASK_FOR_WRITE_LOCK = """if True:
    import fcntl, sys

    with open(sys.argv[1], "r+b"), open(sys.argv[1] + "-shm", "r+b") as shm:
        fcntl.lockf(shm, fcntl.LOCK_SH, 1, 128)
        try:
            fcntl.lockf(shm, getattr(fcntl, sys.argv[2]) | fcntl.LOCK_NB, 1, 120)
        except BlockingIOError:
            print("refused", end="")"""


class Pool:
    """The connections A and B in one child. Each has a thread, and no busy timeout."""

    def __init__(self, node, db):
        pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
        self.process = subprocess.Popen([PYTHON, "-c", POOL, node.path(db)], bufsize=0, **pipes)
        node.workspace.children.append(self.process)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        end_process(self.process)

    def send(self, name, statement):
        self.process.stdin.write(f"{name}{statement}\n".encode())

    def has_answer(self, seconds=0):
        return bool(select.select([self.process.stdout], [], [], seconds)[0])

    def receive(self):
        assert self.has_answer(2 * PATIENCE), "no answer"
        return self.process.stdout.readline().decode().strip()

    def __call__(self, name, statement):
        self.send(name, statement)
        return self.receive()

    def begin_waiting(self, name, statement):
        def waits():
            tasks = Path(f"/proc/{self.process.pid}/task").iterdir()
            places = [str(read_proc(int(task.name), "wchan")) for task in tasks]
            return any("nanosleep" in place or "request_wait_answer" in place for place in places)

        self.send(name, statement)
        until("it waits or answers", lambda: self.has_answer() or waits())
        assert not self.has_answer(), self.receive()


@pytest.fixture(scope="module", params=["default", "cached"])
def shared(request):
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = ["--election-timeout=2000", "--commit-timeout=8"]
        if request.param == "cached":
            options += ["--passthrough=off", "--fuse-uring=off"]
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster.start()


@pytest.fixture
def cluster(shared, db):
    """The first node leads, and has made the database."""
    shared.wait_voters()
    shared.have_lead(shared.nodes[0])
    fresh_nodes(shared)
    sql(shared.nodes[0], db, "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 0 AS n", busy_ms=20000)
    return shared


@contextmanager
def last_cut_off(cluster):
    cluster.network.cut(2)
    try:
        yield
    finally:
        cluster.network.heal(2)


def count_to(node, db, last):
    sql(node, db, "".join(f"UPDATE t SET n = {n};" for n in range(1, last + 1)), busy_ms=20000)


@pytest.mark.parametrize("has_delegation", [False, True])
def test_second_reader_waits_until_its_node_has_every_commit(cluster, db, has_delegation):
    """Without the delegation, the daemon has to keep its fence closed while it veils the wal-index."""
    leader, _, there = cluster.nodes
    with Pool(there, db) as pool:
        if has_delegation:
            sql(there, db, "CREATE TABLE other(n)", busy_ms=20000)
        else:
            assert pool("A", VALUE) == "[(0,)]"
            sql(leader, db, "CREATE TABLE other(n)", busy_ms=20000)
        assert pool("A", "BEGIN") == "[]"
        assert pool("A", VALUE) == pool("B", VALUE) == "[(0,)]"
        with last_cut_off(cluster):
            count_to(leader, db, 20)
            assert pool("A", VALUE) == "[(0,)]"
            pool.begin_waiting("B", VALUE)
        assert pool.receive() == "[(20,)]"
        assert pool("A", VALUE) == "[(0,)]"
        assert pool("A", "COMMIT") == "[]"
        sql(there, db, "UPDATE t SET n = n + 1", busy_ms=20000)
        assert (pool("A", VALUE), sql(leader, db, VALUE, busy_ms=20000)) == ("[(21,)]", "21")


@pytest.mark.parametrize("shared", ["default"], indirect=True)
def test_second_reader_fails_like_any_other_while_its_node_is_cut_off(cluster, db):
    leader, _, there = cluster.nodes
    with Pool(there, db) as pool:
        assert pool("A", "BEGIN") == "[]"
        assert pool("A", VALUE) == pool("B", VALUE) == "[(0,)]"
        with last_cut_off(cluster):
            count_to(leader, db, 1)
            assert pool("B", VALUE) == "locking protocol"
        fresh_nodes(cluster)
        assert (pool("A", VALUE), pool("B", VALUE)) == ("[(0,)]", "[(1,)]")


def test_reader_waits_for_a_writer_of_its_process_that_has_lost_the_delegation(cluster, db):
    """The writer's lock keeps the commit out, although the node is fresh again."""
    leader, _, there = cluster.nodes
    with Pool(there, db) as pool:
        assert pool("A", "PRAGMA busy_timeout=20000") == "[(20000,)]"
        assert pool("A", "BEGIN IMMEDIATE") == "[]"
        assert pool("B", VALUE) == "[(0,)]"
        with last_cut_off(cluster):
            count_to(leader, db, 1)
        until("the node is fresh", lambda: reads(there)["fresh"])
        pool.begin_waiting("B", VALUE)
        pool.send("A", "ROLLBACK")
        assert {pool.receive(), pool.receive()} == {"[]", "[(1,)]"}


@pytest.mark.parametrize("shared", ["default"], indirect=True)
@pytest.mark.parametrize("kind", ["LOCK_SH", "LOCK_EX"])
def test_reader_that_has_seen_the_veil_gets_no_write_lock_after_it(cluster, db, kind):
    """With a shared one, a read-only user would fail with SQLITE_READONLY_RECOVERY. An exclusive one would give a lone
    writer SQLITE_BUSY."""
    leader, _, there = cluster.nodes
    with Pool(there, db) as pool:
        assert pool("A", "BEGIN") == "[]"
        assert pool("A", VALUE) == pool("B", VALUE) == "[(0,)]"
        with last_cut_off(cluster):
            count_to(leader, db, 1)
            pool.begin_waiting("B", VALUE)
        assert pool.receive() == "[(1,)]"
        count_to(there, db, 2)  # opens the fence
        assert run([PYTHON, "-c", ASK_FOR_WRITE_LOCK, there.path(db), kind]).out == "refused"


def test_changes_of_leader_fail_no_reader(cluster, db):
    """A leader that steps down is stale for a moment."""
    first, second, _ = cluster.nodes
    with Pool(first, db) as pool:
        assert pool("A", "BEGIN") == "[]"
        assert pool("A", VALUE) == "[(0,)]"
        for successor in second, first, second:
            with ThreadPoolExecutor(1) as thread:
                transfer = thread.submit(cluster.have_lead, successor)
                while not transfer.done():
                    assert pool("B", VALUE) == "[(0,)]"
                transfer.result()
        assert pool("A", VALUE) == pool("B", VALUE) == "[(0,)]"
