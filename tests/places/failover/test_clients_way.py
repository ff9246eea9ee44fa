"""The checks and the tour say "ready" only while a client is served, by the way that it takes."""

import copy
import json
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conditions import provokes
from harness import until
from name_server import name_server
from small_app import SCRIPT, App, joined, machines_for_setup, refused, stop_all, wait

ADDRESS, SECRET = "10.0.0.100", "swordfish"
URL = f"'http://user:{SECRET}@app.test:{{}}/uploads/one?{SECRET}'"
STATED_SECONDS = 90  # from a lasting failure to its condition
# Listens on loopback, and passes each request to the first machine that answers. With /srv/cached, it needs none.
# With /srv/slow, it then answers only after more than the eight seconds of a usual request.
BALANCER = """import http.server, os, time, urllib.request
class Balancer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status = 200 if os.path.exists("/srv/cached") else 502
        for number in (1, 2, 3):
            try:
                status = urllib.request.urlopen(f"http://10.0.0.{number}:8080{self.path}", timeout=0.5).status
                break
            except OSError:
                pass
        else:
            time.sleep(9 * os.path.exists("/srv/slow"))
        self.send_response(status)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", 81), Balancer).serve_forever()
"""


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines, name_server(machines) as names:
        for machine in machines:
            machine.names = names
        yield machines


@pytest.fixture
def first(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)
    point_name(machines, None)
    put_in_hosts(machines, None)


def form(first, machines, options="", script=f"busybox httpd -p 8080 -h {{}}\n{SCRIPT}"):
    """Returns the application on the second machine."""
    first.set_up(f"--listen 10.0.0.1 {options}")
    apps = [first, *(joined(machine, first)[0] for machine in machines[1:])]
    for app in apps:
        app.machine.write(f"/srv/{app.name}.sh", script.replace("{}", app.quoted))
    first.machine.sh(f"dqlitefs app stop {first.quoted}; dqlitefs app start {first.quoted}")
    return apps[1]


def point_name(machines, address):
    machines[0].names.point(machines, "app.test", address)


def put_in_hosts(machines, address):
    for machine in machines:
        kept = [line for line in machine.sh("cat /etc/hosts").splitlines() if "app.test" not in line]
        machine.write("/etc/hosts", "\n".join([*kept, f"{address} app.test" if address else "", ""]))


def ask_again(standby):
    """A standby's first request comes at once."""
    standby.machine.sh(f"systemctl restart {standby.unit('dqlitefs-run')}")


def message(app, name):
    return next((c["message"] for c in app.status()["conditions"] if c["name"] == name), None)


def tour(app, options=""):
    result = app.machine.run(f"dqlitefs drill {app.quoted} --all --json {options}")
    assert SECRET not in result.out + result.err
    return json.loads(result.out)


@provokes("url-down")
def test_url_counts_once_it_has_answered_and_then_raises_a_condition(first, machines):
    def await_outcome(state, by_name):
        ask_again(standby)
        await_url(first, state=state, by_name=by_name)
        return first.machine.run(f"dqlitefs status {first.quoted}").out

    first.machine.sh(f"mv {first.quoted}/uploads/one {first.quoted}/kept")
    standby = form(first, machines, f"--address {ADDRESS} --url {URL.format(8080)}")
    assert "app.test is not checked" in await_outcome("not-checked", False)
    first.machine.sh(f"cp {first.quoted}/kept {first.quoted}/uploads/one")
    assert "at the floating address; its name is not checked" in await_outcome("answers", False)
    point_name(machines, ADDRESS)
    assert "app.test answered" in await_outcome("answers", True)

    first.machine.sh(f"rm {first.quoted}/uploads/one")
    assert "404" in until("the condition holds", lambda: message(standby, "url-down"), STATED_SECONDS, 1)
    metrics = first.machine.sh("curl -fsS --noproxy '*' http://10.0.0.1:7080/metrics")
    assert "\ndqlitefs_url_answers 0\n" in metrics and SECRET not in metrics + json.dumps(first.status())
    first.machine.sh(f"dqlitefs app stop {first.quoted}")
    wait("maintenance ends it", lambda: not message(first, "url-down"))


def await_url(app, **fields):
    wait(f"the URL's outcome has {fields}", lambda: fields.items() <= (app.status()["url"] or {}).items())


def await_own_outcome(standby, **fields):
    def has_them():
        status = standby.status()
        return fields.items() <= status["facts"][status["node"]].get("url", {}).items()

    ask_again(standby)
    wait(f"its own outcome has {fields}", has_them)


def test_failure_counts_only_on_a_standby_that_has_had_an_answer_that_way(first, machines):
    def move(to):
        wait("it has moved", lambda: first.machine.sh(f"dqlitefs transfer {first.quoted} --to {to}") or True)

    point_name(machines[1:2], ADDRESS)
    standby = form(first, machines, f"--address {ADDRESS} --url {URL.format(8080)}")
    await_own_outcome(standby, state="answers", by_name=True)
    move("10.0.0.2")
    await_own_outcome(first, state="answers", by_name=False)

    point_name(machines, None)
    move("10.0.0.1")
    standby.machine.sh(f"systemctl restart {standby.unit()}")
    await_own_outcome(standby, state="fails", by_name=True)
    await_url(first, state="fails", by_name=True)


def test_first_leader_notices_a_name_that_stays_with_it(first, machines):
    point_name(machines, "10.0.0.1")
    form(first, machines, f"--url {URL.format(8080)}")
    setting = f'"{first.status()["node"]}":2'
    wait("the name has answered it", lambda: first.machine.sh(f"grep -rl '{setting}' /var/lib/dqlitefs"))
    first.machine.sh(f"dqlitefs transfer {first.quoted} --to 10.0.0.2")
    await_own_outcome(first, state="fails", by_name=True)


def test_leader_learns_nothing_from_a_name_that_only_it_takes_for_its_own(first, machines):
    point_name(machines, ADDRESS)
    point_name(machines[:1], "10.0.0.1")
    standby = form(first, machines, f"--address {ADDRESS} --url {URL.format(8080)}")
    await_own_outcome(standby, state="answers", by_name=True)
    first.machine.sh("install -D /dev/stdin /usr/local/bin/curl", '#!/bin/sh\n/usr/bin/curl "$@" && touch /srv/asked\n')
    try:
        wait("the leader has asked", lambda: not first.machine.run("test -e /srv/asked && ! pgrep fsd-url").code)
    finally:
        first.machine.sh("rm /usr/local/bin/curl")
    first.machine.sh(f"dqlitefs transfer {first.quoted} --to 10.0.0.2")
    await_own_outcome(first, state="answers", by_name=False)


def answer_on_loopback(standby):
    standby.machine.sh("""mkdir -p /srv/old/uploads; touch /srv/old/uploads/one
        systemd-run --unit app0 --collect busybox httpd -f -p 127.0.1.1:8080 -h /srv/old""")
    wait("it listens", lambda: not standby.machine.run("busybox wget -qO- 127.0.1.1:8080/uploads/one").code)
    put_in_hosts([standby.machine], "127.0.1.1")
    ask_again(standby)


def test_answer_from_a_standbys_own_loopback_does_not_count(first, machines):
    answer_on_loopback(form(first, machines, f"--url {URL.format(8080)}"))
    wait("it says why", lambda: "loopback address" in str(first.status()["url"]))
    assert first.status()["url"]["state"] == "not-checked"


def test_hosts_entry_raises_no_alarm_on_a_standby_or_in_a_tour(first, machines):
    point_name(machines, ADDRESS)
    standby = form(first, machines, f"--address {ADDRESS} --url {URL.format(8080)}")
    await_own_outcome(standby, state="answers", by_name=True)
    put_in_hosts(machines, "10.0.0.1")
    put_in_hosts(machines[1:2], "10.0.0.2")
    await_own_outcome(standby, state="answers", by_name=False)
    assert tour(first)["result"] == "passed" and first.status()["tour"]["last"]["name"] == "local"
    await_url(first, state="answers", by_name=False)
    assert not message(first, "url-down") and not message(first, "name-stays")


@pytest.mark.soak
def test_standby_whose_name_is_loopback_hides_no_failure_of_the_name(first, machines):
    point_name(machines, ADDRESS)
    standby = form(first, machines, f"--address {ADDRESS} --url {URL.format(8080)}")
    third = copy.copy(standby)
    third.machine = machines[2]
    await_own_outcome(third, state="answers", by_name=True)
    point_name(machines, "10.0.0.9")
    answer_on_loopback(standby)
    until("the condition holds", lambda: message(first, "url-down"), STATED_SECONDS, 1)


@pytest.mark.parametrize("ttl", [20, pytest.param(60, marks=pytest.mark.soak)])
def test_drill_waits_for_a_name_that_follows_late_and_prints_that_outage(first, machines, ttl):
    point_name(machines, "10.0.0.1")
    standby = form(first, machines, f"--url {URL.format(8080)}")
    wait("it listens", lambda: not first.machine.run("busybox wget -qO- app.test:8080/uploads/one").code)
    with ThreadPoolExecutor(1) as thread:
        drill = thread.submit(first.machine.sh, f"dqlitefs drill {first.quoted} --to m2")
        wait("it has moved", standby.pid)
        time.sleep(ttl)
        point_name(machines, "10.0.0.2")
    said = drill.result()
    assert "checked: that the URL answers by its name" in said
    assert float(re.search(r"by the URL's name, clients got no answer for ([\d.]+) s", said)[1]) >= ttl, said


def test_tour_notes_whether_the_name_follows(first, machines):
    form(first, machines, f"--address {ADDRESS} --url {URL.format(8080)}")
    for address, name in (None, "silent"), ("10.0.0.1", "stays"), (ADDRESS, "follows"):
        point_name(machines, address)
        answer = tour(first, "--timeout 8")
        assert answer["result"] == "passed"
        assert all(bool(visit["name_down_ms"]) == (name == "follows") for visit in answer["visits"]), answer
        assert first.status()["tour"]["last"]["name"] == name
        assert bool(message(first, "name-stays")) == (name == "stays")
        assert answer["outage_ms"] > (8000 if name == "stays" else 0), "it has waited so long for the name"


def test_tour_passes_through_a_balancer_but_not_through_a_cache(first, machines):
    first.machine.write("/srv/balancer.py", BALANCER)
    first.machine.sh("touch /srv/cached /srv/slow; systemd-run --unit app0 --collect python3 /srv/balancer.py")
    point_name(machines, "127.0.0.1")
    form(first, machines, f"--url {URL.format(81)}")
    for kind in ("slow", "cached"):
        cached = tour(first, "--timeout 8")
        assert (cached["result"], cached["visits"]) == ("failed", []) and "a cache" in cached["reason"], cached
        first.machine.sh(f"rm /srv/{kind}")
        wait("it runs again", lambda: first.status()["application_state"] == "running")
    passed = tour(first, "--timeout 8")
    assert passed["result"] == "passed" and all(visit["reached"] for visit in passed["visits"]), passed


def test_name_that_another_server_answers_does_not_count_as_following(first, machines):
    first.machine.sh(f"mkdir -p /srv/old/uploads; touch /srv/old/uploads/one; ip address add {ADDRESS}/24 dev host0")
    first.machine.sh(f"systemd-run --unit app0 --collect busybox httpd -f -p {ADDRESS}:8080 -h /srv/old")
    point_name(machines, ADDRESS)
    own = "busybox httpd -p 10.0.0.$(tr -d m </etc/hostname):8080 -h {}"
    try:
        form(first, machines, f"--url {URL.format(8080)}", f"{own}\n{SCRIPT}")
        assert tour(first)["result"] == "passed"
    finally:
        first.machine.sh(f"ip address del {ADDRESS}/24 dev host0")
    assert first.status()["tour"]["last"]["name"] == "stays"


def test_tour_finds_a_port_that_admits_only_established_connections(first, machines):
    standby = form(first, machines)
    port = standby.status()["address"].rpartition(":")[2]
    rule = f"iptables-nft {{}} INPUT -p tcp --dport {port} --syn -j DROP"
    standby.machine.sh(rule.format("-I"))
    try:
        answer = tour(first)
    finally:
        standby.machine.sh(rule.format("-D"))
    assert answer["result"] == "failed" and "cannot open a new connection to 10.0.0.2" in answer["reason"], answer


def test_tour_finds_an_application_that_never_listens_behind_its_web_server(first, machines):
    backend = "test $(cat /etc/hostname) != m1 || busybox httpd -p 127.0.0.1:8080 -h {}"
    for machine in machines:
        folder = f"/etc/systemd/system/{first.name}.service.d"
        machine.sh(f"mkdir {folder}; cat >{folder}/port.conf", "[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n")
    first.machine.sh("systemctl daemon-reload")
    form(first, machines, script=f"{backend}\nbusybox httpd -p 80 -h {{}}\n{SCRIPT}")
    wait("it listens", lambda: not first.machine.run("busybox wget -qO- 127.0.0.1/uploads/one").code)
    answer = tour(first, "--timeout 8")
    assert answer["result"] == "failed" and "port 8080 was not reached" in answer["reason"], answer


@provokes("address-taken")
def test_second_owner_of_the_floating_address_is_a_condition(first, machines):
    device = form(first, machines, f"--address {ADDRESS}").machine
    device.sh(f"systemctl stop 'dqlitefs-address@*'; ip address add {ADDRESS}/24 dev host0")
    try:
        assert ADDRESS in wait("the condition holds", lambda: message(first, "address-taken"))
    finally:
        device.sh(f"ip address del {ADDRESS}/24 dev host0")
    wait("it has ended", lambda: not message(first, "address-taken"))


def test_machine_that_has_lost_its_address_names_the_remedy(first):
    first.machine.sh("ip address add 10.0.0.77/24 dev host0")
    first.set_up("--listen 10.0.0.77")
    first.machine.sh(f"systemctl stop {first.unit()}; ip address del 10.0.0.77/24 dev host0")
    refused(first.machine.run(f"dqlitefs status {first.quoted}"), "no longer has the address of its node, 10.0.0.77:")
    refused(first.setup(), "a clone of a member")
    first.must("--listen 10.0.0.1")
    first.assert_serves(True)
