"""`dqlitefs run --container` and --compose with the engines of two releases of Debian."""

import lan
import pytest
import systems
from beating_containers import COMPOSE, IMAGE, OPTIONS
from harness import until
from supervision import MOUNT, PEER, RUN, Site, wait

pytestmark = pytest.mark.soak


@pytest.fixture(scope="module", params=["trixie", "bookworm"])
def machine(request, module_directory):
    directory = module_directory / f"{module_directory.name}-{request.param}"
    directory.mkdir()
    with lan.booted_machines(directory, systems.Stock(request.param), 1) as (machine,):
        machine.install()
        if request.param == "bookworm":  # its crun raises a limit, which these machines may not
            machine.sh("cat >>/etc/containers/containers.conf", '[engine]\nruntime = "runc"\n')
        machine.sh("systemctl enable --now docker; systemctl enable podman-restart")
        for engine in ("podman", "docker"):
            machine.sh(IMAGE.format(engine=engine))
        yield Site(machine)


@pytest.fixture
def site(machine):
    machine.lead(MOUNT)
    yield machine
    try:
        machine.end()
    finally:
        machine.sh("for engine in podman docker; do $engine ps -aq | xargs -r $engine rm -f; done")
        machine.sh("rm -rf /etc/dqlitefs/held")


def stops_what_an_operator_starts_on_a_follower(site, command):
    count = len(site.instances())
    site.lead(PEER)
    site.wait_state("standby")
    site.sh(command)
    wait("the supervisor has stopped it", lambda: len(site.instances()) > count and not site.is_running())
    site.lead(MOUNT)
    site.wait_instance(count + 2)


@pytest.mark.parametrize("engine", ["podman", "docker"])
def test_container_fails_over(site, engine):
    site.sh(f"{engine} run -d --name app --restart always {OPTIONS}")
    wait("it runs as before", site.instances)
    site.supervise("container = app", f"{engine} {{}} app")
    site.wait_instance(2)
    site.follows_leadership()
    site.obeys_an_operator()
    stops_what_an_operator_starts_on_a_follower(site, f"{engine} start app")
    count = len(site.instances())
    site.sh(f"{engine} stop app; {engine} rm app; {engine} run -d --name app --restart always {OPTIONS}")  # an upgrade
    assert site.wait_instance(count + 1)["failures"] == 0
    site.restarts_after_any_exit()
    count = len(site.instances())
    site.operate("kill")
    assert site.wait_instance(count + 1)["failures"] == 3
    site.stops_for_maintenance_and_umount()
    site.reopens_its_files()
    site.waits_for_its_supervisor_after_a_reboot()
    assert "scope: Stopping timed out" not in site.sh("journalctl --boot=-1 -o cat _PID=1")
    site.outlives_no_supervisor()
    site.sh(f"systemctl stop {RUN}")
    site.release()
    assert site.sh(f"{engine} inspect -f '{{{{.HostConfig.RestartPolicy.Name}}}}' app") == "always"
    assert site.sh("find /etc -name '*dqlitefs*.conf' -o -path '*/held/*'") == "/etc/needrestart/conf.d/dqlitefs.conf"


def compose_project_fails_over(site, engine, command):
    """This machine has no containers yet, as one that has just joined."""
    site.sh("mkdir -p '/srv/my app'; cat >'/srv/my app/compose.yaml'", COMPOSE)
    compose = f"cd '/srv/my app'; {command}"
    site.supervise(f"compose = /srv/my app\nengine = {engine}", f"{compose} {{}}")
    site.wait_instance(1)
    site.follows_leadership()
    site.obeys_an_operator()
    stops_what_an_operator_starts_on_a_follower(site, f"{compose} up -d --force-recreate")
    site.restarts_after_any_exit()
    site.stops_for_maintenance_and_umount()
    site.reopens_its_files()
    site.waits_for_its_supervisor_after_a_reboot()


def test_sidecar_restarts_alone(site):
    sidecar = """  sidecar:
    image: localhost/app:1
    network_mode: none
    restart: always
    stop_signal: SIGKILL
    volumes: ["/srv/beats:/srv/beats"]
    command: [/bin/dash, -c, "until [ -e /srv/beats/no-mail ]; do sleep 0.1; done; exit 1"]
"""
    site.sh("mkdir -p /srv/shop; cat >/srv/shop/compose.yaml", COMPOSE + sidecar)
    site.supervise("compose = /srv/shop\nengine = docker", None)
    site.wait_instance(1)
    site.sh("touch /srv/beats/no-mail")
    wait("it has failed three times", lambda: site.report()["failures"] >= 3)
    assert "sidecar" in site.machine.run(f"dqlitefs app start {MOUNT}").err
    site.sh(f"rm /srv/beats/no-mail; dqlitefs app start {MOUNT}")
    assert len(site.sh("docker ps -q").split()) == 2 and len(site.instances()) == 1
    failures = site.report()["failures"]
    labels = "-l com.docker.compose.project=shop -l com.docker.compose.service=tool -l com.docker.compose.oneoff=False"
    labels += " -l com.docker.compose.project.working_dir=/srv/shop"
    labels += " -l com.docker.compose.project.config_files=/srv/shop/compose.yaml"
    assert site.machine.run(f"docker run --network none {labels} localhost/app:1 /bin/dash -c 'exit 7'").code == 7
    site.sh("cd /srv/shop; docker-compose stop sidecar")
    wait("that is reported", lambda: "an operator has stopped" in site.machine.run(f"dqlitefs status {MOUNT}").out)
    assert (site.report()["state"], site.report()["failures"]) == ("running", failures)


def test_sidecar_that_cannot_start_keeps_down_only_what_depends_on_it(site):
    """Its program is missing."""
    sidecar = """  sidecar:
    image: localhost/app:1
    network_mode: none
    stop_signal: SIGKILL
    volumes: ["/srv/tools:/tools"]
    command: [/tools/sleep, "9999"]
"""
    site.sh("mkdir -p /srv/mill /srv/tools; cat >/srv/mill/compose.yaml", COMPOSE + sidecar)
    site.supervise("compose = /srv/mill\nengine = docker", None)
    wait("it has failed three times", lambda: site.report().get("failures", 0) >= 3)
    assert site.is_running() and len(site.instances()) == 1
    assert "sidecar" in site.machine.run(f"dqlitefs app start {MOUNT}").err
    site.sh(f"docker cp $(docker ps -q):/bin/sleep /srv/tools; dqlitefs app start {MOUNT}")
    assert len(site.sh("docker ps -q").split()) == 2 and len(site.instances()) == 1

    site.sh(f"systemctl stop {RUN}; rm /srv/tools/sleep")
    site.sh("cat >/srv/mill/compose.yaml", COMPOSE.replace("[migrate]", "[migrate, sidecar]") + sidecar)
    site.sh(f"systemctl start {RUN}")
    wait("it has failed", lambda: site.report().get("last_failure") == "it could not start")
    assert len(site.instances()) == 1


def start_endless_migration(site):
    """Returns a function that tells whether this run of the migration has ended."""
    hangs = COMPOSE.replace('"0"]', '"9999"]\n    stop_signal: SIGKILL')
    hangs = hangs.replace("[migrate]", "{migrate: {condition: service_completed_successfully}}")
    site.sh("mkdir -p /srv/kiln; cat >/srv/kiln/compose.yaml", hangs)
    site.supervise("compose = /srv/kiln\nengine = docker", None)
    job = wait("the migration runs", lambda: site.sh("docker ps -q"))
    instance = f"docker inspect -f {{{{.State.Pid}}}} {job}"
    first = site.sh(instance)
    return lambda: site.sh(instance) != first


@pytest.mark.parametrize("machine", ["trixie"], indirect=True)
def test_start_that_hangs_keeps_nothing_running_on_a_former_leader(site):
    has_ended = start_endless_migration(site)
    site.lead(PEER)
    wait("it has been stopped", has_ended)
    site.wait_state("standby")


@pytest.mark.parametrize("machine", ["trixie"], indirect=True)
def test_start_that_hangs_beside_a_standby_ends_within_six_minutes(site):
    site.sh(f"systemd-run --collect --unit=peer dqlitefs run {PEER} --on-leader --failover-after 3 -- sleep 600")
    try:
        until("it has been stopped", start_endless_migration(site), 360, 2)
    finally:
        site.sh("systemctl stop peer")
    assert site.report()["last_failure"] == "its start makes no progress"


@pytest.mark.parametrize("machine", ["trixie"], indirect=True)
def test_slow_start_goes_on_if_no_other_machine_can_take_over(site):
    has_ended = start_endless_migration(site)
    until("the deadline has passed", lambda: "is slow" in site.journal() or has_ended(), 360, 2)
    assert "goes on" in site.journal() and not has_ended() and site.report()["failures"] == 0


def test_compose_project_fails_over_with_docker(site):
    compose_project_fails_over(site, "docker", "docker-compose")


@pytest.mark.parametrize("machine", ["trixie"], indirect=True)
def test_compose_project_fails_over_with_podman(site):
    site.sh("systemctl enable --now podman.socket")
    compose_project_fails_over(site, "podman", "podman compose")


def test_container_that_a_stop_would_remove_is_refused(machine):
    machine.sh(f"docker create --rm --name brief {OPTIONS}")
    result = machine.machine.run(f"dqlitefs run {MOUNT} --container brief")
    machine.sh("docker rm brief")
    assert result.code == 1 and "without --rm" in result.err


@pytest.mark.parametrize(
    "volumes, starts",
    [
        ("bound:/data", True),
        ("/srv/second:/data", True),
        ("/var/lib:/parent", True),
        ("/var/lib:/parent -v /srv/beats:/parent/app", False),
        ("/:/host:ro", False),
    ],
)
def test_container_starts_only_if_a_bind_leads_to_the_mount(site, volumes, starts):
    site.sh(f"docker volume create -o type=none -o o=bind -o device={MOUNT} bound")
    site.sh(f"mkdir -p /srv/second; mount --bind {MOUNT} /srv/second")
    site.sh(f"docker create --name app --init --network none -v {volumes} localhost/app:1 /bin/sleep 999")
    site.supervise("container = app\nengine = docker", None)
    log = f"journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID {RUN})"
    wait("it has tried", lambda: site.sh("docker ps -q") or "does not bind" in site.sh(log))
    site.sh("umount /srv/second")
    assert site.sh("docker inspect -f {{.State.Status}} app") == ("running" if starts else "created")
