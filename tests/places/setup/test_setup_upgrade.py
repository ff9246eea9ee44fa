"""A cluster that `setup` of the previous release has made is upgraded under load, as docs/upgrading.md describes."""

import time

import pytest
from notifiers import messages_in, names_in
from proofs import renew_proofs
from sshd import allow_ssh
from upgraded_servers import (
    ADDRESS,
    NOTIFY,
    assert_runs,
    assert_strict_check_and_archive,
    configuration,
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
    for leader in (new, old):
        lead_and_drain(leader, apps)
    change_release(old, "new")


def add_features(apps):
    first, second, _ = apps
    first.machine.sh("mkdir /srv/media; echo film >/srv/media/film")
    allow_ssh([app.machine for app in apps])
    first.must("--machine m2 --machine m3")
    for option in (NOTIFY, "--directory /srv/media"):
        lead(first, apps)
        first.must(option)
    lead(second, apps)
    assert second.machine.sh("cat /srv/media/film") == "film"
    second.machine.sh(f"dqlitefs notify {second.quoted} --test")
    assert "test" in [message["reason"] for message in messages_in(second.machine.root / "root/inbox")]


def test_upgrade_with_rollback_and_new_features(directory):
    with servers(directory) as apps:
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


def test_upgrade_with_several_directories_and_a_rollback(directory):
    with servers(directory, "/srv/files") as apps:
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


def test_mixed_cluster_tours_and_takes_options(directory):
    with servers(directory) as apps:
        first, old, third = apps
        set_up_over_ssh(apps)
        install_release(third.machine, "new")
        third.machine.sh(f"systemctl restart {third.unit()}")  # all that the condition restart-pending asks for
        assert_runs(third, "new")
        assert settle(apps) is first

        change_release(first, "new")
        lead(first, apps)
        assert f"reaches it at port 8080 of {ADDRESS}" in first.machine.sh(f"dqlitefs drill {first.quoted} --all")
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
