"""SQLite's RBU extension builds an update or a vacuum in NAME-oal, and renames that to NAME-wal."""

import contextlib
import ctypes
import functools
import os
import shutil
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import PATIENCE, TOP, Cluster, Connection, Node, Workspace, sql, sql_file, until
from modes import MODES

OK, BUSY, IOERR, DONE = 0, 5, 10, 101
FILL = """CREATE TABLE t(id INTEGER PRIMARY KEY, x, pad); CREATE INDEX i ON t(x);
    INSERT INTO t SELECT value, 1, zeroblob(2000) FROM generate_series(1, 200); DELETE FROM t WHERE id > 20"""
CHANGES = """CREATE TABLE data_t(id, x, pad, rbu_control);
    INSERT INTO data_t SELECT value, 2, NULL, '.x.' FROM generate_series(1, 20);
    INSERT INTO data_t SELECT value, 2, zeroblob(2000), 0 FROM generate_series(21, 300)"""
STATE = "SELECT count(*) || ' ' || sum(x) || ' ' || (SELECT * FROM pragma_freelist_count) FROM t"
OTHER = "CREATE TABLE t(id INTEGER PRIMARY KEY, x, pad); INSERT INTO t VALUES(1, 5, NULL)"  # has a low change counter
NOBODY, STAFF = 65534, 50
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

    def build(self):
        """Runs until only the rename is left."""
        while library().sqlite3rbu_state(self.job) == 1:  # SQLITE_RBU_STATE_OAL
            assert library().sqlite3rbu_step(self.job) == OK
        return self

    def close(self):
        return library().sqlite3rbu_close(self.job, None) & 0xFF


class Vfs(ctypes.Structure):
    _fields_ = [
        ("numbers", ctypes.c_int * 3),
        ("pointers", ctypes.c_void_p * 16),
        ("xSetSystemCall", ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_char_p, ctypes.c_void_p)),
    ]


@contextlib.contextmanager
def before_oal_is_made(action):
    """Calls `action` when a job is about to open its -oal. A vacuum then has its SHARED lock."""
    due, done = [action], []

    @ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_char_p, ctypes.c_int, ctypes.c_int)
    def hook(path, flags, mode):
        if path.endswith(b"-oal") and due:
            done.append(due.pop()())
        return ctypes.CDLL(None).open(path, flags, mode)

    library().sqlite3_vfs_find.restype = ctypes.POINTER(Vfs)
    vfs = library().sqlite3_vfs_find(None)
    assert vfs.contents.xSetSystemCall(vfs, b"open", ctypes.cast(hook, ctypes.c_void_p)) == OK
    try:
        yield
    finally:
        vfs.contents.xSetSystemCall(vfs, b"open", None)
    assert done


def prepare(path):
    sql_file(path, FILL, busy_ms=10000)
    sql_file(f"{path}-changes", CHANGES, busy_ms=10000)


def check_everywhere(cluster, db, state):
    for node in cluster.nodes:
        assert sql(node, db, f"{STATE}; PRAGMA integrity_check", busy_ms=10000) == f"{state}\nok"
        assert not node.path(f"{db}-oal").exists() and not node.path(f"{db}-wal").exists()


def check_rows(cluster, db, rows):
    for node in cluster.nodes:
        assert sql(node, db, "SELECT count(*), sum(x) FROM t; PRAGMA integrity_check", busy_ms=10000) == f"{rows}\nok"


@pytest.fixture(scope="module", params=MODES)
def three(request):
    with Workspace() as workspace:
        yield Cluster(workspace, options=MODES[request.param]).start()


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


@pytest.fixture(scope="module")
def unbarred():
    """The SHARED lock of a job on its leader keeps no other node's writer out, as if the leader had been cut off."""
    with Workspace() as workspace:
        cluster = Cluster(workspace)
        cluster.nodes[0].options.append("--reads=eventual")
        yield cluster.start()


@pytest.mark.parametrize("kind", AFTER)
@pytest.mark.parametrize("is_built", [False, True], ids=["begun", "built"])
def test_job_never_overwrites_a_later_commit(unbarred, db, kind, is_built):
    leader = unbarred.have_lead(unbarred.nodes[0])
    prepare(leader.path(db))
    job = Job(kind, leader.path(db))
    job = job.build() if is_built else job.step(5)
    with Connection(unbarred.followers()[0], db, busy_ms=10000) as other:
        other.execute("INSERT INTO t VALUES(1000, 7, NULL)")
    # An update may fail earlier, at its lock.
    assert job.step().close() in (BUSY, IOERR)
    if is_built:  # RBU compares the change counter with its saved state, which a vacuum then drops
        assert Job(kind, leader.path(db)).step().close() == BUSY
    check_rows(unbarred, db, "21|27")
    if kind == "vacuum" or not is_built:
        assert Job(kind, leader.path(db)).step().close() == DONE
        check_everywhere(unbarred, db, "21 27 0" if kind == "vacuum" else "301 607 0")


@pytest.mark.parametrize("change, rows", [("commit", "21|27"), ("rename", "1|5")])
def test_vacuum_never_overwrites_what_came_just_before_its_oal(unbarred, db, change, rows):
    leader, other = unbarred.have_lead(unbarred.nodes[0]), unbarred.followers()[0]
    prepare(leader.path(db))
    sql(other, f"new-{db}", OTHER, busy_ms=10000)
    actions = {
        "commit": lambda: sql(other, db, "INSERT INTO t VALUES(1000, 7, NULL)", busy_ms=10000),
        "rename": lambda: other.path(f"new-{db}").rename(other.path(db)),
    }
    with before_oal_is_made(actions[change]):
        result = Job("vacuum", leader.path(db)).step().close()
    check_rows(unbarred, db, rows)
    assert result == IOERR
    assert Job("vacuum", leader.path(db)).step().close() == DONE
    check_rows(unbarred, db, rows)


@pytest.mark.parametrize("kind", AFTER)
@pytest.mark.parametrize("how", ["copy", "rename", "removal and rename", "link"])
def test_job_never_overwrites_a_replacement(shared_cluster, db, kind, how):
    leader, other = shared_cluster.leader(), shared_cluster.followers()[0]
    new, path = other.path(f"new-{db}"), other.path(db)
    prepare(leader.path(db))
    sql_file(new, OTHER, busy_ms=10000)
    job = Job(kind, leader.path(db)).build()
    if how == "copy":
        subprocess.run(["cp", new, path], check=True)
    elif how == "rename":
        new.rename(path)
    else:
        path.unlink()
        subprocess.run(["ln" if how == "link" else "mv", new, path], check=True)
    result = job.step().close()
    check_rows(shared_cluster, db, "1|5")
    assert result == IOERR


def test_vacuum_never_overwrites_a_database_that_went_into_wal_mode(shared_cluster, db):
    leader = shared_cluster.leader()
    prepare(leader.path(db))
    assert Job("vacuum", leader.path(db)).build().close() == OK  # a running one also closes it before the rename
    sql(leader, db, "PRAGMA journal_mode=WAL; INSERT INTO t VALUES(1000, 7, NULL)", busy_ms=10000)
    with pytest.raises(OSError, match="busy"):
        leader.path(f"{db}-oal").rename(leader.path(f"{db}-wal"))
    check_rows(shared_cluster, db, "21|27")


def test_vacuum_works_again_after_an_abandoned_one_and_a_commit(three, db):
    node = writers(three)[-1]
    prepare(node.path(db))
    assert Job("vacuum", node.path(db)).step(5).close() == OK
    sql(node, db, "INSERT INTO t VALUES(1000, 7, NULL)", busy_ms=10000)
    # RBU drops its old state, and then the daemon removes the old -oal.
    assert [Job("vacuum", node.path(db)).step().close() for _ in range(3)] == [BUSY, IOERR, DONE]
    check_everywhere(three, db, "21 27 0")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
@pytest.mark.parametrize(
    "owner, mode, user, groups, may",
    [
        (0, 0o664, NOBODY, [], False),
        (0, 0o644, NOBODY, [STAFF], False),
        (NOBODY, 0o466, NOBODY, [], False),
        (0, 0o664, NOBODY, [STAFF], True),
        (0, 0o666, NOBODY, [], True),
        (NOBODY, 0o600, NOBODY, [], True),
        (NOBODY, 0o444, 0, [], True),
    ],
)
def test_only_a_user_who_may_write_the_database_commits(shared_cluster, db, owner, mode, user, groups, may):
    directory = shared_cluster.leader().path(f"dir-{db}")
    directory.mkdir()
    directory.chmod(0o1777)
    prepare(directory / db)
    assert Job("update", directory / db).build().close() == OK
    os.chown(directory / f"{db}-oal", user, user)
    os.chown(directory / db, owner, STAFF)
    (directory / db).chmod(mode)
    renamed = subprocess.run(
        ["perl", "-e", "rename($ARGV[0], $ARGV[1]) or die $!", f"{db}-oal", f"{db}-wal"],
        cwd=directory, user=user, group=user, extra_groups=groups, capture_output=True, text=True, check=False,
    )  # fmt: skip
    check_rows(shared_cluster, f"dir-{db}/{db}", "300|600" if may else "20|20")
    assert renamed.returncode == 0 if may else "Permission denied" in renamed.stderr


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
