"""A node on which no application has a database open applies its transactions in batches."""

from pathlib import Path

from freshness import fresh_nodes
from harness import Connection, sql

COMMITS = 100


def applier_writes(node):
    tasks = Path(f"/proc/{node.process.pid}/task").iterdir()
    applier = next(task for task in tasks if name_of(task) == "applier")
    return int(dict(line.split(": ") for line in (applier / "io").read_text().splitlines())["syscw"])


def name_of(task):
    try:
        return (task / "comm").read_text().strip()
    except OSError:  # the thread has ended
        return None


def test_page_that_changed_many_times_is_written_once(shared_cluster, db):
    """The transactions reach the follower in a burst. Some of them shrink the file, which ends a batch."""
    leader, follower, _ = fresh_nodes(shared_cluster)
    with Connection(leader, db, busy_ms=5000) as writer:
        writer.execute("PRAGMA auto_vacuum=FULL")
        writer.execute("CREATE TABLE t AS SELECT 0 AS n, x'' AS filling")
        shared_cluster.wait_shown(db)
        before = applier_writes(follower)
        follower.pause()
        try:
            for i in range(1, COMMITS + 1):
                writer.execute("UPDATE t SET n = ?, filling = randomblob(?)", i, i % 40 * 500)
        finally:
            follower.resume()
        shared_cluster.wait_shown(db)
    assert (follower.data / db).read_bytes() == (leader.data / db).read_bytes()
    assert applier_writes(follower) - before < COMMITS  # each commit has at least two pages
    assert sql(follower, db, "SELECT n FROM t; PRAGMA integrity_check") == f"{COMMITS}\nok"
