"""What a connection without a journal and without fsync has committed is kept once it has closed."""

import os
import signal
import subprocess

import pytest
from harness import PATIENCE, PYTHON, Node, Workspace, sql, sql_file, until
from modes import MODES

TABLE = "CREATE TABLE t AS SELECT 2 AS v, zeroblob(1000) AS pad FROM generate_series(1, 200)"
ADD = "UPDATE t SET v = v + 1"  # from 2 on it changes no row's size, and so leaves page 1 alone
VALUES = "SELECT DISTINCT v FROM t; PRAGMA integrity_check"
UNSYNCED = "PRAGMA journal_mode=MEMORY; PRAGMA synchronous=OFF"
# The child keeps the handle, so that the daemon learns of the death before it learns of the close.
DYING = """
import os, signal, sqlite3, sys
path, style, script = sys.argv[1:]
connection = sqlite3.connect(f"file:{path}?{style}", uri=True)
connection.executescript(script)
if not os.fork():
    sys.stdin.read()
    os._exit(0)
if connection.in_transaction:
    os.stat(path)
else:
    connection.close()
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.fixture(scope="module", params=MODES)
def node(request):
    with Workspace() as workspace:
        started = Node(workspace, "n1", options=MODES[request.param]).start()
        until("the node leads", lambda: started.status()["role"] == "leader")
        yield started


def write_and_die(node, db, style, script):
    sql(node, db, TABLE)
    with subprocess.Popen([PYTHON, "-c", DYING, node.path(db), style, script], stdin=subprocess.PIPE) as writer:
        assert writer.wait(PATIENCE) == -signal.SIGKILL
        os.access(node.path(db), os.R_OK)


def test_exclusive_connection_may_use_a_journal_in_between(node, db):
    """Only its first commit raises the change counter."""
    sql(node, db, TABLE)
    commits = "".join(f"PRAGMA journal_mode={mode}; {ADD};" for mode in ("OFF", "DELETE", "OFF"))
    sql(node, db, f"PRAGMA locking_mode=EXCLUSIVE; PRAGMA synchronous=OFF; {commits}")
    assert sql(node, db, VALUES, busy_ms=10000) == "5\nok"


EXCLUSIVE_ENDS = {
    "unlock": f"PRAGMA journal_mode=OFF; {ADD}; PRAGMA synchronous=OFF; {ADD}; BEGIN; {ADD}; ROLLBACK;",
    "freed": "PRAGMA journal_mode=MEMORY; PRAGMA secure_delete=0; PRAGMA cache_size=8; BEGIN; PRAGMA user_version=1;"
    f"DELETE FROM t WHERE rowid < 32; ROLLBACK; {ADD}; {ADD};",
}


@pytest.mark.parametrize("end", EXCLUSIVE_ENDS)
def test_rollback_of_an_exclusive_connection_costs_no_commit(node, db, end):
    """The first ends its lock without asking for a read lock. The second spills only pages that it need not write."""
    sql(node, db, TABLE)
    sql(node, db, f"PRAGMA locking_mode=EXCLUSIVE; {EXCLUSIVE_ENDS[end]}")
    assert sql(node, db, VALUES, busy_ms=10000) == "4\nok"


def test_connection_leaves_exclusive_mode_while_a_child_has_its_journal(node, db):
    sql(node, db, TABLE)
    last = f"    connection.executescript('PRAGMA locking_mode=NORMAL; {ADD}')"
    program = DYING.replace("    connection.close()", last)
    command = [PYTHON, "-c", program, node.path(db), "", f"PRAGMA locking_mode=EXCLUSIVE; {ADD}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as writer:
        assert writer.wait(PATIENCE) == -signal.SIGKILL
    assert sql(node, db, VALUES, busy_ms=10000) == "4\nok"


@pytest.mark.parametrize("style", ["nolock=1", "vfs=unix-excl", "vfs=unix-dotfile", "vfs=unix-none"])
def test_kill_after_the_close_loses_nothing(node, db, style):
    write_and_die(node, db, style, f"{UNSYNCED}; {ADD}; {ADD}")
    assert sql(node, db, VALUES, busy_ms=10000) == "4\nok"


@pytest.mark.parametrize("style", ["nolock=1", "vfs=unix-excl"])
def test_kill_between_the_writes_of_a_commit_leaves_nothing(node, db, kill_at, style):
    """Each commit writes 51 pages."""
    sql(node, db, TABLE)
    gate = {"LD_PRELOAD": str(kill_at), "KILL_CALL": "pwrite", "KILL_SUFFIX": db, "KILL_WHEN": "after", "KILL_N": "70"}
    command = [PYTHON, "-c", DYING, node.path(db), style, f"PRAGMA journal_mode=MEMORY; {ADD}; {ADD}"]
    with subprocess.Popen(command, env=os.environ | gate, stdin=subprocess.PIPE) as writer:
        os.waitid(os.P_PID, writer.pid, os.WEXITED | os.WNOWAIT)  # older kernels forget how a collected process ended
        assert sql(node, db, VALUES, busy_ms=10000) == "3\nok"


def test_stat_after_a_spill_is_no_close(node, db):
    write_and_die(node, db, "nolock=1", f"{UNSYNCED}; PRAGMA cache_size=5; BEGIN; {ADD}")
    assert sql(node, db, VALUES, busy_ms=10000) == "2\nok"


def test_death_after_a_commit_and_a_spill_leaves_the_rows_of_a_local_disk(node, db, tmp_path):
    script = f"{UNSYNCED}; {ADD}; PRAGMA cache_size=5; BEGIN; {ADD}"
    sql_file(tmp_path / db, TABLE)
    subprocess.run([PYTHON, "-c", DYING, tmp_path / db, "nolock=1", script], input="", text=True, check=False)
    write_and_die(node, db, "nolock=1", script)
    query = "SELECT v, count(*) FROM t GROUP BY v; PRAGMA integrity_check"
    assert sql(node, db, query, busy_ms=10000) == sql_file(tmp_path / db, query)
    assert sql(node, db, "SELECT min(v) FROM t") == "3"
