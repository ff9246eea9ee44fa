"""One link, program or database stops no node, and a lock call waits only for a near answer."""

from contextlib import contextmanager, suppress

import pytest
from freshness import fresh_nodes, reads
from harness import Cluster, Connection, Network, SqlError, Workspace, Writer, sql, until
from late_moves import muted
from preloads import preloaded

VALUE = "SELECT n FROM t"


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = ["--reader-limit=600"]
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster.start()


@pytest.fixture
def cluster(shared):
    """The first node leads."""
    shared.wait_voters()
    shared.have_lead(shared.nodes[0])
    fresh_nodes(shared)
    return shared


def create(node, db, journal):
    sql(node, db, f"PRAGMA journal_mode={journal}; CREATE TABLE t AS SELECT 0 AS n", busy_ms=20000)


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_followers_without_a_link_confirm_commits_and_names_through_the_leader(cluster, db, journal):
    """First the connections stall. After the restart there are none."""
    _, one, other = cluster.nodes
    create(one, db, journal)

    def change_on_both():
        with Connection(one, db, busy_ms=20000) as a, Connection(other, db, busy_ms=20000) as b:
            for here, there, writer, reader in (one, other, a, b), (other, one, b, a):
                before = reader.value(VALUE)
                writer.execute("UPDATE t SET n = n + 1")
                assert not reads(here)["late_nodes"]
                assert reader.value(VALUE) == before + 1
                here.path("old").mkdir()
                here.path("old").rename(here.path("new"))
                assert not reads(here)["late_nodes"] and not there.path("old").exists()
                there.path("new").rmdir()

    with muted(cluster.network, 1, 2):
        change_on_both()
        other.kill9()
        other.start()
        until("both are fresh", lambda: all(reads(n)["fresh"] and not reads(n)["late_nodes"] for n in (one, other)))
        change_on_both()


@contextmanager
def doomed_writer(cluster, db, journal):
    """Its node, the last one, has stood still while the leader took the database over."""
    leader, _, there = cluster.nodes
    create(leader, db, journal)
    leader.path(f"{db}.txt").write_text("readable")
    with Connection(there, db, busy_ms=20000) as doomed:
        doomed.execute("BEGIN IMMEDIATE")
        there.pause()
        try:
            sql(leader, db, "UPDATE t SET n = 1", busy_ms=30000)
        finally:
            there.resume()
        fresh_nodes(cluster)
        yield doomed


@pytest.mark.parametrize("journal", ["WAL", "DELETE"])
def test_writer_that_cannot_commit_keeps_only_its_database_waiting(cluster, db, journal):
    leader, _, there = cluster.nodes
    with doomed_writer(cluster, db, journal) as doomed, Connection(there, db, busy_ms=30000) as reader:
        sql(leader, db, "UPDATE t SET n = 2", busy_ms=20000)
        assert not reads(leader)["late_nodes"]
        reader.send(VALUE)
        assert there.path(f"{db}.txt").read_text() == "readable"
        assert doomed.value(VALUE) == 0
        doomed.execute("ROLLBACK")
        assert reader.receive()[0][0] == 2


def test_shut_database_opens_again_beside_a_writer_that_is_faster_than_its_node(workspace, tmp_path_factory, db):
    """The node went on confirming commits at once, so its files fell ever further behind."""
    flag = workspace.base / "slow"
    slow = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'slow_write')}", f"SLOW_WHILE={flag}"]
    cluster = Cluster(workspace, options=["--reader-limit=600"], prefixes=[(), (), slow]).start()
    cluster.have_lead(cluster.nodes[0])
    leader, _, there = fresh_nodes(cluster)
    with doomed_writer(cluster, db, "WAL") as doomed, Connection(there, db, timeout=60) as reader:

        def count_rows():
            with suppress(SqlError):  # SQLite gives up after ten seconds
                return reader.value("SELECT count(*) FROM rows")

        flag.touch()
        writer = Writer([leader], db)
        writer.wait_acks(20)
        doomed.execute("ROLLBACK")
        writer.wait_acks(5)  # after which a node without a reader could turn dormant
        until("a read is let in", count_rows, 40)
        for _ in range(10):
            committed = 5 * len(writer.acks())
            assert until("another read is let in", count_rows, 40) >= committed
        writer.stop()


def test_writer_that_cannot_commit_is_revoked_when_all_names_wait_for_it(cluster, db):
    leader, _, there = cluster.nodes
    with doomed_writer(cluster, db, "WAL") as doomed:
        leader.path(db).chmod(0o600)
        assert there.path(f"{db}.txt").read_text() == "readable"
        assert there.path(db).stat().st_mode & 0o777 == 0o600
        with pytest.raises(SqlError):
            doomed.execute("UPDATE t SET n = 9")
            doomed.execute("COMMIT")
    assert sql(there, db, VALUE, busy_ms=20000) == "1"


@pytest.mark.parametrize("journal, reads_option", [("WAL", "fresh"), ("DELETE", "strict")])
def test_lock_call_does_not_wait_for_an_election_that_cannot_happen(workspace, db, journal, reads_option):
    """SQLite holds a mutex meanwhile. Each of the daemon's own limits is longer than the connection's patience."""
    options = [f"--reads={reads_option}", "--election-timeout=4000", "--commit-timeout=120"]
    cluster = Cluster(workspace, options=options).start()
    leader, node, other = fresh_nodes(cluster)
    create(leader, db, journal)
    with Connection(leader, db, busy_ms=20000) as holder, Connection(node, db) as connection:
        assert connection.value(VALUE) == 0
        holder.execute("UPDATE t SET n = 1")
        other.kill9()
        leader.kill9()
        until("the node is stale", lambda: not reads(node)["fresh"])
        with pytest.raises(SqlError, match="SQLITE_BUSY"):
            connection.execute("UPDATE t SET n = 2", timeout=7)
        connection.kill9()  # its close would look up the path
