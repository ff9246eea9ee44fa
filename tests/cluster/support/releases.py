"""Clusters that change their release or format level."""

import pytest

import former
from fetching import LARGE_PAGES
from harness import Connection, run, sql

OLDEST = 10  # RLOG_FORMAT_OLDEST, the format level of the previous release
STREAMED_ROWS = 5000  # beyond START_BYTES of walrepl/txn/streaming.c


def change(node, program):
    """Stop a node, and start it as another version."""
    if node.running:
        node.stop()
    node.program = program
    node.start()


def shell(*words):
    result = run(words)
    assert result.code == 0, f"{' '.join(map(str, words))}: {result}"


def write_all_kinds(node, db, streams=True):
    """Everything that leads to an entry of a kind of its own. Returns the databases that are there then.

    `streams`: also a transaction so large that its parts are sent before it is rolled back."""
    wal, journal, moved = f"wal_{db}", f"journal_{db}", f"moved_{db}"
    sql(node, wal, f"{LARGE_PAGES} PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1);")
    sql(node, journal, "CREATE TABLE t(x); INSERT INTO t VALUES(1);")
    sql(node, journal, "INSERT INTO t VALUES(2);")
    # several parts, and those of one that was sent in part when it was taken back
    for rows, end in [(300, "COMMIT"), (STREAMED_ROWS, "ROLLBACK")][: 1 + streams]:
        script = f"""PRAGMA cache_size=20; BEGIN;
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<{rows})
            INSERT INTO t SELECT randomblob(3900) FROM n; {end};"""
        sql(node, wal, script, timeout=60, busy_ms=5000)
    sql(node, wal, "INSERT INTO t VALUES(2);", busy_ms=5000)
    # two databases at once
    with Connection(node, journal, busy_ms=5000) as connection:
        connection.execute("ATTACH ? AS other", str(node.path(moved)))
        connection.execute("CREATE TABLE other.t(x)")
        connection.execute("BEGIN")
        connection.execute("INSERT INTO main.t VALUES(3)")
        connection.execute("INSERT INTO other.t VALUES(3)")
        connection.execute("COMMIT")
    # names and attributes
    kept, gone = f"kept_{db}.d", f"gone_{db}.d"
    shell("mkdir", node.path(kept), node.path(gone))
    shell("rmdir", node.path(gone))
    shell("mv", node.path(moved), node.path(kept) / moved)
    shell("chmod", "640", node.path(journal))
    sql(node, f"gone_{db}", "CREATE TABLE t(x);")
    shell("rm", node.path(f"gone_{db}"))
    # not by SQLite
    copy = node.dir / "copy.db"
    copy.unlink(missing_ok=True)
    shell("sqlite3", copy, "CREATE TABLE t(x); INSERT INTO t VALUES('copied');")
    shell("cp", copy, node.path(f"copied_{db}"))
    return [wal, journal, f"{kept}/{moved}", f"copied_{db}"]


def no_complaints(nodes):
    """Nobody was told something that it did not understand, or had to get its databases anew."""
    for node in nodes:
        for line in node.log_text().splitlines():
            for word in ("speaks something else", "follow the protocol", "damage", "later version", "another version"):
                assert word not in line, f"{node}: {line}"


@pytest.fixture
def release():
    return former.program()


def levels(cluster):
    return {node.status()["format"]["needed"] for node in cluster.nodes}
