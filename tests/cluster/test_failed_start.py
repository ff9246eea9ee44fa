"""A start that fails for a passing reason costs no data."""

from conftest import preloaded
from harness import Connection, Node, sql, until


def test_wal_that_cannot_be_opened_is_not_taken_for_lost(workspace, tmp_path_factory):
    node = Node(workspace, "n1", options=["--log-size", "4M"]).start()
    with Connection(node, "a.db") as writer:
        for statement in ("PRAGMA journal_mode=WAL", "CREATE TABLE t(x)", "INSERT INTO t VALUES(7)"):
            writer.execute(statement)
        # After the snapshot, the -wal is the only place that holds the row.
        committed = node.status()["commit_index"]
        for i in range(8):
            node.path(f"filler{i}").write_bytes(bytes([i + 1]) * 1_000_000)
        until("a snapshot follows", lambda: node.status()["log"]["snapshot_index"] > committed)
        node.kill9()
        writer.kill9()
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'failing_open')}"]
    node.launch().wait_ended(20)
    assert node.process.returncode != 0 and "Too many open files" in node.log_text()
    node.prefix = []
    assert sql(node.start(), "a.db", "SELECT x FROM t") == "7"
