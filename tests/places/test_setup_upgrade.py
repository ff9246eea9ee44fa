"""A cluster that `setup` of release 0.5.0 has made is upgraded under load, as docs/upgrading.md describes."""

import shlex

import old_package
import pytest
from lan import booted_machines, package
from notifiers import appends_to, messages_in, names_in
from small_app import USER, App, refused, wait
from sshd import allow_ssh
from systems import Borrowed

pytestmark = pytest.mark.soak
ADDRESS = "10.0.0.100"
WRITER = """while sleep 0.1; do
    read -r row </proc/sys/kernel/random/uuid
    echo "INSERT INTO t VALUES('$row'); SELECT '$row';"
done | sqlite3 -bail -cmd '.timeout 60000' "$(cat "$0.directory")/app.db" >>/srv/acknowledged
"""


@pytest.fixture
def apps(module_directory):
    """Three servers of the old release, of which the first leads. Each has both releases in /root."""
    packages = {"old": old_package.build(), "new": package()}
    with booted_machines(module_directory, Borrowed()) as machines:
        for machine in machines:
            for release, file in packages.items():
                machine.sh(f"cd /root; mv {machine.copy(file, '/srv')} {release}.deb; dpkg -x {release}.deb {release}")
            machine.sh(f"""echo app:x:{USER}:{USER}::/:/bin/sh >>/etc/passwd; echo app:x:{USER}: >>/etc/group
                install -o app /dev/null /srv/acknowledged""")
            install_release(machine, "old")
        first = App(machines[0]).start_with_data()
        apps = [first, *(App(machine, like=first) for machine in machines[1:])]
        for machine in machines:
            machine.write(f"/srv/{first.name}.sh", WRITER)
        first.set_up(f"--address {ADDRESS} --archive /srv/archive")
        pass_on(first.invitation(), apps[1:])
        yield apps


def install_release(machine, release):
    machine.sh(f"dpkg --force-unsafe-io --install /root/{release}.deb")


def pass_on(invitation, apps):
    for app in apps:
        app.machine.sh("dqlitefs setup --join -", invitation)


def restart(app, release):
    app.machine.sh(f"""dqlitefs status {app.quoted} --check=cluster
        dqlitefs drain {app.quoted}
        systemctl restart {app.unit("dqlitefs*")}
        dqlitefs wait {app.quoted} --timeout 1h""")
    for unit in ("dqlitefs", "dqlitefs-run", "dqlitefs-address", "dqlitefs-archive"):
        compare = f"cmp /proc/$(systemctl show -P MainPID {app.unit(unit)})/exe /root/{release}/usr/sbin/dqlitefs"
        passes(app, compare)


def passes(app, command):
    wait(f"{app.machine}: {command}", lambda: app.machine.sh(command) is not None)


def acknowledged(apps):
    return {row for app in apps for row in (app.machine.root / "srv/acknowledged").read_text().split("\n")[:-1]}


def configuration(apps):
    return {path: path.read_text() for app in apps for path in app.file("").rglob("*.conf")}


def settle(apps, expected=()):
    """Waits until all is well but for the `expected` conditions, and checks the rows. Returns the leader."""

    def leader_of_sound_cluster():
        statuses = {app: {"conditions": []} | app.status() for app in apps}
        for app, status in statuses.items():
            assert names_in(status) <= set(expected), (app.machine, status["conditions"])
            for command in ("status --check=application", "status --check=cluster", "wait"):
                app.machine.sh(f"dqlitefs {command} {app.quoted}")
        leaders = [app for app in apps if statuses[app]["role"] == "leader"]
        assert [app for app in apps if app.pid()] == leaders
        assert [app for app in apps if ADDRESS in app.machine.sh("ip -brief address")] == leaders
        return leaders

    (leader,) = wait("the cluster has settled", leader_of_sound_cluster)
    rows = acknowledged(apps)
    wait("the application writes", lambda: acknowledged([leader]) - rows)
    assert not rows - set(leader.sql("SELECT x FROM t"))
    print(f"{leader.machine} leads, and has all {len(rows)} rows")
    return leader


def lead(app, apps):
    if settle(apps) is not app:
        app.machine.sh(f"dqlitefs transfer {app.quoted} --to {app.status()['address']}")
        assert settle(apps) is app


def upgrade(apps):
    first = apps[0]
    first.machine.sh(f"dqlitefs backup {first.quoted} /root/before-upgrade.tar.zst")
    for app in apps:
        install_release(app.machine, "new")
    first.machine.sh(f"dqlitefs upgrade hold {first.quoted}")
    for app in reversed(apps):
        assert settle(apps, ["restart-pending"]) is first
        restart(app, "new")


def roll_back_and_upgrade(apps):
    new, old, _ = apps
    lead(old, apps)
    install_release(old.machine, "old")
    restart(old, "old")
    lead(new, apps)
    new.machine.sh("mkdir /srv/media; echo film >/srv/media/film")
    refused(new.setup("--directory /srv/media"), "has an older dqlitefs")
    for leader in (new, old):
        lead(leader, apps)
        leader.machine.sh(f"dqlitefs drain {leader.quoted}; dqlitefs drain {leader.quoted} --undo")
        assert settle(apps) is not leader
    install_release(old.machine, "new")
    restart(old, "new")


def add_features(apps):
    first, second, _ = apps
    allow_ssh([app.machine for app in apps])
    first.must("--machine m2 --machine m3")
    for option in (f"--notify {shlex.quote(appends_to('/root/inbox'))}", "--directory /srv/media"):
        lead(first, apps)
        first.must(option)
    lead(second, apps)
    assert second.machine.sh("cat /srv/media/film") == "film"
    second.machine.sh(f"dqlitefs notify {second.quoted} --test")
    assert "test" in [message["reason"] for message in messages_in(second.machine.root / "root/inbox")]


def assert_strict_check_and_archive(apps):
    leader, rows = settle(apps), acknowledged(apps)
    for app in apps:
        passes(app, f"dqlitefs status {app.quoted} --check=strict")
    replay = "rm -rf /srv/past; dqlitefs restore /srv/archive /srv/past; sqlite3 /srv/past/app.db 'SELECT x FROM t'"
    wait("the archive has all rows", lambda: rows <= set(leader.machine.sh(replay).split()))


def assert_old_release_refuses_new_features(inviting, joining):
    inviting.write("/etc/systemd/system/worker.service", "[Service]\nExecStart=sleep infinity\n")
    inviting.sh("mkdir /srv/more")
    for options in ("--service worker", "--directory /srv/more", "--notify true", "--health true --health-retries 9"):
        app = App(inviting).start_with_data()
        app.set_up(options)
        (invitation,) = app.file("setup").glob(f"*{app.name}.invitation")
        refused(joining.run("/root/old/usr/sbin/dqlitefs setup --join -", invitation.read_text()), "same release here")


def test_upgrade_rollback_and_new_features(apps):
    first, _, third = apps
    lead(first, apps)
    old_invitation, old_configuration = first.invitation(), configuration(apps)
    upgrade(apps)
    roll_back_and_upgrade(apps)
    first.machine.sh(f"dqlitefs upgrade finalize {first.quoted}")
    assert configuration(apps) == old_configuration
    assert_strict_check_and_archive(apps)

    third.must("--undo")
    pass_on(old_invitation, [third])
    add_features(apps)
    assert_strict_check_and_archive(apps)
    assert_old_release_refuses_new_features(first.machine, third.machine)
