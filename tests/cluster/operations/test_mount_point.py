"""The mount point itself: the bare directory while nothing is mounted, and who is still at a former mount."""

import fcntl
import os
import shlex
import signal
import subprocess
from pathlib import Path

import pytest

from harness import (
    PROGRAM,
    PYTHON,
    WORKERS,
    Cluster,
    Connection,
    Node,
    is_mounted,
    mounts_under,
    run,
    sql,
    sql_file,
    until,
)
from preloads import preloaded

PROTECTED = "protected from now on"


def can_protect(folder):
    probe = folder / "probe"
    probe.mkdir()
    able = run(["chattr", "+i", probe]).code == 0
    run(["chattr", "-i", probe])
    probe.rmdir()
    return able


@pytest.fixture
def place(workspace):
    """A node's directory, in a file system where directories can be made immutable."""
    if not can_protect(workspace.base):
        pytest.skip(f"the file system of {workspace.base} has no immutable directories")
    yield workspace.base
    for point in workspace.base.glob("**/mnt"):
        while is_mounted(point):
            run(["umount", "-l", point])
        run(["chattr", "-i", point])


def mount(place, *options):
    (place / "mnt").mkdir(exist_ok=True)
    result = run([PROGRAM, "mount", place / "mnt", "--data", place / "data", *options])
    assert result.code == 0, result
    return result.err.removeprefix("dqlitefs: started a new, empty cluster\n")


def umount(place, *options):
    result = run([PROGRAM, "umount", place / "mnt", *options])
    assert result.code == 0, result


def is_immutable(point):
    return "i" in run(["lsattr", "-d", point]).out.split()[0]


def test_empty_mount_point_is_protected_until_that_is_undone(place):
    mnt = place / "mnt"
    assert mount(place) == ""
    assert sql_file(mnt / "a.db", "CREATE TABLE t(x); SELECT count(*) FROM t;", busy_ms=5000) == "0"
    umount(place)
    with pytest.raises(PermissionError):
        (mnt / "a.db").touch()
    assert mount(place) == ""
    assert sql_file(mnt / "a.db", "SELECT count(*) FROM t", busy_ms=5000) == "0"
    umount(place, "--unprotect")
    (mnt / "own").touch()
    (mnt / "own").unlink()
    mnt.rmdir()


def test_protection_is_undone_with_nothing_mounted(place):
    mount(place, "--protect")
    umount(place)
    umount(place, "--unprotect")
    assert not is_immutable(place / "mnt")
    umount(place, "--unprotect")  # and there is none any more


def test_what_somebody_else_protected_stays(place):
    (place / "mnt").mkdir()
    assert run(["chattr", "+i", place / "mnt"]).code == 0
    assert mount(place, "--protect") == ""
    umount(place, "--unprotect")
    assert is_immutable(place / "mnt")


def test_person_at_a_terminal_learns_once_how_to_undo_the_protection(place):
    (place / "mnt").mkdir()
    words = shlex.join(map(str, [PROGRAM, "mount", place / "mnt", "--data", place / "data"]))
    for is_first in True, False:
        result = run(["script", "--quiet", "--return", "--command", words, "/dev/null"])
        assert result.code == 0 and ("umount --unprotect" in result.out) == is_first, result
        umount(place)


def test_mount_point_is_left_as_it_is(place):
    assert mount(place, "--no-protect") == ""
    umount(place)
    assert not is_immutable(place / "mnt")


def test_dead_mount_over_a_protected_directory_is_replaced(workspace, place, db):
    node = Node(workspace, "n1", options=["--protect"]).start()
    sql(node, db, "CREATE TABLE t(a); INSERT INTO t VALUES(1);", busy_ms=5000)
    node.kill9()
    node.start()
    assert node.log_text().count(PROTECTED) == 1
    assert sql(node, db, "SELECT count(*) FROM t", busy_ms=5000) == "1"
    node.stop()
    assert is_immutable(node.mnt)


def test_dead_mount_is_protected_by_the_one_that_replaces_it(workspace, place):
    node = Node(workspace, "n1").start()
    node.kill9()
    node.options.append("--protect")
    node.start()
    assert PROTECTED in node.log_text()
    node.stop()
    assert is_immutable(node.mnt)


def test_file_system_without_immutable_directories_is_told_of(workspace, place):
    """A ramfs has no file attributes."""
    mnt = place / "mnt"
    mnt.mkdir()
    assert run(["mount", "-t", "ramfs", "ramfs", mnt]).code == 0
    assert "cannot be protected (its file system has no immutable" in mount(place, "--protect")
    umount(place)
    assert run(["umount", mnt]).code == 0


def test_container_without_the_capability_is_told_of(place):
    (place / "mnt").mkdir()
    command = ["setpriv", "--bounding-set=-linux_immutable", PROGRAM, "mount", place / "mnt"]
    result = run([*command, "--data", place / "data", "--protect"])
    assert result.code == 0 and "CAP_LINUX_IMMUTABLE" in result.err, result
    umount(place)
    assert not is_immutable(place / "mnt")
    assert "trusted.dqlitefs.protected" not in os.listxattr(place / "mnt")


@pytest.mark.parametrize("how", ["kill9", pytest.param("sigterm", marks=pytest.mark.soak)])
def test_programs_at_a_former_mount_are_named_until_they_end(node, db, how):
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    assert node.status()["restart"] == []
    with Connection(node, db) as connection:
        connection.execute("SELECT * FROM t")
        pid = connection.process.pid
        if how == "kill9":
            node.kill9()
        else:
            node.process.send_signal(signal.SIGTERM)
            node.wait_ended()
        node.start()
        assert [process["pid"] for process in node.status()["restart"]] == [pid]
        assert f"restart  {pid} (" in node.text_status()
        assert f"restart them: {pid} (" in node.log_text()
        with Connection(node, db, busy_ms=5000) as current:  # which is at this mount
            assert current.value("SELECT count(*) FROM t") == 1
            assert [process["pid"] for process in node.status()["restart"]] == [pid]
        # the next mount but one knows it as well
        node.stop()
        node.start()
        assert [process["pid"] for process in node.status()["restart"]] == [pid]
    until("nobody is named", lambda: node.status()["restart"] == [])
    assert "restart " not in node.text_status()
    node.stop()
    node.start()
    assert node.status()["restart"] == []


def test_directory_of_a_former_mount_is_noticed(node):
    """A program that has no file open there, but works there."""
    assert run(["mkdir", node.mnt / "work"]).code == 0
    processes = [
        subprocess.Popen(["sleep", "60"], cwd=folder) for folder in (node.mnt, node.mnt / "work")
    ]
    node.workspace.children += processes
    node.kill9()
    node.start()
    assert {process["pid"] for process in node.status()["restart"]} == {
        process.pid for process in processes
    }


def test_program_in_a_container_is_named_as_well(node, db):
    """It has a mount namespace of its own, and with that another mount of the same file system."""
    sql(node, db, "CREATE TABLE t(a);")
    script = f"exec 3<{node.path(db)}; echo ready; exec sleep 60"
    process = subprocess.Popen(
        ["unshare", "--mount", "--propagation", "private", "sh", "-c", script],
        stdout=subprocess.PIPE,
        text=True,
    )
    node.workspace.children.append(process)
    assert process.stdout.readline() == "ready\n"
    node.kill9()
    node.start()
    named = [entry["pid"] for entry in node.status()["restart"]]
    assert process.pid in named


def test_data_directory_stays_roots_whoever_owns_the_mount_point(node):
    os.chown(node.mnt, 1000, 1000)
    node.mnt.chmod(0o2770)
    sql(node, "a.db", "CREATE TABLE t(a)")

    def owned():
        inside, beneath = node.mnt.stat(), node.data.stat()
        assert (inside.st_uid, inside.st_gid, inside.st_mode & 0o7777) == (1000, 1000, 0o2770)
        assert (beneath.st_uid, beneath.st_gid, beneath.st_mode & 0o7777) == (0, 0, 0o700)
        return True

    assert owned() and (node.mnt / "a.db").stat().st_gid == 1000
    node.stop()
    node.start()
    assert owned()
    # A version before kept them there: they are taken over.
    node.stop()
    (node.data / ".dqlitefs" / "top").rmdir()
    os.chown(node.data, 1000, 1000)
    node.data.chmod(0o2770)
    node.start()
    assert owned()


def test_link_of_another_user_on_the_way_to_the_data_directory_is_refused(workspace):
    node = Node(workspace, "n1")
    link = workspace.base / "link"
    link.symlink_to(node.dir)
    os.chown(link, 1000, 1000, follow_symlinks=False)
    real, node.data = node.data, link / "data"
    node.launch()
    assert node.wait_ended() != 0 and "a link that root does not own" in node.log_text()
    os.chown(link, 0, 0, follow_symlinks=False)
    node.start()
    node.stop()
    node.data = real


@pytest.mark.parametrize("contained", ["daemon", "command"])
def test_umount_waits_for_a_daemon_of_another_pid_namespace(workspace, contained):
    prefix = {"daemon": [], "command": [], contained: ["unshare", "--pid", "--fork", "--kill-child"]}
    node = Cluster(workspace, 1, prefixes=[prefix["daemon"]]).start().wait_follows()
    result = run([*prefix["command"], PROGRAM, "umount", node.mnt], timeout=20)
    assert result.code == 0 and not is_mounted(node.mnt), result
    with open(node.data / ".dqlitefs/lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    assert node.wait_ended() == 0


def test_umount_names_the_programs_that_use_the_mount_and_no_other(node):
    sql(node, "a.db", "CREATE TABLE t(a)", busy_ms=5000)
    with Connection(node, "a.db") as user:
        user.execute("SELECT * FROM t")
        result = run([PROGRAM, "umount", str(node.mnt)])
        name = (Path("/proc") / str(user.process.pid) / "comm").read_text().strip()
        says = f"is in use: stop {name} (pid {user.process.pid}), then try again"
        assert result.code == 1 and says in result.err, result
    result = run([PROGRAM, "umount", str(node.mnt)])
    assert result.code == 0, result


@pytest.mark.parametrize("is_signalled", [False, True], ids=["unmounted", "unmounted and signalled"])
def test_later_mount_with_the_same_id_is_not_taken_for_ours(node, is_signalled):
    """On a machine where containers come and go, an ID is used again before the daemon has looked."""
    for _ in range(20):
        node.pause()
        result = run([PYTHON, WORKERS / "reuse_mount_id.py", node.mnt])
        assert result.code in (0, 3), result
        successors = mounts_under(node.mnt)
        if is_signalled:
            node.process.terminate()
        node.resume()
        assert node.wait_ended() == 0
        assert mounts_under(node.mnt) == successors
        if result.code == 0:
            return
        for _ in successors:
            assert run(["umount", node.mnt]).code == 0
        node.start()
    pytest.fail("other processes took the mount ID every time")


def test_mount_that_cancels_requests_is_dead(node, tmp_path_factory):
    sql(node, "a.db", "CREATE TABLE t AS SELECT 7 AS a", busy_ms=5000)
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'cancelled_stat')}"]
    node.kill9()
    assert sql(node.start(), "a.db", "SELECT a FROM t") == "7"
    node.kill9()
    result = run([*node.prefix, PROGRAM, "umount", node.mnt])
    assert result.code == 0 and "the daemon had died" in result.err, result
    assert not is_mounted(node.mnt)
