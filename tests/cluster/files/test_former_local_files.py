"""A file that was made as a local one, and that no option keeps local any more, is replicated or set aside."""

import os

import pytest

import former
from harness import PROGRAM, Cluster, Node, run, sql, until
from same_files import files_below, wait_everywhere

LOCAL = "--local=*.log"
REPLICATED = "replicated a file that was local name="
REMINDER = "and then remove .dqlitefs/aside-1 from the data directory"


def restart(node, *options, logs=REMINDER):
    """The mount appears before the daemon has dealt with the files."""
    if node.running:
        node.stop()
    node.options, node.program = list(options), PROGRAM
    count = node.log_text().count(logs)
    node.start()
    until(f"{node} logs {logs}", lambda: node.log_text().count(logs) > count)


def aside(node):
    return files_below(node.data / ".dqlitefs/aside-1")


def test_first_node_replicates_its_file_and_the_others_set_theirs_aside(workspace):
    cluster = Cluster(workspace, options=[LOCAL]).start()
    first, second, third = cluster.nodes
    first.path("private").mkdir(0o700)
    for node in cluster.nodes:
        node.path("private/app.log").write_text(node.name)
    file, large = second.path("private/app.log"), os.urandom(1_500_000)
    os.chown(file, 12, 34)
    file.chmod(0o640)
    os.utime(file, (1000, 1000))
    second.path("link.log").symlink_to("private/app.log")
    third.path("large.log").write_bytes(large)
    restart(second, logs=REPLICATED + "private/app.log")
    restart(third)
    restart(first)
    wait_everywhere(cluster, "link.log", second.name)
    about = first.path("private/app.log").stat()
    assert (about.st_uid, about.st_gid, about.st_mode, about.st_mtime) == (12, 34, 0o100640, 1000)
    assert first.path("large.log").read_bytes() == large
    assert not (second.data / ".dqlitefs/aside-1").exists()
    for node in first, third:
        assert aside(node) == {"private/app.log": node.name.encode()}
        assert sorted(os.listdir(node.mnt)) == ["large.log", "link.log", "private"]

    first.path("private/app.log").unlink()
    restart(first)
    assert not os.listdir(first.path("private")), "a file that is aside never comes back by itself"


def test_file_outlasts_what_other_nodes_have_done_to_its_name_meanwhile(workspace):
    cluster = Cluster(workspace, options=[LOCAL]).start()
    leader, (node, _) = cluster.wait_follows(), cluster.followers()
    node.path("gone").mkdir()
    for name in "gone/a.log", "replaced.log":
        node.path(name).write_text("mine")
    node.stop()
    leader.path("gone").rmdir()
    leader.path("new").write_text("theirs")
    leader.path("new").rename(leader.path("replaced.log"))
    restart(node)
    assert aside(node) == {"gone/a.log": b"mine", "replaced.log": b"mine"}
    assert files_below(node.mnt) == {"replaced.log": b"theirs"}


def test_file_does_not_enter_another_directory_that_has_got_the_name_of_its_own(workspace):
    cluster = Cluster(workspace, options=[LOCAL]).start()
    leader, (node, _) = cluster.wait_follows(), cluster.followers()
    node.path("logs").mkdir(0o700)
    node.path("logs/a.log").write_text("private")
    node.stop()
    leader.path("logs").rename(leader.path("previous"))
    leader.path("logs").mkdir(0o755)
    restart(node, logs="name=logs/a.log")
    assert not os.listdir(node.path("logs"))
    assert aside(node) == {"logs/a.log": b"private"}


def test_locks_that_a_crash_has_left_do_not_spread_to_the_cluster(workspace):
    node = Node(workspace, "n1", options=["--local=*"]).start()
    locks, documents = {"index.lock": bytes(5000), "app.pid": b"123"}, {"plant.pid": bytes(5000), "a.log": b"line"}
    for name, content in (locks | documents).items():
        node.path(name).write_bytes(content)
    node.kill9()
    restart(node)
    assert (aside(node), files_below(node.mnt)) == (locks, documents)


def test_follower_that_cannot_write_sets_its_files_aside(workspace):
    cluster = Cluster(workspace, options=["--mode=single", LOCAL]).start()
    node = cluster.followers()[0]
    for name in "a.log", "b.log":
        node.path(name).write_text(name)
    restart(node, "--mode=single", "--local=b.log")
    assert aside(node) == {"a.log": b"a.log"}
    assert files_below(node.mnt) == {"b.log": b"b.log"}


def test_database_stays_in_the_mount_and_is_reported(workspace):
    """Without it, the application would start with an empty one."""
    node = Node(workspace, "n1", options=[LOCAL]).start()
    sql(node, "rows.log", "CREATE TABLE t AS SELECT 7")
    restart(node, logs="a database is on this node only")
    assert sql(node, "rows.log", "SELECT * FROM t") == "7"


@pytest.mark.limit(600)  # it may have to build the release
def test_lock_names_of_the_previous_release_are_replicated_by_the_upgrade(workspace):
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        node.program = former.program()
    old, new, _ = cluster.start().nodes
    new.path("plant.pid").write_text("drawing")
    new.path("job.lock").touch()
    restart(new, logs=REPLICATED)
    wait_everywhere(cluster, "plant.pid", "drawing")
    assert run(["flock", new.path("job.lock"), "true"]).code == 0
    wait_everywhere(cluster, "job.lock", "")
    for node in old, new, old:  # the previous release renames a local file, under a condition
        with open(node.path("HEAD.lock"), "x") as lock:
            lock.write(node.name)
        node.path("HEAD.lock").rename(node.path("HEAD"))
        wait_everywhere(cluster, "HEAD", node.name)
    new.stop()
    assert "to HEAD, if that is still file " in run([PROGRAM, "log", "--data", new.data]).out
    new.program = former.program()
    assert new.start().path("plant.pid").read_text() == "drawing"
