"""Debian's Prosody with its SQLite storage. Its user has another ID on each machine."""

import re

import pytest

from lan import booted_machines
from packaged import Application, Packages, live
from systems import Stock

HOST = 'VirtualHost "chat.test"\nstorage = "sql"\nsql = { driver = "SQLite3", database = "prosody.sqlite" }\n'
HOSTS = "chat.test", "localhost"  # the second keeps its accounts in plain files


class Prosody(Application):
    directory = "/var/lib/prosody"
    options = f"{directory} --service prosody"
    upgrade = Packages.upgrade
    files = "/etc/prosody /usr/lib/systemd/system/prosody.service"

    def add(self, machine, word):
        for host in HOSTS:
            assert "OK" in machine.sh(f"prosodyctl shell user create {word}@{host} secret")
        assert machine.sh(f"stat -c %U:%G {self.directory}/prosody.sqlite") == "prosody:prosody"

    def words(self, machine):
        in_database, in_files = (
            set(re.findall(r"(\w+)@", machine.sh(f"prosodyctl shell user list {host}"))) for host in HOSTS
        )
        assert in_database <= in_files  # a restore keeps the files that its backup lacks
        return in_database

    def runs(self, machine):
        return machine.run("systemctl is-active prosody").code == 0


@pytest.mark.soak
def test_prosody_lives_with_another_id_on_each_machine(directory):
    system = Stock("trixie")
    packages = Packages(system, "prosody", "lua-dbi-sqlite3")
    with booted_machines(directory, system) as machines:
        for machine in machines:
            for earlier in range(machine.number):
                machine.sh(f"adduser --system --group earlier{earlier}")
            packages.install(machine)
            machine.write("/etc/prosody/conf.d/chat.cfg.lua", HOST)
            machine.sh("systemctl restart prosody")
        live(machines, Prosody())
        assert len({machine.sh("id -u prosody") for machine in machines}) == len(machines)
