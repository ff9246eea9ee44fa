"""A transaction on a node that does not lead outlives a change of leader, and leadership drifts to the busiest node."""

import os
import time
from contextlib import suppress
from pathlib import Path

import pytest

from harness import PROGRAM, Cluster, Connection, Workspace, Writer, run, until

PAGE_BYTES = 4096
PART_PAGES = 256
STREAMED_PAGES = 4096
IDLE_SECONDS = 5  # without a write, after which the early parts are discarded
SENT_AGAIN = "sending a large transaction again"
DRIFT_SECONDS = 16  # the most that the periods of fusefs/daemon/drift.h take


@pytest.fixture(scope="module")
def started():
    with Workspace() as workspace:
        cluster = Cluster(workspace)
        yield cluster.start()


@pytest.fixture
def trio(started):
    started.restart_dead()
    started.wait_voters()
    started.wait_follows()
    started.wait_caught_up()
    return started


def unread_bytes(node):
    """The most that waits in one connection to the node's port."""
    port = f":{int(node.address.rsplit(':', 1)[1]):04X}"
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return max(int(row[4].split(":")[1], 16) for row in rows if row[1].endswith(port))


def parts_bytes(node):
    """What the node keeps of open transactions, in files without a name."""
    total = 0
    for fd in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            target = os.readlink(fd)
            if target.startswith(str(node.data)) and target.endswith("(deleted)"):
                total += fd.stat().st_size
    return total


def wait_early_parts(leader, pages):
    """Until no part is on its way, which would pass for the commit. On a slow machine they are discarded instead."""
    idle = time.monotonic() + IDLE_SECONDS

    def check():
        kept = parts_bytes(leader)
        return kept > (pages // PART_PAGES - 0.5) * PART_PAGES * PAGE_BYTES or (not kept and time.monotonic() > idle)

    until("the early parts are delivered", check)


def commit_into_a_dying_leader(cluster, connection):
    """The leader dies with entries of the commit unread. Returns when the commit has."""
    leader = cluster.wait_follows()
    leader.pause()
    connection.send("COMMIT")
    until("the commit is on its way", lambda: unread_bytes(leader) > PAGE_BYTES)
    leader.kill9()
    leader.paused = False
    connection.receive(timeout=60)


def insert(connection, schema, rows):
    connection.execute(
        f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows}) "
        f"INSERT INTO {schema}.t SELECT zeroblob(3000) FROM n",
        timeout=60,
    )


def transfer(cluster, to, *options):
    result = run([PROGRAM, "transfer", cluster.wait_follows().mnt, "--to", to.address, *options])
    assert result.code == 0, result


# A row fills a page. The parts of 700 leave at the commit. Those of 4,400 leave before, so only the COMMIT is lost.
@pytest.mark.soak(unless=["wal-1", "wal-4400", "delete-700"])
@pytest.mark.parametrize("rows", [1, 700, 4400])
@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_commit_outlives_the_leader(trio, db, mode, rows):
    node = trio.followers()[0]
    repeated = node.log_text().count(SENT_AGAIN)
    with Connection(node, db, busy_ms=20000) as connection:
        connection.execute(f"PRAGMA journal_mode={mode}")
        connection.execute("PRAGMA cache_size=10")
        connection.execute("CREATE TABLE t(x)")
        connection.execute("BEGIN IMMEDIATE")
        insert(connection, "main", rows)
        if rows > STREAMED_PAGES:
            wait_early_parts(trio.wait_follows(), rows)
        version = node.database(db)["version"]
        commit_into_a_dying_leader(trio, connection)
        assert node.database(db)["version"] == version + 1
        assert (node.log_text().count(SENT_AGAIN) > repeated) == (rows > 1)
        connection.execute("INSERT INTO t VALUES('next')")
    assert trio.wait_same(db, "SELECT count(*) FROM t") == str(rows + 1)
    trio.check_sound(db)


@pytest.mark.parametrize("rows", [pytest.param(1, marks=pytest.mark.soak), 400])
def test_commit_of_two_databases_outlives_the_leader(trio, db, rows):
    node = trio.followers()[0]
    with Connection(node, db, busy_ms=20000) as connection:
        connection.execute(f"ATTACH '{node.path('other_' + db)}' AS other")
        for schema in ("main", "other"):
            connection.execute(f"CREATE TABLE {schema}.t(x)")
        connection.execute("BEGIN IMMEDIATE")
        for schema in ("main", "other"):
            insert(connection, schema, rows)
        commit_into_a_dying_leader(trio, connection)
    for name in (db, "other_" + db):
        assert trio.wait_same(name, "SELECT count(*) FROM t") == str(rows)
        trio.check_sound(name)


def test_writers_on_all_nodes_outlive_transfers(trio, db, soak):
    loads = (["--pause-ms", 10], ["--mode", "delete", "--pause-ms", 10], ["--body", 300000, "--pause-ms", 200])
    writers = {f"{i}_{db}": Writer([trio.nodes[i]], f"{i}_{db}", "--once", *load) for i, load in enumerate(loads)}
    for _ in range(20 if soak else 2):
        for writer in writers.values():
            writer.wait_acks(1, 60)
        transfer(trio, trio.followers()[0])
    for writer in writers.values():
        writer.wait_acks(1, 60)
        writer.stop()
    for name, writer in writers.items():
        acknowledged = trio.check_rows(name, [writer])
        assert trio.wait_same(name, "SELECT count(*) FROM rows") == str(acknowledged)


def test_leadership_drifts_to_the_node_that_commits(trio, db):
    node = trio.followers()[0]
    writer = Writer([node], db, "--once", "--rows", 1, "--pause-ms", 60)
    until("the writer's node leads", lambda: node.status()["role"] == "leader", 120, 0.5)
    writer.wait_acks(3)
    writer.stop()
    trio.check_rows(db, [writer])


@pytest.mark.soak
def test_pinned_leadership_does_not_drift(trio, db):
    pinned, node = trio.followers()
    transfer(trio, pinned, "--keep", "600")
    term = pinned.status()["term"]
    writer = Writer([node], db, "--once", "--rows", 1, "--pause-ms", 60)
    writer.wait_acks(3)
    time.sleep(2 * DRIFT_SECONDS)
    assert pinned.status()["term"] == term
    transfer(trio, pinned, "--keep", "1")
    until("the writer's node leads", lambda: node.status()["role"] == "leader", 120, 0.5)
    writer.stop()
