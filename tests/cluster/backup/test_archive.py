"""`dqlitefs archive`, and `dqlitefs restore --to`: any moment comes back as it was."""

import os
import re
import shutil
import signal
import subprocess
import time

import pytest

from archives import Archiver, files, now, restore
from harness import PROGRAM, flip, run, sql, sql_file, until


def kill_restore(workspace, archive, folder):
    """Whether that came before its end."""
    process = subprocess.Popen([PROGRAM, "restore", archive, folder])
    workspace.children.append(process)
    until("it has begun", lambda: folder.exists() and any(folder.iterdir()), 60, pause=0)
    process.send_signal(signal.SIGSTOP)
    is_unfinished = (folder / ".dqlitefs-restore").exists()  # the process lives on for a while after its work
    process.send_signal(signal.SIGKILL if is_unfinished else signal.SIGCONT)
    if process.wait(60) == -signal.SIGKILL:
        return True
    shutil.rmtree(folder)
    return False


def holds_no_data(spool):
    """Whether each archived file has been sent and emptied. The archiver renames a file first, and empties it then."""
    try:
        return all(path.suffix == ".sent" and not path.stat().st_size for path in spool.glob("*.tar.zst*"))
    except FileNotFoundError:
        return False


class Moment:
    """What there is, and when. Nothing is written meanwhile, and what comes later does so after the time taken."""

    def __init__(self, archiver, node):
        index = node.status()["commit_index"]
        archiver.wait_has(index)
        self.to = {"index": str(index), "time": now()}
        archiver.wait_covers(time.time())
        self.content = self.look(node.mnt, lambda name: sql(node, name, ".dump"))

    @staticmethod
    def look(base, dump):
        seen = {}
        for path in sorted(base.rglob("*")):
            name = str(path.relative_to(base))
            if path.is_symlink():
                seen[name] = path.readlink()
            elif path.is_dir():
                seen[name] = path.stat().st_mode
            elif name.endswith(".db"):
                seen[name] = dump(name)
            elif not name.endswith(("-wal", "-shm", "-journal")):
                seen[name] = (path.read_bytes(), path.stat().st_mode, path.stat().st_mtime_ns)
        return seen

    def check(self, archive, folder, by):
        result = restore(archive, folder, "--to", self.to[by])
        assert result.code == 0 and not result.err, result
        assert self.look(folder, lambda name: sql_file(folder / name, ".dump")) == self.content
        shutil.rmtree(folder)


BOTH = """
    BEGIN IMMEDIATE;
    INSERT INTO main.t SELECT max(i) + 1, randomblob(500) FROM main.t;
    INSERT INTO b.t SELECT max(i) + 1, randomblob(500) FROM b.t; COMMIT;
    """


def write_both(node, times):
    """Transactions over two databases."""
    sql(node, "a.db", f"ATTACH '{node.path('b.db')}' AS b;" + BOTH * times, busy_ms=5000)


@pytest.mark.limit(240)
def test_each_moment_comes_back(cluster, workspace):
    leader = cluster.wait_follows()
    beside, third = cluster.followers()
    archive, out = workspace.base / "archive", workspace.base / "out"
    for db in ("a.db", "b.db"):
        sql(leader, db, "CREATE TABLE t(i, x); INSERT INTO t VALUES(0, '')")
    sql(leader, "c.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
    leader.path("folder").mkdir()
    leader.path("folder/text").write_text("one")
    archiver = Archiver(workspace, beside, archive)
    archiver.wait_base()
    moments = [None]

    def write(node):
        write_both(node, 3)
        sql(node, "c.db", f"INSERT INTO t VALUES({len(moments)})", busy_ms=5000)
        moments.append(Moment(archiver, node))

    write(leader)
    # a transaction in parts, a file that is replaced, names that go and come
    sql(leader, "c.db", "INSERT INTO t VALUES(randomblob(1200000))")
    leader.path("new").write_text("two")
    leader.path("new").rename(leader.path("folder/text"))
    leader.path("folder").rename(leader.path("other"))
    leader.path("link").symlink_to("other/text")
    write(leader)
    leader.kill9()
    leader = cluster.wait_leader()
    leader.path("link").unlink()
    write(leader)
    assert archiver.end(signal.SIGKILL)
    write_from = files(archive, "log")[-1][1]
    write_both(leader, 1)
    archiver = Archiver(workspace, third, archive)  # another node goes on
    write(leader)
    assert archiver.end() == 0
    parts = files(archive, "log")
    assert len(files(archive, "base")) == 1 and any(first == write_from + 1 for first, _, _ in parts)
    assert all(left[1] + 1 == right[0] for left, right in zip(parts, parts[1:]))

    for i, moment in enumerate(moments[1:]):
        moment.check(archive, out, ("time", "index")[i % 2])
    # in the middle of what was written: transactions over both are whole
    first, last = (int(moment.to["index"]) for moment in moments[1:3])
    for index in (first + 1, (first + last) // 2):
        assert restore(archive, out, "--to", str(index)).code == 0
        counts = {sql_file(out / db, "SELECT count(*) FROM t; PRAGMA integrity_check") for db in ("a.db", "b.db")}
        assert len(counts) == 1 and counts.pop().endswith("ok")
        shutil.rmtree(out)


def test_what_is_damaged_or_missing_is_named(node, workspace):
    archive, out = workspace.base / "archive", workspace.base / "out"
    sql(node, "a.db", "CREATE TABLE t(x)")
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    moments = []
    for i in range(3):
        sql(node, "a.db", f"INSERT INTO t VALUES({i}), (randomblob(5000))")
        moments.append(Moment(archiver, node))
    other = run([PROGRAM, "archive", node.mnt, archive])
    assert other.code == 1 and "another 'dqlitefs archive' writes" in other.err, other
    inside = run([PROGRAM, "archive", node.mnt, node.data / "archive"], 60)
    assert inside.code == 1 and "data directory" in inside.err and not (node.data / "archive").exists(), inside
    assert archiver.end() == 0
    assert restore(archive, out).code == 0
    full = restore(archive, out)
    assert full.code == 1 and "not an empty directory" in full.err, full
    shutil.rmtree(out)
    typo = restore(workspace.base / "typo", out)
    assert typo.code == 1 and f"cannot read {workspace.base / 'typo'}" in typo.err, typo
    for to in ("today", "2026-02-30", "-5"):
        refused = restore(archive, out, "--to", to)
        assert refused.code == 2 and "give a time" in refused.err and not out.exists(), refused
    for to, why in (("1", "begins later"), ("99999", "ends at"), ("2999-01-01", "ends at")):
        refused = restore(archive, out, "--to", to)
        assert refused.code and why in refused.err and not out.exists(), refused

    second = next(path for _, last, path in files(archive, "log") if last >= int(moments[1].to["index"]))
    content = second.read_bytes()
    flip(second, len(content) // 2)
    damaged = restore(archive, out)
    assert damaged.code == 1 and second.name in damaged.err and not out.exists(), damaged
    second.unlink()
    missing = restore(archive, out, "--to", moments[2].to["time"])
    assert missing.code == 1 and "lacks the log's entries" in missing.err and not out.exists(), missing
    moments[0].check(archive, out, "index")
    second.write_bytes(content)
    moments[2].check(archive, out, "index")
    flip(files(archive, "base")[0][2], 300)
    damaged = restore(archive, out)
    assert damaged.code == 1 and files(archive, "base")[0][2].name in damaged.err and not list(out.iterdir()), damaged


def test_what_the_log_has_let_go_of(workspace, node):
    """The archive was away for too long: it says so, and begins anew."""
    archive, out = workspace.base / "archive", workspace.base / "out"
    node.stop()
    node.options += ["--log-size", "4M", "--xattrs"]
    node.start()
    sql(node, "a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x)")
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    sql(node, "a.db", "INSERT INTO t VALUES(1)")
    before = Moment(archiver, node)
    assert archiver.end() == 0
    node.stop()  # else the log is kept for who might have needed the base
    node.start()

    def has_let_go():
        sql(node, "a.db", "UPDATE t SET x = randomblob(1000000)")
        return node.status()["log"]["first_index"] > int(before.to["index"]) + 1

    until("the log is cut", has_let_go, 60)
    between = node.status()["commit_index"]
    sql(node, "a.db", "INSERT INTO t VALUES(2)")
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base(2)
    assert "was compacted before it was archived" in archiver.log.read_text()
    sql(node, "a.db", "INSERT INTO t VALUES(3)")
    node.path("folder").mkdir()
    for name in ("a.db", "folder"):
        os.setxattr(node.path(name), "user.color", name.encode())
    after = Moment(archiver, node)
    assert archiver.end() == 0
    refused = restore(archive, out, "--to", str(between))
    assert refused.code == 1 and "lacks the log's entries" in refused.err, refused
    before.check(archive, out, "index")
    after.check(archive, out, "index")
    assert restore(archive, out).code == 0
    assert [os.getxattr(out / name, "user.color") for name in ("a.db", "folder")] == [b"a.db", b"folder"]


def test_base_of_a_node_that_was_just_started_is_of_its_moment(node, workspace):
    """Nothing has been written since: it is no older for that."""
    archive, out = workspace.base / "archive", workspace.base / "out"
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1);")
    early = node.status()["commit_index"]
    sql(node, "a.db", "UPDATE t SET x = 2")
    node.stop()
    node.start()
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    assert archiver.end() == 0
    refused = restore(archive, out, "--to", str(early))
    assert refused.code == 1 and not out.exists(), refused
    assert restore(archive, out).code == 0
    assert sql_file(out / "a.db", "SELECT x FROM t") == "2"


def test_cluster_that_was_brought_back_is_noticed(node, workspace):
    """From a copy of its machine, say. What it writes then has the numbers of what is archived."""
    archive, copy = workspace.base / "archive", workspace.base / "copy"
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.stop()
    shutil.copytree(node.data, copy)
    node.start()
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    sql(node, "a.db", "INSERT INTO t VALUES(1)")
    moment = Moment(archiver, node)
    node.stop()
    shutil.rmtree(node.data)
    copy.rename(node.data)
    node.start()
    sql(node, "a.db", "INSERT INTO t VALUES(2); INSERT INTO t VALUES(3)")
    assert archiver.process.wait(60) == 1
    assert "restored to an earlier state" in archiver.log.read_text()
    moment.check(archive, workspace.base / "out", "index")
    archiver = Archiver(workspace, node, archive)
    assert archiver.process.wait(60) == 1


def test_command_takes_files_elsewhere(node, workspace):
    spool, store, out = (workspace.base / name for name in ("spool", "store", "out"))
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    archiver = Archiver(workspace, node, spool, "--command", f'cp "$1" {store}/')
    until("it has failed", lambda: "failed for a file" in archiver.log.read_text(), 60)
    store.mkdir()
    sql(node, "a.db", "INSERT INTO t VALUES(2)")
    until("all is taken", lambda: files(store, "log") and holds_no_data(spool), 60)
    assert archiver.end(signal.SIGKILL)
    archiver = Archiver(workspace, node, spool, "--command", f'cp "$1" {store}/')
    sql(node, "a.db", "INSERT INTO t VALUES(3)")
    until("it goes on", lambda: len(files(store, "log")) > 1, 60)
    assert archiver.end() == 0 and len(files(store, "base")) == 1
    until("one is killed", lambda: kill_restore(workspace, store, out), 60)
    until("nothing of it stays", lambda: not any(out.iterdir()), 60)
    assert restore(store, out).code == 0
    assert sql_file(out / "a.db", "SELECT group_concat(x) FROM t") == "1,2,3"
    first = files(store, "base")[0][1]
    refused = restore(store, node.mnt, "--to", str(first))
    assert refused.code == 1 and "the mount has a.db already" in refused.err, refused
    result = restore(store, node.mnt, "--to", str(first), "--force")
    assert result.code == 0 and f"log index {first}" in result.out, result
    assert sql(node, "a.db", "SELECT group_concat(x) FROM t") == "1"
    temp = workspace.base / "temp"
    temp.mkdir()
    command = [PROGRAM, "restore", store, node.mnt, "--force"]
    killed = subprocess.Popen(command, env=dict(os.environ, TMPDIR=str(temp)))
    workspace.children.append(killed)
    until("it has begun", lambda: killed.poll() is not None or any(temp.glob("*/*")), 60)
    killed.kill()
    killed.wait(60)
    until("no copy of the databases stays", lambda: not any(temp.iterdir()), 60)
    nothing = restore(spool, workspace.base / "none")
    assert nothing.code == 1 and "no base backup in the archive" in nothing.err, nothing


def test_moment_inside_the_rename_of_a_local_file_shows_no_staging_file(node, workspace):
    archive, out = workspace.base / "archive", workspace.base / "out"
    node.path("visible").write_text("one")
    node.path("visible").rename(node.path(".~visible"))  # it begins like a staging file
    archiver = Archiver(workspace, node, archive)
    archiver.wait_base()
    first = node.status()["commit_index"]
    node.path("etilqs_text").write_text("two")
    node.path("etilqs_text").rename(node.path("text"))
    sql_file(workspace.base / "source.db", "CREATE TABLE t(x)")
    node.path("etilqs_a").write_bytes((workspace.base / "source.db").read_bytes())
    node.path("etilqs_a").rename(node.path("a.db"))
    last = node.status()["commit_index"]
    archiver.wait_has(last)
    assert archiver.end() == 0 and last - first >= 6
    for index in range(first + 1, last + 1):
        result = restore(archive, out, "--to", str(index))
        names = set(os.listdir(out))
        assert {".~visible"} <= names <= {".~visible", "text", "a.db"}, (index, result)
        counts = re.match(r"restored (\d+) databases? and (\d+) other", result.out).groups()
        assert tuple(map(int, counts)) == (len(names & {"a.db"}), len(names - {"a.db"})), (names, result)
        shutil.rmtree(out)
    assert len(names) == 3
