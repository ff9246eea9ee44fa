"""What the cluster remembers of tours and of the application's runs, and how the views show it.

These tests record a result as `drill --all` does, so that they can choose it.
"""

import re
import time

import pytest

from conditions import provokes, request, seen_everywhere, strict
from harness import PROGRAM, Cluster, Node, run, until
from monitoring import get, with_http
from notifiers import appends_to, messages_in, names_in, start_notifier
from run_successors import supervise, wait_states
from supervised import states


def record(node, visits, is_tour=True, cause=None):
    by_id = {each.status()["node"]: failure for each, failure in visits.items()}
    request(node, command="record_tour", visits=by_id, is_tour=is_tour, cause=cause)


def entry(viewer, node):
    return next(each for each in viewer.status()["tour"]["machines"] if each["address"] == node.address)


def line_about(viewer, node):
    return re.search(rf"^app +\w+ on {node.address}.*", viewer.text_status(), re.M)[0]


def wait_ready(nodes):
    def is_well(status):
        assert status["verdict"] == "ok", status["conditions"]
        return True

    until("all is well", lambda: all(is_well(node.status()) for node in nodes))


@pytest.fixture
def cluster(workspace):
    cluster = Cluster(workspace, options=["--mode=single"])
    for node in cluster.nodes:
        with_http(node)
    return cluster.start()


@pytest.fixture
def three(cluster):
    """The leader first."""
    leader, one, two = nodes = [cluster.wait_leader(), *cluster.followers()]
    for node in nodes:
        node.supervisor = supervise(node)
    wait_states(leader, {one: "standby", two: "standby"})
    wait_ready(nodes)
    return nodes


def test_last_run_and_failed_visit_outlast_a_restart_of_all_nodes(cluster, three):
    leader, one, two = three
    assert line_about(leader, one).endswith("; never ran there")
    before = int(time.time())
    # A node dates a run by its own last look, so each must look once more before the move.
    until("all have seen it run", lambda: all((entry(node, leader)["last_ran"] or 0) >= before for node in three))
    assert run([PROGRAM, "drill", leader.mnt, "--to", one.address]).code == 0
    until("all know of the first run", lambda: all(entry(node, leader)["last_ran"] for node in three))
    assert re.search(r"; last ran there \d+ s ago$", line_about(two, leader))
    series = re.findall(r'^dqlitefs_application_last_ran_seconds{.*"(.*)"} (\d+)$', get(one.http, "/metrics")[1], re.M)
    assert {address: int(at) >= before for address, at in series} == {node.address: node != two for node in three}
    record(two, {one: None, two: "port 80 was not reached"})
    cluster.wait_caught_up()

    for node in three:
        node.supervisor.kill()
        node.kill9()
    cluster.restart_dead()
    for viewer in three:
        until("it has caught up", lambda viewer=viewer: viewer.status()["state"] == "serving")
        assert entry(viewer, leader)["last_ran"] >= before and entry(viewer, two)["never_ran"]
        assert entry(viewer, two)["failed_visit"]["cause"] == "port 80 was not reached"

    assert run([PROGRAM, "app", "forget", one.mnt]).code == 0
    assert entry(one, two)["failed_visit"] is None and one.status()["tour"]["last"] is None


def test_lone_member_writes_nothing_and_knows_that_the_next_is_new(workspace):
    first = Node(workspace, "first", options=["--mode=single"]).start()
    supervise(first)
    until("it runs", lambda: first.status()["application_expected"] and entry(first, first)["last_ran"])
    assert run([PROGRAM, "app", "stop", first.mnt]).code == 0
    index = first.status()["commit_index"]
    time.sleep(2)  # two rounds of the daemon
    assert first.status()["commit_index"] == index
    first.stop()
    first.start().wait_settled()

    def has_checked_itself():
        """The round that reports its conditions has begun the history before."""
        status = first.status()
        told = status["facts"][status["node"]].get("conditions")
        return told is not None and not {"no-leader", "catching-up"} & set(told)

    until("it has made a round as the leader", has_checked_itself)
    second = Node(workspace, "second", options=["--mode=single"]).start(join=first.address)
    until("it is a member", lambda: len(second.status()["members"]) == 2)
    until("the new member knows", lambda: entry(second, second)["never_ran"])
    assert not entry(second, first)["never_ran"]


def test_start_that_fails_at_once_is_no_run(three):
    leader, one, _ = three
    (one.dir / "broken").touch()
    assert run([PROGRAM, "drill", leader.mnt, "--to", one.address]).code == 1
    assert all(entry(node, one)["never_ran"] for node in three)
    until("one standby is left", lambda: leader.status()["failover_ready"])
    assert f"\nfailover possible, but not to {one.address}\n" in leader.text_status()


def test_drill_without_a_health_check_fails_if_the_application_soon_ends(three):
    leader, one, _ = three
    (one.dir / "brief").touch()
    result = run([PROGRAM, "drill", leader.mnt, "--to", one.address])
    assert result.code == 1 and "it exited with code 2" in result.err, result


@provokes("tour-failed")
def test_failed_visit_stays_until_that_machine_passes_or_is_removed(three):
    leader, one, two = three
    record(leader, {one: "ä\n" * 2000, two: "no answer " * 400})
    assert seen_everywhere(three, "tour-failed")["blocks_failover"]
    assert "\nfailover NOT READY: the last tour has failed" in one.text_status()
    assert re.fullmatch(r"WARNING: \[tour-failed\] .{100,200}\.\.\.; and 1 more\n", strict(leader.mnt)[1])

    record(leader, {one: None}, is_tour=False)
    assert [each["address"] for each in leader.status()["conditions"]] == [two.address]
    assert "\ntour     failed " in leader.text_status()
    assert run([PROGRAM, "member", "remove", leader.mnt, two.address]).code == 0
    until("it is forgotten", lambda: "tour-failed" not in names_in(leader.status()))


@provokes("name-stays")
def test_name_that_has_not_followed_is_notified_and_fails_only_the_strict_check(three, tmp_path):
    leader, inbox = three[0], tmp_path / "inbox"
    for node in three:
        start_notifier(node, appends_to(inbox), "--delay=1")
    wait_ready(three)
    request(leader, command="record_tour", visits={}, is_tour=True, name="stays")
    assert seen_everywhere(three, "name-stays")["blocks_failover"]
    assert strict(leader.mnt)[0] == 1 and run([PROGRAM, "status", leader.mnt, "--check=application"]).code == 0
    assert "name-stays" in names_in(until("it is told", lambda: messages_in(inbox))[0])
    request(leader, command="record_tour", visits={}, is_tour=True, name="follows")
    wait_ready(three)


@provokes("tour-overdue")
def test_tour_is_overdue_only_with_a_schedule(three):
    leader, one, two = three
    assert leader.status()["tour"]["due"] is None and "\ntour     none yet" in leader.text_status()
    drill = {"schedule": "Sun 04:00", "since": int(time.time()) - 7200, "within_s": 3600}
    request(two, command="facts", topic="options", value={"drill": drill, "finished": True}, valid_ms=600_000)
    seen_everywhere(three, "tour-overdue")
    request(one, command="record_tour", visits={}, partial=True)
    wait_ready(three)
    assert leader.status()["tour"]["last"] is None
    record(one, dict.fromkeys(three))
    until("the leader knows it", lambda: leader.status()["tour"]["last"])
    wait_ready(three)
    assert re.search(r"^tour     passed \d+ s ago; scheduled for Sun 04:00$", leader.text_status(), re.M)
    tour = leader.status()["tour"]
    assert tour["due"] == tour["last"]["at"] + drill["within_s"]


def test_failure_of_a_visit_and_its_record_give_one_notification(three, tmp_path):
    leader, one, _ = three
    inbox = tmp_path / "inbox"
    (one.dir / "broken").touch()
    assert run([PROGRAM, "drill", leader.mnt, "--to", one.address]).code == 1
    # An outage that outlasts the delay would get a message of its own.
    until("it runs again", lambda: all("running" in states(node).values() for node in three))
    for node in three:
        start_notifier(node, appends_to(inbox), "--delay=1")
    until("the failure is told", lambda: messages_in(inbox))
    record(leader, {one: "the application did not start"})
    assert "tour-failed" in names_in(leader.status())
    time.sleep(4)  # several delays, in which nothing more may be sent
    assert [message["reason"] for message in messages_in(inbox)] == ["problem"]


@pytest.mark.soak
def test_idle_cluster_writes_nothing_after_the_first_record(three):
    time.sleep(30)  # the run begins to count, and the followers' turn to write passes
    index = three[0].status()["commit_index"]
    time.sleep(90)
    assert three[0].status()["commit_index"] == index
