"""A node judges only after it has read again, and its log names the true cause."""

import pytest

from harness import Cluster, Node, SqlError, drop_cache, flip, run, sql, until
from preloads import preloaded

COUNT = "SELECT count(*) FROM t WHERE length(x) = 1000"


@pytest.fixture(scope="module")
def faulty_reads(tmp_path_factory):
    return preloaded(tmp_path_factory, "faulty_reads")


@pytest.fixture
def alone(workspace, faulty_reads):
    """A node with the only copy of faulty.db."""
    prefix = ["env", f"LD_PRELOAD={faulty_reads}", f"FAULTS={workspace.base}"]
    node = Node(workspace, "n1", options=["--scrub-rate=0"], prefix=prefix).start()
    rows = "INSERT INTO t SELECT randomblob(1000) FROM generate_series(1, 100)"
    sql(node, "faulty.db", f"CREATE TABLE t(x); {rows}", busy_ms=10000)
    return node


def test_disk_that_fails_for_a_while_costs_no_database(alone, workspace):
    drop_cache(alone, "faulty.db")
    (workspace.base / "error").touch()
    with pytest.raises(SqlError, match="disk I/O error"):
        sql(alone, "faulty.db", COUNT)
    (workspace.base / "error").unlink()
    assert sql(alone, "faulty.db", COUNT) == "100"
    assert not alone.database("faulty.db")["damaged"]
    assert "the disk cannot read a page" in alone.log_text() and "is damaged" not in alone.log_text()


def test_one_wrong_read_reaches_no_application(alone, workspace):
    content = alone.path("faulty.db").read_bytes()
    drop_cache(alone, "faulty.db")
    (workspace.base / "garble").touch()
    assert alone.path("faulty.db").read_bytes() == content
    assert not (workspace.base / "garble").exists()
    assert not alone.database("faulty.db")["damaged"]


def test_mounting_again_is_advised_first_and_helps(alone):
    drop_cache(alone, "faulty.db")
    flip(alone.data / "faulty.db", 50000)
    with pytest.raises(SqlError):
        sql(alone, "faulty.db", COUNT)
    until("the repair fails", lambda: "no other node has a copy" in alone.log_text())
    line = next(line for line in alone.log_text().splitlines() if "no other node has a copy" in line)
    assert "check the disk and mount again" in line and "remove" not in line, line
    alone.stop()
    flip(alone.data / "faulty.db", 50000)
    assert sql(alone.start(), "faulty.db", COUNT, busy_ms=10000) == "100"


@pytest.mark.parametrize(
    "mode, refusal",
    [
        ([], "refused a read: this node is stale"),
        (["--mode=single", "--reads=fresh"], "refused to create a file: this node reaches no majority"),
    ],
    ids=["default", "single-fresh"],
)
def test_refusal_without_a_majority_does_not_point_to_a_leader(workspace, mode, refusal):
    options = ["--commit-timeout=0.5", "--election-timeout=500", *mode]
    cluster = Cluster(workspace, count=2, options=options).start()
    cluster.wait_follows().kill9()
    (node,) = (node for node in cluster.nodes if node.running)
    until("it knows of no leader", lambda: not node.status()["leader"])
    assert run(["sh", "-c", 'echo text > "$0"', node.path("text")]).code != 0
    assert refusal in node.log_text(), node.log_tail()
    assert "on the leader" not in node.log_text()
