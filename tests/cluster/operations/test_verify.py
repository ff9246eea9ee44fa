"""dqlitefs verify: every page on every node."""

import json

from harness import PROGRAM, Cluster, Connection, flip, run, sql, until
from transfers import BUSY_MS, OPTIONS, away, wait_serving, write


def verify(node, *options):
    return run([PROGRAM, "verify", str(node.mnt), *options], timeout=120)


def test_verify_reads_all_nodes_and_tells_what_is_damaged(workspace, db):
    cluster = Cluster(workspace, options=["--scrub-rate", "0"]).start()  # it would be quicker
    leader, (victim, other) = cluster.leader(), cluster.followers()
    sql(leader, db, "CREATE TABLE t(a); INSERT INTO t VALUES(randomblob(1200000))")
    sql(leader, "empty.db", "PRAGMA user_version=1")
    (leader.mnt / "sub").mkdir()
    (leader.mnt / "sub" / "picture").write_bytes(b"p" * 100000)
    (leader.mnt / "etilqs_mine").write_text("of this node alone")
    cluster.wait_equal()
    result = verify(other)
    assert result.code == 0 and result.out.count("  sound\n") == 6, result
    assert "and 3 copies of regular files, sound\n" in result.out, result
    flip(victim.data / db, 280 * 4096 + 100)
    result = verify(leader, "--json")
    found = {(one["name"], one["address"]): one["result"] for one in json.loads(result.out)}
    assert result.code == 6 and found.pop((db, victim.address)) == "DAMAGED", result
    assert len(found) == 8 and set(found.values()) == {"sound"}, result
    until("it is repaired", lambda: verify(leader).code == 0)
    flip(victim.data / "sub" / "picture", 5000)
    result = verify(other)
    assert result.code == 6 and [line.split()[0] for line in result.out.splitlines() if "DAMAGED" in line] == ["sub/picture"], result
    until("it is repaired", lambda: verify(leader).code == 0)
    cluster.check_sound(db)
    victim.kill9()
    result = verify(leader)
    assert result.code == 1 and result.out.count("not read: cannot reach") == 3, result
    assert run([PROGRAM, "verify"]).code == 2
    other.stop()
    other.start()  # it has now never heard the victim's format level
    until("it serves", lambda: other.status()["state"] == "serving", 60)
    result = verify(other)
    assert result.code == 1 and "older version" not in result.out, result
    assert result.out.count(f"not read: the node at {victim.address} is down, unreachable or still joining") == 3, result


def test_verify_fails_for_a_connected_member_that_does_not_answer(workspace):
    cluster = Cluster(workspace).start()
    leader, silent = cluster.wait_leader(), cluster.followers()[0]
    assert verify(leader).code == 0
    silent.pause()
    result = verify(leader, "--json")
    silent.resume()
    assert result.code == 1, result
    assert [(one["address"], one["result"]) for one in json.loads(result.out)] == [(silent.address, "not read")]


def test_verify_and_df_do_not_wait_for_a_majority(workspace):
    cluster = Cluster(workspace, 2, ["--commit-timeout=1h"]).start()
    node, other = cluster.nodes
    node.path("sub").mkdir()
    sql(node, "sub/a.db", "CREATE TABLE t(a)")
    cluster.wait_equal()
    node.kill9()
    until("it is stale", lambda: not other.status()["reads"]["fresh"])
    results = {(one["name"], one["address"]): one["result"] for one in json.loads(verify(other, "--json").out)}
    assert results == {("sub/a.db", other.address): "sound", ("sub/a.db", node.address): "not read"}
    other.kill9()
    other.options.append("--election-timeout=10m")  # a starting node waits for a few of these
    assert run(["df", other.start().mnt]).code == 0


def test_verify_names_a_snapshot_transfer_and_succeeds_after_it(workspace, db):
    cluster = Cluster(workspace, options=[*OPTIONS, "--reads=fresh"]).start()  # strict reads would revoke the reader
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    write(leader, db, "CREATE TABLE t(a)")
    with Connection(node, db, BUSY_MS, timeout=90) as reader:  # it keeps the transfer from ending
        reader.execute("BEGIN")
        reader.execute("SELECT * FROM t")
        with away(node, leader) as seen:
            write(leader, db, "INSERT INTO t VALUES(1)")
        until("the transfer waits for the reader", lambda: "waits for an application" in seen.text(), 120)
        result = verify(leader)
        assert result.code == 1 and f"not read: the node at {node.address} is catching up" in result.out, result
        reader.execute("COMMIT")
    wait_serving(node, seen)
    until("all copies are read", lambda: verify(leader).code == 0, 60)
