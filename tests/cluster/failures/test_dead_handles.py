"""What SQLite reports when it meets a dead daemon or a revoked handle.

Some kernels turn every failed read through the page cache into EIO, which SQLite calls corruption. So the tests also
check that the descriptors bypass that cache, which shows a fault under any kernel.
"""

import os
from pathlib import Path

import pytest

from cold_readers import start_readers
from harness import Cluster, Connection, Node, SqlError, sql, until

MODES = ["--mode=single", "--mode=all"]
FILL = (
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<100)"
    " INSERT INTO t SELECT 0, randomblob(3000) FROM n"
)
SCAN = "SELECT sum(length(hex(x))) FROM t"


def start(workspace, *options):
    node = Node(workspace, "n1", options=list(options)).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


def connect(node, db, journal, *statements):
    """A connection to a new database, whose own cache lacks most pages. In WAL mode these are in the -wal."""
    connection = Connection(node, db, busy_ms=5000)
    for statement in f"PRAGMA journal_mode={journal}", "PRAGMA cache_size=5", "CREATE TABLE t(v, x)", FILL, *statements:
        connection.execute(statement)
    assert connection.value(SCAN) == 600_000
    return connection


def error_of(connection):
    with pytest.raises(SqlError) as caught:
        connection.execute(SCAN)
    return caught.value.code


def descriptors(connection, db):
    """The entries in /proc of its descriptors of the database and the -wal."""
    folder = Path(f"/proc/{connection.process.pid}")
    links = [link for link in (folder / "fd").iterdir() if link.readlink().name in (db, f"{db}-wal")]
    assert links
    return [folder / "fdinfo" / link.name for link in links]


def bypasses(entry):
    return bool(int(entry.read_text().split("flags:")[1].split()[0], 8) & os.O_DIRECT)


def end(node, how):
    if how == "kill9":
        node.kill9()
    else:
        node.process.terminate()
    node.wait_ended()
    node.start()  # the guard of the previous mount has done its work by then


@pytest.mark.parametrize("how", ["sigterm", "kill9"])
@pytest.mark.parametrize("mode", MODES)
def test_connection_of_an_ended_daemon_gets_an_io_error(workspace, mode, how):
    node = start(workspace, mode)
    kinds = {
        "idle.db": ["delete"],
        "delete.db": ["delete", "BEGIN"],
        "wal.db": ["wal", "BEGIN"],
        "exclusive.db": ["truncate", "PRAGMA locking_mode=EXCLUSIVE"],
    }
    connections = {db: connect(node, db, *kind) for db, kind in kinds.items()}
    entries = [entry for db, connection in connections.items() for entry in descriptors(connection, db)]
    assert not any(map(bypasses, entries))
    end(node, how)
    errors = {db: error_of(connection) for db, connection in connections.items()}
    assert all(code.startswith("SQLITE_IOERR") and "CORRUPT" not in code for code in errors.values()), errors
    assert all(map(bypasses, entries))


@pytest.mark.parametrize("how", ["sigterm", "kill9"])
@pytest.mark.parametrize("shm", [[], ["--passthrough=off", "--fuse-uring=off"]], ids=["usual", "cached"])
@pytest.mark.parametrize(("mode", "code"), list(zip(MODES, ["SQLITE_IOERR_FSTAT", "SQLITE_CANTOPEN"])))
def test_idle_wal_connection_of_an_ended_daemon_is_not_told_to_retry(workspace, mode, code, shm, how):
    node = start(workspace, mode, *shm)
    connection = connect(node, "d.db", "wal")
    end(node, how)
    assert [error_of(connection), error_of(connection)] == [code, code]
    connection.close()
    assert sql(node, "d.db", SCAN, busy_ms=5000) == "600000"


@pytest.mark.parametrize("mode", MODES)
def test_revoked_reader_gets_an_io_error_and_other_databases_keep_the_cache(workspace, mode):
    cluster = Cluster(workspace, options=[mode]).start()
    leader, (follower, _) = cluster.leader(), cluster.followers()
    writers = [connect(leader, db, "wal") for db in ("d.db", "other.db")]
    reader, other = Connection(follower, "d.db", busy_ms=5000), Connection(follower, "other.db", busy_ms=5000)
    for connection in reader, other:
        connection.execute("PRAGMA cache_size=5")
        connection.execute("BEGIN")
        assert connection.value(SCAN) == 600_000
    revoked, sound = descriptors(reader, "d.db"), descriptors(other, "other.db")
    writers[0].close()
    os.rename(leader.path("d.db"), leader.path("moved.db"))
    until("the follower shows the new name", follower.path("moved.db").exists)
    assert error_of(reader) == "SQLITE_IOERR_READ"
    assert all(map(bypasses, revoked))
    assert other.value(SCAN) == 600_000
    assert not any(map(bypasses, sound))


def test_reader_that_waits_for_each_page_gets_an_io_error_at_its_revocation(workspace):
    cluster = Cluster(workspace).start()
    leader, (follower, _) = cluster.leader(), cluster.followers()
    connect(leader, "d.db", "wal", "PRAGMA wal_checkpoint(TRUNCATE)").close()
    readers = start_readers(follower, ["d.db"])
    os.rename(leader.path("d.db"), leader.path("moved.db"))
    for result in [reader.saw() for reader in readers]:
        assert not result["wrong"], result
        assert all(code.startswith("SQLITE_IOERR") and "CORRUPT" not in code for code in result["errors"]), result
