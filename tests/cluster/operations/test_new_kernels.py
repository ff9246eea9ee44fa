"""What newer kernels refuse, count or limit. Each test runs on any kernel; tests/places repeats them on the newest."""

import errno
import fcntl
import json
import os
import re
from pathlib import Path

import pytest
from harness import PROGRAM, PYTHON, Node, run, sql, until
from preloads import preloaded

DEFAULTS = ["--fuse-uring=auto", "--io-uring=auto", "--passthrough=auto"]
SCRIPT = "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(7); SELECT a FROM t"
# It has request timeouts, and a flag against iowait.
IS_6_15 = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 15)
IO_URING_ENTER, ENTER_GETEVENTS, ENTER_NO_IOWAIT = "426", 1 << 0, 1 << 7


@pytest.fixture
def node_with(workspace, tmp_path, tmp_path_factory):
    """Starts a node. Each keyword becomes a file of workers/other_kernel.c, in tmp_path."""

    def start(*options, **files):
        for name, value in files.items():
            (tmp_path / name).write_text(f"{value}\n")
        prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'other_kernel')}", f"KERNEL={tmp_path}"]
        return Node(workspace, "n1", options=[*DEFAULTS, *options], prefix=prefix).start()

    return start


def doctor(node, prefix=()):
    return json.loads(run([*prefix, PROGRAM, "doctor", "--data", node.data, "--json"]).out)


def check_serves_by_the_best_paths(node):
    assert sql(node, "a.db", SCRIPT, busy_ms=5000).split() == ["wal", "7"]
    assert node.status()["paths"] == doctor(node)["paths"]
    node.stop()


def test_node_keeps_its_paths_if_passthrough_refuses_a_memfd(node_with):
    check_serves_by_the_best_paths(node_with(no_memfd=""))


@pytest.mark.parametrize("seconds", [4, pytest.param(25, marks=pytest.mark.soak)])
def test_node_keeps_its_paths_if_the_disk_delays_the_first_request(node_with, tmp_path, seconds):
    node = node_with(statfs_s=seconds)
    os.statvfs(node.mnt)  # the first request, unless the daemon has made one
    assert not (tmp_path / "statfs_s").exists()
    check_serves_by_the_best_paths(node)


def test_no_thread_of_an_idle_node_sleeps_as_iowait(workspace):
    """The kernel counts iowait only for a whole processor, so this looks at each thread's system call."""
    node = Node(workspace, "n1", options=DEFAULTS).start()
    assert sql(node, "a.db", SCRIPT, busy_ms=5000).split() == ["wal", "7"]
    paths, flags = node.status()["paths"], {}
    rings = (paths["log"] == "io_uring") + (paths["fuse"] == "io_uring") * os.sysconf("SC_NPROCESSORS_CONF")

    def has_seen_each_ring_wait():
        for path in Path(f"/proc/{node.process.pid}/task").glob("*/syscall"):
            try:
                call = path.read_text().split()
            except (FileNotFoundError, ProcessLookupError):
                continue
            if call[0] == IO_URING_ENTER and int(call[3], 16) and int(call[4], 16) & ENTER_GETEVENTS:
                flags[path] = int(call[4], 16)
        return len(flags) >= rings

    until("a thread waits in each ring", has_seen_each_ring_wait)
    assert [bool(one & ENTER_NO_IOWAIT) for one in flags.values()] == [IS_6_15] * rings


@pytest.mark.parametrize("default, most, named", [(0, 0, 0), (15, 0, 65535), (15, 600, 600), (0, 600, 600)])
def test_node_names_the_longest_request_timeout_only_if_one_applies(node_with, tmp_path, default, most, named):
    node = node_with(default_request_timeout=default, max_request_timeout=most, init="")
    assert (tmp_path / "init").read_text() == str(named * IS_6_15)
    report = doctor(node, node.prefix)
    found = [check["found"] for check in report["checks"] if check["name"] == "request_timeout"]
    assert report["ok"] and found == [f"the kernel allows a FUSE request {named} seconds"] * bool(named)


@pytest.mark.parametrize("call", ["flock", "lockf"])
def test_lock_call_fails_before_the_request_timeout_aborts_the_mount(node_with, call):
    node = node_with(max_request_timeout=15)
    waiter = [PYTHON, "-BS", "-c", f"import fcntl; fcntl.{call}(open('{node.path('file')}', 'a'), fcntl.LOCK_EX)"]
    with open(node.path("file"), "wb", 0) as holder:
        holder.write(b"held")
        os.fsync(holder.fileno())
        getattr(fcntl, call)(holder, fcntl.LOCK_EX)
        assert f"[Errno {errno.ENOLCK}]" in run(waiter).err
    assert "fs.fuse.*_request_timeout" in node.log_text()
    assert run(waiter).code == 0
    node.stop()
