"""A writer without a busy timeout gets no error from the commands that read its database."""

import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from backups import backup, ok, unpack
from harness import PROGRAM, Cluster, Connection, run, sql, sql_file, until

ROUNDS = 3


def run_commands(node, folder):
    with subprocess.Popen([PROGRAM, "archive", node.mnt, folder / "archive"]) as archiver:
        try:
            for i in range(ROUNDS):
                ok(PROGRAM, "backup", node.mnt, folder / f"{i}.tar")
                ok(PROGRAM, "export", node.mnt, folder / "exported")
                ok(PROGRAM, "verify", node.mnt)
            until("the archive has a base", lambda: list(folder.glob("archive/*-base-*.tar.zst")))
        finally:
            archiver.terminate()


@pytest.mark.parametrize("mode", ["all", "single"])
@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_commands_fail_no_transaction(workspace, tmp_path, journal, mode):
    node = Cluster(workspace, options=["--mode=single"] if mode == "single" else []).start().wait_leader()
    sql(node, "a.db", f"PRAGMA journal_mode={journal}; CREATE TABLE t(n)", busy_ms=5000)
    writer = sqlite3.connect(node.path("a.db"), timeout=0, isolation_level=None)
    count = 0
    try:
        with ThreadPoolExecutor() as pool:
            commands = pool.submit(run_commands, node, tmp_path)
            while not commands.done():
                writer.executescript("BEGIN; SELECT max(rowid) FROM t; INSERT INTO t VALUES(1); COMMIT")
                count += 1
            commands.result()
    finally:
        writer.close()
    assert sql(node, "a.db", "SELECT count(*) FROM t") == str(count)
    for copy in unpack(tmp_path / f"{ROUNDS - 1}.tar", tmp_path / "unpacked"), tmp_path / "exported":
        assert sql_file(copy / "a.db", "PRAGMA integrity_check; SELECT count(*) > 0 FROM t").split() == ["ok", "1"]


def test_backup_does_not_wait_for_an_open_transaction_in_wal_mode(node, tmp_path):
    sql(node, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(n)")
    with Connection(node, "a.db") as writer:
        writer.execute("BEGIN IMMEDIATE")
        writer.execute("INSERT INTO t VALUES(1)")
        result = backup(node, tmp_path / "a.tar")
        assert result.code == 0, result
        writer.execute("COMMIT")
    assert sql_file(unpack(tmp_path / "a.tar", tmp_path / "unpacked") / "a.db", "SELECT count(*) FROM t") == "0"


@pytest.mark.parametrize("name", ["a.db", "sub/a.db"])
def test_damaged_database_that_is_open_replaces_no_earlier_export(node, tmp_path, name):
    node.path("sub").mkdir()
    with closing(sqlite3.connect(node.path(name), isolation_level=None)) as writer:
        writer.executescript("CREATE TABLE t(n); INSERT INTO t VALUES(7)")
        ok(PROGRAM, "export", node.mnt, tmp_path / "exported")
    with open(node.path(name), "r+b") as file:
        file.seek(100)
        file.write(b"\xff")  # the type of the schema's page
    with closing(sqlite3.connect(node.path(name))):
        result = run([PROGRAM, "export", node.mnt, tmp_path / "exported"])
    assert result.code == 1 and "malformed" in result.err, result
    assert sql_file(tmp_path / "exported" / name, "SELECT n FROM t") == "7"
