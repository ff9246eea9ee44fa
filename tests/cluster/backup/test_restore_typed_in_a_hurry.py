"""Destinations that do not exist, and relative times."""

import os
import re
from datetime import datetime, timedelta, timezone

from archives import archive_of
from copies import dqlitefs, fails, succeeds
from harness import sql, sql_file


def test_missing_directory_is_created_or_the_remedy_is_named(workspace, node):
    base, file = workspace.base, workspace.base / "backup.tar"
    sql(node, "a.db", "CREATE TABLE t(x)")
    archive = archive_of(workspace, node)
    succeeds("backup", node.mnt, file)
    succeeds("restore", archive, base / "restored/a/b/")
    succeeds("export", node.mnt, base / "exported/a/b")
    for name in "restored", "exported":
        assert sql_file(base / name / "a/b/a.db", "SELECT x FROM t") == "2"

    fails("is in the mount", "export", node.mnt, node.path("new/a"))
    fails("inside a dqlitefs mount", "restore", archive, node.path("new/a"))
    fails("data directory", "restore", archive, node.data / "new/a")
    fails("inside a dqlitefs mount", "restore", file, node.path("new/a"))
    fails("data directory", "restore", file, node.data / "new/a")
    fails("lists the mounts", "import", base / "exported", base / "new")
    fails("lists the mounts", "export", base / "new", base / "exported")
    fails("give the directory that holds", "import", base / "new", node.mnt)
    fails("'dqlitefs restore' reads a backup", "import", file, node.mnt)
    assert not any(os.path.exists(top / "new") for top in (base, node.mnt, node.data))


def test_archiver_does_not_begin_anew_where_its_disk_is_not_mounted(workspace, node):
    disk = workspace.base / "disk"
    disk.mkdir()
    fails("mount its disk", "archive", node.mnt, disk / "archives/app")
    assert not os.listdir(disk)


def test_restore_that_misses_the_mount_says_so(workspace, node):
    sql(node, "a.db", "CREATE TABLE t(x)")
    archive = archive_of(workspace, node)
    file = workspace.base / "backup.tar"
    succeeds("backup", node.mnt, file)
    node.stop()
    for source in archive, file:
        typo = dqlitefs("restore", source, workspace.base / f"typo-{source.name}", "--force")
        assert typo.code == (source == file) and "is not a dqlitefs mount" in typo.err, typo
        fails("not mounted", "restore", source, node.mnt, "--force")
    assert not os.listdir(node.mnt)


def test_relative_time_is_printed_as_it_was_understood(workspace, node):
    sql(node, "a.db", "CREATE TABLE t(x)")
    archive, out = archive_of(workspace, node), workspace.base / "out"
    for text, age in ("yesterday", timedelta(days=1)), ("1 hour ago", timedelta(hours=1)):
        before = datetime.now(timezone.utc) - timedelta(milliseconds=1)
        result = fails("the archive begins later", "restore", archive, out, "--to", text)
        printed = re.search(f"--to {text} means (.*)", result.err)[1]
        assert before <= datetime.fromisoformat(printed) + age <= datetime.now(timezone.utc)
    refused = dqlitefs("restore", archive, out, "--to", "1 month ago")
    assert refused.code == 2 and "months and years differ in length" in refused.err, refused
