"""`dqlitefs run --service` under a real systemd, and --container and --compose with a stand-in engine, in one boot."""

import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest
from booted import Systemd
from supervision import ADDRESSES, MOUNT, NODE, PEER, RUN, Site, wait

COMMAND = f"/bin/sh /srv/beats/app.sh {MOUNT}"
SANDBOX = f"User=app\nProtectSystem=strict\nPrivateTmp=yes\nReadWritePaths={MOUNT} /srv/beats\n"
UNITS = "/etc/systemd/system"


@pytest.fixture(scope="module")
def machine(module_directory):
    with Systemd(module_directory) as machine:
        for directory in (module_directory / "usr/sbin", module_directory / "usr/local/sbin"):  # before any real client
            directory.mkdir(parents=True, exist_ok=True)
            shutil.copy(Path(__file__).parent.with_name("fake-engine.sh"), directory / "docker")
        machine.boot()
        yield Site(machine)


@pytest.fixture
def site(machine):
    machine.lead(MOUNT)
    yield machine
    machine.end()
    assert machine.sh("find /etc -name '*dqlitefs*.conf' -o -path '*/held/*'") == ""


def supervise(site, name, service, options=""):
    site.machine.write(f"{UNITS}/{name}.service", f"[Service]\n{service}\n")
    site.supervise(f"service = {name}\n{options}", f"systemctl {{}} {name}")


@contextmanager
def supervisor_settings(site, lines):
    drop_in = f"{UNITS}/{RUN}.service.d/test.conf"
    site.sh(f"cat >{drop_in}; systemctl daemon-reload", f"[Service]\n{lines}\n")
    try:
        yield
    finally:
        site.sh(f"rm {drop_in}; systemctl daemon-reload")


def test_enabled_unit_runs_only_under_its_supervisor_on_the_leader(site):
    text = f"[Service]\n{SANDBOX}ExecStart={COMMAND}\nRestart=on-failure\nEnvironment=AT_SIGTERM=15\n"
    text += "[Install]\nWantedBy=multi-user.target\n"
    site.machine.write(f"{UNITS}/app.service", text)
    site.sh("systemctl enable --now app")
    wait("it runs as before", site.instances)
    site.supervise("service = app", "systemctl {} app")
    site.wait_instance(2)
    site.lead(PEER)
    site.wait_state("standby")
    assert site.sh("systemctl show -P ActiveState app") == "inactive"
    site.sh("systemctl start app; systemctl restart app; systemctl try-restart app")  # as a package's postinst does
    assert not site.is_running()
    site.lead(MOUNT)
    site.wait_instance(3)
    site.stops_for_maintenance_and_umount()
    site.reopens_its_files()
    refused = site.machine.run(f"dqlitefs run {MOUNT} --service app --release")
    assert refused.code == 1 and "supervises app.service" in refused.err
    site.sh(f"systemctl kill --signal=KILL {RUN}; systemctl stop {RUN}")
    assert not site.is_running()
    site.release()
    site.sh("systemctl start app; systemctl is-active app; systemctl disable --now app")
    assert site.sh(f"cat {UNITS}/app.service") == text.strip()


def test_operator_stops_and_restarts_a_unit_but_its_exits_are_failures(site):
    """The unit is not enabled, so systemd would forget it. Its name has an escape, and its start limit is low."""
    name = r"my\x2dapp"
    limit = "[Unit]\nStartLimitBurst=3\nStartLimitIntervalSec=1h\n"
    site.machine.write(f"{UNITS}/{name}.service", f"{limit}[Service]\nExecStart={COMMAND}\nEnvironment=AT_SIGTERM=15\n")
    site.supervise(f"service = {name}", f"systemctl {{}} '{name}'")
    site.wait_instance(1)
    site.obeys_an_operator()
    site.restarts_after_any_exit()


@pytest.mark.parametrize("restart", ["no", "always"])
def test_crashed_dependency_is_a_failure_but_a_stopped_one_is_not(site, restart):
    idle = "[Service]\nExecStart=/bin/sleep 9999\n"
    site.machine.write(f"{UNITS}/cache.service", f"{idle}ExecStopPost=/bin/sleep 1\nRestart={restart}\n")
    site.machine.write(f"{UNITS}/relay.service", f"{idle}[Unit]\nBindsTo=cache.service\nAfter=cache.service\n")
    site.sh("systemctl daemon-reload")
    supervise(site, "bound", f"ExecStart={COMMAND}\n[Unit]\nBindsTo=relay.service\nAfter=relay.service")
    site.wait_instance(1)
    site.sh("systemctl kill --signal=KILL cache")
    report = site.wait_instance(2)
    assert restart == "always" or report["last_failure"] == "cache.service failed"  # else systemd may be quicker
    assert report["stopped_by_operator"] is False
    site.sh("systemctl stop cache")
    report = site.wait_state("failed")
    assert report["stopped_by_operator"] and report["last_failure"] == "an operator has stopped it"


def test_supervisor_reports_a_missing_unit_and_then_starts_it(site):
    site.lead(PEER)
    site.supervise("service = late", None)
    site.wait_state("standby")
    transfer = f"dqlitefs transfer {MOUNT} --to {ADDRESSES[MOUNT]}"
    assert "has no unit late.service" in site.machine.run(transfer).err
    site.machine.write(f"{UNITS}/late.service", f"[Service]\nExecStartPre=/srv/late\nExecStart={COMMAND}\n")
    site.sh("systemctl daemon-reload")
    wait("the program is missed", lambda: "program /srv/late is missing" in site.machine.run(transfer).err)
    site.sh("ln -s /bin/true /srv/late")
    site.lead(MOUNT)
    assert site.wait_instance(1)["failures"] == 0


def test_unit_without_a_stop_timeout_is_killed_after_a_forced_move(site):
    """Like Debian's Redis, which does not end while it cannot save."""
    supervise(site, "endless", f"ExecStart={COMMAND}\nTimeoutStopSec=0")
    site.wait_instance(1)
    (site.beats / "linger").touch()
    site.sh(f"kill -KILL $(systemctl show -P MainPID {NODE})")
    wait("it has ended", lambda: "endless.service has stopped" in site.journal())


def test_package_starts_a_unit_again_that_was_never_enabled(site):
    text = f"[Service]\nExecStart={COMMAND}\n[Install]\nWantedBy=multi-user.target\n"
    site.machine.write(f"{UNITS}/worker@.service", text)
    site.supervise("service = worker@ci", "DPKG_ROOT=/no/policy deb-systemd-invoke {} worker@ci.service")
    site.wait_instance(1)
    site.sh("systemctl daemon-reload")
    site.operate("stop")
    site.operate("start")
    assert site.wait_instance(2)["failures"] == 0
    site.sh(f"systemctl stop {RUN}")
    assert site.machine.run("systemctl is-enabled worker@ci").out == "disabled\n"


def test_stop_of_an_operator_outlasts_a_new_systemd(site):
    """Few looks meet the real gap, so a stand-in for the client makes one fail."""
    client = site.machine.root / "srv/beats/systemctl"
    client.write_text("""#!/bin/sh
        case "$*" in *NRestarts*) grep -q proxy /proc/$PPID/comm && rm /srv/beats/gap 2>&- && exit 1;; esac
        exec /bin/systemctl "$@"
    """)
    client.chmod(0o755)
    with supervisor_settings(site, "Environment=PATH=/srv/beats:/usr/sbin:/usr/bin"):
        supervise(site, "paused", f"ExecStart={COMMAND}")
        site.wait_instance(1)
        site.operate("stop")
        site.wait_state("failed")
        for _ in range(2):
            site.sh("systemctl daemon-reexec; touch /srv/beats/gap")
            wait("a look has failed", lambda: not (site.beats / "gap").exists())
        assert site.report()["stopped_by_operator"] and site.report()["failures"] == 0


def test_supervisor_resets_its_watchdog(site):
    def last_reset():
        return site.sh(f"systemctl show -P WatchdogTimestampMonotonic {RUN}")

    supervise(site, "guarded", f"ExecStart={COMMAND}")
    site.wait_instance(1)
    pid, reset = site.pid_of_run(), last_reset()
    wait("the supervisor resets its watchdog", lambda: last_reset() != reset)
    assert site.pid_of_run() == pid


@pytest.mark.soak
def test_upgrade_of_the_package_arms_no_watchdog_for_a_running_supervisor(site):
    with supervisor_settings(site, "WatchdogSec=0"):
        supervise(site, "unguarded", f"ExecStart={COMMAND}")
        site.wait_instance(1)
    site.sh("systemctl daemon-reexec")
    assert site.sh(f"systemctl show -P WatchdogUSec {RUN}").strip() == "0"


@pytest.mark.soak
def test_frozen_supervisor_is_replaced_with_its_instance(site):
    supervise(site, "orphan", f"ExecStart={COMMAND}")
    site.wait_instance(1)
    site.sh(f"kill -STOP {site.pid_of_run()}")
    site.wait_instance(2)


@pytest.mark.soak
def test_failed_unit_without_a_stop_timeout_is_killed(site):
    health = "health = ! rm /srv/beats/sick 2>&-\nhealth-interval = 0.5\nhealth-retries = 1"
    supervise(site, "deaf", f"ExecStart={COMMAND}\nTimeoutStopSec=infinity", health)
    site.wait_instance(1)
    site.sh("cd /srv/beats; touch linger sick")
    assert site.wait_instance(2)["failures"] == 1


@pytest.mark.soak
def test_enabled_unit_stops_before_its_node_and_waits_after_a_reboot(site):
    supervise(site, "enabled", f"{SANDBOX}ExecStart={COMMAND}\n[Install]\nWantedBy=multi-user.target")
    site.sh("systemctl enable enabled")
    site.wait_instance(1)
    site.waits_for_its_supervisor_after_a_reboot()
    site.sh("systemctl disable enabled")


@pytest.mark.soak
def test_node_that_stops_waits_for_a_slow_unit(site):
    """It takes longer than systemd's default limit of 90 s."""
    supervise(site, "slow", f"TimeoutStopSec=200\nExecStop=/bin/sleep 95\nExecStart={COMMAND}")
    site.wait_instance(1)
    site.sh(f"systemctl stop {NODE}")
    assert not site.is_running()
    site.sh(f"systemctl stop {RUN}; systemctl start {NODE}")
    site.lead(MOUNT)
    assert site.stopped_cleanly()[-1:] == site.instances()


@pytest.mark.soak
def test_forking_unit_without_a_main_process_is_restarted(site):
    helper = "sleep 0.5; while grep -qsz ^/srv/beats/app[.]sh /proc/[0-9]*/cmdline; do sleep 0.1; done"
    supervise(site, "pair", f"Type=forking\nExecStart=/bin/sh -c '{COMMAND} & ({helper}) &'")
    site.wait_instance(1)
    assert site.sh("systemctl show -P MainPID pair") == "0"
    site.restarts_after_any_exit()


@pytest.mark.soak
def test_forking_unit_outlives_no_supervisor(site):
    supervise(site, "forking", f"Type=forking\nRestart=always\nExecStart=/bin/sh -c '{COMMAND} &'")
    site.wait_instance(1)
    site.outlives_no_supervisor()


@pytest.mark.soak
def test_notify_unit_starts_until_ready_and_a_slow_restart_fails_no_check(site):
    script = f"until [ -e /srv/beats/ready ]; do sleep 0.1; done; systemd-notify --ready; exec {COMMAND}"
    health = "health = test ! -e /srv/beats/sick || ! echo >>/srv/beats/misses\n"
    health += "health-interval = 0.1\nhealth-retries = 1"
    supervise(site, "notify", f"Type=notify\nNotifyAccess=all\nExecStart=/bin/sh -c '{script}'", health)
    wait("systemd waits for it", lambda: site.sh("systemctl show -P SubState notify") == "start")
    assert site.report()["state"] == "starting"
    site.lead(PEER)  # cancels the start
    site.wait_state("standby")
    (site.beats / "ready").touch()
    site.lead(MOUNT)
    site.wait_instance(1)
    site.sh("cd /srv/beats; touch linger; systemctl restart --no-block notify; touch sick misses")
    wait("several checks have failed", lambda: len((site.beats / "misses").read_text()) > 3)
    site.sh("cd /srv/beats; rm sick linger")
    assert site.wait_instance(2)["failures"] == 0
    (site.beats / "sick").touch()
    wait("it has failed", lambda: site.report()["last_failure"] == "its health check failed")
    (site.beats / "sick").unlink()


@pytest.mark.soak
def test_crashes_that_systemd_restarts_move_leadership(site):
    service = f"Restart=always\nRestartSec=0\nExecStart={COMMAND}"
    site.sh(f"systemd-run --unit=peer dqlitefs run {PEER} --on-leader --failover-after 1 -- sleep 600")
    site.lead(PEER)
    supervise(site, "crashing", service, "failover-after = 1")
    site.wait_state("standby")
    site.lead(MOUNT, keep=1)
    site.wait_instance(1)
    site.sh("sleep 1")  # while leadership is kept, a crash only restarts the unit
    site.make_exit(1)
    wait("the other node runs it", lambda: f"running on {ADDRESSES[PEER]}" in site.sh(f"dqlitefs status {PEER}"))
    wait("the instance has ended", lambda: not site.is_running())
    site.sh("systemctl stop peer")


@pytest.mark.soak
def test_process_that_kill_mode_spares_is_ended(site):
    supervise(site, "sparing", f"KillMode=process\nExecStart=/bin/sh -c '{COMMAND} & wait'")
    site.wait_instance(1)
    site.follows_leadership()


@pytest.mark.soak
@pytest.mark.parametrize(
    "kind, lines, service",
    [
        ("socket", "ListenStream=8099", f"ExecStart={COMMAND}"),
        ("timer", "OnActiveSec=1h", f"Type=oneshot\nExecStart={COMMAND}"),
    ],
    ids=["socket", "timer"],
)
def test_trigger_moves_with_its_service(site, kind, lines, service):
    unit = f"by-{kind}.{kind}"
    site.machine.write(f"{UNITS}/{unit}", f"[{kind.title()}]\n{lines}\n[Install]\nWantedBy=multi-user.target\n")
    site.machine.write(f"{UNITS}/by-{kind}.service", f"[Service]\n{service}\n")
    site.sh(f"systemctl enable {unit}")
    site.supervise(f"service = {unit if kind == 'timer' else 'by-socket'}", None)
    site.wait_state("running")
    assert site.sh(f"systemctl is-active {unit}") == "active"
    assert site.sh(f"systemctl show -P ActiveState by-{kind}") == ("inactive" if kind == "timer" else "active")
    site.lead(PEER)
    site.wait_state("standby")
    site.sh(f"systemctl start {unit}; ! systemctl is-active {unit} by-{kind}")
    site.sh(f"systemctl disable {unit}")


@pytest.mark.parametrize(
    "options, code, words",
    [
        ("--service missing", 1, "no unit missing.service"),
        ("--service multi-user.target", 1, "is no service"),
        ("--service 'a*'", 1, "no name of a unit"),
        ("--service systemd-logind", 1, "is masked"),
        ("--container missing --engine docker", 1, "no container missing"),
        ("--compose /srv", 1, "has no compose.yaml"),
        ("--container a --bind /data", 2, "SOURCE:TARGET"),
        ("--container a --project-profile b", 2, "need --compose"),
        ("--compose /srv --project-service a=many", 2, "NAME=COUNT"),
        ("--compose /srv --project-file a.yml", 2, "absolute path"),
        ("--service a --container b", 2, "only one of"),
        ("--service a --engine docker", 2, "--engine needs"),
        ("--container a --engine lxc", 2, "podman or docker"),
        ("--service a -- sleep 1", 2, "its own command"),
        ("--release -- true", 2, "need --service"),
    ],
)
def test_mistake_is_named(machine, options, code, words):
    result = machine.machine.run(f"dqlitefs run {MOUNT} {options}")
    assert result.code == code and words in result.err, result


def test_container_runs_only_on_the_leader_and_ends_without_its_engine(site):
    site.sh("docker create; touch /srv/engine/fails-once")
    site.supervise("container = app\nengine = docker", "docker {} app")
    site.wait_instance(1)
    assert site.sh("cat /srv/engine/policy") == "no"
    site.operate("restart")
    assert site.wait_instance(2)["failures"] == 0
    site.lead(PEER)
    site.wait_state("standby")
    site.sh("docker start app")
    wait("the supervisor has stopped that", lambda: len(site.instances()) == 3 and not site.is_running())
    site.lead(MOUNT)
    site.wait_instance(4)
    site.sh(f"sqlite3 {MOUNT}/new.db 'CREATE TABLE u(x)'; mv {MOUNT}/new.db {MOUNT}/app.db")  # revokes its handle
    site.wait_instance(5)
    site.sh("touch /srv/engine/down")
    site.lead(PEER)
    site.wait_state("standby")
    assert not site.is_running()
    site.sh(f"rm /srv/engine/down; systemctl stop {RUN}")
    site.release()
    assert site.sh("cat /srv/engine/policy") == "always"


@pytest.mark.parametrize("bind, wrong", [("", f"{MOUNT}.before-setup"), (f"bind = {MOUNT}:/data", f"{MOUNT}/other")])
def test_container_starts_only_with_its_bind(site, bind, wrong):
    site.sh(f"docker create; echo {wrong} >/srv/engine/source")
    site.supervise(f"container = app\nengine = docker\n{bind}", None)
    wait("it has tried", lambda: site.instances() or f", but {wrong}" in site.journal())
    assert not site.instances()
    site.sh(f"ln -sfn {MOUNT} /srv/link; echo /srv/link >/srv/engine/source")
    site.wait_instance(1)


def test_stop_of_a_container_outlasts_the_events_of_its_engine(site):
    site.sh("docker create; echo /srv/other >/srv/engine/source")
    site.supervise("container = app\nengine = docker\nbind = none", "docker {} app")
    site.wait_instance(1)
    site.operate("stop")
    site.wait_state("failed")
    site.sh("cd /srv/engine; rm stops; : >looks")
    wait("the supervisor has looked again", lambda: int(site.sh("wc -l </srv/engine/looks")) >= 2)
    site.operate("start")
    assert site.wait_instance(2)["failures"] == 0


def test_app_start_brings_back_a_project_that_an_operator_has_removed(site):
    site.sh("docker create; mkdir /srv/shop; touch /srv/shop/compose.yaml")
    site.supervise("compose = /srv/shop\nengine = docker", None)
    site.wait_instance(1)
    site.sh("docker compose down")
    assert site.wait_state("failed")["last_failure"] == "an operator has stopped it"
    site.sh(f"dqlitefs app start {MOUNT}")
    assert site.wait_instance(2)["failures"] == 0


@pytest.mark.parametrize("option", ["container = app", "compose = /srv/site"])
def test_image_decides_about_a_ban_when_the_proof_fails(site, option):
    site.sh("docker create; mkdir -p /srv/site; touch /srv/site/compose.yaml; echo old >/srv/engine/image")
    site.supervise(f"{option}\nengine = docker", None)
    site.wait_instance(1)
    site.sh(f"dqlitefs app exec {MOUNT} -- sh -c 'echo new >/srv/engine/image'")
    site.wait_instance(2)
    site.sh(f"cat >/srv/engine/devices; systemctl restart {RUN}", '{"PathOnHost": "/srv/absent"}')
    site.wait_instance(3)
    site.sh(f"echo old >/srv/engine/image; systemctl restart {RUN}")
    wait("it is banned", lambda: "has replaced its version" in site.machine.run(f"dqlitefs status {MOUNT} --json").out)
    assert not site.is_running()
    site.sh(f"rm /srv/engine/devices /srv/engine/image; dqlitefs app start {MOUNT} --force")


def test_start_that_is_no_failover_pulls_a_missing_image(site):
    site.sh("docker create; mkdir /srv/new; touch /srv/new/compose.yaml /srv/engine/no-image")
    site.supervise("compose = /srv/new\nengine = docker", None)
    assert site.wait_instance(1)["failures"] == 0
    assert site.sh("find /srv/engine -name no-image") == ""


def test_compose_project_is_adopted_and_stops_without_its_directory(site):
    """The container stems from before the project was moved. Compose's label separates files with commas."""
    project = "/srv/my app, $1"
    site.sh(f"docker create; mkdir '{project}'; touch '{project}/compose.yaml'")
    site.supervise(f"compose = {project}\nengine = docker", None)
    assert site.wait_instance(1)["failures"] == 0
    wait("the new container is held", lambda: site.sh("cat /srv/engine/policy") == "no")
    site.make_exit(3)
    assert site.wait_instance(2)["last_failure"] == "it exited with code 3"
    site.sh(f"mv '{project}' /srv/away; dqlitefs app stop {MOUNT}")
    is_running = site.is_running()
    site.sh(f"mv /srv/away '{project}'; systemctl stop {RUN}; dqlitefs app start {MOUNT} --timeout 0")
    assert not is_running


def test_engine_that_fails_is_not_taken_for_one_without_the_project(machine):
    machine.sh("mkdir /srv/failing; cd /srv/failing; touch compose.yaml; ln -s /usr/bin/false podman")
    result = machine.machine.run(f"PATH=/srv/failing:$PATH dqlitefs run {MOUNT} --compose /srv/failing --stop")
    assert result.code == 1 and "'podman ps " in result.err, result
