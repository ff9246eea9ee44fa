"""Where backup, export, archive and restore write, and where they refuse to. Devices are stand-ins in the workspace."""

import fcntl
import os
import signal
import stat
import subprocess
import tarfile
import threading
from contextlib import contextmanager

import pytest

from archives import Archiver
from copies import dqlitefs, fails, succeeds
from harness import PROGRAM, Cluster, Node, run, sql, sql_file, tree, until


@pytest.fixture
def out(workspace):
    (workspace.base / "out").mkdir()
    return workspace.base / "out"


def members(file):
    with tarfile.open(file) as tar:
        return tar.getnames()


def slow_backup(workspace, node, file):
    """Returns once it has opened its output; it would take ten seconds more for each 100 KB."""
    process = subprocess.Popen([PROGRAM, "backup", node.mnt, file, "--rate", "10KB/s"], stdout=subprocess.DEVNULL)
    workspace.children.append(process)

    def has_opened():
        opened = [f"/proc/{process.pid}/fd/{fd}" for fd in os.listdir(f"/proc/{process.pid}/fd")]
        try:
            return any(os.readlink(fd).startswith(f"{file.parent}/") for fd in opened)
        except FileNotFoundError:
            return False

    until("the backup has begun", has_opened, 60)
    return process


@contextmanager
def repeating(step):
    """Runs `step` again and again in a thread."""
    ended, errors = threading.Event(), []

    def repeat():
        try:
            while not ended.is_set():
                step()
        except OSError as error:
            errors.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
    assert not errors


def test_backup_writes_into_devices_and_pipes_and_through_links(workspace, node, out):
    sql(node, "a.db", "CREATE TABLE t(x)")
    devices = workspace.base / "devices"  # a file system of its own, since the workspace may be mounted nodev
    devices.mkdir()
    assert run(["mount", "-t", "tmpfs", "-o", "size=1M", "devices", devices]).code == 0
    null, full = devices / "null", devices / "full"
    os.mknod(null, stat.S_IFCHR | 0o600, os.makedev(1, 3))
    os.mknod(full, stat.S_IFCHR | 0o600, os.makedev(1, 7))
    succeeds("backup", node.mnt, null)
    fails(f"cannot write {full}: No space left on device", "backup", node.mnt, full)
    assert null.is_char_device() and full.is_char_device()

    os.mkfifo(out / "pipe")
    with subprocess.Popen([PROGRAM, "restore", out / "pipe", node.mnt, "--force"]) as reader:
        result = dqlitefs("backup", node.mnt, out / "pipe")
        try:
            assert result.code == 0 and reader.wait(60) == 0 and (out / "pipe").is_fifo(), result
        finally:
            reader.kill()

    (out / "latest.tar").symlink_to("dated.tar")
    for _ in ("dangling", "existing"):
        succeeds("backup", node.mnt, out / "latest.tar")
        assert (out / "latest.tar").is_symlink() and "a.db" in members(out / "dated.tar")

    (out / "stdout.tar").symlink_to("/proc/self/fd/1")
    with open(out / "redirected", "wb") as file:
        subprocess.run([PROGRAM, "backup", node.mnt, out / "stdout.tar"], stdout=file, timeout=60, check=True)
        assert os.fstat(file.fileno()).st_nlink == 1
    assert (out / "stdout.tar").is_symlink() and b"backed up" not in (out / "redirected").read_bytes()
    assert "a.db" in members(out / "redirected")

    (out / "precious").write_text("of root")
    (out / "planted").symlink_to("precious")
    os.lchown(out / "planted", 1000, 1000)
    (out / "loop").symlink_to("loop")
    before = tree(out)
    fails("symbolic link of user 1000", "backup", node.mnt, out / "planted")
    fails("Too many levels", "backup", node.mnt, out / "loop")
    fails("Is a directory", "backup", node.mnt, out)
    assert tree(out) == before


@pytest.mark.parametrize("place", ["disk", "another mount"])
def test_backups_to_one_file_neither_mix_nor_leave_parts(workspace, node, out, place, soak):
    """A mount with --files=local stands for the file systems that have no O_TMPFILE."""
    signals = [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]
    if place == "disk":
        signals.append(signal.SIGKILL)
    else:
        other = Node(workspace, "other", options=["--files=local"]).start()
        until("it leads", lambda: other.status()["role"] == "leader")
        out = other.mnt
    file = out / "app.tar"
    sql(node, "a.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(300000))")
    for number in signals if soak else signals[-2:]:
        slow = slow_backup(workspace, node, file)
        succeeds("backup", node.mnt, file)
        before = file.read_bytes()
        slow.send_signal(number)
        assert slow.wait(60) == -number
        assert os.listdir(out) == ["app.tar"] and file.read_bytes() == before
    sql(node, "a.db", "UPDATE t SET x = randomblob(20000); VACUUM")
    slow = slow_backup(workspace, node, file)
    slow.send_signal(signal.SIGSTOP)
    sql(node, "a.db", "UPDATE t SET x = randomblob(20000)", busy_ms=5000)
    succeeds("backup", node.mnt, file)
    slow.send_signal(signal.SIGCONT)
    assert slow.wait(60) == 0 and os.listdir(out) == ["app.tar"]
    succeeds("restore", file, node.mnt, "--force")


def test_directories_that_come_and_go_fail_no_copy(node, out, soak):
    """And each backup can be restored, whenever a directory appeared."""
    sql(node, "a.db", "CREATE TABLE t(x)")

    def tenant():
        node.path("tenant/sub").mkdir(parents=True)
        node.path("tenant/sub/link").symlink_to("nowhere")
        node.path("tenant/sub/link").unlink()
        node.path("tenant/sub").rmdir()
        node.path("tenant").rmdir()

    rounds = range(200 if soak else 4)
    with repeating(tenant):
        for i in rounds:
            succeeds("backup", node.mnt, out / f"{i}.tar")
            succeeds("export", node.mnt, out / str(i))
    for i in rounds:
        succeeds("restore", out / f"{i}.tar", node.mnt, "--force")


def test_backup_without_a_majority_has_what_the_node_has_and_says_so(workspace, out):
    cluster = Cluster(workspace, 2).start()
    leader = cluster.wait_follows()
    for mode in ("wal", "delete"):
        sql(leader, f"{mode}.db", f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(7)")
    succeeds("backup", leader.mnt, out / "before.tar")
    for follower in cluster.followers():
        follower.kill9()
    until("it has stepped down", lambda: leader.status()["leader"] is None, 60)
    for command, target in (("backup", "alone.tar"), ("export", "export")):
        result = dqlitefs(command, leader.mnt, out / target)
        assert result.code == 1 and "does not reach a majority" in result.err, result
    assert run(["tar", "xf", out / "alone.tar", "-C", out]).code == 0
    for folder in (out, out / "export"):
        assert [sql_file(folder / db, "SELECT x FROM t") for db in ("wal.db", "delete.db")] == ["7", "7"]
    cluster.restart_dead()
    sql(cluster.wait_leader(30), "wal.db", "INSERT INTO t VALUES(8)", busy_ms=20000)


def test_no_command_writes_into_a_data_directory_or_over_its_source(workspace, node, out):
    stopped = Node(workspace, "stopped").start()
    stopped.stop()
    node.path("sub").mkdir()
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    archiver = Archiver(workspace, node, out / "archive")
    archiver.wait_base()
    assert archiver.end() == 0
    (out / "link").symlink_to(node.data)
    (out / "link.tar").symlink_to(node.data / "a.db")

    def files():
        found = {**tree(node.data), **{f"stopped/{name}": about for name, about in tree(stopped.data).items()}}
        return {name: about for name, about in found.items() if not name.startswith(".dqlitefs")}

    before = files()
    for data in (node.data, node.data / "sub", node.data / ".dqlitefs", out / "link", stopped.data):
        fails("data directory", "export", node.mnt, data)
        fails("data directory", "backup", node.mnt, data / "a.db")
        for words in (("export", node.mnt), ("archive", node.mnt), ("restore", out / "archive"), ("tls", "init")):
            fails("data directory", *words, data / "new")
            assert not (data / "new").exists()
    fails("data directory", "backup", node.mnt, out / "link.tar")
    fails("data directory", "import", node.data, node.mnt)
    fails("data directory", "restore", out / "archive", node.mnt, "--force", env={"TMPDIR": str(node.data)})
    for command in ("export", "archive", "backup"):
        fails("in the mount", command, node.mnt, node.path("new"))
    fails("inside a dqlitefs mount", "restore", out / "archive", node.path("new"))
    assert files() == before

    # The mount and the data directory lie beneath the directory that is given.
    for name in (node.mnt.name, node.data.name):
        node.path(name).mkdir()
        node.path(f"{name}/a.db").write_text("")
    before = files()
    result = fails("over its own source", "export", node.mnt, node.dir)
    assert "into a node's data directory" in result.err and files() == before
    fails("data directory of this mount", "import", node.dir, node.mnt)
    assert os.listdir(node.path(node.data.name)) == ["a.db"]
    assert sql(node, "a.db", "SELECT x FROM t") == "1"


def test_export_replaces_no_pipe_and_does_not_run_beside_another(node, out):
    node.path("text").write_text("text")
    os.mkfifo(out / "text")
    fails("not a regular file", "export", node.mnt, out)
    assert (out / "text").is_fifo()
    (out / "text").unlink()
    held = os.open(out, os.O_RDONLY)
    fcntl.flock(held, fcntl.LOCK_EX)
    fails("another command writes", "export", node.mnt, out)
    os.close(held)
    succeeds("export", node.mnt, out)


def test_verify_finds_nothing_while_a_file_is_replaced(shared_cluster, soak):
    leader = shared_cluster.wait_follows()

    def replace():
        leader.path("state.tmp").write_bytes(os.urandom(16))
        leader.path("state.tmp").rename(leader.path("state.json"))

    replace()
    with repeating(replace):
        for _ in range(20 if soak else 5):
            succeeds("verify", leader.mnt)
    leader.path("state.json").unlink()
