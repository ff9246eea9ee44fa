"""A connection that keeps SQLite's EXCLUSIVE lock affects other nodes as it would other programs on one disk."""

import pytest

from freshness import fresh_nodes
from harness import Cluster, Connection, SqlError, Workspace, sql

VALUE = "SELECT n FROM t"


@pytest.fixture(scope="module")
def cluster():
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=["--election-timeout=2000"]).start()
        cluster.wait_voters()
        yield cluster


@pytest.fixture
def nodes(cluster, db):
    nodes = fresh_nodes(cluster)
    sql(nodes[0], db, "CREATE TABLE t AS SELECT 0 AS n")
    return nodes


class WithUnixExcl:
    """Stands for a node in Connection(), which then opens the database with that VFS."""

    def __init__(self, node):
        self.node, self.workspace = node, node.workspace

    def path(self, db):
        return f"file:{self.node.path(db)}?vfs=unix-excl"


def is_locked(connection, statement):
    with pytest.raises(SqlError, match="database is locked"):
        connection.execute(statement)


@pytest.mark.parametrize("begin", ["BEGIN", "BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"])
def test_unix_excl_meets_a_transaction_on_another_node(nodes, db, begin):
    with Connection(nodes[1], db) as other, Connection(WithUnixExcl(nodes[2]), db) as owner:
        other.execute(begin)
        assert other.value(VALUE) == 0
        is_locked(owner, VALUE)
        other.execute("COMMIT")
        owner.execute("PRAGMA busy_timeout=10000")
        assert owner.value(VALUE) == 0


def test_unix_excl_keeps_other_nodes_out_however_long_they_try(nodes, db):
    with Connection(nodes[1], db, 1000) as other, Connection(WithUnixExcl(nodes[2]), db) as owner:
        other.execute("UPDATE t SET n = 1")
        assert owner.value(VALUE) == 1
        is_locked(other, VALUE)
        owner.execute("UPDATE t SET n = 2")
        is_locked(other, "UPDATE t SET n = 3")
        owner.close()
        assert other.value(VALUE) == 2


def test_idle_connection_outlasts_the_commits_of_an_exclusive_one(nodes, db):
    with Connection(nodes[1], db, 10000) as idle, Connection(nodes[2], db) as owner:
        assert idle.value(VALUE) == 0
        owner.execute("PRAGMA locking_mode=EXCLUSIVE")
        for n in 1, 2, 3:
            owner.execute("UPDATE t SET n = ?", n)
        owner.close()
        assert idle.value(VALUE) == 3


def test_unix_excl_keeps_its_lock_if_another_node_asks_during_its_transaction(nodes, db):
    with Connection(nodes[1], db, 1000) as other, Connection(WithUnixExcl(nodes[2]), db) as owner:
        owner.execute("BEGIN")
        owner.execute("UPDATE t SET n = 1")
        is_locked(other, "UPDATE t SET n = 3")
        owner.execute("COMMIT")
        is_locked(other, VALUE)
        owner.execute("UPDATE t SET n = 2")
        owner.close()
        assert other.value(VALUE) == 2


def test_unix_excl_keeps_out_a_node_that_opens_the_database_again(nodes, db):
    with Connection(WithUnixExcl(nodes[0]), db) as owner:
        for n in range(3):
            owner.execute("UPDATE t SET n = ?", n)
            with Connection(nodes[0], db) as other:
                is_locked(other, "UPDATE t SET n = 9")
            with Connection(nodes[1], db) as other:
                is_locked(other, "BEGIN IMMEDIATE")
                is_locked(other, "UPDATE t SET n = 9")
