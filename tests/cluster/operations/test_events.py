"""What tells of a cluster: `dqlitefs events`, the web page, and what Prometheus and Grafana make of the metrics."""

import json
import re
import subprocess

import pytest

from browser import BROWSER, browse
from credentials import issue
from harness import PROGRAM, TOP, Cluster, Workspace, free_port, run, sql, until
from monitoring import Events, get


@pytest.fixture(scope="module")
def cluster():
    with Workspace() as workspace:
        workspace.base.chmod(0o755)  # so that the page names the databases
        cluster = Cluster(workspace)
        certificates = issue(workspace, [node.name for node in cluster.nodes])
        for node in cluster.nodes:
            node.http = free_port()
            node.options += ["--http", f"127.0.0.1:{node.http}", "--tls", str(certificates / node.name)]
        yield cluster.start()


def test_events_tell_of_the_lead_members_and_databases(cluster):
    leader = cluster.wait_follows()
    other, third = cluster.followers()
    name = "a\n\x1b[2J.db"
    seen = {node: Events(node, "--recent") for node in cluster.nodes}
    for events in seen.values():
        events.wait("ready")
    sql(leader, name, "CREATE TABLE t(a)", busy_ms=10000)
    for events in seen.values():
        events.wait("database-made", database=name)
    run([PROGRAM, "transfer", str(leader.mnt), "--to", other.address])
    ids = {node: node.status()["node"] for node in cluster.nodes}
    assert seen[leader].wait("lead-lost", node=ids[other])["text"].endswith("handed over by 'dqlitefs transfer'")
    seen[other].wait("lead-won", node=ids[other])
    seen[third].wait("lead-moved", node=ids[other])
    third.kill9()
    seen[other].wait("member-gone", node=ids[third])
    assert seen[third].process.wait(20) == 1
    third.start()
    seen[other].wait("member-back", node=ids[third])
    cluster.wait_follows()
    run(["rm", str(cluster.leader().path(name))])
    seen[leader].wait("database-removed", database=name)
    numbers = [event["number"] for event in seen[leader].all()]
    assert numbers == sorted(set(numbers))
    # For people: one line each, whatever a database is called.
    lines = subprocess.Popen([PROGRAM, "events", str(leader.mnt), "--recent"], stdout=subprocess.PIPE, text=True)
    leader.workspace.children.append(lines)
    made = next(line for line in lines.stdout if "database-made" in line)
    assert made.endswith("a\\n\\x1b[2J.db was created\n")
    lines.kill()


def test_dashboard_and_alerts_use_metrics_that_there_are(cluster):
    leader = cluster.wait_follows()
    sql(leader, "b.db", "CREATE TABLE t(a)", busy_ms=10000)
    archiver = subprocess.Popen([PROGRAM, "archive", leader.mnt, cluster.workspace.base / "archive"])
    cluster.workspace.children.append(archiver)
    until("the archive is watched", lambda: leader.status()["archives"])
    archiver.terminate()
    printed = set(re.findall(r"^(?:# TYPE )?(dqlitefs_\w+)", get(leader.http, "/metrics")[1], re.M))
    for name in ("prometheus-alerts.yml", "grafana-dashboard.json"):
        text = (TOP / "packaging" / name).read_text()
        used = set(re.findall(r"\bdqlitefs_[a-z_0-9]+", text))
        assert len(used) > 8 and used <= printed, (name, used - printed)
    json.loads(text)


def test_history_counts_commits_and_their_time(cluster):
    leader = cluster.wait_follows()
    sql(leader, "c.db", "CREATE TABLE t(a)", busy_ms=10000)

    def samples(after=0):
        return json.loads(get(leader.http, f"/history?after={after}")[1])

    until("a sample of it", lambda: any(rate > 0 and mean and p99 for rate, mean, p99 in samples()["samples"]))
    before = samples()["last"] - 1
    answer = samples(before)
    assert len(answer["samples"]) == answer["last"] - before


@pytest.mark.skipif(not BROWSER, reason="needs a browser (apt-get install chromium, or DQLITEFS_BROWSER=PATH)")
def test_page_shows_the_cluster_whatever_its_databases_are_called(cluster):
    leader = cluster.wait_follows()
    gone = cluster.followers()[0]
    sql(leader, "<img src=x onerror=alert(1)>\n.db", "CREATE TABLE t(a)", busy_ms=10000)
    gone.kill9()
    events = Events(leader, "--recent")
    events.wait("member-gone", node=next(m["node"] for m in leader.status()["members"] if m["address"] == gone.address))

    def look():
        page = browse(leader.http)
        health = re.search(r'<div id="health".*?</div>', page)[0]
        assert f"no connection to {gone.address}<" in health, health  # or it has no answer yet
        return page

    page = until("the page says that a member is gone", look)
    assert '<td class="any" dir="auto">&lt;img src=x onerror=alert(1)&gt;\\n.db</td>' in page
    assert "<img" not in page
    assert f"{gone.address} is not connected" in page
    assert "2 of 3 voters connected" in page and "majority-at-risk" in page
    assert f">version {leader.status()['program_version']}<" in page
    assert ">Cluster traffic: TLS with certificates<" in page
    gone.start()
