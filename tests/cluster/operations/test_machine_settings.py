"""A mount leaves the fuse module's parameter enable_uring as it was. Each node sees a regular file in its place."""

import contextlib
import os
import signal
from pathlib import Path

import pytest

from harness import Node, over_io_uring, until

PARAMETER = "/sys/module/fuse/parameters/enable_uring"

pytestmark = pytest.mark.skipif(not over_io_uring(), reason="needs FUSE over io_uring")


@pytest.fixture
def parameter(tmp_path):
    path = tmp_path / "enable_uring"
    path.write_text("N\n")
    os.utime(path, (0, 0))
    return path


def launch(workspace, name, parameter, at_mount=None, namespaces=()):
    """`at_mount` is what strace injects into mount(2), which the daemon calls with the parameter switched on."""
    node = Node(workspace, name, options=["--fuse-uring=auto"])
    script = f'mount -n --bind "$0" {PARAMETER} && exec "$@"'
    if "--net" in namespaces:
        script = f"ip link set lo up && {script}"
    node.prefix = ["unshare", "--mount", *namespaces, "sh", "-c", script, parameter]
    if at_mount:
        node.prefix += ["strace", "-D", "-o", node.dir / "trace", "-e", "trace=mount", "-e", f"inject=mount:{at_mount}"]
    return node.launch()


def wait_mounted(node):
    until(f"{node} has mounted", lambda: "mounted mountpoint=" in node.log_text())


def stop(*nodes):
    for node in nodes:
        node.process.terminate()
        assert node.process.wait(60) == 0


def wait_stopped_in_mount(node, parameter):
    trace = node.dir / "trace"
    until("it stops", lambda: trace.exists() and "stopped by SIGSTOP" in trace.read_text())
    assert parameter.read_text() == "Y\n"


def open_files(node):
    found = {}
    for path in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError, ConnectionAbortedError):  # the latter: the start's probe of FUSE
            found[path.name] = path.stat()
    return found


def locked_directory(node):
    """The status of the directory that the stopped daemon has locked outside of its workspace."""
    infos, disk = Path(f"/proc/{node.process.pid}/fdinfo"), node.dir.stat().st_dev
    files = open_files(node).items()
    [lock] = [file for fd, file in files if file.st_dev != disk and "FLOCK" in (infos / fd).read_text()]
    return lock


def test_other_users_cannot_hold_the_lock(workspace, parameter):
    node = launch(workspace, "n1", parameter, "signal=STOP:when=1")
    wait_stopped_in_mount(node, parameter)
    lock = locked_directory(node)
    node.process.kill()
    assert (lock.st_uid, lock.st_mode & 0o007) == (0, 0)


def test_parameter_is_off_again_after_the_mount(workspace, parameter):
    node = launch(workspace, "n1", parameter)
    wait_mounted(node)
    assert parameter.read_text() == "N\n" and parameter.stat().st_mtime
    stop(node)


def test_setting_of_the_operator_stays(workspace, parameter):
    parameter.write_text("Y\n")
    os.utime(parameter, (0, 0))
    node = launch(workspace, "n1", parameter)
    wait_mounted(node)
    stop(node)
    assert parameter.read_text() == "Y\n" and not parameter.stat().st_mtime


def test_parameter_is_off_again_after_a_failed_mount(workspace, parameter):
    node = launch(workspace, "n1", parameter, "error=ENOMEM")
    assert node.process.wait(60) == 1 and "cannot mount" in node.log_text()
    assert parameter.read_text() == "N\n" and parameter.stat().st_mtime


def test_guard_switches_off_after_a_kill(workspace, parameter):
    node = launch(workspace, "n1", parameter, "signal=STOP:when=1")
    wait_stopped_in_mount(node, parameter)
    node.process.kill()
    until("it is off", lambda: parameter.read_text() == "N\n")


def test_daemon_switches_off_after_a_kill_of_its_guard(workspace, parameter):
    node = launch(workspace, "n1", parameter, "signal=STOP:when=1")
    wait_stopped_in_mount(node, parameter)
    [guard] = "".join(path.read_text() for path in Path(f"/proc/{node.process.pid}/task").glob("*/children")).split()
    os.kill(int(guard), signal.SIGKILL)
    node.process.send_signal(signal.SIGCONT)
    wait_mounted(node)
    assert parameter.read_text() == "N\n"
    stop(node)


def test_daemon_of_another_container_takes_no_mount_for_the_operator(workspace, parameter):
    first = launch(workspace, "n1", parameter, "signal=STOP:when=1")
    wait_stopped_in_mount(first, parameter)
    second = launch(workspace, "n2", parameter, "signal=STOP:when=1", ["--net"])
    lock = locked_directory(first)
    until("the second waits", lambda: any(os.path.samestat(lock, file) for file in open_files(second).values()))
    first.process.send_signal(signal.SIGCONT)
    wait_mounted(first)
    wait_stopped_in_mount(second, parameter)
    second.process.send_signal(signal.SIGCONT)
    wait_mounted(second)
    assert parameter.read_text() == "N\n"
    stop(first, second)
