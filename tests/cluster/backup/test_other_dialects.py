"""Databases that are sound for their application, but not in the opinion of the bundled SQLite."""

import sqlite3
import tarfile
from contextlib import closing

import pytest

from archives import archive_of
from backups import pack
from copies import dqlitefs, empty, fails, succeeds
from harness import sql

# A schema with a table t(x); a text in it; what another version or engine has in its place; and the objection to that.
OTHERS = {
    "generated": ("CREATE TABLE t(x, y AS (x || 'a') UNIQUE)", "'a'", "'b'", "missing from index"),
    "constraint": ("CREATE TABLE t(x CHECK(x > 0))", "x > 0", "x < 0", "CHECK constraint failed"),
    "raises": ("CREATE TABLE t(x CHECK(json('1')))", "'1'", "'{'", "malformed JSON"),
    "syntax": ("CREATE TABLE t(x)", "(x)", "(x) RANDOM ROWID", "malformed database schema"),
    "type": ("CREATE TABLE t(x INT) STRICT", "INT", "VARCHAR", "unknown datatype"),
    "method": ("CREATE TABLE t(x); CREATE INDEX i ON t(x)", "ON t(x)", "ON t USING fts(x)", "syntax error"),
}


def connect(path):
    db = sqlite3.connect(path, timeout=30, isolation_level=None)
    db.execute("PRAGMA writable_schema=ON")
    return db


def make(path, journal, schema, text, other):
    """Returns the open connection, so that the commits stay in a -wal."""
    db = connect(path)
    db.executescript(f"PRAGMA journal_mode={journal}; {schema}; INSERT INTO t(x) VALUES(1), (2)")
    db.executescript("CREATE TABLE plain(x); INSERT INTO plain VALUES('last')")
    db.execute("UPDATE sqlite_schema SET sql = replace(sql, ?, ?) WHERE tbl_name = 't'", (text, other))
    return db


def check_files(directory):
    for name, (_, _, other, _) in OTHERS.items():
        with closing(connect(directory / f"{name}.db")) as db:
            assert db.execute("SELECT x FROM plain").fetchall() == [("last",)]
            assert other in db.execute("SELECT group_concat(sql) FROM sqlite_schema").fetchone()[0]


@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_objection_fails_no_command_and_is_reported(workspace, node, journal):
    file, out = workspace.base / "backup.tar", workspace.base / "out"
    connections = [make(node.path(f"{name}.db"), journal, *other[:3]) for name, other in OTHERS.items()]
    if journal == "delete":  # an open one would be read from a temporary copy
        for db in connections:
            db.close()
    succeeds("backup", node.mnt, file)
    succeeds("export", node.mnt, out)
    for db in connections:
        db.close()
    check_files(out)
    with tarfile.open(file) as tar:
        assert tar.extractfile("syntax.db").read() == node.path("syntax.db").read_bytes()
    sql(node, "a.db", "CREATE TABLE t(x)")
    archive = archive_of(workspace, node)
    for words in (
        ("restore", file, "--check"),
        ("restore", archive, "--check"),
        ("restore", file, workspace.base / "unpacked"),
        ("restore", file, node.mnt, "--exact"),
        ("import", out, node.mnt),
    ):
        if "import" in words:
            empty(node.mnt)
        node.path("extra").touch()
        result = dqlitefs(*words)
        assert result.code == 0, result
        for name, (*_, objection) in OTHERS.items():
            lines = [line for line in result.err.splitlines() if f"{name}.db was checked only in part" in line]
            assert len(lines) == 1 and objection in lines[0], result
        assert node.path("extra").exists() == ("--exact" not in words)
        check_files(node.mnt)
    succeeds("verify", node.mnt)


def test_other_dialect_fails_if_it_is_cut_or_changed(workspace, node):
    file = workspace.base / "backup.tar"
    make(node.path("a.db"), "delete", *OTHERS["syntax"][:3]).close()
    succeeds("backup", node.mnt, file)
    file.write_bytes(file.read_bytes().replace(b"last", b"lost"))
    fails("does not match", "restore", file, "--check")
    cut = node.path("a.db").read_bytes()[:-4096]
    fails("is damaged", "restore", pack(file, {"a.db": cut}), "--check")
    (workspace.base / "in").mkdir()
    (workspace.base / "in/cut.db").write_bytes(cut)
    fails("its end is missing", "import", workspace.base / "in", node.mnt)
