"""With `setup --claim`, the application ends on the machine that has the clients, also while claims fail."""

import shlex
import time

import claiming
import former
import pytest
from claiming import FRESH_SECONDS, PAGE, claim_of, conditions, form, form_served, install_script, is_served
from harness import until
from provider import ADDRESS, ASSIGN
from small_app import refused, wait

machines, provider, first = claiming.machines, claiming.provider, claiming.first

BLIND_SECONDS = 60  # of failures, after which an operator may have moved a record by hand
RESTORE = "install /root/usr/sbin/dqlitefs /usr/sbin/dqlitefs"  # this build


def leader_number(app):
    leader = app.status()["leader"]
    return leader and int(leader["address"].partition(":")[0][-1])


def lose_first_machine(first, standby):
    """Returns the number of the next leader."""
    first.machine.power_off()
    return wait("another machine leads", lambda: (number := leader_number(standby)) != 1 and number)


def test_transfer_with_keep_follows_the_address_to_a_third_machine_after_a_failed_move(first, machines, provider):
    """The leader's last call has succeeded, because the address was there already."""
    form(first, machines, install_script(machines, "Hetzner Cloud"))
    wait("a failover is ready", lambda: is_served(first) and first.status()["failover_ready"])
    provider.state = "aborts"
    refused(first.machine.run(f"dqlitefs drill {first.quoted} --to m2"), "the application returns to")
    wait("it is back with the clients", lambda: is_served(first) and claim_of(first).get("succeeded"))
    provider.assign(3)
    time.sleep(FRESH_SECONDS)
    assert "moved the address by hand" in first.machine.sh(f"dqlitefs transfer {first.quoted} --to m3 --keep 1 2>&1")
    wait("it is with the clients", lambda: is_served(first))
    assert leader_number(first) == 3


def has_url_answered_since_the_move(app):
    status = app.status()
    return status["url"]["state"] == "answers" and status["url"]["term"] == status["term"]


def test_third_machine_gets_its_turn_if_the_elected_one_cannot_claim(first, machines, provider):
    standby = form_served(first, machines)
    provider.refused = {2, 3}
    try:
        elected = lose_first_machine(first, standby)
        provider.refused = {elected}
        wait("the other one has the clients", lambda: provider.server == 5 - elected and is_served(first))
        wait("status names the culprit", lambda: f"10.0.0.{elected}" in conditions(standby).get("standby-failed", ""))
    finally:
        first.machine.boot()


def test_application_stays_with_an_address_that_was_moved_by_hand(first, machines, provider):
    """There is no --url, and the operator gives dqlitefs no command."""
    standby = form_served(first, machines)
    provider.state = "fails"
    try:
        last = 5 - lose_first_machine(first, standby)
        wait("both have tried", lambda: leader_number(standby) == last and "claim-failed" in conditions(standby))
        time.sleep(FRESH_SECONDS)
        assert leader_number(standby) == last
        provider.assign(last)
        wait("it is served", lambda: is_served(first))
    finally:
        first.machine.boot()
    wait("both others stand by", lambda: [r["state"] for r in first.status()["application"]].count("standby") == 2)
    time.sleep(2 * FRESH_SECONDS)
    assert is_served(first) and leader_number(first) == last


@pytest.mark.soak
@pytest.mark.parametrize("upgraded", [(1,), (2, 3), (3,)], ids=str)
def test_cluster_with_members_of_the_last_release_fails_over(first, machines, provider, upgraded):
    for machine in machines:
        machine.sh(f"install {machine.copy(former.program())} /usr/sbin/dqlitefs")
    move = f"dqlitefs transfer {first.quoted} --to m1"
    try:
        standby = form_served(first, machines)
        for number in upgraded:
            machines[number - 1].sh(f"""{RESTORE}; systemctl restart {first.unit()} {first.unit('dqlitefs-run')}
                dqlitefs wait {first.quoted}""")
        wait("the first machine leads", lambda: not machines[2].run(move).code and is_served(first))
        wait("a failover is ready", lambda: first.status()["failover_ready"])
        leader = lose_first_machine(first, standby)
        wait("the clients have followed", lambda: provider.server == leader and is_served(first))
        first.machine.boot()
        wait("it moves back", lambda: not machines[2].run(move).code)
        wait("the clients are back", lambda: provider.server == 1 and is_served(first))
    finally:
        if not first.machine.is_on():
            first.machine.boot()
        for machine in machines:
            machine.sh(RESTORE)


@pytest.mark.parametrize("is_told", [True, pytest.param(False, marks=pytest.mark.soak)])
def test_application_stays_with_a_record_that_may_have_been_changed_by_hand(first, machines, provider, is_told):
    """Without --address and --url, nothing shows where clients arrive."""
    standby = form(first, machines, f"--claim {shlex.quote(ASSIGN)}")
    wait("a failover is ready", lambda: claim_of(first).get("succeeded") and first.status()["failover_ready"])
    provider.state = "fails"
    if is_told:
        wait("a call has failed", lambda: claim_of(first).get("last_failure"))
        first.machine.sh(f"dqlitefs transfer {first.quoted} --to m2 --keep 1")
        wait("its claim fails", lambda: claim_of(standby).get("failure"))
    else:
        first.machine.sh(f"dqlitefs drain {first.quoted} --force")
        until("it has lost them", lambda: not first.status()["application"][0]["has_clients"], 2 * BLIND_SECONDS, 1)
        first.machine.sh(f"dqlitefs drain {first.quoted} --undo")
    time.sleep(2 * FRESH_SECONDS)
    assert not first.pid() and (standby.pid() or not is_told)


def test_application_follows_the_clients_after_a_reboot_while_the_provider_fails(first, machines, provider):
    form_served(first, machines, f"--url http://{ADDRESS}{PAGE}")
    provider.state = "fails"
    first.machine.power_off()
    first.machine.boot()
    wait("it is back with the clients", lambda: is_served(first))

    first.machine.sh(f"dqlitefs transfer {first.quoted} --to m1; dqlitefs drain {first.quoted} --force")
    leader = wait("it has moved", lambda: int(first.status()["leader"]["address"].partition(":")[0][-1]) - 1) + 1
    provider.assign(leader)  # as by hand, in the provider's console
    wait("a standby has had an answer there", lambda: is_served(first) and has_url_answered_since_the_move(first))
    first.machine.sh(f"dqlitefs drain {first.quoted} --undo")
    wait("the claim still fails", lambda: "claim-failed" in conditions(first))
    time.sleep(FRESH_SECONDS)
    assert is_served(first) and not first.pid()


def test_transfer_with_keep_follows_an_address_that_was_moved_by_hand(first, machines, provider):
    standby = form_served(first, machines)
    provider.state = "fails"
    provider.assign(2)
    wait("the failure lasts", lambda: "claim-failed" in conditions(standby))
    remedy = f"dqlitefs transfer {first.quoted} --to NODE --keep 1"
    said = standby.machine.run(f"dqlitefs status {first.quoted}").out
    assert remedy in said and f"'dqlitefs drill {first.quoted} --all' tries" in said, said
    transfer = f"dqlitefs transfer {first.quoted} --to m2"
    for options in "", "--keep 0":
        refused(standby.machine.run(f"{transfer} {options}"), remedy)
    standby.machine.sh(remedy.replace("NODE", "m2"))
    wait("it is with the clients", lambda: is_served(first))
    node = standby.status()["node"]
    wait("its claim fails too", lambda: standby.status()["facts"][node]["claim"].get("failure"))
    time.sleep(FRESH_SECONDS)
    assert is_served(first) and not first.pid()


def test_transfer_with_keep_is_an_ordinary_move_until_a_claim_has_failed(first, machines, provider):
    form_served(first, machines)
    transfer = f"dqlitefs transfer {first.quoted} --to m2 --keep 3600"
    provider.refused = {2}
    moved = first.machine.run(transfer)
    refused(moved, "clients have not followed: the --claim command exited with 22")
    assert "by hand" not in moved.err and "(m2)" in moved.out, moved
    wait("it is back with the clients", lambda: is_served(first) and claim_of(first).get("succeeded"))
    assert not first.status()["follow_writer"]["pinned_ms"]
    refused(first.machine.run(transfer.replace("--to m2", "--to m3")), "prove the repair")
    assert "only if you have moved the address by hand" in first.machine.sh(f"{transfer} 2>&1")
