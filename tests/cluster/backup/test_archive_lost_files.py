"""The archiver notices lost and shortened files, reports them, and repairs its archive."""

import os
import time
from contextlib import contextmanager

import pytest

from archive_remotes import Directory, rows, wait_uploaded
from archives import Archiver, files, restore, wait_archive
from conditions import provokes, seen_everywhere, strict
from harness import PROGRAM, run, sql, until


def start(workspace, node, *options):
    sql(node, "a.db", "CREATE TABLE t(x)")
    archiver = Archiver(workspace, node, workspace.base / "archive", *options)
    wait_uploaded(node, time.time())
    return archiver


def commit(node, value, folder):
    """Returns the file that has the commit."""
    sql(node, "a.db", f"INSERT INTO t VALUES({value})")
    index = node.status()["commit_index"]
    return until("it is archived", lambda: next((p for _, last, p in files(folder, "log") if last >= index), None), 60)


def wait_checked(path):
    ledger = path.with_name(f"{path.name[:8]}-ledger")
    until("the file is read back", lambda: ledger.exists() and path.name in ledger.read_text(), 60)


def wait_damaged(node, is_damaged=True):
    return wait_archive(node, f"damaged is {is_damaged}", lambda each: each["damaged"] == is_damaged)


@contextmanager
def without_repair(archiver):
    """No base can be written. A repair could otherwise begin and end between two reports of the archiver."""
    (archiver.folder / "base.tar.zst.part").mkdir()
    yield
    (archiver.folder / "base.tar.zst.part").rmdir()


def shorten(path):
    """The file keeps its time."""
    before = path.stat()
    os.truncate(path, before.st_size // 2)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def restored(workspace, folder):
    result = restore(folder, workspace.base / "out")
    assert result.code == 0, result
    return rows(workspace.base / "out")


@provokes("archive-damaged")
@pytest.mark.parametrize("harm", [os.unlink, shorten])
def test_lost_base_is_reported_and_replaced(workspace, node, harm):
    archiver = start(workspace, node)
    commit(node, 1, archiver.folder)
    ((_, _, base),) = files(archiver.folder, "base")
    wait_checked(base)
    with without_repair(archiver):
        harm(base)
        seen_everywhere([node], "archive-damaged")
        assert ": DAMAGED" in node.text_status() and "complete until" not in node.text_status()
    assert wait_damaged(node, False)["lost_history"]
    commit(node, 2, archiver.folder)
    assert archiver.end() == 0 and restored(workspace, archiver.folder) == "1,2"
    assert run([PROGRAM, "restore", archiver.folder, "--check"], 60).code == 0


def test_removed_directory_is_created_again(workspace, node):
    archiver = start(workspace, node)
    until("it is removed", lambda: run(["rm", "-r", archiver.folder]).code == 0)
    commit(node, 1, archiver.folder)
    archiver.wait_base()
    wait_archive(node, "it is repaired", lambda each: each["lost_history"] and not each["damaged"])
    assert archiver.end() == 0 and restored(workspace, archiver.folder) == "1"
    assert any(archiver.folder.glob("*-origin.json"))


@provokes("archive-lost-history")
def test_hole_in_the_history_is_reported_until_its_file_is_back(workspace, node):
    archiver = start(workspace, node)
    part, away = commit(node, 1, archiver.folder), workspace.base / "away"
    commit(node, 2, archiver.folder)
    wait_checked(part)
    assert archiver.end() == 0
    node.stop()  # else the next base may reuse the snapshot of the first
    node.start()
    archiver = Archiver(workspace, node, archiver.folder, "--base-every", "1ms")
    archiver.wait_base(2)
    assert archiver.end() == 0
    part.rename(away)
    archiver = Archiver(workspace, node, archiver.folder)
    seen_everywhere([node], "archive-lost-history")
    assert part.name in archiver.log.read_text() and not node.status()["archives"][0]["damaged"]
    away.rename(part)
    until("the warning ends", lambda: strict(node.mnt)[1].count("archive") == 0, 60)
    assert len(files(archiver.folder, "base")) == 2


def test_archive_stays_damaged_until_a_base_can_be_written(workspace, node):
    """The last part is lost, so the names of the others show no gap."""
    archiver = start(workspace, node)
    (archiver.folder / "base.tar.zst.part").mkdir()
    commit(node, 1, archiver.folder).unlink()
    until_then = wait_damaged(node)["until"]
    commit(node, 2, archiver.folder)
    assert archiver.end() == 1 and node.status()["archives"][0]["until"] == until_then
    node.stop()
    node.start()
    archiver = Archiver(workspace, node, archiver.folder)
    until("the base fails", lambda: "cannot archive all files now" in archiver.log.read_text(), 60)
    assert wait_archive(node, "it runs", lambda each: each["running"] and each["problem"])["damaged"]
    (archiver.folder / "base.tar.zst.part").rmdir()
    wait_damaged(node, False)
    assert archiver.end() == 0 and restored(workspace, archiver.folder) == "1,2"


def test_nothing_expires_in_favour_of_a_damaged_base(workspace, node):
    """The new base has never been read back, as in an archive of an earlier release."""
    archiver = start(workspace, node, "--base-every", "1ms")
    commit(node, 1, archiver.folder)
    until("a base has the commit", lambda: files(archiver.folder, "base")[-1][1] >= node.status()["commit_index"], 60)
    assert archiver.end() == 0
    newest = files(archiver.folder, "base")[-1][2]
    with open(newest, "r+b") as file:
        file.seek(newest.stat().st_size // 2)
        file.write(bytes(64))
    for ledger in archiver.folder.glob("*-ledger"):
        ledger.unlink()
    archiver = Archiver(workspace, node, archiver.folder, "--keep", "1ms")
    until("it is set aside", newest.with_name(f"{newest.name}.damaged").exists, 60)
    archiver.wait_covers(time.time() + 1.5)  # two more looks
    assert archiver.end() == 0 and restored(workspace, archiver.folder) == "1"


def test_expiry_is_no_loss(workspace, node):
    archiver = start(workspace, node, "--base-every", "1ms", "--keep", "1ms")
    first = files(archiver.folder, "base")[0][2]
    until("it has expired", lambda: sql(node, "a.db", "INSERT INTO t VALUES(1)") or not first.exists(), 60)
    archiver.wait_covers(time.time() + 1.5)
    assert archiver.end() == 0 and "lost" not in archiver.log.read_text()
    assert not node.status()["archives"][0]["lost_history"]


def test_file_that_the_store_has_lost_is_repaired(workspace, node):
    remote, out = Directory(workspace), workspace.base / "out"
    archiver = start(workspace, node, "--command", remote.upload, "--list", remote.list)
    part = commit(node, 1, remote.path)
    commit(node, 2, remote.path)
    with without_repair(archiver):
        part.unlink()
        wait_damaged(node)
    wait_damaged(node, False)
    assert remote.restore(out).code == 0 and rows(out) == "1,2" and archiver.end() == 0


def test_file_that_is_damaged_before_its_upload_does_not_reach_the_store(workspace, node):
    """Nothing lists the store."""
    remote, out, offline = Directory(workspace), workspace.base / "out", workspace.base / "offline"
    archiver = start(workspace, node, "--command", f"test ! -e {offline} && {remote.upload}")
    offline.touch()
    parts = [commit(node, value, archiver.folder) for value in (1, 2, 3)]
    with without_repair(archiver):
        shorten(parts[1])
        offline.unlink()
        wait_damaged(node)
    wait_damaged(node, False)
    assert parts[1].name not in remote.names() and archiver.end() == 0
    assert remote.restore(out).code == 0 and rows(out) == "1,2,3"


def test_store_that_cannot_be_listed_is_not_called_healthy(workspace, node):
    remote = Directory(workspace)
    start(workspace, node, "--command", remote.upload, "--list", "exit 3")
    archive = wait_archive(node, "it is reported", lambda each: each["problem"])
    assert "cannot check the archive's files" in archive["problem"] and not archive["damaged"]
