"""Applications that have databases open of a mount that has ended. Their files are not those of the next mount, but
SQLite finds a -journal by the database's name, and so that of the new one."""

import os
import re
import signal

import pytest

from cold_readers import start_readers
from harness import Connection, Node, SqlError, over_io_uring, run, sql, until
from processes import guard_of

ROWS = 200
SETTINGS = ["dev_fuse-single", "dev_fuse-all", "io_uring-single", "io_uring-all"]
ENDS = ["sigterm", "umount", "kill9"]
UPDATE = "UPDATE t SET v=v+1 WHERE rowid%20=3"

# name: what a connection has begun when its mount ends, and what it does afterwards
IN_A_JOURNAL = {
    "idle.db": ([], [UPDATE]),
    "reads.db": (["BEGIN", "SELECT sum(length(x)) FROM t"], [UPDATE, "COMMIT"]),
    "locks.db": (["BEGIN IMMEDIATE"], [UPDATE, "COMMIT"]),
    "wrote.db": (["BEGIN IMMEDIATE", UPDATE], [UPDATE, "COMMIT"]),
    "undoes.db": (["BEGIN IMMEDIATE", UPDATE], ["ROLLBACK", UPDATE]),
}


@pytest.fixture
def node(workspace, request):
    transport, mode = request.param.split("-")
    options = ["--fuse-uring=off"] if transport == "dev_fuse" else over_io_uring()
    if not options:
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    node = Node(workspace, "n1", options=[*options, f"--mode={mode}"]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


def make(node, db, mode):
    sql(
        node,
        db,
        f"PRAGMA journal_mode={mode}; CREATE TABLE t(v, x);"
        f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<{ROWS})"
        " INSERT INTO t SELECT 0, hex(randomblob(500)) FROM n;",
        busy_ms=5000,
    )


def mount_again(node, how):
    if how == "umount":
        assert run(["umount", "-l", str(node.mnt)]).code == 0
    if how == "kill9":
        node.kill9()
    else:
        node.process.send_signal(signal.SIGTERM)
        node.wait_ended()
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")


def open_before(node, db, statements, first="SELECT min(v), max(v), sum(length(x)) FROM t"):
    """A connection that has read all of it."""
    connection = Connection(node, db)
    for statement in [first, *statements]:
        connection.execute(statement)
    return connection


def is_io_error(node, error, journal):
    """In the mode all, the wal-index makes SQLite refuse the database before its lock call could fail."""
    is_refused = journal == "wal" and "--mode=all" in node.options
    return error == "SQLITE_CANTOPEN" if is_refused else bool(error) and error.startswith("SQLITE_IOERR")


def errors_of(connection, statements):
    """How each of them failed, or None."""
    errors = []
    for statement in statements:
        try:
            connection.execute(statement)
            errors.append(None)
        except SqlError as error:
            errors.append(error.code)
    return errors


@pytest.mark.soak(unless=["dev_fuse-single-kill9", "io_uring-all-umount"])
@pytest.mark.parametrize("how", ENDS)
@pytest.mark.parametrize("node", SETTINGS, indirect=True)
def test_writer_of_a_former_mount_undoes_nothing(node, how):
    former = {}
    for db, (begun, _) in IN_A_JOURNAL.items():
        make(node, db, "delete")
        former[db] = open_before(node, db, begun)
    mount_again(node, how)
    for db, (_, then) in IN_A_JOURNAL.items():
        sql(node, db, "UPDATE t SET v=7", busy_ms=5000)
        assert any(errors_of(former[db], then)), f"{db}: it wrote where nobody reads"
        former[db].close()
        assert sql(node, db, "SELECT v, count(*) FROM t GROUP BY v") == f"7|{ROWS}", db
        assert sql(node, db, "PRAGMA integrity_check") == "ok"


@pytest.mark.soak(unless=["dev_fuse-all-sigterm", "io_uring-single-kill9"])
@pytest.mark.parametrize("how", ENDS)
@pytest.mark.parametrize("node", SETTINGS, indirect=True)
def test_reader_of_a_former_mount_gets_errors(node, how):
    """It would read the former database for good, or, once another program has switched that to WAL mode, take
    what is in the -wal for a part of it, and commit on top of that."""
    former = {}
    for db, mode in [("same.db", "delete"), ("later.db", "delete"), ("wal.db", "wal")]:
        make(node, db, mode)
        former[db] = open_before(node, db, [])
    mapped = open_before(node, "same.db", ["PRAGMA mmap_size=1000000", "SELECT count(*) FROM t"])
    mount_again(node, how)
    for db in former:
        with Connection(node, db) as current:
            current.execute("UPDATE t SET v=7")
            if db == "later.db":
                current.execute("PRAGMA journal_mode=wal")
                current.execute("UPDATE t SET x='' WHERE rowid=100")
            # one that leaves WAL mode removes the -wal
            statements = ["SELECT sum(v) FROM t", UPDATE, "PRAGMA journal_mode=delete"]
            for error in errors_of(former[db], statements)[:2]:
                assert is_io_error(node, error, db.removesuffix(".db")), f"{db}: {error}"
            former[db].close()
            current.execute("UPDATE t SET v=8")
            assert current.execute("SELECT min(v), max(v), count(*) FROM t") == [(8, 8, ROWS)]
        assert sql(node, db, "SELECT v, count(*) FROM t GROUP BY v") == f"8|{ROWS}", db
        assert sql(node, db, "PRAGMA integrity_check") == "ok"
    if "--mode=all" in node.options:  # its lock call fails before it touches the mapping
        assert errors_of(mapped, ["SELECT sum(v) FROM t"]) == ["SQLITE_IOERR_LOCK"]
        return
    with pytest.raises(EOFError):
        mapped.execute("SELECT sum(v) FROM t")
    assert mapped.process.wait(10) == -signal.SIGBUS


@pytest.mark.soak(unless=["dev_fuse-single-kill9", "io_uring-all-sigterm"])
@pytest.mark.parametrize("how", ENDS)
@pytest.mark.parametrize("node", SETTINGS, indirect=True)
def test_reader_of_a_former_mount_that_has_all_in_its_cache_gets_errors(node, how):
    """Beside frames in the -wal it asks nobody but the wal-index, which outlives the mount in its memory."""
    make(node, "a.db", "wal")
    former = open_before(node, "a.db", [])
    sql(node, "a.db", "UPDATE t SET v=5")
    assert former.value("SELECT sum(v) FROM t") == 5 * ROWS
    mount_again(node, how)
    [error] = errors_of(former, ["SELECT sum(v) FROM t"])
    assert is_io_error(node, error, "wal"), error
    former.close()


@pytest.mark.soak(unless=["io_uring-single"])
@pytest.mark.parametrize("node", SETTINGS, indirect=True)
def test_databases_that_are_just_read_keep_nobody_from_forgetting_the_others(node, soak):
    """The kernel waits for the pages that somebody is reading, and who would answer is dead."""
    names = [f"{i}.db" for i in range(12 if soak else 4)]
    for db in names:
        make(node, db, "delete")
    former = [open_before(node, db, ["PRAGMA cache_size=1"]) for db in names]
    start_readers(node, names[::2], each=1)
    mount_again(node, "kill9")
    for db, connection in zip(names, former):
        assert errors_of(connection, ["SELECT sum(length(x)) FROM t"])[0], f"{db} is still read"


@pytest.mark.soak(unless=["dev_fuse-single"])
@pytest.mark.parametrize("node", ["dev_fuse-single", "io_uring-single"], indirect=True)
def test_connection_that_outlives_daemon_and_guard_is_kept_from_the_wal(node, db):
    """Killed in one go, as by the end of a container: nobody makes the kernel forget the former mount.

    Only with the kernel's locks does the connection get as far as the -wal.
    """
    make(node, db, "delete")
    former = open_before(node, db, [])
    os.kill(guard_of(node), signal.SIGKILL)
    mount_again(node, "kill9")
    with Connection(node, db) as current:
        current.execute("UPDATE t SET v=7")
        current.execute("PRAGMA journal_mode=wal")
        current.execute("UPDATE t SET x='' WHERE rowid=100")
        assert errors_of(former, ["SELECT sum(v) FROM t", UPDATE]) == ["SQLITE_CANTOPEN"] * 2
        former.close()
        assert current.execute("SELECT min(v), max(v), count(*) FROM t") == [(7, 7, ROWS)]
    assert "refused the -wal to a program" in node.log_text()


@pytest.mark.soak(unless=["io_uring-single"])
@pytest.mark.parametrize("node", SETTINGS, indirect=True)
def test_database_beneath_the_mount_is_not_taken_for_the_one_in_it(node):
    """A program that started before the daemon has made itself a local one."""
    local = {}
    for db in ("delete.db", "wal.db", "delete-empty.db", "wal-empty.db"):
        make(node, db, re.match(r"\w+", db).group())
        local[db] = None
    node.stop()
    for db in local:
        if "empty" not in db:
            make(node, db, "delete")
        local[db] = open_before(node, db, [], "SELECT count(*) FROM sqlite_schema")
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    attempts = ["SELECT count(*) FROM sqlite_schema", "CREATE TABLE t(v, x)", UPDATE]
    for db in local:
        with Connection(node, db) as current:
            current.execute("PRAGMA cache_size=2")
            current.execute("BEGIN IMMEDIATE")
            current.execute("UPDATE t SET v=7")
            errors_of(local[db], attempts)
            current.execute("COMMIT")
            errors_of(local[db], attempts)
            local[db].close()
            assert current.execute("SELECT min(v), max(v), count(*) FROM t") == [(7, 7, ROWS)], db
        assert sql(node, db, "PRAGMA integrity_check") == "ok"
