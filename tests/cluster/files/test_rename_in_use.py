"""A directory is renamed while a program on the same node uses its cached name."""

import os
from contextlib import contextmanager

import pytest

from children import finish, start
from harness import Cluster, run, until
from name_cache import wait_cached
from name_changes import FILES, inodes, make_files, start_caller, wait_blocked_or_ended
from preloads import preloaded
from sight import UNSEEN


@pytest.fixture(params=[[], UNSEEN], ids=["seen", "unseen"])
def start_cluster(request, workspace, tmp_path, tmp_path_factory):
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={tmp_path}", *request.param]

    def started(*options):
        options = ["--fuse-uring=off", "--name-cache=0", *options]
        options += ["--reads=fresh"] if request.param else []  # strict reads keep no name for unseen programs
        return Cluster(workspace, 3, options, prefixes=[prefix, (), ()]).start()

    return started


@contextmanager
def held_rename(cluster, hold):
    """Another node shows "top/s" as "top/t". The first node, which renames it, does not."""
    node, other = cluster.nodes[:2]
    node.path("other").mkdir()
    wait_cached(lambda: inodes(node.path("top"), FILES))
    hold.touch()
    try:
        blocker = start(node, "open('other/f', 'x')")
        until("the applier is held", hold.read_text)
        renamer = start(node, "import os; os.rename('top/s', 'top/t')")
        until("another node shows the rename", other.path("top/t").exists)
        yield
    finally:
        hold.unlink()
    assert [finish(blocker), finish(renamer)] == ["", ""]


def begin_call(caller):
    print(file=caller.stdin, flush=True)
    caller.stdout.readline()
    wait_blocked_or_ended(caller)


def test_working_directory_and_mount_move_along(start_cluster, tmp_path):
    cluster = start_cluster("--election-timeout=10000", "--commit-timeout=60")
    here, _ = make_files(cluster, "top")
    (here / "s/m").mkdir()
    caller = start_caller(cluster, "top", "os.stat('s')")
    inside = start(cluster.nodes[0], "import os; os.chdir('top/s'); print(); input(); print(os.getcwd())")
    inside.stdout.readline()
    assert run(["mount", "-t", "tmpfs", "nested", here / "s/m"]).code == 0
    try:
        with held_rename(cluster, tmp_path / "applier"):
            begin_call(caller)
            assert finish(inside) == str(here / "s")
        assert finish(caller) == "ENOENT"
        assert os.path.ismount(here / "t/m")
    finally:
        run(["umount", here / "s/m", here / "t/m"])


def test_slow_rename_lets_other_paths_pass_but_not_its_previous_name(start_cluster, tmp_path):
    cluster = start_cluster()
    _, there = make_files(cluster, "top")
    bystander = start_caller(cluster, "top", "os.stat('.')")
    caller = start_caller(cluster, "top", "os.unlink('s/f')")
    with held_rename(cluster, tmp_path / "applier"):
        assert finish(bystander) == "ok"
        begin_call(caller)
    assert finish(caller) == "ENOENT"
    assert os.listdir(there / "t") == ["f"]
