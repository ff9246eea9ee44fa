"""`app exec` keeps old packages off migrated data, also if the unit is not theirs, as with a web application."""

import pytest
from small_app import App, joined, machines_for_setup, refused, stop_all, wait
from small_packages import provide_packages


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines[:2]


@pytest.fixture
def pair(machines):
    first = App(machines[0])
    provide_packages(first, machines)
    first.start_with_data().set_up("--listen 10.0.0.1")
    yield first, joined(machines[1], first)[0]
    stop_all(machines)


def install(app, package):
    """`package` follows the application's name, as "-lib_2" does."""
    return app.machine.run(f"dqlitefs app exec {app.quoted} -- dpkg -i /srv/{app.name}{package}.deb")


def must_install(app, package):
    result = install(app, package)
    assert result.code == 0, result
    return result.err


def transfer(app):
    return app.machine.run(f"dqlitefs transfer {app.quoted} --to {app.status()['address']}")


def conditions(app):
    return {entry["name"]: entry for entry in app.status()["conditions"]}


def await_message(app, name, words):
    wait(f"{name} says {words}", lambda: words in conditions(app).get(name, {}).get("message", ""))


def await_refusal(app, part):
    await_message(app, "standby-unfit", f"application ({app.name}{part})")
    refused(transfer(app), "has replaced its version")


def test_replaced_package_of_the_directory_stays_barred_until_a_rollback(pair):
    first, second = pair
    assert "no package, image or program has changed" in must_install(first, "_1")
    assert "10.0.0.2:7000 still has" in must_install(first, "_2")
    await_refusal(second, " 1")
    assert "docker" not in conditions(second)["standby-differs"]["remedy"]

    assert f"this machine still has {first.name} 1," in must_install(second, "_1")
    must_install(second, "_2")
    wait("all have the new version", lambda: not {"standby-differs", "standby-unfit"} & set(conditions(first)))
    first.machine.sh(f"dpkg -i /srv/{first.name}_1.deb; systemctl restart {first.unit('dqlitefs-run')}")  # an old image
    await_refusal(first, " 1")

    refused(install(second, "_1"), "may need its earlier data")
    second.machine.sh(f"dqlitefs app start {second.quoted}")
    wait("the old version may run again", lambda: transfer(first).code == 0)
    assert "the application runs" in must_install(first, "_2")
    await_refusal(second, " 1")


def leave_alone(survivor, other):
    """Makes `survivor` the leader, and the only machine with a supervisor."""
    other.machine.sh(f"systemctl stop {other.unit('dqlitefs-run')}; dqlitefs app stop {other.quoted}")
    survivor.machine.sh(f"dqlitefs transfer {survivor.quoted} --to {survivor.status()['address']} --keep 600")
    survivor.machine.sh(f"dqlitefs app start {survivor.quoted} --timeout 0")


def test_mistyped_upgrade_of_the_last_machine_keeps_its_ban_and_ends_maintenance(pair):
    first, second = pair
    must_install(first, "_2")
    first.machine.sh(f"systemctl stop {first.unit('dqlitefs-run')}")
    result = install(second, "_typo")
    assert result.code and "maintenance is off again" in result.err and not second.status()["maintenance"], result
    await_message(second, "application-failed", "may be outdated")
    refusal = second.machine.run(f"dqlitefs app start {second.quoted}").err
    assert "is banned for its version" in refusal and f"app start {second.quoted} --force'" in refusal, refusal
    assert not second.pid()
    assert "the application runs" in must_install(second, "_2")


def test_refused_start_names_the_ban_although_the_application_does_not_count_as_down(pair):
    first, second = pair
    must_install(first, "_2")
    await_refusal(second, " 1")
    first.machine.sh(f"systemctl stop {first.unit('dqlitefs-run')}; systemctl stop {first.unit()}")
    wait("the node cannot tell", lambda: second.status()["application_state"] == "unknown")
    wait("the ban is named", lambda: "is banned for" in second.machine.run(f"dqlitefs app start {second.quoted}").err)


def restart_supervisor(app):
    app.machine.sh(f"systemctl restart {app.unit('dqlitefs-run')}")


def test_other_package_never_bans_a_machine_that_has_run_with_it(pair):
    first, second = pair
    must_install(first, "-lib_2")
    first.sql("INSERT INTO t VALUES('new'); VACUUM; ANALYZE")
    await_message(second, "standby-differs", f"still has {first.name}-lib 1")
    assert not conditions(second)["standby-differs"]["blocks_failover"]
    assert transfer(second).code == 0
    wait("the old package runs", second.pid)
    second.machine.sh(f"dqlitefs app exec {second.quoted} -- sqlite3 {second.quoted}/app.db 'CREATE TABLE u(x)'")
    assert second.pid()


@pytest.mark.soak
def test_schemas_that_outlast_the_proof_name_the_package_and_the_remedy(pair):
    first, second = pair
    slow, leased = f"{second.quoted}/slow.db", f"/run/{second.name}.leased"
    first.machine.sh(f"sqlite3 {slow} 'CREATE TABLE t(x)'")
    wait("the standby has it", lambda: second.machine.run(f"test -s {slow}").code == 0)
    # A lease holds an open up for 45 seconds, and a proof may take 40.
    lease = "from fcntl import *; import time; fcntl(0, F_SETSIG, 23); fcntl(0, F_SETLEASE, F_RDLCK); time.sleep(200)"
    second.machine.sh(f"""touch {leased}; mount --bind {leased} {slow}
        systemd-run -p StandardInput=file:{leased} python3 -c '{lease}'""")
    wait("the lease is held", lambda: "LEASE" in second.machine.sh("cat /proc/locks"))
    must_install(first, "-lib_2")
    unfit = wait("the proof ends", lambda: conditions(second).get("standby-unfit"))
    second.machine.sh(f"umount -l {slow}")
    assert f"({first.name}-lib 1)" in unfit["message"] and "--force" in unfit["message"], unfit


def test_failed_proof_of_the_new_version_is_no_ban(pair):
    first, second = pair
    script, unit = f"/srv/{first.name}.sh", f"/etc/systemd/system/{first.name}.service"
    first.machine.sh(f"dqlitefs app exec {first.quoted} -- sed -i '$a# new' {script}")
    for app in pair:  # systemd can still start a unit that it has loaded
        app.machine.sh(f"mv {unit} /srv")
        restart_supervisor(app)
    await_message(first, "leader-unfit", "unit file")
    wait("the new version runs", first.pid)
    await_message(second, "standby-unfit", "has replaced its version")
    for app in pair:
        app.machine.sh(f"mv /srv/{app.name}.service {unit}")


def test_query_on_a_machine_that_differs_returns_the_application(pair):
    first, second = pair
    second.machine.sh(f"dpkg -i /srv/{first.name}_2.deb")
    second.machine.sh(f"dqlitefs app exec {second.quoted} -- sqlite3 {second.quoted}/app.db 'SELECT * FROM t'")
    assert first.pid() and not second.pid()


def test_next_start_notes_what_a_killed_command_has_replaced(pair):
    first, second = pair
    first.machine.run(f"dqlitefs app exec {first.quoted} -- sh -c 'dpkg -i /srv/{first.name}_2.deb; kill -KILL $PPID'")
    wait("the new version starts", lambda: first.machine.sh(f"dqlitefs app start {first.quoted}"))
    await_refusal(second, " 1")


def test_other_package_bans_after_a_migration_until_the_operator_forces_it(pair):
    first, second = pair
    assert f"still has {first.name}-lib 1 cannot take over" in must_install(first, "-lib_2")
    first.sql("ALTER TABLE t ADD y")
    await_refusal(second, "-lib 1")
    leave_alone(second, first)
    await_message(second, "application-failed", "may be outdated")
    assert not second.pid()
    refused(second.machine.run(f"dqlitefs leads {second.quoted}"), "may be outdated")
    assert "the application runs" in second.machine.sh(f"dqlitefs app start {second.quoted} --force")
