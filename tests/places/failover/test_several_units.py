"""An application of several units moves as one, and setup names the units that would stay behind."""

import re

import pytest
from small_app import App, failing, joined, machines_for_setup, refused, stop_all, wait

soak = pytest.mark.soak
DAEMON = "[Service]\nExecStart=sleep infinity\n"
ENABLED = "[Install]\nWantedBy=multi-user.target\n"
LOGGED = "ExecStartPre=sh -c 'echo +%j >>/srv/order'\nExecStopPost=sh -c 'echo -%j >>/srv/order'\n"
JOB = "[Service]\nType=oneshot\nExecStart=true\n"


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines[:2]


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def install(machines, app, **units):
    """web_service=TEXT becomes APP-web.service. Returns the names."""
    names = [f"{app.name}-{key.replace('_', '.')}" for key in units]
    for machine in machines:
        for name, text in zip(names, units.values()):
            machine.write(f"/etc/systemd/system/{name}", text)
        machine.sh(f"rm -f /srv/order; systemctl enable {' '.join(names)}")
    return names


def options(names):
    return " ".join(f"--service {name}" for name in names)


def active(machine, *names):
    return [name for name in names if machine.run(f"systemctl is-active {name}").code == 0]


def await_report(app, **expected):
    def agrees():
        status = app.status()
        (own,) = (report for report in status["application"] if report["node"] == status["node"])
        assert {key: own[key] for key in expected} == expected
        return True

    wait(f"{app.machine} reports {expected}", agrees)


def test_units_start_in_order_stop_in_reverse_and_fail_alone(machines, app):
    m1, m2 = machines
    names = install(
        machines,
        app,
        once_service=JOB + LOGGED,
        web_service=DAEMON + LOGGED + ENABLED,
        api_service=DAEMON + LOGGED,
        api_socket="[Socket]\nListenStream=/run/%N\n",
        job_service=JOB + LOGGED,
        job_timer="[Timer]\nOnActiveSec=1d\n",
    )
    _, web, api, socket, _, timer = names
    lasting = [app.name, web, api, socket, timer]
    app.set_up(options(names))
    other, _ = joined(m2, app)
    m1.sh(f"dqlitefs drill {app.quoted}; systemctl start {' '.join(names)}")
    assert m1.sh("cat /srv/order").split() == ["+once", "-once", "+web", "+api", "-api", "-web"]
    assert (active(m1, *lasting), active(m2, *lasting)) == ([], lasting)

    before = other.pid()
    m2.sh(f"systemctl kill --signal=KILL {web}")
    await_report(other, state="running", failures=1, last_failure=f"{web} failed")
    wait("it runs again", lambda: active(m2, web))
    assert other.pid() == before

    m2.sh(f"systemctl stop {web}")
    wait("the stop is reported", lambda: f"an operator has stopped {web}" in str(other.status()["conditions"]))
    other.must("--notify true")

    other.must("--undo")
    app.must("--undo")
    assert active(m1, *lasting) == lasting
    assert not m1.sh(f"find /etc/systemd/system -path '*{app.name}[-.]*' -name '*dqlitefs*'")


def test_failing_health_command_is_explained_by_the_unit_that_does_not_run(machines, app):
    (web,) = install(machines, app, web_service=DAEMON + ENABLED)
    result = app.setup(f"--service {app.name} --service {web} --health false")
    refused(result, "runs, but the command of --health fails")
    refused(result, f"{web} does not run here")


@pytest.mark.parametrize("has_run, undo", [(True, "--undo"), (False, "--undo --restart")])
def test_web_server_returns_to_a_standby_without_a_second_instance(machines, app, has_run, undo):
    m2, server = machines[1], f"server{int(has_run)}"
    other = App(m2, like=app)
    for machine in machines:
        machine.write(f"/etc/systemd/system/{server}.service", DAEMON + ENABLED)
        machine.sh(f"systemctl enable --now {server}")
    if has_run:
        other.start_with_data()
    app.set_up(f"--service {server}")
    joined(m2, app)
    assert not active(m2, app.name, server)
    other.must(undo)
    assert active(m2, app.name, server) == [server]
    if has_run:
        m2.sh(f"systemctl restart {app.name} {server}")
        assert active(m2, app.name, server) == [server]


@pytest.mark.parametrize("ending", ["rollback", "undo"])
def test_web_server_returns_after_a_second_join(machines, app, ending):
    m2, server = machines[1], f"server-{ending}"
    for machine in machines:
        machine.write(f"/etc/systemd/system/{server}.service", DAEMON + ENABLED)
        machine.sh(f"systemctl enable --now {server}")
    other = App(m2, like=app).start_with_data()
    app.set_up(f"--service {server}")
    joined(m2, app)
    other.must("--undo")
    assert active(m2, app.name, server) == [server]
    if ending == "rollback":
        refused(other.join(app, "", failing("/^rename", app.name)), "takes its changes back")
    else:
        joined(m2, app)
        other.must("--undo")
    assert active(m2, app.name, server) == [server]
    m2.sh(f"systemctl restart {app.name} {server}")
    assert active(m2, app.name, server) == [server]


@soak
def test_forgotten_units_are_named_added_and_dropped(machines, app):
    m1, m2 = machines
    worker, proxy, _, timer, stranger = install(
        machines,
        app,
        worker_service=f"[Unit]\nRequires={app.name}.service\n{DAEMON}{ENABLED}",
        proxy_service=f"[Unit]\nPartOf={app.name}-worker.service\n{DAEMON}{ENABLED}",
        job_service=f"{JOB}ExecStart=ls {app.directory}/uploads\n",
        job_timer=f"[Timer]\nOnActiveSec=1d\n{ENABLED}",
        stranger_service=f"{DAEMON}Environment=DATA={app.directory}-other\n{ENABLED}",
    )
    m1.sh(f"systemctl start {worker} {proxy} {timer}; mkdir -p /etc/cron.d")
    m1.write("/etc/cron.d/tidy", f"@daily app rm {app.directory}/old\n")
    plan = app.set_up().split("systemctl stop")[0]
    assert "/etc/cron.d/tidy" in plan and stranger not in plan
    other, _ = joined(m2, app)

    assert "do not move" not in m1.sh(re.search("To take them in, run: (.*)", plan)[1])
    assert active(m1, worker, proxy, timer) == [worker, proxy, timer]
    wait("the standby is named", lambda: "options-differ" in [c["name"] for c in app.status()["conditions"]])
    refused(m1.run(f"dqlitefs transfer {app.quoted} --to {other.status()['address']}"), "all of the leader's units")
    app.must(f"--service {stranger}")
    joined(m2, app)
    m1.sh(f"dqlitefs drill {app.quoted}")
    assert len(active(m2, app.name, worker, proxy, timer, stranger)) == 5

    refused(app.setup("--drop nothing"), "no part of", 2)
    app.must(f"--drop {stranger}")
    joined(m2, app)
    for machine in machines:
        assert not active(machine, stranger)
        machine.sh(f"systemctl start {stranger}; systemctl is-active {stranger}")

    m1.sh(f"rm /etc/systemd/system/{proxy}; systemctl daemon-reload")
    wait("the proof fails", lambda: f"{proxy} is missing" in m2.run(f"dqlitefs drill {app.quoted}").err)
    app.must("--undo")


@soak
def test_target_brings_its_parts_but_no_shared_unit(machines, app):
    m1, m2 = machines
    prefix = app.name
    target, web, own, shared = install(
        machines,
        app,
        all_target=f"[Unit]\nWants={prefix}-web.service {prefix}-own.service {prefix}-shared.service\n{ENABLED}",
        web_service=f"[Unit]\nPartOf={prefix}-all.target\n{DAEMON}{ENABLED}",
        own_service=DAEMON,
        shared_service=DAEMON + ENABLED,
    )
    refused(app.setup(f"--service {target}"), f"this command with --service {target} --service {app.name}.service")
    app.set_up(f"--service {target}")
    other, _ = joined(m2, app)
    m1.sh(f"dqlitefs drill {app.quoted}; systemctl start {target} {web} {own}")
    assert active(m1, target, web, own, shared) == [shared]
    m2.sh(f"systemctl stop {target}")
    wait("it is reported", lambda: "part-down" in [c["name"] for c in other.status()["conditions"]])
    await_report(other, state="running", failures=0)
    m2.sh(f"dqlitefs app start {app.quoted}")
    assert active(m2, target, web, own) == [target, web, own]
    m2.sh(f"systemctl kill --signal=KILL {own}")
    await_report(other, state="running", failures=1)
