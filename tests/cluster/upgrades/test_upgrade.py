"""Versions are visible, and a held format level keeps the way back open (docs/upgrading.md)."""

import json
import re
import struct
import subprocess

import pytest

import former
from harness import LEVEL, PROGRAM, TOP, Cluster, Node, Writer, run, sql, until
from peer import HELLO, NOTE, Peer, frame, identity, text
from preloads import preloaded
from releases import OLDEST, change, levels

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


def versions(node):
    members = json.loads(succeeds("member", "list", node.mnt, "--json"))
    return {member["address"]: (member["program_version"], member["format_reads"]) for member in members}


def wait_all_heard(node):
    until(f"{node} has heard all members", lambda: all(m["program_version"] for m in node.status()["members"]))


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


def holds(nodes):
    return {node.status()["format"]["held"] for node in nodes}


def test_held_upgrade_is_rolled_back_and_then_finalized(workspace, db):
    release = former.program()
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        node.program = release
    first, second, third = cluster.start().nodes
    until("the log has the release's level", lambda: levels(cluster) == {OLDEST})
    wait_all_heard(first)
    assert f"held at {OLDEST}" in succeeds("upgrade", "hold", first.mnt)
    writers = restart_beside_a_writer(cluster, [third], PROGRAM, db)
    expected = {first.address: OLDEST, second.address: OLDEST, third.address: LEVEL}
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
    assert first.status()["format"] == {"reads": LEVEL, "needed": OLDEST, "all_read": OLDEST, "held": OLDEST}

    for program in release, PROGRAM:
        writers += restart_beside_a_writer(cluster, [first], program, db)
        assert levels(cluster) == holds(cluster.nodes) == {OLDEST}
    until("all are upgraded", lambda: all(set(versions(n).values()) == {(VERSION, LEVEL)} for n in cluster.nodes))
    assert "no longer held" in succeeds("upgrade", "finalize", cluster.followers()[0].mnt)
    assert holds(cluster.nodes) == {None}
    until("all logs have the newest level", lambda: levels(cluster) == {LEVEL})
    cluster.check_rows(db, writers)


def test_member_that_was_down_gets_the_latest_decision(workspace):
    cluster = Cluster(workspace).start(hold=OLDEST)
    first, _, away = cluster.nodes
    assert first.status()["refused"]["connections"] == 0, "a node that joins is not refused"
    cluster.have_lead(first)
    assert f"held at {OLDEST}" in succeeds("upgrade", "hold", away.mnt)
    refused = run([former.program(), "upgrade", "hold", away.mnt, "--level", OLDEST - 1])
    assert refused.code == 1 and f"no format level below {OLDEST}" in refused.err, refused
    away.stop()
    assert f"{away.address} has not confirmed it" in fails("upgrade", "finalize", first.mnt)
    refused = run([former.program(), "upgrade", "finalize", first.mnt])
    assert refused.code == 1 and f"{away.address} has not confirmed it" in refused.err, refused
    away.start()
    until("the hold has ended", lambda: holds(cluster.nodes) == {None})


def profile(version, level, serial):
    """The note of raftlog/wire/profile.c."""
    return frame(NOTE, struct.pack("<IHHQ", 0, 0, level, serial) + version + b"\0later fields", reads=LEVEL + 2)


def test_leader_merges_the_holds_in_the_profiles_of_a_later_release(workspace):
    cluster = Cluster(workspace, options=["--insecure"]).start()
    *others, away = cluster.nodes
    for node in (away, *others):
        node.stop()
    for node in others:
        node.start()
    leader = cluster.wait_follows()

    def shows(version, level):
        until(f"{version} is shown", lambda: versions(leader)[away.address][0] == version)
        assert leader.status()["format"]["held"] == level

    shows(None, None)
    assert "give the level with --level" in fails("upgrade", "hold", leader.mnt)
    with Peer(leader) as peer:
        greeting = struct.pack("<QQQ", *identity(away), identity(leader)[1]) + text(away.address)
        peer.socket.sendall(frame(HELLO, greeting, reads=LEVEL + 2))
        assert peer.receive()
        peer.socket.sendall(profile(b"9.0.1", LEVEL + 1, 100))
        shows("9.0.1", LEVEL + 1)
        assert "finish the upgrade first" in fails("upgrade", "finalize", leader.mnt)
        peer.socket.sendall(profile(b"9.0.2", 0, 99))  # an older decision
        shows("9.0.2", LEVEL + 1)
        peer.socket.sendall(profile(b"9.0.3", LEVEL, 100))  # of simultaneous ones, the stricter wins
        shows("9.0.3", LEVEL)
        for unsound in (b"\x1b[2J", 200), (b"9" * 24, 200), (b"9", 2**64 - 1):
            peer.socket.sendall(profile(unsound[0], LEVEL, unsound[1]))
        peer.socket.sendall(profile(b"9.0.4", 0, 101))
        shows("9.0.4", None)


def test_new_node_is_held_in_its_empty_data_directory(workspace):
    node = Node(workspace, "n1")
    fails("upgrade", "hold", "--data", node.data)  # there is no log whose level it could take
    fails("upgrade", "hold", "--data", node.dir / "mistyped", "--level", OLDEST)
    assert "no format level below" in fails("upgrade", "hold", "--data", node.data, "--level", OLDEST - 1, code=2)
    assert not list(node.data.iterdir()) and not (node.dir / "mistyped").exists()
    assert f"held at {OLDEST}" in succeeds("upgrade", "hold", "--data", node.data, "--level", OLDEST)
    for _ in range(2):
        formats = node.start().wait_settled().status()["format"]
        assert formats["held"] == formats["needed"] == OLDEST, formats
        node.stop()


def test_stopped_node_is_held_in_its_data_directory(workspace):
    node = Node(workspace, "n1").start().wait_settled()
    assert node.status()["format"] == {"reads": LEVEL, "needed": LEVEL, "all_read": LEVEL, "held": None}
    assert "in use" in fails("upgrade", "hold", "--data", node.data)
    for words in ["hold", "--level", LEVEL + 1], ["hold", "--force"], ["finalize", "--level", LEVEL], ["end"]:
        fails("upgrade", *words, node.mnt, code=2)
    node.stop()
    for words in ["--force"], [node.mnt]:
        fails("upgrade", "finalize", "--data", node.data, *words, code=2)
    assert f"held at {LEVEL}" in succeeds("upgrade", "hold", "--data", node.data)
    assert holds([node.start()]) == {LEVEL}
    node.stop()
    (node.data / ".dqlitefs" / "policy").write_text("hold_serial=1 hold_le")
    assert node.launch().wait_ended() == 1 and "policy is damaged: remove it" in node.log_text()


def test_new_cluster_warns_only_if_it_mounts_before_its_first_entries_are_stored(workspace, tmp_path_factory):
    warning = "first entries are not stored yet"
    hold = workspace.base / "hold"
    hold.touch()
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_log')}", f"HOLD={hold}"]
    slow = Node(workspace, "slow", options=["--io-uring=off", "--commit-timeout=1"], prefix=prefix)
    try:
        assert warning in slow.start().log_text()
    finally:
        hold.unlink()
    assert slow.wait_settled().status()["format"]["needed"] == LEVEL
    for node in Node(workspace, "usual"), Node(workspace, "held").hold_level(OLDEST):
        assert warning not in node.start().log_text()
