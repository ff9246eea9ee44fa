"""A cleaner or a virus scanner removes or empties files in the data directories of running nodes."""

import errno
import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from archives import Archiver, restore
from conditions import provokes, seen_everywhere, strict
from harness import PROGRAM, Cluster, Node, Writer, run, sql, until

UPLOAD = bytes(range(256)) * 100
SEGMENTS = ".dqlitefs/raft/segment-*"
# The running node writes these again.
RENEWED = [SEGMENTS, ".dqlitefs/raft/meta", ".dqlitefs/raft/snapshot", ".dqlitefs/raft"] + [
    f".dqlitefs/{name}"
    for name in ["node", "policy", "settings", "secret", "lock", "control", "last-mount", "mounts", "top", "local"]
]
# The node does without these, or creates them when it needs them.
DISPENSABLE = [
    f".dqlitefs/{name}" for name in ["raft/spare-*", "lost-commits", "running", "scrub", "unsynced", "sums-*"]
]
BACKING = ["kept.db", "upload"]
KINDS = RENEWED + DISPENSABLE + BACKING


def remove(path):
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink()


def empty(path):
    for file in [path, *path.rglob("*")]:
        if file.is_file():
            os.truncate(file, 0)


def replace(path):
    shutil.copy(path, path.with_name(".copy")).replace(path)


def hit(nodes, kind, harm):
    """Harms the files while the daemons stand still, so that none is repaired before the last is hit."""
    for node in nodes:
        until(f"{node} has {kind}", lambda node=node: list(node.data.glob(kind)))
    for node in nodes:
        node.pause()
    for node in nodes:
        for path in list(node.data.glob(kind)):
            harm(path)
    for node in nodes:
        node.resume()


def succeeds(*words):
    result = run([PROGRAM, *words], timeout=120)
    assert result.code == 0, result
    return result


def wait_sound(nodes):
    for node in nodes:
        until(f"verify passes on {node}", lambda node=node: succeeds("verify", node.mnt), 60, 0.2)
        until(f"{node} has no warning", lambda node=node: strict(node.mnt)[0] == 0, 60, 0.2)


def restart(cluster, end=Node.kill9):
    for node in cluster.nodes:
        end(node)
    cluster.restart_dead()
    cluster.wait_voters()
    return cluster.wait_follows()


def filled_cluster(workspace):
    """A cluster whose data directories have every kind of file."""
    cluster = Cluster(workspace, options=["--election-timeout", "1000"]).start()
    leader = cluster.wait_leader()
    sql(leader, "kept.db", "CREATE TABLE t(a); INSERT INTO t VALUES(zeroblob(20000))")
    sql(leader, "rounds.db", "CREATE TABLE t(a)")
    for node in cluster.nodes:  # only a writer has "unsynced"
        node.path("upload").write_bytes(UPLOAD)
    succeeds("member", "close", leader.mnt)
    cluster.wait_equal()
    restart(cluster, Node.stop)  # which takes a snapshot
    return cluster


def outcome(node, name):
    """What becomes of a file that all nodes have lost. A daemon that still has it open can write it again."""

    def look():
        if run([PROGRAM, "verify", node.mnt], timeout=120).code == 0:
            return "repaired"
        return name in str(node.status()["conditions"]) and "named"

    return until(f"{name} is repaired, or a condition names it", look)


def lasting_state(node):
    state = node.data / ".dqlitefs"
    return [(state / name).read_text() for name in ["node", "policy", "secret", "last-mount"]], node.mnt.stat().st_mode


@pytest.mark.parametrize(
    ("count", "harm"),
    [(3, remove), (1, empty), *(pytest.param(*case, marks=pytest.mark.soak) for case in [(3, empty), (1, remove)])],
)
def test_each_kind_of_file_is_repaired_or_has_a_remedy(workspace, harm, count):
    cluster = filled_cluster(workspace)
    leader, backup = cluster.wait_leader(), workspace.base / "backup"
    succeeds("backup", leader.mnt, backup)
    before = [lasting_state(node) for node in cluster.nodes]
    for number, kind in enumerate(KINDS, 1):
        print("round", kind)
        sql(leader, "rounds.db", "INSERT INTO t VALUES(1)", busy_ms=30000)
        cluster.wait_equal()
        hit([leader, *cluster.followers()][:count], kind, harm)
        if kind in BACKING and count == 3 and outcome(leader, kind) == "named":
            succeeds("restore", backup, cluster.wait_leader().mnt, "--force", "--only", kind)
        wait_sound(cluster.nodes)
        assert [lasting_state(node) for node in cluster.nodes] == before
        for node in cluster.nodes:
            assert int((node.data / ".dqlitefs/lock").read_text()) == node.process.pid
            node.path("etilqs_1").write_text("1")
            node.path("etilqs_1").unlink()
        leader = restart(cluster)
        assert int(cluster.wait_same("rounds.db", "SELECT count(*) FROM t")) == number
        assert int(cluster.wait_same("kept.db", "SELECT length(a) FROM t")) == 20000
        assert all(node.path("upload").read_bytes() == UPLOAD for node in cluster.nodes)
    known = {path for kind in KINDS for path in leader.data.glob(kind)}
    assert {*leader.data.glob(".dqlitefs/*"), *leader.data.glob(".dqlitefs/raft/*")} <= known


@pytest.mark.parametrize("harm", [remove, empty])
def test_busy_nodes_repair_their_logs_unasked_and_lose_no_commit(workspace, db, harm):
    cluster = Cluster(workspace).start()
    writer = Writer([cluster.wait_leader()], db)
    writer.wait_acks(50)
    hit(cluster.nodes, ".dqlitefs/raft/*", harm)
    until("all are repaired", lambda: all("has all its files again" in node.log_text() for node in cluster.nodes), 60)
    writer.wait_acks(50)
    writer.stop()
    assert not writer.fails()
    restart(cluster)
    cluster.check_rows(db, [writer])


@pytest.mark.parametrize("harm", [remove, empty])
def test_archive_has_no_gap_after_the_log_was_lost(workspace, node, db, harm):
    sql(node, db, "CREATE TABLE t(a)")
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    hit([node], SEGMENTS, harm)
    node.path("first").write_text("1")
    archiver.wait_has(node.status()["commit_index"])

    def is_repaired():
        node.path("upload").write_bytes(os.urandom(100000))
        return "has all its files again" in node.log_text()

    until("the log is repaired", is_repaired, 60, 0.02)
    assert archiver.end() == 0
    assert "compacted" not in archiver.log.read_text()
    assert restore(archiver.folder, workspace.base / "out").code == 0
    assert (workspace.base / "out/upload").read_bytes() == node.path("upload").read_bytes()


def test_stop_repairs_the_log_even_of_a_cluster_without_files(workspace):
    cluster = Cluster(workspace).start()
    hit(cluster.nodes, SEGMENTS, remove)
    restart(cluster, Node.stop)
    wait_sound(cluster.nodes)


def test_follower_gets_a_snapshot_for_entries_that_the_leader_has_lost(workspace, db):
    cluster = Cluster(workspace).start()
    leader, (late, other) = cluster.wait_leader(), cluster.followers()
    late.stop()
    sql(leader, db, "CREATE TABLE t(a); INSERT INTO t VALUES(randomblob(500000)); INSERT INTO t VALUES(1)")
    hit([leader], SEGMENTS, empty)
    other.kill9()
    late.start()
    assert int(cluster.wait_same(db, "SELECT count(*) FROM t", 60)) == 2
    assert leader.running and late.running


def test_idle_node_repairs_its_log_without_a_newer_snapshot(node, db):
    sql(node, db, "CREATE TABLE t(a)")
    node.stop()
    sql(node.start(), db, "INSERT INTO t VALUES(8)")
    for kind in [".dqlitefs/raft/snapshot", SEGMENTS, SEGMENTS]:
        hit([node], kind, remove)
        until("verify passes", lambda: succeeds("verify", node.mnt), 60)
    node.kill9()
    assert int(sql(node.start(), db, "SELECT a FROM t")) == 8


def test_commit_outlasts_a_crash_after_copies_have_replaced_the_log(node, db):
    sql(node, db, "CREATE TABLE t(a)")
    for kind in [".dqlitefs/raft/meta", SEGMENTS]:
        repairs = node.log_text().count("has all its files again")
        hit([node], kind, replace)
        until("verify passes", lambda: succeeds("verify", node.mnt), 60)
        assert node.log_text().count("has all its files again") > repairs
    sql(node, db, "INSERT INTO t VALUES(8)")
    node.kill9()
    assert int(sql(node.start(), db, "SELECT a FROM t")) == 8


def test_commit_outlasts_a_crash_before_the_check_finds_the_copy(node, db):
    sql(node, db, "CREATE TABLE t(a)")
    node.stop()
    node.start().wait_settled()
    hit([node], SEGMENTS, replace)
    node.path("upload").write_bytes(UPLOAD)
    node.kill9()
    assert node.start().path("upload").read_bytes() == UPLOAD


@pytest.mark.parametrize("leaves_copy", [False, True])
def test_renamed_log_directory_is_reported_until_it_is_back(node, db, leaves_copy):
    home = node.data / ".dqlitefs/raft"
    aside = home.rename(home.with_name("aside"))
    if leaves_copy:
        shutil.copytree(aside, home, ignore=shutil.ignore_patterns("*.tmp"))
    until("the log has the remedy", lambda: "move it back" in node.log_text())
    seen_everywhere([node], "own-file-lost")
    sql(node, db, "CREATE TABLE t(a); INSERT INTO t VALUES(8)")
    if leaves_copy:
        remove(home)
    aside.rename(home)
    succeeds("verify", node.mnt)
    node.kill9()
    assert int(sql(node.start(), db, "SELECT a FROM t")) == 8


@provokes("own-file-lost")
def test_loss_fails_verify_and_the_strict_check_until_it_is_repaired(workspace):
    cluster = Cluster(workspace).start()
    leader, victim = cluster.wait_leader(), cluster.followers()[-1]  # the leader may still lack its facts
    obstacle = victim.data / ".dqlitefs/raft/snapshot.tmp"
    obstacle.mkdir()
    hit([victim], SEGMENTS, remove)
    result = run([PROGRAM, "verify", leader.mnt, "--json"])
    found = [(line["name"], line["address"], line["result"]) for line in json.loads(result.out)]
    assert result.code == 6 and found == [(".dqlitefs/raft", victim.address, "DAMAGED")], result
    seen_everywhere(cluster.nodes, "own-file-lost")
    obstacle.rmdir()
    wait_sound(cluster.nodes)


def content(path):
    """None while a repair refuses the file."""
    try:
        return path.read_bytes()
    except OSError as error:
        assert error.errno in (errno.EBADMSG, errno.ESTALE), error
        return None


def restart_with_dropped_entries(cluster, names):
    """The leader restarts with entries that never commit, so the next ones get their indexes. Returns it."""
    node, others = cluster.leader(), cluster.followers()
    last = node.status()["log"]["last_index"]
    for other in others:
        other.kill9()
    with ThreadPoolExecutor(len(names)) as pool:  # processes could take longer to start than the read lease lasts
        calls = [pool.submit(node.path(name).chmod, 0o600) for name in names]
        try:
            until("the entries are in its log", lambda: node.status()["log"]["last_index"] >= last + len(names))
        finally:
            node.kill9()
    assert all(isinstance(call.exception(), OSError) for call in calls)
    for other in others:
        other.launch()
    cluster.wait_leader()
    node.start()
    cluster.wait_caught_up()
    assert node.status()["log"]["last_index"] < last + len(names) - 2
    return node


@pytest.mark.parametrize("drops_entries", [False, True])
@pytest.mark.parametrize("ending", ["", ".db"])
def test_replaced_file_keeps_its_content_while_its_lost_successor_is_repaired(workspace, ending, drops_entries):
    cluster = Cluster(workspace, options=["--election-timeout", "2000"] * drops_entries).start()
    leader, old, new = cluster.wait_leader(), f"old{ending}", f"new{ending}"
    for name in (old, new):
        if ending:
            sql(leader, name, f"CREATE TABLE t(a); INSERT INTO t VALUES('{name}')")
        else:
            leader.path(name).write_bytes(name.encode() * 5000)
    idle = [f"idle{number}" for number in range(20 * drops_entries)]
    for name in idle:
        leader.path(name).write_bytes(b"x")
    cluster.wait_equal()
    node = restart(cluster, Node.stop)  # so that no daemon has the files open
    if drops_entries:
        node = restart_with_dropped_entries(cluster, idle)
    other = next(one for one in cluster.nodes if one is not node)
    before, after = ((node.data / name).read_bytes() for name in (old, new))
    with open(node.path(old), "rb", buffering=0) as reader:
        (node.data / new).unlink()
        other.path(new).rename(other.path(old))
        until("the lost file is repaired", lambda: content(node.path(old)) == after)
        os.posix_fadvise(reader.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        assert reader.read() == before
    wait_sound(cluster.nodes)


def test_replaced_file_that_a_power_cut_brings_back_is_not_taken_for_its_lost_successor(workspace):
    cluster = Cluster(workspace, options=["--scrub-rate", "0"]).start()
    leader = cluster.wait_leader()
    for name, mode in ("old", 0o644), ("new", 0o600):
        leader.path(name).write_bytes(name.encode() * 5000)
        leader.path(name).chmod(mode)
    cluster.wait_equal()
    leader = restart(cluster, Node.stop)
    node = cluster.followers()[0]
    (node.data / "new").unlink()
    os.link(node.data / "old", node.dir / "unsynced")
    leader.path("new").rename(leader.path("old"))
    until("the replaced file is removed", lambda: (node.dir / "unsynced").stat().st_nlink == 1)
    node.kill9()
    (node.dir / "unsynced").replace(node.data / "old")
    node.start()
    assert until("it is repaired", lambda: content(node.path("old"))) == b"new" * 5000
    assert node.path("old").stat().st_mode & 0o777 == 0o600
    wait_sound(cluster.nodes)


def test_removed_daemon_log_begins_again(workspace):
    log = workspace.base / "daemon.log"
    Node(workspace, "n1", options=["--log", str(log)]).start()
    log.unlink()
    until("it is back", lambda: log.exists() and "the daemon log was removed" in log.read_text(), 60)
