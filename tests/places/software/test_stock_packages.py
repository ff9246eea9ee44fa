"""Debian's packages have the same configuration on two machines, once `app sync` has copied the generated secrets."""

import json

import pytest
from lan import booted_machines
from packaged import Packages
from proofs import renew_proofs, uses
from small_app import wait
from sshd import allow_ssh
from systems import Stock

pytestmark = pytest.mark.soak

# The directory, the unit, and a file whose change must be noticed.
APPLICATIONS = {
    "prosody": ("/var/lib/prosody", "prosody", "/etc/prosody/prosody.cfg.lua"),
    "pdns-backend-sqlite3": ("/var/lib/powerdns", "pdns", "/etc/powerdns/pdns.conf"),
    "bind9": ("/var/lib/bind", "named", "/etc/bind/named.conf.local"),
    "mosquitto": ("/var/lib/mosquitto", "mosquitto", "/etc/mosquitto/mosquitto.conf"),
    "roundcube-sqlite3": ("/var/lib/roundcube", "apache2", "/etc/roundcube/config.inc.php"),
}


@pytest.fixture(scope="module")
def machines(module_directory):
    system = Stock("trixie")
    packages = Packages(system, *APPLICATIONS, "pdns-backend-bind", "roundcube-core", "apache2", "libapache2-mod-php")
    with booted_machines(module_directory, system, 2) as machines:
        for machine in machines:
            packages.install(machine)
            machine.install()
            machine.sh(f"systemctl stop {' '.join(unit for _, unit, _ in APPLICATIONS.values())}")
        allow_ssh(machines)
        yield machines


@pytest.mark.parametrize("package", APPLICATIONS)
def test_only_an_edit_raises_a_condition(machines, package):
    directory, unit, file = APPLICATIONS[package]
    first, second = machines
    first.sh(f"systemctl restart {unit}; dqlitefs setup {directory} --service {unit} --listen 10.0.0.1")
    invitation = first.sh(f"cat /etc/dqlitefs/setup/$(systemd-escape --path {directory}).invitation")
    second.sh(f"find {directory} -mindepth 1 -delete; dqlitefs setup --join -", invitation)

    def status():
        return json.loads(first.sh(f"dqlitefs status --json {directory}"))

    def differences():
        for _ in range(2):  # each machine first has to hear the other's digests
            renew_proofs(first, directory)
        now = status()
        assert all(uses(now, member["node"]).get("configuration", {}).get("digests") for member in now["members"])
        return [c["message"] for c in now["conditions"] if c["name"].startswith(("standby-", "configuration-"))]

    try:
        print(first.sh(f"dqlitefs app sync {directory}"))
        assert wait("both have compared", lambda: [differences()]) == [[]]
        first.sh(f"echo 'limit = 1' >>{file}")
        assert [message.split("(")[-1] for message in differences()] == [f"{file})"]
    finally:
        for machine in machines:
            machine.sh("systemctl stop 'dqlitefs-*@*'; systemctl stop 'dqlitefs@*'")
