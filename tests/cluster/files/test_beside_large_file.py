"""While a node stores a large file, only the programs that use that file wait."""

import hashlib
import os
import subprocess

import pytest

import large_files
from harness import PYTHON, Cluster, run, until
from large_files import MIB, begin_copy, digest, has_front, is_moving
from monitoring import readyz, with_http
from preloads import preloaded

slow = large_files.slow  # a fixture


TAKE_LOCKS = """
import fcntl, os, sys
os.chdir(sys.argv[1])
os.mkdir("directory")
fd = os.open("exclusive", os.O_CREAT | os.O_EXCL | os.O_WRONLY)
os.write(fd, b"held")
os.fsync(fd)
os.link("exclusive", "hard")
os.symlink("exclusive", "symbolic")
os.rename("hard", "renamed")
fcntl.flock(fd, fcntl.LOCK_EX)
"""


@pytest.mark.parametrize("is_open", [False, True], ids=["closed", "open-in-another-process"])
def test_locks_on_another_node_do_not_wait_and_their_holder_reads_all(slow, is_open):
    cluster, flag = slow
    writer, (other,) = cluster.leader(), cluster.followers()
    content = os.urandom(MIB) * 32
    writer.path("large").touch()
    with open(other.path("large") if is_open else os.devnull, "rb"):
        copier = begin_copy(cluster, writer, content)
        assert (result := run([PYTHON, "-c", TAKE_LOCKS, other.mnt], 60)).code == 0, result
        assert is_moving(other, content)
        flag.unlink()
        assert digest(other) == hashlib.md5(content).hexdigest()
    assert copier.wait(60) == 0


def test_holder_with_an_earlier_descriptor_reads_all(slow):
    cluster, _ = slow
    writer, (other,) = cluster.leader(), cluster.followers()
    content = os.urandom(MIB) * 6
    writer.path("large").touch()
    with open(other.path("large"), "rb") as early:
        copier = begin_copy(cluster, writer, content)
        other.path("lock").mkdir()
        assert early.read() == content
    assert copier.wait(60) == 0


def test_ftruncate_waits_for_the_commit_that_has_emptied_the_file(workspace, tmp_path_factory):
    """The node gets the delegation while that commit still waits behind the large one."""
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'slow_write')}", f"SLOW_WHILE={workspace.base}"]
    writer, other = Cluster(workspace, 2, prefixes=[(), prefix]).start().nodes
    writer.path("large").write_bytes(b"old")
    with open(other.path("large"), "r+b", buffering=0) as early:
        writer.path("large").write_bytes(os.urandom(MIB) * 6)
        os.truncate(writer.path("large"), 0)
        early.truncate(0)
        early.write(b"new")
    assert writer.path("large").read_bytes() == b"new"


def test_stat_on_the_writing_node_is_answered_between_two_slices(slow):
    cluster, flag = slow
    writer, content = cluster.leader(), os.urandom(MIB) * 48
    copier = begin_copy(cluster, writer, content)
    assert [writer.path("large").stat().st_size for _ in range(4)] == [len(content)] * 4
    assert is_moving(writer, content)
    flag.unlink()
    assert copier.wait(60) == 0


def start_slow(workspace, tmp_path_factory, *options):
    """The nodes write "large" slowly for good, and serve HTTP."""
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'slow_write')}", f"SLOW_WHILE={workspace.base}"]
    cluster = Cluster(workspace, 2, options, prefixes=[prefix] * 2)
    for node in cluster.nodes:
        with_http(node)
    return cluster.start()


def test_holder_on_a_node_with_eventual_reads_opens_all(workspace, tmp_path_factory):
    cluster = start_slow(workspace, tmp_path_factory, "--reads=eventual")
    writer, (other,) = cluster.leader(), cluster.followers()
    content = os.urandom(MIB) * 8
    copier = begin_copy(cluster, writer, content)
    other.path("lock").mkdir()
    assert is_moving(other, content)
    assert digest(other) == hashlib.md5(content).hexdigest()
    assert copier.wait(60) == 0


def test_nodes_stay_ready_while_requests_wait_for_it(workspace, tmp_path_factory):
    cluster = start_slow(workspace, tmp_path_factory)
    writer, (other,) = cluster.leader(), cluster.followers()
    content = os.urandom(MIB) * 56  # 14 s; a request counts as stuck after 10 s without progress
    copier = begin_copy(cluster, writer, content)
    reader = subprocess.Popen(["md5sum", other.path("large")], stdout=subprocess.PIPE, text=True)
    workspace.children.append(reader)
    answers = set()

    def is_stored():
        answers.update(readyz(node) for node in cluster.nodes)
        return all(has_front(node, content) for node in cluster.nodes)

    until("all nodes have the file", is_stored, 100, pause=0.3)
    assert answers == {200}
    assert reader.communicate(timeout=60)[0].split()[0] == hashlib.md5(content).hexdigest()
    assert copier.wait(60) == 0
