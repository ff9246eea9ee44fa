"""A node learns that a database is removed or replaced before it has applied the last commits."""

from contextlib import ExitStack, suppress

import pytest

from freshness import fresh_nodes
from harness import Cluster, Connection, SqlError, sql, until
from modes import MODES, SINGLE
from pauses import standstill

SETUPS = MODES | {"single with cluster locks": [SINGLE, "--locks=cluster"]}
BUSY_MS = 20000
CREATE = "CREATE TABLE t AS SELECT 0 AS n"
UPDATE = "UPDATE t SET n = 1"
VALUE = "SELECT n FROM t"


def wait_delivered(node, leader):
    index = leader.status()["commit_index"]
    until("the entries are delivered", lambda: node.status()["applied_index"] >= index)


def content(path):
    """None while a rename has cleared the file's place."""
    with suppress(FileNotFoundError):
        return path.read_bytes()


def outcome(connection):
    try:
        return connection.value(VALUE)
    except SqlError as error:
        return str(error).split(": ")[-1]


@pytest.mark.parametrize("setup", SETUPS)
def test_only_a_connection_that_has_missed_a_commit_fails(workspace, setup):
    cluster = Cluster(workspace, options=SETUPS[setup]).start()
    leader, node, _ = fresh_nodes(cluster)
    expected, connections = {}, {}
    with ExitStack() as stack:
        for journal in "WAL", "DELETE":
            for case in "behind-removed", "behind-replaced", "whole-removed", "whole-replaced":
                name = f"{case}-{journal}.db"
                sql(leader, name, f"PRAGMA journal_mode={journal}; {CREATE}", busy_ms=BUSY_MS)
                connections[name] = stack.enter_context(Connection(node, name, BUSY_MS))
                assert connections[name].value(VALUE) == 0
                if "whole" in name:
                    sql(leader, name, UPDATE, busy_ms=BUSY_MS)
                    assert connections[name].value(VALUE) == 1
                if "replaced" in name:
                    sql(leader, f"new-{name}", "CREATE TABLE other(x)", busy_ms=BUSY_MS)
                expected[name] = 1 if "whole" in name else "disk I/O error"
        with standstill(node):
            for name in connections:
                if "behind" in name:
                    sql(leader, name, UPDATE, busy_ms=BUSY_MS)
                if "replaced" in name:
                    leader.path(f"new-{name}").rename(leader.path(name))
                else:
                    leader.path(name).unlink()
            wait_delivered(node, leader)
        fresh_nodes(cluster)
        for _ in range(2):
            assert {name: outcome(connection) for name, connection in connections.items()} == expected


def test_connection_to_a_database_that_became_a_text_delays_no_rename_over_it(workspace):
    leader, node, _ = fresh_nodes(Cluster(workspace, options=[SINGLE]).start())
    sql(leader, "data", CREATE, busy_ms=BUSY_MS)
    leader.path("new").write_text("second")
    with Connection(node, "data", BUSY_MS) as connection:
        assert connection.value(VALUE) == 0
        with standstill(node):
            leader.path("data").write_text("first")
            leader.path("new").rename(leader.path("data"))
            wait_delivered(node, leader)
        until("the rename is applied", lambda: content(node.data / "data") == b"second")
        assert outcome(connection) == "disk I/O error"
