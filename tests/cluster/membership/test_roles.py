"""A node that stands by, and votes in the place of another one that is gone."""

from harness import PROGRAM, Cluster, Node, run, sql, until


def roles(node):
    return {member["address"]: member["role"] for member in node.status()["members"]}


def test_standby_replaces_a_voter_that_is_gone_until_that_is_back(workspace, db):
    cluster = Cluster(workspace, options=["--replace-after=1"]).start()
    leader, (gone, other) = cluster.leader(), cluster.followers()
    options = ["--role=standby", "--replace-after=1", "--commit-timeout=600"]
    standby = Node(workspace, "standby", options=options)
    standby.start(join=leader.address)
    cluster.nodes.append(standby)
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    cluster.wait_equal()
    until("it stands by", lambda: roles(leader)[standby.address] == "standby")
    made = run(["mkdir", standby.path("d")])  # it does not wait for a lead that cannot come
    assert made.code == 1 and "Read-only file system" in made.err, made
    gone.kill9()
    until("it is replaced", lambda: roles(leader)[gone.address] == "spare")
    until("the one that stood by votes", lambda: roles(leader)[standby.address] == "voter")
    other.kill9()  # two of the three that vote now are there
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    gone.start()
    other.start()
    votes = {node.address: "voter" for node in cluster.nodes}
    until("all have their places", lambda: roles(leader) == {**votes, standby.address: "standby"})
    sql(leader, db, "INSERT INTO t VALUES(2)", busy_ms=10000)
    cluster.check_sound(db)
    change = ["member", "demote", str(other.mnt)]
    result = run([PROGRAM, *change])  # two voters would be left
    assert result.code == 1 and "voter count must stay odd" in result.err, result
    assert run([PROGRAM, "member", "promote", str(standby.mnt)]).code == 0
    assert run([PROGRAM, *change]).code == 0
    until("they have changed places", lambda: roles(leader) == {**votes, other.address: "standby"})
    for words in (["--role=chief"], ["--replace-after=soon"]):
        result = run([PROGRAM, "mount", str(workspace.base / "other"), *words])
        assert result.code == 2 and result.err.count("\n") == 1, result
