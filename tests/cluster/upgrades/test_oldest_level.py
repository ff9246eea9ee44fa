"""A node runs beside the previous release at that release's format level, and refuses everything below it
(raftlog/include/format.h)."""

import struct

import pytest

import former
from harness import PROGRAM, Cluster, Node, run, sql, tree, until
from peer import HELLO, JOIN, Peer, _hash, frame, identity, text
from releases import change, levels, no_complaints

OLDEST = 10
TOO_OLD = 8  # of enum rlog_answer
REMEDY = "dqlitefs upgrade finalize"

# The first test may have to build the release.
pytestmark = pytest.mark.limit(400)


@pytest.fixture
def release():
    return former.program()


def succeeds(*words):
    result = run(words)
    assert result.code == 0, result


def held_cluster(workspace, release, count):
    """Nodes of the release, one level too low."""
    cluster = Cluster(workspace, count)
    for node in cluster.nodes:
        node.program = release
    succeeds(release, "upgrade", "hold", "--data", cluster.nodes[0].data, "--level", OLDEST - 1)
    cluster.start()
    until("all have the held level", lambda: levels(cluster) == {OLDEST - 1})
    return cluster


def raise_meta(node):
    """Raises only the level in both slots (raftlog/log/meta.c). The migration would also end the cluster's hold."""
    path = node.data / ".dqlitefs" / "raft" / "meta"
    meta = bytearray(path.read_bytes())
    for slot in (0, 4096):
        struct.pack_into("<I", meta, slot + 20, OLDEST)
        struct.pack_into("<Q", meta, slot, _hash(bytes(meta[slot + 8 : slot + 4096]), 4088))
    path.write_bytes(meta)


def check_all_write(cluster):
    for node in cluster.nodes:
        sql(node, "app.db", f"CREATE TABLE {node}(x);", busy_ms=10000)
    cluster.wait_same("app.db", "SELECT count(*) FROM sqlite_schema;")
    assert sql(cluster.nodes[0], "app.db", "SELECT count(*) FROM sqlite_schema;").split() == [str(len(cluster.nodes))]
    assert levels(cluster) == {OLDEST}
    no_complaints(cluster.nodes)


@pytest.mark.parametrize("founder_is_old", [False, True])
def test_new_nodes_of_both_releases_form_a_cluster_and_can_swap_programs(workspace, release, founder_is_old):
    cluster = Cluster(workspace)
    founder, second, third = sorted(cluster.nodes, key=lambda node: node.address)
    (founder if founder_is_old else second).program = third.program = release
    founder.hold_level(OLDEST)
    for node in cluster.nodes:
        node.launch(join=",".join(node.address for node in cluster.nodes))
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_voters()
    for node in (founder, second):
        change(node, PROGRAM if node.program == release else release)
        cluster.wait_follows()
    check_all_write(cluster)
    assert not any(REMEDY in node.log_text() for node in cluster.nodes)


def test_older_cluster_is_joined_only_after_it_has_risen(workspace, release):
    new = Node(workspace, "n2")
    cluster = held_cluster(workspace, release, 1)
    old = cluster.nodes[0]
    refused = run(new.command(join=old.address), timeout=60)
    assert refused.code != 0 and REMEDY in refused.err and f"format level {OLDEST - 1}" in refused.err, refused
    assert len(old.status()["members"]) == 1 and not list(new.data.iterdir())

    new.launch(join=old.address)
    succeeds(release, "upgrade", "finalize", old.mnt)
    new.wait_mounted()
    cluster.nodes.append(new)
    cluster.wait_voters()
    check_all_write(cluster)


def test_member_that_missed_the_rise_follows_a_leader_of_this_release(workspace, release):
    cluster = held_cluster(workspace, release, 3)
    first, second, late = cluster.nodes
    late.stop()
    behind = workspace.base / "behind"
    succeeds("cp", "-a", late.data, behind)
    late.start()
    cluster.wait_follows()
    succeeds(release, "upgrade", "finalize", first.mnt)
    until("all have risen", lambda: levels(cluster) == {OLDEST})
    # The release rises only while it hears every voter, so this one goes back to before that.
    late.stop()
    succeeds("rm", "-r", late.data)
    behind.rename(late.data)

    before = tree(late.data / ".dqlitefs" / "raft")
    late.program = PROGRAM
    refused = run(late.command())
    assert refused.code != 0 and REMEDY in refused.err, refused
    assert tree(late.data / ".dqlitefs" / "raft") == before

    for node in (first, second):
        change(node, PROGRAM)
    cluster.wait_follows()
    late.program = release
    late.start()
    cluster.wait_follows()
    check_all_write(cluster)
    assert not any(REMEDY in node.log_text() for node in (first, second))


def test_older_leader_is_refused_until_it_is_finalized(workspace, release):
    cluster = held_cluster(workspace, release, 3)
    leader = cluster.wait_leader()
    node = cluster.followers()[0]
    node.stop()
    raise_meta(node)
    node.program = PROGRAM
    node.launch()
    until("it names the remedy", lambda: REMEDY in node.log_text())
    assert leader.status()["format"]["needed"] == OLDEST - 1

    until("the release has finalized", lambda: run([release, "upgrade", "finalize", leader.mnt]).code == 0)
    node.wait_mounted()
    cluster.wait_follows()
    check_all_write(cluster)
    assert node.log_text().count(REMEDY) == 2  # one line, with both commands


@pytest.mark.parametrize("kind", [HELLO, JOIN])
def test_program_that_reads_less_is_refused(workspace, kind):
    cluster = Cluster(workspace, 2, ["--insecure"]).start()
    leader, (other,) = cluster.wait_leader(), cluster.followers()
    other.stop()
    numbers = [*identity(other), identity(leader)[1]] if kind == HELLO else identity(other)
    with Peer(leader) as peer:
        body = struct.pack(f"<{len(numbers)}Q", *numbers) + text(other.address)
        peer.socket.sendall(frame(kind, body, reads=OLDEST - 1))
        assert struct.unpack_from("<I", peer.receive()[1], 16 if kind == HELLO else 8) == (TOO_OLD,)
    until("it names the remedy", lambda: f"upgrade that node, and run '{REMEDY} --data DIR'" in leader.log_text())
