"""Which node gets the application under `run --failover-after`, and what stays behind."""

import os
import signal

import pytest

from conditions import provokes, seen_everywhere
from harness import PROGRAM, Cluster, run, until
from processes import has_ended
from run_successors import pids, supervise, wait_states
from supervised import states


@pytest.fixture
def single(workspace):
    return Cluster(workspace, options=["--mode=single"]).start()


def test_drain_picks_the_node_with_the_application_and_a_killed_run_leaves_no_instance(single):
    leader = single.wait_leader()
    order = [member["address"] for member in leader.status()["members"]]
    without, last = sorted(single.followers(), key=lambda node: order.index(node.address))
    supervise(leader)
    supervisor = supervise(last)
    wait_states(leader, {last: "standby", without: "stopped"})
    assert run([PROGRAM, "drain", leader.mnt]).code == 0
    assert single.wait_leader() is last
    wait_states(last, {leader: "standby", without: "stopped"})
    supervisor.kill()
    until("the worker is gone", lambda: has_ended(str(pids(last, "worker")[0])))


def test_leader_can_be_drained_right_after_the_drain_of_its_only_standby_is_undone(single):
    leader, (standby, without) = single.wait_leader(), single.followers()
    supervise(leader)
    supervise(standby)
    wait_states(leader, {standby: "standby", without: "stopped"})
    for options in [], [], ["--force"]:
        result = run([PROGRAM, "drain", leader.mnt, *options])
        assert result.code == 0 and result.out.startswith(f"{standby.address} is the leader"), result
        leader, standby = standby, leader
        wait_states(leader, {standby: "standby", without: "stopped"})
        until("the leader knows of the drain", lambda: 0 in [m["files_index"] for m in leader.status()["members"]])
        assert run([PROGRAM, "drain", standby.mnt, "--undo"]).code == 0


@pytest.mark.soak
@provokes("application-failed")
def test_node_that_has_just_failed_hands_leadership_on_without_a_turn(single):
    broken, sound = single.wait_leader(), single.followers()
    for node in broken, *sound:
        supervise(node)
    wait_states(broken, dict.fromkeys(sound, "standby"))
    (broken.dir / "broken").touch()
    os.kill(pids(broken)[0], signal.SIGKILL)
    successor = until("it moves", lambda: next(filter(pids, sound), None))
    wait_states(successor, {node: "standby" for node in sound if node is not successor} | {broken: "failed"})
    seen_everywhere([successor], "application-failed")
    run([PROGRAM, "transfer", successor.mnt, "--to", broken.address, "--keep=0"])  # as an election might
    until("it moves again", lambda: broken.log_text().count("the application fails on this node") == 2)
    assert len(pids(broken)) == 1


def break_application(node):
    (node.dir / "broken").touch()
    os.kill(pids(node)[-1], signal.SIGKILL)


def prospects(node):
    """What `application-down` says of each machine, by address."""
    down = [entry for entry in node.status()["conditions"] if entry["name"] == "application-down"]
    return dict(machine["message"].split(" ", 1) for entry in down for machine in entry["machines"])


def test_drained_server_gets_its_turn_last_and_keeps_the_application(single):
    leader, (drained, other) = single.wait_leader(), single.followers()
    for node in single.nodes:
        supervise(node)
    wait_states(leader, {drained: "standby", other: "standby"})
    assert run([PROGRAM, "drain", drained.mnt]).code == 0
    until("the check warns", lambda: "is drained" in run([PROGRAM, "status", other.mnt, "--check=cluster"]).out)
    assert "once the drained nodes stop" in run([PROGRAM, "drain", other.mnt]).err
    assert f"--undo {leader.mnt}'" in run([PROGRAM, "transfer", leader.mnt, "--to", drained.address]).err
    (other.dir / "broken").touch()
    break_application(leader)
    until("the drained server tries", lambda: pids(drained))
    wait_states(drained, {leader: "standby", other: "standby"})  # both have rested
    assert [len(pids(node)) for node in (leader, other, drained)] == [1, 1, 1]
    result = run([PROGRAM, "app", "exec", drained.mnt, "--", "sh", "-c", f"sleep 2; echo >{drained.mnt}/new"])
    assert result.code == 0 and len(pids(drained)) == 2 and drained.status()["follow_writer"]["drained"], result


def test_app_start_ends_the_rest_of_a_repaired_standby(single):
    """Without an order, a fourth turn comes 40 s after the third."""
    first, other = single.wait_leader(), single.followers()[0]

    def rests_long():
        assert run([PROGRAM, "app", "start", other.mnt, "--timeout=0"]).code == 0
        return sum(entry["turns"] >= 3 for entry in other.status()["application"]) == 2

    for node in first, other:
        (node.dir / "broken").touch()
        supervise(node, "--health=[ ! -e broken ]")
    until("both have tried", lambda: pids(first) and pids(other))
    until("the rests are long", rests_long, 60, 1)
    shortcut = f" s, or at once after 'dqlitefs app start {other.mnt}'"
    resting = until("one rests", lambda: [a for a, line in prospects(other).items() if line.endswith(shortcut)])
    node = next(node for node in single.nodes if node.address in resting)
    (node.dir / "broken").unlink()
    result = run([PROGRAM, "app", "start", node.mnt, "--timeout=25"])
    assert result.code == 0 and pids(node, "worker"), result


def test_status_and_app_start_give_the_reason_of_each_machine(single):
    leader, (without, gone) = single.wait_leader(), single.followers()
    supervise(leader, "--health=[ ! -e broken ]")
    wait_states(leader, {without: "stopped", gone: "stopped"})
    gone.stop()
    until("the leader misses it", lambda: gone.address not in states(leader))
    refusal = run([PROGRAM, "transfer", leader.mnt]).err
    assert f"{gone.address} is not connected" in refusal and f"{without.address} has no 'dqlitefs run'" in refusal
    break_application(leader)
    until("the leader says when it tries", lambda: "tries again" in prospects(leader).get(leader.address, ""))
    reasons = prospects(leader)
    assert "has no 'dqlitefs run'" in reasons[without.address] and "is not connected" in reasons[gone.address]
    assert "systemctl restart" in reasons[without.address]  # a frozen `run` is still active
    for text in run([PROGRAM, "status", leader.mnt]).out, run([PROGRAM, "app", "start", leader.mnt, "--timeout=1"]).err:
        assert all(f"{node.address} {reasons[node.address][:30]}" in text for node in (without, gone)), text


def test_app_start_reports_a_ban_without_waiting_for_its_timeout(single):
    leader, other = single.wait_leader(), single.followers()[0]
    supervise(leader)
    wait_states(leader, dict.fromkeys(single.followers(), "stopped"))
    assert run([PROGRAM, "app", "stop", other.mnt]).code == 0
    assert run(["mount", "-t", "tmpfs", "cover", leader.mnt]).code == 0
    try:
        result = run([PROGRAM, "app", "start", other.mnt, "--timeout=3600"])
    finally:
        run(["umount", leader.mnt])
    assert result.code == 1 and "is banned until" in result.err and len(pids(leader)) == 1, result


def test_node_on_which_the_application_has_run_again_is_a_standby_at_once(single):
    """A failure alone makes the node decline leadership for ten seconds, and be avoided for ten minutes."""
    repaired, other = single.wait_leader(), single.followers()[0]
    supervise(repaired)
    wait_states(repaired, dict.fromkeys(single.followers(), "stopped"))
    os.kill(pids(repaired)[0], signal.SIGKILL)
    until("it runs again", lambda: len(pids(repaired)) == 2)
    supervise(other)
    rest = {node: "stopped" for node in single.followers() if node is not other}
    wait_states(repaired, rest | {other: "standby"})
    assert run([PROGRAM, "transfer", other.mnt, "--to", other.address]).code == 0
    state = until("it has stopped", lambda: {states(repaired)[repaired.address]} & {"standby", "failed"})
    assert state == {"standby"}
    wait_states(other, rest | {repaired: "standby"})
    assert run([PROGRAM, "drain", other.mnt]).code == 0
    assert single.wait_leader() is repaired
