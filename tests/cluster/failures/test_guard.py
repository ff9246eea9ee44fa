"""A daemon that is killed while it waits for itself ends, and its place can be used again.

The daemon uses its own mount. Its thread that waits there for an answer cannot be killed, and
keeps /dev/fuse open, so without help nothing would ever end that wait: see fusefs/include/mount/guard.h.
"""

import os
import re
import signal
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from harness import (
    PROGRAM,
    PYTHON,
    WORKERS,
    Cluster,
    Connection,
    Hang,
    Node,
    Workspace,
    Writer,
    end_process,
    is_mounted,
    mounts_from,
    over_io_uring,
    run,
    sql,
    until,
)
from processes import ENDS_WITHIN, check_ended, gone, guard_of
from sampling import chance_for


@pytest.fixture(autouse=True)
def daemon_handles_sigsegv(monkeypatch):
    """AddressSanitizer would report the signal that a test sends."""
    monkeypatch.setenv("ASAN_OPTIONS", "handle_segv=0", prepend=":")


def waits_for_itself(node):
    """Is the thread that applies transactions waiting for the answer to a FUSE request?"""
    try:
        for task in Path(f"/proc/{node.process.pid}/task").iterdir():
            if (task / "comm").read_text().strip() == "applier":
                return "fuse" in (task / "stack").read_text()
    except (FileNotFoundError, ProcessLookupError):
        pass  # threads end, and so does the daemon
    return False


def hold(node):
    """From now on the daemon takes FUSE requests and does not answer them. To be killed, close
    the stdin of what this returns; to go on, write into it before."""
    holder = subprocess.Popen(
        [PYTHON, "-B", str(WORKERS / "hold.py"), str(node.process.pid)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    node.workspace.children.append(holder)
    if holder.stdout.readline() != b"armed\n":
        reason = holder.stderr.read().decode(errors="replace").strip()
        if "ptrace" in reason:
            pytest.skip(reason)
        raise AssertionError(reason)
    return holder


def make_it_wait_for_itself(cluster, db):
    """A node that has to give up a delegation, whose applier waits for the file that it opens to
    keep writers away; what holds it; and the application for whose sake it does so."""
    node, other = cluster.wait_follows(), cluster.followers()[0]
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    cluster.check_sound(db)
    application = Connection(node, db)
    assert application.value("SELECT count(*) FROM t") == 1
    holder = hold(node)
    rival = Connection(other, db, busy_ms=60000)
    rival.send("BEGIN IMMEDIATE")
    until("the applier waits for itself", lambda: waits_for_itself(node))
    rival.kill9()
    return node, holder, application


@pytest.mark.parametrize("uring", [pytest.param("on", marks=pytest.mark.soak), "off"])
def test_daemon_killed_while_it_waits_for_itself_ends(workspace, db, uring):
    if uring == "on" and not over_io_uring():
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    cluster = Cluster(workspace, 3, options=[f"--fuse-uring={uring}"]).start()
    node, holder, application = make_it_wait_for_itself(cluster, db)
    guard = guard_of(node)
    assert guard
    holder.stdin.close()
    check_ended(node)
    until("the guard is gone", lambda: gone(guard), ENDS_WITHIN)
    application.kill9()
    node.start()
    cluster.check_sound(db)


@pytest.mark.soak(unless=["SIGSEGV"])
@pytest.mark.parametrize(
    "number",
    {number.name: number for number in (signal.SIGABRT, signal.SIGSEGV, signal.SIGQUIT)}.values(),
    ids=list({number.name: number for number in (signal.SIGABRT, signal.SIGSEGV, signal.SIGQUIT)}),
)
def test_daemon_that_crashes_while_it_waits_for_itself_ends(shared_cluster, db, number):
    """The kernel dumps no core before all threads have stopped."""
    node, holder, application = make_it_wait_for_itself(shared_cluster, db)
    # of those that are held nobody could handle a signal: let them run into it
    node.crash(number)
    end_process(holder)
    check_ended(node)
    assert node.process.returncode == -number
    last = node.log_text()[-5000:]
    assert f"signal={number:02d}" in last and "dqlitefs(+0x" in last, "the log says where it was"
    application.kill9()
    node.start()
    shared_cluster.check_sound(db)


def test_daemon_that_is_told_to_end_while_it_waits_for_itself_ends(shared_cluster, db):
    """Nothing answers its request: the connection is aborted after a while."""
    node, holder, application = make_it_wait_for_itself(shared_cluster, db)
    before = len(node.log_text())
    node.process.terminate()
    until(
        "the connection is aborted",
        lambda: "connection is aborted" in node.log_text()[before:],
        60,
    )
    until("it waits no more", lambda: not waits_for_itself(node))
    holder.communicate(b"let go")
    check_ended(node)
    assert node.process.returncode == 0
    application.kill9()
    node.start()
    shared_cluster.check_sound(db)


@pytest.mark.limit(300)
def test_follower_killed_in_a_storm_ends_every_time(shared_cluster, db, soak):
    chance = chance_for(soak)
    leader, follower = shared_cluster.wait_follows(), shared_cluster.followers()[0]
    writers = [Writer([leader], f"{i}{db}", "--busy-ms", 2000, "--pause-ms", 0 if soak else 10) for i in range(2)]
    for writer in writers:
        writer.wait_acks(5)
    for _ in range(200 if soak else 2):
        readers = []
        for i in range(2):
            path = follower.path(f"{i}{db}")
            script = (
                "import sqlite3,sys\n"
                "while True:\n"
                "    try:\n"
                "        db = sqlite3.connect(sys.argv[1], timeout=5)\n"
                "        for _ in range(20): db.execute('SELECT sum(seq) FROM rows').fetchall()\n"
                "        db.close()\n"
                "    except sqlite3.Error: pass\n"
            )
            readers.append(
                subprocess.Popen([PYTHON, "-B", "-c", script, str(path)], stderr=subprocess.DEVNULL)
            )
            follower.workspace.children.append(readers[-1])
        time.sleep(chance.uniform(0.05, 0.5))
        follower.process.kill()
        check_ended(follower)
        for reader in readers:
            end_process(reader)
        follower.start()
    for writer in writers:
        writer.stop()
    for i, writer in enumerate(writers):
        assert shared_cluster.check_rows(f"{i}{db}", [writer]) > 0


def test_guard_goes_with_an_orderly_umount(node):
    guard = guard_of(node)
    assert guard

    def holds_all():
        held = [os.readlink(f"/proc/{guard}/fd/{fd}") for fd in os.listdir(f"/proc/{guard}/fd")]
        kinds = sorted(re.sub(r"^/\d+/|:\[\d+\]", "", name) for name in held)
        # "/": the roots of the mount, and of that of the -shm's backing files, which are nowhere
        assert kinds == ["/", "/", "/dev/fuse", "abort", "anon_inode:[pidfd]", "socket"], held
        return True

    until("the guard has received its descriptors", holds_all)
    assert str(node.data) not in Path(f"/proc/{guard}/cmdline").read_text()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        os.kill(guard, number)
    assert guard_of(node) == guard and node.running
    node.stop()
    assert not Path(f"/proc/{guard}").exists()


def test_guard_raises_the_idle_threads_of_a_killed_daemon_until_it_is_gone(node):
    """The main thread stands in for a queue's: its policy can be read until the daemon is reaped."""
    daemon = node.process.pid
    command = [PYTHON, "-B", WORKERS / "hold_thread.py", str(daemon), "rlog-loop"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"held\n"  # the daemon is not gone while that thread has a tracer
        os.kill(daemon, signal.SIGKILL)
        for _ in range(3):  # the guard can learn of the death twice
            os.sched_setscheduler(daemon, os.SCHED_IDLE, os.sched_param(0))
            until("the guard raises it", lambda: os.sched_getscheduler(daemon) == os.SCHED_OTHER, ENDS_WITHIN)
    check_ended(node)


def test_guard_that_was_killed_is_missed_but_not_needed(node, db):
    os.kill(guard_of(node), signal.SIGKILL)
    until("the log says so", lambda: "guard process died" in node.log_text())
    assert sql(node, db, "CREATE TABLE t(a); SELECT 1;") == "1"
    node.stop()


@pytest.mark.parametrize("command", ["mount", "umount"])
def test_next_command_stands_in_for_a_guard_that_was_killed_too(shared_cluster, db, command):
    node, holder, application = make_it_wait_for_itself(shared_cluster, db)
    os.kill(guard_of(node), signal.SIGKILL)
    holder.stdin.close()
    with pytest.raises(Hang):
        node.wait_ended(1)
    if command == "umount":
        result = run([PROGRAM, "umount", str(node.mnt)])
        assert result.code == 0, result
        check_ended(node)
        assert not is_mounted(node.mnt)
    else:
        killed, node.process = node.process, None
        node.start()
        killed.wait(ENDS_WITHIN)
    application.kill9()
    if command == "umount":
        node.start()
    shared_cluster.check_sound(db)


def test_mount_left_aside_by_a_daemon_killed_on_its_way_up_goes_with_the_next_start(node, db):
    sql(node, db, "CREATE TABLE t(a)")
    # as fsd_place_mount() leaves it: a second mount of the same data directory, in /run
    left = tempfile.mkdtemp(prefix="dqlitefs-", dir="/run")
    aside = Path(left[: len("/run/dqlitefs-XXXXXX")])
    os.rename(left, aside)
    result = run(["mount", "--bind", node.mnt, aside])
    assert result.code == 0, result
    try:
        node.kill9()
        node.start()
        assert not aside.exists() and mounts_from(node.workspace.base) == [str(node.mnt)]
        sql(node, db, "INSERT INTO t VALUES(1)", busy_ms=5000)
    finally:
        run(["umount", "-l", aside])
        run(["rmdir", aside])


def test_crash_that_no_test_asked_for_is_noticed():
    with pytest.raises(AssertionError, match="n1 has crashed"), Workspace() as workspace:
        node = Node(workspace, "n1").start()
        node.process.send_signal(signal.SIGSEGV)
        node.wait_ended()
        node.start()
