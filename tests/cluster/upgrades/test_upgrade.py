"""Versions are visible, and a held format level keeps the way back open (docs/upgrading.md).

A regular file needs level 3.
"""

import json
import re
import struct
import subprocess

import pytest

import former
from harness import LEVEL, PROGRAM, TOP, Cluster, Node, Writer, run, sql, until
from peer import HELLO, NOTE, Peer, frame, identity, text
from preloads import preloaded

VERSION = re.search(r'FSD_VERSION "(.*)"', (TOP / "fusefs/include/base/version.h").read_text())[1]

# The first test may have to build the release.
pytestmark = pytest.mark.limit(400)


def succeeds(*words):
    result = run([PROGRAM, *words])
    assert result.code == 0 and not result.err, result
    return result.out


def fails(*words, code=1):
    result = run([PROGRAM, *words])
    assert result.code == code and not result.out, result
    return result.err


def change(node, program):
    node.stop()
    node.program = program
    node.start()


def versions(node):
    members = json.loads(succeeds("member", "list", node.mnt, "--json"))
    return {member["address"]: (member["program_version"], member["format_reads"]) for member in members}


def writes_a_regular_file(node):
    script = 'echo text | dd of="$1" conv=fsync status=none'
    return run(["sh", "-c", script, "sh", node.path("regular.txt")]).code == 0


def wait_all_heard(node):
    until(f"{node} has heard all members", lambda: all(m["program_version"] for m in node.status()["members"]))


def wait_raised(cluster):
    until("all logs are raised", lambda: all(node.status()["format"]["needed"] == LEVEL for node in cluster.running))


def test_version_is_one_line_with_the_commit_and_the_libraries():
    libraries = ", ".join(rf"{name} \d+\.\d+\S*" for name in ("SQLite", "libfuse", "libraft", "OpenSSL"))
    pattern = rf"dqlitefs {re.escape(VERSION)} \(commit ([0-9a-f]{{7}}|unknown), {libraries}\)\n"
    assert re.fullmatch(pattern, succeeds("--version"))


def test_commit_is_known_in_a_clone_and_in_its_tarball_and_never_borrowed(tmp_path):
    def sh(script):
        return subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True, capture_output=True, text=True).stdout

    (tmp_path / "scripts").mkdir()
    (tmp_path / "scripts/.gitattributes").write_bytes((TOP / "scripts/.gitattributes").read_bytes())
    # This tree may itself come from a tarball.
    script = re.sub("(?m)^commit='.*'$", "commit='$Format:%H$'", (TOP / "scripts/commit").read_text())
    (tmp_path / "scripts/commit").write_text(script)
    sh("git init -q; git add .; git -c user.name=test -c user.email=test@example.org commit -qm test")
    commit = sh("git rev-parse HEAD")[:7] + "\n"
    assert sh("sh scripts/commit") == commit
    assert sh("git archive --prefix=tarball/ HEAD | tar x; sh tarball/scripts/commit") == commit
    assert sh("mkdir copy; cp -r scripts copy; sh copy/scripts/commit") == "unknown\n"

    # The build repeats the script after a commit, and only then.
    rule = "rule commit\n  command = sh scripts/commit $out id.d\n  depfile = id.d\n  deps = gcc\n  restat = 1\n"
    (tmp_path / "build.ninja").write_text(rule + "build id.h: commit\n")
    for _ in range(2):
        sh("git -c user.name=test -c user.email=test@example.org commit -q --allow-empty -m test; ninja")
        assert (tmp_path / "id.h").read_text() == f'#define FSD_COMMIT "{sh("git rev-parse HEAD")[:7]}"\n'
        assert "no work to do" in sh("ninja -n")


def restart_beside_a_writer(cluster, nodes, program, db):
    """Returns the writers, each of which has run on another node than the one that was restarted."""
    writers = []
    for node in nodes:
        writers.append(Writer([cluster.nodes[cluster.nodes.index(node) - 1]], db, "--busy-ms", 20000, "--pause-ms", 50))
        writers[-1].wait_acks(1)
        change(node, program)
        cluster.wait_voters()
        writers[-1].wait_acks(1)
        writers[-1].stop()
    return writers


def test_held_upgrade_is_rolled_back_and_a_finalized_one_is_not(workspace, db):
    release, level = former.program(former.LOWER), former.level_of(former.LOWER)
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        node.program = release
    first, second, third = cluster.start().nodes

    def formats(key):
        return {node.status()["format"][key] for node in cluster.nodes}

    until("the log has the release's level", lambda: formats("needed") == {level})
    wait_all_heard(first)
    assert f"held at {level}" in succeeds("upgrade", "hold", first.mnt)
    writers = restart_beside_a_writer(cluster, [third], PROGRAM, db)
    expected = {first.address: level, second.address: level, third.address: LEVEL}
    until("the levels are known", lambda: {at: reads for at, (_, reads) in versions(third).items()} == expected)
    assert re.search(rf"{third.address} +voter +yes +\S+ +{VERSION} +{LEVEL}\n", succeeds("member", "list", third.mnt))
    writers += restart_beside_a_writer(cluster, [second, first], PROGRAM, db)

    # The hold survives the loss of the node that was told, and the restart of all.
    for node in cluster.nodes:
        node.kill9()
    (first.data / ".dqlitefs" / "policy").unlink()
    cluster.restart_dead()
    cluster.wait_voters()
    wait_all_heard(cluster.have_lead(first))
    sql(first, "later.db", "CREATE TABLE t(a)", busy_ms=20000)
    assert first.status()["format"] == {"reads": LEVEL, "needed": level, "all_read": level, "held": level}

    for program in release, PROGRAM:
        writers += restart_beside_a_writer(cluster, [first], program, db)
        assert formats("needed") == {level}
    until("all are upgraded", lambda: all(set(versions(n).values()) == {(VERSION, LEVEL)} for n in cluster.nodes))
    assert "no longer held" in succeeds("upgrade", "finalize", cluster.followers()[0].mnt)
    wait_raised(cluster)
    cluster.check_rows(db, writers)
    assert f"already needs format level {LEVEL}" in fails("upgrade", "hold", first.mnt, "--level", level)
    first.stop()
    first.program = release
    assert first.launch().wait_ended() == 1 and "later version" in first.log_text()


@pytest.mark.soak
def test_held_upgrade_from_a_release_without_holds_is_rolled_back(workspace, db):
    old_program = former.program(1)
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        node.program = old_program
    first, second, third = cluster.start().nodes
    sql(first, db, "CREATE TABLE t(a)")
    rows = succeeds("member", "list", first.mnt).splitlines()[1:]
    assert len(rows) == 3 and all(row.split()[3] != "no" for row in rows), rows

    # Only the node that is upgraded last knows of the hold.
    assert "held at 1 from this node's next start" in succeeds("upgrade", "hold", first.mnt)
    change(third, PROGRAM)
    expected = {first.address: ("0.1.0", 1), second.address: ("0.1.0", 1), third.address: (VERSION, LEVEL)}
    until("the versions are known", lambda: versions(third) == expected)
    assert re.search(rf"{third.address} +voter +yes +\S+ +{VERSION} +{LEVEL}\n", succeeds("member", "list", third.mnt))
    assert "finish the upgrade first" in fails("upgrade", "finalize", third.mnt)
    change(second, PROGRAM)
    cluster.wait_voters()
    cluster.have_lead(second)
    change(first, PROGRAM)
    until("all are upgraded", lambda: set(versions(second).values()) == {(VERSION, LEVEL)})
    assert not writes_a_regular_file(second)

    # The hold survives the loss of that node, the restart of all, and another leader.
    until("the hold has spread", lambda: all(node.status()["format"]["held"] == 1 for node in cluster.nodes))
    for node in cluster.nodes:
        node.kill9()
    (first.data / ".dqlitefs" / "policy").unlink()
    for node in cluster.nodes:
        node.start()
    cluster.wait_voters()
    wait_all_heard(cluster.have_lead(first))
    assert not writes_a_regular_file(first)
    sql(first, db, "INSERT INTO t VALUES('new')", busy_ms=10000)
    assert first.status()["format"] == {"reads": LEVEL, "needed": 1, "all_read": 1, "held": 1}

    for program, rows in ((old_program, "2"), (PROGRAM, "3")):
        for node in cluster.nodes:
            change(node, program)
            cluster.wait_voters()
        sql(cluster.wait_follows(), db, "INSERT INTO t VALUES('again')", busy_ms=10000)
        assert cluster.wait_same(db, "SELECT count(*) FROM t") == rows

    leader = cluster.wait_follows()
    assert not writes_a_regular_file(leader)
    until("all are upgraded", lambda: all(set(versions(n).values()) == {(VERSION, LEVEL)} for n in cluster.nodes))
    assert "no longer held" in succeeds("upgrade", "finalize", cluster.followers()[0].mnt)
    assert writes_a_regular_file(leader)
    wait_raised(cluster)
    assert f"already needs format level {LEVEL}" in fails("upgrade", "hold", leader.mnt, "--level", "1")
    leader.stop()
    leader.program = old_program
    assert leader.launch().wait_ended() == 1 and "later version" in leader.log_text()


def test_level_of_a_single_node_rises_by_itself_and_stays(workspace, db):
    cluster = Cluster(workspace, count=2)
    first, second = cluster.nodes
    first.start()
    sql(cluster.wait_leader(), db, "CREATE TABLE t(a)", busy_ms=10000)
    assert first.status()["format"] == {"reads": LEVEL, "needed": LEVEL, "all_read": LEVEL, "held": None}
    second.start(join=first.address)
    wait_raised(cluster)
    for node in cluster.nodes:
        node.kill9()
    for node in cluster.nodes:
        assert f"already needs format level {LEVEL}" in fails("upgrade", "hold", "--data", node.data, "--level", "5")


def test_member_that_was_down_gets_the_latest_decision(workspace):
    cluster = Cluster(workspace).start(hold=5)
    first, _, away = cluster.nodes
    assert first.status()["refused"]["connections"] == 0, "a node that joins is not refused"
    cluster.have_lead(first)
    assert "held at 5" in succeeds("upgrade", "hold", away.mnt)
    assert "held at 3" in succeeds("upgrade", "hold", away.mnt, "--level", "3")
    assert "held at 3" in succeeds("upgrade", "hold", first.mnt), "a repetition does not loosen the hold"
    assert writes_a_regular_file(first)
    away.stop()
    assert f"{away.address} has not confirmed it" in fails("upgrade", "finalize", first.mnt)
    away.start()
    until("the hold has ended", lambda: away.status()["format"]["held"] is None)
    assert first.status()["format"]["held"] is None
    wait_raised(cluster)


def profile(version, level, serial):
    """The note of raftlog/wire/profile.c."""
    return frame(NOTE, struct.pack("<IHHQ", 0, 0, level, serial) + version + b"\0later fields", reads=5)


def test_leader_waits_for_the_profile_of_a_member_that_may_hold(workspace):
    cluster = Cluster(workspace).start(hold=5)
    *others, away = cluster.nodes
    for node in (away, *others):
        node.stop()
    for node in others:
        (node.data / ".dqlitefs" / "policy").unlink()
        node.start()
    leader = cluster.wait_follows()

    def shows(version, level):
        until(f"{version} is shown", lambda: versions(leader)[away.address][0] == version)
        assert leader.status()["format"]["all_read"] == level

    shows(None, 1)
    assert "give the level with --level" in fails("upgrade", "hold", leader.mnt)
    with Peer(leader) as peer:
        greeting = struct.pack("<QQQ", *identity(away), identity(leader)[1]) + text(away.address)
        peer.socket.sendall(frame(HELLO, greeting, reads=5))
        assert peer.receive()
        shows("0.1.0", 1)  # a guess, because it is silent
        assert "finish the upgrade first" in fails("upgrade", "finalize", leader.mnt)
        peer.socket.sendall(profile(b"9.0.1", 4, 100))
        shows("9.0.1", 4)
        peer.socket.sendall(profile(b"9.0.2", 0, 99))  # an older decision
        shows("9.0.2", 4)
        peer.socket.sendall(profile(b"9.0.3", 3, 100))  # of simultaneous ones, the stricter wins
        shows("9.0.3", 3)
        for unsound in (profile(b"\x1b[2J", 1, 200), profile(b"9" * 24, 1, 200), profile(b"9", 1, 2**64 - 1)):
            peer.socket.sendall(unsound)
        peer.socket.sendall(profile(b"9.0.4", 0, 101))
        shows("9.0.4", 5)


def test_new_node_is_held_in_its_empty_data_directory(workspace, db):
    node = Node(workspace, "n1")
    fails("upgrade", "hold", "--data", node.data)  # there is no log whose level it could take
    fails("upgrade", "hold", "--data", node.dir / "mistyped", "--level", "5")
    assert not list(node.data.iterdir()) and not (node.dir / "mistyped").exists()
    assert "held at 5" in succeeds("upgrade", "hold", "--data", node.data, "--level", "5")
    for table in ("first", "restarted"):
        sql(node.start(), db, f"CREATE TABLE {table}(a)", busy_ms=10000)
        assert writes_a_regular_file(node)
        formats = node.status()["format"]
        assert formats["held"] == 5 and formats["needed"] <= 5, formats
        node.stop()


def test_stopped_node_is_held_in_its_data_directory(workspace):
    node = Node(workspace, "n1").hold_level(1).start()
    assert "in use" in fails("upgrade", "hold", "--data", node.data)
    for words in (["hold", "--level", str(LEVEL + 1)], ["hold", "--force"], ["finalize", "--level", "1"], ["end"]):
        fails("upgrade", *words, node.mnt, code=2)
    node.stop()
    (node.data / ".dqlitefs" / "policy").unlink()  # as a release of level 1 leaves it
    out = succeeds("upgrade", "hold", "--data", node.data)
    assert "held at 1" in out and "rules out regular files" in out and "rules out extended attributes" in out
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    assert not writes_a_regular_file(node)
    succeeds("upgrade", "finalize", node.mnt)
    assert writes_a_regular_file(node)
    until("the log is raised", lambda: node.status()["format"]["needed"] == LEVEL)
    node.stop()
    assert f"already needs format level {LEVEL}" in fails("upgrade", "hold", "--data", node.data, "--level", "1")
    (node.data / ".dqlitefs" / "policy").write_text("hold_serial=1 hold_le")
    assert node.launch().wait_ended() == 1 and "policy is damaged: remove it" in node.log_text()


def test_new_cluster_warns_only_if_it_mounts_before_its_format_level_is_stored(workspace, tmp_path_factory):
    warning = "the format level is not stored yet"
    hold = workspace.base / "hold"
    hold.touch()
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_log')}", f"HOLD={hold}"]
    slow = Node(workspace, "slow", options=["--io-uring=off", "--commit-timeout=1"], prefix=prefix)
    try:
        assert warning in slow.start().log_text()
    finally:
        hold.unlink()
    assert slow.wait_settled().status()["format"]["needed"] == LEVEL
    for node in Node(workspace, "usual"), Node(workspace, "held").hold_level(5):
        assert warning not in node.start().log_text()
