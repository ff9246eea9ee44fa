"""Extended attributes, which a mount has with --xattrs. (That they are on all nodes, whatever dies, is tested with the
ordinary files.)"""

import os
import textwrap

import pytest
from harness import PROGRAM, PYTHON, Node, Workspace, run, sql, until

ALIKE = """
import errno, os, sys
def fails(error, call, *words):
    try:
        call(*words)
    except OSError as e:
        assert e.errno == error, (e, words)
    else:
        raise AssertionError(f"{call} {words}")
"""


@pytest.fixture(scope="module")
def node():
    with Workspace() as workspace:
        node = Node(workspace, "n1", options=["--xattrs"]).start()
        until("the node leads", lambda: node.status()["leads"])
        yield node


def ok(*command):
    result = run(command)
    assert result.code == 0, f"{command}: {result}"
    return result.out


def set_one(path, name, value):
    script = "import os, sys; os.setxattr(*sys.argv[1:3], sys.argv[3].encode())"
    return run([PYTHON, "-c", script, path, name, value])


def python(node, folder, script, *words):
    """Runs a script in a new directory of the mount."""
    ok("mkdir", node.path(folder))
    result = run([PYTHON, "-c", ALIKE + textwrap.dedent(script), *words], cwd=node.path(folder))
    assert result.code == 0, result
    return result.out.strip()


def test_names_and_room_are_as_told(node):
    """What twin_files.py does not do."""
    python(
        node,
        "names",
        """
        fd = os.open("first", os.O_CREAT | os.O_RDWR)  # as tar does
        os.setxattr(fd, "user.first", b"1")
        os.write(fd, b"content")
        os.close(fd)
        open("x", "w").close()
        fails(errno.EOPNOTSUPP, os.setxattr, "x", "trusted.a", b"")
        fails(errno.ENOSPC, os.setxattr, "x", "user.large", bytes(4096))
        os.setxattr("x", "user.large", bytes(4000))
        fails(errno.ENOSPC, os.setxattr, "x", "user.more", bytes(100))
        os.setxattr("x", "user.large", b"small")
        os.setxattr("x", "user.more", bytes(100))
        os.symlink("x", "link")
        fails(errno.EPERM, lambda: os.setxattr("link", "user.a", b"", follow_symlinks=False))
        fails(errno.EOPNOTSUPP, os.setxattr, "..", "user.a", b"")
        open("etilqs_x", "w").close()
        fails(errno.EOPNOTSUPP, os.setxattr, "etilqs_x", "user.a", b"")
        assert os.listxattr("..") == os.listxattr("etilqs_x") == []
        os.rename("x", "y")
        assert os.getxattr("first", "user.first") == b"1"
        assert sorted(os.listxattr("y")) == ["user.large", "user.more"]
        fd = os.open("first", os.O_RDWR)
        os.unlink("first")
        os.setxattr(fd, "user.second", b"2")
        assert sorted(os.listxattr(fd)) == ["user.first", "user.second"]
        """,
    )


def test_node_tells_who_leads_and_what_a_database_is_without_root(node):
    sql(node, "told.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    for folder in (node.dir, *node.dir.parents):  # others get through to it
        if not folder.stat().st_mode & 0o001:
            folder.chmod(0o711)
    script = """
        os.setuid(1234)
        def told(path):
            for name in ("role", "leader", "version", "checksum", "lag"):
                try:
                    yield os.getxattr(path, "user.dqlitefs." + name).decode()
                except OSError as e:
                    assert e.errno == errno.ENODATA, e
        print(*told(".."), *told("../told.db"))
        assert os.listxattr("../told.db") == []
        """
    (about,) = [db for db in node.status()["databases"] if db["name"] == "told.db"]
    leader = ["leader", node.address]
    told = python(node, "told", script).split()
    assert told == [*leader, *leader, str(about["version"]), about["checksum"], "0"]
    for name in ("role", "mine"):
        result = set_one(node.path("told.db"), f"user.dqlitefs.{name}", "x")
        assert result.code == 1 and "not permitted" in result.err, result


def test_copies_take_them_along(node, workspace):
    file, out, unpacked = (workspace.base / name for name in ("backup.tar", "out", "unpacked"))
    names = ["place", "place/a.db", "place/text"]
    ok("mkdir", node.path("place"))
    sql(node, "place/a.db", "CREATE TABLE t(x)")
    ok("touch", node.path("place/text"))
    for i, name in enumerate(names):
        assert set_one(node.path(name), "user.mark", i).code == 0

    def check(folder):
        script = "import os, sys; print(*[os.getxattr(name, 'user.mark').decode() for name in sys.argv[1:]])"
        assert ok(PYTHON, "-c", script, *[folder / name for name in names]).split() == ["0", "1", "2"]

    def clear():
        ok("sh", "-c", f"rm -rf {node.mnt}/*")

    ok(PROGRAM, "backup", node.mnt, file)
    ok(PROGRAM, "export", node.mnt, out)
    check(out)
    clear()
    ok(PROGRAM, "restore", file, node.mnt)
    check(node.mnt)
    assert set_one(node.path("place/a.db"), "user.later", "x" * 4000).code == 0
    ok(PROGRAM, "restore", file, node.mnt, "--force")
    check(node.mnt)
    assert set_one(node.path("place/a.db"), "user.room", "x" * 3900).code == 0, "the later one is there"
    clear()
    ok(PROGRAM, "import", out, node.mnt)
    check(node.mnt)
    unpacked.mkdir()
    ok("tar", "xf", file, "--xattrs", "-C", unpacked)
    check(unpacked)


def test_copies_of_a_node_without_them_have_them(node, workspace):
    ok("touch", node.path("marked"))
    assert set_one(node.path("marked"), "user.mark", "1").code == 0
    ok(PROGRAM, "settings", node.mnt, "--xattrs=off")
    node.stop()
    node.options.remove("--xattrs")
    node.start()
    for command in ("backup", "export"):
        result = run([PROGRAM, command, node.mnt, workspace.base / command], 60)
        assert result.code == 0 and not result.err, result
    ok(PROGRAM, "restore", workspace.base / "backup", workspace.base / "restored")
    for copy in "export", "restored":
        assert os.getxattr(workspace.base / copy / "marked", "user.mark") == b"1"
    node.stop()
    node.options.append("--xattrs")
    node.start()


def test_who_writes_without_being_root_takes_the_set_user_id_bit(node):
    """With extended attributes the kernel leaves that to the daemon."""
    names = ("written", "cut", "owned", "kept")
    python(
        node,
        "modes",
        """
        names = sys.argv[1:]
        for name in names:
            with open(name, "w") as file:
                file.write("content")
            os.chmod(name, 0o6777)
            assert os.stat(name).st_mode & 0o7777 == 0o6777, name
        os.chown("owned", 1, 1)
        with open("kept", "a") as file:
            file.write("by root")
        os.setgid(1234)
        os.setuid(1234)
        with open("written", "a") as file:
            file.write("more")
        os.truncate("cut", 2)
        """,
        *names,
    )

    def modes():
        return ok("stat", "-c", "%a", *[node.path("modes") / name for name in names]).split()

    until("the modes", lambda: modes() == ["777", "777", "777", "6777"])
