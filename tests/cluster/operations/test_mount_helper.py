"""mount.dqlitefs: the contract of mount(8) for its helpers, and the restart after a crash.

tests/places/hosts/test_systemd.py runs it under mount(8) and systemd themselves.
"""

import os
import signal
import subprocess
from pathlib import Path

import pytest
from harness import PROGRAM, Node, is_mounted, mounts_under, run, sql, until


class Line:
    """A node that is mounted as mount(8) would, from a line of fstab."""

    def __init__(self, workspace):
        self.workspace = workspace
        self.node = Node(workspace, "n1")
        self.helper = workspace.base / "mount.dqlitefs"
        self.helper.symlink_to(os.path.abspath(PROGRAM))

    def call(self, options, *flags, source=None, **more):
        return run([self.helper, source or self.node.data, self.node.mnt, "-o", options, *flags], timeout=60, **more)

    def mount(self, options="", *flags, **more):
        result = self.call(f"rw,no-protect,fuse-uring=off,{options}", *flags, **more)
        assert result.code == 0, result
        return result

    def flags(self):
        lines = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines()]
        (flags,) = [fields[5] for fields in lines if fields[4] == str(self.node.mnt)]
        return set(flags.split(","))

    def pid(self):
        """Of the daemon, if one answers."""
        return self.node.status(check=False) and int((self.node.data / ".dqlitefs" / "lock").read_text())

    def crash(self):
        """Kills the daemon, and returns the process ID of the next one."""
        killed = self.pid()
        os.kill(killed, signal.SIGKILL)
        return until("another daemon serves", lambda: (pid := self.pid()) != killed and pid, timeout=60)

    def wait_all_ended(self):
        until("daemon and supervisor have ended", lambda: not self.workspace.strays(), timeout=60)


@pytest.fixture
def line(workspace):
    return Line(workspace)


def test_options_that_any_file_system_takes_are_accepted(line):
    result = line.mount(
        "relatime,strictatime,lazytime,norelatime,nolazytime,atime,diratime,iversion,silent,async,exec,nomand,"
        'mode=all,user=nobody,X-mount.mkdir,x-note="a,b",nodiratime',
        "-n",
        "-t",
        "fuse.dqlitefs",
    )
    assert (result.out, result.err) == ("", "dqlitefs: started a new, empty cluster\n")
    assert {"rw", "nosuid", "nodev", "nodiratime"} <= line.flags()


@pytest.mark.parametrize("patterns", ['local="*.log,*.tmp"', "local=*.log,*.tmp"])
def test_lists_with_and_without_quotes_reach_the_node(line, patterns):
    line.mount(f'log="{line.node.dir}/a,b",files=refuse,{patterns}')
    assert "mounted" in (line.node.dir / "a,b").read_text()
    for name, allowed in (("a.log", True), ("a.tmp", True), ("a.txt", False)):
        assert (run(["sh", "-c", f"/bin/echo text >{line.node.path(name)}"]).code == 0) == allowed, name


def test_unknown_option_is_refused_unless_sloppy(line):
    result = line.call("frobnicate=3")
    assert result.code == 1 and "frobnicate" in result.err, result
    assert not is_mounted(line.node.mnt)
    assert "ignoring the unknown option 'frobnicate=3'" in line.mount("frobnicate=3,noexec", "-s").err
    assert "noexec" in line.flags()


def test_bad_calls_and_a_fake_one_mount_nothing(line):
    for options, flags, code, words in (
        ('zone="a', (), 2, "quote is not closed"),
        (",".join(["match=a"] * 300), (), 2, "too many options"),
        ("rw", ("-x",), 2, "usage"),
        ("rw", ("-N", line.node.stderr_path), 1, "cannot enter the mount namespace"),
        ("remount,noexec", (), 1, "no node runs"),
        ("rw", ("-f", "-v"), 0, "is left as it is"),
    ):
        result = line.call(options, *flags)
        assert result.code == code and words in result.out + result.err, result
        assert not is_mounted(line.node.mnt) and not list(line.node.data.iterdir())
    line.wait_all_ended()


def test_second_mount_of_the_same_line_succeeds_and_of_another_fails(line):
    line.mount()
    pid = line.pid()
    for source in (line.node.data, f"{line.node.data}/", "none"):
        assert "already mounted" in line.mount("", "-v", source=source).out
    result = line.call("rw", source=line.workspace.base / "other")
    assert result.code == 1 and "mounted already" in result.err, result
    assert line.pid() == pid and len(mounts_under(line.node.mnt)) == 1


def test_remount_changes_flags_and_keeps_the_daemon(line):
    line.mount()
    pid = line.pid()
    sql(line.node, "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(1)", busy_ms=20000)
    assert line.call("ro,remount,noexec,relatime,user_id=0,group_id=0,default_permissions,allow_other").err == ""
    assert {"ro", "noexec", "nosuid"} <= line.flags()
    assert sql(line.node, "a.db", "SELECT a FROM t") == "1"
    assert "Read-only" in run(["touch", line.node.path("b")]).err
    assert "dqlitefs reload" in line.mount("remount").err
    assert not {"ro", "noexec"} & line.flags()
    sql(line.node, "a.db", "INSERT INTO t VALUES(2)")
    assert line.call("frobnicate,remount,noexec").code == 2 and "noexec" not in line.flags()
    assert line.pid() == pid


@pytest.mark.parametrize("name", ["{}", "/proc/{}/ns/mnt"])
def test_mount_in_another_namespace_is_seen_only_there(line, name):
    holder = subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo; exec sleep 200"], stdout=subprocess.PIPE)
    line.workspace.children.append(holder)
    holder.stdout.readline()
    line.mount("", "-N", name.format(holder.pid))
    assert not is_mounted(line.node.mnt)
    inside = ["nsenter", "--mount", "-t", holder.pid]
    result = run([*inside, os.path.abspath(PROGRAM), "umount", line.node.mnt], timeout=60)
    assert result.code == 0, result
    line.wait_all_ended()


def test_killed_daemon_is_restarted_until_the_node_is_unmounted(line):
    (line.workspace.base / "options").write_text("log = relative.log\n")
    line.mount("config=options", cwd=line.workspace.base)
    sql(line.node, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1)", busy_ms=20000)
    assert line.call("remount,noexec").code == 0
    for _ in range(2):
        line.crash()
        assert sql(line.node, "a.db", "SELECT a FROM t", busy_ms=20000) == "1"
        assert "noexec" in line.flags()
    assert (line.workspace.base / "relative.log").read_text().count(" I mounted ") == 3
    result = run([PROGRAM, "umount", line.node.mnt], timeout=60)
    assert result.code == 0, result
    line.wait_all_ended()
    assert not is_mounted(line.node.mnt)


def test_restart_keeps_what_a_reload_has_changed(line):
    (line.workspace.base / "options").write_text("commit-interval = 2\n")
    line.mount("config=options", cwd=line.workspace.base)
    pid, log = line.pid(), line.workspace.base / "typed.log"
    (line.workspace.base / "options").write_text("commit-interval = 3\n")

    result = run([PROGRAM, "reload", line.node.mnt, "--log", log.name], cwd=line.workspace.base)

    assert result.code == 0 and line.pid() == pid and os.readlink(f"/proc/{pid}/cwd") == "/", result
    line.crash()
    assert log.read_text().count("commit_interval_ms=3000") == 2
    assert line.node.status()["starts"][0]["by"] == "mount-type"


def test_restart_starts_no_empty_node_and_ends_with_the_dead_mount(line):
    line.mount()
    pid = line.pid()
    supervisor = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1]

    def faults_of_ended_children():
        return Path(f"/proc/{supervisor}/stat").read_text().rpartition(")")[2].split()[8]

    line.node.data.rename(line.node.dir / "elsewhere")
    os.kill(pid, signal.SIGKILL)
    until("the daemon is gone", lambda: not Path(f"/proc/{pid}").exists())
    for _ in range(2):  # the first child to end may be the guard
        before = faults_of_ended_children()
        until("an attempt has ended", lambda: faults_of_ended_children() != before, timeout=60)
    assert not line.node.data.exists()
    assert run(["umount", line.node.mnt]).code == 0
    line.wait_all_ended()
    assert not is_mounted(line.node.mnt)
