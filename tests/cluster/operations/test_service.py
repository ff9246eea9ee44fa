"""A node as a service of systemd, and as a line of /etc/fstab."""

import contextlib
import fcntl
import os
import re
import signal
import socket
import subprocess
from pathlib import Path

import pytest
from harness import PROGRAM, TOP, Node, free_port, is_mounted, run, sql, until
from tiebreakers import Tiebreaker

EXTENSION = b"EXTEND_TIMEOUT_USEC=120000000"


def next_state(told):
    while (message := told.recv(100)) == EXTENSION:
        pass
    return message


@contextlib.contextmanager
def slow_restart(node):
    """A lease on a file of the Raft log holds the start up until the block ends, or for 45 seconds."""
    node.stop()
    with open(node.data / ".dqlitefs/raft/meta") as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        node.launch()
        until("it opens the file", lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK)
        yield


def test_slow_start_extends_the_timeout_of_its_unit(workspace):
    node, path = Node(workspace, "n1").start(), workspace.base / "notify"
    node.prefix = ["env", f"NOTIFY_SOCKET={path}"]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told:
        told.bind(str(path))
        told.settimeout(20)
        with slow_restart(node):
            assert told.recv(100) == EXTENSION
        assert next_state(told) == b"READY=1"


@pytest.mark.soak
def test_wait_keeps_its_timeout_while_a_tiebreaker_starts(workspace):
    first = Node(workspace, "n1").start()
    tiebreaker = Tiebreaker(workspace, "t").start(first.address)
    with slow_restart(tiebreaker):
        result = run([PROGRAM, "wait", tiebreaker.mnt, "--timeout=200"], 220)
    assert result.code == 0, result


def test_service_manager_is_told_when_the_node_is_there_and_when_it_ends(workspace):
    path = workspace.base / "notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told:
        told.bind(str(path))
        told.settimeout(20)
        node = Node(workspace, "n1", prefix=("env", f"NOTIFY_SOCKET={path}"))
        node.launch()
        assert next_state(told) == b"READY=1"
        assert is_mounted(node.mnt)
        node.process.terminate()
        assert told.recv(100) == b"STOPPING=1"
        assert node.wait_ended() == 0


def test_daemon_keeps_the_capabilities_that_are_documented_and_no_others(node):
    header = Path("/usr/include/linux/capability.h").read_text()
    numbers = {name: int(bit) for name, bit in re.findall(r"#define (CAP_\w+)\s+(\d+)\n", header)}
    documented = re.findall(r"^\| `(CAP_\w+)`", (TOP / "docs/reference/network.md").read_text(), re.M)
    allowed = sum(1 << numbers[name] for name in documented)
    here = int(re.search(r"CapBnd:\s+(\w+)", Path("/proc/self/status").read_text())[1], 16)
    guards = run(["pgrep", "-P", str(node.process.pid)]).out.split()
    assert guards
    for pid in (node.process.pid, *guards):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            try:
                text = (thread / "status").read_text()
            except (FileNotFoundError, ProcessLookupError):
                continue  # it has just ended: each who asks for the status has one
            status = dict(line.split(":\t", 1) for line in text.splitlines())
            for kind in ("CapEff", "CapPrm", "CapBnd"):
                assert int(status[kind], 16) == allowed & here, (status["Name"], kind, status[kind])
            assert status["NoNewPrivs"] == "1"


@pytest.fixture
def helper(workspace):
    path = workspace.base / "mount.dqlitefs"
    path.symlink_to(os.path.abspath(PROGRAM))
    return path


def test_line_of_fstab_mounts_a_node(workspace, helper):
    node = Node(workspace, "n1")
    options = f"rw,_netdev,nofail,x-systemd.automount,noexec,listen={node.address},match=*.foo,match=*.bar"
    result = run([helper, str(node.data), str(node.mnt), "-s", "-o", options], timeout=40)
    assert result.code == 0, result
    try:
        assert node.status()["address"] == node.address
        sql(node, "a.bar", "CREATE TABLE t(a)", busy_ms=5000)
        script = node.mnt / "x.sh.lock"
        script.write_text("#!/bin/sh\n")
        script.chmod(0o755)
        with pytest.raises(PermissionError):
            subprocess.run([script])
    finally:
        result = run(["umount", str(node.mnt)])
    assert result.code == 0, result
    until("it has ended", lambda: not (node.data / ".dqlitefs" / "control").exists())


def test_wrong_lines_are_refused_in_one_line(workspace, helper):
    mnt = workspace.base / "mnt"
    mnt.mkdir()
    for arguments, code in (
        ([str(mnt)], 2),
        (["none", str(mnt), "-o", "listen=7000"], 2),
        ([str(workspace.base / "d"), str(mnt), "-o", f"join=127.0.0.1:{free_port()}"], 1),
    ):
        result = run([helper, *arguments], timeout=40)
        assert result.code == code and result.err.count("\n") == 1, result
        assert not is_mounted(mnt)
