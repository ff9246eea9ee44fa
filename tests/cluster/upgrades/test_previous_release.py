"""A cluster with a member of the previous release stays at that release's format level, and works from both sides. It
rises when the last member is upgraded."""

import os
import signal

import pytest

import releases
from former_data import in_each
from harness import LEVEL, PROGRAM, Cluster, run, until
from releases import OLDEST, change, levels, no_complaints, write_all_kinds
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


def test_member_of_the_release_keeps_the_level_until_it_is_upgraded(workspace, release, soak):
    cluster = Cluster(workspace)
    old, new, _ = cluster.nodes
    old.program = release
    cluster.start()
    until("the log has the release's level", lambda: levels(cluster) == {OLDEST})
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
    assert levels(cluster) == {OLDEST}

    change(old, PROGRAM)
    cluster.wait_voters()
    until("the log has the newest level", lambda: levels(cluster) == {LEVEL})
    write(old, "upgraded")
    for node in cluster.nodes:  # each replays the entries of both releases
        node.kill9()
    cluster.restart_dead()
    cluster.wait_voters()
    cluster.wait_equal()
    check_all(cluster, folders, contents)
    no_complaints(cluster.nodes)


@pytest.mark.parametrize("has_old_daemon", [True, False])
def test_application_fails_over_to_a_run_of_the_release_and_back(workspace, release, has_old_daemon):
    cluster = Cluster(workspace, options=["--mode=single"])
    new, old, without = cluster.nodes
    old.program = release if has_old_daemon else PROGRAM
    cluster.start(hold=OLDEST if has_old_daemon else None).have_lead(new)
    supervise(new)
    supervise(old, program=release)
    wait_states(new, {old: "standby", without: "stopped"})
    for failing, successor in (new, old), (old, new):
        os.kill(pids(failing)[-1], signal.SIGKILL)
        wait_states(successor, {failing: "standby", without: "stopped"})  # it has rested
    no_complaints(cluster.nodes)
