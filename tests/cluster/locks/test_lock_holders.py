"""Every node names the process that holds a database's lock for long, and tells whether it blocks others."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from conditions import provokes, seen_everywhere
from harness import PYTHON, Cluster, Connection, SqlError, Workspace, sql, until
from monitoring import Events, get, with_http
from status_page import needs_browser, wait_page

PATIENT = 600000
INSERT = "INSERT INTO t VALUES(2)"
PROGRAM_NAME = "<i>\x1b[2J%s\\"
HOLD = """
import sqlite3, sys
with open("/proc/self/comm", "w") as comm:
    comm.write(sys.argv[2])
db = sqlite3.connect(sys.argv[1], timeout=60)
db.execute("BEGIN IMMEDIATE")
print(flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def nodes():
    with Workspace() as workspace:
        workspace.base.chmod(0o755)
        cluster = Cluster(workspace, options=["--election-timeout=2000"])
        for node in cluster.nodes:
            with_http(node)
        cluster.start().wait_voters()
        yield cluster.nodes


def create(node, db, mode):
    sql(node, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(1)")


def holders(node, db):
    """As (address, pid, lock, blocks)."""
    found = [each for each in node.status()["lock_holders"] if each["database"] == db]
    return {(each["address"], each["pid"], each["lock"], each["blocks"]) for each in found}


def wait_holders(nodes, db, *expected):
    for node in nodes:
        until(f"{node} lists {expected}", lambda node=node: holders(node, db) == set(expected))


def hold(node, db, prefix=()):
    """A process in a write transaction, until its input ends."""
    words = [*prefix, PYTHON, "-BSc", HOLD, node.path(db), PROGRAM_NAME]
    process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    node.workspace.children.append(process)
    assert process.stdout.readline()
    return process


def waited_seconds(node):
    return float(re.search(r"^dqlitefs_lock_wait_seconds_total (\S+)", get(node.http, "/metrics")[1], re.M)[1])


def test_holder_blocks_once_it_has_refused_another(nodes):
    def check(number, mode, begin, lock, refused, waiter_node):
        db = f"refuses-{number}.db"
        create(nodes[0], db, mode)
        with Connection(nodes[0], db, PATIENT) as holder, Connection(waiter_node, db) as waiter:
            if "locking_mode" not in begin:  # which admits no other open connection
                until("the waiter has read", lambda: waiter.execute("SELECT * FROM t"))
            holder.execute(begin)
            holder.execute("SELECT * FROM t")
            wait_holders(nodes, db, (nodes[0].address, holder.process.pid, lock, False))
            with pytest.raises(SqlError, match="locked"):
                waiter.execute(refused)
            wait_holders(nodes, db, (nodes[0].address, holder.process.pid, lock, True))

    cases = [
        ("WAL", "BEGIN IMMEDIATE", "write", INSERT, nodes[0]),
        ("WAL", "BEGIN IMMEDIATE", "write", INSERT, nodes[1]),
        ("WAL", "PRAGMA locking_mode=EXCLUSIVE", "write", INSERT, nodes[0]),
        ("WAL", "PRAGMA locking_mode=EXCLUSIVE", "write", INSERT, nodes[1]),
        ("DELETE", "BEGIN", "read", INSERT, nodes[0]),
        ("DELETE", "BEGIN", "read", INSERT, nodes[1]),
        ("DELETE", "BEGIN EXCLUSIVE", "write", "SELECT * FROM t", nodes[1]),
    ]
    with ThreadPoolExecutor(len(cases)) as pool:
        for future in [pool.submit(check, number, *case) for number, case in enumerate(cases)]:
            future.result()


def test_reader_is_the_cause_and_not_the_writer_that_waits_for_it(nodes, db):
    def writer_age():
        return max(each["held_seconds"] for each in nodes[1].status()["lock_holders"] if each["lock"] == "write")

    create(nodes[0], db, "DELETE")
    with Connection(nodes[1], db, PATIENT) as writer, Connection(nodes[0], db, PATIENT) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM t")
        writer.send(INSERT)
        cause = (nodes[0].address, reader.process.pid, "read", True)
        both = (cause, (nodes[1].address, writer.process.pid, "write", False))
        wait_holders(nodes, db, *both)
        with Connection(nodes[2], db) as third, pytest.raises(SqlError, match="locked"):
            third.execute(INSERT)
        refused_at = writer_age()
        until("the writer's node has reported again", lambda: writer_age() > refused_at + 1)
        wait_holders(nodes, db, *both)
        reader.execute("COMMIT")
        writer.receive()


def test_wal_reader_blocks_only_a_checkpoint_that_waits_for_it(nodes, db):
    node = nodes[0]
    create(node, db, "WAL")
    with Connection(node, db, PATIENT) as reader, Connection(node, db, PATIENT) as writer:
        writer.execute(INSERT)
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM t")
        writer.execute(INSERT)
        writer.execute("PRAGMA wal_checkpoint(PASSIVE)")
        wait_holders([node], db, (node.address, reader.process.pid, "read", False))
        writer.send("PRAGMA wal_checkpoint(TRUNCATE)")
        until("the reader blocks", lambda: (node.address, reader.process.pid, "read", True) in holders(node, db))
        reader.execute("COMMIT")
        writer.receive()
        wait_holders([node], db)


@needs_browser
@provokes("lock-blocks")
def test_forgotten_transaction_is_named_in_all_views_unless_its_database_is_private(nodes, db):
    first, second, third = nodes
    create(first, db, "WAL")
    events, before = Events(third, "--recent"), waited_seconds(second)
    holder = hold(first, db)
    with Connection(second, db, PATIENT) as waiter:
        waiter.send(INSERT)
        named = f"process {holder.pid} (<i>\x1b[2J%s\\\\) on {first.address} has held the write lock of {db} for "
        condition = seen_everywhere([third], "lock-blocks")
        assert condition["address"] == first.address and condition["message"].startswith(named)
        assert events.wait("lock-blocks", database=db, node=condition["node"])["text"].startswith(named)
        assert "\nlock     " + named.replace("\x1b", "\\x1b") in third.text_status()
        until("the metric has the wait", lambda: waited_seconds(second) > before + 2)
        assert max(json.loads(get(second.http, "/history")[1])["lock_waits_ms"]) > 0
        page = wait_page(second, "warn", f"Process {holder.pid} (<i>\\x1b[2J", "End its transaction")
        assert f" by process {holder.pid} (<i>" in page and "</i>" not in page
        assert re.search(r'<b id="waited">[\d.]+ ms', page)

        routes = ("/status", "/events")
        assert all(f"process {holder.pid} " in get(third.http, route)[1] for route in routes)
        third.path(db).chmod(0o600)
        assert not any("<i>" in get(third.http, route)[1] for route in routes)
        public = get(third.http, "/status")[1]
        assert f"a process on {first.address} has held the write lock of a private database" in public
        assert db not in public and [each["pid"] for each in json.loads(public)["lock_holders"]] == [None]

        holder.kill()
        waiter.receive()
        wait_holders(nodes, db)
        events.wait("lock-cleared", database=db)


@pytest.mark.soak
def test_exclusive_connection_stops_blocking_once_nobody_else_wants_its_database(nodes, db):
    create(nodes[0], db, "WAL")
    with Connection(nodes[0], db, PATIENT) as holder:
        holder.execute("PRAGMA locking_mode=EXCLUSIVE")
        holder.execute(INSERT)
        for node in nodes[:2]:
            with Connection(node, db) as visitor, pytest.raises(SqlError, match="locked"):
                visitor.execute(INSERT)
        named = (nodes[0].address, holder.process.pid, "write")
        wait_holders(nodes, db, (*named, True))
        until("the refusals are forgotten", lambda: holders(nodes[0], db) == {(*named, False)})


def test_holder_in_a_container_has_the_process_id_of_the_host(nodes, db):
    create(nodes[0], db, "WAL")
    outer = hold(nodes[0], db, ["unshare", "--pid", "--fork", "--kill-child"])
    with open(f"/proc/{outer.pid}/task/{outer.pid}/children") as children:
        wait_holders(nodes, db, (nodes[0].address, int(children.read()), "write", False))
    outer.kill()
