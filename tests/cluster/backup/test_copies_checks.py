"""A check finds a database sound, damaged, or not fully checkable without its application."""

import sqlite3
import tarfile
from contextlib import closing

from archives import archive_of
from backups import pack
from copies import dqlitefs, empty, fails, succeeds
from harness import sql

PAGE = 4096
# A table t(x), and what its check lacks.
OWN = [
    ("CREATE TABLE t(x); CREATE INDEX i ON t(x COLLATE backwards)", "collation backwards"),
    ("CREATE TABLE t(x PRIMARY KEY COLLATE backwards) WITHOUT ROWID", "collation backwards"),
    ("PRAGMA encoding='UTF-16be'; CREATE TABLE t(x UNIQUE COLLATE backwards)", "collation backwards"),
    ("CREATE TABLE t(x); CREATE INDEX i ON t(twice(x))", "function twice"),
    ("CREATE TABLE t(x); CREATE INDEX i ON t(x) WHERE twice(x) > 'b'", "function twice"),
    ("CREATE TABLE t(x, y AS (twice(x)) NOT NULL)", "function twice"),
    ("CREATE TABLE t(x CHECK(x REGEXP '.'))", "function REGEXP"),
    ("CREATE TABLE t(x); CREATE INDEX i ON t(lower(x, 'tr_TR'))", "function lower"),
    ("CREATE TABLE t(x); CREATE INDEX i ON t(total(x), ntile(x))", "function total"),
    ("CREATE VIRTUAL TABLE t USING fts5(x, tokenize=porter)", "virtual table t"),
]


def application(path):
    db = sqlite3.connect(path, timeout=30, isolation_level=None)
    db.create_collation("backwards", lambda a, b: (a < b) - (a > b))
    for name in ("twice", "total", "ntile"):
        db.create_function(name, 1, lambda x: x + x, deterministic=True)
    for name in ("regexp", "lower"):
        db.create_function(name, 2, lambda a, b: len(a + b), deterministic=True)
    return closing(db)


def make(path, schema):
    with application(path) as db:
        db.executescript(f"{schema}; INSERT INTO t(x) VALUES('first'), ('second'), ('third')")
    return path.read_bytes()


def test_database_that_needs_its_application_is_copied_with_a_note(workspace, node):
    file, out = workspace.base / "backup.tar", workspace.base / "out"
    for i, (schema, _) in enumerate(OWN):
        make(node.path(f"own{i}.db"), schema)
    make(node.path("a.db"), "CREATE TABLE t(x COLLATE backwards); CREATE VIEW v AS SELECT twice(x) FROM t")
    succeeds("backup", node.mnt, file)
    succeeds("export", node.mnt, out)
    archive = archive_of(workspace, node)
    for words in (
        ("restore", file, "--check"),
        ("restore", archive, "--check"),
        ("restore", file, node.mnt, "--if-empty"),
        ("import", out, node.mnt),
    ):
        if node.mnt in words:
            empty(node.mnt)
        result = dqlitefs(*words)
        assert result.code == 0, result
        for i, ((_, lacked), line) in enumerate(zip(OWN, result.err.splitlines(), strict=True)):
            assert f"own{i}.db was checked only in part" in line and lacked in line
            with application(node.path(f"own{i}.db")) as db:
                assert db.execute("SELECT count(*) FROM t").fetchall() == [(3,)]
                assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]


def test_damage_is_found_beside_what_cannot_be_checked(workspace):
    sound = make(
        workspace.base / "a.db",
        "CREATE TABLE t(x UNIQUE COLLATE backwards CHECK(twice(x) > ''), y/*      */);"
        "CREATE TABLE \"1'\"(x UNIQUE); INSERT INTO \"1'\" VALUES('plain');"
        "CREATE TABLE u(x CHECK(twice(x) > '')); INSERT INTO u VALUES('a')",
    )
    torn = sound[: 2 * PAGE] + bytes(PAGE) + sound[3 * PAGE:]
    for code, finding, content in (
        (1, "page 3", torn),
        (1, "page 3", torn.replace(b"TABLE u(x CHECK", b"TABLE u(x) NOVA")),
        (0, "missing from index", sound.replace(b"plain", b"plane", 1)),
        (0, "NULL value in t.y", sound.replace(b"/*      */", b" NOT NULL ")),
    ):
        result = dqlitefs("restore", pack(workspace.base / "backup.tar", {"a.db": content}), "--check")
        assert result.code == code and finding in result.err, result


def test_damaged_database_keeps_no_other_file_from_being_restored(workspace, node):
    sound = make(workspace.base / "a.db", "CREATE TABLE t(x UNIQUE)")
    torn = {"cut.db": sound[:-PAGE], "odd.db": sound[:-1], "size.db": sound[:16] + b"\0\3" + sound[18:]}
    schema = sound[:100] + b"\xff" + sound[101:]  # the type of the schema's page
    file = pack(workspace.base / "backup.tar", {**torn, "schema.db": schema, "a.db": sound, "text": b"last"})
    for options in ([], ["--if-empty"]):
        empty(node.mnt)
        result = fails("schema.db was restored unchanged", "restore", file, node.mnt, *options)
        assert all(f"{name} was restored unchanged, as a regular file" in result.err for name in torn), result
        assert {name: node.path(name).read_bytes() for name in torn} == torn
        assert sorted(path.name for path in node.mnt.iterdir()) == sorted([*torn, "a.db", "schema.db", "text"])
        assert sql(node, "a.db", "SELECT count(*) FROM t") == "3"
    fails("keeps the bytes", "export", node.mnt, workspace.base / "export")
    succeeds("backup", node.mnt, file)
    with tarfile.open(file) as tar:
        assert tar.extractfile("schema.db").read() == schema
    succeeds("restore", archive_of(workspace, node), workspace.base / "out")
    assert (workspace.base / "out/schema.db").read_bytes() == schema


def test_damaged_name_in_the_list_is_not_taken_for_a_correction(workspace, node):
    backup = workspace.base / "names.tar"
    node.path("\U000e0041").write_text("text")
    succeeds("backup", node.mnt, backup)
    members, key, listed = backup.read_bytes().rpartition(b'"sha256"')
    damaged = listed.replace("\U000e0041".encode(), "\U000e0042".encode())
    assert damaged != listed
    backup.write_bytes(members + key + damaged)
    fails("does not match its list", "restore", backup, "--check")
