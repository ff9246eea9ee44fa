"""The health of a cluster as probes see it: `status --check=cluster`, and HTTP from the start of a node."""

import json
import re
import shutil
import urllib.error
from pathlib import Path

from conditions import check_notice, provokes, seen_everywhere
from harness import PROGRAM, Cluster, LossyDisk, Network, Node, free_port, run, sql, until
from monitoring import get

AT_RISK = 11


def check(node, scope="=cluster"):
    result = run([PROGRAM, "status", node.mnt, f"--check{scope}"])
    return result.code, result.out


def wait_healthy(nodes, counts):
    def is_healthy():
        code, line = check(node)
        assert code == 0 and re.fullmatch(rf"ok: (leader|follower); {counts}\n", line), (node, code, line)
        return True

    for node in nodes:
        until(f"{node} finds the cluster healthy", is_healthy)


def wait_at_risk(nodes, cause):
    def is_reported():
        code, line = check(node)
        assert code == AT_RISK and line.startswith("at risk: ") and cause in line, (node, code, line)
        return True

    for node in nodes:
        until("the risk is reported", is_reported, 40)


def test_dead_or_frozen_voter_fails_the_cluster_check_on_every_node(cluster):
    leader, (follower, victim) = cluster.wait_follows(), cluster.followers()
    wait_healthy(cluster.nodes, "3 of 3 voters healthy, 2 needed")

    victim.pause()  # its connections stay up
    wait_at_risk([follower], f"{victim.address} does not answer")
    victim.resume()
    wait_healthy(cluster.nodes, "3 of 3 voters healthy, 2 needed")

    victim.kill9()
    cause = f"the next failure stops writes: 2 of 3 voters healthy, 2 needed; {victim.address} is not connected"
    wait_at_risk([leader, follower], cause)
    assert check(leader, "") == check(leader, "=node") == (0, "ok: leader\n")

    leader.kill9()
    until("the node's own failure comes first", lambda: check(follower)[0] == 3)


def test_standby_does_not_count_and_five_voters_survive_one_failure(workspace):
    cluster = Cluster(workspace, 5).start()
    first, second, third = cluster.followers()[:3]
    Node(workspace, "standby", options=["--role=standby"]).start(join=cluster.leader().address)
    first.kill9()
    wait_healthy([third], f"4 of 5 voters healthy, 3 needed; {first.address} is not connected")
    second.kill9()
    wait_at_risk([third], "3 of 5 voters healthy, 3 needed")


def test_follower_sees_that_the_disk_of_another_follower_hangs(workspace, db):
    cluster = Cluster(workspace)
    cluster.nodes[2] = hung = Node(workspace, "hung", disk=LossyDisk(workspace, "disk"))
    leader, follower, _ = cluster.start().nodes
    sql(leader, db, "CREATE TABLE t(a)")
    cluster.wait_shown(db)
    hung.disk.cut()
    sql(leader, db, "INSERT INTO t VALUES(1)")
    wait_at_risk([follower], f"2 of 3 voters healthy, 2 needed; {hung.address} ")
    hung.lose_power()


def test_leader_sees_that_its_followers_cannot_reach_each_other(workspace):
    network = Network(workspace, 3)
    cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader = cluster.have_lead(cluster.nodes[0])
    wait_healthy([leader], "3 of 3 voters healthy, 2 needed")
    network.ip("-n", network.names[1], "route", "add", "blackhole", network.hosts[2])
    cluster.nodes[2].kill9()  # spares the wait for the connections to time out
    cluster.nodes[2].start()
    wait_at_risk([leader], "does not reach the other followers")


def test_single_node_is_at_risk_and_a_wrong_scope_is_refused(shared_node):
    wait_at_risk([shared_node], "has one machine, and needs three")
    result = run([PROGRAM, "status", shared_node.mnt, "--check=all"])
    assert result.code == 2 and "node, cluster or application" in result.err, result


def test_http_answers_while_a_node_waits_for_its_peers_and_after_it_has_lost_them(workspace):
    port = free_port()
    first, second = Node(workspace, "n1", options=["--http", f"127.0.0.1:{port}"]), Node(workspace, "n2")
    peers = f"{first.address},{second.address}"
    first.launch(peers)

    def livez():
        try:
            return get(port, "/livez")
        except urllib.error.URLError:
            return None

    assert until("the port is open", livez) == (200, "alive\n")
    assert get(port, "/readyz") == (503, "not ready\n") and get(port, "/leader")[0] == 503
    for path in ("/status", "/events", "/history"):
        code, text = get(port, path)
        assert (code, json.loads(text)) == (503, {"state": "starting"})
    assert get(port, "/")[0] == 200
    code, metrics = get(port, "/metrics")
    assert code == 200 and "\ndqlitefs_ready 0\n" in metrics

    second.launch(peers)
    until("the node is ready", lambda: get(port, "/readyz")[0] == 200, 40)
    second.wait_mounted()
    until("both vote", lambda: [member["role"] for member in second.status()["members"]] == ["voter"] * 2)
    second.kill9()
    until("the node has lost its majority", lambda: get(port, "/readyz")[0] == 503)
    assert livez() == (200, "alive\n")


def test_every_unconventional_metric_name_has_a_conventional_twin(workspace):
    """The conventions are those of `promtool check metrics`: base units, and _total for counters alone."""
    cluster = Cluster(workspace, 2)
    port = free_port()
    cluster.nodes[1].options += ["--http", f"127.0.0.1:{port}"]
    sql(cluster.start().nodes[1], "app.db", "CREATE TABLE t(a)", busy_ms=20000)
    text = get(port, "/metrics")[1]
    types = dict(re.findall(r"^# TYPE (\w+) (\w+)", text, re.M))
    values = {name: float(value) for name, value in re.findall(r"^(\w+) (\S+)$", text, re.M)}
    counters = [name for name, kind in types.items() if (kind == "counter") != name.endswith("_total")]
    assert counters == ["dqlitefs_fetched_bytes"] and types["dqlitefs_fetched_bytes_total"] == "counter"
    old = [name for name in types if re.search("milli|micro|nano|_ms$|minutes|hours|days", name)]
    assert len(old) == 3
    for name in old:
        assert round(values[name.replace("_milliseconds", "_seconds")] * 1000) == values[name]


@provokes("restart-pending")
def test_node_reports_its_version_and_a_newer_installed_program(workspace):
    port = free_port()
    node = Node(workspace, "n1", options=["--http", f"127.0.0.1:{port}", "--no-protect"])
    node.program = str(shutil.copy(PROGRAM, workspace.base / "dqlitefs"))
    running = node.start().status()["program_version"]
    assert node.status()["pid"] == node.process.pid and node.status()["installed_version"] == running
    text = node.text_status()
    assert f"daemon   version {running}, pid {node.process.pid}\n" in text and "NOTICE" not in text
    assert f'\ndqlitefs_build_info{{version="{running}"}} 1\n' in get(port, "/metrics")[1]

    def install(content):
        (workspace.base / "new").write_bytes(content)
        (workspace.base / "new").chmod(0o755)
        (workspace.base / "new").replace(node.program)
        status = node.status()
        assert f"\ndqlitefs_installed_is_newer {status['installed_is_newer']:d}\n" in get(port, "/metrics")[1]
        return status["installed_version"], status["installed_is_newer"]

    def program(version):
        padded = version.ljust(len(running), "\0")
        return Path(PROGRAM).read_bytes().replace(f"dqlitefs {running}\0".encode(), f"dqlitefs {padded}\0".encode())

    assert install(program("0.9.0")) == ("0.9.0", False)  # as text, it sorts after 0.10.0
    assert install(b"#!/bin/sh\n") == (None, False)
    assert install(bytes(65520) + b"@(#)dqlitefs 10.10.0\0") == ("10.10.0", True)  # across two reads
    assert install(program("9.0.0")) == ("9.0.0", True)
    node.program = PROGRAM
    assert "version 9.0.0 is installed" in node.text_status()
    seen_everywhere([node], "restart-pending", as_user=False)


@provokes("format-held")
def test_follower_shows_the_versions_of_all_members_and_the_hold(workspace):
    cluster = Cluster(workspace)
    node, port = cluster.nodes[2], free_port()
    node.options += ["--http", f"127.0.0.1:{port}"]
    cluster.start()
    version, level = node.status()["program_version"], node.status()["format"]["reads"]

    def values(name):
        pattern = rf"^dqlitefs_{name}(?:{{.*?(?:version=\"([^\"]*)\")?}})? (\d+)$"
        return re.findall(pattern, get(port, "/metrics")[1], re.M)

    until("it has heard from all members", lambda: values("member_info") == [(version, "1")] * 3)
    assert values("member_format_reads") == [("", str(level))] * 3
    assert values("format_held") == [("", "0")] and "HELD" not in node.text_status()
    result = run([PROGRAM, "upgrade", "hold", cluster.leader().mnt])
    assert result.code == 0, result
    held = until("the hold has arrived", lambda: node.status()["format"]["held"])
    assert values("format_held") == [("", str(held))] and f"HELD at level {held}" in node.text_status()
    check_notice(node, "format-held")
    assert len(re.findall(rf" voter .* {re.escape(version)} +{level}\b", node.text_status())) == 3
