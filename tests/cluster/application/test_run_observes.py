"""`dqlitefs run` tells the cluster on which ports a plain command listens, and why an application cannot start."""

import os
import subprocess

import pytest
from harness import PROGRAM, Cluster, free_port, until
from users import ALICE, open_up, user

# The listener is a grandchild in a session of its own, and also has a random port.
LISTENER = """import socket, sys, time
held = [socket.create_server(("127.0.0.1", port)) for port in (int(sys.argv[1]), 0)]
time.sleep(600)"""
COMMAND = ["sh", "-c", 'setsid /usr/bin/python3 -c "$0" "$1" & wait', LISTENER]


def observed(node):
    """What each member's `run` has observed."""
    return [fact for facts in node.status()["facts"].values() for topic, fact in facts.items() if "uses-" in topic]


def ports(node):
    return [port for fact in observed(node) for port in fact.get("ports", [])]


@pytest.mark.parametrize("is_root", [True, False])
def test_fixed_port_is_listed_and_not_taken_for_a_node_on_the_same_machine(workspace, is_root):
    open_up(workspace)
    cluster = Cluster(workspace, 2)
    cluster.start()
    nodes, first = cluster.nodes, cluster.nodes[0]
    os.chown(first.mnt, ALICE, ALICE)
    port = free_port()
    program = [PROGRAM] if is_root else [*user(ALICE), workspace.base / "dqlitefs"]
    options = ["--on-leader", "--failover-after=3", "--", *COMMAND, str(port)]
    runs = []
    try:
        for node in nodes:
            until("the node knows the owner", lambda node=node: os.stat(node.mnt).st_uid == ALICE)
            runs.append(subprocess.Popen([*program, "run", node.mnt, *options], cwd="/"))
            until("the port is listed", lambda node=node: ports(node) == [["tcp", "127.0.0.1", port]])
        until("the standby has compared", lambda: len(observed(first)) == 2)
        assert not any("taken" in fact for fact in observed(first))
    finally:
        for process in runs:
            process.terminate()
            process.wait(30)


def test_words_of_a_failing_engine_reach_the_log_but_not_the_status(node, tmp_path):
    (tmp_path / "podman").write_text("#!/bin/sh\necho password=hunter2 >&2; exit 1\n")
    (tmp_path / "podman").chmod(0o755)
    (tmp_path / "conf").write_text("container = web\n")
    with open(tmp_path / "log", "wb") as log:
        command = [PROGRAM, "run", node.mnt, "--on-leader", "--config", tmp_path / "conf"]
        node.workspace.children.append(subprocess.Popen(command, env={"PATH": str(tmp_path)}, stderr=log))
    until("the node knows", lambda: "'podman container inspect web' fails or hangs: run that" in str(node.status()))
    assert "hunter2" not in str(node.status())
    assert "'podman container inspect web' failed: password=hunter2" in (tmp_path / "log").read_text()
