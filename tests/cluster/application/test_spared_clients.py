"""In the mode all, a node that goes out of service fails /readyz, and stops its instance once the balancer knows."""

import json
import re
import subprocess
import sys
import time
from contextlib import suppress

import pytest

import small_disks
from harness import PROGRAM, TOP, Cluster, Node, SqlError, Workspace, free_port, run, sql, until
from monitoring import get, readyz, with_http
from supervised import states
from tiebreakers import Trio

disks = small_disks.disks  # a fixture

INTERVAL_S = 2  # of the test's balancer; the node waits for its next request more than twice as long
AWAITS = "waiting for the load balancer"


class Site:
    """guestbook.py on every node."""

    def __init__(self, workspace):
        self.cluster = Cluster(workspace)
        self.nodes = [with_http(node) for node in self.cluster.nodes]
        self.cluster.start()
        sql(self.nodes[0], "guestbook.db", "PRAGMA journal_mode=WAL; CREATE TABLE entries(name PRIMARY KEY)")
        self.supervisors = [self.supervise(node) for node in self.nodes]

    @staticmethod
    def supervise(node):
        node.site_port = free_port()
        configuration = {"directory": str(node.mnt), "port": node.site_port, "is_shared": True, "busy_seconds": 60}
        (node.dir / "site.json").write_text(json.dumps(configuration))
        health = f"--health=curl -fs --noproxy '*' http://127.0.0.1:{node.site_port}/"
        command = [sys.executable, "-BS", TOP / "tests/cluster/workers/guestbook.py", "site.json"]
        return subprocess.Popen([PROGRAM, "run", node.mnt, "--settle=0", health, "--", *command], cwd=node.dir)

    def settle(self):
        self.cluster.restart_dead()
        self.cluster.wait_follows()
        until("all instances run", lambda: all([*states(n).values()] == ["running"] * 3 for n in self.nodes), 60)

    def pids(self):
        return [int(get(node.site_port, "/")[1]) for node in self.nodes]


@pytest.fixture(scope="module")
def started():
    with Workspace() as workspace:
        site = Site(workspace)
        yield site
        for supervisor in site.supervisors:
            supervisor.terminate()
        for supervisor in site.supervisors:
            supervisor.wait(60)


@pytest.fixture
def site(started):
    started.settle()
    return started


def poll_as_a_balancer(node):
    until("it is ready", lambda: readyz(node) == 200)
    for _ in range(2):
        time.sleep(INTERVAL_S)
        assert readyz(node) == 200


def listens(node):
    return run(["curl", "-s", "--noproxy", "*", f"http://127.0.0.1:{node.site_port}/"]).code == 0


def drill(node, *options):
    result = run([PROGRAM, "drill", node.mnt, "--json", *options], 120)
    answer = json.loads(result.out)
    assert result.code == (answer["result"] != "passed"), result
    return answer


@pytest.mark.parametrize("verb", ["drain", "umount", pytest.param("SIGTERM", marks=pytest.mark.soak)])
def test_instance_writes_until_the_balancer_has_been_refused(site, verb):
    node = site.cluster.leader()
    poll_as_a_balancer(node)
    if verb == "SIGTERM":
        command = node.process
        command.terminate()
        until("the daemon waits", lambda: AWAITS in node.log_text())
    else:
        command = subprocess.Popen([PROGRAM, verb, node.mnt], stderr=subprocess.PIPE, text=True)
        assert any(AWAITS in line for line in command.stderr)
    assert readyz(node) == 503
    assert get(node.site_port, f"/{verb}", "POST")[0] == 200
    assert readyz(node) == 503 and command.poll() is None and readyz(node) == 503
    command.communicate(timeout=60)
    assert command.returncode == 0 and not listens(node)
    if verb != "drain":
        node.wait_ended()
        return
    assert get(node.http, "/readyz")[1].startswith("drained") and get(node.http, "/readyz/reads")[0] == 503
    assert f"{node.address} is drained" in drill(node, "--all")["reason"]
    assert run([PROGRAM, "drain", node.mnt, "--undo"]).code == 0


def test_drill_restarts_the_leaders_instance_and_no_other(site):
    node, before, term = site.nodes[0], site.pids(), site.nodes[0].status()["term"]
    answer = drill(node)
    assert answer["result"] == "passed" and not answer["had_balancer"], answer
    until("leadership has moved", lambda: node.status()["term"] > term)
    assert [old != new for old, new in zip(before, site.pids())] == [n.address == answer["to"] for n in site.nodes]
    assert "no member elsewhere:1" in drill(node, "--to=elsewhere:1")["reason"]
    silent = drill(node, f"--url=http://127.0.0.1:{free_port()}/")
    assert silent["result"] == "refused" and "gave no answer" in silent["reason"]


@pytest.mark.soak
def test_drill_of_all_kills_each_instance(site):
    before = site.pids()
    answer = drill(site.nodes[0], "--all", "--crash")
    assert [visit["result"] for visit in answer["visits"]] == ["passed"] * 3 and not set(before) & set(site.pids())
    until("it is on record", lambda: "\ntour     passed" in site.nodes[0].text_status())


@pytest.mark.soak
def test_drill_fails_if_the_url_depends_on_the_machine_or_its_instance_stays_down(site):
    node = site.nodes[0]
    answer = drill(node, "--to", node.address, f"--url=http://127.0.0.1:{node.site_port}/")
    assert answer["result"] == "failed" and "gave no answer" in answer["reason"], answer
    site.settle()
    assert drill(node, "--to", node.address, f"--url=http://127.0.0.1:{site.nodes[1].site_port}/")["result"] == "passed"
    (node.dir / "site.json").rename(node.dir / "lost.json")
    answer = drill(node, "--to", node.address)
    (node.dir / "lost.json").rename(node.dir / "site.json")
    assert answer["result"] == "failed" and "exited with code 1" in answer["reason"], answer


def test_drill_refuses_a_command_whose_return_it_could_not_check(workspace):
    node, starts = Cluster(workspace).start().nodes[0], workspace.base / "starts"
    starts.touch()
    command = ["sh", "-c", 'echo >>"$0"; exec sleep 1000', starts]
    workspace.children.append(subprocess.Popen([PROGRAM, "run", node.mnt, "--settle=0", "--", *command]))
    until("it has started", starts.read_text)
    answer = drill(node, "--to", node.address)
    assert answer["result"] == "refused" and "lacks --health" in answer["reason"], answer
    assert starts.read_text() == "\n"


def test_clients_only_fails_readyz_and_leaves_the_instance(site):
    node, before = site.nodes[0], site.pids()
    assert run([PROGRAM, "drain", node.mnt, "--clients-only"], 60).code == 0
    assert readyz(node) == 503 and get(node.site_port, "/kept", "POST")[0] == 200
    assert run([PROGRAM, "drain", node.mnt, "--undo"]).code == 0
    until("it is ready", lambda: readyz(node) == 200)
    assert site.pids() == before


@pytest.mark.parametrize("options", [["-o", "ro"], ["--role=standby"]], ids=["ro", "standby"])
def test_node_that_only_reads_is_ready_only_for_that(node, options):
    reader = with_http(Node(node.workspace, "reader", options=options)).start(node.address)
    until("it reads", lambda: get(reader.http, "/readyz/reads")[0] == 200)
    assert get(reader.http, "/readyz") == (503, "read-only: programs cannot write on this node\n")


def test_drained_server_is_ready_once_no_other_server_is_left(workspace):
    trio = Trio(workspace)
    for node in trio.servers:
        with_http(node)
    leader, other = trio.start().leader_and_other()
    assert run([PROGRAM, "drain", other.mnt]).code == 0 and readyz(other) == 503
    leader.stop()
    until("it serves again", lambda: readyz(other) == 200)


def test_node_with_a_full_disk_is_not_ready(workspace, disks, db):
    node = with_http(Node(workspace, "full", options=small_disks.OPTIONS))
    disk = disks(node)
    node.start()
    sql(node, db, "CREATE TABLE t(x)")
    disk.keep_full()

    def is_refused():
        with suppress(SqlError):
            sql(node, db, "INSERT INTO t VALUES(randomblob(400000))")
        return get(node.http, "/readyz") == (503, "read-only: the disk is full\n")

    until("/readyz names the disk", is_refused)
    for manifest in "kubernetes.yaml", "chart/templates/statefulset.yaml":
        path = re.search(r"startupProbe:.*?path: ([/a-z]+)", (TOP / "packaging" / manifest).read_text(), re.S)[1]
        until("a pod's application could start, to make room", lambda path=path: get(node.http, path)[0] == 200)


def test_umount_waits_for_no_single_request(node):
    node.stop()
    with_http(node).start()
    until("it is ready", lambda: node.status()["can_write"] and node.status()["reads"]["fresh"])
    assert readyz(node) == 200
    result = run([PROGRAM, "umount", node.mnt])
    assert (result.code, result.err) == (0, ""), result
