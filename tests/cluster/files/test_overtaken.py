"""A call goes on with the file that its lookup has found, although that is removed or replaced meanwhile.

An O_PATH descriptor is a lookup without an open, so it stops a call between the two.
"""

import contextlib
import ctypes
import errno
import os
import re
from pathlib import Path

import pytest

from children import finish, start
from harness import Cluster, until
from replacements import recreate, replace


@contextlib.contextmanager
def looked_up(path):
    fd = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        yield Path(f"/proc/self/fd/{fd}")
    finally:
        os.close(fd)


def keeps_removed(node, name):
    for fd in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(fd).endswith(f"/{name} (deleted)"):
                return True
    return False


@pytest.fixture(params=["local disk", "same node", "other node"])
def paths(request, shared_cluster, tmp_path, db):
    """One name, for the caller and for the program that changes it."""
    first, second = (node.mnt for node in shared_cluster.nodes[:2])
    places = {"local disk": (tmp_path, tmp_path), "same node": (first, first), "other node": (first, second)}
    return [place / f"{db}.txt" for place in places[request.param]]


@pytest.mark.parametrize("change", [replace, recreate])
@pytest.mark.parametrize("content", ["old", ""])
def test_calls_go_on_with_the_file_that_was_found(paths, change, content):
    here, there = paths
    there.write_text(content)
    with looked_up(here) as found:
        change(there)
        assert here.read_text() == "new"
        assert (found.stat().st_nlink, found.read_text()) == (0, content)
        found.write_text("mine")
        found.chmod(0o700)
        os.truncate(found, 2)
        assert (found.stat().st_mode & 0o777, found.read_text()) == (0o700, "mi")
    assert [(path.read_text(), path.stat().st_mode & 0o100) for path in paths] == [("new", 0)] * 2


@pytest.mark.parametrize("change", [replace, recreate])
@pytest.mark.parametrize("content", ["old", ""])
def test_local_file_that_was_found_can_be_read_until_it_is_forgotten(workspace, change, content):
    (node,) = Cluster(workspace, 1, ["--local=*.pid"]).start().nodes
    path = node.mnt / "overtaken.pid"
    path.write_text(content)
    with looked_up(path) as found:
        change(path)
        assert (found.read_text(), path.read_text()) == (content, "new")
        found.write_text("mine")
        assert (found.read_text(), path.read_text()) == ("mine", "new")
        assert keeps_removed(node, path.name)
    until("it is closed", lambda: not keeps_removed(node, path.name))


def test_found_file_outlasts_one_that_nobody_uses(shared_cluster):
    here, there = shared_cluster.nodes[:2]
    for name in "used", "unused":
        (there.mnt / name).write_text("old")
    with looked_up(here.mnt / "used") as found:
        with looked_up(here.mnt / "unused"):
            for name in "used", "unused":
                (there.mnt / name).unlink()
            until("it is removed", lambda: keeps_removed(here, "unused"))
        until("it is closed", lambda: not keeps_removed(here, "unused"))
        if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 18):
            assert found.read_text() == "old"
        else:
            assert not keeps_removed(here, "used")
    until("it is closed", lambda: not keeps_removed(here, "used"))


@pytest.mark.soak
def test_inotify_watch_does_not_keep_the_space_of_a_removed_file(shared_cluster):
    here, there = shared_cluster.nodes[:2]
    libc, in_modify = ctypes.CDLL(None), 2
    (there.mnt / "watched").write_text("old")
    with open(libc.inotify_init(), "rb") as watcher:
        assert libc.inotify_add_watch(watcher.fileno(), bytes(here.mnt / "watched"), in_modify) > 0
        (there.mnt / "watched").unlink()
        until("it is removed", lambda: keeps_removed(here, "watched"))
        until("it is closed", lambda: not keeps_removed(here, "watched"), timeout=90)


def test_link_that_was_found_can_be_read(paths):
    here, there = paths
    there.symlink_to("old")
    with looked_up(here) as found:
        replace(there)
        assert here.read_text() == "new"
        assert (os.fstat(int(found.name)).st_size, os.readlink("", dir_fd=int(found.name))) == (3, "old")


def test_open_file_gets_the_commits_before_its_removal(shared_cluster):
    leader, node = shared_cluster.wait_follows(), shared_cluster.followers()[0]
    (leader.mnt / "followed").write_text("-")
    script = "import os; f = open('followed'); print(); input(); print(os.path.exists(f.name), f.read())"
    reader = start(node, script)
    reader.stdout.readline()
    node.pause()
    try:
        with open(leader.mnt / "followed", "ab", 0) as file:
            for _ in range(50):
                file.write(b"x")
                os.fsync(file.fileno())
        (leader.mnt / "followed").unlink()
    finally:
        node.resume()
    until("it is removed", lambda: not (node.mnt / "followed").exists())
    assert reader.communicate("\n", 60)[0] == f"False -{'x' * 50}\n"


def test_stale_node_changes_no_file_that_had_lost_its_name(workspace):
    """Its lookup may have come after the replacement had returned, so the write belongs into the new file."""
    here, there = (node.mnt / "file" for node in Cluster(workspace, 2, ["--reads=eventual"]).start().nodes)
    here.write_text("old")
    with looked_up(here) as found:
        replace(there)
        until("it is replaced", lambda: here.read_text() == "new")
        here.with_name("after the replacement").mkdir()
        for call in lambda: found.chmod(0), lambda: os.truncate(found, 0), lambda: found.open("a"):
            with pytest.raises(OSError) as failure:
                call()
            assert failure.value.errno == errno.ESTALE
        assert found.read_text() == "old"


WRITER = """
import os
for _ in range(15):
    with open(f"contested-{os.getpid()}", "w") as file:
        file.write("whole")
    os.rename(file.name, "contested")
"""
READER = """
import os, select
print()
while not select.select([0], [], [], 0)[0]:
    with open("contested") as file:
        assert (file.read(), os.stat("contested").st_size) == ("whole", 5)
"""


def test_readers_beside_replacements_never_fail_and_leave_no_descriptor(shared_cluster):
    nodes = shared_cluster.nodes
    (nodes[0].mnt / "contested").write_text("whole")
    readers = [start(node, READER) for node in nodes]
    assert [reader.stdout.readline() for reader in readers] == ["\n"] * 3
    for writer in [start(node, WRITER) for node in nodes]:
        finish(writer)
    for reader in readers:
        finish(reader)
    (nodes[0].mnt / "contested").unlink()
    until("all are closed", lambda: not any(keeps_removed(node, "contested") for node in nodes))
