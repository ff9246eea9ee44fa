"""What monitoring and load balancers ask by HTTP."""

import json
import socket

import pytest

from freshness import fresh_nodes
from harness import Cluster, Workspace, free_port, sql, until
from monitoring import LINE, get


def start_served(workspace):
    workspace.base.chmod(0o755)  # so that the metrics name the databases
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        node.http = free_port()
        node.options += ["--http", f"127.0.0.1:{node.http}"]
    fresh_nodes(cluster.start())  # a node that serves is not ready until it has a read lease
    return cluster


@pytest.fixture(scope="module")
def served():
    with Workspace() as workspace:
        yield start_served(workspace)


def test_load_balancer_finds_the_leader(workspace):
    served = start_served(workspace)
    leader = served.wait_follows()
    for node in served.nodes:
        until("it is ready", lambda node=node: get(node.http, "/readyz") == (200, "ready\n"))
        expected = (200, "leader\n") if node is leader else (503, leader.address + "\n")
        assert get(node.http, "/leader") == expected
    leader.kill9()
    new = served.wait_leader(other_than=leader)
    until("the new one says so", lambda: get(new.http, "/leader")[0] == 200)
    [other] = [node for node in served.nodes if node not in (leader, new)]
    new.kill9()
    until("no majority, no leader", lambda: get(other.http, "/leader")[0] == 503)
    until("nor is it ready", lambda: get(other.http, "/readyz")[0] == 503)


def test_metrics_are_well_formed_whatever_databases_are_called(served):
    leader = served.leader()
    name = 'a "b" \\ c\n.db'
    sql(leader, name, "CREATE TABLE t(a)")
    code, text = get(leader.http, "/metrics")
    assert code == 200
    metrics = {}
    for line in text.splitlines():
        if not line.startswith("# "):
            assert LINE.fullmatch(line), line
            key, value = line.rsplit(" ", 1)
            metrics[key] = float(value)
    for name in ("commit", "log_write"):
        times = [value for key, value in metrics.items() if key.startswith(f"dqlitefs_{name}_seconds_bucket")]
        assert times == sorted(times) and times[-1] == metrics[f"dqlitefs_{name}_seconds_count"] > 0
        assert metrics[f"dqlitefs_{name}_seconds_sum"] > 0
    assert metrics["dqlitefs_leader"] == 1 and metrics["dqlitefs_ready"] == 1
    versions = [value for key, value in metrics.items() if key.startswith("dqlitefs_database_version")]
    assert len(versions) == 1 and versions[0] > 0 and 'database=""' not in text
    assert sum("member_connected" in key for key in metrics) == 3
    assert json.loads(get(leader.http, "/status")[1])["role"] == "leader"


def test_odd_requests_are_answered_and_hold_nobody_up(served):
    port = served.leader().http
    assert get(port, "/nothing")[0] == 404 and get(port, "/../etc/passwd")[0] == 404
    for number in ("", "x", "-1", "99999999999999999999"):
        assert get(port, f"/events?after={number}")[0] == get(port, f"/history?after={number}")[0] == 200
    assert get(port, "/status", "POST")[0] == 405
    silent = [socket.create_connection(("127.0.0.1", port)) for _ in range(20)]
    silent += [socket.create_connection(("127.0.0.1", port), 10, ("127.0.0.2", 0)) for _ in range(300)]
    silent[0].sendall(b"\0" * 100000)
    assert get(port, "/readyz")[0] == 200
    for one in silent:
        one.close()
