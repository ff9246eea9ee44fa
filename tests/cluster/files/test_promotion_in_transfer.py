"""A connection reads no old data when its regular file becomes a database around a snapshot transfer."""

import os

import pytest

from fetching import Fetches, flood, outgrow
from freshness import fresh_nodes, reads
from harness import Cluster, Connection, SqlError, sql, until
from processes import paused

CREATE = "CREATE TABLE t(x)"


@pytest.mark.soak
def test_connection_is_revoked_or_reads_fresh(workspace):
    cluster = Cluster(workspace, 3, ["--log-size=16M", "--reads=fresh"]).start()
    leader, away, _ = fresh_nodes(cluster)
    sql(leader, "blocks.db", CREATE, busy_ms=20000)
    blocker, early = Connection(away, "blocks.db", 20000), {}
    for name in "before", "during", "after", "regular":
        leader.path(name).write_text("text")
        cluster.wait_equal()
        early[name] = Connection(away, name, 20000)
        early[name].execute("PRAGMA busy_timeout")
    blocker.execute("BEGIN")
    blocker.execute("SELECT * FROM t")
    fetches = Fetches(away)
    with paused(away):
        flood(leader, "grows.db")
        for name in early:
            os.truncate(leader.path(name), 0)
        leader.path("regular").write_text("next")
        sql(leader, "before", CREATE, busy_ms=20000)
        sql(leader, "blocks.db", "INSERT INTO t VALUES(1)", busy_ms=20000)
        outgrow(leader, "grows.db")
    until("the transfer waits for the blocker", lambda: (away.data / "regular").read_text() == "next", 60)
    sql(leader, "during", CREATE, busy_ms=20000)
    index = leader.status()["applied_index"]
    until("the commit has arrived", lambda: away.status()["applied_index"] >= index)
    blocker.execute("COMMIT")
    cluster.wait_equal(60)
    assert fetches.done()
    sql(leader, "after", CREATE, busy_ms=20000)
    with pytest.raises(SqlError, match="IOERR"):
        early["before"].execute("SELECT * FROM t")
    for name in "during", "after":
        with Connection(leader, name, 20000) as writer:
            for count in range(1, 20):
                periods = reads(away)["stale_periods"]
                fresh_nodes(cluster)
                writer.execute("INSERT INTO t VALUES(1)")
                seen = early[name].value("SELECT count(*) FROM t")
                assert seen == count or reads(away)["stale_periods"] > periods, name
