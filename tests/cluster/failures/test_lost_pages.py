"""A writer loses the pages that it has written before it comes to commit them: its COMMIT fails."""

import fcntl
import os
import signal
import sqlite3
import struct
import subprocess
import textwrap
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest

from harness import PYTHON, Cluster, Connection, SqlError, run, sql, sqlite3_command, until

# The journal mode, the schemas that are written, and the call that commits.
COMMITS = {
    "delete": ("DELETE", ["main"], "unlink", "-journal"),
    "truncate": ("TRUNCATE", ["main"], "ftruncate", "-journal"),
    "attach": ("DELETE", ["main", "b"], "unlink", "-mj*"),
}
# The same for the calls before it.
STEPS = {
    **COMMITS,
    "write": ("DELETE", ["main"], "pwrite", "/a.db"),
    "sync": ("DELETE", ["main"], "fdatasync", "/a.db"),
}
CLUSTER_MODES = pytest.mark.parametrize("cluster_mode", ["single", "all"])
CONTAINED = ["unshare", "--pid", "--fork", "--kill-child"]


@pytest.fixture
def cluster(workspace, request):
    """With the parameter "contained" its daemons have processes of their own, and see no application's."""
    prefix = CONTAINED if getattr(request, "param", "") == "contained" else []
    options = ("--reader-limit", "1", "--election-timeout", "1500")
    cluster = Cluster(workspace, options=options, prefixes=[prefix] * 3).start()
    for db in ("a.db", "b.db"):
        sql(cluster.wait_follows(), db, "CREATE TABLE t(x); INSERT INTO t VALUES('first');", busy_ms=5000)
    return cluster


def stop_at_commit(node, kill_at, how, synchronous="FULL"):
    mode, schemas, call, suffix = STEPS[how]
    settings = {"KILL_CALL": call, "KILL_SUFFIX": suffix, "KILL_WHEN": "before", "KILL_N": "1", "KILL_STOPS": "1"}
    writer = Connection(node, "a.db", busy_ms=5000, env={"LD_PRELOAD": str(kill_at), **settings})
    writer.execute(f"PRAGMA journal_mode={mode}")
    writer.execute(f"PRAGMA synchronous={synchronous}")
    writer.execute("ATTACH ? AS b", str(node.path("b.db")))
    writer.execute("BEGIN")
    for schema in schemas:
        writer.execute(f"INSERT INTO {schema}.t VALUES('lost')")
    writer.send("COMMIT")
    until("it stands still", lambda: "(stopped)" in Path(f"/proc/{writer.process.pid}/status").read_text())
    return writer


def check_commit_fails(writer):
    writer.process.send_signal(signal.SIGCONT)
    with writer, pytest.raises(SqlError, match="disk I/O error"):
        writer.receive()


def check_rows(cluster, db, rows):
    cluster.check_sound(db)
    for node in cluster.nodes:
        assert sql(node, db, "SELECT group_concat(x) FROM t", busy_ms=5000) == rows


def daemon_of(node):
    """Its process ID here. A contained daemon is the child of `unshare`."""
    pid = node.process.pid
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text()) if node.prefix else pid


def overtake(cluster, kill_at, how):
    """(node, writer): another node has written a.db while the writer stood still, and its daemon too."""
    node, other = cluster.followers()
    writer = stop_at_commit(node, kill_at, how)
    daemon = daemon_of(node)
    os.kill(daemon, signal.SIGSTOP)  # until it has lost its delegations
    sql(other, "a.db", "INSERT INTO t VALUES('other')", busy_ms=15000)
    os.kill(daemon, signal.SIGCONT)
    until("it is taken away", lambda: "file handles are revoked" in node.log_text())
    cluster.wait_shown("a.db")  # the log tells of it before it is done
    return node, writer


@pytest.mark.soak(unless=["truncate", "attach"])
@pytest.mark.parametrize("how", list(COMMITS))
def test_commit_fails_after_another_node_has_written(cluster, kill_at, how):
    _, writer = overtake(cluster, kill_at, how)
    check_commit_fails(writer)
    check_rows(cluster, "a.db", "first,other")
    check_rows(cluster, "b.db", "first")


def test_commit_fails_after_the_mount_has_gone(cluster, kill_at):
    node = cluster.wait_follows()
    writer = stop_at_commit(node, kill_at, "truncate")
    assert run(["umount", "-l", node.mnt]).code == 0
    until("it is taken back", lambda: "it was rolled back" in node.log_text())
    check_commit_fails(writer)
    node.wait_ended()
    node.start()
    check_rows(cluster, "a.db", "first")


def test_commit_does_not_remove_the_journal_of_the_next_writer(cluster, kill_at):
    node, writer = overtake(cluster, kill_at, "delete")
    with Connection(node, "a.db", busy_ms=10000) as following:
        following.execute("BEGIN IMMEDIATE")
        following.execute("INSERT INTO t VALUES('next')")
        check_commit_fails(writer)
        following.execute("COMMIT")
    check_rows(cluster, "a.db", "first,other,next")


def lose_by_rename(cluster, kill_at):
    """(node, writer): another node has renamed a.db, and b.db to that, while the writer stood still; its own leads again."""
    node, other = cluster.wait_follows(), cluster.followers()[0]
    writer = stop_at_commit(node, kill_at, "delete")
    cluster.have_lead(other)
    sql(other, "b.db", "INSERT INTO t VALUES('other')", busy_ms=10000)
    for names in (("a.db", "c.db"), ("b.db", "a.db")):
        assert run(["mv", *map(other.path, names)]).code == 0
    cluster.wait_shown("a.db")
    return cluster.have_lead(node), writer


@pytest.mark.parametrize("cluster", ["contained"], indirect=True)
@pytest.mark.parametrize("loss", ["written", "renamed"])
def test_unseen_writer_that_lost_its_pages_meets_no_journal_of_another(cluster, kill_at, loss):
    node, writer = overtake(cluster, kill_at, "delete") if loss == "written" else lose_by_rename(cluster, kill_at)
    with Connection(node, "a.db", busy_ms=10000) as following:

        def writes():
            try:
                following.execute("INSERT INTO t VALUES('next')")
            except SqlError as error:
                if error.code != "SQLITE_CANTOPEN":
                    raise
                return False
            return True

        following.execute("BEGIN IMMEDIATE")
        has_journal = writes()
        check_commit_fails(writer)
        assert not has_journal and "refused a journal" in node.log_text()
        assert following.value("SELECT group_concat(x) FROM t") == "first,other"
        until("the next one writes, now that the other has closed the database", writes)
        following.execute("COMMIT")
    check_rows(cluster, "a.db", "first,other,next")


@pytest.mark.parametrize("cluster", ["contained"], indirect=True)
def test_unseen_writer_that_lost_its_pages_removes_no_journal_of_one_that_is_seen(cluster, kill_at):
    node, writer = overtake(cluster, kill_at, "delete")
    inside = ["nsenter", f"--pid=/proc/{node.process.pid}/ns/pid_for_children"]
    script = "PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES('next');"  # which leaves its journal there
    result = run([*inside, *sqlite3_command(node.path("a.db"), 10000)], stdin=script)
    assert result.code == 0, result
    check_commit_fails(writer)
    check_rows(cluster, "a.db", "first,other,next")


@pytest.mark.soak(unless=["MEMORY-single", "OFF-all"])
@CLUSTER_MODES
@pytest.mark.parametrize("mode", ["MEMORY", "OFF"])
def test_writer_that_closes_another_descriptor_commits_no_half(workspace, mode, cluster_mode):
    """That ends its locks, as its death would."""
    node = Cluster(workspace, 1, [f"--mode={cluster_mode}"]).start().wait_follows()
    sql(node, "a.db", "CREATE TABLE t AS SELECT 0 AS v, zeroblob(1000) FROM generate_series(1, 500)")
    script = f"""
        import sqlite3, sys
        db = sqlite3.connect(sys.argv[1], isolation_level=None)
        db.executescript("PRAGMA journal_mode={mode}; PRAGMA cache_size=10; BEGIN; UPDATE t SET v = 1")
        open(sys.argv[1], "rb").close()
        db.execute("COMMIT")
        """
    result = run([PYTHON, "-c", textwrap.dedent(script), node.path("a.db")])
    assert "disk I/O error" in result.err, result
    assert sql(node, "a.db", "SELECT count(*), sum(v) FROM t", busy_ms=5000) == "500|0"
    assert "open the file only through SQLite" in node.log_text()


@CLUSTER_MODES
def test_writer_of_a_previous_mount_cannot_commit_by_removing_a_later_journal(workspace, kill_at, cluster_mode):
    cluster = Cluster(workspace, 1, [f"--mode={cluster_mode}"]).start()
    node = cluster.wait_follows()
    for db in "a.db", "b.db":
        sql(node, db, "CREATE TABLE t(x)", busy_ms=5000)
    writer = stop_at_commit(node, kill_at, "delete")
    node.kill9()
    node.start()
    sql(node, "a.db", "PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES('later')", busy_ms=20000)
    check_commit_fails(writer)
    assert sql(node, "a.db", "SELECT x FROM t") == "later"


@pytest.fixture
def contained(workspace):
    """A single node that sees no application's process."""
    node = Cluster(workspace, 1, options=["--mode=single"], prefixes=[CONTAINED]).start().wait_follows()
    for db in "a.db", "b.db":
        sql(node, db, "CREATE TABLE t(x)", busy_ms=5000)
    return node


def end_daemon(node, number=signal.SIGKILL):
    os.kill(daemon_of(node), number)
    node.wait_ended()


def detach_everywhere(point):
    """Each new mount namespace on the machine copies a mount, and keeps it until its mount point is removed."""
    run(["umount", "-l", point])
    point.rmdir()
    point.mkdir()


def launch_gated(node, kill_at, gate, call, suffix):
    """The daemon's first such call waits at the FIFO `gate`."""
    os.mkfifo(gate)
    settings = [f"KILL_CALL={call}", f"KILL_SUFFIX={suffix}", "KILL_WHEN=before", "KILL_N=1", f"KILL_WAITS={gate}"]
    node.prefix = [*CONTAINED, "env", f"LD_PRELOAD={kill_at}", *settings]
    node.launch()
    node.prefix = CONTAINED


def restart_at_gate(node, gate):
    def open_gate():
        with suppress(OSError):  # ENXIO without a reader
            return os.open(gate, os.O_WRONLY | os.O_NONBLOCK)

    with open(until("the daemon waits at the gate", open_gate), "w"):
        end_daemon(node)
    node.start()


@pytest.mark.parametrize(
    "step, end", [("write", "SIGKILL"), pytest.param("sync", "SIGKILL", marks=pytest.mark.soak), ("sync", "SIGTERM")]
)
def test_unseen_writer_that_is_bound_to_fail_bars_no_journal(contained, kill_at, step, end):
    writer = stop_at_commit(contained, kill_at, step)
    end_daemon(contained, signal.Signals[end])
    contained.start()
    sql(contained, "a.db", "PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES('later')", busy_ms=20000)
    check_commit_fails(writer)
    assert contained.path("a.db-journal").exists()
    assert sql(contained, "a.db", "SELECT x FROM t") == "later"


@pytest.mark.parametrize("synchronous", [pytest.param("FULL", marks=pytest.mark.soak), "OFF"])
def test_unseen_writer_whose_commit_had_arrived_bars_no_journal(contained, kill_at, tmp_path, synchronous):
    end_daemon(contained)
    launch_gated(contained, kill_at, tmp_path / "gate", "pwrite", "/c.db")
    contained.wait_mounted()
    with Connection(contained, "c.db", busy_ms=20000) as writer:
        writer.execute(f"PRAGMA synchronous={synchronous}")
        writer.send("CREATE TABLE t(x)")
        restart_at_gate(contained, tmp_path / "gate")
        with pytest.raises(SqlError, match="disk I/O error"):
            writer.receive()
        assert sql(contained, "c.db", "INSERT INTO t VALUES('later'); SELECT x FROM t", busy_ms=20000) == "later"


def test_daemon_that_is_killed_during_its_start_bars_no_journal(contained, kill_at, tmp_path):
    with Connection(contained, "b.db", busy_ms=5000) as idle:
        idle.execute("INSERT INTO t VALUES('holds the first mount')")
        end_daemon(contained)
        launch_gated(contained, kill_at, tmp_path / "gate", "pwrite", "/.dqlitefs/mounts")
        restart_at_gate(contained, tmp_path / "gate")
        assert sql(contained, "b.db", "INSERT INTO t VALUES(2); SELECT count(*) FROM t", busy_ms=20000) == "2"


@pytest.mark.parametrize(
    "ends, synchronous",
    [([signal.SIGKILL], "FULL"), ([signal.SIGTERM, signal.SIGKILL], "FULL"), ([signal.SIGKILL], "OFF")],
    ids=["killed", "twice", "unsynced"],
)
def test_unseen_writer_of_a_previous_mount_finds_no_later_journal(contained, kill_at, ends, synchronous):
    node = contained
    writer = stop_at_commit(node, kill_at, "delete", synchronous)
    for number in ends:
        end_daemon(node, number)
        detach_everywhere(node.mnt)
        node.start()
    sql(node, "b.db", "INSERT INTO t VALUES('other database')", busy_ms=20000)
    later = "PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES('later')"
    refused = run(sqlite3_command(node.path("a.db")), stdin=later)
    rows = sql(node, "a.db", "SELECT count(*) FROM t")
    check_commit_fails(writer)
    assert "unable to open" in refused.err and rows == "0"
    assert "still hold the previous mount" in node.log_text()
    until("the previous mount has gone", lambda: not run(sqlite3_command(node.path("a.db")), stdin=later).code)
    assert sql(node, "a.db", "SELECT x FROM t") == "later"


def test_unseen_writer_that_stops_syncing_after_a_spill_finds_no_later_journal(contained, kill_at):
    """SQLite accepts the pragma during a statement that commits by itself."""
    script = """
        import sqlite3, sys
        db = sqlite3.connect(sys.argv[1], isolation_level=None)
        db.execute("PRAGMA cache_size=10")
        rows = db.execute("INSERT INTO t VALUES(zeroblob(200000)), (2) RETURNING 1")
        db.execute("PRAGMA synchronous=OFF")
        rows.fetchall()
        """
    stop = ["KILL_CALL=unlink", "KILL_SUFFIX=-journal", "KILL_WHEN=before", "KILL_N=1", "KILL_STOPS=1"]
    command = ["env", f"LD_PRELOAD={kill_at}", *stop, PYTHON, "-c", textwrap.dedent(script), contained.path("a.db")]
    writer = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    contained.workspace.children.append(writer)
    until("it stands still", lambda: "(stopped)" in Path(f"/proc/{writer.pid}/status").read_text())
    end_daemon(contained)
    contained.start()
    sql(contained, "b.db", "INSERT INTO t VALUES('other database')", busy_ms=20000)
    later = "PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES('later')"
    refused = run(sqlite3_command(contained.path("a.db"), 20000), stdin=later)
    writer.send_signal(signal.SIGCONT)
    assert "disk I/O error" in writer.communicate()[1]
    assert "unable to open" in refused.err


@pytest.mark.parametrize(
    "emptied", [["lost-commits"], ["lost-commits", "mounts"]], ids=["earlier-release", "full-disk"]
)
def test_unseen_writer_of_an_unrecorded_mount_finds_no_later_journal(workspace, kill_at, emptied):
    node = Cluster(workspace, 1, options=["--mode=single"], prefixes=[CONTAINED]).start().wait_follows()
    sql(node, "a.db", "CREATE TABLE t(x)", busy_ms=5000)
    sql(node, "b.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x)", busy_ms=5000)
    writer = stop_at_commit(node, kill_at, "delete")
    end_daemon(node)
    for name in emptied:
        os.truncate(node.data / ".dqlitefs" / name, 0)
    node.start()
    sql(node, "b.db", "INSERT INTO t VALUES('needs no journal')", busy_ms=20000)
    refused = run(sqlite3_command(node.path("a.db")), stdin="PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES(1)")
    check_commit_fails(writer)
    assert "unable to open" in refused.err and "still hold the previous mount" in node.log_text()


def test_dead_mount_of_another_node_is_not_suspected_after_an_upgrade(workspace):
    """Other tests may have dead mounts that bar journals, so this reads the records."""
    node, other = (Cluster(workspace, 1, ["--mode=single"], prefix=name).start().wait_follows() for name in "ab")
    pins = [os.open(one.mnt, os.O_PATH) for one in (node, other)]
    try:
        own, foreign = (os.minor(os.fstat(pin).st_dev) for pin in pins)
        other.kill9()
        node.kill9()
        records = node.data / ".dqlitefs" / "lost-commits"
        records.unlink()
        node.start()
        suspects = [device for (device,) in struct.iter_unpack("I20x", records.read_bytes())]
        assert own in suspects and foreign not in suspects
    finally:
        for pin in pins:
            os.close(pin)


@CLUSTER_MODES
def test_hidden_writer_of_a_previous_mount_cannot_remove_a_later_journal(workspace, kill_at, cluster_mode):
    blind = ["setpriv", "--bounding-set=-sys_ptrace"]
    node = Cluster(workspace, 1, [f"--mode={cluster_mode}"], prefixes=[blind]).start().wait_follows()
    for db in "a.db", "b.db":
        sql(node, db, "CREATE TABLE t(x)", busy_ms=5000)
    writer = stop_at_commit(node, kill_at, "delete")
    node.kill9()
    node.start()
    sql(node, "a.db", "INSERT INTO t VALUES(1); PRAGMA journal_mode=PERSIST; INSERT INTO t VALUES(2)", busy_ms=20000)
    check_commit_fails(writer)
    assert sql(node, "a.db", "SELECT group_concat(x) FROM t") == "1,2"


@CLUSTER_MODES
def test_lock_file_of_a_previous_mount_does_not_hinder_a_thread_pool(workspace, cluster_mode):
    node = Cluster(workspace, 1, [f"--mode={cluster_mode}"]).start().wait_follows()
    lock = os.open(node.path("app.pid"), os.O_RDWR | os.O_CREAT)
    try:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        node.kill9()
        node.start()
        sql(node, "a.db", "CREATE TABLE t(x)", busy_ms=20000)
        with closing(sqlite3.connect(node.path("a.db"), check_same_thread=False)) as db, ThreadPoolExecutor() as pool:
            pool.submit(db.execute, "INSERT INTO t VALUES(1)").result()
            db.rollback()
            assert not node.path("a.db-journal").exists()
    finally:
        with suppress(OSError):
            os.close(lock)
