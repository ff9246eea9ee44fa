"""A cluster that wants three voters: other nodes stand by, and replace one that is gone."""

import pytest
from harness import PROGRAM, Cluster, Node, run, sql, until


def roles(node):
    return {member["address"]: member["role"] for member in node.status()["members"]}


def zones(node):
    listed = run([PROGRAM, "member", "list", str(node.mnt)], timeout=30).out.splitlines()
    return sorted(line.split()[-1] for line in listed)


def voters(number, node):
    return run([PROGRAM, "member", "voters", str(node.mnt), number], timeout=30)


@pytest.fixture
def four(workspace):
    options = ["--replace-after=5"]  # no node of a busy machine is silent for so long
    cluster = Cluster(workspace, options=[*options, "--voters=3"])
    for node, zone in zip(cluster.nodes, ("a", "b", "b")):
        node.options.append(f"--zone={zone}")
    cluster.start()
    # It comes with another number, which changes nothing.
    fourth = Node(workspace, "fourth", options=[*options, "--voters=5", "--zone=b"])
    cluster.nodes.append(fourth)
    fourth.start(join=cluster.nodes[0].address)
    return cluster


def test_fourth_node_replaces_a_voter_which_comes_back_to_stand_by(four, db):
    leader, fourth = four.wait_leader(), four.nodes[3]
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    four.wait_equal()
    votes = {node.address: "voter" for node in four.nodes}
    until("it knows its cluster", lambda: fourth.address in roles(leader))
    assert roles(leader) == {**votes, fourth.address: "standby"}
    until("the list has all zones", lambda: zones(leader) == ["ZONE", "a", "b", "b", "b"])
    assert f"in this cluster 3 vote; 'dqlitefs member voters {fourth.mnt} 5'" in fourth.log_text()
    assert "voters   3 are configured" in fourth.text_status()

    gone, other = [node for node in four.nodes[:3] if node is not leader]
    gone.kill9()
    until("it is replaced", lambda: roles(leader) == {**votes, gone.address: "spare"})
    other.kill9()  # two of the three that vote now are there
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    other.start()
    gone.start()
    until("it stands by", lambda: roles(leader) == {**votes, gone.address: "standby"})

    result = voters("5", gone)  # any node will do
    assert result.code == 0 and result.out.startswith("this cluster is set to 5 voters"), result
    until("all vote", lambda: roles(leader) == votes)
    assert voters("3", leader).code == 0
    until("three vote", lambda: sorted(roles(leader).values()) == ["standby", *["voter"] * 3])
    assert voters("4", leader).code == 2 and voters("-1", leader).code == 2
    sql(leader, db, "INSERT INTO t VALUES(2)", busy_ms=10000)
    four.check_sound(db)

    moved = next(node for node in four.nodes if roles(leader)[node.address] == "standby")
    moved.stop()
    moved.options.append("--zone=c")  # which has no voter yet
    moved.start()
    until("it votes", lambda: roles(leader)[moved.address] == "voter")
    until("three vote", lambda: sorted(roles(leader).values()) == ["standby", *["voter"] * 3])
    assert {roles(leader)[node.address] for node in (four.nodes[0], moved)} == {"voter"}
    until("all know it", lambda: {node.status()["voters_wanted"] for node in four.nodes} == {3})
