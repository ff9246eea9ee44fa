"""Versions, owners and configuration files on machines with rpm instead of dpkg, with both, and with neither."""

import json

import pytest
from conditions import provokes
from small_app import App, joined, machines_for_setup, refused, stop_all, wait
from small_packages import provide_packages, provide_rpms

# Notes each call. While /run/rpm-fails exists, it cannot list all packages. While /run/rpm-busy exists,
# the database changes whenever it does so.
RPM = """#!/bin/sh
echo "$*" >>/run/rpm-calls
case "$*" in *--all) [ ! -e /run/rpm-fails ] || exit 1; [ ! -e /run/rpm-busy ] || touch /var/lib/rpm/rpmdb.sqlite;; esac
exec /usr/bin/rpm.real "$@"
"""


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        for machine in machines:
            machine.sh("mv /usr/bin/rpm /usr/bin/rpm.real; cat >/usr/bin/rpm; chmod +x /usr/bin/rpm", RPM)
            machine.sh("mkdir -p /etc/rpm; echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros; cp -a /var/lib/dpkg /root")
        yield machines[:2]


@pytest.fixture
def app(machines):
    """Its machines have the programs of both managers, and the database of neither."""
    for machine in machines:
        machine.sh("rm -rf /var/lib/rpm /run/rpm-*; : >/var/lib/dpkg/status")
    yield App(machines[0])
    stop_all(machines)


def releases(app):
    proofs = [facts.get("application", {}) for facts in app.status()["facts"].values()]
    return [proof.get("release", "").split(",")[0] for proof in proofs]


def rpm_pair(first, machines):
    second = App(machines[1], like=first)
    provide_rpms(first, machines)
    first.start_with_data().set_up("--listen 10.0.0.1")
    assert second.join(first).code == 0
    wait("both know their version", lambda: releases(first) == [f"{first.name} 3:1-1 + {first.name}-plugin"] * 2)
    return second


def execute(app, command):
    return app.machine.run(f"dqlitefs app exec {app.quoted} -- {command}")


def upgrade(app, package):
    result = execute(app, f"rpm -U --oldpackage /srv/noarch/{app.name}{package}-1.noarch.rpm")
    assert result.code == 0, result
    return result.err


def messages(app, kind="conditions"):
    return {entry["name"]: entry["message"] for entry in app.status()[kind]}


def await_message(app, name, words):
    wait(f"{name} says {words}", lambda: words in messages(app).get(name, ""))


def prove_again(app):
    app.machine.sh(f"systemctl restart {app.unit('dqlitefs-run')}")


def doctor(app):
    return {check["name"]: check for check in json.loads(app.machine.sh("dqlitefs doctor --json"))["checks"]}


def test_rpm_upgrade_bans_the_old_version_behind_an_unchanged_program(app, machines):
    standby = rpm_pair(app, machines)
    assert "packages" not in doctor(app) and "packages-not-compared" not in messages(app, "notices")
    assert "--all\n" not in standby.machine.sh("cat /run/rpm-calls; echo end"), "only a ban needs all packages"

    assert f"10.0.0.2:7000 still has {app.name} 3:1-1 + {app.name}-plugin," in upgrade(app, "-2")
    await_message(app, "standby-unfit", f"application ({app.name} 3:1-1)")
    refused(standby.machine.run(f"dqlitefs transfer {app.quoted} --to 10.0.0.2:7000"), "has replaced its version")

    # A banned standby repeats its proof again and again, and must not ask rpm each time.
    standby.machine.sh("rpm -qa; rm /run/rpm-calls")
    trace = "strace -f -o /run/trace -e trace=prctl -p $(systemctl show -P MainPID {}) >/dev/null 2>&1 & echo $!"
    tracer = standby.machine.sh(trace.format(standby.unit("dqlitefs-run")))
    wait("a whole further proof", lambda: int(standby.machine.run("grep -c fsd-prover /run/trace").out or 0) >= 2)
    assert standby.machine.sh(f"kill {tracer}; cat /run/rpm-calls || true") == ""

    upgrade(standby, "-2")
    wait("all have the new version", lambda: not {"standby-differs", "standby-unfit"} & set(messages(app)))


def test_other_rpm_bans_after_a_migration_even_if_rpm_fails(app, machines):
    standby = rpm_pair(app, machines)
    upgrade(app, "-lib-2")
    await_message(app, "standby-differs", f"still has {app.name}-lib 3:1-1")
    standby.machine.sh("touch /run/rpm-fails")
    refused(execute(standby, "touch /run/ran"), "'rpm -qa' fails")
    assert standby.machine.run("test -e /run/ran").code == 1

    app.sql("ALTER TABLE t ADD y")
    prove_again(standby)
    await_message(app, "standby-unfit", "'rpm -qa' fails")
    standby.machine.sh("rm /run/rpm-fails")
    await_message(app, "standby-unfit", f"application ({app.name}-lib 3:1-1)")


def test_upgrade_that_leaves_both_versions_listed_bans_the_old_one(app, machines):
    standby = rpm_pair(app, machines)
    app.machine.sh("touch /run/rpm-script-fails")
    execute(app, f"rpm -U /srv/noarch/{app.name}-2-1.noarch.rpm")
    assert len(app.machine.sh(f"rpm -q {app.name}").split()) == 2
    assert f"rpm lists several versions of {app.name}," in json.dumps(app.status()["facts"])

    assert execute(app, f"rpm -e --noscripts {app.name}-1").code == 0
    app.machine.sh(f"dqlitefs app start {app.quoted}")
    await_message(app, "standby-unfit", f"application ({app.name} 3:1-1")
    assert not standby.pid()


def test_database_that_changes_while_it_is_read_is_no_failure(app, machines):
    standby = rpm_pair(app, machines)
    upgrade(app, "-lib-2")
    standby.machine.sh("touch /run/rpm-busy")
    prove_again(standby)
    wait("several proofs", lambda: standby.machine.sh("cat /run/rpm-calls; echo end").count("--all\n") >= 12)
    assert "'rpm -qa' fails" not in standby.machine.sh(f"journalctl -u {standby.unit('dqlitefs-run')}")
    assert "standby-unfit" not in messages(app)
    assert execute(standby, "rm /run/rpm-busy").code == 0


def test_damaged_database_fails_the_proof(app, machines):
    standby = rpm_pair(app, machines)
    standby.machine.sh("rm /var/lib/rpm/rpmdb.sqlite*; seq 1000 >/var/lib/rpm/rpmdb.sqlite")
    prove_again(standby)
    await_message(app, "standby-unfit", "/usr/bin/rpm --query")


def test_configuration_and_cron_jobs_of_an_rpm_are_found(app, machines):
    standby = rpm_pair(app, machines)
    app.machine.sh(f"""echo new >/etc/settings-{app.name}; echo unread >/etc/{app.name}/main.rpmnew
        mkdir -p /var/spool/cron; echo '@daily tidy {app.directory}' >/var/spool/cron/app""")
    prove_again(app)
    await_message(app, "configuration-differs", f"/etc/settings-{app.name}")
    assert "rpmnew" not in messages(app)["configuration-differs"]

    planned = app.must(f"--service {app.name} --dry-run")
    assert f"  /etc/cron.daily/{app.name}.cron" in planned and "  /var/spool/cron/app" in planned
    assert not standby.pid()


def test_dpkg_is_asked_if_both_have_packages(app, machines):
    provide_rpms(app, machines[:1])
    app.machine.sh("cp /root/dpkg/status /var/lib/dpkg; rm /run/rpm-calls")
    provide_packages(app, machines[:1])
    app.start_with_data().set_up("--listen 10.0.0.1")
    joined(machines[1], app)
    assert "10.0.0.2:7000" in execute(app, f"dpkg -i /srv/{app.name}_2.deb").err
    wait("dpkg's version counts", lambda: f"{app.name} 2" in json.dumps(app.status()["facts"]))
    assert app.machine.run("test -e /run/rpm-calls").code == 1


@provokes("packages-not-compared")
def test_machine_without_a_package_manager_says_what_is_not_compared(app):
    words = "configuration files of packages are not compared"
    assert words in app.start_with_data().set_up("--listen 10.0.0.1")
    assert doctor(app)["packages"]["status"] == "limited" and words in doctor(app)["packages"]["cost"]
    wait("the status says so", lambda: words in messages(app, "notices").get("packages-not-compared", ""))
    assert words in app.machine.sh(f"dqlitefs status {app.quoted}")
    assert words in execute(app, "true").err


def test_advice_knows_the_names_of_the_red_hat_family(app):
    m, units = app.machine, "/etc/systemd/system"
    m.write(f"{units}/httpd.service", "[Service]\nType=exec\nExecStart=/usr/sbin/php-fpm infinity\n")
    m.write(f"{units}/certbot-renew.timer", "[Timer]\nOnCalendar=yearly\n[Install]\nWantedBy=timers.target\n")
    m.sh(f"""cp /usr/bin/sleep /usr/sbin/php-fpm; mkdir -p {app.quoted} /var/lib/php/session /etc/letsencrypt/live
        systemctl enable certbot-renew.timer; systemctl start httpd""")
    planned = app.must("--service httpd --dry-run")
    assert "--directory /var/lib/php/session\n" in planned
    assert "--directory /etc/letsencrypt --service certbot-renew.timer" in planned
