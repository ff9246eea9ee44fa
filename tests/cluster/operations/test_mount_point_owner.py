"""The mount point's owner and mode are set once, on any node, for all nodes."""

import os
import stat

import pytest
from harness import PROGRAM, Cluster, Node, run, until


def shown(node):
    st = node.mnt.stat()
    return st.st_uid, st.st_gid, stat.S_IMODE(st.st_mode)


def wait_shown(nodes, expected):
    until(f"all show {expected}", lambda: {shown(node) for node in nodes} == {expected})


@pytest.mark.parametrize("mode", ["single", "all"])
def test_chown_on_a_follower_reaches_all_nodes_and_a_new_one(workspace, mode):
    cluster = Cluster(workspace, 2, [f"--mode={mode}"]).start()
    leader, (follower,) = cluster.wait_leader(), cluster.followers()
    os.chown(follower.mnt, 60001, 60002)
    os.chmod(follower.mnt, 0o2750)
    assert shown(follower) == (60001, 60002, 0o2750)
    wait_shown(cluster.nodes, (60001, 60002, 0o2750))
    os.chown(leader.mnt, -1, 60003)
    new = Node(workspace, "new", options=[f"--mode={mode}"]).start(join=leader.address)
    assert run([PROGRAM, "wait", new.mnt]).code == 0
    wait_shown([*cluster.nodes, new], (60001, 60003, 0o2750))


def test_first_node_back_keeps_its_values_and_accepts_a_repeated_chown(workspace):
    cluster = Cluster(workspace, 2, ["--commit-timeout=1"]).start()
    first = cluster.nodes[0]
    for mode in 0o777, 0o700:
        os.chmod(first.mnt, mode)
    os.chown(first.mnt, 60001, 60001)
    for node in cluster.nodes:
        node.kill9()
    first.start()
    assert shown(first) == (60001, 60001, 0o700)
    os.chown(first.mnt, 60001, 60001)
    with pytest.raises(OSError):
        os.chown(first.mnt, 60002, 60002)
    assert shown(first) == (60001, 60001, 0o700)


def test_different_owners_stay_until_one_is_set(workspace):
    cluster = Cluster(workspace, 2).start()
    first, second = cluster.nodes
    first.own_mount_point(60001, 60001, 0o755)
    second.own_mount_point(60002, 60002, 0o755)
    cluster.wait_follows()
    os.chmod(first.mnt, 0o711)
    wait_shown([second], (60002, 60002, 0o711))
    os.chown(first.mnt, 60001, 60001)
    wait_shown(cluster.nodes, (60001, 60001, 0o711))
