"""dqlitefs verify: every page on every node."""

import json

from harness import PROGRAM, Cluster, flip, run, sql, until


def verify(node, *options):
    return run([PROGRAM, "verify", str(node.mnt), *options], timeout=60)


def test_verify_reads_all_nodes_and_tells_what_is_damaged(workspace, db):
    cluster = Cluster(workspace, options=["--scrub-rate", "0"]).start()  # it would be quicker
    leader, (victim, other) = cluster.leader(), cluster.followers()
    sql(leader, db, "CREATE TABLE t(a); INSERT INTO t VALUES(randomblob(3000000))")
    sql(leader, "empty.db", "PRAGMA user_version=1")
    (leader.mnt / "sub").mkdir()
    (leader.mnt / "sub" / "picture").write_bytes(b"p" * 100000)
    (leader.mnt / "mine.lock").write_text("of this node alone")
    cluster.wait_equal()
    result = verify(other)
    assert result.code == 0 and result.out.count("  sound\n") == 6, result
    assert "and 3 copies of regular files, sound\n" in result.out, result
    flip(victim.data / db, 700 * 4096 + 100)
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
