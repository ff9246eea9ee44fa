"""The disk damages an open transaction's -journal, frames or spilled pages. No node gets the damage."""

import contextlib
import os
from pathlib import Path

import pytest
from fetching import Fetches
from harness import PROGRAM, Cluster, Connection, SqlError, flip, run, sql, until
from reuse import Reused

OPTIONS = ["--scrub-rate", "0", "--election-timeout", "3000"]
ROWS = "SELECT group_concat(DISTINCT x), count(*) FROM t"
BEFORE = "first value|200"


@pytest.fixture(scope="module")
def reused():
    clusters = Reused(lambda workspace: Cluster(workspace, options=OPTIONS, prefix="open").start())
    yield clusters
    clusters.close()


@pytest.fixture
def cluster(reused):
    cluster = reused.get()
    cluster.wait_follows()
    return cluster


@pytest.fixture
def db(workspace):
    return f"{workspace.base.name}.db"


@contextlib.contextmanager
def spilled(cluster, db, mode, synchronous="FULL"):
    """Gives a writer whose transaction has changed all rows, and is too large for its cache."""
    leader = cluster.leader()
    sql(
        leader,
        db,
        f"PRAGMA journal_mode={mode}; CREATE TABLE t(i INTEGER PRIMARY KEY, x, pad);"
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)"
        " INSERT INTO t SELECT i, 'first value', zeroblob(3000) FROM n;",
        busy_ms=20000,
    )
    cluster.wait_shown(db)
    with Connection(leader, db, busy_ms=20000) as writer:
        for statement in (
            f"PRAGMA journal_mode={mode}",
            f"PRAGMA synchronous={synchronous}",
            "PRAGMA cache_size=10",
            "BEGIN",
            "SAVEPOINT s",
            "UPDATE t SET x = 'other value'",
        ):
            writer.execute(statement)
        yield writer


def uncache(node, name):
    fd = os.open(node.path(name), os.O_RDONLY)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    os.close(fd)


def middle(path, text):
    content = path.read_bytes()
    return content.index(text, len(content) // 2)


def attempt(writer, *statements):
    with contextlib.suppress(SqlError):
        for statement in statements:
            writer.execute(statement)


def check_as_before(cluster, db, seen, line):
    until("the damage is logged", lambda: line in seen.text())
    sql(cluster.leader(), db, "UPDATE t SET pad = 1 WHERE i = 1;", busy_ms=20000)
    cluster.wait_shown(db)
    assert [sql(node, db, f"{ROWS};", busy_ms=20000) for node in cluster.nodes] == [BEFORE] * 3
    assert run([PROGRAM, "verify", cluster.leader().mnt]).code == 0


def lose_block(path):
    with open(path, "r+b", 0) as file:
        os.pwrite(file.fileno(), bytes(4096), path.stat().st_size // 8192 * 4096)


DAMAGE = {
    "page": lambda path: flip(path, middle(path, b"first value"), 1),
    "nonce": lambda path: flip(path, 13, 1),
    "lost write": lose_block,
    "cut": lambda path: os.truncate(path, path.stat().st_size // 2),
}


@pytest.mark.parametrize(
    ("mode", "synchronous", "damage", "end"),
    [
        ("DELETE", "FULL", "page", "rollback"),
        ("DELETE", "FULL", "page", "savepoint"),
        ("DELETE", "FULL", "page", "kill"),
        ("DELETE", "FULL", "nonce", "rollback"),
        ("TRUNCATE", "OFF", "lost write", "rollback"),
        ("PERSIST", "FULL", "cut", "rollback"),
    ],
)
def test_damaged_journal_is_not_played_back(cluster, db, mode, synchronous, damage, end):
    leader = cluster.leader()
    seen = Fetches(leader)
    with spilled(cluster, db, mode, synchronous) as writer:
        uncache(leader, f"{db}-journal")
        DAMAGE[damage](leader.data / f"{db}-journal")
        if end == "kill":
            with Connection(leader, db, busy_ms=20000) as reader:
                reader.execute("SELECT 1")  # without an open connection, the daemon itself discards the journal
                writer.kill9()
                with contextlib.suppress(SqlError):
                    assert reader.execute(ROWS) == [("first value", 200)]
        else:
            attempt(writer, *(["ROLLBACK"] if end == "rollback" else ["ROLLBACK TO s", "COMMIT"]))
        check_as_before(cluster, db, seen, "uncommitted writes in the -journal")


def test_damaged_journal_that_nobody_reads_costs_nothing(cluster, db):
    with spilled(cluster, db, "DELETE") as writer:
        DAMAGE["page"](cluster.leader().data / f"{db}-journal")
        writer.execute("COMMIT")
        assert writer.execute(ROWS) == [("other value", 200)]


def test_writer_does_not_build_on_its_damaged_frame(cluster, db):
    """SQLite replaces such a frame in place, and computes the checksums anew."""
    leader = cluster.leader()
    seen = Fetches(leader)
    with spilled(cluster, db, "WAL") as writer:
        wal = leader.data / f"{db}-wal"
        flip(wal, middle(wal, b"other value"), 1)
        uncache(leader, wal.name)
        attempt(writer, "UPDATE t SET pad = zeroblob(2999)", "COMMIT")
    check_as_before(cluster, db, seen, "uncommitted writes in the -wal")


@pytest.mark.parametrize("damage", ["page", "lost write"])
def test_commit_over_a_damaged_frame_blames_the_disk(cluster, db, damage):
    """SQLite computes the checksums anew from the kernel's cache, so they do not match what the disk has."""
    leader = cluster.leader()
    seen = Fetches(leader)
    with spilled(cluster, db, "WAL") as writer:
        writer.execute("UPDATE t SET x = 'first value', pad = randomblob(3000)")
        DAMAGE[damage](leader.data / f"{db}-wal")
        with pytest.raises(SqlError, match="SQLITE_IOERR"):
            writer.execute("COMMIT")
    check_as_before(cluster, db, seen, "uncommitted writes in the -wal")
    assert "cksumvfs" not in seen.text()
    assert sql(leader, db, "SELECT count(*) FROM t WHERE pad = zeroblob(3000);") == "199"


def overlay_of(node):
    """The temporary file with the spilled pages. It has no name."""
    (found,) = [
        fd
        for fd in Path(f"/proc/{node.process.pid}/fd").iterdir()
        if str(fd.resolve()).startswith(f"{node.data}/#") and b"other value" in fd.read_bytes()
    ]
    return found


@pytest.mark.parametrize("mode", ["DELETE", "MEMORY"])
def test_writer_does_not_build_on_its_damaged_spill(cluster, db, mode):
    leader = cluster.leader()
    seen = Fetches(leader)
    with spilled(cluster, db, mode) as writer:
        overlay = overlay_of(leader)
        flip(overlay, middle(overlay, b"other value"), 1)
        uncache(leader, db)
        attempt(writer, "UPDATE t SET pad = zeroblob(2999)", "COMMIT")
    check_as_before(cluster, db, seen, "the disk has damaged uncommitted writes name=")


@pytest.mark.parametrize(
    ("mode", "where"), [("DELETE", "row"), ("TRUNCATE", "row"), ("DELETE", "size"), ("MEMORY", "counter")]
)
def test_write_over_a_damaged_page_that_the_kernel_has_starts_a_repair(cluster, db, mode, where):
    """The writer has the sound page, and only the daemon's comparison meets the damage."""
    leader = cluster.leader()
    with spilled(cluster, db, "DELETE") as writer:
        writer.execute("ROLLBACK")
    sql(leader, db, "UPDATE t SET pad = 2 WHERE i = 1;", busy_ms=20000)
    cluster.wait_shown(db)
    assert sql(leader, db, f"{ROWS};") == BEFORE
    seen, file = Fetches(leader), leader.data / db
    flip(file, {"row": middle(file, b"first value"), "size": 29, "counter": 25}[where], 1)
    with contextlib.suppress(SqlError):
        sql(leader, db, f"PRAGMA journal_mode={mode}; UPDATE t SET pad = 3;")
    until("the repair has ended", lambda: "a damaged file is repaired" in seen.text())
    check_as_before(cluster, db, seen, "a page of a database file is damaged")
    assert "must be reopened" not in seen.text()
