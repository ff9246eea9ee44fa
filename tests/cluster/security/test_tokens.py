"""Who joins from another machine, without TLS."""

import json
import shutil

import pytest

from conditions import check_notice, provokes
from harness import PROGRAM, Cluster, Network, Node, run, sql, until
from members import refused

HOSTS = 3


def age(node):
    """As if it had been set up long ago."""
    path = node.data / ".dqlitefs" / "node"
    path.write_text(json.dumps({**json.loads(path.read_text()), "made": 1}))


def token(node, *words):
    result = run([PROGRAM, "member", "token", str(node.mnt), *words])
    assert result.code == 0 and len(result.out) == 49, result
    return result.out.strip()


@pytest.mark.parametrize("dual_stack", [False, pytest.param(True, marks=pytest.mark.soak)])
@provokes("plain-tcp")
def test_node_of_another_machine_joins_a_running_cluster_by_a_token(workspace, dual_stack):
    network = Network(workspace, HOSTS)
    cluster = Cluster(workspace, HOSTS - 1, (), network.hosts, network.prefixes()).start()
    first, second = cluster.nodes
    sql(cluster.leader(), "a.db", "CREATE TABLE t(a)")
    # It was set up just now, so the second came in as it was.
    assert first.status()["network"].items() >= {"insecure": True, "joining": "anybody", "encryption": "none"}.items()
    assert "INSECURE: plain TCP between machines, and any host" in first.text_status()
    check_notice(first, "plain-tcp")
    assert "--insecure if you trust that network" in first.log_text()
    for node in cluster.nodes:
        node.stop()
        age(node)
        node.options.append("--election-timeout=2000")  # the leader stays where it is
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted()
    leader = cluster.wait_follows()
    assert leader.status()["network"]["joining"] == "token"
    words = [PROGRAM, "mount", workspace.base / "lost", "--data", workspace.base / "lost.data", "--join", leader.address]
    (workspace.base / "lost").mkdir()
    result = run([*network.prefixes()[2], *words])  # it would listen where nobody reaches it
    assert result.code == 1 and f"with --listen {network.hosts[2]}:PORT" in result.err, result
    third = Node(workspace, "third", network.hosts[2], (), network.prefixes()[2])
    refused(third, leader, "only with a token, or with TLS: create one there with 'dqlitefs member")
    assert not (third.data / ".dqlitefs").exists()
    given = workspace.base / "token"
    given.write_text(token(leader, "--minutes", "5") + "\n")
    third.options = ["--token", str(given)]
    third.start(join=leader.address)
    cluster.nodes.append(third)
    cluster.wait_voters(3)
    cluster.check_sound("a.db")
    # For one node: another gets nowhere with it.
    fourth = Node(workspace, "fourth", network.hosts[2], third.options, network.prefixes()[2])
    fourth.address = f"{network.hosts[2]}:7002"
    refused(fourth, leader, f"this token was already used by the node at {third.address}")
    # A host that the leader was started with comes in without.
    other = second if leader is first else first
    leader.stop()
    leader.options += ["--join", other.address]
    if dual_stack:
        leader.options += ["--listen", f"[::]:{leader.address.split(':')[1]}", "--advertise", leader.address]
    leader.start()

    def leads_again():  # refused as long as nothing was heard of it
        run([PROGRAM, "transfer", str(cluster.wait_follows().mnt), "--to", leader.address])
        return cluster.wait_follows() is leader

    until("it leads again", leads_again)
    other.kill9()
    shutil.rmtree(other.data)
    other.data.mkdir()
    other.start(join=leader.address)
    cluster.wait_voters(3)
    cluster.check_sound("a.db")


@pytest.mark.parametrize("user", [pytest.param("follows", marks=pytest.mark.soak), "leads", "is stopped"])
def test_used_token_is_refused_as_used_on_one_machine_too(workspace, user):
    cluster = Cluster(workspace, 2).start()
    first = cluster.nodes[0]
    options = ["--token", token(cluster.leader())]
    third = Node(workspace, "third", options=options).start(join=first.address)
    cluster.nodes.append(third)
    cluster.wait_voters(3)
    if user == "leads":
        cluster.have_lead(third)
    elif user == "is stopped":
        third.stop()
    members = sorted(member["address"] for member in first.status()["members"])
    fourth = Node(workspace, "fourth", options=options)
    refused(fourth, first, f"this token was already used by the node at {third.address}")
    assert not (fourth.data / ".dqlitefs").exists()
    assert sorted(member["address"] for member in first.status()["members"]) == members


def test_wrong_tokens_are_refused_in_one_line(node):
    for words, says in (
        (["--token", "4711", "--join", "127.0.0.1:1"], "not a token"),
        (["--token", "/nowhere/token", "--join", "127.0.0.1:1"], "No such file"),
        (["--token", token(node)], "--token needs --join"),
        (["--insecure", "--tls", "/etc"], "opposites"),
    ):
        result = run([PROGRAM, "mount", str(node.dir / "other"), *words])
        assert result.code == 2 and says in result.err and result.err.count("\n") == 1, result
    for words in (["--minutes", "0"], ["--minutes", "soon"], ["--json"]):
        result = run([PROGRAM, "member", "token", str(node.mnt), *words])
        assert result.code == 2 and result.err.count("\n") == 1, result
