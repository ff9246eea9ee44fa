"""A node whose applier is busy with one large transaction is not sick."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
from harness import Cluster, Connection, SqlError, sql, until

SMALL = [f"small{number}.db" for number in range(12)]
FILL = "INSERT INTO t SELECT zeroblob(1000000) FROM generate_series(1, 200)"


@pytest.mark.soak
def test_idle_holder_keeps_its_delegations_while_it_applies_a_large_transaction(workspace, kill_at, tmp_path):
    """The applier stands still for several leases, at the start: a slow machine outlasts the allowance of 20 s."""
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    stop = ["KILL_CALL=pwrite", "KILL_SUFFIX=/large.db-wal", "KILL_WHEN=before", "KILL_N=20", f"KILL_WAITS={gate}"]
    prefixes = [[], ["env", f"LD_PRELOAD={kill_at}", *stop], []]
    cluster = Cluster(workspace, options=["--election-timeout", "500"], prefixes=prefixes).start()
    leader, holder = cluster.have_lead(cluster.nodes[0]), cluster.nodes[1]

    def open_gate():
        with suppress(OSError):  # ENXIO without a reader
            return os.open(gate, os.O_WRONLY | os.O_NONBLOCK)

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
        rivals = [connect(leader, db) for db in SMALL]
        for rival in rivals:
            rival.execute("PRAGMA busy_timeout=3000")
        fill = pool.submit(sql, leader, "large.db", FILL, timeout=90, busy_ms=60000)
        with open(until("the holder applies it", open_gate, timeout=90), "w"):
            for job in [pool.submit(update, rival) for rival in rivals]:
                with pytest.raises(SqlError, match="locked"):
                    job.result()
            assert "did not answer a recall" not in leader.log_text()
        fill.result()
        cluster.wait_shown("large.db", 90)
        for job in [pool.submit(update, *pair) for pair in pairs]:
            job.result()
        assert [on_leader.value("SELECT n FROM t") for on_leader, _ in pairs] == [3] * len(SMALL)
