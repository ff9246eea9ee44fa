"""Every node shows what the cluster expects to run: its application, unless it is in maintenance, and its archivers."""

import re
import signal
import subprocess

import pytest

from archives import Archiver
from harness import PROGRAM, Cluster, run, sql, until
from monitoring import Events, get
from status_page import needs_browser, serve_http, wait_page


@pytest.fixture
def cluster(workspace):
    cluster = Cluster(workspace, 3, ["--mode=single"])
    serve_http(cluster.nodes)
    return cluster.start()


def dqlitefs(*words):
    result = run([PROGRAM, *words])
    assert result.code == 0, result
    return result.out


def check(node, scope):
    result = run([PROGRAM, "status", node.mnt, f"--check={scope}"])
    return result.code, result.out


def metric(node, name):
    """The values of all its series."""
    return re.findall(rf"^dqlitefs_{re.escape(name)}(?:{{.*}})? (\d+)$", get(node.http, "/metrics")[1], re.M)


def wait_state(nodes, state):
    for node in nodes:
        until(f"{node} reports {state}", lambda: node.status()["application_state"] == state)


def supervise(cluster):
    words = ["--on-leader", "--settle=0", "--failover-after=3", "--", "sleep", "1000"]
    runs = [subprocess.Popen([PROGRAM, "run", node.mnt, *words], stdin=subprocess.DEVNULL) for node in cluster.nodes]
    cluster.workspace.children.extend(runs)
    wait_state(cluster.nodes, "running")
    until("all expect it", lambda: all(node.status()["application_expected"] for node in cluster.nodes))
    return runs


def cut_power(cluster, programs):
    for node in cluster.nodes:
        node.kill9()
    for program in programs:
        program.terminate()
        program.wait(60)


@needs_browser
def test_application_that_does_not_return_after_a_power_cut_is_down_until_it_is_forgotten(cluster):
    cut_power(cluster, supervise(cluster))
    cluster.restart_dead()
    wait_state(cluster.nodes, "down")
    node = cluster.followers()[0]
    assert [metric(each, "application_up") for each in cluster.nodes] == [["0"]] * 3
    assert re.search(r"^CRITICAL application-down.*\n.*'dqlitefs app forget /.*'", node.text_status(), re.M)
    wait_page(node, "bad", "application-down", "dqlitefs app forget")
    code, line = check(node, "application")
    assert code == 13 and "dqlitefs app forget" in line and "3 of 3 voters healthy" in line, line
    code, line = check(node, "cluster")  # a script may wait for this before it starts the application
    assert code == 0 and "WARNING: the application runs on no node" in line, line
    Events(node, "--recent").wait("application-down")
    assert check(node, "node")[0] == 0 and get(node.http, "/readyz")[0] == 200
    assert get(cluster.wait_leader().http, "/leader")[0] == 200

    dqlitefs("app", "forget", node.mnt)
    wait_state(cluster.nodes, None)
    assert metric(node, "application_up") == [] and "app  " not in node.text_status()
    assert check(node, "application") == (0, "ok: follower; 3 of 3 voters healthy, 2 needed\n")


@needs_browser
def test_maintenance_fails_no_check_and_the_page_warns_of_it_and_of_a_voter_without_run(cluster):
    runs = dict(zip(cluster.nodes, supervise(cluster)))
    node, other = cluster.followers()
    dqlitefs("app", "stop", other.mnt)
    wait_state(cluster.nodes, "maintenance")
    assert node.status()["maintenance"].items() >= {"reason": "operator", "node": other.address}.items()
    text = node.text_status()
    remedy = re.escape(f"dqlitefs app start {node.mnt}")
    assert re.search(rf"^ +run: {remedy}$", text, re.M) and "application-down" not in text
    assert metric(node, "maintenance") == ["1", "0"] and metric(node, "maintenance_since_seconds") != ["0"]
    wait_page(node, "warn", "An operator stopped the application", "dqlitefs app start")
    code, line = check(node, "application")
    assert code == 0 and "WARNING: an operator stopped the application" in line, line
    events = Events(node, "--recent")
    events.wait("maintenance-on")

    dqlitefs("app", "start", node.mnt)
    # It waits for the start.
    assert check(node, "application") == (0, "ok: follower; 3 of 3 voters healthy, 2 needed\n")
    assert node.status()["application_state"] == "running" and metric(node, "maintenance") == ["0", "0"]
    events.wait("maintenance-off")

    node, other = cluster.followers()
    runs[other].terminate()
    runs[other].wait(60)
    wait_page(node, "warn", "run-missing", other.address)


def test_node_without_a_leader_does_not_call_the_application_down(cluster):
    supervise(cluster)
    node = cluster.followers()[0]
    for other in cluster.nodes:
        if other is not node:
            other.kill9()
    wait_state([node], "unknown")
    assert "UNKNOWN  this node has not heard" in node.text_status() and metric(node, "application_up") == ["0"]


def wait_archiver(nodes, folder, state, host=None):
    expected = [{"directory": str(folder), "state": state, "address": host and host.address}]
    for node in nodes:
        until(f"{node} reports the archiver {state}", lambda: node.status()["archivers"] == expected)


@needs_browser
def test_surviving_nodes_report_a_dead_archiver_until_any_node_forgets_it(cluster, workspace):
    folder = workspace.base / "<b>archive"
    leader, (host, node) = cluster.wait_follows(), cluster.followers()
    sql(leader, "a.db", "CREATE TABLE t(x)")
    archiver = Archiver(workspace, host, folder)
    wait_archiver(cluster.nodes, folder, "running", host)
    index = leader.status()["commit_index"]
    wait_page(node, "good", "Healthy")
    assert f"archive  {folder}: its archiver runs on {host.address}\n" in node.text_status()
    assert metric(node, "archiver_up") == ["1"]

    archiver.end(signal.SIGKILL)
    host.kill9()
    wait_archiver([leader, node], folder, "stopped")
    assert metric(node, "archiver_up") == ["0"] and "--forget" in node.text_status()
    wait_page(node, "bad", "The archiver of (withheld 1) runs on no", "--forget")
    Events(node, "--recent").wait("archiver-gone")
    assert leader.status()["commit_index"] == index

    cut_power(cluster, [])
    cluster.restart_dead()
    wait_archiver(cluster.nodes, folder, "stopped")

    archiver = Archiver(workspace, node, folder)
    wait_archiver(cluster.nodes, folder, "running", node)
    # The same path may be another disk, so the other archiver does not hide the dead one.
    text = host.text_status()
    assert f"archive  {folder}: STOPPED" in text and f"another archiver runs on {node.address}" in text, text
    wait_page(host, "warn", "the archiver of (withheld 1) has stopped")
    dqlitefs("archive", host.mnt, folder, "--forget")
    wait_archiver(cluster.nodes, folder, "running", node)
    assert "STOPPED" not in host.text_status()
    assert archiver.end() == 0
    wait_archiver(cluster.nodes, folder, "stopped")

    dqlitefs("archive", leader.mnt, folder, "--forget")
    for each in cluster.nodes:
        until(f"{each} forgets it", lambda: "archive  " not in each.text_status())
