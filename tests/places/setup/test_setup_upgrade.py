"""A cluster that `setup` of an earlier release has made is upgraded under load, as docs/upgrading.md describes."""

import contextlib
import re
import shlex
import time

import old_package
import pytest
from debian import TOP
from lan import boot, booted_machines, package
from notifiers import appends_to, messages_in, names_in
from proofs import renew_proofs, uses
from small_app import USER, App, refused, wait
from small_packages import provide_packages
from sshd import allow_ssh
from systems import Borrowed

pytestmark = pytest.mark.soak
ADDRESS = "10.0.0.100"
NOTIFY = f"--notify {shlex.quote(appends_to('/root/inbox'))}"
OF_A_BAN = ["standby-differs", "standby-unfit"]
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


def manual(app, words):
    """The one block of commands in docs/upgrading.md that has these words, for the application's directory."""
    blocks = re.findall(r"```sh\n(.*?)```", (TOP / "docs/upgrading.md").read_text(), re.DOTALL)
    (block,) = (block for block in blocks if words in block)
    return block.replace("/var/lib/app", app.quoted)


def restart(app, age):
    """Runs the commands of the manual, and checks that every service has the program of that `age` then."""
    commands = manual(app, "systemctl restart")
    if "0.5.0" in app.machine.sh("dqlitefs --version"):
        commands = re.sub(r"dqlitefs \w+", rf"\g<0> {app.quoted}", commands)
    app.machine.sh(commands)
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


def upgrade(apps):
    first = apps[0]
    first.machine.sh(manual(first, "dqlitefs backup"))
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


def set_up_over_ssh(apps, arguments=""):
    first = apps[0]
    allow_ssh([app.machine for app in apps])
    options = f"--service {first.name} --machine m2,m3 --address {ADDRESS} --archive /srv/archive {NOTIFY}"
    first.machine.sh(f"dqlitefs setup {first.quoted} {arguments} {options}")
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


def put_version(app, version):
    """Installs the application without `app exec`, as the image of a replacement machine does."""
    app.machine.sh(f"dpkg -i /srv/{app.name}_{version}.deb; systemctl restart {app.unit('dqlitefs-run')}")


def assert_ban_and_schedule(leader, apps, expected=()):
    """The last machine has the replaced version."""
    banned = apps[-1]
    for app in apps:
        wait("the ban is known", lambda app=app: "has replaced its version" in str(app.status()["conditions"]))
        wait("the schedule is known", lambda app=app: app.status()["tour"]["schedule"] == "yearly")
        timer = f"dqlitefs-drill@{app.instance}.timer"
        app.machine.sh(f"systemctl is-enabled {timer}; systemctl is-active {timer}")
    assert settle(apps, [*OF_A_BAN, *expected]) is leader
    transfer = f"dqlitefs transfer {leader.quoted} --to {banned.machine.name}"
    refused(leader.machine.run(transfer), "has replaced its version")


def await_comparison(leader):
    """Waits until every member has reported the digests of its configuration."""

    def all_have_reported():
        status = leader.status()
        return all("configuration" in uses(status, member["node"]) for member in status["members"])

    renew_proofs(leader.machine, leader.directory)
    wait("all have read their configuration", all_have_reported)


def rename_folder(leader, name):
    """Renames the folder `draft`, and uses its name again. A wrong recovery would confuse the two."""
    leader.machine.sh(f"""cd {leader.quoted}; mkdir -p draft/inner; echo {name} >draft/inner/file
        sync draft/inner/file; mv draft {name}; mkdir -p draft/inner; echo draft >draft/inner/file
        sync draft/inner/file .""")


def assert_folders(apps, names):
    for app in apps:
        found = app.machine.sh(f"cd {app.quoted}; grep . */inner/*").split()
        assert set(found) == {f"{name}/inner/file:{name}" for name in ("draft", *names)}, app.machine


def change_all_with_a_power_cut(apps, age):
    """The first machine leads before and afterwards. The other release has to recover the files of its crash."""
    first, second, banned = apps
    rows_of_banned, pid = acknowledged([banned]), first.pid()
    for app in apps:
        install_release(app.machine, age)
    restart(banned, age)
    assert_ban_and_schedule(first, apps, ["restart-pending"])
    assert first.pid() == pid

    rename_folder(first, f"cut-{age}")
    first.machine.cut_power()
    wait("the machine without a ban takes over", second.pid)
    assert_writes_and_has_all(second, apps)
    boot([first.machine])
    assert_runs(first, age)
    await_comparison(second)
    assert_ban_and_schedule(second, apps, ["restart-pending"])

    rename_folder(second, f"restart-{age}")
    restart(second, age)
    assert_ban_and_schedule(first, apps)
    assert acknowledged([banned]) == rows_of_banned


def assert_tours(apps, command):
    first = apps[0]
    assert settle(apps) is first
    before = first.status()["tour"]["last"]
    first.machine.sh(command)
    wait("the tour is on record", lambda: first.status()["tour"]["last"] != before)
    assert_strict_check_and_archive(apps)


def test_from_0_7_and_back_with_a_ban_a_schedule_and_power_cuts(directory):
    with servers(directory, "0.7.0") as apps:
        first, _, third = apps
        install = f"dpkg -i /srv/{first.name}"
        provide_packages(first, [app.machine for app in apps])
        for app in apps:  # only 0.7.0 counts the lock as configuration
            app.machine.sh(f"mkdir /etc/{app.name}; touch /etc/{app.name}/.certbot.lock")
        set_up_over_ssh(apps, "--drill yearly")
        for app in reversed(apps):
            app.machine.sh(f"dqlitefs app exec {app.quoted} -- {install}_2.deb")
        old_configuration = configuration(apps)
        put_version(third, 1)
        assert_ban_and_schedule(first, apps)

        first.machine.sh(manual(first, "dqlitefs backup"))
        change_all_with_a_power_cut(apps, "new")
        assert_folders(apps, ["cut-new", "restart-new"])

        # These commands store what 0.7.0 does not know: the schemas in the list of versions, and a URL.
        put_version(third, 2)
        first.machine.sh(f"dqlitefs app exec {first.quoted} --all -- {install}-lib_2.deb")
        first.must(f"--url http://{ADDRESS}:8080/")
        assert_tours(apps, manual(first, "dqlitefs drill"))
        put_version(third, 1)

        first.machine.sh(manual(first, "--url ''"))
        first.machine.sh(manual(first, "dqlitefs verify"))
        assert_ban_and_schedule(first, apps)
        change_all_with_a_power_cut(apps, "old")
        assert_folders(apps, ["cut-new", "restart-new", "cut-old", "restart-old"])
        first.machine.sh(f"dqlitefs verify {first.quoted}")
        assert configuration(apps) == old_configuration

        put_version(third, 2)
        assert_tours(apps, f"systemctl start {first.unit('dqlitefs-drill')}")
