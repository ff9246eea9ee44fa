"""Nodes that were mounted by hand follow docs/upgrading.md from the last release's package, back to it and up again.

Every machine has a writer. In each direction, the leader loses power while the versions are mixed.
"""

import pytest
from harness import LEVEL
from lan import boot
from small_app import wait
from upgraded_servers import acknowledged, hold_level, install_release, manual, servers

pytestmark = pytest.mark.soak


def version(app, age):
    return app.machine.sh(f"/root/{age}/usr/sbin/dqlitefs --version").split()[1]


def start_writer(app):
    app.machine.sh(f"systemctl restart {app.name}")


def mount_all(apps, mode):
    """The first machine brings its files in. No unit knows of the nodes."""
    first = apps[0]
    first.machine.sh(f"systemctl disable --now {first.name}; mv {first.quoted} /srv/before")
    secret = first.machine.sh("dqlitefs secret -")
    for app in apps:
        join = "" if app is first else f"--join {first.machine.address}:7000"
        app.machine.sh(
            f"""umask 077; cat >/root/key; mkdir {app.quoted}
            dqlitefs mount {app.quoted} {mode} --secret /root/key --listen {app.machine.address}:7000 {join}""",
            secret,
        )
    await_spare_node(apps)
    first.machine.sh(f"dqlitefs import /srv/before {first.quoted}")
    for app in apps:
        app.machine.sh(f"dqlitefs wait {app.quoted}")
        start_writer(app)


def await_spare_node(apps):
    for app in apps:
        check = f"dqlitefs status {app.quoted} --check=cluster"
        wait("the cluster can spare a node", lambda app=app, check=check: not app.machine.run(check).code)


def assert_write_and_have_all(running, apps):
    rows = acknowledged(apps)
    for app in running:
        wait(f"{app.machine} writes", lambda app=app: acknowledged([app]) - rows)
        assert not rows - set(app.sql("SELECT x FROM t"))
        assert not rows - set(app.machine.sh(f"cd {app.files}; cat -- *").split())


def remount(app, apps):
    await_spare_node(apps)
    app.machine.sh(f"systemctl stop {app.name}")
    app.machine.sh(manual(app, "dqlitefs umount"))
    start_writer(app)
    assert_write_and_have_all(apps, apps)


def lead(app, apps):
    await_spare_node(apps)
    app.machine.sh(f"dqlitefs transfer {app.quoted} --to {app.status()['address']} --keep 60")


def assert_versions(apps, ages):
    expected = {app.status()["address"]: version(app, age) for app, age in zip(apps, ages, strict=True)}
    for app in apps:
        wait(
            "each node knows all versions",
            lambda app=app: {m["address"]: m["program_version"] for m in app.status()["members"]} == expected,
        )


def cut_power_of(leader, apps):
    others = [app for app in apps if app is not leader]
    assert leader.status()["role"] == "leader"
    leader.machine.cut_power()
    for app in others:  # a commit that the cut has interrupted may fail, which ends its writer
        wait("another node leads", lambda app=app: has_other_leader(app, leader))
        start_writer(app)
    assert_write_and_have_all(others, apps)
    boot([leader.machine])
    leader.machine.sh(f"dqlitefs mount {leader.quoted}; dqlitefs wait {leader.quoted}")
    start_writer(leader)
    assert_write_and_have_all(apps, apps)


def has_other_leader(app, previous):
    leader = app.status()["leader"]
    return leader and not leader["address"].startswith(previous.machine.address)


def change_all(apps, before, after):
    """The leader runs the release `before` when it loses power, and `after` has to recover the files of its crash."""
    first, second, third = apps
    level = first.status()["format"]["needed"]
    for app in apps:
        install_release(app.machine, after)
    has_own_version = version(first, "new") != version(first, "old")  # a tree gets it shortly before its release
    assert first.status()["installed_is_newer"] == (after == "new" and has_own_version)
    if after == "new":
        hold_level(first)
    remount(third, apps)
    lead(first, apps)
    assert_versions(apps, [before, before, after])
    cut_power_of(first, apps)
    assert_versions(apps, [after, before, after])
    remount(second, apps)
    assert_versions(apps, [after] * 3)
    assert {app.status()["format"]["needed"] for app in apps} == {level}
    first.machine.sh(manual(first, "dqlitefs verify"))


@pytest.mark.parametrize("mode", ["--mode=all", ""], ids=["all", "default"])
def test_upgrade_and_rollback_of_plain_mounts_with_power_cuts(directory, mode):
    with servers(directory) as apps:
        first = apps[0]
        mount_all(apps, mode)
        assert_write_and_have_all(apps, apps)
        first.machine.sh(manual(first, "dqlitefs backup"))
        change_all(apps, "old", "new")
        change_all(apps, "new", "old")

        for app in apps:
            install_release(app.machine, "new")
            remount(app, apps)
        first.machine.sh(manual(first, "upgrade finalize"))
        wait("the level has risen", lambda: all(app.status()["format"]["needed"] == LEVEL for app in apps))
        assert_write_and_have_all(apps, apps)
        assert all(app.sql("PRAGMA integrity_check") == ["ok"] for app in apps)
        first.machine.sh(f"dqlitefs verify {first.quoted}; dqlitefs restore /root/before-upgrade.tar.zst --check")
