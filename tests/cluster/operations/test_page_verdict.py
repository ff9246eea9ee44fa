"""The page is green only while the cluster would survive a failure, and `status` agrees."""

import json
import re

from conditions import provokes, seen_everywhere
from harness import PROGRAM, Cluster, Node, run, sql, until
from monitoring import get
from status_page import needs_browser, serve_http, wait_page


@needs_browser
def test_page_is_green_only_with_three_voters_that_answer(workspace):
    cluster = Cluster(workspace, 2, ["--mode=single"])
    serve_http(cluster.nodes)
    leader, follower = cluster.start().nodes
    sql(leader, "a.db", "CREATE TABLE t(x)")
    page = wait_page(follower, "warn", "too-few-voters")
    assert ">Commits/s<" in page and ">Delegated to<" not in page
    assert ">Mode single: only the leader writes<" in page and re.search(r">Disk: [\d,.]+ \w+ free of ", page)
    assert "WARNING  too-few-voters" in leader.text_status()

    third = Node(workspace, "n3", options=["--mode=single"]).start(join=leader.address)
    until("three voters are healthy", lambda: run([PROGRAM, "status", follower.mnt, "--check=cluster"]).code == 0)
    wait_page(follower, "good", "Healthy")
    assert "too-few-voters" not in leader.text_status()

    third.pause()  # it keeps its connections
    wait_page(follower, "bad", f"{third.address} does not answer", "The next failure")
    third.resume()


@provokes("disk-low")
def test_little_free_space_is_reported_before_the_disk_is_full(workspace):
    node = Node(workspace, "n1")
    serve_http([node])
    assert run(["mount", "-t", "tmpfs", "-o", "size=400M", "small", node.data]).code == 0
    node.start().wait_settled()
    disk = node.status()["disk"]
    assert disk["size_bytes"] == 400 << 20 and not disk["low"] and "disk-low" not in node.text_status()

    assert run(["fallocate", "-l", disk["free_bytes"] - (30 << 20), node.data / ".dqlitefs" / "filler"]).code == 0
    until("the space is low", lambda: node.status()["disk"]["low"])
    seen_everywhere([node], "disk-low")
    assert int(re.search(r"^dqlitefs_disk_free_bytes (\d+)", get(node.http, "/metrics")[1], re.M)[1]) < 40 << 20


def test_quorum_route_names_the_voter_that_lacks_an_entry(workspace):
    cluster = Cluster(workspace, 2)
    serve_http(cluster.nodes)
    leader, _ = cluster.start().nodes
    sql(leader, "a.db", "CREATE TABLE t(x)")
    index = leader.status()["commit_index"]

    def causes(after):
        voters = json.loads(get(leader.http, f"/quorum?after={after}")[1])["unhealthy"]
        return [(each["code"], each["why"]) for each in voters]

    until("both have the entry", lambda: causes(index) == [])
    assert causes(index + 1000) == [("lacks-entries", "lacks committed entries")] * 2


def test_node_that_returns_alone_or_late_shows_no_false_emptiness_and_no_false_burst(workspace):
    cluster = Cluster(workspace)
    serve_http(cluster.nodes)
    leader, late = cluster.start().wait_follows(), cluster.followers()[0]
    sql(leader, "a.db", "CREATE TABLE t(x)")
    cluster.wait_equal()
    late.kill9()
    sql(leader, "a.db", "INSERT INTO t VALUES(1);" * 200)
    for node in cluster.running:
        node.kill9()

    def history():
        return json.loads(get(late.http, "/history")[1])

    late.start()
    text = late.text_status()
    assert "incomplete until this node has caught up" in text and "no databases yet" not in text, text
    until("it has taken a sample", lambda: history()["last"])
    cluster.restart_dead()
    cluster.wait_equal()
    caught_up = history()["last"]
    until("it takes another", lambda: history()["last"] > caught_up)
    answer = history()
    assert sum(rate for rate, _, _ in answer["samples"]) * answer["seconds"] < 100, answer
