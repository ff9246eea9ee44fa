"""`dqlitefs restore` checks everything before it changes anything, and gives only the state that was asked for."""

import hashlib
import io
import json
import os
import re
import signal
import subprocess
import tarfile
import time
from datetime import datetime
from pathlib import Path

import pytest

from archives import Archiver, archive_of, files, now
from copies import describe, dqlitefs, fails, succeeds
from harness import PROGRAM, Cluster, Connection, Network, Node, run, sql, sql_file, until
from preloads import preloaded


def member(name, kind=tarfile.REGTYPE, target=""):
    info = tarfile.TarInfo(name)
    info.type, info.linkname, info.size = kind, target, 3 if kind == tarfile.REGTYPE else 0
    return info


def write_backup(path, *members):
    """With a list that is true. Each regular file holds "new"."""
    sums = {info.name: hashlib.sha256(b"new").hexdigest() for info in members if info.isreg()}
    text = json.dumps({"format": 1, "taken": "then", "sha256": sums}).encode()
    listed = tarfile.TarInfo(".dqlitefs-backup.json")
    listed.size = len(text)
    with tarfile.open(path, "w") as tar:
        for info in members:
            tar.addfile(info, io.BytesIO(b"new") if info.isreg() else None)
        tar.addfile(listed, io.BytesIO(text))
    return path


def test_one_file_of_an_archive_is_refused(workspace, node):
    sql(node, "a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    archive = archive_of(workspace, node)
    before = describe(node.mnt)
    for kind in ("base", "log"):
        for options in ([], ["--force"]):
            fails("give the directory", "restore", files(archive, kind)[0][2], node.mnt, *options)
    assert describe(node.mnt) == before


def test_obstacle_to_the_last_member_keeps_the_first_from_being_written(workspace, node):
    file = workspace.base / "backup.tar"
    for name in ("first", "text"):
        node.path(name).write_text("old")
    node.path("folder").mkdir()
    node.path("link").symlink_to("folder")
    before = describe(node.mnt)
    for why, *last in (
        ("outside of the mount", member(str(workspace.base / "absolute"))),
        ("outside of the mount", member("a//../../up")),
        ("refuses a file of that name", member(".dqlitefs/node")),
        ("too long", member("x" * 256)),
        ("hard link to no earlier file", member("hard", tarfile.LNKTYPE, "text")),
        ("hard link to no earlier file", member("hard", tarfile.LNKTYPE, "../backup.tar")),
        ("hard link to no earlier file", member("hard", tarfile.LNKTYPE, "later"), member("later")),
        ("a device or a pipe", member("pipe", tarfile.FIFOTYPE)),
        ("twice", member("twice"), member("twice", tarfile.DIRTYPE)),
        ("in the place of its directory", member("new", tarfile.SYMTYPE, "folder"), member("new/text")),
        ("has a directory of that name", member("folder")),
        ("where it had a directory", member("text", tarfile.DIRTYPE)),
        ("where it had a directory", member("link/text")),
    ):
        fails(why, "restore", write_backup(file, member("first"), *last), node.mnt, "--force")
        assert describe(node.mnt) == before, why
    write_backup(node.path("own.tar"), member("first"), member("own.tar"))
    fails("the backup itself", "restore", node.path("own.tar"), node.mnt, "--force")
    assert node.path("first").read_text() == "old"

    succeeds("restore", write_backup(file, member("link"), member("lacks/its/folders")), node.mnt, "--force")
    assert [node.path(name).read_text() for name in ("link", "lacks/its/folders")] == ["new", "new"]


def test_what_the_daemon_would_refuse_is_found_first(workspace, node):
    file = workspace.base / "backup.tar"
    for db in ("a.db", "z.db"):
        sql(node, db, "CREATE TABLE t(x)")
    node.path("large").write_bytes(b"x" * (3 << 20))
    succeeds("backup", node.mnt, file)
    sql(node, "a.db", "INSERT INTO t VALUES(1)")
    with Connection(node, "z.db") as application, open(node.path("large"), "rb"):
        application.execute("SELECT * FROM t")
        refusal = fails("z.db: an application has it open", "restore", file, node.mnt, "--force").err
        assert re.findall(r"\(pid (\d+)\)", refusal) == [str(application.process.pid)], refusal
    for why, *options in (("--max-file", "--max-file", "1M"), ("--files=refuse", "--files=refuse")):
        node.stop()
        node.options = options
        node.start()
        until("the node leads", lambda: node.status()["leads"])
        fails(why, "restore", file, node.mnt, "--force")
    assert sql(node, "a.db", "SELECT x FROM t") == "1"


def test_backup_that_does_not_fit_changes_nothing(workspace, node):
    node.path("z").write_bytes(b"z" * (50 << 20))
    node.path("a").write_text("first")
    succeeds("backup", node.mnt, workspace.base / "backup.tar.lz4")
    small = Node(workspace, "small", options=["--log-size", "4M"])
    assert run(["mount", "-t", "tmpfs", "-o", "size=48M,mode=700", "small", small.data]).code == 0
    small.start()
    until("the node leads", lambda: small.status()["leads"])
    fails("MiB free", "restore", workspace.base / "backup.tar.lz4", small.mnt)
    assert not os.listdir(small.mnt)


def stop_when(process, check):
    """Stops it in the midst of its work. False: it was past that."""
    until("it has begun", lambda: process.poll() is not None or check(), 60, pause=0)
    process.send_signal(signal.SIGSTOP)
    until("it rests", lambda: process.poll() is not None or ") T " in Path(f"/proc/{process.pid}/stat").read_text())
    return process.poll() is None and check()


def stopped_restore(workspace, archive):
    """A restore that has made its private directory, and moved nothing out of it; and its target."""
    for attempt in range(20):
        out = workspace.base / f"out{attempt}"
        process = subprocess.Popen([PROGRAM, "restore", archive, out])
        workspace.children.append(process)
        if stop_when(process, lambda out=out: (out / ".dqlitefs-restore/tree/.dqlitefs").exists()):
            return process, out
        process.kill()
    raise AssertionError("no restore was stopped in time")


def test_restore_after_a_killed_one_succeeds(workspace, node):
    """Its cleanup is killed too, as by a service manager or a power cut."""
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    archive = archive_of(workspace, node)
    process, out = stopped_restore(workspace, archive)
    for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
        os.kill(int(child), signal.SIGKILL)
    process.kill()
    process.wait(60)
    result = dqlitefs("restore", archive, out)
    assert result.code == 0 and "interrupted restore" in result.err, result
    assert os.listdir(out) == ["a.db"] and sql_file(out / "a.db", "SELECT sum(x) FROM t") == "3"
    (out / ".dqlitefs-restore").mkdir()  # killed while it moved the files out
    fails("unfinished result of a restore", "restore", archive, out)
    assert (out / "a.db").exists()


def test_killed_restore_keeps_what_others_have_put_into_its_directory(workspace, node):
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    process, out = stopped_restore(workspace, archive_of(workspace, node))
    (out / "notes").write_text("the operator's")
    process.kill()
    until("its work is removed", lambda: not (out / ".dqlitefs-restore").exists())
    assert os.listdir(out) == ["notes"]


@pytest.mark.parametrize("end", [signal.SIGCONT, signal.SIGKILL], ids=["finished", "killed"])
def test_swapped_directory_leads_no_restore_elsewhere(workspace, node, end):
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    process, out = stopped_restore(workspace, archive_of(workspace, node))
    elsewhere, moved = workspace.base / "elsewhere", workspace.base / "moved"
    (elsewhere / ".dqlitefs").mkdir(parents=True)
    (elsewhere / "precious").write_text("of root")
    before = describe(elsewhere)
    out.rename(moved)
    out.symlink_to(elsewhere)
    process.send_signal(end)
    assert process.wait(60) == (0 if end == signal.SIGCONT else -end)
    until("it is complete, or gone", lambda: os.listdir(moved) == (["a.db"] if end == signal.SIGCONT else []))
    assert describe(elsewhere) == before


def test_sqlite_checks_a_copy_through_the_descriptor_of_its_directory(workspace, node):
    """No call names the directory, in whose place its owner could have put a link by then."""
    file, out, trace = (workspace.base / name for name in ("backup.tar", "out", "trace"))
    node.path("tenant").mkdir()
    sql(node, "tenant/a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
    succeeds("backup", node.mnt, file)
    for words in (("export", node.mnt, out), ("import", out, node.mnt), ("restore", file, node.mnt)):
        if words[0] != "export":
            node.path("tenant/a.db").unlink()
        result = run(["strace", "-f", "-o", trace, "-e", "trace=%file", PROGRAM, *words], 60)
        assert result.code == 0 and "a.db-wal" in trace.read_text(), result
        assert "/tenant/" not in trace.read_text()


def test_time_after_the_last_commit_of_a_running_archiver_is_restored(workspace, node):
    base = workspace.base
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    archiver = Archiver(workspace, node, base / "archive", "--interval", "1500ms", "--base-every", "2h", "--keep", "1w")
    archiver.wait_base()
    succeeds("restore", archiver.folder, base / "one", "--to", now())
    sql(node, "a.db", "INSERT INTO t VALUES(2)")
    archiver.wait_has(node.status()["commit_index"])
    succeeds("restore", archiver.folder, base / "two", "--to", f"@{time.time():.3f}")
    assert [sql_file(base / name / "a.db", "SELECT max(x) FROM t") for name in ("one", "two")] == ["1", "2"]
    fails("archive ends at", "restore", archiver.folder, base / "future", "--to", f"@{time.time() + 3600:.0f}")
    assert archiver.end() == 0
    time.sleep(0.01)
    fails("archive ends at", "restore", archiver.folder, base / "late", "--to", now())


def test_time_when_no_archiver_ran_is_refused_if_there_were_commits(workspace, node):
    archive, out = workspace.base / "archive", workspace.base / "out"
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    archive_of(workspace, node)

    def gap(statement):
        """A time within a gap that is longer than the archiver's own pauses."""
        sql(node, "a.db", statement)
        time.sleep(2.1)
        within = now()
        archiver = Archiver(workspace, node, archive)
        archiver.wait_covers(time.time())
        sql(node, "a.db", "INSERT INTO t VALUES(0)")
        assert archiver.end() == 0
        return within

    quiet, busy = gap("SELECT 1"), gap("INSERT INTO t VALUES(4)")
    words = fails("does not cover that time", "restore", archive, out, "--to", busy).err.split()
    assert not out.exists() and "another server" in " ".join(words)
    spans, parse = dqlitefs("restore", archive, "--spans"), datetime.fromisoformat
    holes = re.findall(r"has a hole: nothing was archived from (\S+) to (\S+),", spans.err)
    counts = [sum(parse(start) < parse(moment) < parse(end) for start, end in holes) for moment in (quiet, busy)]
    assert (spans.code, counts) == (0, [0, 1]), spans
    indexes = [words[i + 1] for i, word in enumerate(words) if word == "--to"]
    for i, (to, wanted) in enumerate(zip([quiet, *indexes], ["3", "3", "7"], strict=True)):
        succeeds("restore", archive, workspace.base / str(i), "--to", to)
        assert sql_file(workspace.base / str(i) / "a.db", "SELECT sum(x) FROM t") == wanted


def test_time_when_the_archivers_node_was_cut_off_is_refused(workspace):
    network = Network(workspace, 3)
    cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader, beside = cluster.wait_follows(), cluster.followers()[0]
    sql(leader, "a.db", "CREATE TABLE t(x)")
    cluster.wait_shown("a.db")
    archiver = Archiver(workspace, beside, workspace.base / "archive")
    archiver.wait_base()
    network.cut(cluster.nodes.index(beside))
    until("it knows no leader", lambda: beside.status()["leader"] is None, 60)
    sql(leader, "a.db", "INSERT INTO t VALUES(1)")
    index = leader.status()["commit_index"]
    time.sleep(2.1)  # longer than the archiver's own pauses
    within = now()
    network.heal(cluster.nodes.index(beside))
    archiver.wait_has(index)
    assert archiver.end() == 0
    fails("does not cover that time", "restore", archiver.folder, workspace.base / "out", "--to", within)


def test_time_when_the_archivers_node_knew_its_leader_but_lagged_is_refused(workspace, tmp_path_factory):
    hold = workspace.base / "hold"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_log')}", f"HOLD={hold}"]
    cluster = Cluster(workspace, 3, ["--io-uring=off"], prefixes=[(), (), prefix]).start()
    leader, _, beside = cluster.nodes
    cluster.have_lead(leader)
    sql(leader, "a.db", "CREATE TABLE t(x)")
    cluster.wait_shown("a.db")
    archiver = Archiver(workspace, beside, workspace.base / "archive")
    archiver.wait_base()
    hold.touch()
    try:
        sql(leader, "a.db", "INSERT INTO t VALUES(1)", busy_ms=30000)
        index = leader.status()["commit_index"]
        time.sleep(5.1)  # the archiver's last proof counts for 3 s, and a gap begins at 2 s
        within = now()
        time.sleep(0.2)
    finally:
        hold.unlink()
    archiver.wait_has(index)
    assert archiver.end() == 0
    fails("does not cover that time", "restore", archiver.folder, workspace.base / "out", "--to", within)
