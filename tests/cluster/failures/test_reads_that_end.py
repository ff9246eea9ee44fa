"""Readers whose daemon ends, or whose database is replaced, beneath them: they get errors, and never one
that speaks of damage. SQLite makes SQLITE_CORRUPT of some errors of read(2), and some applications remove
the database then."""

import signal
import subprocess
import time

import pytest

from cold_readers import start_readers
from fetching import Fetches, flood, outgrow
from harness import (
    PROGRAM,
    PYTHON,
    Cluster,
    Connection,
    LossyDisk,
    Node,
    SqlError,
    drop_cache,
    over_io_uring,
    run,
    sql,
    until,
)

MODES = ("wal", "delete")
SETTINGS = ["dev_fuse-single", "dev_fuse-all", "io_uring-single", "io_uring-all"]
JOURNALS = ["delete", "truncate", "persist"]
DAMAGE = ("SQLITE_CORRUPT", "SQLITE_NOTADB", "SQLITE_ERROR")  # the last: "no such table"


@pytest.fixture
def options(request):
    transport, mode = request.param.split("-")
    options = ["--fuse-uring=off"] if transport == "dev_fuse" else over_io_uring()
    if not options:
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    return [*options, f"--mode={mode}"]


def make(node, db, mode, rows=200):
    sql(
        node,
        db,
        f"PRAGMA journal_mode={mode}; CREATE TABLE t(v, x);"
        f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<{rows})"
        " INSERT INTO t SELECT 0, randomblob(3000) FROM n; PRAGMA wal_checkpoint(TRUNCATE);",
        busy_ms=10000,
    )


def reopening(soak):
    """Options for readers that outlast a long step."""
    return ["reopen"] if soak else ["reopen", "rest"]


def check(results, ended=True):
    for result in results:
        assert not [name for name in result["errors"] if name.startswith(DAMAGE)], result
        assert not result["wrong"], result
        assert not ended or result["errors"], f"never noticed: {result}"


@pytest.mark.soak(unless=["dev_fuse-single-sigterm", "dev_fuse-all-umount", "io_uring-all-kill9"])
@pytest.mark.parametrize("how", ["sigterm", "kill9", "umount"])
@pytest.mark.parametrize("options", SETTINGS, indirect=True)
def test_readers_of_a_node_that_ends_hear_of_no_damage(workspace, options, how, soak):
    node = Node(workspace, "n1", options=options).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    for mode in MODES:
        make(node, f"{mode}.db", mode)
    for _ in range(10 if soak else 1):
        readers = start_readers(node, [f"{mode}.db" for mode in MODES], each=3 if soak else 1)
        if how == "sigterm":
            node.process.send_signal(signal.SIGTERM)
        elif how == "umount":
            # what the applications hold open stays behind
            assert run(["umount", "-l", str(node.mnt)]).code == 0
            node.process.send_signal(signal.SIGTERM)
        else:
            node.kill9()
        node.wait_ended()
        check([reader.saw() for reader in readers])
        node.start()
        until("the node leads", lambda: node.status()["role"] == "leader")


@pytest.mark.soak(unless=["dev_fuse-all"])
@pytest.mark.limit(240)
@pytest.mark.parametrize("options", SETTINGS, indirect=True)
def test_readers_of_a_node_that_fetches_hear_of_no_damage(workspace, options, soak):
    cluster = Cluster(workspace, options=["--log-size", "4M", *options]).start()
    leader, (follower, _) = cluster.leader(), cluster.followers()
    for mode in MODES:
        make(leader, f"{mode}.db", mode)
    cluster.check_sound("wal.db")
    readers = start_readers(follower, [f"{mode}.db" for mode in MODES], *reopening(soak), each=2 if soak else 1)
    for turn in range(1, 20 if soak else 2):
        fetches = Fetches(follower)
        follower.pause()
        for mode in MODES:
            sql(leader, f"{mode}.db", f"UPDATE t SET v={turn}", timeout=60, busy_ms=40000)
        flood(leader, "flood.db")
        outgrow(leader, "other.db")
        follower.resume()
        fetches.wait()
        until(
            "the follower serves",
            lambda: follower.status()["state"] == "serving",
            30,
        )
        time.sleep(1 if soak else 0.2)
    check([reader.stop() for reader in readers], ended=False)


@pytest.mark.soak(unless=["io_uring-single"])
@pytest.mark.parametrize("options", SETTINGS, indirect=True)
def test_readers_beside_transfers_hear_of_no_damage(workspace, options, soak):
    cluster = Cluster(workspace, options=["--election-timeout", "3000", *options]).start()
    for mode in MODES:
        make(cluster.leader(), f"{mode}.db", mode)
        cluster.check_sound(f"{mode}.db")
    readers = [
        reader
        for node in cluster.nodes[:2]
        for reader in start_readers(node, [f"{mode}.db" for mode in MODES], *reopening(soak), each=1)
    ]
    for turn in range(1, 20 if soak else 2):
        leader = cluster.wait_leader()
        for mode in MODES:
            sql(leader, f"{mode}.db", f"UPDATE t SET v={turn}", timeout=60, busy_ms=40000)
        assert run([PROGRAM, "transfer", str(leader.mnt)]).code == 0
        cluster.wait_leader(other_than=leader)
    check([reader.stop() for reader in readers], ended=False)


@pytest.mark.soak(
    unless=["dev_fuse-single-delete-sigterm", "dev_fuse-all-memory-sigterm", "io_uring-single-persist-umount"]
)
@pytest.mark.parametrize("how", ["sigterm", "umount"])
@pytest.mark.parametrize("mode", ["delete", "persist", "memory"])
@pytest.mark.parametrize("options", SETTINGS, indirect=True)
def test_what_was_not_committed_is_not_read_once_the_node_has_ended(
    workspace, options, mode, how
):
    """A writer whose cache spilled: its pages are in the kernel's cache. It goes when the node has gone, and
    what it left looks as if no journal undid it, since nobody can tell any more whether there is one."""
    node = Node(workspace, "n1", options=options).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    make(node, "d.db", "delete", rows=100)
    sql(node, "d.db", "CREATE TABLE other(y)")
    reader = Connection(node, "d.db", busy_ms=0)
    reader.execute("PRAGMA cache_size=5")
    assert reader.execute("SELECT min(v), max(v) FROM t") == [(0, 0)]
    writer = Connection(node, "d.db", busy_ms=0)
    writer.execute(f"PRAGMA journal_mode={mode}")
    writer.execute("PRAGMA cache_size=2")
    writer.execute("BEGIN")
    writer.execute("UPDATE t SET v=1")
    # All of it comes into the kernel's cache; a read there takes no lock.
    assert writer.execute("SELECT min(v), max(v) FROM t") == [(1, 1)]
    assert run(["cat", str(node.path("d.db"))]).code == 0
    if how == "umount":
        assert run(["umount", "-l", str(node.mnt)]).code == 0
    node.process.send_signal(signal.SIGTERM)
    node.wait_ended()
    writer.kill9()
    try:
        seen = reader.execute("SELECT min(v), max(v) FROM t")
    except SqlError as error:
        assert error.code.startswith("SQLITE_IOERR"), error
    else:
        assert seen == [(0, 0)]


SPILLING = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=5, isolation_level=None)
db.execute("PRAGMA cache_size=2")
db.execute(f"PRAGMA journal_mode={sys.argv[2]}")
while True:
    try:
        db.execute("BEGIN IMMEDIATE")
        db.execute("UPDATE t SET v=v+1")
        print("written", flush=True)
        db.execute("COMMIT")
    except sqlite3.Error:
        if db.in_transaction:
            db.execute("ROLLBACK")
        break
db.close()
"""


@pytest.mark.soak(unless=["dev_fuse-all-delete", "io_uring-single-memory"])
@pytest.mark.parametrize("mode", [*JOURNALS, "memory"])
@pytest.mark.parametrize("options", SETTINGS, indirect=True)
def test_readers_of_a_node_that_ends_beneath_a_writer_see_whole_transactions(
    workspace, options, mode, soak
):
    """The writer cannot finish what it is at, and gives up its lock. From then on only its -journal, which
    SQLite finds by its path, tells readers that it was not committed; or it has none, and nothing may be left."""
    node = Node(workspace, "n1", options=options).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    make(node, "d.db", mode, rows=100)
    for _ in range(20 if soak else 1):
        readers = start_readers(node, ["d.db"], each=2)
        writer = subprocess.Popen(
            [PYTHON, "-B", "-c", SPILLING, str(node.path("d.db")), mode],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        workspace.children.append(writer)
        for _ in range(5):
            assert writer.stdout.readline() == b"written\n"
        node.process.send_signal(signal.SIGTERM)
        node.wait_ended()
        writer.stdout.read()
        writer.wait(20)
        check([reader.saw() for reader in readers])
        node.start()
        until("the node leads", lambda: node.status()["role"] == "leader")


@pytest.mark.soak(unless=["dev_fuse-single-delete", "dev_fuse-all-persist", "io_uring-all-truncate"])
@pytest.mark.parametrize("mode", JOURNALS)
@pytest.mark.parametrize("options", SETTINGS, indirect=True)
def test_transaction_under_a_journal_that_nobody_sees_any_more_is_taken_back(
    workspace, options, mode
):
    node = Node(workspace, "n1", options=options).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    make(node, "d.db", mode, rows=100)
    reader = Connection(node, "d.db", busy_ms=0)
    assert reader.execute("SELECT min(v), max(v) FROM t") == [(0, 0)]
    writer = Connection(node, "d.db", busy_ms=0)
    writer.execute("PRAGMA cache_size=2")
    writer.execute("BEGIN")
    writer.execute("UPDATE t SET v=1")
    assert run(["umount", "-l", str(node.mnt)]).code == 0
    until("it says so", lambda: "it was rolled back" in node.log_text())
    for statement in ("COMMIT", "SELECT min(v), max(v) FROM t"):
        with pytest.raises(SqlError) as error:
            writer.execute(statement)
        assert error.value.code.startswith("SQLITE_IOERR"), error.value
    with pytest.raises(SqlError) as error:
        reader.execute("SELECT min(v), max(v) FROM t")
    assert error.value.code.startswith("SQLITE_IOERR"), error.value
    writer.close()
    reader.close()
    node.wait_ended()
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    assert sql(node, "d.db", "SELECT min(v), max(v) FROM t") == "0|0"


def test_page_that_the_disk_cannot_read_is_no_corruption(workspace):
    """EIO of the node's own disk, too, becomes another error."""
    disk = LossyDisk(workspace, "disk")
    node = Node(workspace, "n1", options=["--scrub-rate", "0"], disk=disk).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    make(node, "d.db", "delete", rows=100)
    reader = Connection(node, "d.db")
    assert reader.value("SELECT count(*) FROM t") == 100
    reader.execute("PRAGMA cache_size=2")
    drop_cache(node, "d.db")
    disk.command("fail", "read", "d.db", 1000)
    with pytest.raises(SqlError) as caught:
        reader.value("SELECT sum(length(x)) FROM t")
    assert caught.value.code.startswith("SQLITE_IOERR"), caught.value
