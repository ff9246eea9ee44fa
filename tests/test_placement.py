"""The placement policy holds in every state of three members, and its simulator finds each planted fault."""

import re
import subprocess
from pathlib import Path

import pytest

SIMULATOR = Path(__file__).resolve().parents[1] / "build/tests/sim/dqlitefs-placement"
DOWN = "not exactly one instance runs"
FINDINGS = {
    "drained-never-tries": DOWN,
    "unfit-never-tries": DOWN,
    "any-package-bans": DOWN,
    "replaced-version-starts": "a banned machine starts",
    "start-without-limit": DOWN,
    "stop-without-limit": DOWN,
    "no-watchdog": DOWN,
    "turns-forgotten": DOWN,
    "doubts-not-shared": "a healthy application moves",
    "addresses-not-compared": "an address is on no machine",
    "part-fails-the-whole": DOWN,
    "ready-by-run-alone": "a failover that was ready has failed",
    "claim-not-tried": "a planned move leaves the clients behind",
    "clients-forgotten": "the clients wait at a healthy standby",
    "no-turn-to-claim": "a machine that could claim gets no turn",
    "claims-forgotten": "a provider that fails moves the application in circles",
}


def simulate(*words):
    result = subprocess.run([SIMULATOR, *words], stdout=subprocess.PIPE, text=True)
    return result.returncode, result.stdout


def test_invariant_holds_in_every_state_of_three_members():
    code, printed = simulate("--states")
    assert code == 0, printed
    played, running = map(int, re.search(r"(\d+) histories, of which (\d+)", printed).groups())
    assert played > running > played / 2


def test_stop_that_hangs_does_not_use_up_the_rest_after_a_failing_part():
    code, printed = simulate("--first", "734845061", "--trace")
    assert code == 0 and "has a failing part" in printed and "will hang" in printed, printed


def test_bans_are_judged_after_the_election_that_replaces_a_cut_off_leader():
    code, printed = simulate("--first", "7038100356", "--trace")
    assert code == 0 and "is elected" in printed.partition("is not bound")[2], printed


def test_leader_that_lacks_an_address_may_give_a_doubtful_machine_its_turn_to_claim():
    code, printed = simulate("--first", "7448561020", "--trace")
    assert code == 0 and "lacks an address" in printed and "has a bad token" in printed, printed


@pytest.mark.parametrize("history", [4901585583, 7666020856], ids=["doubtful", "drained"])
def test_leader_that_lacks_an_address_prefers_a_ready_machine_that_has_had_its_turn(history):
    code, printed = simulate("--first", str(history), "--trace")
    assert code == 0 and "lacks an address" in printed and "has a failing part" in printed, printed


@pytest.mark.parametrize(
    ("history", "fault"),
    [
        (5000015652, "has a bad token"),  # after a success of a claim that no standby has heard of
        (5000289276, "will hang"),  # on a machine that cannot claim, which shortens the next turn
        (7450260608, "will crash"),  # on the only machine that can claim, whose claims renew the others' turns
        (7666044196, "will hang"),  # and then gets the clients, so it has a turn after each machine that cannot claim
        (8000055312, "is drained"),  # and hands on to a machine whose failed claim an outage has excused
    ],
)
def test_checker_knows_the_limits_that_the_manual_states(history, fault):
    code, printed = simulate("--first", str(history), "--trace")
    assert code == 0 and fault in printed, printed


def test_every_plant_has_a_test():
    assert simulate("--plants")[1].split() == list(FINDINGS)


@pytest.mark.parametrize("plant", FINDINGS)
def test_planted_fault_is_found_and_its_seed_repeats(plant):
    code, printed = simulate("--plant", plant, "--seeds", "10000")
    found = re.search(f"{FINDINGS[plant]}.*to repeat it: (.*)", printed)
    assert code == 1 and found, printed
    assert FINDINGS[plant] in simulate("--plant", plant, *found[1].split())[1]
    assert simulate(*found[1].split())[0] == 0
