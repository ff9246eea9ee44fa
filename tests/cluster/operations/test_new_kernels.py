"""What newer kernels refuse, count or limit. Each test runs on any kernel; tests/places repeats them on the newest."""

import json
import os

import pytest
from harness import PROGRAM, Node, run, sql
from preloads import preloaded

DEFAULTS = ["--fuse-uring=auto", "--io-uring=auto", "--passthrough=auto"]
SCRIPT = "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(7); SELECT a FROM t"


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
