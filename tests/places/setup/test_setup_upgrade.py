"""A cluster that `setup` of an earlier release has made is upgraded under load, as docs/upgrading.md describes."""

import contextlib
import shlex
import time

import old_package
import pytest
from lan import booted_machines, package
from notifiers import appends_to, messages_in, names_in
from proofs import renew_proofs
from small_app import USER, App, refused, wait
from sshd import allow_ssh
from systems import Borrowed

pytestmark = pytest.mark.soak
ADDRESS = "10.0.0.100"
NOTIFY = f"--notify {shlex.quote(appends_to('/root/inbox'))}"
IDLE_S = 8  # three election timeouts of setup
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
def servers(directory, release, files=None, count=3):
    """Machines with `release`, of which the first runs the application. Each has both releases in /root.

    The application keeps its regular files in `files`, or else beside its database.
    """
    packages = {"old": old_package.of(release), "new": package()}
    with booted_machines(directory, Borrowed(), count) as machines:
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


def pass_on(invitation, apps):
    for app in apps:
        app.machine.sh("dqlitefs setup --join -", invitation)


def restart(app, age):
    """Runs the commands of the manual, and checks that every service has the program of that `age` then."""
    each = app.quoted if "0.5.0" in app.machine.sh("dqlitefs --version") else ""
    app.machine.sh(f"""dqlitefs status {each} --check=cluster
        dqlitefs drain {each}
        systemctl restart 'dqlitefs*@*.service'
        dqlitefs wait {each} --timeout 1h""")
    assert_runs(app, age)


def assert_runs(app, age):
    notifier = ["dqlitefs-notify"] if list(app.file("notify").glob("*.conf")) else []
    for unit in ("dqlitefs", "dqlitefs-run", "dqlitefs-address", "dqlitefs-archive", *notifier):
        passes(app, f"cmp /proc/$(systemctl show -P MainPID '{unit}@*')/exe /root/{age}/usr/sbin/dqlitefs")


def change_release(app, age):
    install_release(app.machine, age)
    restart(app, age)


def passes(app, command):
    wait(f"{app.machine}: {command}", lambda: app.machine.sh(command) is not None)


def acknowledged(apps):
    return {row for app in apps for row in (app.machine.root / "srv/acknowledged").read_text().split("\n")[:-1]}


def configuration(apps):
    return {path: path.read_text() for app in apps for path in app.file("").rglob("*.conf")}


def settle(apps, expected=()):
    """Waits until all is well but for the `expected` conditions, and checks rows and files. Returns the leader."""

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
    assert not rows - set(leader.machine.sh(f"cd {leader.files}; cat -- *").split())
    print(f"{leader.machine} leads, and has all {len(rows)} rows and files")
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
    first.must("--bind")
    for app in reversed(apps):
        assert settle(apps, ["restart-pending"]) is first
        restart(app, "new")


def lead_and_drain(leader, apps):
    lead(leader, apps)
    leader.machine.sh(f"dqlitefs drain {leader.quoted}; dqlitefs drain {leader.quoted} --undo")
    assert settle(apps) is not leader


def roll_back_and_upgrade(apps):
    new, old, _ = apps
    lead(old, apps)
    change_release(old, "old")
    lead(new, apps)
    new.machine.sh("mkdir /srv/media; echo film >/srv/media/film")
    refused(new.setup("--directory /srv/media"), "has an older dqlitefs")
    for leader in (new, old):
        lead_and_drain(leader, apps)
    change_release(old, "new")


def add_features(apps):
    first, second, _ = apps
    allow_ssh([app.machine for app in apps])
    first.must("--machine m2 --machine m3")
    for option in (NOTIFY, "--directory /srv/media"):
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
    replay = """rm -rf /srv/past; dqlitefs restore /srv/archive /srv/past
        sqlite3 "$(find /srv/past -name app.db)" 'SELECT x FROM t'"""
    wait("the archive has all rows", lambda: rows <= set(leader.machine.sh(replay).split()))


def assert_old_release_refuses_new_features(inviting, joining):
    inviting.write("/etc/systemd/system/worker.service", "[Service]\nExecStart=sleep infinity\n")
    inviting.sh("mkdir /srv/more")
    for options in ("--service worker", "--directory /srv/more", "--notify true", "--health true --health-retries 9"):
        app = App(inviting).start_with_data()
        app.set_up(options)
        (invitation,) = app.file("setup").glob(f"*{app.name}.invitation")
        refused(joining.run("/root/old/usr/sbin/dqlitefs setup --join -", invitation.read_text()), "same release here")


def test_from_0_5_with_rollback_and_new_features(directory):
    with servers(directory, "0.5.0") as apps:
        first, _, third = apps
        first.set_up(f"--address {ADDRESS} --archive /srv/archive")
        pass_on(first.invitation(), apps[1:])
        lead(first, apps)
        old_invitation, old_configuration = first.invitation(), configuration(apps)
        upgrade(apps)
        roll_back_and_upgrade(apps)
        assert configuration(apps) == old_configuration
        assert_strict_check_and_archive(apps)

        third.must("--undo")
        pass_on(old_invitation, [third])
        add_features(apps)
        assert_strict_check_and_archive(apps)
        assert_old_release_refuses_new_features(first.machine, third.machine)


def set_up_over_ssh(apps, directories=""):
    first = apps[0]
    allow_ssh([app.machine for app in apps])
    options = f"--service {first.name} --machine m2,m3 --address {ADDRESS} --archive /srv/archive {NOTIFY}"
    first.machine.sh(f"dqlitefs setup {first.quoted} {directories} {options}")
    lead(first, apps)


def assert_idle_cluster_stays_calm(leader, apps):
    """While the leader's heartbeat may rest, and after fresh proofs, no node has a condition or calls an election."""
    lead(leader, apps)
    leader.machine.sh("touch /srv/pause")
    renew_proofs(leader.machine, leader.directory)
    before, end = (leader.status()["term"], leader.pid()), time.monotonic() + IDLE_S
    while time.monotonic() < end:
        for app in apps:
            status = app.status()
            assert (status["conditions"], status["term"], leader.pid()) == ([], *before), app.machine
            app.machine.sh(f"dqlitefs status {app.quoted} --check=strict")
        time.sleep(1)
    leader.machine.sh("rm /srv/pause")


def assert_no_tour_was_made(apps):
    for app in apps:
        tour = app.status()["tour"]
        assert (tour["last"], tour["under_way"], tour["schedule"]) == (None, False, None)
        assert not app.machine.sh("systemctl list-units --all --no-legend 'dqlitefs-drill@*'")


def test_from_0_6_with_several_directories_and_a_rollback(directory):
    with servers(directory, "0.6.0", "/srv/files") as apps:
        first, second, _ = apps
        set_up_over_ssh(apps, first.files)
        old_configuration = configuration(apps)
        upgrade(apps)
        lead(second, apps)
        change_release(second, "old")
        for leader in (first, second):
            assert_idle_cluster_stays_calm(leader, apps)
        change_release(second, "new")
        assert_strict_check_and_archive(apps)
        assert configuration(apps) == old_configuration

        leader = settle(apps)
        pid = leader.pid()
        first.must("--machine m2,m3")
        assert (leader.pid(), configuration(apps)) == (pid, old_configuration)
        assert_no_tour_was_made(apps)
        messages = [message for app in apps for message in messages_in(app.machine.root / "root/inbox")]
        assert set().union(*map(names_in, messages)) <= {"restart-pending"}, messages


def test_mixed_with_0_6_tours_and_takes_options(directory):
    with servers(directory, "0.6.0") as apps:
        first, old, third = apps
        tour = f"dqlitefs drill {first.quoted} --all"
        set_up_over_ssh(apps)
        install_release(third.machine, "new")
        third.machine.sh(f"systemctl restart {third.unit()}")  # all that the condition restart-pending asks for
        assert_runs(third, "new")
        assert settle(apps) is first
        refused(third.machine.run(tour), "older release")
        refused(third.setup("--drill weekly"), "runs an older dqlitefs")

        change_release(first, "new")
        lead(first, apps)
        assert f"reaches it at port 8080 of {ADDRESS}" in first.machine.sh(tour)
        for app, count in ((first, 4), (old, 5)):
            app.must(f"--failover-after {count}")
            assert all(f"failover-after = {count}" in each.file("run/{}.conf").read_text() for each in apps)
            settle(apps)

        # A machine that this release has set up can go back too, and still takes changes.
        third.must("--undo")
        first.must("--machine m3")
        change_release(third, "old")
        third.must("--election-timeout 2000")
        assert_strict_check_and_archive(apps)


def test_schedule_follows_a_rollback_to_0_6(directory):
    def timer():
        return app.machine.sh(f"systemctl show --value -p ActiveState -p UnitFileState {unit}").split()

    with servers(directory, "0.6.0", count=1) as (app,):
        unit = f"dqlitefs-drill@{app.instance}.timer"
        install_release(app.machine, "new")
        app.set_up("--drill yearly")
        assert "--drill ''" in install_release(app.machine, "old")
        assert timer() == ["inactive"]
        install_release(app.machine, "new")
        assert timer() == ["active", "enabled"]

        install_release(app.machine, "old")
        app.machine.sh("systemctl restart 'dqlitefs*@*.service'")
        app.must("--failover-after 4")  # which drops the schedule from the options
        install_release(app.machine, "new")
        assert timer() == ["inactive", "disabled"]


def test_from_0_6_after_chown_of_an_added_directory(directory):
    with servers(directory, "0.6.0") as apps:
        first, second, _ = apps
        set_up_over_ssh(apps)
        first.machine.sh("mkdir /srv/media; echo film >/srv/media/film")
        first.must("--directory /srv/media")
        lead(first, apps)
        first.machine.sh(f"chown -R app {first.quoted}; chown -R root /srv/media")
        install_release(first.machine, "new")
        refused(first.setup("--bind"), "give it the owner root and the mode 700")
        first.machine.sh(f"cd {first.quoted}; chown root .bound-by-dqlitefs; chmod 700 .bound-by-dqlitefs")
        upgrade(apps)
        lead(second, apps)
        assert second.machine.sh("cat /srv/media/film") == "film"
