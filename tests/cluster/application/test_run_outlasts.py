"""`dqlitefs run` waits for its node whatever happens to it, and logs when and why it starts and stops the command."""

import re
import signal
import subprocess

import pytest

from harness import PROGRAM, Node, run, until
from users import open_up, user

TIME = r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z I dqlitefs: "
OPTIONS = ["--on-leader", "--settle=0", "--failover-after=3"]


class Supervisor:
    def __init__(self, node, uid=0, cwd="/"):
        self.path = node.dir / "run.log"
        command = [*user(uid), open_up(node.workspace), "run", node.mnt, *OPTIONS, "--", "sleep", "300"]
        with open(self.path, "wb") as log:
            self.process = subprocess.Popen(command, cwd=cwd, stderr=log)
        node.workspace.children.append(self.process)

    def count(self, line):
        assert self.process.poll() is None, self.path.read_text()
        return len(re.findall(TIME + ".*" + line, self.path.read_text(), re.M))

    def wait(self, line, times=1):
        until(f"run logs {line}", lambda: self.count(line) == times)


@pytest.mark.parametrize("uid", [0, 60001], ids=["root", "user"])
def test_run_waits_for_the_first_mount_and_follows_a_new_data_directory(workspace, uid):
    node = Node(workspace, "n1")
    supervisor = Supervisor(node, uid)
    supervisor.wait("the node is not mounted")
    node.start()
    supervisor.wait("starting sleep: this node is the leader")
    node.stop()
    supervisor.wait("sleep has stopped with code 143")
    assert supervisor.count("stopping sleep: ") == 1
    node.data = node.dir / "new-disk"
    node.start()
    supervisor.wait("starting sleep: this node is the leader", 2)


def test_run_waits_for_a_daemon_that_is_paused_when_it_starts(node):
    node.pause()
    supervisor = Supervisor(node)
    until("it has asked", lambda: "socket:" in run(["ls", "-l", f"/proc/{supervisor.process.pid}/fd"]).out)
    node.resume()
    supervisor.wait("starting sleep")


def test_run_keeps_no_mount_busy_and_starts_nothing_beneath_it(node):
    node.wait_settled()
    assert run([PROGRAM, "app", "stop", node.mnt]).code == 0
    supervisor = Supervisor(node, cwd=node.mnt)
    supervisor.wait("stays stopped")
    assert run(["readlink", f"/proc/{supervisor.process.pid}/cwd"]).out == "/\n"
    supervisor.process.send_signal(signal.SIGSTOP)
    assert run([PROGRAM, "app", "start", node.mnt, "--timeout=1"]).code == 1, "a frozen `run` starts nothing"
    with open(node.path("held"), "w"):
        assert run(["umount", "-l", node.mnt]).code == 0
        supervisor.process.send_signal(signal.SIGCONT)
        supervisor.wait("the node is not mounted")
    assert supervisor.count("starting") == 0


def test_run_refuses_a_path_that_will_never_be_a_mount(shared_node, tmp_path):
    shared_node.path("below").mkdir()
    for path, cause in (tmp_path / "typo", "no such directory"), (shared_node.path("below"), "not a dqlitefs mount"):
        result = run([PROGRAM, "run", path, "--", "true"])
        assert result.code == 1 and cause in result.err, result


def test_run_without_on_leader_warns_where_only_the_leader_writes(workspace, shared_node):
    single = Node(workspace, "n1", options=["--mode=single"]).start()
    for node, options, warns in (single, [], True), (single, ["--on-leader"], False), (shared_node, [], False):
        result = run([PROGRAM, "run", node.mnt, "--settle=0", *options, "--", "true"])
        assert result.code == 0 and ("add --on-leader" in result.err) == warns, result
