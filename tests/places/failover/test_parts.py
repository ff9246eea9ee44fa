"""What happens to one unit of the application stays with that unit, as on a machine without a supervisor."""

import json

import pytest
from booted import Systemd
from conditions import provokes
from supervision import ADDRESSES, MOUNT, PEER, RUN, Site, wait

WEB = f"ExecStart=/bin/sh /srv/beats/app.sh {MOUNT}"
IDLE = "ExecStart=/bin/sleep 9999"
# It logs each start, and exits with the code in /srv/beats/code while that file exists.
WORKER = """ExecStart=/bin/sh -c 'echo >>/srv/beats/starts; until cat /srv/beats/code; do sleep 0.1; done 2>&-; \
    exit $$(cat /srv/beats/code)'
[Unit]
StartLimitIntervalSec=0
[Service]"""
HEALTH = """health = systemctl -q is-active web && ! test -e /srv/beats/typo
health-interval = 0.2
health-start-period = 1"""


@pytest.fixture(scope="module")
def machine(module_directory):
    with Systemd(module_directory) as machine:
        machine.boot()
        yield Site(machine)


@pytest.fixture
def site(machine):
    machine.lead(MOUNT)
    machine.sh("rm -f /srv/beats/code /srv/beats/typo; : >/srv/beats/starts")
    yield machine
    machine.end()
    assert machine.sh("find /etc -name '*dqlitefs*.conf'") == ""


def install(site, **services):
    for name, text in services.items():
        site.machine.write(f"/etc/systemd/system/{name}.service", f"[Service]\n{text}\n")
    site.sh("systemctl daemon-reload")


def supervise(site, options="", **services):
    install(site, **services)
    site.supervise("".join(f"service = {name}\n" for name in services) + options, None)
    site.wait_instance(1)


def starts(site):
    return len((site.beats / "starts").read_text())


def problems(site):
    conditions = json.loads(site.sh(f"dqlitefs status {MOUNT} --json"))["conditions"]
    return {c["name"]: c["message"] for c in conditions if c["name"] in ("part-down", "application-down")}


def await_part(site, words):
    wait(words, lambda: words in problems(site).get("part-down", ""))
    assert list(problems(site)) == ["part-down"]


def standby(site):
    """Gives the second node an application that runs."""
    site.sh(f"systemd-run --collect --unit=peer dqlitefs run {PEER} --on-leader --failover-after 3 -- sleep 600")
    site.lead(MOUNT, keep=1)


def await_standby(site):
    try:
        wait("the other node runs it", lambda: f"running on {ADDRESSES[PEER]}" in site.sh(f"dqlitefs status {PEER}"))
    finally:
        site.sh("systemctl stop peer")


@provokes("part-down")
@pytest.mark.parametrize("restart", ["no", "always"])
def test_failing_worker_restarts_alone_and_is_named(site, restart):
    supervise(site, web=WEB, worker=f"{WORKER}\nRestart={restart}\nRestartSec=1")
    site.sh("echo 1 >/srv/beats/code")
    wait("it has failed three times", lambda: site.report()["failures"] >= 3)
    await_part(site, "worker.service fails on")
    assert site.machine.run(f"dqlitefs status {MOUNT} --check=application").code == 13
    refused = site.machine.run(f"dqlitefs app start {MOUNT}")
    assert refused.code == 1 and "worker.service is down" in refused.err
    site.sh(f"rm /srv/beats/code; dqlitefs app start {MOUNT}; systemctl is-active worker")
    assert not problems(site) and len(site.instances()) == 1


def test_worker_that_cannot_start_keeps_no_later_unit_down(site):
    site.sh("touch /srv/beats/typo")
    supervise(site, worker=f"ExecStartPre=/usr/bin/test ! -e /srv/beats/typo\n{IDLE}", web=WEB)
    await_part(site, "worker.service fails on")
    site.sh("rm /srv/beats/typo")
    wait("it runs", lambda: site.machine.run("systemctl is-active worker").code == 0)
    assert len(site.instances()) == 1


def test_worker_does_not_restart_without_the_clusters_files(site):
    supervise(site, web=WEB, worker=WORKER)
    site.sh(f"mount -t tmpfs other {MOUNT}")
    try:
        site.sh("echo 1 >/srv/beats/code")
        wait("the supervisor has acted", lambda: starts(site) > 1 or not site.is_running())
        assert starts(site) == 1 and f"{MOUNT} does not show the cluster's files" in site.journal()
    finally:
        site.sh(f"rm /srv/beats/code; umount -l {MOUNT}")
    site.wait_instance(2)


def test_operator_stops_a_failing_worker_between_its_restarts(site):
    supervise(site, web=WEB, worker=f"{WORKER}\nRestart=always\nRestartSec=600")
    site.sh("echo 1 >/srv/beats/code")
    await_part(site, "worker.service fails on")
    site.sh("systemctl stop worker")
    await_part(site, "an operator has stopped worker.service")
    assert starts(site) == 1


@pytest.mark.parametrize("pause", ["0", "1"])
def test_exit_that_the_unit_expects_is_no_failure(site, pause):
    once = "ExecStopPost=/bin/rm -f /srv/beats/code"
    supervise(site, web=WEB, worker=f"{WORKER}\n{once}\nRestart=always\nRestartSec={pause}")
    site.sh("echo 0 >/srv/beats/next; mv /srv/beats/next /srv/beats/code")
    wait("it has started again", lambda: starts(site) == 2)
    site.sh("systemctl stop worker")  # when that is reported, the supervisor has judged the exit
    await_part(site, "an operator has stopped worker.service")
    assert site.report()["failures"] == 0 and len(site.instances()) == 1


def test_stopped_unit_excuses_only_the_failed_checks_that_it_causes(site):
    supervise(site, HEALTH, web=WEB, worker=IDLE)
    site.sh("systemctl stop web")
    assert site.wait_state("failed")["stopped_by_operator"]
    site.sh(f"dqlitefs app start {MOUNT}")
    assert site.wait_instance(2)["failures"] == 0
    site.sh("systemctl stop worker")
    await_part(site, "an operator has stopped worker.service")
    site.sh("touch /srv/beats/typo")
    wait("it has failed", lambda: site.report()["last_failure"] == "its health check failed")


def test_crash_beside_a_stopped_unit_is_no_stop(site):
    supervise(site, web=WEB, worker=IDLE)
    site.sh("systemctl stop worker")
    await_part(site, "an operator has stopped worker.service")
    site.make_exit(1)
    assert site.wait_instance(2)["failures"] == 1
    assert site.machine.run("systemctl is-active worker").out.strip() == "inactive"


def test_failing_worker_gives_a_standby_its_turn(site):
    supervise(site, f"failover-after = 3\n{HEALTH}", web=WEB, worker=WORKER)
    standby(site)
    site.sh("echo 1 >/srv/beats/code")
    await_standby(site)
    assert len(site.instances()) == 1


def test_failed_restart_is_no_stop_of_an_operator(site):
    supervise(site, "failover-after = 3", web=f"ExecStartPre=/usr/bin/test ! -e /srv/beats/typo\n{WEB}")
    standby(site)
    assert site.machine.run("touch /srv/beats/typo; systemctl restart web").code
    await_standby(site)


def test_start_that_times_out_ends_the_turn(site):
    hangs = "ExecStartPre=/bin/sh -c 'echo >>/srv/beats/starts; sleep 9999'\nTimeoutStartSec=1"
    install(site, web=f"{hangs}\n{WEB}")
    standby(site)
    site.lead(MOUNT)
    site.supervise("service = web\nfailover-after = 1000", None)
    wait("it has tried", lambda: starts(site))
    site.lead(MOUNT, keep=1)
    await_standby(site)
    status = json.loads(site.sh(f"dqlitefs status {MOUNT} --json"))
    assert status["facts"][status["node"]]["application"]["has_timed_out"]


def test_wanted_units_run_only_beside_the_application(site):
    install(site, mailer=f"{IDLE}\n[Unit]\nPartOf=web.service", indexer=f"User=app\n{IDLE}", engine=IDLE)
    supervise(site, web=f"User=app\n{WEB}\n[Unit]\nWants=mailer.service indexer.service engine.service")
    states = "systemctl is-active mailer indexer engine"
    assert site.machine.run(states).out.split() == ["active"] * 3
    site.lead(PEER)
    site.wait_state("standby")
    site.sh("systemctl start web")  # as a boot does
    assert site.machine.run(states).out.split() == ["inactive", "inactive", "active"]
    install(site, web=WEB)  # the fixture checks that no drop-in is left


def test_watchdog_kills_an_instance_that_is_slow_to_stop(site):
    drop_in = f"/etc/systemd/system/{RUN}.service.d/test.conf"
    site.sh(f"cat >{drop_in}", "[Service]\nWatchdogSec=10\nRestart=no\n")
    try:
        supervise(site, "failover-after = 3", web=f"{WEB}\nTimeoutStopSec=infinity")
        (site.beats / "linger").touch()
        site.sh(f"kill -STOP {site.pid_of_run()}")
        wait("it has ended", lambda: not site.is_running())
    finally:
        site.sh(f"rm {drop_in}; systemctl daemon-reload")
