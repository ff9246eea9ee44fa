"""How the supervisor judges the end of one container of a Compose project."""

import lan
import pytest
import systems
from beating_containers import COMPOSE, IMAGE
from harness import until
from supervision import MOUNT, Site, wait

pytestmark = pytest.mark.soak

WORKER = """  worker:
    image: localhost/app:1
    container_name: worker
    network_mode: none
    restart: unless-stopped
    stop_signal: SIGKILL
    volumes: ["/srv/beats:/srv/beats"]
    command: [/bin/dash, -c, "until rm /srv/beats/quit 2>&- || [ -e /srv/beats/idle ]; do sleep 0.1; done"]
"""
# The worker dies between the engine's answer and its use by the process that /srv/beats/race names.
CLIENT = """#!/bin/sh
case " $* " in *" inspect "*) [ $PPID = "$(cat /srv/beats/race 2>&-)" ] ;; *) false ;; esac || exec /usr/bin/docker "$@"
answer=$(/usr/bin/docker "$@")
case $answer in *'"/worker"'*) rm /srv/beats/race && /usr/bin/docker kill worker >/dev/null ;; esac
printf '%s\\n' "$answer"
"""


@pytest.fixture(scope="module")
def machine(module_directory):
    with lan.booted_machines(module_directory, systems.Stock("trixie"), 1) as (machine,):
        machine.install()
        machine.sh(f"systemctl enable --now docker\n{IMAGE.format(engine='docker')}")
        machine.sh("install /dev/stdin /usr/local/bin/docker", CLIENT)
        machine.sh("mkdir /srv/shop; cat >/srv/shop/compose.yaml", COMPOSE + WORKER)
        yield Site(machine)


@pytest.fixture
def site(machine):
    machine.lead(MOUNT)
    machine.supervise("compose = /srv/shop\nengine = docker", None)
    machine.wait_instance(1)
    policy = "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' worker"
    wait("Docker no longer restarts it", lambda: machine.sh(policy) == "no")
    yield machine
    machine.sh("rm -f /srv/beats/idle")
    machine.end()


def test_exit_that_the_policy_expects_is_no_failure_unless_it_recurs_at_once(site):
    def started():
        return site.sh("docker inspect -f '{{.State.StartedAt}}' worker")

    before = started()
    site.sh("touch /srv/beats/quit")
    wait("it has started again", lambda: started() != before)
    assert site.report()["failures"] == 0
    site.sh("touch /srv/beats/idle")
    wait("it has failed", lambda: site.report()["failures"] >= 2)
    assert len(site.instances()) == 1


def test_death_during_a_look_is_noticed_before_the_next_calm_look(site):
    proxy = site.sh(f"pgrep -o -P {site.pid_of_run()} -x fsd-proxy")
    site.sh(f"echo {proxy} >/srv/beats/race; kill -USR1 {proxy}")  # it looks, as after `app start`
    wait("it has died", lambda: not (site.beats / "race").exists())
    until("that is noticed", lambda: site.report()["failures"], 30, 0.2)  # a calm look comes after 60 s
