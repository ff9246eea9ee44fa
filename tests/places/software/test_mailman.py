"""Debian's unchanged mailman3 with mailman3-web: two units with two users and two databases in one directory."""

import re

import lan
import pytest
import systems
from packaged import Application, Life, Packages, Preinstalled, live, slowly

pytestmark = pytest.mark.soak

UNITS = "mailman3 mailman3-web"
REST = """curl -fsS -u "restadmin:$(sed -n 's/^admin_pass: //p' /etc/mailman3/mailman.cfg)" localhost:8001/3.1"""
WEB_SQL = "runuser -u www-data -- sqlite3 -cmd '.timeout 60000' /var/lib/mailman3/web/mailman3web.db"
# Asks for a page as a web server would, in the protocol of uWSGI.
PAGE = """import socket, struct
words = b'''REQUEST_METHOD GET PATH_INFO /postorius/lists/ QUERY_STRING count=50
    SERVER_PROTOCOL HTTP/1.0 SERVER_NAME localhost SERVER_PORT 80'''.split()
body = b''.join(struct.pack('<H', len(word)) + word for word in words)
web = socket.socket(socket.AF_UNIX)
web.connect('/run/mailman3-web/uwsgi.sock')
web.sendall(struct.pack('<BHB', 0, len(body), 0) + body)
print(web.makefile().read())
"""


class Mailman(Application):
    """A word is a mailing list, which the web unit gets from the core, and a row in the web unit's database."""

    directory = "/var/lib/mailman3"
    options = f"{directory} --service mailman3 --service mailman3-web"
    upgrade = Packages.upgrade.replace("*", "mailman*")
    files = "/etc/mailman3 /etc/cron.d/mailman3* /usr/lib/systemd/system/mailman3*"

    def add(self, machine, word):
        machine.sh(f"{REST}/domains -d mail_host={word}.test; {REST}/lists -d fqdn_listname=list@{word}.test")
        machine.sh(WEB_SQL, f"INSERT INTO auth_group(name) VALUES('{word}')")

    def words(self, machine):
        machine.sh(f"{REST}/lists")
        page = machine.sh("python3", PAGE)
        assert page.startswith("HTTP/1.0 200"), page
        lists = set(re.findall(r"list@(\w+)\.test", page))
        assert lists == set(machine.sh(WEB_SQL, "SELECT name FROM auth_group").split())
        return lists

    def runs(self, machine):
        return machine.run(f"systemctl is-active {UNITS}").code == 0


def build():
    """The machines' system. The first call takes some minutes."""
    return Preinstalled(Packages(systems.Stock("trixie"), "postfix", "dbconfig-sqlite3", *UNITS.split()))


# Each start of Mailman keeps two cores busy for a long time, so one test cannot have all events.
@pytest.mark.parametrize(
    "events", [(Life.drill, Life.cut_power, Life.restore), (Life.upgrade,)], ids=["failover", "upgrade"]
)
def test_mailman_loses_nothing(directory, events):
    with lan.booted_machines(directory, build()) as machines:
        for machine in machines:
            machine.sh("systemctl disable --now cron")  # setup refuses to begin while a job has a database open
        slowly(machines[0], f"systemctl start {UNITS}")
        live(machines, Mailman(), events)
