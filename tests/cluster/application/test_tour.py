"""`dqlitefs drill --all` on three nodes with a network namespace each, whose `run` supervises a small server."""

import contextlib
import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from harness import PROGRAM, Cluster, Workspace, run, until
from segment import Segment
from supervised import states
from tiebreakers import Trio as TwoAndTiebreaker

# Files in the node's directory steer it: "broken" ends it, "sick" fails its check, and "host" names where it listens.
# "slow" has the seconds before it listens, and "brief" ends it soon after its last client.
# With "claims", it owns a file in the mount until an orderly stop. "service" names a host to which it stays connected.
SERVER = """import os, signal, socket, sys, time
if os.path.exists("broken"):
    sys.exit(3)
if os.path.exists("slow"):
    open("up", "w").close()
    time.sleep(int(open("slow").read()))
if os.path.exists("claims"):
    claim = open("claims").read()
    if os.path.exists(claim) and open(claim).read() != os.getcwd():
        sys.exit(4)
    open(claim, "w").write(os.getcwd())
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(os.remove(claim)))
if os.path.exists("service"):
    service = socket.create_connection((open("service").read(), 6379))
server = socket.create_server((open("host").read() if os.path.exists("host") else "", 8080))
with open(sys.argv[1], "a") as starts:
    print(os.getcwd(), file=starts)
open("up", "w").close()
while True:
    with server.accept()[0] as client:
        signal.setitimer(signal.ITIMER_REAL, 0.5 * os.path.exists("brief"))
        client.recv(1)
"""
RIVAL = """import pathlib, signal, socket, time
names = ["renamed1", "renamed2"]
signal.signal(signal.SIGUSR1, lambda *_: pathlib.Path("/proc/self/comm").write_text(names.pop(0)))
server = socket.create_server(("", 8080))
print(flush=True)
time.sleep(600)
"""
OPTIONS = ["--on-leader", "--settle=0", "--failover-after=3", "--health-interval=0.2"]
HEALTH = "--health=[ -e up -a ! -e sick ]"


@pytest.fixture(scope="module")
def network():
    with Workspace() as workspace:
        segment = Segment(workspace, 3)
        yield segment, Cluster(workspace, 3, ["--mode=single"], segment.hosts[:3], segment.prefixes()[:3]).start()


class Trio:
    """The application runs on `home`. A tour visits `first`, and then `second`."""

    def __init__(self, segment, cluster):
        self.segment, self.cluster, self.log = segment, cluster, cluster.workspace.base / "starts"
        self.home = cluster.wait_follows()
        order = [member["address"] for member in self.home.status()["members"]]
        self.first, self.second = sorted(cluster.followers(), key=lambda node: order.index(node.address))
        self.supervisors = [self.supervise(node) for node in cluster.nodes]

    def wait_ready(self):
        self.wait_runs_on(self.home)
        until("its port is known", lambda: self.ports() == [8080])
        self.log.write_text("")

    def ports(self):
        """Those that `run` on `home` has reported."""
        status = self.home.status()
        return [port for fact in status["facts"][status["node"]].values() for _, _, port in fact.get("ports", [])]

    def supervise(self, node):
        command = [PROGRAM, "run", node.mnt, *OPTIONS, HEALTH, "--", "/usr/bin/python3", "-Sc", SERVER, self.log]
        return self.segment.start(self.cluster.nodes.index(node), *command, cwd=node.dir)

    def close(self):
        for process in self.supervisors:
            process.terminate()
        for process in self.supervisors:
            process.wait(60)
        for node in self.cluster.nodes:
            for name in "broken", "sick", "host", "slow", "brief", "claims", "service", "up":
                (node.dir / name).unlink(missing_ok=True)

    def wait_runs_on(self, leader):
        expected = {node.address: "running" if node is leader else "standby" for node in self.cluster.nodes}
        until("all know the states", lambda: all(states(node) == expected for node in self.cluster.nodes))

    def restart(self):
        for verb in "stop", "start":
            assert run([PROGRAM, "app", verb, self.home.mnt]).code == 0
        self.wait_runs_on(self.home)

    def break_home(self):
        for name in "broken", "sick":
            (self.home.dir / name).touch()

    def starts(self):
        return [next(n for n in self.cluster.nodes if str(n.dir) == line) for line in self.log.read_text().splitlines()]

    def start_tour(self):
        """Returns the command while the tour waits for the health check on `first`."""
        (self.first.dir / "sick").touch()
        command = ["env", "--default-signal=INT", PROGRAM, "drill", self.home.mnt, "--all"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        until("it starts on the first standby", lambda: self.starts() == [self.first])
        return process

    def failed_visits(self):
        return {entry["address"] for entry in self.home.status()["conditions"] if entry["name"] == "tour-failed"}


@pytest.fixture
def trio(network):
    trio = Trio(*network)
    with contextlib.closing(trio):
        trio.wait_ready()
        yield trio


def tour(node, *options):
    result = run([PROGRAM, "drill", node.mnt, "--all", "--json", *options], 150)
    answer = json.loads(result.out)
    assert result.code == (0 if answer["result"] in ("passed", "skipped") else 1), result
    return answer


def worker_of(process):
    return int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())


def route(answer):
    return [(visit["to"], visit["result"]) for visit in answer["visits"]]


def test_tour_from_a_standby_reaches_every_machine_and_ends_where_it_began(trio):
    answer = tour(trio.second)
    assert (answer["result"], answer["from"], answer["ended_on"]) == ("passed", trio.home.address, trio.home.address)
    assert trio.starts() == [trio.first, trio.second, trio.home]
    assert [visit["reached"] for visit in answer["visits"]] == [True] * 3
    assert [visit["is_return"] for visit in answer["visits"]] == [False, False, True]


def test_failed_visit_returns_the_application_and_stays_a_condition_until_a_tour_passes(trio):
    (trio.first.dir / "broken").touch()
    answer = tour(trio.home)
    others = [(node.address, "passed") for node in (trio.home, trio.second, trio.home)]
    assert route(answer) == [(trio.first.address, "failed"), *others]
    assert f"failed on {trio.first.address} (it exited with code 3)" in answer["reason"]
    until("the cluster remembers it", lambda: trio.failed_visits() == {trio.first.address})
    (trio.first.dir / "broken").unlink()
    assert tour(trio.home, "--scheduled")["result"] == "passed"
    until("the condition ends", lambda: not trio.failed_visits())


def test_failed_return_leaves_the_application_where_it_has_last_worked(trio):
    (trio.home.dir / "broken").touch()
    answer = tour(trio.home)
    assert route(answer)[2:] == [(trio.home.address, "failed"), (trio.second.address, "passed")]
    assert (answer["result"], answer["ended_on"]) == ("failed", trio.second.address)


def test_listener_on_loopback_fails_a_tour_and_a_single_drill(trio):
    (trio.second.dir / "host").write_text("127.0.0.1")
    answer = tour(trio.home)
    assert (answer["visits"][1]["reached"], answer["ended_on"]) == (False, trio.home.address)
    missed = f"port 8080 was not reached on {trio.second.address}: the application listens only on loopback"
    assert answer["result"] == "failed" and missed in answer["reason"]
    result = run([PROGRAM, "drill", trio.home.mnt, "--to", trio.second.address], 150)
    assert result.code == 1 and missed in result.err and "to move back" in result.err, result
    answer = json.loads(run([PROGRAM, "drill", trio.home.mnt, "--json"], 150).out)
    assert (answer["result"], answer["reached"]) == ("passed", None), "nothing could be reached before"


def test_tour_that_begins_on_a_shut_out_machine_does_not_clear_its_failed_visit(trio):
    (trio.second.dir / "host").write_text("127.0.0.1")
    assert tour(trio.home)["result"] == "failed"
    assert run([PROGRAM, "transfer", trio.home.mnt, "--to", trio.second.address]).code == 0
    trio.wait_runs_on(trio.second)
    answer = tour(trio.second)
    assert route(answer)[2] == (trio.second.address, "failed") and answer["ended_on"] != trio.second.address
    assert trio.failed_visits() == {trio.second.address}


@pytest.mark.parametrize("cause", ["transfer", "failure", "drill"])
def test_handover_prefers_the_standby_that_has_passed(trio, cause):
    (trio.first.dir / "host").write_text("127.0.0.1")
    assert tour(trio.home)["result"] == "failed"
    until("the cluster remembers it", lambda: trio.failed_visits() == {trio.first.address})
    trio.wait_ready()
    if cause == "failure":
        trio.break_home()
    else:
        assert run([PROGRAM, cause, trio.home.mnt], 60).code == 0
    until("it starts on a standby", trio.starts)
    assert trio.starts() == [trio.second]


def test_elected_standby_that_has_failed_its_visit_hands_the_application_on(trio):
    (trio.first.dir / "host").write_text("127.0.0.1")
    assert tour(trio.home)["result"] == "failed"
    until("the cluster remembers it", lambda: trio.failed_visits() == {trio.first.address})
    trio.wait_ready()
    trio.second.kill9()
    trio.home.path("only the first standby can win now").write_text("x")
    trio.home.kill9()
    try:
        trio.second.start()
        until("it runs on the good standby", lambda: states(trio.second).get(trio.second.address) == "running")
    finally:
        trio.home.start()
    trio.wait_runs_on(trio.second)
    assert "handed over because this node has failed its visit" in trio.first.log_text()


def test_standby_that_has_failed_its_visit_gets_the_application_if_no_other_can(trio):
    for node in trio.first, trio.second:
        (node.dir / "host").write_text("127.0.0.1")
    assert tour(trio.home)["result"] == "failed"
    until("the cluster remembers it", lambda: trio.failed_visits() == {trio.first.address, trio.second.address})
    trio.wait_ready()
    trio.break_home()
    [there] = until("it starts on a standby", trio.starts)
    until("it is healthy", lambda: states(there)[there.address] == "running")
    other = trio.second if there is trio.first else trio.first
    assert run([PROGRAM, "drain", trio.home.mnt]).code == 0
    try:
        assert run([PROGRAM, "drill", there.mnt], 60).code == 0
        until("it has noted its start", lambda: trio.starts() == [there, other])  # "up" is left from the tour
    finally:
        assert run([PROGRAM, "drain", trio.home.mnt, "--undo"]).code == 0


def take_port_of_first(trio):
    """Starts another program on the application's port, and returns it when the leader knows."""
    index = trio.cluster.nodes.index(trio.first)
    rival = trio.segment.start(index, "/usr/bin/python3", "-Sc", RIVAL, stdout=subprocess.PIPE)
    trio.supervisors.append(rival)
    rival.stdout.readline()
    trio.wait_ready()
    trio.supervisors[index].terminate()  # a new `run` compares the ports at once
    trio.supervisors[index].wait(60)
    trio.supervisors[index] = trio.supervise(trio.first)
    until("the leader knows", lambda: taken_ports(trio.home))
    return rival


def taken_ports(node):
    return "".join(entry["message"] for entry in node.status()["conditions"] if entry["name"] == "standby-port-taken")


def has_no_port(node):
    status = node.status()
    return any(fact.get("ports") == [] for fact in status["facts"][status["node"]].values())


def test_taken_port_counts_while_the_new_instance_has_no_port(trio):
    rival = take_port_of_first(trio)
    (trio.home.dir / "slow").write_text("600")
    (trio.home.dir / "sick").touch()
    until("the new instance has been observed", lambda: has_no_port(trio.home))
    rival.send_signal(signal.SIGUSR1)
    until("the standby has looked again", lambda: "8080 by renamed1" in taken_ports(trio.home))
    (trio.home.dir / "sick").unlink()
    trio.wait_runs_on(trio.home)  # without --health, every new instance is in this state
    rival.send_signal(signal.SIGUSR1)
    until("the standby has looked once more", lambda: "8080 by renamed2" in taken_ports(trio.home))


@pytest.mark.soak
def test_taken_port_stops_counting_if_the_application_runs_without_one(trio):
    take_port_of_first(trio)
    (trio.home.dir / "slow").write_text("600")
    trio.restart()
    until("the condition ends", lambda: not taken_ports(trio.home), 150)


def test_handover_avoids_the_standby_whose_port_is_taken(trio):
    assert tour(trio.home)["result"] == "passed"
    take_port_of_first(trio)
    refusal = json.loads(run([PROGRAM, "drill", trio.home.mnt, "--to", trio.first.address, "--json"], 60).out)["reason"]
    assert refusal.startswith(f"a port of the application is taken on {trio.first.address}"), refusal
    known = len(trio.home.log_text())
    trio.break_home()
    until("it starts on the other standby", lambda: trio.starts() == [trio.second])
    until("the handover is logged", lambda: f"to={trio.second.status()['node']}" in trio.home.log_text()[known:])


def test_instance_that_ends_just_after_it_has_opened_its_port_fails_the_visit(trio):
    (trio.second.dir / "brief").touch()
    answer = tour(trio.home)
    assert (route(answer)[1], answer["ended_on"]) == ((trio.second.address, "failed"), trio.home.address)


def test_tour_waits_for_the_port_of_an_application_that_has_just_started(trio):
    (trio.home.dir / "slow").write_text("5")
    (trio.second.dir / "host").write_text("127.0.0.1")
    trio.restart()
    until("it has no port", lambda: not trio.ports())
    answer = tour(trio.home)
    assert (answer["result"], [visit["reached"] for visit in answer["visits"]]) == ("failed", [True, False, True])


def test_application_on_loopback_must_listen_on_each_standby(trio):
    for node in trio.cluster.nodes:
        (node.dir / "host").write_text("127.0.0.1")
    (trio.second.dir / "slow").write_text("1000")
    trio.restart()
    answer = tour(trio.home, "--timeout=8")
    assert [visit["result"] for visit in answer["visits"]] == ["passed", "failed", "passed"], answer
    assert "does not listen" in answer["reason"] and answer["visits"][0]["reached"] is None


def test_tour_whose_service_is_stopped_takes_the_application_home(trio):
    with trio.start_tour() as process:
        for pid in worker_of(process), process.pid:  # the other way, the worker may be gone before its turn
            os.kill(pid, signal.SIGTERM)
        assert "it was interrupted" in process.communicate(timeout=100)[1]
    assert trio.starts() == [trio.first, trio.home]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["SIGINT", "SIGKILL"])
def test_killed_tour_takes_the_application_home(trio, number):
    with trio.start_tour() as process:
        process.send_signal(number)
        assert "it was interrupted" in process.communicate(timeout=100)[1] and process.returncode == -number
    trio.wait_runs_on(trio.home)
    assert trio.starts() == [trio.first, trio.home] and trio.first.address not in trio.failed_visits()


@pytest.mark.soak
def test_application_returns_after_all_processes_of_a_tour_were_killed(trio):
    with trio.start_tour() as process:
        os.kill(worker_of(process), signal.SIGKILL)
        process.communicate()
    (trio.first.dir / "sick").unlink()
    trio.wait_runs_on(trio.home)
    assert trio.starts() == [trio.first, trio.home]


@pytest.mark.soak
def test_failover_resumes_after_all_processes_of_a_tour_were_killed(trio):
    with trio.start_tour() as process:
        os.kill(worker_of(process), signal.SIGKILL)
        assert "the tour was killed" in process.communicate()[1] and process.returncode == 1
    (trio.first.dir / "broken").touch()
    assert run([PROGRAM, "app", "stop", trio.home.mnt]).code == 0
    assert run([PROGRAM, "app", "start", trio.home.mnt, "--timeout=0"]).code == 0
    until("it runs elsewhere", lambda: "running" in states(trio.home).values(), 90)


def test_second_tour_and_the_timer_of_the_visited_machine_leave_a_tour_alone(trio):
    with trio.start_tour() as process:
        for node, options, expected in (trio.second, [], "refused"), (trio.first, ["--scheduled"], "skipped"):
            answer = tour(node, *options)
            assert (answer["result"], answer["reason"]) == (expected, "another tour is under way")
        (trio.first.dir / "sick").unlink()
        out, err = process.communicate(timeout=100)
    assert (process.returncode, err) == (0, "") and "another machine reaches it at port 8080" in out
    assert "not checked: that clients get an answer, through any proxy" in out
    assert trio.starts() == [trio.first, trio.second, trio.home]


def test_scheduled_tour_leaves_followers_and_an_impaired_cluster_alone(trio):
    def skipped(node):
        answer = tour(node, "--scheduled")
        assert (answer["result"], answer["visits"]) == ("skipped", []), answer
        return answer["reason"]

    assert skipped(trio.first) == "this node is not the leader"
    assert run([PROGRAM, "drain", trio.first.mnt]).code == 0
    assert skipped(trio.home) == f"{trio.first.address} is drained"
    assert run([PROGRAM, "drain", trio.first.mnt, "--undo"]).code == 0
    trio.second.kill9()
    until("it is missed", lambda: not all(member["connected"] for member in trio.home.status()["members"]))
    assert skipped(trio.home) == f"{trio.second.address} is not connected"
    trio.second.start()
    assert run([PROGRAM, "app", "stop", trio.home.mnt]).code == 0
    assert "dqlitefs app start" in skipped(trio.home)
    assert trio.starts() == []
    assert run([PROGRAM, "app", "start", trio.home.mnt]).code == 0


def test_standby_that_cannot_be_visited_fails_the_tour_but_leaves_no_alarm(trio):
    before, last = trio.failed_visits(), trio.home.status()["tour"]["last"]
    assert run([PROGRAM, "drain", trio.first.mnt]).code == 0
    answer = tour(trio.home)
    assert run([PROGRAM, "drain", trio.first.mnt, "--undo"]).code == 0
    assert (answer["result"], route(answer)[0]) == ("failed", (trio.first.address, "skipped"))
    assert trio.starts() == [trio.second, trio.home]
    assert trio.failed_visits() <= before and trio.home.status()["tour"]["last"] == last


def test_timer_learns_that_a_skipped_standby_was_the_only_fault(trio):
    assert run([PROGRAM, "drain", trio.first.mnt]).code == 0
    result = run([PROGRAM, "drill", trio.home.mnt, "--all"], timeout=150, env={"DQLITEFS_DRILL_UNIT": "1"})
    assert run([PROGRAM, "drain", trio.first.mnt, "--undo"]).code == 0
    assert result.code == 75, result


def test_only_a_crash_finds_an_application_that_claims_its_data_for_one_machine(trio):
    for node in trio.cluster.nodes:
        (node.dir / "claims").write_text(str(node.path("claim")))
    trio.restart()
    until("it has claimed the data", trio.starts)
    answer = tour(trio.home, "--crash")
    assert [result for _, result in route(answer)] == ["failed", "passed"] * 2, answer
    assert "exited with code 4" in answer["reason"] and answer["ended_on"] == trio.home.address
    assert tour(trio.home)["result"] == "passed"


def test_tour_warns_of_a_service_at_the_address_of_one_member(trio):
    index, host = trio.cluster.nodes.index(trio.home), trio.home.address.rpartition(":")[0]
    script = RIVAL.replace("8080", "6379")
    service = trio.segment.start(index, "/usr/bin/python3", "-Sc", script, stdout=subprocess.PIPE)
    trio.supervisors.append(service)
    service.stdout.readline()
    for node in trio.home, trio.first:
        (node.dir / "service").write_text(host)
    result = run([PROGRAM, "drill", trio.home.mnt, "--all", "--json"], 150)
    assert result.code == 0 and f"is connected to {host}:6379" in result.err, result
    assert [visit["depends_on"] for visit in json.loads(result.out)["visits"]] == [[f"{host}:6379"], [], []]
    assert trio.home.status()["tour"]["last"]["depends"]


def test_tour_from_a_tiebreaker_says_that_an_application_without_a_port_was_not_reached(workspace):
    cluster = TwoAndTiebreaker(workspace, ["--mode=single"]).start()
    leader, other = cluster.leader_and_other()
    for node in cluster.servers:
        workspace.children.append(subprocess.Popen([PROGRAM, "run", node.mnt, *OPTIONS[:-1], "--", "sleep", "1000"]))
    expected = {leader.address: "running", other.address: "standby"}
    until("it knows the states", lambda: states(cluster.tiebreaker) == expected)
    result = run([PROGRAM, "drill", cluster.tiebreaker.mnt, "--all", "--timeout=10"], 150)
    assert (result.code, result.err) == (0, "") and "not checked: that clients reach it" in result.out, result
    assert re.findall(r"passed: the application runs on (\S+),", result.out) == [other.address, leader.address]


def test_timer_of_a_stopped_node_does_nothing(tmp_path):
    result = run([PROGRAM, "drill", tmp_path, "--all", "--scheduled"])
    assert (result.code, result.out, result.err) == (0, "no tour now: the node is not mounted\n", "")


@pytest.mark.parametrize("url", ["app.test", "file:///x", "https://", "http://a:0", "http://a:65536", 'http://a/"\n'])
def test_bad_url_is_refused(url):
    for command in "drill", "setup":
        result = run([PROGRAM, command, "/nowhere", "--url", url])
        assert result.code == 2 and "give a URL such as" in result.err, result


def test_refusal_of_a_url_does_not_repeat_its_password():
    result = run([PROGRAM, "drill", "/nowhere", "--url", "user:swordfish@app.test"])
    assert result.code == 2 and "swordfish" not in result.err, result


@pytest.mark.parametrize("options", [["--scheduled"], ["--all", "--to=m2"]], ids=["scheduled", "to"])
def test_options_that_do_not_fit_are_refused(options):
    result = run([PROGRAM, "drill", "/nowhere", *options])
    assert result.code == 2 and "--all" in result.err, result
