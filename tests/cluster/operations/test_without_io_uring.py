"""The epoll backend of the Raft log and the network, under a real seccomp filter that refuses io_uring."""

import os
from pathlib import Path

import pytest
from fetching import LARGE_PAGES
from harness import PYTHON, WORKERS, Cluster, Node, Writer, run, sql, until
from sampling import chance_for

ALL_CALLS = "io_uring_setup,io_uring_enter,io_uring_register"
# The harness forces either option, depending on the machine and the run. The last one given counts.
DEFAULTS = ("--fuse-uring=auto", "--io-uring=auto")
NOTICE = "the Raft log and the network use epoll"


def refusing(calls=ALL_CALLS):
    return [PYTHON, "-B", str(WORKERS / "refuse.py"), calls]


def confined_cluster(workspace, options=(), lossy=False):
    return Cluster(workspace, options=[*DEFAULTS, *options], prefixes=[refusing()] * 3, lossy=lossy).start()


def rings(node):
    """The number of io_uring instances that the daemon has open."""
    count = 0
    for descriptor in Path(f"/proc/{node.process.pid}/fd").iterdir():
        try:
            count += os.readlink(descriptor) == "anon_inode:[io_uring]"
        except FileNotFoundError:
            pass  # closed meanwhile
    return count


def assert_serves(node):
    script = "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(7); SELECT a FROM t"
    until(f"{node} leads", lambda: node.status()["role"] == "leader")
    assert sql(node, "a.db", script).split() == ["wal", "7"]


@pytest.mark.parametrize("calls", [f"{ALL_CALLS}=EPERM", f"{ALL_CALLS}=ENOSYS", "io_uring_enter", "io_uring_register"])
def test_node_under_a_seccomp_filter_falls_back_and_says_so_once(workspace, calls):
    node = Node(workspace, "n1", options=DEFAULTS, prefix=refusing(calls)).start()
    assert_serves(node)
    assert rings(node) == 0
    node.stop()
    lines = [line for line in node.stderr_path.read_text().splitlines() if "io_uring" in line]
    assert len(lines) == 1 and f" I {NOTICE}" in lines[0] and "seccomp" in lines[0], lines


@pytest.mark.parametrize("wish, expected", [("auto", 1), ("on", 1), ("off", 0)])
def test_option_selects_the_backend_where_io_uring_is_allowed(workspace, wish, expected):
    node = Node(workspace, "n1", options=["--fuse-uring=off", f"--io-uring={wish}"]).start()
    assert_serves(node)
    assert rings(node) == expected
    assert NOTICE not in node.log_text()


@pytest.mark.parametrize("option", ["--io-uring=on", "--fuse-uring=on"])
def test_required_io_uring_is_refused_before_a_node_is_made(workspace, option):
    node = Node(workspace, "n1", options=[*DEFAULTS, option])
    result = run([*refusing(), *node.command()])
    assert result.code == 1 and "seccomp" in result.err and option in result.err, result
    assert not list(node.data.iterdir())


def test_killed_leader_loses_no_commit(workspace, db):
    cluster = confined_cluster(workspace)
    writer = Writer(cluster.nodes, db, "--mode", "wal", "--busy-ms", 50, "--pause-ms", 20)
    writer.wait_acks(5)
    cluster.wait_leader().kill9()
    writer.wait_acks(5, 60)
    cluster.restart_dead()
    writer.stop()
    assert cluster.check_rows(db, [writer]) >= 10
    for node in cluster.nodes:
        sql(node, db, f"CREATE TABLE written_on_{node}(a)", busy_ms=20000)
        assert rings(node) == 0
    cluster.check_sound(db)


def test_backends_mix_in_one_cluster_with_large_entries(workspace, db):
    """Entries larger than a socket's buffer need partial sends, in both directions."""
    cluster = Cluster(workspace, 2, options=DEFAULTS, prefixes=[refusing(), ()]).start()
    for node in cluster.nodes:
        cluster.have_lead(node)
        sql(node, db, f"{LARGE_PAGES} CREATE TABLE {node} AS SELECT randomblob(6000000)", busy_ms=20000)
    cluster.check_sound(db)


def test_power_cut_of_all_nodes_loses_no_commit(workspace, db, soak):
    cluster = confined_cluster(workspace, ["--log-size", "16M"], lossy=True)
    chance = chance_for(soak)
    writer = Writer(cluster.nodes, db, "--mode", "wal", "--busy-ms", 50, "--rows", 5, "--body", 2000)
    writer.wait_acks(chance.randint(20, 60), 60)
    for node in cluster.nodes:
        node.disk.cut()
    for node in cluster.nodes:
        node.process.kill()
    for node in cluster.nodes:
        node.lose_power()
    writer.kill9()
    for node in cluster.nodes:
        node.disk.restore(chance.randrange(1 << 32))
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted(60)
    cluster.wait_follows(30)
    assert cluster.check_rows(db, [writer]) >= 100


def test_idle_leader_whose_disk_hangs_hands_over(workspace, db):
    """The read that watches the disk runs on a thread, so the loop stays free to hand over."""
    cluster = confined_cluster(workspace, ["--election-timeout", "1000"], lossy=True)
    leader = cluster.wait_follows()
    others = [node for node in cluster.nodes if node is not leader]
    leader.disk.cut()
    try:
        until("another node leads", lambda: any(node.status()["role"] == "leader" for node in others), 30)
    finally:
        leader.process.kill()
        leader.disk.release()
    leader.wait_ended()
