"""A cluster of the previous release that is held at an old format level is killed under load, and migrated."""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

import former
from copies import succeeds
from harness import LEVEL, PROGRAM, Cluster, Writer, run, until

FIRST_WITH_FILES = 3  # format levels
FIRST_WITH_ANY_WRITER = 6
MODES = {"wal.db": "wal", "journal.db": "delete"}


def content(path):
    return path.name.encode() * 700


def write_names(node, has_files, acknowledged):
    """Makes directories, each with a file if the level has files, until a call fails. Returns that error."""
    try:
        for number in itertools.count():
            folder = node.path(f"{node}-{number}")
            folder.mkdir()
            if has_files:
                with open(folder / "draft", "wb", 0) as file:
                    file.write(content(folder))
                    os.fsync(file.fileno())
                (folder / "draft").rename(folder / "file")
            acknowledged.append(folder.name)
    except OSError as error:
        return error


def kill_under_load(cluster, level):
    """Returns the writers of each database, and the names that were acknowledged."""
    nodes = cluster.nodes if level >= FIRST_WITH_ANY_WRITER else [cluster.wait_leader()]
    writers = {
        db: [Writer([node], db, "--mode", mode, "--pause-ms", 20) for node in nodes] for db, mode in MODES.items()
    }
    names = {node: [] for node in nodes}
    with ThreadPoolExecutor(len(nodes)) as pool:
        try:
            tasks = [pool.submit(write_names, node, level >= FIRST_WITH_FILES, names[node]) for node in nodes]
            for writer in itertools.chain(*writers.values()):
                writer.wait_acks(5)
            for task, made in zip(tasks, names.values()):
                until("each node has made names", lambda task=task, made=made: task.done() or len(made) >= 5)
            assert not [task.result() for task in tasks if task.done()]
            assert {node.status()["format"]["needed"] for node in cluster.nodes} == {level}
        finally:
            for node in cluster.nodes:
                node.process.kill()
    for writer in itertools.chain(*writers.values()):
        writer.kill9()
    for node in cluster.nodes:
        node.wait_ended()
    return writers, list(itertools.chain(*names.values()))


@pytest.mark.limit(1200)  # it may have to build the release
@pytest.mark.parametrize("level", [1, 5, 7, 9])
def test_held_cluster_that_was_killed_under_load_migrates_without_a_loss(workspace, level):
    release = former.program()
    cluster = Cluster(workspace, options=["--no-protect", "--xattrs"])
    for node in cluster.nodes:
        node.program = release
    assert run([release, "upgrade", "hold", "--data", cluster.nodes[0].data, "--level", level]).code == 0
    leader = cluster.start().wait_leader()
    if level >= 5:  # only a write raises a log to this level
        leader.path("marked").mkdir()
        os.setxattr(leader.path("marked"), "user.level", b"5")
    writers, names = kill_under_load(cluster, level)
    for node in cluster.nodes:
        succeeds("upgrade", "finalize", "--data", node.data)
        node.program = PROGRAM
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_voters()
    for db in MODES:
        cluster.check_rows(db, writers[db])
    for node in cluster.nodes:
        until("the log has the newest level", lambda node=node: node.status()["format"]["needed"] == LEVEL)
        assert set(names) <= set(os.listdir(node.mnt))
        for folder in map(node.path, names if level >= FIRST_WITH_FILES else ()):
            assert (folder / "file").read_bytes() == content(folder)
        after = Writer([node], "wal.db", "--count", 2, "--once")
        after.wait()
        writers["wal.db"].append(after)
    cluster.check_rows("wal.db", writers["wal.db"])
    succeeds("verify", leader.mnt)
