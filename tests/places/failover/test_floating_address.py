"""The conditions of the floating address and their remedies, on three machines that `dqlitefs setup` manages."""

import pytest
from booted import install
from conditions import provokes
from harness import run
from lan import booted_machines
from small_app import USER, App, wait
from systems import Borrowed

pytestmark = pytest.mark.soak


@pytest.fixture(scope="module")
def apps(module_directory):
    with booted_machines(module_directory, Borrowed()) as machines:
        install(module_directory / "usr")
        for machine in machines:
            run(["cp", "-a", module_directory / "usr", machine.root / "root"])
            machine.sh(f"""cp -a /root/usr /; systemctl daemon-reload
                echo app:x:{USER}:{USER}::/:/bin/sh >>/etc/passwd; echo app:x:{USER}: >>/etc/group""")
        first = App(machines[0], "/var/lib/my-app").start_with_data()
        first.set_up()
        apps = [first, *(App(machine, like=first) for machine in machines[1:])]
        change(apps, "--address 10.0.0.100")
        yield apps


def conditions(app):
    return {entry["name"]: entry for entry in app.status()["conditions"] if entry["name"].startswith("address")}


def wait_conditions(apps, *names):
    def check():
        assert [set(conditions(app)) for app in apps] == [set(names)] * len(apps)
        return True

    wait(f"all report {names}", check)


def change(apps, options):
    apps[0].must(options)
    for app in apps[1:]:
        result = app.join(apps[0])
        assert result.code == 0, result
    wait_conditions(apps)


def check_code(app):
    return app.machine.run(f"setpriv --reuid={USER} dqlitefs status {app.quoted} --check=application").code


@provokes("address-unit-stopped")
def test_stopped_unit_moves_the_application_and_is_noticed_when_it_runs_nowhere(apps):
    leader = next(app for app in apps if app.status()["role"] == "leader")
    leader.machine.sh(f"systemctl stop {leader.unit('dqlitefs-address')}")
    wait_conditions(apps, "address-unit-stopped")
    assert leader.status()["role"] != "leader"
    for app in apps:
        app.machine.sh(f"systemctl disable --now {app.unit('dqlitefs-address')}")
    wait_conditions(apps, "address-missing", "address-unit-stopped")
    assert check_code(apps[0]) == 13
    command = conditions(leader)["address-unit-stopped"]["command"]
    for app in apps:
        app.machine.sh(command)
    wait_conditions(apps)


def test_maintenance_and_a_removed_address_are_no_faults(apps):
    apps[0].machine.sh(f"dqlitefs app stop {apps[0].quoted}")
    assert sum(facts["address"]["held"] for facts in apps[0].status()["facts"].values()) == 1
    assert not conditions(apps[0])
    apps[0].machine.sh(f"dqlitefs app start {apps[0].quoted}")
    change(apps, "--address ''")
    apps[0].must("--address 10.0.0.100")
    wait("the others lack it", lambda: all("address-holder-missing" in conditions(app) for app in apps))
    change(apps, "")


def test_machines_move_to_another_subnet_as_the_manual_says(apps):
    for n, app in enumerate(apps, 1):
        app.machine.sh(f"ip address delete 10.0.0.{n}/24 dev host0; ip address add 10.1.0.{n}/24 dev host0")
        lines = app.file("{}.conf").read_text().replace("10.0.0.", "10.1.0.").splitlines(keepends=True)
        kept = "".join(line for line in lines if not line.startswith("join"))
        app.file("{}.conf").write_text(kept + "join = 10.1.0.1:7000,10.1.0.2:7000,10.1.0.3:7000\n")
    for app in apps:
        app.machine.sh(f"systemctl restart {app.unit()} {app.unit('dqlitefs-address')}")
    for n, app in enumerate(apps, 1):
        wait("it works", lambda app=app: not app.machine.run(f"dqlitefs status {app.quoted} --check=cluster").code)
        app.file("{}.conf").unlink()
        app.must(f"--listen 10.1.0.{n}:7000")
    wait_conditions(apps, "address-missing", "address-unusable")
    assert check_code(apps[0]) == 13
    change(apps, "--address 10.1.0.100")
    assert check_code(apps[0]) == 0
