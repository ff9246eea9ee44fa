"""Names that share a file still share one after every kind of copy, and other names do not."""

import os
import shutil
import sqlite3
from contextlib import closing

import pytest

from archives import Archiver
from copies import describe, empty, fails, make_database, succeeds
from harness import LEVEL, PROGRAM, Node, run, sql, until

ODD = os.fsdecode(b"\xff\xed\xa0\xbd" + b"long" * 40)


@pytest.fixture
def node(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start()
    until("the newest level", lambda: node.status()["format"]["needed"] == LEVEL)
    return node


def plant(root):
    """Each file gets names that sort before and after its first one."""
    for folder in ("a", "m", "z"):
        (root / folder).mkdir(parents=True)
    for name, text in (("text", "shared"), (ODD, "odd"), ("empty", "")):
        (root / "m" / name).write_text(text)
    (root / "m/link").symlink_to("nowhere")
    make_database(root / "m/wal.db", [1])
    make_database(root / "m/delete.db", [1, 2])
    for name in ("text", ODD, "empty", "link", "wal.db", "delete.db"):
        for folder in ("a", "z"):
            os.link(root / "m" / name, root / folder / name, follow_symlinks=False)
    (root / "twin").write_text("shared")


def shape(root):
    """The content of all names, and which of them share an inode."""
    groups = {}
    for path in root.rglob("*"):
        if not path.is_dir() and not path.name.endswith(("-wal", "-shm")):
            about = path.lstat()
            groups.setdefault((about.st_ino, about.st_nlink), []).append(str(path.relative_to(root)))
    assert all(len(names) == count for (_, count), names in groups.items()), groups
    return sorted(map(sorted, groups.values())), describe(root)


def test_hard_links_come_back_from_every_copy(workspace, node):
    base = workspace.base
    plant(node.path("base"))
    os.setxattr(node.path("base/z/text"), "user.key", b"value")
    archiver = Archiver(workspace, node, base / "archive")
    archiver.wait_base()
    plant(node.path("log"))
    node.path("base/m/text").unlink()
    os.link(node.path("base/a/text"), node.path("etilqs_1"))
    assert archiver.end() == 0
    wanted = shape(node.mnt)
    succeeds("backup", node.mnt, base / "backup.tar")
    succeeds("backup", node.mnt, base / "via.tar", "--via-copy")
    succeeds("restore", base / "backup.tar", "--check")
    succeeds("restore", base / "archive", base / "restored")
    for _ in range(2):
        succeeds("export", node.mnt, base / "export")
    (base / "unpacked").mkdir()
    assert run(["tar", "xf", base / "via.tar", "--xattrs", "--exclude=.dqlitefs*", "-C", base / "unpacked"]).code == 0
    for folder in ("restored", "export", "unpacked"):
        assert shape(base / folder) == wanted, folder
    for source, *options in (("backup.tar", "--if-empty"), ("archive",)):
        empty(node.mnt)
        succeeds("restore", base / source, node.mnt, *options)
        assert shape(node.mnt) == wanted, source

    (base / "export/etilqs_1").unlink()  # an import would make it a local file
    empty(node.mnt)
    succeeds("import", base / "export", node.mnt)
    groups, content = shape(base / "export")
    databases = [[name] for names in groups for name in names if name.endswith(".db")]
    others = [names for names in groups if not names[0].endswith(".db")]
    assert shape(node.mnt) == (sorted(databases + others), content)
    assert "35 were there already" in succeeds("import", base / "export", node.mnt).out
    sql(node, "log/z/wal.db", "INSERT INTO t VALUES(2)")

    node.path("log/twin").unlink()
    os.link(node.path("log/a/empty"), node.path("log/twin"))
    succeeds("restore", base / "backup.tar", node.mnt, "--force")
    assert shape(node.mnt) == wanted

    for source in ("backup.tar", "archive"):
        empty(node.mnt)
        succeeds("restore", base / source, node.mnt, "--only", "log/z/wal.db")
        assert shape(node.mnt)[0] == [["log/z/wal.db"]]
        assert sql(node, "log/z/wal.db", "SELECT x FROM t") == "1"


def test_refused_links_become_separate_copies(workspace, node):
    base = workspace.base
    plant(base / "source")
    assert run(["cp", "-aT", base / "source", node.mnt]).code == 0
    succeeds("backup", node.mnt, base / "backup.tar")
    refusing = ["strace", "-f", "-o", "/dev/null", "-e", "trace=linkat", "-e", "inject=linkat:error=EMLINK"]
    for command, source in (("restore", "backup.tar"), ("import", "source")):
        empty(node.mnt)
        result = run([*refusing, PROGRAM, command, base / source, node.mnt], 90)
        assert result.code == 1 and "becomes a separate copy" in result.err, result
        assert describe(node.mnt) == describe(base / "source")


def test_changed_link_target_is_damage(workspace, node):
    file, first = workspace.base / "backup.tar", "a" * 120
    for name in (first + "1", first + "2"):
        node.path(name).write_text(name)
    os.link(node.path(first + "1"), node.path("z"))
    succeeds("backup", node.mnt, file)
    file.write_bytes(file.read_bytes().replace(f"linkpath={first}1".encode(), f"linkpath={first}2".encode()))
    fails("does not match its checksum", "restore", file, "--check")


def test_import_keeps_the_rows_in_the_wal_of_a_second_name(workspace, node):
    source, live = workspace.base / "source", workspace.base / "live.db"
    source.mkdir()
    make_database(live, [1])
    with closing(sqlite3.connect(live, isolation_level=None)) as db:
        db.execute("INSERT INTO t VALUES(2)")
        for suffix in ("", "-wal"):
            shutil.copy(f"{live}{suffix}", source / f"b.db{suffix}")
    os.link(source / "b.db", source / "a.db")
    succeeds("import", source, node.mnt)
    assert [sql(node, name, "SELECT count(*) FROM t") for name in ("a.db", "b.db")] == ["1", "2"]
