"""An application with data goes from the package to a failover with one `setup` on each machine and loses nothing."""

import re
import time

import pytest
from failovers import ADDRESS, ADDRESS_6, Site, machines_with_journals, wait
from fossil_site import DIRECTORY, FIRST_PAGES, REPOSITORY, store
from lan import image
from systems import Borrowed, Stock
from visitors import Visitors

INTERVAL = 0.3  # seconds between two requests
CAP_SYS_ADMIN = 21

TIEBREAKER = """podman run -d --name tiebreaker --restart always -v data:/var/lib/dqlitefs -v /root/secret:/secret:ro \\
    -p 7000:7000 "$(podman images -q localhost/dqlitefs)" dqlitefs-node --role=tiebreaker --secret /secret \\
    --listen 0.0.0.0:7000 --advertise 10.0.0.3:7000 --join 10.0.0.1:7000,10.0.0.2:7000
"""


def survive(site, hosts, events):
    """Returns the pages that were acknowledged meanwhile."""
    with Visitors(site.segment, hosts, INTERVAL) as visitors:
        for event in events:
            leader = site.serving()
            silence = visitors.longest_silence(lambda: (event(leader), site.serving()))
            print(f"{event.__name__} on {leader}: {silence:.1f} s without an answer")
    assert visitors.lost() == set()
    site.serving().sh(f"dqlitefs verify {DIRECTORY}; setpriv --reuid app fossil test-integrity -R {REPOSITORY}")
    return {page for page, *_ in visitors.acknowledged}


def all_events(site):
    return [site.drill, site.kill_daemon, site.cut_power, site.reboot_all, site.upgrade, site.cut_all_power, site.drill]


def test_service_passes_a_drill_and_survives_a_power_cut(directory):
    with machines_with_journals(directory, Borrowed()) as machines:
        site = Site(machines, "service")
        site.set_up()
        survive(site, [ADDRESS], [site.drill, site.cut_power])


def test_status_names_the_command_that_brings_back_the_archiver(directory):
    def remedy(machine):
        found = re.search(r"archiver-stopped.*\n.*\n +run there: (.*)", machine.sh(f"dqlitefs status {DIRECTORY}"))
        return found and found[1]

    with machines_with_journals(directory, Borrowed()) as machines:
        site = Site(machines, "service")
        site.set_up("--archive", "/srv/archive")
        leader = site.serving()
        follower = next(machine for machine in machines if machine is not leader)
        follower.sh("systemctl stop dqlitefs-archive@var-lib-app")
        follower.sh(wait("status warns", lambda: remedy(leader)))
        wait("the warning ends", lambda: not remedy(leader))
        for command in "status", "setup --undo":
            result = leader.run(f"dqlitefs {command} /var/lib/dqlitefs/var-lib-app")
            assert result.code == 1 and f"give {DIRECTORY} instead" in result.err, result
        leader.sh(f"dqlitefs app stop {DIRECTORY}")
        said = leader.sh(f"dqlitefs setup {DIRECTORY}")
        assert f"dqlitefs app start {DIRECTORY}" in said and "drill" not in said


@pytest.mark.soak
def test_service_with_two_addresses_and_an_archive_survives_all_events(directory):
    with machines_with_journals(directory, Stock("trixie")) as machines:
        site = Site(machines, "service")
        site.set_up("--address", ADDRESS_6, "--archive", "/srv/archive")
        stored = survive(site, [ADDRESS, ADDRESS_6], all_events(site))

        def archived(machine):
            machine.sh("rm -rf /srv/then; dqlitefs restore /srv/archive /srv/then")
            return set(machine.sh("USER=app fossil wiki list -R /srv/then/site.fossil").split())

        for machine in machines:
            wait(f"the archive of {machine} has every page", lambda: FIRST_PAGES | stored <= archived(machine))


@pytest.mark.soak
@pytest.mark.parametrize("form", ["podman", "docker", "compose"])
def test_container_survives_all_events(directory, form):
    with machines_with_journals(directory, Stock("trixie")) as machines:
        site = Site(machines, form)
        site.set_up()
        survive(site, [ADDRESS], all_events(site))


@pytest.mark.soak
def test_service_and_its_address_move_after_a_pause_and_a_partition(directory):
    with machines_with_journals(directory, Borrowed()) as machines:
        site = Site(machines, "service")
        site.set_up()
        survive(site, [ADDRESS], [site.pause, site.pause_daemon, site.pull_cable])


@pytest.mark.soak
def test_service_fails_over_between_two_servers_beside_a_tiebreaker_in_an_unprivileged_container(directory):
    with machines_with_journals(directory, Stock("trixie")) as (*servers, third):
        site = Site(servers, "service")
        site.set_up()
        third.sh(f"podman load -i {third.copy(image())}; systemctl enable podman-restart")
        third.sh("umask 077; cat >/root/secret", servers[0].sh("cat /etc/dqlitefs/setup/var-lib-app.secret"))
        third.sh(TIEBREAKER)
        status = third.sh("cat /proc/$(podman inspect -f '{{.State.Pid}}' tiebreaker)/status")
        assert not int(re.search(r"CapBnd:\t(\w+)", status)[1], 16) >> CAP_SYS_ADMIN & 1
        third.sh("podman exec tiebreaker test ! -e /dev/fuse")

        def cut_tiebreaker(leader):
            third.cut_power()
            assert wait("the site serves", lambda: site.segment.call(store, ADDRESS, f"alone-{time.time()}"))
            third.boot()

        survive(site, [ADDRESS], [site.drill, site.cut_power, cut_tiebreaker, site.cut_power, site.kill_daemon])
        assert "dqlitefs" not in third.sh("podman exec tiebreaker cat /proc/mounts | cut -d ' ' -f 3")
