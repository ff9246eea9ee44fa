"""A cluster that `setup` of an earlier release has made is upgraded under load, as docs/upgrading.md describes."""

import time

import pytest
from notifiers import messages_in, names_in
from proofs import renew_proofs
from small_app import App, refused
from sshd import allow_ssh
from upgraded_servers import (
    ADDRESS,
    NOTIFY,
    assert_runs,
    assert_strict_check_and_archive,
    configuration,
    hold_level,
    install_release,
    lead,
    manual,
    restart,
    servers,
    set_up_over_ssh,
    settle,
)

pytestmark = pytest.mark.soak
IDLE_S = 8  # three election timeouts of setup


def pass_on(invitation, apps):
    for app in apps:
        app.machine.sh("dqlitefs setup --join -", invitation)


def change_release(app, age):
    install_release(app.machine, age)
    restart(app, age)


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


def assert_idle_cluster_stays_calm(leader, apps):
    """While the leader's heartbeat may rest, and after fresh proofs, no node has a condition or calls an election."""
    lead(leader, apps)
    leader.machine.sh("touch /srv/pause")
    renew_proofs(leader.machine, leader.directory)
    before, end = (leader.status()["term"], leader.pid()), time.monotonic() + IDLE_S
    while time.monotonic() < end:
        for app in apps:
            status = app.status()
            assert (names_in(status) - {"format-held"}, status["term"], leader.pid()) == (set(), *before), app.machine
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
        assert set().union(*map(names_in, messages)) <= {"restart-pending", "format-held"}, messages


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
        app.set_up()
        install_release(app.machine, "new")
        hold_level(app)
        app.machine.sh(f"systemctl restart 'dqlitefs*@*.service'; dqlitefs wait {app.quoted}")
        app.must("--drill yearly")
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
