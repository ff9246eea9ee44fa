"""No call takes a file for missing because the cluster is away."""

import json
import os
import signal
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from freshness import fresh_nodes, reads
from harness import PROGRAM, PYTHON, Cluster, Connection, SqlError, Workspace, run, sql, until
from users import BOB, command, open_up, user

TIMEOUT = 3


@pytest.fixture(scope="module")
def shared():
    with Workspace() as workspace:
        options = [f"--commit-timeout={TIMEOUT}"]
        yield Cluster(workspace, options=options).start()


@pytest.fixture
def cluster(shared):
    shared.wait_voters()
    fresh_nodes(shared)
    return shared


@contextmanager
def alone(cluster):
    """The last node has no majority."""
    *others, node = cluster.nodes
    for other in others:
        other.pause()
    try:
        until("the node is stale", lambda: not reads(node)["fresh"])
        yield
    finally:
        for other in others:
            other.resume()


def start(node, *words):
    process = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    node.workspace.children.append(process)
    return process


def output(process):
    return process.communicate(timeout=60)[0].strip()


def await_waiters(node, processes, seconds=TIMEOUT + 0.5):
    """Returns when all have waited for that long."""

    def check():
        waiting = {read["pid"] for read in node.status()["waiting_reads"] if read["waited_ms"] >= 1000 * seconds}
        return all(process.pid in waiting or process.poll() is not None for process in processes)

    until("they wait", check)
    assert not [output(process) for process in processes if process.poll() is not None]


def test_calls_on_files_wait_and_keep_nothing_else_waiting(cluster):
    node = cluster.nodes[-1]
    node.path("dir").mkdir()
    for name in ("top", "dir/file", "dir/open"):
        node.path(name).write_text(name)
    sql(node, "dir/data", "PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 1")
    exists = "import os, signal, sys; signal.signal(signal.SIGUSR1, lambda *_: 0); print(os.path.exists(sys.argv[1]))"
    with node.path("dir/open").open(), alone(cluster):
        askers = [start(node, PYTHON, "-Sc", exists, node.path(name)) for name in ("dir/file", "dir/none")]
        names = ["dir/open", "dir/file", *["top"] * 70]  # more than the rings begin with
        readers = [start(node, "cat", node.path(name)) for name in names]
        victim = start(node, "cat", node.path("dir/file"))
        await_waiters(node, [*askers, *readers, victim])
        assert f"process {victim.pid} (cat): its lookup has waited" in node.text_status()
        for asker in askers:
            asker.send_signal(signal.SIGUSR1)
        victim.terminate()
        assert victim.wait(30) == -signal.SIGTERM

        commands = [
            *(["ls", "-l", node.path(name)] for name in ("", "dir")),
            *(["mkdir", node.path(name)] for name in ("new", "dir/new")),
            *(["unlink", node.path(name)] for name in ("dir/open", "dir/data")),
            ["sh", "-c", f"echo >{node.path('dir/file')}"],
            [PROGRAM, "status", node.path("top")],
        ]
        refused = [start(node, *words) for words in commands]
        databases = [start(node, "sqlite3", node.path(name), "SELECT * FROM t") for name in ("dir/data", "new.db")]
        for process in refused:
            assert "Connection timed out" in output(process), process.args
        assert all("unable to open" in output(process) for process in databases)
        assert node.path("dir").is_dir() and node.path("dir/data").is_file()
        assert run(["df", node.mnt]).code == 0
        await_waiters(node, [*askers, *readers])
    assert [output(process) for process in askers + readers] == ["True", "False", *names]
    assert not node.status()["waiting_reads"]


def test_wait_for_the_new_name_of_an_open_file_locks_no_directory(cluster):
    """The kernel has the file, but not by that name."""
    other, _, node = cluster.nodes
    node.path("logs").mkdir()
    node.path("logs/log").write_text("text")
    with node.path("logs/log").open():
        other.path("logs/log").rename(other.path("logs/log.1"))
        assert os.listdir(node.path("logs")) == ["log.1"]
        with alone(cluster):
            reader = start(node, "cat", node.path("logs/log.1"))
            await_waiters(node, [reader])
            assert "Connection timed out" in output(start(node, "mkdir", node.path("logs/new")))
    assert output(reader) == "text"


def test_lookup_gives_way_to_the_expiry_of_a_removed_database(workspace):
    """Both need the directory's lock. The lookup waits for a fresh node, and that needs the expiry.
    A directory's lookup must not fail, because the kernel would detach the mounts beneath it."""
    cluster = Cluster(workspace).start()
    cluster.wait_voters()
    other, _, node = cluster.nodes
    cluster.have_lead(other)
    sql(other, "old.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    held = Connection(node, "old.db")
    assert held.value("SELECT count(*) FROM t") == 0
    nested = node.path("dir/nested")
    nested.mkdir(parents=True)
    assert run(["mount", "-t", "tmpfs", "nested", nested]).code == 0
    (nested / "inside").touch()
    other.path("uncaches").touch()
    node.pause()
    try:
        other.path("old.db").unlink()
        sql(other, "new.db", "CREATE TABLE t(x)")
        calls = ["ls", nested], ["stat", "-c", "%F", node.path("new.db")], ["touch", node.path("new")]
        programs = [start(node, *words) for words in calls]
        states = [Path(f"/proc/{program.pid}/stat") for program in programs]
        until("they wait", lambda: all(state.read_text().split()[2] in "SD" for state in states))
    finally:
        node.resume()
    assert [output(program) for program in programs] == ["inside", "regular file", ""]
    assert run(["umount", nested]).code == 0
    held.close()


def test_program_that_starts_late_in_an_outage_gets_the_whole_timeout(cluster):
    node = cluster.nodes[-1]
    sql(node, "late.db", "CREATE TABLE t AS SELECT 1")
    with alone(cluster):
        assert run(["ls", node.mnt]).code != 0
        began = time.monotonic()
        with pytest.raises(SqlError, match="unable to open"):
            sql(node, "late.db", "SELECT * FROM t")
        assert time.monotonic() - began >= TIMEOUT - 0.1
        assert "rescue copy" in run([PROGRAM, "backup", node.mnt, node.dir / "rescue.tar"]).err


def test_own_command_passes_known_directories_at_once(cluster):
    """The binds of `setup` are made and removed by such paths, also without a majority."""
    node = cluster.nodes[-1]
    node.path("way/down").mkdir(parents=True)
    with alone(cluster):
        began = time.monotonic()
        assert json.loads(run([PROGRAM, "status", "--json", f"{node.mnt}/way/down/../.."]).out)["node"]
        assert time.monotonic() - began < 2 * TIMEOUT  # each step of the path would take TIMEOUT


def test_user_sees_only_their_own_waiting_processes(cluster):
    node = cluster.nodes[-1]
    open_up(node.workspace)
    with alone(cluster):
        waiters = [start(node, *who, "cat", node.path("never")) for who in (user(BOB), [])]
        await_waiters(node, waiters)
        status = json.loads(run(command(node, user(BOB), "status", "--json")).out)
        assert [read["pid"] for read in status["waiting_reads"]] == [waiters[0].pid]
    assert all("No such file" in output(waiter) for waiter in waiters)


def test_stopping_ends_the_waits(cluster):
    """This is the last test of the cluster, which loses a node."""
    node = cluster.nodes[-1]
    with alone(cluster):
        waiter = start(node, "cat", node.path("never"))
        await_waiters(node, [waiter])
        assert f"cat (pid {waiter.pid}), which waits" in run([PROGRAM, "umount", node.mnt]).err
        node.process.terminate()
        assert "not connected" in output(waiter)


def test_status_of_a_bound_directory_does_not_wait(workspace, tmp_path):
    """`setup` binds the directories of an application that has several."""
    cluster = Cluster(workspace, options=["--commit-timeout=3600"]).start()
    directory = cluster.nodes[-1].path("dir/below")
    directory.mkdir(parents=True)
    script = 'mount --bind "$1" "$2" && echo && read -r _ && exec "$0" status "$2" --json'
    words = ["unshare", "--mount", "sh", "-c", script, PROGRAM, directory, tmp_path]
    process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    workspace.children.append(process)
    assert process.stdout.readline() == "\n"
    with alone(cluster):
        printed = process.communicate("\n", timeout=30)[0]
    assert json.loads(printed)["reads"]["fresh"] is False
