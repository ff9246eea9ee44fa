"""Debian's ntfy, which keeps its users in /var/lib/ntfy, and its messages and their attachments in /var/cache/ntfy."""

import json
import re

import pytest
from lan import booted_machines
from packaged import Application, Packages, live
from systems import Stock

URL = "http://127.0.0.1:2586"
DIRECTORIES = "/var/lib/ntfy /var/cache/ntfy"
SETTINGS = f"""base-url: {URL}
listen-http: 127.0.0.1:2586
auth-file: /var/lib/ntfy/user.db
cache-file: /var/cache/ntfy/cache.db
attachment-cache-dir: /var/cache/ntfy/attachments
visitor-request-limit-burst: 10000
"""


class Ntfy(Application):
    directory = "/var/cache/ntfy"
    options = f"{DIRECTORIES} --service ntfy"
    upgrade = Packages.upgrade
    files = "/etc/ntfy /usr/lib/systemd/system/ntfy.service"

    def add(self, machine, word):
        machine.sh(f"curl -fsS -H 'Filename: note.txt' -d {word} {URL}/news; NTFY_PASSWORD=secret ntfy user add {word}")

    def words(self, machine):
        messages = map(json.loads, machine.sh(f"curl -fsS '{URL}/news/json?poll=1'").splitlines())
        attached = {machine.sh(f"curl -fsS {message['attachment']['url']}") for message in messages}
        assert attached == set(re.findall(r"^user (\w+)", machine.sh("ntfy user list 2>&1"), re.M))
        return attached

    def runs(self, machine):
        return machine.run("systemctl is-active ntfy").code == 0


@pytest.mark.soak
def test_ntfy_lives_with_both_of_its_directories(directory):
    system = Stock("trixie")
    packages = Packages(system, "ntfy", "curl")
    with booted_machines(directory, system) as machines:
        for machine in machines:
            packages.install(machine)
            machine.write("/etc/ntfy/server.yml", SETTINGS)
            machine.sh(f"install -d -o _ntfy -g _ntfy -m 700 {DIRECTORIES}; systemctl enable --now ntfy")
        live(machines, Ntfy())
