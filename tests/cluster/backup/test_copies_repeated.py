"""A command that is killed at any step and repeated gives each entry the metadata of its source."""

import itertools
import os
import stat

import pytest
from backups import traced
from copies import describe, dqlitefs, empty, make_database, succeeds
from harness import Node

STEPS = ["fchown", "fchownat", "fchmod", "utimensat", "lsetxattr"]


@pytest.fixture(name="node")
def node_fixture(workspace):
    return Node(workspace, "n1", options=["--xattrs"]).start().wait_settled()


@pytest.fixture(name="source")
def source_fixture(tmp_path):
    """The attributes keep the entries from being stored together, which is one step."""
    top = tmp_path / "source"
    (top / "d").mkdir(parents=True)
    (top / "d/empty").touch()
    (top / "d/file").write_text("text")
    (top / "d/link").symlink_to("file")
    make_database(top / "d/x.db", [1, 2])
    for path in [*top.rglob("*"), top]:
        os.lchown(path, 33, 34)
        if not path.is_symlink():
            path.chmod(0o2775 if path.is_dir() else 0o666)
            os.setxattr(path, "user.tag", b"x")
        os.utime(path, (1000, 1000), follow_symlinks=False)
    return top


def metadata(top):
    times = {str(path.relative_to(top)): path.lstat().st_mtime for path in top.rglob("*")}
    about = top.stat()
    return describe(top), times, (about.st_uid, about.st_gid, about.st_mode)


def reset(node):
    empty(node.mnt)
    os.chown(node.mnt, 0, 0)
    node.mnt.chmod(0o755)


@pytest.mark.parametrize("command", ["import", "restore"])
def test_repeated_command_gives_exactly_the_source(node, source, tmp_path, command):
    wanted, words = metadata(source), ["import", source, node.mnt]
    if command == "restore":
        succeeds(*words)
        succeeds("backup", node.mnt, tmp_path / "backup")
        words = ["restore", tmp_path / "backup", node.mnt, "--force"]
    for call in STEPS:
        for number in itertools.count(1):
            reset(node)
            if traced(tmp_path, call, f"signal=KILL:when={number}", *words).code == 0:
                assert number > 1, f"{command} does not call {call}"
                break
            result = dqlitefs(*words)
            assert result.code == 0, (call, number, result)
            assert metadata(node.mnt) == wanted, (call, number)


def test_import_keeps_the_owner_and_mode_of_what_the_mount_had(node, source):
    node.path("d").mkdir(0o700)
    succeeds("import", source, node.mnt)
    os.lchown(node.path("d/link"), 5, 5)
    os.chown(node.path("d/file"), 5, 5)
    succeeds("import", source, node.mnt)
    assert node.path("d").stat().st_uid == 0 and stat.S_IMODE(node.path("d").stat().st_mode) == 0o700
    assert [node.path(name).lstat().st_uid for name in ("d/link", "d/file")] == [5, 5]


def test_folder_with_the_mode_of_an_unfinished_one_keeps_it(node, source, tmp_path):
    (source / "d").chmod(0o1700)
    succeeds("import", source, node.mnt)
    succeeds("backup", node.mnt, tmp_path / "backup")
    reset(node)
    for target in node.mnt, tmp_path / "plain":
        succeeds("restore", tmp_path / "backup", target)
        about = (target / "d").stat()
        assert (about.st_uid, stat.S_IMODE(about.st_mode)) == (33, 0o1700), target
