"""Archives, backups and other copies on the disk of the data directory leave room for commits."""

import os
import shutil

import pytest

from archives import Archiver, files
from copies import fails, succeeds
from harness import Node, run, sql, sql_file, until

MIB = 1 << 20
STOPPED = "stopped to leave room for commits"


@pytest.fixture(name="small")
def small_fixture(workspace):
    """Has 4 MiB of data on a disk of 200 MiB, so the reserves are 20 and 40 MiB."""
    disk = workspace.base / "disk"
    disk.mkdir()
    assert run(["mount", "-t", "tmpfs", "-o", "size=200M,mode=700", "small", disk]).code == 0
    node = Node(workspace, "small", options=["--log-size", "4M"])
    node.data = disk / "data"
    node.start()
    until("the node leads", lambda: node.status()["leads"])
    sql(node, "a.db", "CREATE TABLE t(x)")
    commit(node, 4 * MIB)
    return node


def commit(node, size=10):
    sql(node, "a.db", f"INSERT INTO t VALUES(randomblob({size}))")
    return node.status()["commit_index"]


def leave_free(disk, mib):
    with open(disk / "ballast", "ab") as file:
        os.posix_fallocate(file.fileno(), file.tell(), shutil.disk_usage(disk).free - mib * MIB)


def test_archiver_gives_up_bases_first_and_continues_when_there_is_room(workspace, small):
    disk = small.data.parent
    archiver = Archiver(workspace, small, disk / "archive", "--base-every", "1s")
    archiver.wait_base()
    leave_free(disk, 30)
    commit(small)
    until("bases stop", lambda: f"all files now: {STOPPED}" in small.text_status())
    archiver.wait_has(commit(small))
    leave_free(disk, 10)
    commit(small)
    until("the log stops", lambda: f"to the archive: {STOPPED}" in small.text_status())
    index = commit(small)
    assert len(files(archiver.folder, "base")) == 1

    (disk / "ballast").unlink()
    archiver.wait_has(index)
    archiver.wait_base(2)
    until("the problem is gone", lambda: STOPPED not in small.text_status())
    succeeds("restore", archiver.folder, workspace.base / "out")
    assert sql_file(workspace.base / "out/a.db", "SELECT count(*) FROM t") == "5"


def test_commands_fail_before_commits_do(workspace, small):
    disk, backup = small.data.parent, workspace.base / "backup.tar"
    archiver = Archiver(workspace, small, workspace.base / "archive")
    archiver.wait_base()
    assert archiver.end() == 0
    leave_free(disk, 12)
    succeeds("backup", small.mnt, backup)
    for command in (
        ("backup", small.mnt, disk / "backup.tar"),
        ("export", small.mnt, disk / "export"),
        ("restore", archiver.folder, disk / "then"),
        ("restore", backup, "--check"),
    ):
        fails("for commits", *command, env={**os.environ, "TMPDIR": str(disk)})
    assert not (disk / "backup.tar").exists()
    commit(small)


def test_node_with_a_full_disk_gives_a_backup(workspace, small):
    small.stop()
    small.start()
    until("the node leads", lambda: small.status()["leads"])
    commit(small)
    leave_free(small.data.parent, 0)
    succeeds("backup", small.mnt, workspace.base / "backup.tar")
    succeeds("restore", workspace.base / "backup.tar", workspace.base / "out")
    assert sql_file(workspace.base / "out/a.db", "SELECT count(*) FROM t") == "2"


def test_temporary_copy_goes_where_there_are_inodes(workspace, small):
    disk = small.data.parent
    for i in range(120):
        small.path(str(i)).write_text("text")
    inodes = os.statvfs(disk)
    assert run(["mount", "-o", f"remount,nr_inodes={inodes.f_files - inodes.f_ffree + 100}", disk]).code == 0
    succeeds("backup", small.mnt, workspace.base / "backup.tar", env={**os.environ, "TMPDIR": "/missing"})
    commit(small)
