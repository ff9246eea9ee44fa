"""Without a directory, `status`, `wait` and `drain` cover all clusters of a machine."""

import json
import os
import signal

import pytest

from harness import Node, Workspace, until
from machines import Machine
from users import ALICE, open_up, user


class Host(Machine):
    """Has an /etc of its own, so it sees no node of the real machine."""

    def __init__(self, workspace):
        super().__init__(workspace, "db-1")
        self.program, self.etc = open_up(workspace), self.dir / "etc"
        self.etc.mkdir()
        assert self.run("mount", "-n", "--bind", self.etc, "/etc").code == 0
        assert "fuse.dqlitefs" not in self.run("cat", "/proc/self/mountinfo").out

    def must(self, *words, code=0, who=()):
        result = self.run(*who, self.program, *words, cwd=self.dir)
        assert result.code == code, result
        return result

    def directory(self, name):
        (self.dir / name).mkdir(exist_ok=True)
        return self.dir / name

    def start(self, name, *options):
        self.must("mount", self.directory(name), f"--data={self.dir / name}.data", "--listen=127.0.0.1:0", *options)
        return self.dir / name

    def write(self, pattern, name, text=""):
        path = self.etc / pattern.format(self.run("systemd-escape", "--path", self.directory(name)).out.strip())
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o600)
        return path

    def statuses(self, who=()):
        listed = json.loads(self.run(*who, self.program, "status", "--json").out)["clusters"]
        return {os.path.basename(entry["mountpoint"]): entry["status"] for entry in listed}

    def drained(self):
        return [name for name, status in self.statuses().items() if status and status["follow_writer"]["drained"]]


UNIT = "systemd/system/multi-user.target.wants/dqlitefs@{}.service"


@pytest.fixture
def workspace():
    """On a disk, because a tmpfs may lack extended attributes."""
    with Workspace("/var/tmp") as workspace:
        yield workspace


@pytest.fixture
def host(workspace):
    return Host(workspace)


def test_host_sees_no_mount_of_another_test(workspace):
    Node(workspace, "it's 1 %s node").start()
    mounts = Machine(workspace, "db-1").run("cat", "/proc/self/mountinfo")
    assert mounts.code == 0 and "fuse.dqlitefs" not in mounts.out, mounts


def test_no_command_of_a_host_names_the_directory_of_another_test(workspace):
    """That test's cleanup would kill the command."""
    log = workspace.base / "commands"
    with Workspace() as other:
        Node(other, "n1").start()
        Machine(workspace, "db-1", prefix=["strace", "-f", "-s4096", "--trace=execve", f"--output={log}"])
    commands = until("the last command is logged", lambda: '["cat"]' in (text := log.read_text()) and text)
    assert str(other.base) not in commands


def test_machine_without_a_cluster_passes_nothing(host):
    for words in "status", "status --json", "status --check", "wait", "drain", "drain --undo":
        assert "has no cluster" in host.must(*words.split(), code=2).err
    assert host.must("status", "--check=strict", code=3).out.startswith("UNKNOWN: this machine has no cluster")


def test_every_user_sees_each_node_once_whether_it_runs_or_not(workspace, host):
    mounted = host.start("it's\nup")
    assert host.run("mount", "-n", "--bind", mounted, host.directory("bind")).code == 0
    host.must("wait", who=user(ALICE))
    assert host.must("status", "--check", who=user(ALICE)).out.startswith("ok: ")
    assert "is empty" in host.must("drain", "", code=2).err

    host.start("tiebreaker", "--role=tiebreaker", f"--join={Node(workspace, 'server').start().address}")
    host.start("crashed")
    os.kill(host.statuses()["crashed"]["pid"], signal.SIGKILL)
    host.write(UNIT, "enabled")
    host.write("dqlitefs/setup/{}.json", "set-up", '{"stage": "moved"}')
    host.write("dqlitefs/{}.conf", "set-up")
    host.write("dqlitefs/setup/{}.json", "retired", '{"stage": "retired"}')
    host.write("dqlitefs/usr.conf", "unrelated")
    escaped = host.write("dqlitefs/{}.conf", "by-hand")
    escaped.rename(str(escaped).replace("\\x2d", "-"))
    (host.etc / "fstab").write_text(f"none {host.directory('fstab')} dqlitefs nofail 0 0\n")

    dead = {"crashed", "enabled", "set-up", "by-hand", "fstab"}
    assert {name for name, status in host.statuses().items() if not status} == dead
    assert host.must("wait", code=1).err.count("\n") == len(dead)
    for who in (), user(ALICE):
        assert set(host.statuses(who)) == dead | {mounted.name, "tiebreaker"}
        assert host.must("status", code=1, who=who).out.count("\n") == len(dead) + 2
        assert host.must("status", "--check", code=1, who=who).out.count("\n") == 1
        (line,) = host.must("status", "--check=strict", code=2, who=who).out.splitlines()
        assert line.startswith("CRITICAL: ") and all(name in line for name in dead)


def test_reboot_is_safe_only_if_every_cluster_can_spare_the_machine(workspace, host):
    peers = {}
    for name in "app", "wiki":
        host.start(name)
        host.write(UNIT, name)
        join = f"--join={host.statuses()[name]['address']}"
        peers[name] = [Node(workspace, f"{name}{i}", options=[join]).start() for i in (2, 3)]
    until("all vote", lambda: host.must("status", "--check=cluster"))

    one = host.must("drain", host.dir / "app")
    assert "rebooted" not in one.out and f"{host.dir}/wiki" in one.err and host.drained() == ["app"]
    assert host.must("drain").out.endswith("this machine can be rebooted\n") and host.drained() == ["app", "wiki"]
    host.must("drain", "--undo")

    peers["wiki"][0].stop()
    until("it is missed", lambda: host.must("status", "--check=cluster", code=11))
    refused = host.must("drain", code=1)
    assert f"{host.dir}/wiki: " in refused.err and refused.out.count(": not drained") == 2 and not host.drained()

    host.must("umount", "--force", host.dir / "wiki")
    assert "wiki: unknown" in host.must("drain", code=1).out and not host.drained()
    assert "rebooted" not in host.must("drain", "--force").out and host.drained() == ["app"]
    host.must("drain", "--undo", code=1)
    assert not host.drained()
