"""Every machine reports whether it could hold the floating address, and the application goes where that works."""

import time

import pytest

from client_link import ADDRESSES, Machines
from conditions import provokes, seen_everywhere
from harness import PROGRAM, Workspace, run, until


@pytest.fixture(scope="module")
def machines():
    with Workspace() as workspace:
        yield Machines(workspace)


@provokes("address-unusable")
def test_standby_reports_why_it_could_not_hold_the_address(machines):
    machines.wait_well()
    node = machines.cluster.followers()[0]
    machines.set_cable(node, "down")
    assert "eth1 has no carrier" in seen_everywhere(machines.nodes, "address-unusable")["message"]
    machines.ip(node, "link set eth1 down")
    machines.wait_problem(node, "eth1 is down")
    machines.ip(node, "link delete eth1")
    machines.ip(node, "route add default via 10.213.7.4")
    machines.wait_problem(node, f"{ADDRESSES[0]} lies in none of the machine's networks")
    for line, problem in (
        (f"{ADDRESSES[0]}\ndevice = eth1", "no Ethernet interface eth1"),
        (node.address.split(":")[0], "own address, on eth0"),
        ("fd00:215::100", "fd00:215::100 lies in none"),
        ("nonsense", "configuration is missing or invalid"),
    ):
        machines.configure(node, line)
        machines.wait_problem(node, problem)
    machines.add_interface(node)
    machines.configure(node, *reversed(ADDRESSES))
    machines.wait_well()


def test_leader_without_carrier_hands_over_to_the_node_that_has_one(machines):
    leader, (unfit, fit) = machines.wait_well(), machines.cluster.followers()
    for node in unfit, leader:
        machines.set_cable(node, "down")
    until("the address has moved", lambda: machines.facts(fit)["held"])
    for node in unfit, leader:
        machines.set_cable(node, "up")
    machines.wait_well()


@pytest.mark.soak
def test_leader_that_loses_its_interface_hands_over_and_keeps_reporting(machines):
    leader = machines.wait_well()
    machines.ip(leader, "link delete eth1")
    machines.cluster.wait_leader(other_than=leader)
    machines.add_interface(leader)
    machines.wait_well()


@pytest.mark.soak
def test_nothing_moves_while_the_switch_restarts(machines):
    leader = machines.wait_well()
    term, followers = leader.status()["term"], machines.cluster.followers()
    for node in leader, *followers:
        machines.set_cable(node, "down")
    machines.wait_problem(leader, "no carrier")
    time.sleep(5)
    for node in *followers, leader:
        machines.set_cable(node, "up")
    assert machines.wait_well().status()["term"] == term


@provokes("address-holder-missing", "addresses-differ")
def test_standby_with_another_address_or_none_blocks_the_failover(machines):
    machines.wait_well()
    node = machines.cluster.followers()[0]
    machines.configure(node, "10.213.8.101")
    found = seen_everywhere(machines.nodes, "addresses-differ")
    assert f"10.213.8.101 on {node.address}" in found["message"] and found["blocks_failover"]
    machines.stop_holder(node)
    found = seen_everywhere(machines.nodes, "address-holder-missing")
    assert found["address"] == node.address and found["blocks_failover"]
    machines.configure(node, *ADDRESSES)
    machines.start_holder(node)


@provokes("address-missing")
def test_leader_lacks_the_address_without_a_holder(machines):
    leader = machines.wait_well()
    machines.stop_holder(leader)
    assert seen_everywhere(machines.nodes, "address-missing")["severity"] == "critical"
    machines.start_holder(leader)
    machines.wait_well()


def test_next_leader_holds_one_family_without_the_other_and_adds_that_when_it_returns(machines):
    (v4, v6), first = ADDRESSES, machines.wait_well()

    def change_prefixes(verb):
        for i, node in enumerate(machines.nodes, 1):
            machines.ip(node, f"address {verb} fd00:214::{i}/64 dev eth1 nodad")

    def says_what_is_missing():
        (found,) = (entry for entry in leader.status()["conditions"] if entry["name"] == "address-missing")
        return f"floating address {v6}: on the leader" in found["message"]

    change_prefixes("delete")
    first.kill9()
    leader = machines.cluster.wait_leader(other_than=first)
    until("it has only the IPv4 address", lambda: machines.holders_of(v4) == [leader] and not machines.holders_of(v6))
    until("the condition names the other one", says_what_is_missing)
    first.start()
    until("the others know", lambda: machines.facts(leader).get("unusable") == [v6])
    change_prefixes("add")
    machines.wait_well()


def test_maintenance_leaves_the_addresses_in_place_until_their_machine_is_cut_off(machines):
    def holders():
        return {node for address in ADDRESSES for node in machines.holders_of(address)}

    def child_of_run():
        return run(["pgrep", "-P", str(machines.holders[keeper].pid)]).out

    keeper, (leader, _) = machines.wait_well(), machines.cluster.followers()
    child = child_of_run()
    assert run([PROGRAM, "app", "stop", keeper.mnt]).code == 0
    assert run([PROGRAM, "app", "exec", leader.mnt, "--", "sleep", "1"]).code == 0
    assert leader.status()["role"] == "leader" and holders() == {keeper} and child_of_run() == child != ""

    machines.ip(keeper, "link set eth0 down")
    until("only the leader has them", lambda: holders() == {leader})
    machines.ip(keeper, "link set eth0 up")
    assert run([PROGRAM, "app", "start", leader.mnt]).code == 0
    machines.wait_well()
