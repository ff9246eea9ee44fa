"""The last commit of a holder that has died never costs the next holder its own."""

import subprocess

import pytest

from counters import INCREMENT, VALUE, make
from harness import PROGRAM, Cluster, Connection, sql, until


@pytest.mark.soak
def test_commit_that_waits_for_a_transfer_dies_with_its_node(workspace, db):
    cluster = Cluster(workspace, 5).start()
    make(cluster, db)
    leader = cluster.wait_leader()
    target, holder, survivor, _ = cluster.followers()
    doomed, patient = Connection(holder, db), Connection(survivor, db, busy_ms=60000, timeout=90)
    assert patient.value(VALUE) == 0
    doomed.execute("PRAGMA busy_timeout=60000")
    doomed.execute("BEGIN IMMEDIATE")
    doomed.execute(INCREMENT)
    wal = holder.path(f"{db}-wal")
    size, handovers = wal.stat().st_size, leader.log_text().count("handing leadership over")

    target.pause()
    with subprocess.Popen([PROGRAM, "transfer", leader.mnt, "--to", target.address]) as transfer:
        until(
            "the leader holds new entries back, or has given up",
            lambda: leader.log_text().count("handing leadership over") > handovers or transfer.poll() is not None,
        )
        doomed.send("COMMIT")
        until("the commit has begun", lambda: wal.stat().st_size > size)
        holder.kill9()
        patient.execute("UPDATE counter SET value = 10")
    target.kill9()
    assert sql(leader, db, VALUE) == "10"
