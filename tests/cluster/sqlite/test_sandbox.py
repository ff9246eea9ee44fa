"""SQLite in a sandbox such as gVisor, which hides its locks, keeps its files open, and removes and cuts them."""

import pytest

import modes
from harness import PYTHON, Connection, SqlError, run, sql
from modes import each_mode
from preloads import preloaded

reused_node = modes.reused_node  # a fixture

GROW = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300) INSERT INTO t SELECT randomblob(900) FROM n"
# Commits, rollbacks before and after a spill, and every truncation that SQLite makes.
WORK = f"""CREATE TABLE t(x); INSERT INTO t VALUES(1); BEGIN; INSERT INTO t VALUES(9); ROLLBACK;
    PRAGMA cache_size=5; BEGIN; {GROW}; ROLLBACK; {GROW}; DELETE FROM t WHERE rowid > 1; VACUUM;
    PRAGMA wal_checkpoint(TRUNCATE); INSERT INTO t VALUES(2);"""
SETTINGS = [
    "journal_mode=DELETE",
    "journal_mode=TRUNCATE",
    "journal_mode=PERSIST",
    "journal_mode=WAL",
    "journal_mode=MEMORY",
    "synchronous=OFF",
    "locking_mode=EXCLUSIVE",
    "auto_vacuum=FULL",
]


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return str(preloaded(tmp_path_factory, "sandbox"))


@pytest.fixture(params=["gofer", "direct"])
def sandbox(request, library):
    return {"LD_PRELOAD": library, "SANDBOX": request.param}


def warnings(node, db):
    return [line for line in node.log_text().splitlines() if " W " in line and f"database={db}" in line]


def spill(writer):
    for statement in ("PRAGMA cache_size=5", "BEGIN", GROW):
        writer.execute(statement)


@each_mode
@pytest.mark.parametrize("setting", SETTINGS)
def test_sandboxed_commits_reach_every_node(shared_cluster, db, sandbox, setting, mount_mode):
    leader = shared_cluster.wait_leader()
    sql(leader, db, f"PRAGMA {setting}; {WORK}", env=sandbox)
    assert not warnings(leader, db)
    for node in shared_cluster.nodes:
        assert sql(node, db, "SELECT x FROM t", busy_ms=5000) == "1\n2"
    shared_cluster.check_sound(db)


def test_next_sandbox_rolls_back_a_killed_one(shared_node, db, sandbox):
    sql(shared_node, db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    with Connection(shared_node, db) as idle:  # else the daemon would discard the transaction itself
        idle.execute("SELECT x FROM t")
        writer = Connection(shared_node, db, env=sandbox)
        spill(writer)
        writer.kill9()
        assert sql(shared_node, db, "INSERT INTO t VALUES(2); SELECT x FROM t", env=sandbox) == "1\n2"
    assert not warnings(shared_node, db)


def test_other_program_cannot_end_a_sandboxs_journal(shared_node, db, sandbox):
    remove = "import os, sys; keep = open(sys.argv[1], 'r+b'); os.unlink(sys.argv[1] + '-journal')"
    sql(shared_node, db, "CREATE TABLE t(x)")
    with Connection(shared_node, db, env=sandbox) as writer:
        spill(writer)
        assert "busy" in run([PYTHON, "-c", remove, shared_node.path(db)]).err
        writer.execute("COMMIT")
    assert sql(shared_node, db, "SELECT count(*) FROM t") == "300"


def test_sandbox_cannot_commit_half_a_transaction(shared_node, db, sandbox):
    program = f"""import os, sqlite3, sys
connection = sqlite3.connect(sys.argv[1], isolation_level=None)
connection.executescript("PRAGMA cache_size=5; BEGIN; {GROW}")
os.unlink(sys.argv[1] + "-journal")"""
    sql(shared_node, db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    assert "busy" in run([PYTHON, "-c", program, shared_node.path(db)], env=sandbox).err
    assert sql(shared_node, db, "PRAGMA integrity_check; SELECT x FROM t") == "ok\n1"


@pytest.mark.parametrize("mode", ["DELETE", "TRUNCATE", "WAL"])
def test_sandbox_beside_a_writer_on_another_node_loses_nothing(shared_cluster, db, sandbox, mode):
    leader, follower = shared_cluster.wait_leader(), shared_cluster.followers()[0]
    sql(leader, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
    with Connection(leader, db, env=sandbox) as writer:
        for statement in (f"PRAGMA journal_mode={mode}", "BEGIN", "INSERT INTO t VALUES(1)"):
            writer.execute(statement)
        sql(follower, db, "INSERT INTO t VALUES(2)", busy_ms=20000)
        with pytest.raises(SqlError):  # it has read the state before that commit
            writer.execute("COMMIT")
    for node in shared_cluster.nodes:
        assert sql(node, db, "SELECT x FROM t", busy_ms=5000) == "2"
    shared_cluster.check_sound(db)


def test_sandbox_cannot_shorten_the_wal_index_under_the_daemon(cluster, db, sandbox):
    leader, follower = cluster.wait_leader(), cluster.followers()[0]
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    with Connection(leader, db, busy_ms=5000) as writer, Connection(follower, db, busy_ms=5000) as reader:
        reader.execute("SELECT x FROM t")
        writer.execute("INSERT INTO t VALUES(1)")
        with pytest.raises(SqlError, match="disk I/O error"):
            sql(follower, db, "SELECT x FROM t", env=sandbox)
        assert "refused to shorten a -shm" in warnings(follower, db)[0]
        writer.execute("INSERT INTO t VALUES(2)")
        assert reader.execute("SELECT x FROM t") == [(1,), (2,)]


def test_idle_connection_does_not_let_its_process_cut_the_database(shared_node, db):
    program = f"""import os, sqlite3, sys
connection = sqlite3.connect(sys.argv[1], isolation_level=None)
connection.executescript("CREATE TABLE t(x); {GROW}")
os.ftruncate(os.open(sys.argv[1], os.O_WRONLY), 4096)"""
    assert "busy" in run([PYTHON, "-c", program, shared_node.path(db)]).err
    assert sql(shared_node, db, "SELECT count(*) FROM t") == "300"
