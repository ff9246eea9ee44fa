"""`setup --claim` brings clients to the leader on machines that only a router connects. The guide's scripts are run."""

import json
import shlex
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import debian
import former
import pytest
from conditions import provokes
from harness import until
from proofs import renew_proofs
from provider import ADDRESS, ASSIGN, ASSIGN_SECONDS, ROUTER, TOKEN, guide_blocks, rented
from small_app import App, machines_for_setup, refused, stop_all, wait
from systems import Borrowed, unpack_missing

PAGE = ":8080/uploads/one"
CURL_HTTP_ERROR = 22
FRESH_SECONDS = 3  # for which the outcome of a call decides a move
BLIND_SECONDS = 60  # of failures, after which an operator may have moved a record by hand
UNSETTLED_SECONDS = 180  # after a start, in which the leader repeats its call anyway
RESTORE = "install /root/usr/sbin/dqlitefs /usr/sbin/dqlitefs"  # this build
KEY = 'key "app" { algorithm hmac-sha256; secret "c3dvcmRmaXNoIHN3b3JkZmlzaCBzd29yZGZpc2g="; };\n'
NAMED = f"""{KEY}controls {{ }};
options {{ listen-on {{ {ROUTER}; }}; listen-on-v6 {{ none; }}; recursion no; notify no; dnssec-validation no;
    pid-file none; session-keyfile none; }};
zone "example.org" {{ type primary; file "zone"; allow-update {{ key app; }}; }};
"""
ZONE = f"$TTL 30\n@ SOA ns1 ops 1 60 60 600 30\n@ NS ns1\nns1 A {ROUTER}\napp A 10.0.0.1\n"


def programs():
    """The /usr with BIND, nsupdate and jq."""
    names = ("bind9", "bind9-dnsutils", "jq")
    return debian.cached("machine-bind-jq", lambda root, scratch: unpack_missing(root, scratch, *names)) / "usr"


@pytest.fixture(scope="module")
def machines(module_directory):
    system = Borrowed()
    system.layers.append(programs())
    with machines_for_setup(module_directory, system, 3) as machines:
        yield machines


@pytest.fixture(scope="module")
def provider(machines):
    with rented(machines) as provider:
        yield provider


@pytest.fixture
def first(machines, provider):
    provider.state, provider.server, provider.callers, provider.refused = "works", None, [], set()
    app = App(machines[0])
    app.listen(8080)
    yield app.start_with_data()
    stop_all(machines)


def install_script(machines, heading):
    """Returns the options of `setup` that the guide gives with that script, if it has a block with them."""
    script, *options = guide_blocks(heading)
    for machine in machines:
        machine.sh("install -D /dev/stdin /etc/claim.sh", script)
    return "".join(options).strip()


def form(first, machines, options):
    """Returns the application on the second machine."""
    printed = first.set_up(f"--listen 10.0.0.1 {options} 2>&1")
    standbys = [App(machine, like=first) for machine in machines[1:]]
    for standby in standbys:
        standby.listen(8080)
        result = standby.join(first)
        assert not result.code and TOKEN not in printed + result.out + result.err, result
    return standbys[0]


def is_served(app):
    return not app.machine.segment.run(f"curl -fsS --noproxy '*' -m 2 http://{ADDRESS}{PAGE}").code


def conditions(app):
    return {condition["name"]: condition["message"] for condition in app.status()["conditions"]}


def tour(app):
    return json.loads(app.machine.run(f"dqlitefs drill {app.quoted} --all --json").out)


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


def form_served(first, machines, options=""):
    """Returns the second machine's application, once each member knows that the first has the clients."""
    standby = form(first, machines, f"--address {ADDRESS} --claim {shlex.quote(ASSIGN)} {options}")
    wait("a failover is ready", lambda: is_served(first) and first.status()["failover_ready"])
    return standby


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


def test_leader_whose_claim_fails_is_suspected_of_the_wrong_configuration(first, machines):
    standby = form(first, machines, install_script(machines, "Hetzner Cloud"))
    wait("a failover is ready", lambda: is_served(first) and first.status()["failover_ready"])
    first.machine.sh(f"sed -i s/{TOKEN}/expired/ /etc/claim.sh")
    renew_proofs(first.machine, first.directory)
    wait("it is", lambda: "the leader's may be the wrong one" in conditions(standby).get("configuration-differs", ""))


def claim_of(app):
    status = app.status()
    return status["facts"][status["node"]].get("claim", {})


def leader_number(app):
    leader = app.status()["leader"]
    return leader and int(leader["address"].partition(":")[0][-1])


def lose_first_machine(first, standby):
    """Returns the number of the next leader."""
    first.machine.power_off()
    return wait("another machine leads", lambda: (number := leader_number(standby)) != 1 and number)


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


def test_wait_for_the_claim_is_not_called_a_stop(first, machines, provider):
    form_served(first, machines)
    late = provider.held_back[1] = threading.Event()
    wait("the leader's call is on its way", lambda: not provider.held_back)
    threading.Timer(FRESH_SECONDS + 2, late.set).start()
    result = first.machine.run(f"dqlitefs transfer {first.quoted}")
    assert not result.code and result.err.startswith("dqlitefs: waiting for the --claim command"), result
    undone = first.must("--undo --dry-run")
    assert f"takes the provider's address {ADDRESS}" in undone.splitlines()[0], undone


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


def test_app_exec_and_the_strict_check_say_that_clients_have_not_followed(first, machines, provider):
    standby = form_served(first, machines)
    provider.refused = {2}
    with ThreadPoolExecutor() as pool:
        said = pool.submit(standby.machine.sh, f"dqlitefs app exec {first.quoted} -- true 2>&1")
        wait("a call has failed", lambda: claim_of(standby).get("last_failure"))
        assert "[claim-failed]" in standby.machine.run(f"dqlitefs status {first.quoted} --check=strict").out
        assert "clients have not followed: the --claim command exited with 22" in said.result()
    wait("it is back with the clients", lambda: is_served(first) and claim_of(first).get("succeeded"))
    refusal = standby.machine.run(f"dqlitefs transfer {first.quoted} --to m3")
    refused(refusal, f"'dqlitefs drill {first.quoted}' moves the application to another")
    first.machine.sh(f"dqlitefs drill {first.quoted}")
    assert provider.server == 3 and "10.0.0.2" in conditions(first)["standby-failed"]
    assert "warning" not in first.machine.sh(f"dqlitefs transfer {first.quoted} --to m1 2>&1") and provider.server == 1


def test_transfer_with_keep_is_an_ordinary_move_until_a_claim_has_failed(first, machines, provider):
    form_served(first, machines)
    transfer = f"dqlitefs transfer {first.quoted} --to m2 --keep 1"
    provider.refused = {2}
    said = first.machine.sh(f"{transfer} 2>&1")
    assert "by hand" not in said and "clients have not followed: the --claim command exited with 22" in said, said
    wait("it is back with the clients", lambda: is_served(first))
    assert "only if you have moved the address by hand" in first.machine.sh(f"{transfer} 2>&1")


def has_url_answered_since_the_move(app):
    status = app.status()
    return status["url"]["state"] == "answers" and status["url"]["term"] == status["term"]


@pytest.mark.soak
def test_settled_leader_calls_only_while_the_url_fails(first, machines, provider):
    form(first, machines, f"--address {ADDRESS} --claim {shlex.quote(ASSIGN)} --url http://{ADDRESS}{PAGE}")
    time.sleep(UNSETTLED_SECONDS + 20)
    provider.callers.clear()
    time.sleep(40)
    assert not provider.callers
    provider.assign(2)
    wait("the leader has the clients again", lambda: provider.server == 1 and is_served(first))


@pytest.mark.soak
def test_settled_leader_calls_before_a_move(first, machines, provider):
    """Its next call of its own is an hour away, so only the move's order can find the failure."""
    form_served(first, machines)
    time.sleep(UNSETTLED_SECONDS + 20)
    provider.state = "fails"
    refused(first.machine.run(f"dqlitefs transfer {first.quoted} --to m2 --keep 1"), "clients would not follow")
    assert is_served(first)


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
