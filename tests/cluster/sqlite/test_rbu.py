"""SQLite's RBU extension builds an update or a vacuum in NAME-oal, and renames that to NAME-wal."""

import ctypes
import functools
import shutil
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import PATIENCE, TOP, Cluster, Connection, Node, Workspace, sql, sql_file, until

OK, BUSY, IOERR, DONE = 0, 5, 10, 101
FILL = """CREATE TABLE t(id INTEGER PRIMARY KEY, x, pad); CREATE INDEX i ON t(x);
    INSERT INTO t SELECT value, 1, zeroblob(2000) FROM generate_series(1, 200); DELETE FROM t WHERE id > 20"""
CHANGES = """CREATE TABLE data_t(id, x, pad, rbu_control);
    INSERT INTO data_t SELECT value, 2, NULL, '.x.' FROM generate_series(1, 20);
    INSERT INTO data_t SELECT value, 2, zeroblob(2000), 0 FROM generate_series(21, 300)"""
STATE = "SELECT count(*) || ' ' || sum(x) || ' ' || (SELECT * FROM pragma_freelist_count) FROM t"
AFTER = {"update": "300 600 0", "vacuum": "20 20 0"}


@functools.cache
def library():
    sys.path.append(str(TOP / "tests" / "compat"))
    import programs

    # Python's own SQLite has functions of the same names.
    rbu = ctypes.CDLL(str(programs.build_library() / "libsqlite3.so.0"), mode=ctypes.DEFAULT_MODE | 8)  # RTLD_DEEPBIND
    rbu.sqlite3rbu_open.restype = rbu.sqlite3rbu_vacuum.restype = ctypes.c_void_p
    return rbu


class Job:
    """An update or a vacuum of `path`, or the rest of a suspended one. Its state lies beside the database."""

    def __init__(self, kind, path, query=""):
        if kind == "vacuum":
            job = library().sqlite3rbu_vacuum(bytes(path), None)
        else:
            job = library().sqlite3rbu_open(f"file:{path}{query}".encode(), bytes(path) + b"-changes", None)
        self.job = ctypes.c_void_p(job)

    def step(self, count=10000):
        for _ in range(count):
            if library().sqlite3rbu_step(self.job):
                break
        return self

    def close(self):
        return library().sqlite3rbu_close(self.job, None) & 0xFF


def prepare(path):
    sql_file(path, FILL, busy_ms=10000)
    sql_file(f"{path}-changes", CHANGES, busy_ms=10000)


def check_everywhere(cluster, db, state):
    for node in cluster.nodes:
        assert sql(node, db, f"{STATE}; PRAGMA integrity_check", busy_ms=10000) == f"{state}\nok"
        assert not node.path(f"{db}-oal").exists() and not node.path(f"{db}-wal").exists()


@pytest.fixture(scope="module", params=[[], ["--mode=single"], ["--mode=all"]], ids=["default", "single", "all"])
def three(request):
    with Workspace() as workspace:
        yield Cluster(workspace, options=request.param).start()


def writers(cluster):
    """The nodes on which a program may write, the leader first."""
    leader = cluster.wait_follows()
    return [leader] if "--mode=single" in leader.options else [leader, *cluster.followers()]


@pytest.mark.parametrize("kind", AFTER)
def test_job_succeeds_on_a_node_that_has_not_written_before(three, db, kind):
    prepare(writers(three)[0].path(db))
    assert Job(kind, writers(three)[-1].path(db)).step().close() == DONE
    check_everywhere(three, db, AFTER[kind])
    sql(writers(three)[0], db, "UPDATE t SET x = 0", busy_ms=10000)
    three.check_sound(db)


@pytest.mark.parametrize("kind", AFTER)
def test_suspended_job_is_resumed_on_any_node(three, db, kind):
    nodes = writers(three)
    prepare(nodes[0].path(db))
    before = sql(nodes[0], db, STATE)
    for turn in range(100):
        result = Job(kind, nodes[turn % len(nodes)].path(db)).step(100 if kind == "update" else 9).close()
        if result != OK:
            break
        assert sql(three.followers()[0], db, STATE, busy_ms=10000) == before
    assert result == DONE and turn > 2
    check_everywhere(three, db, AFTER[kind])


@pytest.mark.parametrize("kind, query", [("update", ""), ("update", "?rbu_exclusive_checkpoint=1"), ("vacuum", "")])
def test_open_connections_see_the_result_and_write_on(three, db, kind, query):
    leader = three.wait_follows()
    prepare(leader.path(db))
    nodes = three.nodes if kind == "update" else three.followers()
    connections = {node: Connection(node, db, busy_ms=10000) for node in nodes}
    try:
        for connection in connections.values():
            assert connection.value(STATE) != AFTER[kind]
        assert Job(kind, leader.path(db), query).step().close() == DONE
        for connection in connections.values():
            assert connection.value(STATE) == AFTER[kind]
            assert connection.value("PRAGMA integrity_check") == "ok"
            assert connection.value("PRAGMA journal_mode") == "delete"
        for node in set(nodes) & set(writers(three)):
            connections[node].execute("UPDATE t SET x = x + 1")
    finally:
        for connection in connections.values():
            connection.close()
    three.check_sound(db)


def test_update_beside_running_queries_is_seen_whole(three, db):
    prepare(writers(three)[0].path(db))
    before = sql(three.leader(), db, STATE)

    def read(node):
        with Connection(node, db, busy_ms=10000) as connection:
            seen = {connection.value(STATE)}
            started.wait(PATIENCE)
            until("the update shows", lambda: seen.add(connection.value(STATE)) or AFTER["update"] in seen, pause=0.001)
            return seen, connection.value("PRAGMA journal_mode")

    def update():
        """As on a local disk, RBU gives up if its lock is refused, and the next run continues."""
        result = Job("update", writers(three)[-1].path(db)).step().close()
        return result != BUSY and result

    started = threading.Barrier(4)
    with ThreadPoolExecutor() as pool:
        results = pool.map(read, three.nodes)
        started.wait(PATIENCE)
        assert until("the update ends", update) == DONE
        assert list(results) == [({before, AFTER["update"]}, "delete")] * 3


@pytest.mark.parametrize("kind", AFTER)
def test_job_never_overwrites_a_later_commit(shared_cluster, db, kind):
    leader = shared_cluster.leader()
    prepare(leader.path(db))
    job = Job(kind, leader.path(db)).step(5)
    with Connection(shared_cluster.followers()[0], db, busy_ms=10000) as other:
        other.execute("INSERT INTO t VALUES(1000, 7, NULL)")
    # An update may fail earlier, at its lock. Its next run then notices the commit.
    assert job.step().close() in (BUSY, IOERR)
    assert kind == "vacuum" or Job(kind, leader.path(db)).step().close() == BUSY
    for node in shared_cluster.nodes:
        assert sql(node, db, "SELECT count(*), sum(x) FROM t; PRAGMA integrity_check", busy_ms=10000) == "21|27\nok"


@pytest.mark.parametrize("kind", AFTER)
def test_job_that_was_suspended_in_its_checkpoint_can_be_copied_in(shared_cluster, db, tmp_path, kind):
    leader = shared_cluster.leader()
    prepare(tmp_path / db)
    job = Job(kind, tmp_path / db)
    while not (tmp_path / f"{db}-wal").exists():
        job.step(1)
    assert job.step(2).close() == OK
    for path in tmp_path.iterdir():
        shutil.copy(path, leader.mnt)
    assert Job(kind, leader.path(db)).step().close() == DONE
    check_everywhere(shared_cluster, db, AFTER[kind])


def test_vacuum_beside_a_connection_of_its_node_changes_nothing(workspace):
    node = Node(workspace, "n1", options=["--commit-timeout", "1"]).start().wait_settled()
    prepare(node.path("a.db"))
    with Connection(node, "a.db") as connection:
        before = connection.value(STATE)
        assert Job("vacuum", node.path("a.db")).step().close() == IOERR
        assert "close the other connections on this node" in node.log_text()
        assert connection.value(STATE) == before
    assert Job("vacuum", node.path("a.db")).step().close() == DONE
    assert sql(node, "a.db", STATE) == AFTER["vacuum"]
