"""Imports, exports, backups and archives carry the owner and mode of the mount point."""

import os
import stat

from archives import Archiver
from copies import dqlitefs, empty, succeeds
from harness import Cluster, Node, sql, until

ROOTS, APPS, OTHERS = (0, 0, 0o755), (60001, 60002, 0o2750), (60003, 60003, 0o700)


def top_of(path):
    st = os.stat(path)
    return st.st_uid, st.st_gid, stat.S_IMODE(st.st_mode)


def give(path, top):
    os.chown(path, *top[:2])
    os.chmod(path, top[2])


def directory_with_file(workspace, name, top):
    path = workspace.base / name
    path.mkdir()
    (path / name).write_text(name)
    os.chown(path / name, *APPS[:2])
    give(path, top)
    return path


def test_import_gives_only_a_new_mount_the_owner_of_its_source(workspace):
    cluster = Cluster(workspace, 2).start()
    node, source = cluster.followers()[0], directory_with_file(workspace, "app", APPS)
    give(node.mnt, ROOTS)
    for path in directory_with_file(workspace, "temporary", (0, 0, 0o700)), source:
        succeeds("import", path, node.mnt)
        assert top_of(node.mnt) == ROOTS
    empty(node.mnt)
    succeeds("import", source, node.mnt)
    until("all nodes have the owner", lambda: [top_of(n.mnt) for n in cluster.nodes] == [APPS] * 2)
    empty(node.mnt)
    succeeds("import", directory_with_file(workspace, "other", OTHERS), node.mnt)
    assert top_of(node.mnt) == APPS


def test_import_keeps_the_directory_of_an_application_of_root_private(workspace, node):
    source = directory_with_file(workspace, "private", (0, 0, 0o700))
    os.chown(source / "private", 0, 0)
    succeeds("import", source, node.mnt)
    assert top_of(node.mnt) == (0, 0, 0o700)


def test_rescue_from_a_data_directory_keeps_the_owner_of_its_mount_point(workspace, node):
    backup, rebuilt = workspace.base / "rescued.tar.zst", workspace.base / "rebuilt"
    give(node.mnt, APPS)
    sql(node, "a.db", "CREATE TABLE t(x)")
    os.chown(node.path("a.db"), *APPS[:2])
    node.stop()
    rescue = Node(workspace, "rescue").start().wait_settled()
    succeeds("import", node.data, rescue.mnt)
    succeeds("backup", rescue.mnt, backup)
    rebuilt.mkdir()
    give(rebuilt, ROOTS)
    succeeds("restore", backup, rebuilt)
    assert top_of(rebuilt) == APPS


def test_restore_gives_the_mount_point_its_owner(workspace, node):
    of_root, whole, part = (workspace.base / f"{name}.tar" for name in ("root", "whole", "part"))
    sql(node, "a.db", "CREATE TABLE t(x)")
    first = top_of(node.mnt)
    succeeds("backup", node.mnt, of_root)
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    sql(node, "a.db", "INSERT INTO t VALUES(1)")
    index = str(node.status()["commit_index"])
    give(node.mnt, APPS)
    assert archiver.end() == 0
    succeeds("backup", node.mnt, whole)
    succeeds("backup", node.mnt, part, "a.db")
    for before, source, options, after in (
        (ROOTS, whole, [], APPS),
        (ROOTS, whole, ["--if-empty"], APPS),
        (ROOTS, archiver.folder, [], APPS),
        ((0, 0, 0o711), archiver.folder, ["--to", index], first),
        (OTHERS, whole, ["--force"], APPS),
        (OTHERS, whole, [], OTHERS),
        (OTHERS, of_root, ["--force"], OTHERS),
        (ROOTS, whole, ["--only", "a.db"], ROOTS),
        (ROOTS, part, [], ROOTS),
    ):
        empty(node.mnt)
        give(node.mnt, before)
        succeeds("restore", source, node.mnt, *options)
        assert top_of(node.mnt) == after, (source, options)

    give(node.mnt, APPS)
    for command, source in ("restore", archiver.folder), ("export", node.mnt):
        new, existing = workspace.base / command / "new", workspace.base / command / "existing"
        succeeds(command, source, new)
        existing.mkdir()
        give(existing, (0, 0, 0o700))
        succeeds(command, source, existing)
        assert [top_of(path) for path in (new, existing)] == [APPS, (0, 0, 0o700)], command


def test_backup_of_another_application_gets_a_warning_and_leaves_the_owner(workspace, node):
    backup = workspace.base / "other.tar"
    sql(node, "other.db", "CREATE TABLE t(x)")
    give(node.mnt, OTHERS)
    succeeds("backup", node.mnt, backup)
    empty(node.mnt)
    sql(node, "app.db", "CREATE TABLE t(x)")
    give(node.mnt, APPS)
    result = dqlitefs("restore", backup, node.mnt, "--exact")
    assert result.code == 1 and "another application" in result.err, result
    assert node.path("app.db").exists() and not node.path("other.db").exists()
    for options in ([], ["--force"]):
        result = dqlitefs("restore", backup, node.mnt, *options)
        assert result.code == 0 and "another application" in result.err and "database app.db" in result.err, result
        assert top_of(node.mnt) == APPS


def test_backup_without_any_database_gets_a_warning(workspace, node):
    backup = workspace.base / "files.tar"
    (node.mnt / "page.html").write_text("text")
    give(node.mnt, APPS)
    succeeds("backup", node.mnt, backup)
    sql(node, "app.db", "CREATE TABLE t(x)")
    result = dqlitefs("restore", backup, node.mnt, "--force")
    assert result.code == 0 and "lacks the mount's database app.db" in result.err, result
