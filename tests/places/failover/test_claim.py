"""`setup --claim` brings clients to the leader on machines that only a router connects. The guide's scripts are run."""

import json
import shlex
import subprocess
import threading
import time

import claiming
import pytest
from claiming import PAGE, UNSETTLED_SECONDS, conditions, form, install_script, is_served, programs, tour
from conditions import provokes
from proofs import renew_proofs
from provider import ADDRESS, ASSIGN, ROUTER, TOKEN
from small_app import refused, wait

machines, provider, first = claiming.machines, claiming.provider, claiming.first

CURL_HTTP_ERROR = 22
KEY = 'key "app" { algorithm hmac-sha256; secret "c3dvcmRmaXNoIHN3b3JkZmlzaCBzd29yZGZpc2g="; };\n'
NAMED = f"""{KEY}controls {{ }};
options {{ listen-on {{ {ROUTER}; }}; listen-on-v6 {{ none; }}; recursion no; notify no; dnssec-validation no;
    pid-file none; session-keyfile none; }};
zone "example.org" {{ type primary; file "zone"; allow-update {{ key app; }}; }};
"""
ZONE = f"$TTL 30\n@ SOA ns1 ops 1 60 60 600 30\n@ NS ns1\nns1 A {ROUTER}\napp A 10.0.0.1\n"


@pytest.mark.parametrize("heading", ["Hetzner Cloud", "DigitalOcean"])
def test_script_of_the_guide_succeeds_only_if_the_address_has_moved(machines, provider, heading):
    command = shlex.split(install_script(machines, heading))[-1]
    for machine in machines[1], machines[1], machines[0]:
        machine.sh(command)
        assert provider.server == machine.number
    provider.state = "aborts"
    aborted = machines[1].run(command)
    provider.state = "works"
    assert aborted.code and aborted.out in ("reason: the server is locked\n", "reason: errored\n"), aborted
    expired = machines[0].run(f"sed -i s/{TOKEN}/expired/ /etc/claim.sh; {command}")
    assert (expired.code, expired.out) == (CURL_HTTP_ERROR, "reason: unable to authenticate\n")


def test_setup_refuses_before_the_outage(first, provider):
    before = first.machine_state()
    refused(first.setup(f"--service {first.name} --address {ADDRESS}"), "needs 'setup --claim'")
    options = f"--service {first.name} --address {ADDRESS} --claim {shlex.quote(ASSIGN)}"
    assert TOKEN not in first.must(f"{options} --dry-run --verbose 2>&1") and provider.server is None
    provider.state = "fails"
    result = first.setup(options)
    refused(result, "the --claim command exited with 22")
    assert "503" in result.err and TOKEN not in result.out + result.err
    assert first.machine_state() == before


def test_tour_follows_a_routed_address_and_finds_a_machine_that_cannot_claim_it(first, machines, provider):
    options = install_script(machines, "Hetzner Cloud")
    standby = form(first, machines, f"{options} --url http://{ADDRESS}{PAGE}")
    passed = tour(first)
    assert passed["result"] == "passed" and all(visit["reached"] for visit in passed["visits"]), passed
    assert set(provider.callers) == {machine.number for machine in machines}
    assert provider.server == 1 and is_served(first)
    refused(first.setup("--claim ''"), "so it needs --claim")
    mistyped = first.setup("--claim false")
    refused(mistyped, "the --claim command exited with 1")
    assert "could not take" not in mistyped.err

    for fault, condition in ("chmod -x", "standby-unfit"), (f"sed -i s/{TOKEN}/expired/", "configuration-differs"):
        standby.machine.sh(f"chmod +x /etc/claim.sh; {fault} /etc/claim.sh")
        renew_proofs(first.machine, first.directory)
        wait(condition, lambda condition=condition: "/etc/claim.sh" in conditions(first).get(condition, ""))
        assert first.status()["facts"][standby.status()["node"]]["application"]["version"], "an upgrade needs it"
        if condition == "standby-unfit":
            assert "Not every standby is ready" in (said := first.must()) and "app sync" in said, said
            assert f"'dqlitefs app sync {first.quoted}'" in conditions(first)[condition]
    wait("its proof passes", lambda: "standby-unfit" not in conditions(first))
    failed = tour(first)
    assert failed["result"] == "failed" and "the --claim command exited with 22" in json.dumps(failed), failed
    assert is_served(first) and "address-taken" not in conditions(first)
    assert f"no longer served at {ADDRESS}" in first.must("--claim '' --address ''")


@provokes("claim-failed")
def test_call_that_fails_or_hangs_is_a_condition_and_stops_nothing(first, machines, provider):
    install_script(machines, "Hetzner Cloud")
    standby = form(first, machines, f"--address {ADDRESS} --claim 'SECRET={TOKEN} /etc/claim.sh 4711'")
    provider.state = "hangs"
    wait("a call hangs", lambda: provider.hanging)
    everything = f"ps -efww; journalctl; dqlitefs status --json {first.quoted}; curl -fsS http://10.0.0.1:7080/metrics"
    assert TOKEN not in first.machine.sh(everything)
    first.machine.sh(f"dqlitefs app stop {first.quoted}")
    wait("the call has ended", lambda: "curl" not in first.machine.sh("ps -ef"))
    assert "did not end within" not in first.machine.sh("journalctl"), "the stop has left the call to its time limit"
    first.machine.sh(f"dqlitefs app start {first.quoted}")
    pid = wait("the application runs", first.pid)
    for provider.state, words in ("hangs", "within 20 s"), ("fails", "exited with 22 (the service is unavailable)"):
        wait(words, lambda words=words: words in conditions(standby).get("claim-failed", ""))
        assert first.pid() == pid and is_served(first)
    assert "clients would not follow" in tour(first)["reason"] and first.pid() == pid
    provider.state = "works"
    wait("the condition ends", lambda: "claim-failed" not in conditions(first))


def test_leader_takes_back_what_a_late_call_of_the_previous_one_has_moved(first, machines, provider):
    form(first, machines, f"--address {ADDRESS} --claim {shlex.quote(ASSIGN)}")
    late = provider.held_back[1] = threading.Event()
    wait("the leader's call is on its way", lambda: not provider.held_back)
    first.machine.sh(f"dqlitefs drain {first.quoted} --force")  # any other move would wait for that call
    wait("the new leader serves", lambda: provider.server != 1 and is_served(first))
    leader = provider.server
    provider.callers.clear()
    provider.assigned.clear()
    late.set()
    wait("the late call has had its effect", lambda: 1 in provider.assigned)
    wait("the leader has the clients again", lambda: provider.server == leader)
    assert is_served(first) and set(provider.callers) == {leader}


def test_leader_whose_claim_fails_is_suspected_of_the_wrong_configuration(first, machines):
    standby = form(first, machines, install_script(machines, "Hetzner Cloud"))
    wait("a failover is ready", lambda: is_served(first) and first.status()["failover_ready"])
    first.machine.sh(f"sed -i s/{TOKEN}/expired/ /etc/claim.sh")
    renew_proofs(first.machine, first.directory)
    wait("it is", lambda: "the leader's may be the wrong one" in conditions(standby).get("configuration-differs", ""))


@pytest.mark.soak
def test_settled_leader_calls_only_while_the_url_fails(first, machines, provider):
    form(first, machines, f"--address {ADDRESS} --claim {shlex.quote(ASSIGN)} --url http://{ADDRESS}{PAGE}")
    time.sleep(UNSETTLED_SECONDS + 20)
    provider.callers.clear()
    time.sleep(40)
    assert not provider.callers
    provider.assign(2)
    wait("the leader has the clients again", lambda: provider.server == 1 and is_served(first))


def test_tour_follows_a_record_that_nsupdate_moves(first, machines, directory):
    (directory / "named.conf").write_text(NAMED)
    (directory / "zone").write_text(ZONE)
    libraries = f"LD_LIBRARY_PATH={next(programs().glob('lib/*-linux-gnu'))}"
    words = ["setpriv", "--pdeathsig=KILL", *machines[0].segment.inside(), "env", libraries, programs() / "sbin/named"]
    install_script(machines, "A DNS record")
    for machine in machines:
        machine.write("/etc/resolv.conf", f"nameserver {ROUTER}\n")
        machine.sh("install -Dm600 /dev/stdin /etc/dns.key", KEY)
    with subprocess.Popen([*words, "-g", "-n1", "-c", "named.conf"], cwd=directory) as named:
        try:
            wait("BIND answers", lambda: first.machine.sh("getent hosts app.example.org"))
            form(first, machines, f"--claim '/etc/claim.sh /etc/dns.key' --url http://app.example.org{PAGE}")
            passed = tour(first)
            assert passed["result"] == "passed" and first.status()["tour"]["last"]["name"] == "follows", passed
            first.machine.sh(f"dqlitefs drill {first.quoted}")
            leader = first.status()["leader"]["address"].partition(":")[0]
            assert first.machine.sh("getent hosts app.example.org").split()[0] == leader != "10.0.0.1"
        finally:
            named.kill()
