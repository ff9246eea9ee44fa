"""The leader loses power during an upgrade from the previous release, and again during the rollback."""

import pytest
from lan import boot
from proofs import renew_proofs, uses
from small_app import App, refused, wait
from small_packages import provide_packages
from upgraded_servers import (
    ADDRESS,
    acknowledged,
    assert_runs,
    assert_strict_check_and_archive,
    assert_writes_and_has_all,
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
OF_A_BAN = ["standby-differs", "standby-unfit"]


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


def test_upgrade_and_rollback_with_a_ban_a_schedule_and_power_cuts(directory):
    with servers(directory) as apps:
        first, _, third = apps
        install = f"dpkg -i /srv/{first.name}"
        provide_packages(first, [app.machine for app in apps])
        set_up_over_ssh(apps, "--drill yearly")
        for app in reversed(apps):
            app.machine.sh(f"dqlitefs app exec {app.quoted} -- {install}_2.deb")
        old_configuration = configuration(apps)
        put_version(third, 1)
        assert_ban_and_schedule(first, apps)

        first.machine.sh(manual(first, "dqlitefs backup"))
        change_all_with_a_power_cut(apps, "new")
        assert_folders(apps, ["cut-new", "restart-new"])

        # These commands store a list of versions and a URL, which the previous release has to read.
        put_version(third, 2)
        first.machine.sh(f"dqlitefs app exec {first.quoted} --all -- {install}-lib_2.deb")
        first.must(f"--url http://{ADDRESS}:8080/")
        assert_tours(apps, manual(first, "dqlitefs drill"))
        put_version(third, 1)

        first.must("--url ''")
        first.machine.sh(manual(first, "dqlitefs verify"))
        assert_ban_and_schedule(first, apps)
        change_all_with_a_power_cut(apps, "old")
        assert_folders(apps, ["cut-new", "restart-new", "cut-old", "restart-old"])
        first.machine.sh(f"dqlitefs verify {first.quoted}")
        assert configuration(apps) == old_configuration

        put_version(third, 2)
        assert_tours(apps, f"systemctl start {first.unit('dqlitefs-drill')}")


def assert_no_standby_finds_the_url_failing(leader, apps):
    def states():
        facts = leader.status()["facts"]
        return [facts[app.status()["node"]].get("url", {}).get("state") for app in apps if app is not leader]

    for app in apps:
        if app is not leader:  # the first request of its `run` comes at once
            app.machine.sh(f"systemctl restart {app.unit('dqlitefs-run')}")
    wait("each standby has asked", lambda: all(states()))
    assert "fails" not in states() and settle(apps) is leader


def test_upgrade_and_rollback_with_a_worker_and_a_url_whose_name_only_one_machine_knows(directory):
    with servers(directory) as apps:
        first, second, third = apps
        for app in apps:
            app.machine.write("/etc/systemd/system/worker.service", "[Service]\nExecStart=/bin/sleep infinity\n")
        second.machine.sh(f"echo {ADDRESS} app.test >>/etc/hosts")
        set_up_over_ssh(apps, f"--service {first.name} --service worker --drill yearly --url http://app.test:8080/")
        old_configuration = configuration(apps)

        for age in "new", "old":
            lead(first, apps)
            for app in apps:
                install_release(app.machine, age)
            restart(second, age)
            assert settle(apps, ["restart-pending"]) is first
            first.machine.cut_power()
            leader = wait("a standby takes over", lambda: next(filter(App.pid, apps[1:]), None))
            assert_writes_and_has_all(leader, apps)
            boot([first.machine])
            settle(apps, ["restart-pending"])
            restart(third, age)
            for leader in (first, second, first) if age == "new" else ():
                lead(leader, apps)
                assert_no_standby_finds_the_url_failing(leader, apps)
            lead(first, apps)
            assert_tours(apps, f"systemctl start {first.unit('dqlitefs-drill')}")
            assert [app for app in apps if not app.machine.run("systemctl is-active worker").code] == [first]
        assert configuration(apps) == old_configuration
