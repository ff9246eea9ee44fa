"""`setup --undo` does what the operator means, and later commands still reach every machine."""

import pytest
from small_app import App, machines_for_setup, refused, stop_all, wait
from sshd import allow_ssh
from typist import typed

soak = pytest.mark.soak


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


@pytest.fixture
def apps(machines, app):
    allow_ssh(machines)
    return app, *(App(machine, like=app) for machine in machines[1:])


def test_machine_that_leaves_starts_what_ran_there_on_request_and_may_return_as_a_tiebreaker(machines, app):
    app.set_up()
    second = App(machines[1], like=app).start_with_data()
    second.sql("INSERT INTO t VALUES('own')")
    assert second.join(app).code == 0 and not second.pid()
    undo = f"{app.quoted} --undo"
    said = typed(second.machine, undo, ("end or leave:", "\n"))
    assert said.endswith("exit 1") and "on 10.0.0.1" in said and second.is_mounted()
    assert typed(second.machine, undo, ("end or leave:", "leave\n")).endswith("exit 0")
    assert not second.pid(), "it would be a second instance, on old files"
    second.must("--undo --force")
    second.machine.sh(f"systemctl start {app.name}")
    assert second.join(app).code == 0
    second.must("--undo --restart")
    second.assert_serves(False, ["old", "own"])
    refused(second.setup("--undo --machine m1"), "has left the cluster")
    second.must("--undo --force")  # as a script that was written for the held application
    second.assert_nothing_is_left()

    refused(second.join(app, "--role=tiebreaker"), "runs here on the files")
    second.machine.sh(f"systemctl disable --now {app.name}")
    assert f"own files are in {app.directory}.before-setup" in second.join(app, "--role=tiebreaker").out
    second.must("--undo")
    assert second.sql("SELECT x FROM t") == ["old", "own"]
    assert "end or leave" not in typed(app.machine, undo, ("never", ""))
    app.assert_serves(False)


@soak
def test_answer_at_a_terminal_ends_the_whole_cluster(apps):
    first, second, third = apps
    second.start_with_data()
    first.set_up("--machine m2 --tiebreaker m3")
    first.sql("INSERT INTO t VALUES('new')")
    said = typed(first.machine, f"{first.quoted} --undo", ("end or leave:", "end\n"))
    print(said)
    assert f"{first.name}.service runs on this machine" in said and said.endswith("exit 0")
    first.assert_serves(False, ["old", "new"])
    assert not second.pid()
    third.assert_nothing_is_left()


@soak
def test_first_machine_that_has_left_by_mistake_ends_the_cluster(apps):
    first, *others = apps
    first.set_up("--machine m2,m3")
    said = first.must("--undo")
    (leader,) = wait("the application has moved", lambda: [app for app in others if app.pid()])
    leader.sql("INSERT INTO t VALUES('new')")
    (command,) = [line for line in said.splitlines() if line.endswith("--undo --machine m2,m3")]
    assert "This was a dry run" in first.machine.sh(f"{command} --dry-run") and not first.is_mounted()
    first.machine.sh(command)
    first.assert_serves(False, ["old", "new"])
    first.assert_nothing_is_left()
    assert not [app for app in others if app.pid() or app.is_mounted()]


@soak
@pytest.mark.parametrize("name", ["m2", "10.0.0.2"])
def test_change_reaches_a_machine_with_a_new_address(apps, name):
    first, second, _ = apps
    first.set_up(f"--machine {name},m3")
    second.machine.sh("ip address add 10.0.0.12/24 dev host0")
    try:
        second.must("--listen 10.0.0.12")
        wait("all know it", lambda: "10.0.0.12:7000" in [member["address"] for member in first.status()["members"]])
        assert "need the new options" not in first.must("--failover-after 7")
        assert all("failover-after = 7" in app.file("run/{}.conf").read_text() for app in apps)
        assert "10.0.0.2:7000=" not in first.file("setup/{}.json").read_text()
    finally:
        second.machine.sh("ip address del 10.0.0.12/24 dev host0")


def test_undo_fails_if_the_application_ends_on_the_plain_directory(app):
    app.set_up()
    app.sql("INSERT INTO t VALUES('new')")
    app.machine.sh(f"echo 'exit 3' >/srv/next.sh; mv /srv/next.sh /srv/{app.name}.sh")
    result = app.setup("--undo")
    refused(result, "the undo is complete, but")
    assert "--undo" not in result.err and not app.is_mounted() and app.sql("SELECT x FROM t") == ["old", "new"]
    app.assert_nothing_is_left()
