"""Servers with the packages of two releases and a writing application, for the steps of docs/upgrading.md."""

import contextlib
import re
import shlex

import old_package
from debian import TOP
from lan import booted_machines, package
from notifiers import appends_to, names_in
from small_app import USER, App, wait
from sshd import allow_ssh
from systems import Borrowed

ADDRESS = "10.0.0.100"
NOTIFY = f"--notify {shlex.quote(appends_to('/root/inbox'))}"
# Until /srv/pause appears, it stores each row in the database, and as a synced file in the directory $FILES.
WRITER = """/usr/bin/python3 -m http.server -d /usr/share 8080 &
while sleep 0.1; do
    [ ! -e /srv/pause ] || continue
    read -r row </proc/sys/kernel/random/uuid
    echo "$row" | dd of="$FILES/$row" conv=fsync status=none || exit
    echo "INSERT INTO t VALUES('$row'); SELECT '$row';"
done | sqlite3 -bail -cmd '.timeout 60000' "$(cat "$0.directory")/app.db" >>/srv/acknowledged
"""


@contextlib.contextmanager
def servers(directory, files=None):
    """Machines with the previous release, of which the first runs the application. Each has both releases in /root.

    The application keeps its regular files in `files`, or else beside its database.
    """
    packages = {"old": old_package.build(), "new": package()}
    with booted_machines(directory, Borrowed(), 3) as machines:
        apps = [first := App(machines[0]), *(App(machine, like=first) for machine in machines[1:])]
        for app in apps:
            m, app.files = app.machine, files or f"{app.directory}/files"
            for age, file in packages.items():
                m.sh(f"cd /root; mv {m.copy(file, '/srv')} {age}.deb; dpkg -x {age}.deb {age}")
            m.write(f"/srv/{app.name}.sh", WRITER)
            m.sh(f"""echo app:x:{USER}:{USER}::/:/bin/sh >>/etc/passwd; echo app:x:{USER}: >>/etc/group
                install -o app /dev/null /srv/acknowledged; echo FILES={app.files} >/etc/app.env
                printf '[Service]\\nEnvironmentFile=/etc/app.env\\n' >>/etc/systemd/system/{app.name}.service
                rm /etc/systemd/system/timers.target""")
            install_release(m, "old")
        first.machine.sh(f"""install -d -o app {first.quoted} {first.files}
            setpriv --reuid={USER} sqlite3 {first.quoted}/app.db 'PRAGMA journal_mode=WAL; CREATE TABLE t(x)'
            systemctl enable --now {first.name}""")
        wait("the application writes", lambda: acknowledged([first]))
        yield apps


def install_release(machine, age):
    return machine.sh(f"dpkg --force-unsafe-io --install /root/{age}.deb")


def manual(app, words):
    """The one block of commands in docs/upgrading.md that has these words, for the application's directory."""
    blocks = re.findall(r"```sh\n(.*?)```", (TOP / "docs/upgrading.md").read_text(), re.DOTALL)
    (block,) = (block for block in blocks if words in block)
    return block.replace("/var/lib/app", app.quoted)


def hold_level(app):
    """So that the previous release can return."""
    app.machine.sh(manual(app, "upgrade hold"))


def restart(app, age):
    """Runs the commands of the manual, and checks that every service has the program of that `age` then."""
    if age == "new":
        hold_level(app)
    app.machine.sh(manual(app, "systemctl restart"))
    assert_runs(app, age)


def assert_runs(app, age):
    notifier = ["dqlitefs-notify"] if list(app.file("notify").glob("*.conf")) else []
    for unit in ("dqlitefs", "dqlitefs-run", "dqlitefs-address", "dqlitefs-archive", *notifier):
        passes(app, f"cmp /proc/$(systemctl show -P MainPID '{unit}@*')/exe /root/{age}/usr/sbin/dqlitefs")


def passes(app, command):
    wait(f"{app.machine}: {command}", lambda: app.machine.sh(command) is not None)


def acknowledged(apps):
    return {row for app in apps for row in (app.machine.root / "srv/acknowledged").read_text().split("\n")[:-1]}


def configuration(apps):
    return {path: path.read_text() for app in apps for path in app.file("").rglob("*.conf")}


def settle(apps, expected=()):
    """Waits until all is well but for the `expected` conditions, and checks rows and files. Returns the leader."""

    def leader_of_sound_cluster():
        statuses = {app: app.status() for app in apps}
        for app, status in statuses.items():
            assert names_in(status) <= {*expected, "format-held"}, (app.machine, status["conditions"])
            for command in ("status --check=application", "status --check=cluster", "wait"):
                app.machine.sh(f"dqlitefs {command} {app.quoted}")
        leaders = [app for app in apps if statuses[app]["role"] == "leader"]
        assert [app for app in apps if app.pid()] == leaders
        assert [app for app in apps if ADDRESS in app.machine.sh("ip -brief address")] == leaders
        return leaders

    (leader,) = wait("the cluster has settled", leader_of_sound_cluster)
    assert_writes_and_has_all(leader, apps)
    return leader


def assert_writes_and_has_all(leader, apps):
    rows = acknowledged(apps)
    wait("the application writes", lambda: acknowledged([leader]) - rows)
    assert not rows - set(leader.sql("SELECT x FROM t"))
    assert not rows - set(leader.machine.sh(f"cd {leader.files}; cat -- *").split())
    print(f"{leader.machine} leads, and has all {len(rows)} rows and files")


def lead(app, apps):
    if settle(apps) is not app:
        app.machine.sh(f"dqlitefs transfer {app.quoted} --to {app.status()['address']}")
        assert settle(apps) is app


def assert_strict_check_and_archive(apps):
    leader, rows = settle(apps), acknowledged(apps)
    for app in apps:
        passes(app, f"dqlitefs status {app.quoted} --check=strict")
    replay = """rm -rf /srv/past; dqlitefs restore /srv/archive /srv/past
        sqlite3 "$(find /srv/past -name app.db)" 'SELECT x FROM t'"""
    wait("the archive has all rows", lambda: rows <= set(leader.machine.sh(replay).split()))


def set_up_over_ssh(apps, arguments=""):
    first = apps[0]
    allow_ssh([app.machine for app in apps])
    options = f"--service {first.name} --machine m2,m3 --address {ADDRESS} --archive /srv/archive {NOTIFY}"
    first.machine.sh(f"dqlitefs setup {first.quoted} {arguments} {options}")
    lead(first, apps)
