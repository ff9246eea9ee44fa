"""`dqlitefs drill` on one cluster, whose nodes run a shell script under `run`."""

import json
import re
import signal
import subprocess

import pytest

from harness import PROGRAM, Cluster, Workspace, run, sql, until
from segment import FLOATING, Segment
from supervised import states
from tiebreakers import Trio
from users import ALICE, open_up, user

# Files in the node's directory steer it: "broken" ends it, "sick" fails its check, and "slow" delays its end.
# Each sleep is short, because one that is just being forked misses SIGTERM.
SCRIPT = """[ ! -e broken ] || exit 3
trap 'while [ -e slow ]; do sleep 0.1; done; rm -f up; exit' TERM
touch up; while :; do sleep 1 & wait; done"""
OPTIONS = ["--on-leader", "--settle=0", "--grace=60", "--failover-after=1", "--health-interval=0.2"]


@pytest.fixture(scope="module")
def single():
    with Workspace() as workspace:
        open_up(workspace)
        yield Cluster(workspace, options=["--mode=single"]).start()


@pytest.fixture
def supervise(single):
    """Starts `run` on the leader and on the given followers, and waits until every node knows."""
    supervisors = {}

    def start(*followers):
        leader = single.wait_follows()
        for node in {leader, *followers} - set(supervisors):
            command = [PROGRAM, "run", node.mnt, *OPTIONS, "--health=[ -e up -a ! -e sick ]", "--", "sh", "-c", SCRIPT]
            supervisors[node] = subprocess.Popen(command, cwd=node.dir)
        expected = {node.address: "running" if node is leader else "standby" for node in supervisors}
        until("all know the states", lambda: all(expected.items() <= states(n).items() for n in single.running))
        return leader

    yield start
    for node, process in supervisors.items():
        for name in "broken", "sick", "slow":
            (node.dir / name).unlink(missing_ok=True)
        process.terminate()
    for process in supervisors.values():
        process.wait(60)


def drill(node, *options):
    result = run([PROGRAM, "drill", node.mnt, "--json", *options], 150)
    answer = json.loads(result.out)
    assert result.code == (0 if answer["result"] == "passed" else 1), result
    assert not answer["reason"] or answer["reason"] in result.err
    return answer


def refusal(node, *options):
    term = node.status()["term"]
    answer = drill(node, *options)
    assert (answer["result"], answer["down_ms"], node.status()["term"]) == ("refused", None, term), answer
    return answer["reason"]


def test_drill_is_refused_with_the_reason_and_changes_nothing(single, supervise):
    leader, (standby, bare) = single.wait_follows(), single.followers()
    assert "no node reports an application" in refusal(bare)
    supervise(standby)
    assert f"{bare.address} has no 'dqlitefs run'" in refusal(standby, "--to", bare.address)
    assert "has no 'dqlitefs run'" in run([PROGRAM, "transfer", leader.mnt, "--to", bare.address]).err
    assert "is the leader already" in refusal(bare, "--to", leader.address)
    assert "no member elsewhere:1" in refusal(bare, "--to=elsewhere:1")
    denied = run([*user(ALICE), leader.workspace.base / "dqlitefs", "drill", leader.mnt])
    assert (denied.code, denied.out) == (1, "") and "as root" in denied.err, denied

    assert run([PROGRAM, "drain", standby.mnt]).code == 0
    reasons = [refusal(leader), refusal(standby)]
    assert run([PROGRAM, "drain", standby.mnt, "--undo"]).code == 0
    for reason in reasons:
        assert f"{standby.address} is drained" in reason and f"{bare.address} has no 'dqlitefs run'" in reason

    assert run([PROGRAM, "app", "stop", leader.mnt]).code == 0
    assert "dqlitefs app start" in refusal(leader)
    (leader.dir / "sick").touch()
    assert run([PROGRAM, "app", "start", leader.mnt, "--timeout=0"]).code == 0
    until("it starts", lambda: states(leader)[leader.address] == "starting")
    assert f"not healthy on the leader, {leader.address}; the application is now starting" in refusal(leader)


def test_long_keep_allows_a_transfer_to_a_node_without_run(single, supervise):
    leader, bare = supervise(), single.followers()[0]
    assert run([PROGRAM, "transfer", leader.mnt, "--to", bare.address, "--keep=6"]).code == 0
    assert run([PROGRAM, "transfer", bare.mnt, "--to", leader.address]).code == 0


def test_repeated_drills_from_one_node_visit_every_node(single, supervise):
    first = supervise(*single.followers())
    visited = []
    for _ in single.nodes:
        answer = drill(first)
        leader = single.wait_leader()
        assert (answer["result"], answer["to"]) == ("passed", leader.address)
        assert answer["handover_ms"] <= answer["down_ms"]
        assert [node for node in single.nodes if (node.dir / "up").exists()] == [leader]
        visited.append(leader)
    assert set(visited) == set(single.nodes)
    result = run([PROGRAM, "drill", first.mnt, "--to", visited[0].status()["node"]])
    assert (result.code, result.err) == (0, "")
    assert re.search(rf"^passed: the application runs on {visited[0].address}, and was down for \d", result.out, re.M)
    checks = "^checked: .*--health.*\nnot checked: .*reach.*\nnot checked: .*floating address$"
    assert re.search(checks, result.out, re.M)


def test_wait_that_gives_up_fails_and_says_where_the_application_is(single, supervise):
    target = single.followers()[0]
    leader = supervise(target)
    (target.dir / "sick").touch()
    answer = drill(leader, "--timeout=0.3")
    assert (answer["result"], answer["down_ms"]) == ("failed", None)
    assert f"not healthy on {target.address} within 300ms; " in answer["reason"]
    assert answer["reason"].endswith(f"run: dqlitefs transfer {leader.mnt} --to {leader.address}")


def test_drill_right_after_a_restart_waits_for_the_reports(single, supervise):
    target, restarted = single.followers()
    supervise(target)
    restarted.kill9()
    assert drill(restarted.start())["to"] == target.address


def test_drill_and_status_check_the_floating_addresses_of_their_machine(workspace):
    segment = Segment(workspace, 3)
    hosts, prefixes = segment.hosts[:3], segment.prefixes()[:3]
    cluster = Cluster(workspace, 3, ["--mode=single"], hosts, prefixes).start()
    first, (second, _) = cluster.wait_follows(), cluster.followers()
    here, there = cluster.nodes.index(first), cluster.nodes.index(second)
    etc = workspace.base / "etc"
    config = etc / f"dqlitefs/address/{run(['systemd-escape', '--path', first.mnt]).out.strip()}.conf"
    config.parent.mkdir(parents=True)
    config.write_text("".join(f"address = {address}\n" for address in FLOATING))

    def hold(machine, node):
        segment.start(machine, PROGRAM, "run", node.mnt, *OPTIONS[:2], "--", PROGRAM, "address", "--config", config)

    def with_file(command, *options):
        script = 'mount -n -t overlay etc -olowerdir="$0":/etc /etc && exec "$@"'  # read-only, in its own namespace
        return segment.run(here, "unshare", "--mount", "sh", "-c", script, etc, PROGRAM, command, first.mnt, *options)

    for machine, node in (here, first), (there, second):
        segment.start(machine, PROGRAM, "run", node.mnt, *OPTIONS[:-1], "--", "sleep", "1000")
    expected = {first.address: "running", second.address: "standby"}
    until("it knows the states", lambda: expected.items() <= states(first).items())
    result = with_file("drill")
    assert result.code == 1 and f"{FLOATING[0]} is on no machine: on {second.address}, " in result.err, result
    hold(here, first)
    missing = f"no machine has the floating address {FLOATING[0]}"
    until("status reports it", lambda: missing in first.text_status())
    result = with_file("status", "--check=application")
    assert result.code == 13 and missing in result.out, result
    assert with_file("status", "--check=cluster").code == 0
    hold(there, second)
    for machine in here, there:
        until("a failover is ready", lambda: first.status()["failover_ready"])
        result = with_file("drill")
        assert result.code == 0 and set(FLOATING) <= segment.addresses(machine), result
        assert all(f"address {address} has moved" in result.out for address in FLOATING)
        assert "floating" not in result.out.splitlines()[-1]
        for result in with_file("status"), with_file("status", "--check=application"):
            assert (result.code, result.err) == (0, "") and "floating" not in result.out, result


def test_application_that_fails_on_the_new_leader_fails_the_drill_though_it_runs_again(single, supervise):
    target = single.followers()[0]
    leader = supervise(target)
    (target.dir / "broken").touch()
    answer = drill(leader)
    assert answer["result"] == "failed" and answer["failures"] >= 1
    assert f"failed on {target.address} (last failure: it exited with code 3)" in answer["reason"]
    assert f"running on {leader.address}" in answer["reason"]


def test_interrupted_drill_says_that_the_application_still_moves(single, supervise):
    target = single.followers()[0]
    leader = supervise(target)
    (target.dir / "sick").touch()
    command = ["env", "--default-signal=INT", PROGRAM, "drill", leader.mnt]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline().startswith("moving")
        until("leadership has moved", lambda: target.status()["leads"])
        process.send_signal(signal.SIGINT)
        assert "still moves" in process.communicate()[1] and process.returncode == -signal.SIGINT


@pytest.mark.soak
def test_previous_instance_that_does_not_end_fails_the_drill(single, supervise):
    leader = supervise(single.followers()[0])
    (leader.dir / "slow").touch()
    assert f"previous instance on {leader.address} did not end" in drill(leader, "--timeout=10")["reason"]


@pytest.mark.soak
def test_first_commit_after_a_handover_does_not_wait_for_a_member_that_has_long_been_silent(workspace):
    """A rename that waits for an inherited read lease also outlasts the patience for that reader, which is counted."""
    cluster = Cluster(workspace, options=["--mode=single", "--election-timeout=8000"]).start()
    leader, (silent, target) = cluster.wait_follows(), cluster.followers()
    sql(leader, "a.db", "CREATE TABLE t(x)")
    silent.pause()
    until("its lease has ended", lambda: run(["mv", leader.path("a.db"), leader.path("b.db")]).code == 0)
    cluster.have_lead(target)
    result = run(["mv", target.path("b.db"), target.path("c.db")])
    assert result.code == 0 and target.status()["reads"]["timeouts"] == 0, result
    silent.resume()
    assert cluster.wait_same("c.db", "SELECT count(*) FROM t") == "0"


def test_missing_voter_is_passed_over_with_a_warning(single, supervise):
    lost, target = single.followers()
    leader = supervise(target)
    lost.kill9()
    until("it is missed", lambda: f"{lost.address} is not connected" in refusal(leader, "--to", lost.address))
    result = run([PROGRAM, "drill", leader.mnt])
    assert result.code == 0 and "the next failure stops writes" in result.err, result
    assert single.wait_leader() is target


@pytest.mark.soak
def test_drill_from_a_tiebreaker_moves_between_the_two_servers(workspace):
    trio = Trio(workspace, ["--mode=single"]).start()
    leader, other = trio.leader_and_other()
    for node in trio.servers:
        workspace.children.append(subprocess.Popen([PROGRAM, "run", node.mnt, *OPTIONS[:-1], "--", "sleep", "1000"]))
    expected = {leader.address: "running", other.address: "standby"}
    until("it knows the states", lambda: states(trio.tiebreaker) == expected)
    assert "is a tiebreaker" in refusal(trio.tiebreaker, "--to", trio.tiebreaker.address)
    assert [drill(trio.tiebreaker)["to"] for _ in range(2)] == [other.address, leader.address]
    assert trio.wait_leader() is leader
