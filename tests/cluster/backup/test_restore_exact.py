"""`restore --exact` removes what the source lacks, `--force` names it, and both write only what differs."""

import os
import random
import shutil
import stat
import subprocess
import sys

import pytest

from archives import archive_of
from backups import ok, pack
from copies import describe, dqlitefs, fails, grow, succeeds
from harness import Cluster, Connection, Node, flip, sql, until
from processes import paused


def backup_of(workspace, node, *databases):
    file = workspace.base / "backup.tar"
    succeeds("backup", node.mnt, file, *databases)
    return file


def write(node, *names):
    for name in names:
        node.path(name).parent.mkdir(parents=True, exist_ok=True)
        node.path(name).write_text("text")


@pytest.mark.parametrize("source_of", [backup_of, archive_of])
def test_exact_restore_gives_the_moment_of_its_source(workspace, node, source_of):
    sql(node, "a.db", "CREATE TABLE t(x)")
    write(node, "repo/packed-refs", "was-a-file", "was-a-folder/file", "linked/file")
    source = source_of(workspace, node)
    before = describe(node.mnt)
    outside = workspace.base / "outside"
    outside.mkdir()
    (outside / "file").write_text("another's")
    node.path("was-a-file").unlink()
    for name in "was-a-folder", "linked":
        shutil.rmtree(node.path(name))
    write(node, "repo/refs/heads/main", "was-a-file/deep/file", "was-a-folder")
    for name in "linked", "link":
        node.path(name).symlink_to(outside)
    node.path("new").mkdir()
    sql(node, "new/b.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
    Connection(node, "new/b.db").kill9()
    size = node.path("new/b.db").stat().st_size + 3 * len("text")

    printed = succeeds("restore", source, node.mnt, "--exact").out
    assert f"removed 6 files ({size} bytes) and 5 directories" in printed
    assert describe(node.mnt) == before
    assert (outside / "file").read_text() == "another's"


def test_forced_restore_names_the_files_that_stay(workspace, node):
    write(node, "old")
    file = backup_of(workspace, node)
    assert len(succeeds("restore", file, node.mnt, "--force").out.splitlines()) == 1
    write(node, "etilqs_1", "a\nb", *(f"repo/{number:02}" for number in range(11)))
    lines = succeeds("restore", file, node.mnt, "--force").out.splitlines()
    assert "--exact" in lines[1] and lines[3:] == [*(f"  repo/{number:02}" for number in range(9)), "  and 2 more"]
    assert len(os.listdir(node.path("repo"))) == 11


def test_exact_restore_keeps_local_files_other_mounts_and_its_source(workspace, node):
    write(node, "kept/file")
    file = backup_of(workspace, node)
    write(node, "run/etilqs_1", "run/newer", "Cargo.lock", ".bound-by-dqlitefs/srv-later/upload")
    os.mknod(node.path("socket"), stat.S_IFSOCK | 0o600)
    shutil.copy(file, node.path("backup.tar"))
    node.path("view").mkdir()
    ok("mount", "--bind", node.path("kept"), node.path("view"))
    try:
        result = dqlitefs("restore", node.path("backup.tar"), node.mnt, "--exact")
    finally:
        ok("umount", node.path("view"))
    assert result.code == 0 and "removed 2 files" in result.out and "srv-later stays" in result.err, result
    left = {str(path.relative_to(node.mnt)) for path in node.mnt.rglob("*") if not path.is_dir()}
    assert left == {"kept/file", "run/etilqs_1", "socket", "backup.tar", ".bound-by-dqlitefs/srv-later/upload"}


def test_programs_on_another_node_count_like_those_on_this_one(workspace):
    here, there = Cluster(workspace, 2).start().nodes
    here.path("folder").mkdir()
    sql(here, "folder/a.db", "CREATE TABLE t(x)", busy_ms=20000)
    write(here, "log")
    file = backup_of(workspace, here)
    here.path("log").write_text("newer")
    sql(here, "b.db", "CREATE TABLE t(x)", busy_ms=20000)
    for db, refused in ("folder/a.db", "restore"), ("b.db", "remove"):
        with Connection(there, db, busy_ms=20000) as connection:
            connection.execute("INSERT INTO t VALUES(1)")
            refusal = fails(f"cannot {refused} {db}: an application has it", "restore", file, here.mnt, "--exact").err
            assert f"(pid {connection.process.pid}) on {there.address}\n" in refusal, refusal
            assert connection.value("SELECT count(*) FROM t") == 1
    with open(there.path("log")):
        result = dqlitefs("restore", file, here.mnt, "--exact")
    assert result.code == 0 and f"(pid {os.getpid()}) on {there.address}, or what it writes" in result.err, result
    assert sql(there, "folder/a.db", "SELECT count(*) FROM t", busy_ms=20000) == "0"


def test_node_that_does_not_tell_of_its_programs_is_named_once(workspace):
    cluster = Cluster(workspace, options=["--follow-writer=off"]).start()
    here, silent = cluster.wait_leader(), cluster.followers()[0]
    for db in "a.db", "b.db":
        sql(here, db, "CREATE TABLE t(x)", busy_ms=20000)
    file = backup_of(workspace, here)
    with paused(silent):
        result = dqlitefs("restore", file, here.mnt, "--force")
    assert result.code == 0 and result.err.count(f"warning: {silent.address} does not tell") == 1, result


def test_exact_restore_removes_nothing_unless_it_can_finish(workspace, node):
    sql(node, "a.db", "CREATE TABLE t(x)")
    write(node, "name")
    file = backup_of(workspace, node)
    write(node, "newer")
    sql(node, "b.db", "CREATE TABLE t(x)")
    with Connection(node, "b.db") as connection:
        connection.execute("SELECT * FROM t")
        refusal = fails("cannot remove b.db: an application has it open", "restore", file, node.mnt, "--exact").err
        assert f"(pid {connection.process.pid})" in refusal
    node.path("name").unlink()
    write(node, "name/etilqs_1", "name/newer")
    fails("name/etilqs_1 is a local file", "restore", file, node.mnt, "--exact")
    assert all(node.path(name).exists() for name in ("newer", "b.db", "name/newer", "name/etilqs_1"))
    for option in ["--only", "a.db"], ["--if-empty"], ["--check"]:
        assert dqlitefs("restore", file, node.mnt, "--exact", *option).code == 2


def test_flawed_or_partial_source_removes_nothing(workspace, node):
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    node.path("file").write_text("its content")
    whole = backup_of(workspace, node).read_bytes()
    write(node, "newer")
    bad = workspace.base / "bad.tar"
    for content in whole[: len(whole) // 2], whole.replace(b"its content", b"not content"), b"":
        bad.write_bytes(content)
        fails("backup", "restore", bad, node.mnt, "--exact")
    fails("only the databases that were named", "restore", backup_of(workspace, node, "a.db"), node.mnt, "--exact")
    damaged = workspace.base / "damaged.db"
    damaged.write_bytes(node.path("a.db").read_bytes())
    flip(damaged, 4096)
    pack(bad, {"a.db": damaged.read_bytes(), "file": b"text"})
    fails("were not removed", "restore", bad, node.mnt, "--exact")
    assert node.path("newer").exists()


@pytest.mark.leader_only
def test_exact_restore_on_a_follower_reaches_every_node(workspace, cluster):
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    write(leader, "file")
    file = backup_of(workspace, leader)
    before = describe(leader.mnt)
    write(leader, "new/file")
    leader.path("file").write_text("TEXT")
    result = dqlitefs("restore", file, follower.mnt, "--exact")
    assert result.code == 0, result
    until("all nodes have that moment", lambda: all(describe(node.mnt) == before for node in cluster.nodes))


def test_restore_writes_only_what_differs(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start().wait_settled()
    names = "equal", "content", "mode", "owner", "xattr", "unsynced", "joined", "twin", "folder/equal"
    write(node, *names)
    os.setxattr(node.path("equal"), "user.a", b"1")
    os.utime(node.path("twin"), ns=(0, node.path("joined").stat().st_mtime_ns))
    for name in "link", "equal-link":
        node.path(name).symlink_to("equal")
    file = backup_of(workspace, node)
    before = describe(node.mnt)
    stamps = {name: node.path(name).lstat() for name in (*names, "link", "equal-link")}

    node.path("content").write_text("TEXT")
    node.path("link").unlink()
    node.path("link").symlink_to("other")
    for name in "content", "link":
        os.utime(node.path(name), ns=(0, stamps[name].st_mtime_ns), follow_symlinks=False)
    node.path("mode").chmod(0o600)
    node.path("folder").chmod(0o700)
    os.chown(node.path("owner"), 0, 7)
    os.setxattr(node.path("xattr"), "user.a", b"1")
    node.path("twin").unlink()
    os.link(node.path("joined"), node.path("twin"))
    # In this process, each child would close its copy of the descriptor, which commits the write.
    script = "import os, sys; os.write(os.open(sys.argv[1], os.O_WRONLY), b'TEXT'); print(flush=True); input()"
    command = [sys.executable, "-c", script, node.path("unsynced")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        writer.stdout.readline()
        assert dqlitefs("restore", file, node.mnt, "--force").code == 0
        writer.communicate(b"\n")
    assert describe(node.mnt) == before and node.path("twin").stat().st_nlink == 1
    unchanged = {name for name, was in stamps.items() if node.path(name).lstat().st_ctime_ns == was.st_ctime_ns}
    assert unchanged == {"equal", "folder/equal", "equal-link"}


def test_exact_restore_of_a_random_tree(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start().wait_settled()
    rng = random.Random(6)
    grow(node.mnt, rng, 30)
    file = backup_of(workspace, node)
    before = describe(node.mnt)
    grow(node.mnt, rng, 30)
    succeeds("restore", file, node.mnt, "--exact")
    assert describe(node.mnt) == before


def test_program_with_an_open_file_is_named(workspace, node):
    file = workspace.base / "backup.tar"
    node.path("old").write_text("text")
    succeeds("backup", node.mnt, file)
    node.path("journal").write_text("newer")
    with node.path("journal").open("a"):
        result = dqlitefs("restore", file, node.mnt, "--exact")
    assert result.code == 0 and f"(pid {os.getpid()}), or what it writes" in result.err, result
