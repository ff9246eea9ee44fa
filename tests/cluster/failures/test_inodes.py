"""Inodes are room: without them a creation fails at once, while commits and removals continue."""

import errno
import json
import os
import shutil
import sqlite3
import tempfile
from contextlib import closing

import pytest

from harness import PROGRAM, Cluster, Node, run, until
from monitoring import get, with_http
from preloads import preloaded
from small_disks import Disk

INODES = 400
SMALL_LOG = ["--log-size", "4M"]
TWO_PAGES = b"x" * 5000
MODES = pytest.mark.parametrize("mode", ["single", pytest.param("all", marks=pytest.mark.soak)])


def fill(directory, content=b""):
    """Creates files in a new directory until that fails for lack of room. Returns their number."""
    directory.mkdir()
    number = 0
    while not (error := error_of((directory / str(number)).write_bytes, content)):
        number += 1
    assert error == "ENOSPC"
    return number


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def conditions(node):
    return {one["name"]: json.dumps(one) for one in node.status()["conditions"]}


def connect(node, journal):
    connection = sqlite3.connect(node.path("app.db"), isolation_level=None, timeout=30)
    connection.executescript(f"PRAGMA journal_mode={journal}; CREATE TABLE t(a); INSERT INTO t VALUES(0)")
    return closing(connection)


def turn_the_log_over(connection):
    for _ in range(60):
        connection.execute("UPDATE t SET a = randomblob(300000)")


def start_cluster(workspace, mode, small):
    """A cluster whose first node leads, and the disks with few inodes of the nodes with the indexes `small`."""
    cluster = Cluster(workspace, options=[*SMALL_LOG, f"--mode={mode}"])
    disks = [Disk(cluster.nodes[i], inodes=INODES) for i in small]
    cluster.start().wait_voters()
    cluster.have_lead(cluster.nodes[0])
    return cluster, disks


@pytest.mark.parametrize("content", [b"x", TWO_PAGES], ids=["one_page", "two_pages"])
def test_own_files_leave_the_inodes_that_commits_need(workspace, content):
    node = with_http(Node(workspace, "n1", options=[*SMALL_LOG]))
    Disk(node, inodes=INODES)
    node.start()
    with connect(node, "delete") as connection:
        assert fill(node.path("cache"), content) > INODES // 4
        assert os.statvfs(node.mnt).f_favail < 5
        until("the status warns", lambda: "inodes" in conditions(node).get("disk-low", ""))
        assert f"\ndqlitefs_disk_inodes {os.statvfs(node.data).f_files}\n" in get(node.http, "/metrics")[1]
        assert "inodes are free" in run([PROGRAM, "doctor", "--data", node.data]).out
        turn_the_log_over(connection)
    assert "disk full" not in node.log_text() and "cannot make the databases durable" not in node.log_text()
    shutil.rmtree(node.path("cache"))
    until("the warning ends", lambda: "disk-low" not in conditions(node))
    assert fill(node.path("again"), content) > 0
    node.kill9()
    node.start()
    assert node.path("again/0").read_bytes() == content


@MODES
def test_commits_and_removals_continue_when_another_program_has_all_inodes(workspace, mode):
    cluster, disks = start_cluster(workspace, mode, [0, 1, 2])
    leader = cluster.nodes[0]
    leader.path("old").mkdir()
    leader.path("old/file").write_bytes(b"x")
    with connect(leader, "wal") as connection:
        for disk in disks:
            fill(disk.point / "foreign")
        for node in cluster.nodes:
            until("the disk counts as full", lambda node=node: node.status()["disk_full"])
        for _ in range(3):
            assert error_of(leader.path("new").mkdir) == error_of(leader.path("new").touch) == "ENOSPC"
            turn_the_log_over(connection)
    leader.path("old/file").write_bytes(TWO_PAGES)
    leader.path("old").rename(leader.path("older"))
    shutil.rmtree(leader.path("older"))
    for disk in disks:
        shutil.rmtree(disk.point / "foreign")
    until("names are accepted", lambda: not error_of(cluster.wait_leader().path("new").mkdir))
    cluster.check_sound("app.db")


def test_leader_without_inodes_hands_over_when_creations_fail(workspace):
    cluster, (disk,) = start_cluster(workspace, "single", [0])
    fill(disk.point / "foreign")
    until("another node accepts the name", lambda: not error_of(cluster.wait_leader().path("new").mkdir))
    assert cluster.wait_leader() is not cluster.nodes[0]


def test_drain_refuses_a_needed_voter_without_inodes(workspace):
    cluster, (disk,) = start_cluster(workspace, "single", [1])
    leader, small, absent = cluster.nodes
    fill(disk.point / "foreign")
    absent.kill9()
    until("the disk counts as full", lambda: "inodes" in conditions(small).get("disk-full", ""))
    leader.mnt.chmod(0o750)  # the node still stores commits
    result = run([PROGRAM, "drain", small.mnt])
    assert result.code == 1 and "1 of 3 voters" in result.err, result


@MODES
def test_standbys_without_inodes_fail_the_check_and_stop_creations(workspace, mode):
    cluster, disks = start_cluster(workspace, mode, [1, 2])
    leader = cluster.nodes[0]
    check = [PROGRAM, "status", leader.mnt, "--check=strict"]
    until("all is well", lambda: run(check).code == 0)
    for disk in disks:
        fill(disk.point / "foreign")
    until("the leader knows", lambda: "inodes" in conditions(leader).get("disk-full", ""))
    assert run(check).code != 0
    until("it refuses names", lambda: error_of(tempfile.mkdtemp, "", "", leader.mnt) == "ENOSPC")
    for disk in disks:
        shutil.rmtree(disk.point / "foreign")
    until("all is well again", lambda: run(check).code == 0)


@MODES
def test_removals_reach_a_follower_that_waits_for_inodes(workspace, mode):
    cluster, _ = start_cluster(workspace, mode, [2])
    leader, _, small = cluster.nodes
    leader.path("cache").mkdir()
    for number in range(INODES + 100):
        leader.path(f"cache/{number}").write_bytes(TWO_PAGES)
    until("the follower waits", lambda: "replication waits" in small.log_text())
    for number in range(INODES):
        leader.path(f"cache/{number}").unlink()
    kept = set(os.listdir(leader.path("cache")))
    until("it has caught up", lambda: set(os.listdir(small.path("cache"))) == kept)
    assert all(small.path(f"cache/{name}").read_bytes() == TWO_PAGES for name in kept)
    assert "is gone" not in small.log_text()


@MODES
def test_calls_behind_a_change_without_room_fail_and_harm_nothing(workspace, tmp_path_factory, mode):
    flag = workspace.base / "full"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'full_for_names')}", f"FULL={flag}"]
    node = Node(workspace, "n1", options=["--commit-timeout=2", f"--mode={mode}"], prefix=prefix).start()
    node.path("top").mkdir()
    node.path("other").mkdir(0o700)
    draft, target = node.path("top/draft"), node.path("top/target")
    draft.write_text("content")
    flag.touch()
    assert error_of(draft.rename, target) == "EIO"
    assert error_of(draft.write_text, "again") and error_of(os.truncate, draft, 0)
    assert error_of(node.path("behind").write_text, "x") == "EIO"
    assert error_of(draft.unlink) in ("EIO", "ENOSPC")
    assert error_of(node.path("other").chmod, 0o750) in ("EIO", "ENOSPC")
    assert error_of(node.path("other").chmod, 0o700) in ("EIO", "ENOSPC")  # the mode that the node still shows
    flag.unlink()
    until("the rename is applied", lambda: target.exists() and not draft.exists())
    draft.write_text("again")
    assert target.read_text() == "content"
