"""With `setup --claim`, no planned move takes a served site to where its clients cannot follow."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import claiming
import pytest
from claiming import (
    FRESH_SECONDS,
    UNSETTLED_SECONDS,
    claim_of,
    conditions,
    form,
    form_served,
    install_script,
    is_served,
    tour,
)
from provider import ADDRESS, ASSIGN_SECONDS
from small_app import refused, wait

machines, provider, first = claiming.machines, claiming.provider, claiming.first


def test_planned_move_is_refused_as_soon_as_the_provider_fails(first, machines, provider):
    standby = form_served(first, machines)
    pid, provider.state = first.pid(), "fails"
    time.sleep(ASSIGN_SECONDS + FRESH_SECONDS)
    for app, command in (first, "drain"), (first, "transfer"), (standby, "transfer --to m2"), (standby, "drill"):
        refused(app.machine.run(f"dqlitefs {command} {first.quoted}"), "clients would not follow")
        assert first.pid() == pid and is_served(first) and "drained" not in conditions(first)
    undo = first.setup("--undo")
    refused(undo, "clients would not follow")
    assert "may be stopped" not in undo.out + undo.err and first.pid() == pid, undo
    provider.state = "works"
    first.must()
    provider.state = "fails"
    first.machine.sh(f"dqlitefs drain {first.quoted} --force")
    assert not first.pid()
    advice = f"dqlitefs status {first.quoted}"
    wait("status names the way back", lambda: "'dqlitefs drain --undo' there" in standby.machine.run(advice).out)
    first.machine.sh(f"dqlitefs drain {first.quoted} --undo")
    wait("it is back with the clients", lambda: is_served(first))
    provider.state = "works"
    wait("the claim succeeds", lambda: first.status()["facts"][first.status()["node"]]["claim"]["succeeded"])
    first.machine.sh(f"dqlitefs drain {first.quoted}")
    assert provider.server != 1 and is_served(first)


def test_app_exec_on_a_standby_is_refused_while_the_provider_fails(first, machines, provider):
    standby = form_served(first, machines)
    pid, provider.state = first.pid(), "fails"
    time.sleep(ASSIGN_SECONDS + FRESH_SECONDS)
    command = f"dqlitefs app exec {first.quoted} -- true"
    result = standby.machine.run(command)
    refused(result, "clients would not follow")
    assert "run it on the leader" in result.err and "exited with 22" in result.err, result
    assert first.pid() == pid and is_served(first)
    first.machine.sh(command)
    wait("it runs with the clients again", lambda: is_served(first))
    first.machine.sh(f"dqlitefs app stop {first.quoted}")
    refused(standby.machine.run(command), "clients would not follow")
    first.machine.sh(f"dqlitefs app start {first.quoted}")
    provider.state = "works"
    wait("the claim succeeds", lambda: first.status()["facts"][first.status()["node"]]["claim"]["succeeded"])
    standby.machine.sh(command)
    wait("the clients have followed", lambda: provider.server == 2 and is_served(first))


def test_standby_is_drained_while_the_provider_fails(first, machines, provider):
    standby = form_served(first, machines)
    pid, provider.state = first.pid(), "fails"
    wait("the failure lasts", lambda: "claim-failed" in conditions(standby))
    standby.machine.sh(f"dqlitefs drain {first.quoted}")
    assert first.pid() == pid and is_served(first)


def test_drain_fails_and_the_application_returns_if_only_the_next_leader_cannot_claim(first, machines, provider):
    form_served(first, machines)
    provider.refused = {2, 3}
    refused(first.machine.run(f"dqlitefs drain {first.quoted}"), "the --claim command exited with 22")
    wait("it is back with the clients", lambda: is_served(first))
    assert provider.server == 1
    assert "standby-failed" in conditions(first)
    first.must("--claim '' --address ''")
    wait("the failure no longer counts", lambda: not any(r["claim_failed"] for r in first.status()["application"]))


def test_failed_move_ends_readiness_and_further_moves_until_a_tour(first, machines, provider):
    """The script of the guide succeeds on the machine that has the address, however the provider's actions end."""
    standby = form(first, machines, install_script(machines, "Hetzner Cloud"))
    wait("a failover is ready", lambda: is_served(first) and first.status()["failover_ready"])
    provider.state = "aborts"
    drill = first.machine.run(f"dqlitefs drill {first.quoted} --to m2")
    refused(drill, "the application returns to")
    assert "to move back" not in drill.err, drill
    wait("it is back with the clients", lambda: is_served(first) and claim_of(first).get("succeeded"))
    pid = first.pid()
    assert "the --claim command failed on 10.0.0.2" in conditions(first)["standby-failed"]
    assert not first.status()["failover_ready"]
    assert first.machine.run(f"dqlitefs status {first.quoted} --check=strict").code
    assert "No failover yet: the --claim command failed" in first.must()
    for app, command in (first, "drain {}"), (standby, "transfer {} --to m3"), (standby, "app exec {} -- true"):
        refused(app.machine.run(f"dqlitefs {command.format(first.quoted)}"), "prove the repair")
        assert first.pid() == pid and is_served(first)
    provider.state = "works"
    assert (passed := tour(first))["result"] == "passed", passed
    wait("a failover is ready", lambda: first.status()["failover_ready"])
    first.machine.sh(f"dqlitefs drain {first.quoted}")


def test_wait_for_the_claim_is_not_called_a_stop(first, machines, provider):
    form_served(first, machines)
    late = provider.held_back[1] = threading.Event()
    wait("the leader's call is on its way", lambda: not provider.held_back)
    threading.Timer(FRESH_SECONDS + 2, late.set).start()
    result = first.machine.run(f"dqlitefs transfer {first.quoted}")
    assert not result.code and result.err.startswith("dqlitefs: waiting for the --claim command"), result
    undone = first.must("--undo --dry-run")
    assert f"takes the provider's address {ADDRESS}" in undone.splitlines()[0], undone


def test_app_exec_and_the_strict_check_say_that_clients_have_not_followed(first, machines, provider):
    standby = form_served(first, machines)
    provider.refused = {2}
    with ThreadPoolExecutor() as pool:
        said = pool.submit(standby.machine.run, f"dqlitefs app exec {first.quoted} -- true")
        wait("a call has failed", lambda: claim_of(standby).get("last_failure"))
        assert "[claim-failed]" in standby.machine.run(f"dqlitefs status {first.quoted} --check=strict").out
        refused(said.result(), "clients have not followed: the --claim command exited with 22")
        refused(said.result(), "true itself has succeeded")
    wait("it is back with the clients", lambda: is_served(first) and claim_of(first).get("succeeded"))
    refusal = standby.machine.run(f"dqlitefs transfer {first.quoted} --to m3")
    refused(refusal, f"'dqlitefs drill {first.quoted}' moves the application to another")
    first.machine.sh(f"dqlitefs drill {first.quoted}")
    assert provider.server == 3 and "10.0.0.2" in conditions(first)["standby-failed"]
    first.machine.sh(f"dqlitefs transfer {first.quoted} --to m1")
    assert provider.server == 1


@pytest.mark.soak
def test_settled_leader_calls_before_a_move(first, machines, provider):
    """Its next call of its own is an hour away, so only the move's order can find the failure."""
    form_served(first, machines)
    time.sleep(UNSETTLED_SECONDS + 20)
    provider.state = "fails"
    refused(first.machine.run(f"dqlitefs transfer {first.quoted} --to m2 --keep 1"), "clients would not follow")
    assert is_served(first)
