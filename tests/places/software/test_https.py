"""A site made by the commands of docs/recipes/https.md stays up for a client that verifies certificates."""

import json
import re
import shlex
import time
from contextlib import contextmanager

import fossil_site
import provider
import pytest
import web_servers
from acme_server import NAME, running_authority
from debian import TOP
from failovers import ADDRESS, has_address, machines_with_journals, reboot, wait
from packaged import APT, slowly
from sshd import allow_ssh

URL = f"https://{NAME}"
NGINX, CADDY = "nginx and certbot", "Caddy"  # headings of the guide
UNITS = {NGINX: "nginx certbot.timer", CADDY: "caddy"}
# Each run of certbot.service renews, so its timer must not elapse in a test.
NEVER = "[Timer]\nOnCalendar=\nOnCalendar=2199-01-01\n"
CERTBOT_OPTIONS = """non-interactive = true
agree-tos = true
email = ops@app.test
force-renewal = true
nginx-ctl = /root/patient-nginx
"""
# certbot gives a reload one second, which a busy machine may exceed. This waits until the previous workers have ended.
PATIENT_NGINX = r"""#!/bin/sh
case "$*" in *reload) workers=$(grep -ls "^PPid:\s$(cat /run/nginx.pid)\$" /proc/[0-9]*/status);; esac
nginx "$@" || exit
for worker in $workers; do while [ -e $worker ]; do sleep 0.1; done; done
"""
INSTALL_CERTBOT = "dpkg --force-depends --force-unsafe-io --install /root/certbot.deb"
NTFY = f"""base-url: {URL}
listen-http: 127.0.0.1:8080
cache-file: /var/lib/ntfy/cache.db
visitor-request-limit-burst: 10000
"""
NEWER = "/root/packages/newer"


class Site:
    """The unit `application`, with its directory in /var/lib, behind the web server `front`."""

    def __init__(self, machines, authority, application, front):
        self.machines, self.authority, self.application, self.front = machines, authority, application, front
        self.directory = f"/var/lib/{application}"
        self.address, self.claim = ADDRESS, ""  # the values of these options of setup

    def follow(self, heading, block=0):
        """Runs a block of the guide's commands on the first machine, and returns their output."""
        section = (TOP / "docs/recipes/https.md").read_text().split(f"\n## {heading}\n")[1]
        script = re.findall(r"```sh\n(.*?)```", section, re.S)[block].replace("app.example.org", NAME)
        script = re.sub(r"(/var/lib/|--service )app\b", rf"\1{self.application}", script)
        script = script.replace(ADDRESS, self.address + (f" --claim {shlex.quote(self.claim)}" if self.claim else ""))
        printed = slowly(self.machines[0], f"exec 2>&1\n{script}")
        print(printed, flush=True)
        return printed

    def certificate(self):
        """The valid certificate with which the application answers."""
        chain = self.authority.curl("-o", "/dev/null", "-w", "%{certs}", URL)
        return re.search(r"-----BEGIN.*?-----END", chain, re.S)[0]

    def get_certificate(self):
        self.follow(self.front)
        wait("the first machine serves HTTPS", self.certificate)

    def leader(self):
        """Waits until no machine has an alarm, and returns the one with the floating address."""
        for machine in self.machines:
            wait("all is well", lambda m=machine: m.sh(f"dqlitefs status {self.directory} --check=strict"))
            assert not machine.sh("systemctl list-units --failed --no-legend 'certbot*' 'nginx*' 'caddy*' 'dqlitefs*'")
        (leader,) = (machine for machine in self.machines if has_address(machine, self.address))
        return leader

    def renew(self):
        leader, before = self.leader(), self.certificate()
        if self.front == NGINX:
            for machine in self.machines:
                machine.sh("systemctl start certbot.service")
        else:
            settings = json.loads(leader.sh("curl -fsS localhost:2019/config/"))
            settings["apps"]["tls"]["automation"]["policies"][0]["renewal_window_ratio"] = 1
            leader.sh("curl -fsS --json @- localhost:2019/load", json.dumps(settings))
        return wait("a new certificate is served", lambda: {self.certificate()} - {before}).pop()

    @contextmanager
    def without_leader(self, certificate):
        """Cuts the leader's power. The block runs when another machine has answered, with that certificate."""
        lost = self.leader()
        lost.cut_power()
        assert wait("another machine serves the site", self.certificate) == certificate
        yield
        lost.boot()


@contextmanager
def prepared_site(directory, machines, application, front):
    with running_authority(directory / "acme", machines) as authority:
        allow_ssh(machines)
        for machine in machines:
            machine.install()
            machine.sh("cat >>/etc/letsencrypt/cli.ini", CERTBOT_OPTIONS)
            machine.sh("install /dev/stdin /root/patient-nginx", PATIENT_NGINX)
            machine.sh("install -Dm644 /dev/stdin /etc/systemd/system/certbot.timer.d/never.conf", NEVER)
            machine.sh(f"systemctl enable --now {UNITS[front]}")
        yield Site(machines, authority, application, front)


def test_existing_cluster_gets_https_and_the_next_leader_serves_a_renewed_certificate(directory):
    with machines_with_journals(directory, web_servers.Unpacked()) as machines:
        first = machines[0]
        for machine in machines:
            fossil_site.install(machine, "service")
            machine.sh(INSTALL_CERTBOT)
        fossil_site.start_with_data(first, "service")
        with prepared_site(directory, machines, "app", NGINX) as site:
            first.sh(f"dqlitefs setup /var/lib/app --service app --machine m2,m3 --address {ADDRESS} --no-drill")
            site.authority.point_at(ADDRESS)
            site.get_certificate()
            plan = first.sh("dqlitefs setup /var/lib/app --directory /etc/letsencrypt --dry-run 2>&1")
            assert "--service certbot.timer" in plan
            site.follow("If the cluster exists already")
            assert "checked: that it answers the URL" in site.follow("Try every machine")
            with site.without_leader(site.renew()):
                (standby,) = [machine for machine in machines if machine.is_on() and not has_address(machine)]
                standby.sh(INSTALL_CERTBOT)


def start_ntfy(site):
    for machine in site.machines:
        machine.sh(f"install -d -o _ntfy -g _ntfy -m 700 {site.directory}")
    site.machines[0].sh("cat >/etc/ntfy/server.yml; systemctl enable --now ntfy", NTFY)
    site.get_certificate()


def edit_configuration(site):
    site.leader().sh(f"""echo 'disallowed-topics: [edited]' >>/etc/ntfy/server.yml; systemctl restart ntfy
        dqlitefs app sync {site.directory}""")


def upgrade_application(site):
    slowly(site.leader(), f"dqlitefs app exec {site.directory} --all -- {APT} {NEWER}/ntfy.deb")
    assert all(machine.sh("dpkg-query --show ntfy").endswith("+1") for machine in site.machines)


def update_systems(site):
    """As docs/operations.md has it, with the leader last. Each machine gets the next web server and certbot."""
    leader = site.leader()
    packages = f"{NEWER}/nginx.deb {NEWER}/*certbot*.deb" if site.front == NGINX else f"{NEWER}/caddy.deb"
    for machine in sorted(site.machines, key=lambda machine: machine is leader):
        slowly(machine, f"{APT} {packages}")
        wait("the cluster can spare a machine", lambda m=machine: m.sh("dqlitefs status --check=cluster"))
        machine.sh("dqlitefs drain")
        reboot([machine])
        machine.sh("dqlitefs wait")
        site.certificate()


@pytest.mark.soak
@pytest.mark.parametrize("front", [NGINX, CADDY], ids=["nginx", "caddy"])
def test_packaged_site_lives_through_daily_work_and_a_power_cut_after_each(directory, front):
    with (
        machines_with_journals(directory, web_servers.installed()) as machines,
        prepared_site(directory, machines, "ntfy", front) as site,
    ):
        curl, posted = site.authority.curl, []
        start_ntfy(site)
        site.follow(front, 1)
        site.authority.point_at(ADDRESS)
        assert "checked: that the URL answers by its name" in site.follow("Try every machine")
        machines[0].sh(f"dqlitefs setup {site.directory} --notify 'cat >>/root/alarms'")
        certificate = None
        for event in (Site.renew, edit_configuration, upgrade_application, update_systems, Site.renew):
            print(event.__name__, flush=True)
            certificate = event(site) or certificate
            wait("the site answers", site.certificate)
            curl("-d", event.__name__, f"{URL}/news")
            posted.append(event.__name__)
            with site.without_leader(certificate):
                assert curl(f"{URL}/news/raw?poll=1").split() == posted
                assert ("edited" in curl(f"{URL}/config.js")) == ("edit_configuration" in posted)
        site.leader()
        assert not any(alarms := [machine.run("cat /root/alarms").out for machine in machines]), "\n".join(alarms)


@pytest.mark.soak
def test_packaged_site_on_routed_machines_survives_a_renewal_and_a_power_cut_of_each(directory):
    """Prints each outage for a client that abandons a connection attempt after half a second."""
    with (
        machines_with_journals(directory, web_servers.installed()) as machines,
        provider.rented(machines),
        prepared_site(directory, machines, "ntfy", CADDY) as site,
    ):
        curl, site.address, site.claim = site.authority.curl, provider.ADDRESS, provider.ASSIGN
        start_ntfy(site)
        site.follow(CADDY, 1)
        site.authority.point_at(site.address)
        assert "checked: that the URL answers by its name" in site.follow("Try every machine")
        assert "Any one machine may fail now" in machines[0].sh(f"dqlitefs setup {site.directory}")
        certificate = site.renew()
        for count, machine in enumerate(machines, 1):
            if site.leader() is not machine:
                site.leader().sh(f"dqlitefs drill {site.directory} --to {machine.name}")
            curl("-d", machine.name, f"{URL}/news")
            assert site.leader() is machine
            cut_at = time.monotonic()
            machine.cut_power()
            news = wait("another machine answers", lambda: curl("--connect-timeout", 0.5, f"{URL}/news/raw?poll=1"))
            print(f"the cut of {machine} has cost {time.monotonic() - cut_at:.1f} s", flush=True)
            assert news.split() == [each.name for each in machines[:count]] and site.certificate() == certificate
            machine.boot()
        site.leader()
