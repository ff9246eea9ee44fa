"""The names of sockets and named pipes, which are local files among replicated ones."""

import itertools
import os
import stat

import pytest

from database_trees import lead, node_that_fills
from harness import sql_file

MAKERS = {
    "pipe": os.mkfifo,
    "socket": lambda path: os.mknod(path, stat.S_IFSOCK | 0o600),
    "file": lambda path: path.write_text("text"),
    "link": lambda path: path.symlink_to("nowhere"),
    "data.db": lambda path: sql_file(path, "CREATE TABLE t(x)", busy_ms=5000),
    "etilqs_local": lambda path: path.write_text("local"),
    "dir": os.mkdir,
}
SPECIAL = {"pipe", "socket"}


def types(top):
    return {path.name: stat.S_IFMT(path.lstat().st_mode) for path in top.iterdir()}


def rename(top, source, target):
    top.mkdir()
    for name in (source, target):
        MAKERS[name](top / name)
    try:
        os.rename(top / source, top / target)
    except OSError as error:
        return error.errno, types(top)
    return 0, types(top)


def test_renames_to_and_from_any_name_are_those_of_a_local_disk(shared_cluster, tmp_path):
    here, there = shared_cluster.followers()
    for source, target in itertools.permutations(MAKERS, 2):
        if not SPECIAL & {source, target}:
            continue
        name = f"from {source} to {target} here"
        error, found = rename(here.path(name), source, target)
        assert (error, found) == rename(tmp_path / name, source, target), name
        if not error:
            assert types(there.path(name)) == ({} if source in SPECIAL else found), name
            (here.path(name) / target).unlink()
            assert not types(here.path(name)), name  # nothing was merely hidden


def pipe_and_file(node):
    top = node.path("top")
    top.mkdir()
    for name in ("pipe", "file"):
        MAKERS[name](top / name)
    return top


def test_pipe_that_finds_no_space_leaves_the_file(workspace, tmp_path_factory):
    node, full = node_that_fills(workspace, tmp_path_factory)
    top = pipe_and_file(node)
    full.touch()
    with pytest.raises(OSError, match="No space"):
        os.rename(top / "pipe", top / "file")
    assert types(top) == {"pipe": stat.S_IFIFO, "file": stat.S_IFREG}


def test_crash_after_the_removal_leaves_the_pipe_under_the_name(workspace, tmp_path_factory):
    node, full = node_that_fills(workspace, tmp_path_factory)
    top = pipe_and_file(node)
    full.mkdir()
    with pytest.raises(OSError):
        os.rename(top / "pipe", top / "file")
    node.kill9()
    full.rmdir()
    lead(node)
    assert types(top)["file"] == stat.S_IFIFO


@pytest.mark.parametrize("kind", ["pipe", "socket", "etilqs_local"])
@pytest.mark.parametrize("where", ["", "times"])
def test_local_names_change_the_times_of_their_directory(shared_cluster, kind, where):
    top = shared_cluster.nodes[0].path(where)
    top.mkdir(exist_ok=True)
    path, other = top / kind, top / f"{kind}.new"
    for change in (lambda: MAKERS[kind](path), lambda: path.rename(other), other.unlink):
        os.utime(shared_cluster.nodes[0].data / where, (1, 1))
        change()
        after = top.stat()
        assert after.st_mtime_ns == after.st_ctime_ns > 10**9
