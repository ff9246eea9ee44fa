"""A generated secret is rotated and outlives a recovery, and a written one is read as it was meant."""

import shutil

import pytest

import former
from copies import succeeds
from credentials import make_secret
from harness import PROGRAM, Cluster, Network, Node, Writer, run, sql, until

SECRET = "0123456789abcdefghijklmnopqrstuvwxyz"


def fingerprints(node):
    return node.status()["network"]["secret_fingerprints"]


def wait_connected(cluster):
    until("all are connected", lambda: all(m["connected"] for n in cluster.running for m in n.status()["members"]))


def on_machines(workspace, count):
    network = Network(workspace, count)
    return Cluster(workspace, count, (), network.hosts, network.prefixes())


def test_generated_secret_is_rotated_under_a_writer_and_locks_a_removed_node_out(workspace, db):
    cluster = on_machines(workspace, 4).start()
    first, removed = cluster.have_lead(cluster.nodes[0]), cluster.nodes.pop()
    removed.stop()
    succeeds("member", "remove", first.mnt, removed.address)
    old = fingerprints(first)
    writer = Writer([first], db, "--busy-ms", 20000, "--pause-ms", 100)
    for option, count in ("--add", 2), ("--retire", 1):
        make_secret(first.secret_path, option)
        for node in cluster.nodes[1:]:
            shutil.copy(first.secret_path, node.secret_path)
        until("all have read the file", lambda count=count: {len(fingerprints(n)) for n in cluster.nodes} == {count})
        writer.wait_acks(2)
    wait_connected(cluster)
    writer.stop()
    assert not writer.fails(), writer.fails()
    assert fingerprints(first) != old
    assert removed.launch(join=first.address).wait_ended() == 1 and "secrets differ" in removed.log_text()
    cluster.nodes[1].stop()
    cluster.nodes[1].start()
    cluster.check_rows(db, [writer])
    succeeds("verify", first.mnt)


def test_generated_secret_outlives_recover_and_rejoin(workspace, db):
    cluster = on_machines(workspace, 3).start()
    survivor, returning, replaced = cluster.nodes
    sql(cluster.wait_follows(), db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)", busy_ms=20000)
    cluster.wait_equal()
    secret = survivor.secret_path.read_text()
    for node in cluster.nodes:
        node.kill9()
    assert "member token" in succeeds("recover", "--data", survivor.data, "--yes").out
    survivor.start().wait_settled()
    returning.start()
    until("it has found the survivor", lambda: returning.status()["split"])
    result = run([*returning.prefix, PROGRAM, "member", "rejoin", returning.mnt, survivor.address])
    assert result.code == 0, result
    replaced.data.rename(replaced.dir / "aside")
    replaced.start(join=survivor.address)
    for node in cluster.nodes:
        succeeds("wait", node.mnt)
        assert node.secret_path.read_text() == secret and sql(node, db, "SELECT x FROM t", busy_ms=20000) == "1"


def with_secrets(workspace, lines):
    cluster = Cluster(workspace, len(lines))
    for node, line in zip(cluster.nodes, lines, strict=True):
        (node.dir / "secret").touch(0o600)
        (node.dir / "secret").write_bytes(line.encode())
        node.options = ["--secret", str(node.dir / "secret")]
    return cluster


def test_quotes_and_comments_are_no_part_of_a_secret(workspace):
    lines = [f'"{SECRET}"\n', f"{SECRET}\n", f"\ufeff'{SECRET}' ; ours\r\n", f"{SECRET}\t# f\u00fcr uns\n"]
    cluster = with_secrets(workspace, lines).start()
    bare = fingerprints(cluster.nodes[1])
    until("all have only the bare secret", lambda: all(fingerprints(node) == bare for node in cluster.nodes))
    wait_connected(cluster)


@pytest.mark.parametrize("line", [f"{SECRET}#1", f'"{SECRET}"x', f"\"{SECRET}'", f"short # {SECRET}"], ids=range(4))
def test_secret_keeps_characters_that_wrap_nothing(workspace, line):
    bare, node = with_secrets(workspace, [SECRET, line]).nodes
    assert len(fingerprints(node.start())) == 1 and fingerprints(node) != fingerprints(bare.start())


@pytest.mark.limit(400)  # it may have to build the release
def test_quoted_secret_keeps_the_previous_release_connected(workspace, db):
    cluster = with_secrets(workspace, [f'"{SECRET}" # ours\n'] * 2)
    for node in cluster.nodes:
        node.program = former.program()
    cluster.start()
    for node in cluster.nodes:
        node.program = PROGRAM
        assert run([*node.command(), "--check"]).code == 0
        node.stop()
        node.start()
        wait_connected(cluster)
        sql(cluster.wait_follows(), db, f"CREATE TABLE {node}(x)", busy_ms=20000)
    until("the whole line is dropped", lambda: all(len(fingerprints(node)) == 1 for node in cluster.nodes))
    wait_connected(cluster)


def test_one_list_forms_a_cluster_on_one_machine_without_a_credential(workspace, db):
    cluster = Cluster(workspace)
    everyone = ",".join(node.address for node in cluster.nodes)
    for node in cluster.nodes:
        node.launch(join=everyone)
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_voters()
    sql(cluster.wait_follows(), db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)", busy_ms=20000)
    # The node that has founded the cluster founds no second one after it has lost its disk.
    founder = min(cluster.nodes, key=lambda node: node.address)
    founder.stop()
    founder.data.rename(founder.dir / "lost")
    founder.options = ["--start-empty"]
    founder.start(join=everyone)
    assert cluster.wait_same(db, "SELECT x FROM t") == "1"
    assert len({node.secret_path.read_text() for node in cluster.nodes}) == 1


def test_one_list_of_several_machines_is_refused_without_a_credential(workspace):
    network = Network(workspace, 2)
    node = Node(workspace, "n1", network.hosts[0], (), network.prefixes()[0])
    for more in [], ["--check"]:
        result = run([*node.prefix, *node.command(f"{node.address},{network.hosts[1]}:7001"), *more])
        assert result.code == 1 and "'dqlitefs secret FILE'" in result.err and "member token" in result.err, result
    assert not list(node.data.iterdir())
