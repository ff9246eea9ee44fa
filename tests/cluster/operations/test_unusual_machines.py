"""A start ends and the daemon keeps running, whatever the machine's libraries count or refuse."""

import os
import socket

import pytest
from harness import PROGRAM, Node, over_io_uring, run, sql, until
from preloads import preloaded

SCRIPT = "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(7); SELECT a FROM t"


def test_node_falls_back_if_a_processor_gets_no_queue(workspace, tmp_path_factory):
    if not over_io_uring() or os.sysconf("SC_NPROCESSORS_CONF") < 2:
        pytest.skip("needs FUSE over io_uring, and two processors")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'fewer_processors')}"]
    node = Node(workspace, "n1", options=["--fuse-uring=auto"], prefix=prefix).start()
    assert sql(node, "a.db", SCRIPT, busy_ms=5000).split() == ["wal", "7"]
    assert node.status()["paths"]["fuse"] == "/dev/fuse"
    assert "FUSE over io_uring did not become ready" in node.log_text()
    assert "would get a queue" in run([*prefix, PROGRAM, "doctor", "--data", node.data]).out
    node.stop()


def test_first_start_waits_for_the_port_of_a_killed_daemon(workspace):
    node = Node(workspace, "n1")
    host, port = node.address.split(":")
    with socket.create_server((host, int(port))):
        node.launch()

        def sleeps():
            with open(f"/proc/{node.process.pid}/wchan") as place:
                return "nanosleep" in place.read()

        until("the daemon waits or ends", lambda: node.process.poll() is not None or sleeps())
    node.wait_mounted()
