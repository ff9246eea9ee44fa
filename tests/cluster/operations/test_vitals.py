"""A node that fails its applications is not ready, whatever Raft thinks of it."""

import json
import subprocess

import pytest

from conditions import provokes, seen_everywhere
from harness import PROGRAM, PYTHON, Cluster, Connection, LossyDisk, Node, SqlError, drop_cache, run, sql, until
from monitoring import check, event_kinds, get, readyz, start_alone, wait
from processes import thread_stopped
from small_disks import Disk


def background(workspace, *command):
    process = subprocess.Popen([str(word) for word in command], stdout=subprocess.DEVNULL)
    workspace.children.append(process)
    return process


@provokes("request-stuck")
def test_stuck_requests_are_reported_and_waiting_ones_are_not(workspace, db):
    """Three cases at once, since each takes ten seconds."""
    deadlocked = start_alone(Node(workspace, "deadlocked"))
    hung = start_alone(Node(workspace, "hung", disk=LossyDisk(workspace, "disk")))
    pair = Cluster(workspace, 2, ["--commit-timeout", "100", "--election-timeout", "60000"]).start()
    waiting = pair.leader()
    for node in (deadlocked, hung, waiting):
        sql(node, db, "CREATE TABLE t(a)")

    [follower] = pair.followers()
    follower.pause()
    commit = background(workspace, "sqlite3", waiting.path(db), "INSERT INTO t VALUES(1)")
    until("the commit waits", lambda: (s := waiting.status())["log"]["last_index"] > s["commit_index"])
    drop_cache(hung, db)
    hung.disk.cut()
    background(workspace, "cat", hung.path(db))
    with thread_stopped(deadlocked.process.pid, "applier"):
        writer = background(workspace, "sqlite3", deadlocked.path(db), "INSERT INTO t VALUES(1)")
        until("the deadlock is reported", lambda: check(deadlocked)[0] == 10, 60, 0.5)
        assert "a request has been stuck for" in check(deadlocked)[1]
        assert readyz(deadlocked) == 503 and get(deadlocked.http, "/leader")[0] == 503
        assert deadlocked.status()["stuck_seconds"] >= 10
        seen_everywhere([deadlocked], "request-stuck", as_user=False)
        assert "\ndqlitefs_ready 0\n" in get(deadlocked.http, "/metrics")[1]
        assert wait(deadlocked, "--timeout", "0").code == 1
        assert get(deadlocked.http, "/livez") == (503, "a request is stuck\n")
    until("the hung disk is reported", lambda: readyz(hung) == 503, 60, 0.5)
    until("it is logged", lambda: "a request is stuck" in hung.log_text())
    assert json.loads(get(hung.http, "/status")[1])["disk_hung_seconds"] >= 5
    assert "\ndqlitefs_ready 0\n" in get(hung.http, "/metrics")[1]
    hung.lose_power()

    assert commit.poll() is None and "stuck" not in waiting.log_text()
    follower.resume()
    assert commit.wait(30) == 0 and writer.wait(30) == 0
    until("it is ready again", lambda: "requests-answered" in event_kinds(deadlocked))
    assert check(deadlocked) == (0, "ok: leader\n") and readyz(deadlocked) == 200


@provokes("disk-hung")
def test_status_and_metrics_answer_and_name_a_hung_disk(workspace, db):
    node = Node(workspace, "n1")
    disk = Disk(node)
    start_alone(node)
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    with Connection(node, db, timeout=60) as writer:
        writer.execute("INSERT INTO t VALUES(1)")
        assert run(["fsfreeze", "--freeze", disk.point]).code == 0
        try:
            writer.send("INSERT INTO t VALUES(2)")  # its write hangs with the lock of the database
            until("the status says so", lambda: "CRITICAL disk-hung" in node.text_status())
            seen_everywhere([node], "disk-hung", as_user=False)
            status = json.loads(get(node.http, "/status")[1])
            assert status["partial"] and status["disk_hung_seconds"] >= 5 and "databases" not in status
            assert check(node)[0] == 10 and "has not answered" in check(node)[1]
            code, metrics = get(node.http, "/metrics")
            assert code == 200 and "\ndqlitefs_ready 0\n" in metrics
            assert int(metrics.split("\ndqlitefs_disk_hung_seconds ")[1].split()[0]) >= 5
            assert readyz(node) == 503
            waited = wait(node, "--timeout", "0")
            assert waited.code == 1 and "has not answered for" in waited.err
        finally:
            assert run(["fsfreeze", "--unfreeze", disk.point]).code == 0
        writer.receive()
    until("it is ready again", lambda: check(node)[0] == 0)
    assert not node.status()["partial"] and node.database(db)


@provokes("cannot-open")
def test_node_that_cannot_open_databases_is_not_ready_until_it_can(workspace, db):
    node = start_alone(Node(workspace, "n1", prefix=["prlimit", "--nofile=400:400"]))
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    script = "import os, sys\ntry:\n  for i in range(400): os.open(f'{sys.argv[1]}/etilqs_{i}', os.O_CREAT)\n"
    script += "except OSError: print('full', flush=True); sys.stdin.read()"
    holder = subprocess.Popen([PYTHON, "-c", script, node.mnt], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    workspace.children.append(holder)
    assert holder.stdout.readline() == b"full\n"
    with pytest.raises(SqlError, match="unable to open"):
        sql(node, db, "SELECT * FROM t")
    until("it is reported", lambda: check(node)[0] == 9)
    assert node.status()["cannot_open"] == {"name": db, "error": "Too many open files"}
    assert "Too many open files" in check(node)[1] and "CRITICAL cannot-open" in node.text_status()
    assert readyz(node) == 503
    holder.stdin.close()
    until("it is ready again, although no application has tried", lambda: "opens-work" in event_kinds(node))
    assert check(node)[0] == 0 and readyz(node) == 200
    sql(node, db, "INSERT INTO t VALUES(1)")


def test_commands_in_another_container_do_not_call_the_data_directory_removed(node):
    def beside(command):
        hide = f'mount -t tmpfs none "{node.data}" && exec "$@"'
        return run(["unshare", "--mount", "sh", "-c", hide, "sh", PROGRAM, command, node.mnt])

    result = beside("transfer")
    assert result.code == 1 and "is not visible from here" in result.err and "removed" not in result.err, result
    result = beside("umount")
    assert "may still run" in result.err and "removed" not in result.err, result
    assert check(node)[0] == 0
