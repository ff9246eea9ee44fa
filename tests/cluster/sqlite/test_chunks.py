"""Files that SQLite makes longer than the database: SQLITE_FCNTL_CHUNK_SIZE and SQLITE_FCNTL_SIZE_HINT (Firefox
and others use them), and mmap_size. What is behind the last page is nobody's."""

import os
import signal
from pathlib import Path

import pytest

from fetching import Fetches
from harness import PYTHON, WORKERS, Connection, drop_cache, flip, run, sql, until

CHUNK = 1 << 20
FILL = (
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300)"
    " INSERT INTO t SELECT i, randomblob(300) FROM n"
)


def chunked(node, db, statements, chunk=CHUNK, hint=0):
    result = run(
        [PYTHON, "-BS", WORKERS / "chunked.py", node.path(db), chunk, hint],
        timeout=60,
        stdin="\n".join(statements) + "\n",
    )
    assert result.code == 0, result


def size(node, db):
    return os.stat(node.data / db).st_size


def pages_bytes(node, db):
    entry = node.database(db)
    return entry["pages"] * entry["page_size"]


@pytest.mark.soak(unless=["1048576-0", "100000-67108864"])
@pytest.mark.parametrize("mmap", [0, 1 << 26])
@pytest.mark.parametrize("chunk", [CHUNK, 100_000])
def test_checkpoints_round_the_size_up(shared_cluster, db, chunk, mmap):
    leader = shared_cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a, b);")
    checkpoint = "PRAGMA wal_checkpoint(TRUNCATE)"
    with Connection(leader, db) as other:
        other.value("SELECT count(*) FROM t")
        chunked(
            leader,
            db,
            [f"PRAGMA mmap_size={mmap}", FILL, checkpoint, FILL, FILL, checkpoint],
            chunk,
        )
        assert os.stat(leader.data / f"{db}-wal").st_size == 0
        assert size(leader, db) % chunk == 0
        assert size(leader, db) >= pages_bytes(leader, db)
        # and down, to what is needed then
        chunked(leader, db, ["DELETE FROM t WHERE a > 20", "VACUUM", FILL, checkpoint], chunk)
        assert size(leader, db) % chunk == 0
        assert pages_bytes(leader, db) <= size(leader, db) < pages_bytes(leader, db) + chunk
        assert other.value("SELECT count(*) FROM t") == 360
    shared_cluster.check_sound(db)
    told = [line for line in leader.log_text().splitlines() if f"database={db}" in line]
    assert not [line for line in told if "refused" in line]


@pytest.mark.soak(unless=["DELETE", "PERSIST", "OFF"])
@pytest.mark.parametrize("journal", ["DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF"])
def test_rollback_modes(shared_cluster, db, journal):
    leader = shared_cluster.leader()
    sql(leader, db, "CREATE TABLE t(a, b);")
    shrink = ["DELETE FROM t WHERE a > 20", "VACUUM"]
    undo = ["BEGIN", "PRAGMA cache_size=5", FILL, "ROLLBACK"] if journal != "OFF" else []
    chunked(leader, db, [f"PRAGMA journal_mode={journal}", FILL, FILL, *undo, *shrink, FILL])
    assert sql(leader, db, "SELECT count(*) FROM t; PRAGMA integrity_check;") == "340\nok"
    shared_cluster.check_sound(db)
    assert size(leader, db) >= pages_bytes(leader, db)


@pytest.mark.soak(unless=["DELETE", "MEMORY"])
@pytest.mark.parametrize("journal", ["DELETE", "TRUNCATE", "PERSIST", "MEMORY"])
def test_mapping_shrinks_with_the_database(shared_cluster, db, journal):
    """SQLite reads free pages that it has never written. Through too long a mapping, that is SIGBUS."""
    leader = shared_cluster.leader()
    sql(leader, db, "PRAGMA auto_vacuum=FULL; CREATE TABLE t(b);")
    pragmas = [f"journal_mode={journal}", "secure_delete=OFF", "mmap_size=9999999", "cache_size=10"]
    churn = "INSERT INTO t VALUES(zeroblob({})); DELETE FROM t;".format
    shrink = f"BEGIN; {churn(1_000_000)} COMMIT"
    reuse = f"BEGIN; {churn(300_000)} {churn(330_000)} COMMIT"
    statements = [churn(1_000_000), reuse, shrink, reuse]
    chunked(leader, db, [*(f"PRAGMA {pragma}" for pragma in pragmas), *statements], chunk=0)
    assert size(leader, db) == pages_bytes(leader, db) == 3 * 4096
    shared_cluster.check_sound(db)


@pytest.mark.leader_only
@pytest.mark.parametrize(
    ("journal", "killed"), [("MEMORY", False), pytest.param("OFF", False, marks=pytest.mark.soak), ("DELETE", True)]
)
def test_mapping_made_between_a_commit_and_its_truncation(shared_cluster, db, kill_at, journal, killed):
    """In the mode `all`, the writer's lock would keep the other node out."""
    leader = shared_cluster.leader()
    other = next(node for node in shared_cluster.nodes if node is not leader)
    sql(leader, db, "CREATE TABLE t AS SELECT randomblob(1000000) AS b; DELETE FROM t")
    stop = {"KILL_CALL": "ftruncate", "KILL_SUFFIX": db, "KILL_WHEN": "before", "KILL_N": "1", "KILL_STOPS": "1"}
    with Connection(other, db, busy_ms=30000) as mapper:
        with Connection(leader, db, busy_ms=30000, env={"LD_PRELOAD": str(kill_at), **stop}) as writer:
            writer.execute(f"PRAGMA journal_mode={journal}")
            writer.send("VACUUM")
            until("it stands still", lambda: "(stopped)" in Path(f"/proc/{writer.process.pid}/status").read_text())
            for pragma in ("secure_delete=OFF", "mmap_size=9999999", "cache_size=10"):
                mapper.execute(f"PRAGMA {pragma}")
            assert mapper.execute("SELECT * FROM t") == []
            if killed:
                writer.kill9()
            else:
                writer.process.send_signal(signal.SIGCONT)
                writer.receive()
        shared_cluster.have_lead(other)
        mapper.execute("BEGIN")
        for length in (300_000, 330_000):
            mapper.execute("INSERT INTO t VALUES(zeroblob(?))", length)
            mapper.execute("DELETE FROM t")
        mapper.execute("COMMIT")
    shared_cluster.check_sound(db)
    end = pages_bytes(leader, db)
    assert (other.data / db).read_bytes()[:end] == (leader.data / db).read_bytes()


@pytest.mark.soak(unless=["WAL-chunk-mapped", "DELETE-plain-mapped", "DELETE-chunk-read"])
@pytest.mark.parametrize("mmap", [0, 1 << 26], ids=["read", "mapped"])
@pytest.mark.parametrize("chunk", [0, CHUNK], ids=["plain", "chunk"])
@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_hint_begins_nothing(shared_cluster, db, journal, chunk, mmap):
    """It comes outside of a transaction, and without a lock."""
    leader = shared_cluster.leader()
    sql(leader, db, f"PRAGMA journal_mode={journal}; CREATE TABLE t(a, b);")
    with Connection(leader, db) as other:
        other.value("SELECT count(*) FROM t")
        version = leader.database(db)["version"]
        chunked(leader, db, [f"PRAGMA mmap_size={mmap}"], chunk, hint=3 << 20)
        assert leader.database(db)["version"] == version
        chunked(leader, db, [FILL], chunk, hint=5 << 20)
        other.execute(FILL)
        assert other.value("SELECT count(*) FROM t") == 600
    shared_cluster.check_sound(db)


def test_copy_restart_repair_and_another_leader(cluster, workspace, db):
    """With a size that is no multiple of the page's."""
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a, b);")
    chunked(leader, db, [FILL, "PRAGMA wal_checkpoint(TRUNCATE)"], chunk=100_000)
    assert size(leader, db) % 4096 != 0
    # a copy of it, there and back
    copy = workspace.base / "copy.db"
    assert run(["cp", leader.path(db), copy]).code == 0
    assert run(["cp", copy, leader.path(f"copy_{db}")]).code == 0
    query = "SELECT count(*), sum(length(b)) FROM t; PRAGMA integrity_check;"
    rows = sql(leader, db, query)
    cluster.check_sound(f"copy_{db}")
    assert cluster.wait_same(f"copy_{db}", query) == rows
    # the log again, over a file that is longer
    chunked(leader, db, [FILL, "PRAGMA wal_checkpoint(TRUNCATE)"], chunk=100_000)
    rows = sql(leader, db, query)
    leader.kill9()
    leader.start()
    leader_now = cluster.wait_follows(30)
    cluster.check_sound(db)
    assert cluster.wait_same(db, query) == rows
    # what is behind the last page is not looked at, what is before it is repaired
    victim = next(node for node in cluster.nodes if node is not leader_now)
    pages = pages_bytes(victim, db)
    os.truncate(victim.data / db, pages + 50_000)
    drop_cache(victim, db)
    flip(victim.data / db, pages + 1000)
    fetches = Fetches(victim)
    assert sql(victim, db, query, busy_ms=5000) == rows
    assert "damaged" not in fetches.text()
    drop_cache(victim, db)
    flip(victim.data / db, 4096 * 10 + 100)
    run(["cat", victim.path(db)])
    fetches.wait_repaired()
    until("it is repaired", lambda: sql(victim, db, query, busy_ms=5000) == rows, 30)
    sql(leader_now, db, "INSERT INTO t VALUES(0, 'x')", busy_ms=10000)
    cluster.check_sound(db)
