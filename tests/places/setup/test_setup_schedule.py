"""`setup --drill`: the timer on each server, and when it fires."""

import json
import time

import pytest
from small_app import App, joined, machines_for_setup, refused, stop_all, wait

DAY = 86400


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        for machine in machines:
            machine.sh("rm /etc/systemd/system/timers.target")  # which the test machines mask
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def timer(app, name):
    return app.machine.sh(f"systemctl show -P {name} dqlitefs-drill@{app.instance}.timer")


def has_fired(app):
    """Since the boot."""
    return bool(app.machine.sh(f"journalctl --sync; journalctl -qb -u {app.unit('dqlitefs-drill')}"))


def daily_at(moment):
    return time.strftime("'%H:%M:%S UTC'", time.gmtime(moment))


def test_bad_schedule_is_refused_before_anything_changes(app):
    before = app.machine_state()
    for schedule, words in (("Sunday at four", "not accept"), ("--help", "not accept"), ("2099-01-01", "not repeat")):
        refused(app.setup(f"--service {app.name} --drill='{schedule}'"), words)
    refused(app.setup(f"--service {app.name} --drill Sun 04:00"), "put the schedule in quotes", 2)
    refused(app.setup(f"--service {app.name} --mode=all --drill daily"), "remove --drill", 2)
    assert "OnCalendar=Sun 04:00" in app.set_up("--drill 'Sun 04:00' --dry-run")
    assert app.machine_state() == before


@pytest.mark.parametrize("zone", ["GMT0", "<+00>0", "GMT0BST,M3.5.0/1,M10.5.0", "JST-9"])
def test_schedule_is_accepted_in_every_time_zone(app, zone):
    result = app.setup(f"--service {app.name} --drill 'Sun 04:00' --dry-run", f"TZ='{zone}'")
    assert result.code == 0, result


def test_schedule_reaches_a_joining_server_and_ends_with_an_empty_value_or_an_undo(machines, app):
    app.set_up("--drill 'Mon..Fri 04:00 UTC'")
    second, _ = joined(machines[1], app)
    for each in app, second:
        assert "Mon..Fri *-*-* 04:00:00" in timer(each, "TimersCalendar") and timer(each, "ActiveState") == "active"
        status = each.status()
        assert status["facts"][status["node"]]["options"]["drill"]["within_s"] == 3 * DAY + 3600
    due = app.status()["tour"]["due"]
    assert ".timer" not in app.must("--drill 'Mon..Fri 04:00 UTC' --verbose")
    assert app.status()["tour"]["due"] == due

    app.must("--drill ''")
    assert (timer(app, "ActiveState"), timer(app, "UnitFileState")) == ("inactive", "disabled")
    wait("the difference shows", lambda: "options-differ" in json.dumps(app.status()["conditions"]))
    assert second.join(app).code == 0
    wait("no tour is due", lambda: app.status()["tour"]["due"] is None)

    app.must("--drill weekly")
    assert second.join(app).code == 0
    for each in second, app:
        each.must("--undo")
        assert timer(each, "ActiveState") == "inactive"
    app.assert_nothing_is_left()


def test_timer_fires_at_its_time_but_not_after_a_change_or_a_boot(app):
    app.set_up("--drill yearly")
    time.sleep(2)
    app.must(f"--drill {daily_at(time.time() - 1)}")  # a time since the timer's start
    moment = time.time() + 10
    app.must(f"--drill '*:*:{time.gmtime(moment).tm_sec:02} UTC'")  # each minute, because a slow setup misses the first
    assert not has_fired(app) or time.time() >= moment - 1
    wait("the timer fires", lambda: has_fired(app))

    moment = time.time() + 8
    app.must(f"--drill {daily_at(moment)}")
    app.machine.power_off()
    time.sleep(max(0, moment + 1 - time.time()))
    app.machine.boot()
    wait("the application runs", app.pid)
    assert timer(app, "SubState") == "waiting" and not has_fired(app)
