"""`app exec --all` upgrades every server within one outage, and ends safely wherever it is stopped."""

import os
import shlex

import pytest
from small_app import App, joined, machines_for_setup, refused, stop_all, wait
from small_packages import provide_packages
from sshd import allow_ssh
from terminal import Terminal

ON_M2 = "grep -q m2 /etc/hostname"


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        allow_ssh(machines)
        yield machines


@pytest.fixture
def apps(machines):
    first = App(machines[0])
    provide_packages(first, machines)
    first.start_with_data().set_up("--listen 10.0.0.1")
    apps = [first, *(joined(machine, first)[0] for machine in machines[1:])]
    for app in apps:
        await_status(app, "all are voters", lambda s: [m["role"] for m in s["members"]] == ["voter"] * len(apps))
    wait("the application has started in the cluster", lambda: len(first.starts()) > 1)
    yield apps
    stop_all(machines)


def await_status(app, what, check):
    wait(what, lambda: check(app.status()))


def command(app, script):
    """INSTALL in the script stands for the beginning of a command that "2.deb" completes."""
    script = script.replace("INSTALL", f"dpkg -i /srv/{app.name}_")
    return f"dqlitefs app exec {app.quoted} --all -- sh -ec {shlex.quote(script)}"


def everywhere(app, script):
    return app.machine.run(command(app, script))


def versions(apps):
    return [int(app.machine.sh(f"dpkg-query -W -f '${{Version}}' {app.name}")) for app in apps]


def test_upgrade_has_one_outage_and_a_rollback_needs_a_stop(apps):
    first, second = apps[:2]
    starts = first.starts()
    script = f'INSTALL2.deb; echo "$PWD $# ${{#2}} $3" >>{first.quoted}/words'
    result = second.machine.run(f"""cd /srv; {command(second, script)} sh '' {"x" * 20000} "it's" """)
    assert result.code == 0 and "repeat" not in result.err and "stays stopped" not in result.err, result
    assert result.err.count(": done, has ") == len(apps) and set(versions(apps)) == {2}
    assert second.machine.sh(f"cat {first.quoted}/words").splitlines() == ["/srv 3 20000 it's"] * len(apps)
    wait("it has started once", lambda: second.starts() == [*starts, "m2"])

    refused(everywhere(second, "INSTALL1.deb"), "may need its earlier data")
    assert versions(apps[:2]) == [2, 1]
    refused(everywhere(second, "INSTALL1.deb"), "stays stopped", code=0)
    second.machine.sh(f"dqlitefs app start {second.quoted}")
    assert set(versions(apps)) == {1} and second.pid()


def test_failure_resumes_the_new_version_unless_it_has_changed_data(apps):
    first, second = apps[:2]
    result = everywhere(first, f"! {ON_M2} || exit 7; INSTALL2.deb; echo >{first.quoted}/migrated")
    refused(result, "(m2): FAILED, has ", code=7)
    assert f"{first.name} 1" in result.err.split("FAILED")[1] and first.pid(), result
    assert versions(apps) == [2] + [1] * len(apps[1:])

    refused(everywhere(first, f"! {ON_M2} || {{ echo >{first.quoted}/half; false; }}"), "may be half migrated")
    assert first.status()["maintenance"] and not first.pid() and not second.pid()
    refused(everywhere(first, "INSTALL2.deb"), "dqlitefs app start", code=0)
    assert set(versions(apps)) == {2}


def test_mixed_versions_are_no_success_and_start_no_old_one(apps):
    first, second = apps[:2]
    refused(everywhere(first, f"{ON_M2} || INSTALL2.deb"), "same version")
    assert first.pid()
    refused(everywhere(second, "INSTALL1.deb"), "still lacks the version")
    assert versions(apps[:2]) == [2, 1] and not second.pid()
    assert everywhere(second, "INSTALL2.deb").code == 0
    refused(everywhere(second, f"{ON_M2} || INSTALL1.deb"), "replaced this machine's version")
    assert not any(app.pid() for app in apps)


@pytest.mark.soak
def test_tiebreaker_takes_no_turn_and_may_be_down(machines):
    first = App(machines[0])
    servers = [first, App(machines[1], like=first)]
    provide_packages(first, machines[:2])
    first.start_with_data().set_up("--machine m2 --tiebreaker m3")
    refused(machines[2].run(command(first, "true")), "tiebreaker")
    for script in ("INSTALL2.deb", "true"):
        result = everywhere(first, script)
        assert (result.code, result.err.count(": done, has ")) == (0, 2), result
        assert first.pid() and versions(servers) == [2, 2]
        stop_all(machines[2:])
    stop_all(machines)


def test_unavailable_server_is_refused_before_the_outage(apps):
    first, second = apps[:2]
    pid = first.pid()
    second.machine.sh("systemctl stop test-sshd")
    result = everywhere(first, "INSTALL2.deb")
    second.machine.sh(f"systemctl start test-sshd; dqlitefs drain {second.quoted} --force")
    refused(result, "cannot log in")
    await_status(first, "the drain is known", lambda status: any(c["name"] == "drained" for c in status["conditions"]))
    refused(everywhere(first, "INSTALL2.deb"), "(m2) is drained")
    assert first.pid() == pid and set(versions(apps)) == {1}


def test_input_that_only_one_server_would_get_is_refused(apps):
    first, file = apps[0], f"/srv/{apps[0].name}.ini"
    for app in apps:
        app.machine.sh(f"echo old >{file}")
    pid, copies = first.pid(), command(first, f"cat >{file}")
    for script in f"{copies} </etc/hostname", f"{copies} <<EOF\nnew\nEOF":
        refused(first.machine.run(script), "cannot pass its input")
    assert first.pid() == pid and {app.machine.sh(f"cat {file}") for app in apps} == {"old"}
    first.machine.sh(f"mkfifo /srv/idle; {command(first, 'true')} <>/srv/idle")

    late = f"while test -s {file}; do sleep 0.1; done; echo new"
    refused(first.machine.run(f"({late}) | {copies}"), "cannot pass its input")
    assert [app.machine.sh(f"cat {file}") for app in apps[:2]] == ["new", "old"] and first.pid()


def test_terminal_answers_and_interrupts_each_command(apps):
    first = apps[0]
    asks = command(first, 'echo "$(cat /etc/hostname)?"; read version </dev/tty; INSTALL$version.deb')
    terminal = Terminal(first.machine, asks)
    terminal.answer("m1?", 2)
    wait("the second machine asks", lambda: terminal.shows("m2?"))
    os.write(terminal.fd, b"\x03")
    wait("it has ended", lambda: terminal.shows("exit 130"))
    terminal.hang_up()
    assert first.pid() and versions(apps[:2]) == [2, 1], terminal.shown

    terminal = Terminal(first.machine, asks)
    for app in apps:
        terminal.answer(f"m{app.machine.number}?", 2)
    wait("it has ended", lambda: terminal.shows("exit 0"))
    terminal.hang_up()
    assert first.pid() and set(versions(apps)) == {2}


def test_interrupt_that_the_command_survives_begins_no_other(apps):
    first = apps[0]
    for done, name in enumerate(["m1", "m2"], 1):
        waits = f"! grep -q {name} /etc/hostname || {{ echo waits; read line; }}"
        script = f"trap '' INT; {waits}; INSTALL2.deb; echo >{first.quoted}/migrated"
        terminal = Terminal(first.machine, command(first, script))
        terminal.answer("waits", "\x03")
        wait("it has ended", lambda terminal=terminal: terminal.shows("\nexit "))
        terminal.hang_up()
        assert versions(apps) == [2] * done + [1] * len(apps[done:]), terminal.shown
        assert f"exit {int(done < len(apps))}" in terminal.shown and first.pid(), terminal.shown
    refused(everywhere(first, f"! {ON_M2} || exit 199"), "(m2): FAILED")


def test_missing_working_directory_does_not_become_the_logins_home(apps):
    first, second = apps[:2]
    second.machine.sh("touch ~root/notes.old")
    result = first.machine.run(f"mkdir /srv/release; cd /srv/release; {command(first, 'rm -f notes.old')}")
    assert second.machine.run("test -e ~root/notes.old").code == 0
    refused(result, "cannot enter /srv/release", code=0)
    assert "dqlitefs-exec" not in second.machine.sh("ls /run")


def test_lost_terminal_lets_the_command_end_and_begins_no_other(apps):
    first = apps[0]
    for name, expected in ("m1", [2, 1]), ("m2", [2, 2]):
        waits = f"! grep -q {name} /etc/hostname || {{ echo waits; cat || true; }}"
        terminal = Terminal(first.machine, command(first, f"trap '' HUP; {waits}; INSTALL2.deb >/dev/null 2>&1"))
        wait("the command waits", lambda terminal=terminal: terminal.shows("waits"))
        terminal.hang_up()
        wait("the application runs", first.pid)
        assert versions(apps[:2]) == expected
