"""With --locks=cluster, a writer that is alone needs no busy timeout, even on a node that a backup has made stale."""

import time

import pytest
from freshness import fresh_nodes, reads
from harness import Cluster, Connection, read_proc, sql, until
from pauses import standstill
from test_cluster_locks import JOURNALS, pool, three  # noqa: F401


@pytest.mark.parametrize("journal", JOURNALS)
def test_transaction_waits_for_the_commits_that_its_node_lacks(three, pool, journal):  # noqa: F811
    first, _, last = pool(journal)
    first.execute("UPDATE t SET x = 1")
    with standstill(three.nodes[2]):
        first.execute("UPDATE t SET x = 2")
        last.send("UPDATE t SET x = x + 1")
        until("it waits for the daemon", lambda: "request_wait_answer" in str(read_proc(last.process.pid, "wchan")))
    last.receive()
    assert last.value("SELECT x FROM t") == 3


def test_transaction_waits_as_long_as_an_election_can_take(workspace, db):
    """Its first read index fails after one election timeout."""
    cluster = Cluster(workspace, 2, ["--locks=cluster", "--election-timeout", "1000"]).start()
    sql(cluster.nodes[0], db, "CREATE TABLE t(x)", busy_ms=20000)
    cluster.wait_equal()
    with Connection(cluster.nodes[1], db, 20000) as reader, Connection(cluster.nodes[0], db, 20000) as writer:
        reader.execute("SELECT x FROM t")
        writer.execute("BEGIN IMMEDIATE")  # the reader's node would not wait if it had the delegation
        fresh_nodes(cluster)
        cluster.nodes[0].kill9()
        until("no late message can refresh it", lambda: not cluster.nodes[1].status()["leader"])
        until("it is stale", lambda: not reads(cluster.nodes[1])["fresh"])
        began = time.monotonic()
        assert reader.value("SELECT count(*) FROM t") == 0
        assert time.monotonic() - began > 1.99
