"""A node needs a snapshot transfer while the leader's copy of a database is damaged."""

from fetching import DIGEST, PAGE, Fetches, fill, outgrow
from harness import PROGRAM, Cluster, flip, run, sql, until

OPTIONS = ["--log-size", "4M", "--scrub-rate", "0"]


def test_transfer_from_a_damaged_leader_blames_no_sound_disk(workspace):
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader, (sound, other) = cluster.leader(), cluster.followers()
    fill(leader, "app.db", 20)
    cluster.wait_equal()
    sound.stop()
    fill(leader, "app.db", 5, first=21)
    digest = sql(leader, "app.db", DIGEST)
    outgrow(leader, "other.db")
    for node in leader, other:
        flip(node.data / "app.db", 5 * PAGE + 999)
    assert run([PROGRAM, "verify", leader.mnt]).code == 6
    for node in leader, other:
        until("only the stopped node has the page", lambda: "start the other nodes" in node.log_text())

    seen = Fetches(sound)
    sound.start(timeout=60)
    seen.wait()
    until("all copies are sound", lambda: run([PROGRAM, "verify", leader.mnt]).code == 0)
    assert [sql(node, "app.db", DIGEST) for node in cluster.nodes] == [digest] * 3
    assert [bool(node.status()["damage"]["found"]) for node in (leader, other, sound)] == [True, True, False]
    assert "the leader's copy of a file is damaged" in seen.text()


def test_restart_during_the_repair_blames_no_sound_disk(workspace):
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader, (sound, other) = cluster.leader(), cluster.followers()
    fill(leader, "app.db", 5)
    cluster.wait_equal()
    sound.stop()
    fill(leader, "app.db", 20, first=6)
    outgrow(leader, "other.db")
    for node in leader, other:
        flip(node.data / "app.db", 20 * PAGE + 999)
    assert run([PROGRAM, "verify", leader.mnt]).code == 6
    for _ in range(2):
        seen = Fetches(sound)
        sound.start(timeout=60)
        until("no node has the page", lambda: "no other node has a copy" in seen.text())
        assert sound.status()["damage"]["found"] == 0
        sound.stop()
