"""`dqlitefs restore` with --check, --spans, --only and --if-empty."""

import os
import shutil
import subprocess

from archives import Archiver, archive_of, files
from copies import describe, dqlitefs, fails, succeeds
from harness import LEADER_ONLY, PROGRAM, Cluster, Node, flip, run, sql, sql_file, until

MARKER = "dqlitefs-restore.unfinished"


def test_check_of_a_backup_finds_changed_bytes_and_a_corrupt_database(workspace, node):
    file, source = workspace.base / "backup.tar", workspace.base / "source"
    sql(node, "a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    node.path("text").write_text("precious")
    succeeds("backup", node.mnt, file)
    assert succeeds("restore", file, "--check").out.startswith("checked 1 database and 1 other file, as of 2")
    content = file.read_bytes()
    other_time = content.replace(b'"taken": "2', b'"taken": "1')
    for damaged in (content.replace(b"precious", b"previous"), other_time, content[: len(content) // 2]):
        file.write_bytes(damaged)
        fails("backup", "restore", file, "--check")

    source.mkdir()
    sql_file(source / "b.db", "CREATE TABLE t(a); CREATE INDEX i ON t(a); INSERT INTO t VALUES(1),(2),(3)")
    with open(source / "b.db", "r+b") as database:
        database.seek(2 * 4096 + 3)
        database.write(b"\0\1")  # the index has one row
    fails("SQLite reports a problem", "import", source, node.mnt)
    succeeds("backup", node.mnt, file)
    fails("SQLite reports a problem in b.db", "restore", file, "--check")
    fails("SQLite reports a problem in b.db", "restore", archive_of(workspace, node), "--check")


def test_check_and_spans_notice_each_file_of_an_archive(workspace, node):
    archive, aside, out = (workspace.base / name for name in ("archive", "aside", "out"))
    sql(node, "a.db", "CREATE TABLE t(x)")
    for value in range(3):
        archiver = Archiver(workspace, node, archive, "--base-every", "1h" if value == 1 else "1ms")
        archiver.wait_base()
        sql(node, "a.db", f"INSERT INTO t VALUES({value})")
        index = node.status()["commit_index"]
        archiver.wait_has(index)
        if value != 1:  # the end of the archiver cancels a base that is under way
            until("a base has the row", lambda: files(archive, "base")[-1][1] >= index)
        assert archiver.end() == 0
    bases, logs = files(archive, "base"), files(archive, "log")
    remote = ["--list", f"ls {archive}", "--fetch", f'cp {archive}/"$1" "$2"']

    def spans(*source):
        result = dqlitefs("restore", *source, "--spans")
        assert result.code == 0, result  # a stalled archiver leaves a hole, which is a warning
        return [line.split()[1:] for line in result.out.splitlines()[1:]]

    assert len(succeeds("restore", *remote, "--check").out.splitlines()) == len(bases) > 1
    [(start, end, first, last)] = spans(archive)
    assert spans(*remote) == spans(archive) and (int(first), int(last)) == (bases[0][1], logs[-1][1])
    for moment, rows in ((start, "0"), (end, "3")):
        succeeds("restore", archive, out, "--to", moment)
        assert sql_file(out / "a.db", "SELECT count(*) FROM t") == rows
        shutil.rmtree(out)

    for path in (bases[0][2], logs[0][2], logs[-1][2]):
        shutil.copy(path, aside)
        for at in range(8):  # a single compressed byte may not matter
            flip(path, path.stat().st_size // 2 + at)
        fails(path.name, "restore", archive, "--check")
        if path != bases[0][2]:
            path.unlink()
            fails("lacks the log's entries", "restore", archive, "--check")
            assert [(span[0], span[3]) for span in spans(archive)] != [(start, last)]
        aside.rename(path)


def test_only_restores_one_database(workspace, node):
    file, out = workspace.base / "backup.tar", workspace.base / "out"
    node.path("sub").mkdir()
    names = ["a.db", "sub/a.db", "sub/a.db2"]
    for name in names:
        sql(node, name, "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    succeeds("backup", node.mnt, file)
    archive = archive_of(workspace, node)
    for source in (file, archive):
        for name in names:
            sql(node, name, "INSERT INTO t VALUES(9)")
        for missing in ("b.db", "sub"):
            fails("has no database", "restore", source, node.mnt, "--only", missing, "--force")
        fails("without --only into a new directory", "restore", source, node.mnt, "--only", "sub")
        result = succeeds("restore", source, node.mnt, "--only", "./sub/a.db", "--force")
        assert result.out.startswith("restored 1 database and 0 other files")
        assert [sql(node, name, "SELECT max(x) FROM t") for name in names] == ["9", "1", "9"]
    succeeds("restore", archive, out, "--only", "sub/a.db")
    assert sorted(str(path.relative_to(out)) for path in out.rglob("*")) == ["sub", "sub/a.db"]
    assert dqlitefs("restore", archive, out, "--only", "../a.db").code == 2


def test_if_empty_restores_once_although_three_nodes_start_and_one_restore_is_killed(workspace, cluster):
    node = Node(workspace, "lost").start()
    until("it leads", lambda: node.status()["leads"])
    file, none = workspace.base / "backup.tar", workspace.base / "none"
    node.path("sub").mkdir()
    node.path("link").symlink_to("a.db")
    for name, mode in (("a.db", "wal"), ("sub/plain", "delete"), ("z.db", "wal")):
        sql(node, name, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(300000))")
    for i in range(10):
        node.path(f"sub/{i}").write_bytes(os.urandom(300_000))  # too large for a batch
    archive = archive_of(workspace, node)
    succeeds("backup", node.mnt, file)
    cluster.wait_follows()
    first, second, _ = cluster.nodes
    none.mkdir()
    alone = Node(workspace, "alone", options=["--files=local"]).start()
    until("it leads", lambda: alone.status()["leads"])
    fails("needs flock across the cluster", "restore", file, alone.mnt, "--if-empty")
    for source in (none, none / "missing"):
        fails("", "restore", source, first.mnt, "--if-empty")
        assert "restored nothing" in succeeds("restore", source, first.mnt, "--if-empty", "--if-exists").out
    fails("not a dqlitefs mount", "restore", file, none, "--if-empty")
    assert not os.listdir(first.mnt)

    def start(source, at):
        command = [PROGRAM, "restore", source, at.mnt, "--if-empty"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        workspace.children.append(process)
        return process

    kill = ["strace", "-o", workspace.base / "trace", "-e", "inject=utimensat:signal=KILL:when=6"]
    run([*kill, PROGRAM, "restore", file, first.mnt, "--if-empty"], 60)
    assert second.path("sub/0").exists() and not second.path("sub/9").exists()
    assert len(list(second.mnt.glob(f"{MARKER}*"))) == 2, "the marker and a draft"
    assert dqlitefs("restore", none, second.mnt, "--if-empty", "--if-exists").code == 1
    fails("an interrupted restore has left", "restore", archive, second.mnt, "--if-empty")
    second.path("sub/9").write_text("of an application")
    fails("sub/9: a program has written it", "restore", file, second.mnt, "--if-empty")
    second.path("sub/9").unlink()

    for source in (file, archive):  # the first continues, and the second begins
        processes = [start(source, each) for each in cluster.nodes]
        said = sorted(process.communicate(timeout=90)[0].split(",")[0].strip() for process in processes)
        assert [process.returncode for process in processes] == [0, 0, 0], source
        assert said == ["restored 3 databases and 11 other files", *["restored nothing: the cluster is not empty"] * 2]
        until("the files are the same", lambda: describe(second.mnt) == describe(node.mnt))
        sql(second, "a.db", "DELETE FROM t", busy_ms=10000)
        assert "not empty" in succeeds("restore", file, first.mnt, "--if-empty").out
        assert sql(first, "a.db", "SELECT count(*) FROM t") == "0" and MARKER not in os.listdir(first.mnt)
        subprocess.run(["sh", "-c", 'rm -rf "$1"/*', "sh", second.mnt], check=True, timeout=60)


def test_if_empty_on_a_node_that_may_not_write_waits_only_for_a_source_with_data(workspace):
    cluster = Cluster(workspace, 2, options=[LEADER_ONLY]).start()
    leader, follower = cluster.wait_leader(), cluster.followers()[0]
    empty, full, err = (workspace.base / name for name in ("empty.tar", "full.tar", "err"))
    succeeds("backup", leader.mnt, empty)
    sql(leader, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(7)", busy_ms=10000)
    succeeds("backup", leader.mnt, full)
    leader.path("a.db").unlink()
    until("the cluster is empty", lambda: not follower.status()["databases"])
    leader.path("nothing").touch()  # like the marker of a restore that fails, and that is gone at the next look
    assert "has no data" in succeeds("restore", empty, follower.mnt, "--if-empty").out
    assert "has no data" in succeeds("restore", empty, leader.mnt, "--if-empty").out
    assert os.listdir(leader.mnt) == ["nothing"]
    assert "does not exist" in succeeds("restore", f"{empty}.not", follower.mnt, "--if-empty", "--if-exists").out

    with open(err, "wb") as errors:
        waiting = subprocess.Popen([PROGRAM, "restore", full, follower.mnt, "--if-empty"], stderr=errors)
    workspace.children.append(waiting)
    until("it waits", lambda: "waiting for the same command on the leader" in err.read_text())
    assert "restored 1 database" in succeeds("restore", full, leader.mnt, "--if-empty").out
    assert waiting.wait(60) == 0 and sql(follower, "a.db", "SELECT x FROM t", busy_ms=10000) == "7"
