"""A node before its maintenance."""

import os
import pty
import subprocess

import pytest
from harness import PROGRAM, Cluster, Connection, SqlError, run, sql, until


def drain(node, *options):
    return run([PROGRAM, "drain", str(node.mnt), *options])


def test_drained_node_hands_over_and_asks_for_nothing(workspace, db):
    cluster = Cluster(workspace).start()
    node = cluster.leader()
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    cluster.wait_equal()
    result = drain(node)
    assert result.code == 0 and "is the leader, and this node can be unmounted" in result.out, result
    assert node.status()["role"] == "follower" and "drained on this node" in node.text_status()
    with pytest.raises(SqlError):
        sql(node, db, "INSERT INTO t VALUES(1)", busy_ms=1000)
    assert cluster.wait_leader() is not node
    leader = cluster.wait_leader()
    sql(leader, db, "INSERT INTO t VALUES(2)", busy_ms=20000)
    result = run([PROGRAM, "transfer", str(leader.mnt), "--to", node.address])
    assert result.code == 1 and "is drained: run 'dqlitefs drain --undo" in result.err, result
    # Of two others that one gets the lead which is not drained.
    drained = node.status()["node"]
    until("the leader knows", lambda: [m["files_index"] for m in leader.status()["members"] if m["node"] == drained] == [0])
    result = drain(leader)
    assert result.code == 1 and f"{node.address} is drained" in result.err and leader.status()["leads"], result
    assert drain(leader, "--force").code == 0
    third = cluster.wait_leader()
    assert third not in (leader, node) and drain(third, "--force").code == 0
    text = cluster.wait_leader().text_status()
    assert "becomes the leader only if no other node can" in text, text
    assert drain(third, "--undo").code == 0
    assert drain(leader, "--undo").code == 0
    assert drain(node, "--undo").code == 0
    sql(node, db, "INSERT INTO t VALUES(3)", busy_ms=20000)
    if (leader := cluster.wait_leader()) is not node:  # a write moves the delegation, not the leadership
        assert run([PROGRAM, "transfer", str(leader.mnt), "--to", node.address]).code == 0
    assert cluster.wait_leader() is node
    # One of the others is gone: the third is needed.
    gone, other = cluster.followers()
    gone.kill9()
    numbers = "has 1 of 3 voters, and 2 are needed: no application could write any more"
    until("its end is noticed", lambda: numbers in drain(other).err)
    assert drain(other).code == 1 and drain(other, "--force").code == 0
    terminal, ours = pty.openpty()
    result = subprocess.run([PROGRAM, "umount", str(other.mnt)], stdin=ours, capture_output=True, text=True, timeout=30)
    assert result.returncode == 1 and numbers in result.stderr and "--force" in result.stderr, result
    sql(node, db, "INSERT INTO t VALUES(4)", busy_ms=5000)
    os.close(terminal)
    os.close(ours)
    result = run([PROGRAM, "umount", str(other.mnt)])  # whoever shuts all down
    assert result.code == 0 and numbers in result.err, result
    until("it leads nobody any more", lambda: not node.status()["leader"])
    with Connection(node, db, busy_ms=20000) as writer:
        writer.send("INSERT INTO t VALUES(5)")
        until("status says why he waits", lambda: "for this node to be fresh" in node.text_status())
        writer.kill9()
    result = drain(node)
    assert result.code == 1 and "there is no leader now" in result.err, result
    result = run([PROGRAM, "umount", str(node.mnt)])  # it had no majority any more
    assert result.code == 0 and not result.err, result


def test_only_node_is_not_drained_by_force_either(node):
    for options in ([], ["--force"]):
        result = drain(node, *options)
        assert result.code == 1 and "no other node can become the leader: add one with --join" in result.err, result
    assert "drained on this node" not in node.text_status()
