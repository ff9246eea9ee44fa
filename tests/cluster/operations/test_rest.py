"""An idle node rests, and `run` sleeps with it. Whatever concerns either of them ends that."""

import json
import select
import socket
import subprocess
import time
from contextlib import ExitStack

from harness import PATIENCE, PROGRAM, Cluster, run, sql, until

AS_AFTER_SETUP = ["--mode=single", "--election-timeout=2500"]


def send(node, **request):
    (path,) = [path for path in node.data.glob(".*/control*") if path.is_socket()]
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(str(path))  # with a timeout, it would not wait for room in the backlog
    connection.settimeout(PATIENCE)
    connection.sendall(json.dumps({"command": "role", **request}).encode() + b"\n")
    return connection


def rests(node):
    with send(node) as connection:
        return json.loads(connection.recv(4096))["rests"]


def wait_rest(nodes):
    until("all nodes rest", lambda: all(map(rests, nodes)))


def test_commit_and_stop_wake_those_who_wait_for_a_node(workspace):
    cluster = Cluster(workspace, options=AS_AFTER_SETUP).start()
    leader = cluster.wait_follows()

    def sleepers(stack):
        wait_rest(cluster.nodes)
        connections = [stack.enter_context(send(node, await_waking=True)) for node in cluster.nodes]
        return not select.select(connections, [], [], 0.5)[0] and connections

    for event in (lambda: sql(leader, "a.db", "CREATE TABLE t(x)"), leader.stop):
        with ExitStack() as stack:
            connections = until("nobody is woken", lambda: sleepers(stack))
            event()
            assert [connection.recv(16) for connection in connections] == [b"{}"] * 3


def test_sleepers_leave_room_for_other_commands(node):
    wait_rest([node])
    with ExitStack() as stack:
        for _ in range(40):
            stack.enter_context(send(node, await_waking=True))
        assert node.status()["leads"]
        node.stop()


def test_sleeping_run_ignores_a_pause_of_two_seconds_and_follows_a_move_and_a_crash(workspace):
    cluster = Cluster(workspace, options=AS_AFTER_SETUP).start()
    first, starts = cluster.wait_follows(), workspace.base / "starts"
    starts.touch()
    for node in cluster.nodes:
        command = ["sh", "-c", f"echo {node.name} >>{starts}; exec sleep 600"]
        workspace.children.append(subprocess.Popen([PROGRAM, "run", node.mnt, "--on-leader", "--", *command]))

    def wait_starts(*nodes):
        until("the command has started", lambda: starts.read_text().split() == [node.name for node in nodes])
        wait_rest(cluster.running)

    wait_starts(first)
    term = first.status()["term"]
    first.pause()
    time.sleep(2)
    first.resume()
    wait_starts(first)
    assert first.status()["term"] == term

    assert run([PROGRAM, "transfer", first.mnt]).code == 0
    second = cluster.wait_leader(other_than=first)
    wait_starts(first, second)
    second.kill9()
    wait_starts(first, second, cluster.wait_leader(other_than=second))


def test_member_with_a_shorter_timeout_keeps_its_leader(workspace):
    cluster = Cluster(workspace, options=AS_AFTER_SETUP).start()
    leader = cluster.wait_follows()
    hasty = cluster.followers()[0]
    assert run([PROGRAM, "settings", leader.mnt, "--election-timeout=400"]).code == 0
    hasty.stop()
    hasty.options = ["--mode=single", "--election-timeout=400"]
    hasty.start()
    term = leader.status()["term"]

    def has_leader_throughout():
        for _ in range(40):
            time.sleep(0.05)
            assert hasty.status()["leader"]
        return True

    until("the member follows without a break", has_leader_throughout)
    assert leader.status()["term"] == term
