"""A node whose applier is busy with one large transaction is not sick."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from harness import Cluster, Connection, sql, until

SMALL = [f"small{number}.db" for number in range(12)]
FILL = "INSERT INTO t SELECT zeroblob(1000000) FROM generate_series(1, 200)"


@pytest.mark.soak
def test_idle_holder_keeps_its_delegations_while_it_applies_a_large_transaction(workspace):
    cluster = Cluster(workspace, options=["--election-timeout", "500"]).start()
    leader, holder = cluster.leader(), cluster.followers()[0]
    sql(leader, "large.db", "PRAGMA page_size=65536; PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    with ExitStack() as stack, ThreadPoolExecutor(len(SMALL) + 1) as pool:

        def connect(node, db):
            connection = stack.enter_context(Connection(node, db, busy_ms=60000, timeout=90))
            connection.value("SELECT count(*) FROM t")
            return connection

        def update(*connections):
            for connection in connections:
                connection.execute("UPDATE t SET n = n + 1")

        connect(holder, "large.db")
        for db in SMALL:
            sql(holder, db, "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 0 AS n", busy_ms=20000)
        pairs = [(connect(leader, db), connect(holder, db)) for db in SMALL]
        update(*(on_holder for _, on_holder in pairs))
        jobs = [pool.submit(sql, leader, "large.db", FILL, timeout=90, busy_ms=60000)]
        wal = holder.data / "large.db-wal"
        until("the holder applies it", lambda: wal.exists() and wal.stat().st_size > 8 << 20, timeout=90)
        jobs += [pool.submit(update, *pair) for pair in pairs]
        for job in jobs:
            job.result()
        assert [on_leader.value("SELECT n FROM t") for on_leader, _ in pairs] == [3] * len(SMALL)
    assert "did not answer a recall" not in leader.log_text()
