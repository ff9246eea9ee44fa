"""A connection to a removed WAL database gets no -wal, whatever has the database's name by now."""

import pytest

import modes
from harness import PYTHON, run, sql

reused_node = modes.reused_node  # a fixture

# The connection has not read yet, so it has not opened the -wal.
SCRIPT = """
import os, sqlite3, subprocess, sys

path, successor = sys.argv[1:]
old = sqlite3.connect(path, isolation_level=None)
os.unlink(path)
if successor == "own":
    new = sqlite3.connect(path)
elif successor != "none":
    script = "import sqlite3, sys; new = sqlite3.connect(sys.argv[1]); print(flush=True); sys.stdin.read()"
    other = subprocess.Popen([sys.executable, "-c", script, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    other.stdout.readline()
if successor == "touched":
    subprocess.run(["touch", path + "-wal"], check=True)
try:
    old.execute("INSERT INTO t VALUES(1)")
    print("written")
except sqlite3.Error as error:
    print(error.sqlite_errorname)
"""


@pytest.mark.parametrize(
    "successor, error",
    [
        ("none", "SQLITE_IOERR_FSTAT"),
        ("foreign", "SQLITE_CANTOPEN"),
        ("touched", "SQLITE_CANTOPEN"),
        ("own", "SQLITE_IOERR_FSTAT"),
    ],
)
def test_commit_to_a_removed_database_fails(shared_node, successor, error):
    node = shared_node
    name = f"store-{successor}"  # no pattern makes it a database
    sql(node, name, "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    result = run([PYTHON, "-c", SCRIPT, node.path(name), successor])
    assert result.out.strip() == error, result
    sql(node, name, "PRAGMA journal_mode=WAL; CREATE TABLE u(x)")
    assert sql(node, name, "SELECT name FROM sqlite_schema") == "u"
