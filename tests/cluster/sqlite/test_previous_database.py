"""A process reopens a database while one of its connections is in a write transaction on the previous one."""

import os
import shutil
import sqlite3
import subprocess
import textwrap
from contextlib import closing

import pytest

from harness import PATIENCE, PYTHON, Cluster, sql, until
from modes import MODES, SINGLE
from sight import UNSEEN

IO_ERROR = "disk I/O error"
TWO_TABLES = "CREATE TABLE t AS SELECT 1 AS v; CREATE TABLE u AS SELECT 1 AS v;"
MANY_PAGES = "CREATE TABLE t AS SELECT 1 AS v, zeroblob(1000) FROM generate_series(1, 500);"

IMPATIENT = ["--reader-limit", "1", "--election-timeout", "1500"]
each_mode = pytest.mark.parametrize("options", MODES.values(), ids=MODES)

PRELUDE = """
    import os, sqlite3, sys, threading

    def connect():
        return sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60, check_same_thread=False)

    def attempt(db, *statements):
        try:
            for statement in statements:
                rows = db.execute(statement).fetchall()
        except sqlite3.Error as error:
            rows = error
        print(rows, flush=True)

    def pause():
        print("paused", flush=True)
        sys.stdin.readline()

    old = connect()
    """


@pytest.fixture
def gate(kill_at, tmp_path):
    """An environment in which the first open of a journal waits until the pipe KILL_WAITS is closed."""
    os.mkfifo(tmp_path / "gate")
    call = {"KILL_CALL": "open", "KILL_SUFFIX": "-journal", "KILL_WHEN": "before", "KILL_N": "1"}
    return {**call, "LD_PRELOAD": str(kill_at), "KILL_WAITS": str(tmp_path / "gate")}


def start_until_pause(node, script, env=None, name="a.db"):
    process = subprocess.Popen(
        [PYTHON, "-Sc", textwrap.dedent(PRELUDE) + textwrap.dedent(script), node.path(name)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, **(env or {})},
    )
    node.workspace.children.append(process)
    assert process.stdout.readline() == "paused\n"
    return process


def finish(process):
    return process.communicate("\n", timeout=PATIENCE)[0].splitlines()


def replace(node, content):
    sql(node, "b.db", content, busy_ms=10000)
    os.rename(node.path("b.db"), node.path("a.db"))


@each_mode
def test_revoked_writer_leaves_no_journal_that_undoes_a_later_commit(workspace, gate, options):
    """Revocation and reopening fall between SQLite's check that the file has not moved and its open of the journal."""
    cluster = Cluster(workspace, options=[*IMPATIENT, *options]).start()
    sql(cluster.wait_follows(), "a.db", TWO_TABLES, busy_ms=10000)
    node, other = (cluster.leader(), None) if SINGLE in options else cluster.followers()
    script = """
        writer = threading.Thread(target=attempt, args=(old, "BEGIN IMMEDIATE", "UPDATE t SET v = 0", "COMMIT"))
        writer.start()
        with open(os.environ["KILL_WAITS"], "w"):
            pause()
            new = connect()
            attempt(new, "SELECT * FROM t, u")
        writer.join()
        attempt(new, "UPDATE u SET v = v + 1", "SELECT * FROM t, u")
        """
    process = start_until_pause(node, script, gate)
    node.pause()  # until it may no longer write
    other = other or cluster.wait_leader(other_than=node)
    sql(other, "a.db", "BEGIN IMMEDIATE; UPDATE t SET v = 2; UPDATE u SET v = 2; COMMIT;", busy_ms=30000)
    node.resume()
    until("the handles are revoked", lambda: "file handles are revoked" in node.log_text())
    cluster.wait_shown("a.db")

    if SINGLE in options:
        cluster.have_lead(node)
    assert finish(process) == ["[(2, 2)]", IO_ERROR, "[(2, 3)]"]
    cluster.check_sound("a.db")
    assert sql(other, "a.db", "SELECT * FROM t, u", busy_ms=10000) == "2|3"


@pytest.mark.soak(unless=["single-a.db-0", "single-store-1", "all-store-0"])
@pytest.mark.parametrize("nolock", [0, 1])
@pytest.mark.parametrize("name", ["a.db", "store"])
@each_mode
def test_writer_of_a_removed_database_leaves_no_journal_for_the_next_copy(workspace, gate, options, name, nolock):
    """The removal falls between SQLite's check that the file has not moved and its creation of the journal."""
    node = Cluster(workspace, 1, options=options).start().wait_follows()
    sql(node, name, TWO_TABLES)
    sql(node, "b.db", TWO_TABLES.replace("1", "2"))
    script = f"""
        uri = "file:" + sys.argv[1] + "?nolock={nolock}"
        old = sqlite3.connect(uri, uri=True, isolation_level=None, timeout=60, check_same_thread=False)
        writer = threading.Thread(target=attempt, args=(old, "UPDATE t SET v = 0"))
        writer.start()
        with open(os.environ["KILL_WAITS"], "w"):
            pause()
        writer.join()
        """
    process = start_until_pause(node, script, gate, name)
    os.unlink(node.path(name))
    outcomes = finish(process)
    shutil.copyfile(node.path("b.db"), node.path(name))

    assert sql(node, name, "SELECT * FROM t, u", busy_ms=10000) == "2|2"
    assert outcomes == ["unable to open database file"]


@pytest.mark.parametrize("files", ["replicate", "local"])
@pytest.mark.parametrize("change", ["removed", "renamed"])
def test_new_connection_commits_nothing_into_the_wal_that_its_database_has_left(workspace, gate, change, files):
    """The change falls between SQLite's look at the file and its open of the -wal."""
    node = Cluster(workspace, 1, options=(f"--files={files}",)).start().wait_follows()
    sql(node, "a.db", "PRAGMA journal_mode=WAL;" + TWO_TABLES)
    script = """
        old.execute("UPDATE u SET v = 2")
        writer = threading.Thread(target=attempt, args=(connect(), "PRAGMA user_version=7"))
        writer.start()
        with open(os.environ["KILL_WAITS"], "w"):
            pause()
        writer.join()
        """
    process = start_until_pause(node, script, {**gate, "KILL_SUFFIX": "-wal", "KILL_N": "2"})
    assert "a.db-wal" in os.listdir(node.mnt)
    if change == "removed":
        os.unlink(node.path("a.db"))
    else:
        os.rename(node.path("a.db"), node.path("b.db"))

    assert finish(process) == ["unable to open database file"]
    sql(node, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE fresh(x)")
    assert sql(node, "a.db", "SELECT name FROM sqlite_schema") == "fresh"


@pytest.mark.parametrize("opener", ["unseen", "same-process"])
@each_mode
def test_reader_misses_no_commit_of_a_revoked_exclusive_connection(workspace, gate, options, opener):
    """The revocation falls between SQLite's look at the file and its open of the -wal. The daemon cannot tell this
    connection from a new one, which has to work beside it."""
    prefixes = [UNSEEN if opener == "unseen" else ()] * 3
    cluster = Cluster(workspace, options=[*IMPATIENT, *options], prefixes=prefixes).start()
    node, other = (cluster.wait_follows(), cluster.followers()[0]) if SINGLE in options else cluster.followers()
    sql(node, "a.db", "PRAGMA journal_mode=WAL;" + TWO_TABLES, busy_ms=10000)
    script = """
        writer = threading.Thread(target=attempt, args=(old, "PRAGMA locking_mode=EXCLUSIVE", "PRAGMA user_version=2"))
        writer.start()
        with open(os.environ["KILL_WAITS"], "w"):
            pause()
            new = connect()
            attempt(new, "PRAGMA user_version=1", "PRAGMA user_version")
        writer.join()
        attempt(new, "PRAGMA user_version")
        attempt(new, "UPDATE t SET v = 3", "SELECT * FROM t, u")
        """
    process = start_until_pause(node, script, {**gate, "KILL_SUFFIX": "-wal"})
    if SINGLE in options:
        cluster.have_lead(other)
    os.rename(other.path("a.db"), other.path("b.db"))
    os.rename(other.path("b.db"), other.path("a.db"))
    until("the handles are revoked", lambda: "revoke" in node.log_text())
    cluster.wait_shown("a.db")

    if SINGLE in options:
        cluster.have_lead(node)
    assert finish(process) == ["[(1,)]", "[]", "[(2,)]", "[(3, 1)]"]
    assert sql(node, "a.db", "PRAGMA user_version; PRAGMA integrity_check").split() == ["2", "ok"]


@each_mode
def test_revoked_exclusive_connection_commits_nothing_behind_a_restart_of_the_wal(workspace, gate, options):
    """Its private wal-index leads it behind the end of the new generation, where no frame would count."""
    node = Cluster(workspace, 1, options=options).start().nodes[0]
    for name in "a.db", "b.db":
        sql(node, name, "PRAGMA journal_mode=WAL;" + TWO_TABLES)
    script = """
        reader = threading.Thread(target=attempt, args=(old, "PRAGMA locking_mode=EXCLUSIVE", "SELECT v FROM t"))
        reader.start()
        with open(os.environ["KILL_WAITS"], "w"):
            pause()
            new = connect()
            attempt(new, "CREATE TABLE w(v)", *(f"UPDATE t SET v = {v}" for v in range(2, 8)))
        reader.join()
        attempt(new, "PRAGMA wal_checkpoint(RESTART)", "UPDATE u SET v = 2")
        attempt(old, "UPDATE t SET v = 9")
        """
    process = start_until_pause(node, script, {**gate, "KILL_SUFFIX": "-wal"})
    os.rename(node.path("b.db"), node.path("a.db"))

    assert finish(process) == ["[]", "[(7,)]", "[]", IO_ERROR]
    assert sql(node, "a.db", "SELECT * FROM t, u") == "7|2"


@pytest.mark.soak(unless=["single-removed", "all-replaced"])
@pytest.mark.parametrize("change", ["removed", "replaced"])
@each_mode
def test_only_the_writer_of_a_previous_database_is_refused_a_truncated_journal(workspace, options, change):
    """Some programs' own VFS creates journals with the flags of a copier."""
    node = Cluster(workspace, 1, options=options).start().wait_follows()
    sql(node, "a.db", TWO_TABLES)
    script = """
        old.execute("BEGIN IMMEDIATE")
        pause()
        try:
            open(sys.argv[1] + "-journal", "w+")
        except IsADirectoryError:
            print("refused")
        """
    process = start_until_pause(node, script)
    if change == "removed":
        node.path("a.db").unlink()
    else:
        replace(node, TWO_TABLES)
    node.path("a.db-journal").open("w+").close()
    node.path("a.db-journal").unlink()

    assert finish(process) == ["refused"]
    assert not node.path("a.db-journal").exists()


@pytest.mark.soak(unless=["replicated-removed", "local-replaced"])
@pytest.mark.parametrize("change", ["removed", "replaced"])
@pytest.mark.parametrize("files", [(), ("--files=local",)], ids=["replicated", "local"])
def test_truncating_vfs_without_locks_leaves_no_journal_for_the_next_copy(workspace, files, change):
    """The script replaces SQLite's open(2), and pauses in that of the journal."""
    node = Cluster(workspace, 1, options=files).start().wait_follows()
    sql(node, "a.db", TWO_TABLES)
    sql(node, "b.db", TWO_TABLES.replace("1", "2"))
    script = """
        import _sqlite3
        from ctypes import CDLL, CFUNCTYPE, POINTER, Structure, c_char_p, c_int, c_void_p

        class Vfs(Structure):
            setter = CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p)
            _fields_ = [("numbers", c_int * 3), ("pointers", c_void_p * 16), ("xSetSystemCall", setter)]

        @CFUNCTYPE(c_int, c_char_p, c_int, c_int)
        def open_truncating(path, flags, mode):
            if path.endswith(b"-journal") and flags & os.O_CREAT:
                pause()
                flags |= os.O_TRUNC
            return library.open(path, flags, mode)

        library = CDLL(getattr(_sqlite3, "__file__", None))
        library.sqlite3_vfs_find.restype = POINTER(Vfs)
        library.sqlite3_vfs_find(None).contents.xSetSystemCall(None, b"open", open_truncating)
        old = sqlite3.connect("file:" + sys.argv[1] + "?nolock=1", uri=True, isolation_level=None)
        attempt(old, "UPDATE t SET v = 0")
        """
    process = start_until_pause(node, script)
    if change == "removed":
        node.path("a.db").unlink()
        outcomes = finish(process)
        shutil.copyfile(node.path("b.db"), node.path("a.db"))
    else:
        node.path("b.db").rename(node.path("a.db"))
        outcomes = finish(process)

    assert sql(node, "a.db", "SELECT * FROM t, u", busy_ms=10000) == "2|2"
    assert outcomes == [IO_ERROR]


def test_wal_beside_a_previous_database_can_be_copied_but_not_written_as_by_sqlite(workspace, tmp_path):
    node = Cluster(workspace, 1).start().wait_follows()
    sql(node, "a.db", TWO_TABLES)
    with closing(sqlite3.connect(tmp_path / "a.db")) as source:
        source.executescript("PRAGMA journal_mode = WAL;" + TWO_TABLES.replace("1", "2"))
        image, wal = (tmp_path / "a.db").read_bytes(), (tmp_path / "a.db-wal").read_bytes()
    process = start_until_pause(node, "pause()")
    node.path("a.db").unlink()

    with pytest.raises(OSError, match="Input/output error"), node.path("a.db-wal").open("w+b", buffering=0) as file:
        file.writelines([wal[:32], wal[32:56]])
    with node.path("a.db-wal").open("w+b") as file:
        file.write(wal)
    node.path("a.db").write_bytes(image)

    assert sql(node, "a.db", "SELECT * FROM t, u", busy_ms=10000) == "2|2"
    finish(process)


@pytest.mark.soak(unless=["single"])
@each_mode
def test_writer_of_a_replaced_empty_database_does_not_empty_the_new_one(workspace, options):
    """SQLite never checks whether an empty database has moved. The process has been found harmless once before."""
    node = Cluster(workspace, 1, options=options).start().wait_follows()
    sql(node, "a.db", "PRAGMA user_version = 1")
    os.truncate(node.path("a.db"), 0)
    script = """
        old.execute("PRAGMA synchronous = OFF")
        pause()
        connect().execute("PRAGMA user_version = 2").connection.close()
        old.executescript("BEGIN; SELECT * FROM sqlite_master")
        new = connect()
        attempt(new, "SELECT * FROM t, u")
        attempt(old, "CREATE TABLE lost(x)")
        attempt(new, "SELECT * FROM t, u")
        """
    process = start_until_pause(node, script)
    replace(node, TWO_TABLES)

    assert finish(process) == ["[(1, 1)]", IO_ERROR, "[(1, 1)]"]


@pytest.mark.soak(unless=["single-unix-excl", "all-unix"])
@pytest.mark.parametrize("vfs", ["unix-excl", "unix"])
@each_mode
def test_rollback_on_a_replaced_database_commits_no_half_of_the_new_ones_transaction(workspace, options, vfs):
    """The stat makes the kernel know the old file by another inode number."""
    node = Cluster(workspace, 1, options=options).start().wait_follows()
    sql(node, "a.db", MANY_PAGES)
    script = f"""
        old = sqlite3.connect("file:" + sys.argv[1] + "?vfs={vfs}", uri=True, isolation_level=None)
        old.executescript("BEGIN; UPDATE t SET v = 0 WHERE rowid = 1")
        descriptor = os.open(sys.argv[1], os.O_PATH)
        pause()
        os.fstat(descriptor)
        new = connect()
        attempt(new, "PRAGMA cache_size = 10", "BEGIN", "UPDATE t SET v = 2")
        attempt(old, "ROLLBACK")
        os._exit(0)
        """
    process = start_until_pause(node, script)
    replace(node, MANY_PAGES)

    outcomes = finish(process)
    assert sql(node, "a.db", "SELECT sum(v) FROM t", busy_ms=10000) == "500"
    assert outcomes[0] == IO_ERROR
    assert "it must close its connections to the previous one" in node.log_text()


@pytest.mark.soak(unless=["all"])
@each_mode
def test_change_of_the_journal_mode_on_a_replaced_database_commits_no_half(workspace, options):
    """SQLite takes its lock only then, and removes the journal without a check that the file has not moved."""
    node = Cluster(workspace, 1, options=options).start().wait_follows()
    sql(node, "a.db", MANY_PAGES)
    script = """
        old.executescript("PRAGMA journal_mode = PERSIST; BEGIN; SELECT count(*) FROM t")
        pause()
        new = connect()
        attempt(new, "PRAGMA cache_size = 10", "BEGIN", "UPDATE t SET v = 2", "SELECT sum(v) FROM t")
        attempt(old, "PRAGMA journal_mode = DELETE")
        os._exit(0)
        """
    process = start_until_pause(node, script)
    replace(node, MANY_PAGES)

    assert finish(process) == ["[(1000,)]", "[('delete',)]"]
    assert "refused the removal of a side file" in node.log_text()
    assert sql(node, "a.db", "SELECT sum(v) FROM t", busy_ms=10000) == "500"


@pytest.mark.soak(unless=["single"])
@each_mode
def test_idle_and_reading_connections_to_a_replaced_database_hinder_no_writer(workspace, options):
    node = Cluster(workspace, 1, options=options).start().wait_follows()
    sql(node, "a.db", TWO_TABLES)
    script = """
        idle = connect()
        old.executescript("BEGIN; SELECT * FROM t")
        pause()
        new = connect()
        attempt(new, "UPDATE t SET v = 2", "SELECT * FROM t, u")
        attempt(old, "UPDATE u SET v = 0")
        attempt(new, "UPDATE t SET v = 3", "SELECT * FROM t, u")
        """
    process = start_until_pause(node, script)
    replace(node, TWO_TABLES)

    assert finish(process) == ["[(2, 1)]", "attempt to write a readonly database", "[(3, 1)]"]
