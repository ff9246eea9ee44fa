"""`dqlitefs setup` maps users and groups by name."""

import json

import pytest
from small_app import App, machines_for_setup, refused, stop_all, wait

pytestmark = pytest.mark.soak


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def apps(machines):
    """A copy on each machine. Its user has its name, and another ID on each. The first has data, and does not run."""
    first = App(machines[0])
    copies = [first, *(App(m, like=first) for m in machines[1:])]
    for app in copies:
        app.id = 2000 + 10 * int(app.name[3:]) + app.machine.number
        app.machine.sh(f"""groupadd -g {app.id + 1000} {app.name}
            useradd -M -d {app.directory} -u {app.id} -g {app.name} {app.name}""")
    first.start_with_data()
    first.machine.sh(f"systemctl stop {first.name}; chown -R {first.name}: {first.directory}")
    yield copies
    stop_all(machines)


def set_unit(apps, lines="", prefix=""):
    for app in apps:
        unit = f"[Service]\n{lines}\nExecStart={prefix} /bin/sh /srv/{app.name}.sh\n"
        app.machine.write(f"/etc/systemd/system/{app.name}.service", unit)
        app.machine.sh("systemctl daemon-reload")


def set_up(apps):
    """Each machine invites the next."""
    apps[0].set_up()
    for member, app in zip(apps, apps[1:]):
        result = app.join(member)
        assert result.code == 0, result


def assert_owns(app):
    script = f"find {app.directory} -printf '%u:%g\\n' | sort -u"
    assert app.machine.sh(script) == f"{app.name}:{app.name}"


def transfer(app):
    return app.machine.run(f"dqlitefs transfer {app.directory} --to {app.status()['address']}")


def take_over(app):
    wait("it may take over", lambda: transfer(app).code == 0)
    last = f"sqlite3 {app.directory}/app.db 'SELECT host FROM starts ORDER BY rowid DESC LIMIT 1'"
    wait("the application has written", lambda: app.machine.sh(last) == app.machine.name)
    assert_owns(app)


def test_a_program_that_drops_its_privileges_runs_everywhere(apps):
    name, last = apps[0].name, apps[-1]
    set_unit(apps, prefix=f"/usr/bin/setpriv --reuid={name} --regid={name} --clear-groups")
    set_up(apps)
    for app in apps[1:]:
        take_over(app)
    for app in apps:
        app.must("--undo")
    assert not last.is_mounted()
    assert_owns(last)


def test_a_renumbered_user_needs_only_another_setup(apps):
    first, second, _ = apps
    set_unit(apps, f"User={first.name}")
    set_up(apps)
    second.machine.run(f"usermod --uid {second.id + 5} {second.name}")  # it cannot change the home directory's files
    assert "Read-only" in second.machine.run(f"chown {second.name} {second.directory}").err  # as a package would
    refused(transfer(second), f"has the ID {second.id + 5} now, but its files have {second.id}: run dqlitefs setup")
    second.must()
    for app in apps:
        assert_owns(app)
    take_over(second)
    wait("all is well", lambda: first.status()["verdict"] == "ok")

    second.machine.sh(f"dqlitefs app stop {second.directory}; usermod --uid {second.id} {second.name}")
    result = second.setup()
    second.machine.sh(next(line for line in (result.out + result.err).splitlines() if "chown" in line))
    for app in apps:
        assert_owns(app)


def test_a_user_with_id_0_is_refused(apps):
    first, second, _ = apps
    set_unit(apps)
    first.set_up()
    second.machine.sh(f"usermod --non-unique --uid 0 {second.name}")
    refused(second.join(first), "ID 0 cannot be mapped")


def test_an_id_that_the_unit_spells_out_stays(apps):
    set_unit(apps, f"User={apps[0].id}")
    set_up(apps[:2])
    assert apps[1].status()["owners"]["users"] == []


def test_the_ids_of_a_unit_that_runs_a_container_stay(apps):
    apps[0].machine.sh("ln -s /usr/bin/env /srv/podman")
    set_unit(apps, prefix="/srv/podman")
    apps[0].set_up()
    assert "owners" not in json.loads(apps[0].file("setup/{}.json").read_text())
