"""A cluster with a member of an earlier release stays at that release's format level, and works from both sides. It
rises when the last member is upgraded."""

import os
import signal

import pytest

import former
import releases
from former_data import in_each
from harness import LEVEL, PROGRAM, Cluster, Node, run, until
from processes import has_ended
from releases import change, levels, no_complaints, write_all_kinds
from run_maintenance import SERVICE, app, starts
from run_maintenance import supervise as supervise_with
from run_successors import pids, supervise, wait_states

release = releases.release  # a fixture

# The first test may have to build the release.
pytestmark = pytest.mark.limit(600)

# Every kind of change to a name or a regular file, in a directory of the node's own. It leaves LEFT.
CHANGES = """
    mkdir "$1" && cd "$1"
    mkdir d empty && echo one >a && echo two >b && echo gone >c
    echo more >>a && mv a d/a && mv b d/a.new && mv d e && rm c && rmdir empty
    echo old >target && echo new >temporary && mv temporary target
    ln -s target link && chmod 600 target && truncate -s 3 e/a.new
"""
LEFT = ["e d 755", "e/a f 644 one more", "e/a.new f 644 two", "link l 777 new", "target f 600 new"]
DIGEST = ".sha3sum --schema\nPRAGMA integrity_check;"
LIST = """
    cd "$1" && find . -mindepth 1 -printf '%P %y %m\\n' | LC_ALL=C sort |
    while read -r name kind mode; do echo "$name" "$kind" "$mode" $([ "$kind" = d ] || cat "$name"); done
"""


def shell(script, path):
    result = run(["sh", "-ec", f"umask 022; {script}", "sh", path])
    assert result.code == 0 and not result.err, result
    return result.out.splitlines()


def check_all(cluster, folders, contents):
    for name in contents:
        cluster.wait_shown(name)
    for node in cluster.nodes:
        for folder in folders:
            assert shell(LIST, node.path(folder)) == LEFT, f"{folder} on {node}"
        assert in_each(node, contents, DIGEST) == [line for digest in contents.values() for line in (digest, "ok")]


@pytest.mark.parametrize("level", former.levels(6, 7, 8, 9, "0.7.0", "0.8.0", "0.9.0", former.LAST))
def test_member_of_the_release_keeps_the_level_until_it_is_upgraded(workspace, release, level, soak):
    level = former.level_of(level)
    cluster = Cluster(workspace)
    old, new, _ = cluster.nodes
    old.program = release
    cluster.start()
    until("the log has the release's level", lambda: levels(cluster) == {level})
    folders, contents = [], {}

    def write(node, name):
        shell(CHANGES, node.path(name))
        folders.append(name)
        names = write_all_kinds(node, f"{name}.db", streams=soak)
        contents.update(zip(names, in_each(node, names, ".sha3sum --schema"), strict=True))

    for leader, follower in ((old, new), (new, old)):
        cluster.have_lead(leader)
        cluster.wait_follows()
        write(follower, f"by_{follower}")
        shell(CHANGES, leader.path(f"by_leading_{leader}"))
        folders.append(f"by_leading_{leader}")
    check_all(cluster, folders, contents)
    assert levels(cluster) == {level}

    change(old, PROGRAM)
    cluster.wait_voters()
    until("the log has the newest level", lambda: levels(cluster) == {LEVEL})
    write(old, "upgraded")
    for node in cluster.nodes:  # each replays entries of both levels
        node.kill9()
    cluster.restart_dead()
    cluster.wait_voters()
    cluster.wait_equal()
    check_all(cluster, folders, contents)
    no_complaints(cluster.nodes)


@pytest.mark.parametrize("level", former.levels(8))
def test_run_of_the_release_obeys_maintenance_after_the_upgrade(workspace, release):
    node = Node(workspace, "n1", options=["--mode=single"])
    node.program = release
    supervise_with(node.start(), *SERVICE)
    until("it runs", lambda: starts(node))
    node.kill9()
    node.program = PROGRAM
    node.start().wait_settled()
    until("it runs again", lambda: len(starts(node)) == 2 and node.status()["application"][0]["state"] == "running")
    assert app("stop", node).code == 0
    assert all(map(has_ended, starts(node)))
    assert app("start", node).code == 0
    until("it runs once more", lambda: len(starts(node)) == 3)


@pytest.mark.parametrize("level", former.levels(7, 8))
def test_files_that_the_release_left_local_are_reported(workspace, release):
    """Level 7 replicates no file of these names."""
    cluster = Cluster(workspace)
    old, new, other = cluster.nodes
    old.program = release
    cluster.start(hold=7)
    until("the log has level 7", lambda: levels(cluster) == {7})
    cluster.wait_follows()
    for node in old, new:
        shell('mkdir "$1"; cd "$1"; echo text >a.lock; mv a.lock fix-wal; echo text >posix-shm', node.path(str(node)))
    change(old, PROGRAM)
    cluster.wait_voters()
    until("the hold ends", lambda: run([PROGRAM, "upgrade", "finalize", old.mnt]).code == 0)
    until("the log has the newest level", lambda: levels(cluster) == {LEVEL})
    cluster.wait_follows()
    for node in old, new:
        for name in f"{node}/fix-wal", f"{node}/posix-shm":
            line = f"rename it and rename it back name={name}"
            until(line, lambda node=node, line=line: line in node.log_text())
            node.path(name).rename(node.path("aside")).rename(node.path(name))
            assert other.path(name).read_text() == "text\n"


@pytest.mark.soak
@pytest.mark.parametrize("level", [7])
def test_application_fails_over_beside_a_member_of_the_release(workspace, release):
    cluster = Cluster(workspace, options=["--follow-writer=off"])
    old, first, second = cluster.nodes
    old.program = release
    cluster.start()
    cluster.have_lead(first)
    for node in first, second, old:
        supervise(node)
    wait_states(first, {second: "standby"})
    (first.dir / "broken").touch()
    os.kill(pids(first)[0], signal.SIGKILL)
    until("it moves to the upgraded node", lambda: pids(second))
    for node in old, second:
        cluster.have_lead(node)
        until("the release's node has run it", lambda: pids(old))
        assert run([PROGRAM, "status", node.mnt, "--check=cluster"]).code == 0
    no_complaints([old])


@pytest.mark.parametrize("level", former.levels("0.7.0", "0.8.0", "0.9.0", former.LAST))
@pytest.mark.parametrize("has_old_daemon", [True, False])
def test_application_fails_over_to_a_run_of_the_release_and_back(workspace, release, level, has_old_daemon):
    """The `run` of 0.7.0 knows no ranks."""
    cluster = Cluster(workspace, options=["--mode=single"])
    new, old, without = cluster.nodes
    old.program = release if has_old_daemon else PROGRAM
    cluster.start(hold=former.level_of(level) if has_old_daemon else None).have_lead(new)
    supervise(new)
    supervise(old, program=release)
    wait_states(new, {old: "standby", without: "stopped"})
    for failing, successor in (new, old), (old, new):
        os.kill(pids(failing)[-1], signal.SIGKILL)
        wait_states(successor, {failing: "standby", without: "stopped"})  # it has rested
    no_complaints(cluster.nodes)


@pytest.mark.soak
@pytest.mark.parametrize("level", [9])
def test_runs_under_the_release_are_unknown_until_an_upgraded_node_sees_one(workspace, release):
    cluster = Cluster(workspace, options=["--mode=single"])
    for node in cluster.nodes:
        node.program = release
    old, (new, other) = cluster.start().wait_leader(), cluster.followers()
    for node in cluster.nodes:
        supervise(node)
    wait_states(old, {new: "standby", other: "standby"})

    def known():
        machines = new.status()["tour"]["machines"]
        return {each["address"]: (bool(each["last_ran"]), each["never_ran"]) for each in machines}

    change(new, PROGRAM)
    index = old.status()["commit_index"]
    until("the follower has recorded the leader's run", lambda: old.status()["commit_index"] > index)
    assert run([PROGRAM, "app", "stop", new.mnt]).code == 0
    change(new, PROGRAM)
    expected = {old.address: (True, False), new.address: (False, False), other.address: (False, False)}
    until("it has read the record", lambda: known() == expected)
    until("it says so", lambda: f"on {other.address}; no run there is recorded" in new.text_status())
    assert run([PROGRAM, "app", "start", new.mnt]).code == 0
    until("no node has a condition", lambda: not any(node.status().get("conditions") for node in cluster.nodes))
    no_complaints([old, other])


@pytest.mark.soak
@pytest.mark.parametrize("level", [7])
def test_list_of_local_names_that_the_release_misread_hides_no_file(workspace, release):
    cluster = Cluster(workspace, options=["--local=[*.log]"])
    for node in cluster.nodes:
        node.program = release
    cluster.start()
    first, second, _ = cluster.nodes
    shell('cd "$1"; for name in kept grown rewritten replaced; do echo old >$name.log; done', first.mnt)
    for node in cluster.nodes:
        change(node, PROGRAM)
        cluster.wait_voters()
    cluster.wait_follows()
    shell('cd "$1"; echo more >>grown.log; echo new | tee rewritten.log a.log b.log; mv a.log replaced.log', first.mnt)
    for node in cluster.nodes:
        found = shell('cd "$1"; cat kept.log grown.log rewritten.log replaced.log', node.mnt)
        assert found == ["old", "old", "more", "new", "new"]
    assert first.path("b.log").exists() and not second.path("b.log").exists()
