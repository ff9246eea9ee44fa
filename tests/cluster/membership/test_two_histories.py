"""Two histories meet: after `recover`, or after a majority has gone back to old copies. The operator chooses one."""

import shlex
import shutil
import time

import pytest
from conditions import provokes, seen_everywhere
from fetching import outgrow
from harness import PROGRAM, Cluster, Node, run, sql, sql_file, until

soak = pytest.mark.soak
DB = "app.db"


def dqlitefs(*words):
    return run([PROGRAM, *words], timeout=60)


def put(node, *values):
    inserts = "".join(f"INSERT INTO t VALUES('{value}');" for value in values)
    sql(node, DB, f"CREATE TABLE IF NOT EXISTS t(x); {inserts}", busy_ms=20000)


def assert_rows(nodes, *values):
    for node in nodes:
        assert dqlitefs("wait", node.mnt).code == 0
        until(f"{node} has {values}", lambda node=node: sql(node, DB, "SELECT x FROM t").split() == list(values))


def crash(*nodes):
    for node in nodes:
        node.kill9()
    for node in nodes:
        run(["umount", "-l", node.mnt])


def split_of(node, kind):
    def check():
        split = node.status()["split"]
        return split if split and split["kind"] == kind else None

    return until(f"{node} reports a split of kind {kind}", check)


def paste(text, subcommand):
    (line,) = (line for line in text.splitlines() if line.strip().startswith(f"dqlitefs member {subcommand} "))
    result = dqlitefs(*shlex.split(line)[1:])
    assert result.code == 0, result
    return result.out


def assert_united(cluster, *values):
    assert_rows(cluster.nodes, *values)
    until("no split is left", lambda: not any(node.status()["split"] for node in cluster.nodes))
    until("all are healthy", lambda: dqlitefs("status", cluster.nodes[0].mnt, "--check=cluster").code == 0)


@pytest.fixture
def three(workspace):
    cluster = Cluster(workspace, options=["--log-size", "4M"]).start()
    put(cluster.leader(), "common")
    cluster.wait_equal()
    return cluster


# ---- after recover ----


def recover(node):
    assert dqlitefs("recover", "--data", node.data, "--yes").code == 0
    node.start()
    put(node, "recovered")


def return_after_recovery(cluster):
    survivor, *lost = cluster.nodes
    assert run([PROGRAM, "settings", survivor.mnt, "--election-timeout=1000"]).code == 0
    until("its next start knows that", lambda: '"1000"' in (survivor.data / ".dqlitefs/settings").read_text())
    crash(*cluster.nodes)
    recover(survivor)
    for node in lost:
        node.options += ["--election-timeout", "1000"]
        node.start()
        assert split_of(node, "successor")["waits"]
        until("it is rejected", lambda node=node: node.status()["network"]["rejected_by"] == [survivor.address])
    return survivor, lost


@provokes("predecessor-runs")
def test_returned_majority_waits_and_rejoins(three):
    survivor, lost = return_after_recovery(three)
    split_of(survivor, "predecessor")
    seen_everywhere([survivor], "predecessor-runs")
    crash(survivor)
    time.sleep(2.5)  # time for an election that must not happen
    for node in lost:
        result = dqlitefs("status", node.mnt, "--check")
        assert result.code == 3 and "SPLIT" in result.out, result
    assert dqlitefs("member", "rejoin", lost[0].mnt, survivor.address).code == 1
    survivor.start()
    for node in lost:
        assert f"{node.data}.old" in paste(node.text_status(), "rejoin")
        assert DB in dqlitefs("recover", "--data", f"{node.data}.old").out
    assert_united(three, "common", "recovered")


def test_rejoin_keeps_the_owner_and_mode_of_the_mount_point(workspace):
    cluster = Cluster(workspace).start()
    node = cluster.nodes[1].own_mount_point(1234, 5678, 0o2750)
    cluster.wait_equal()
    return_after_recovery(cluster)
    paste(node.text_status(), "rejoin")
    assert_rows([node], "recovered")
    found = node.mnt.stat()
    assert (found.st_uid, found.st_gid, found.st_mode & 0o7777) == (1234, 5678, 0o2750)


def test_returned_majority_continues_when_the_recovered_node_is_removed(three):
    _, lost = return_after_recovery(three)
    said = paste(lost[0].text_status(), "remove")
    put(lost[1], "kept")
    paste(said.replace(str(lost[0].mnt), str(three.nodes[0].mnt)), "rejoin")
    assert_united(three, "common", "kept")


@provokes("split")
def test_mistaken_recovery_stops_nothing_also_over_restarts(three, workspace):
    mistaken = three.followers()[0]
    healthy = [node for node in three.nodes if node is not mistaken]
    crash(mistaken)
    recover(mistaken)
    for node in healthy:
        assert not split_of(node, "successor")["waits"]
    config = workspace.base / "node.conf"
    config.write_text(f"join = {mistaken.address}\n")
    for node in healthy:
        crash(node)
        node.options += ["--config", str(config)]
        node.start()
        assert dqlitefs("wait", node.mnt).code == 0
        put(node, node.name)
        split_of(node, "successor")
    result = dqlitefs("status", healthy[0].mnt, "--check")
    assert result.code == 0 and "WARNING" in result.out, result
    result = dqlitefs("status", healthy[0].mnt, "--check=cluster")
    assert result.code == 11 and "two histories" in result.out, result
    seen_everywhere(healthy, "split")

    crash(mistaken)
    config.write_text(f"join = {healthy[0].address}\n")
    mistaken.options += ["--config", str(config)]
    mistaken.start()
    assert_rows([mistaken], "common", "recovered")


def test_other_cluster_at_the_address_of_a_member_is_no_split(three, workspace):
    gone, *rest = three.nodes
    crash(*three.nodes)
    stranger = Node(workspace, "stranger", options=["--secret", str(gone.secret_path)])
    stranger.address = gone.address
    stranger.start()
    for node in rest:
        node.start()
        until("it has met the stranger", lambda node=node: "not the one expected" in node.log_text())
    put(three.wait_leader(), "later")
    assert not any(node.status()["split"] for node in (stranger, *rest))
    for words in (["rejoin", rest[0].mnt, stranger.address], ["secede", rest[0].mnt]):
        result = dqlitefs("member", *words)
        assert result.code == 1 and "offers it" in result.err, result
    assert_rows(rest, "common", "later")


# ---- after a majority went back ----

WEEK = ("mon", "tue", "wed", "thu")
AFTER = tuple(f"after{i}" for i in range(12))


def elect(cluster, times):
    for _ in range(times):
        cluster.have_lead(cluster.followers()[0])


def restore_majority(cluster, elections_before=0, elections_after=0):
    current, *restored = cluster.nodes
    crash(*cluster.nodes)
    for node in restored:
        assert run(["cp", "-a", "--sparse=always", node.data, node.dir / "copy"]).code == 0
    cluster.restart_dead()
    elect(cluster, elections_before)
    put(cluster.wait_leader(), *WEEK)
    cluster.wait_equal()
    crash(*cluster.nodes)
    for node in restored:
        shutil.rmtree(node.data)
        (node.dir / "copy").rename(node.data)
        node.start()
    put(cluster.wait_leader(), *AFTER)
    elect(cluster, elections_after)
    current.start()
    split_of(current, "contradicted")
    return current, restored


@pytest.mark.parametrize("elections", [(0, 0), pytest.param((3, 0), marks=soak), pytest.param((0, 3), marks=soak)])
def test_current_node_keeps_its_commits_and_secedes(three, elections):
    current, restored = restore_majority(three, *elections)
    result = dqlitefs("status", current.mnt, "--check")
    assert result.code == 3 and "contradicts" in result.out, result
    until("its file has them", lambda: "tue" in sql_file(f"file:{current.data / DB}?immutable=1", "SELECT x FROM t"))
    for node in restored:
        assert split_of(node, "member_contradicted")["address"] == current.address
    put(restored[0], "undisturbed")
    paste(current.text_status(), "secede")
    for node in restored:
        split_of(node, "successor")
        paste(node.text_status(), "rejoin")
    assert_united(three, "common", *WEEK)


@soak
def test_contradicted_node_refuses_a_snapshot_transfer_until_it_rejoins(three):
    current, _ = restore_majority(three)
    crash(current)
    elect(three, 2)
    outgrow(three.wait_leader(), "filler.db")
    current.start()
    split_of(current, "contradicted")
    assert not (current.data / "filler.db").exists()
    paste(current.text_status(), "rejoin")
    assert_united(three, "common", *AFTER)
