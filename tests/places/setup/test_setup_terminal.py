"""`setup --machine` at a terminal that asks for passwords, hangs up, or sends Ctrl-C again and again."""

import contextlib
import termios

import pytest
from small_app import App, machines_for_setup, stop_all, wait
from sshd import allow_ssh
from terminal import Terminal

# The user `boss` is root with a password.
BOSS = """echo boss:x:0:0::/srv:/bin/sh >>/etc/passwd
echo "boss:$(openssl passwd -6 sesame):20000::::::" >>/etc/shadow
sed -i 's/^ExecStart=.*/& -o PermitRootLogin=yes/' /etc/systemd/system/test-sshd.service
systemctl daemon-reload; systemctl restart test-sshd
"""
# A shared connection of this ssh expires after two idle seconds.
SSH = '#!/bin/sh\necho $$ >/run/ssh.pid\nexec /usr/bin/ssh -oControlPersist=2 "$@"\n'
CONFIG = "Host behind\nHostName m2\nProxyJump boss@m2\n"


def setup_at_terminal(app, destination):
    command = app.command(f"--service {app.name} --machine {destination}")
    return Terminal(app.machine, f"PATH=/root/brief:$PATH {command}")


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        allow_ssh(machines)
        machines[0].sh("mkdir /root/brief; cat >/root/brief/ssh; chmod +x /root/brief/ssh", SSH)
        machines[0].sh("cat >~root/.ssh/config", CONFIG)
        machines[1].sh(BOSS)
        yield machines


@pytest.fixture
def apps(machines):
    first = App(machines[0]).start_with_data()
    yield first, App(machines[1], like=first)
    stop_all(machines)


@contextlib.contextmanager
def paused_setup(first, destination, on):
    """Starts setup, and yields its terminal while the supervisor of the machine `on` is kept from starting."""
    folder, gate = f"/run/systemd/system/{on.unit('dqlitefs-run')}.d", f"/run/{on.name}.gate"
    lines = f"[Service]\nExecStartPre=sh -c 'mkdir {gate}; until test -e {gate}/open; do sleep 0.1; done'\n"
    on.machine.sh(f"mkdir -p {folder}; cat >{folder}/gate.conf", lines)
    terminal = setup_at_terminal(first, destination)
    try:
        terminal.answer("password:", "sesame")
        wait("setup is at the gate", lambda: on.machine.run(f"test -e {gate}").code == 0)
        yield terminal
    finally:
        on.machine.sh(f"mkdir -p {gate}/open")


def assert_both_end_as_members(first, second):
    first.machine.sh("flock /run/dqlitefs-setup.lock true")
    first.assert_serves(True)
    assert second.is_mounted() and len(first.status()["members"]) == 2


def test_setup_through_a_jump_host_outlives_its_terminal(apps):
    first, second = apps
    with paused_setup(first, "behind", on=second) as terminal:
        terminal.hang_up()
    assert_both_end_as_members(first, second)


def test_login_outlasts_a_long_step_without_the_terminal(apps):
    first, second = apps
    with paused_setup(first, "boss@m2", on=first) as terminal:
        terminal.hang_up()
        first.machine.sh("/root/brief/ssh -M -S /run/later m2 true >/dev/null 2>&1")
        wait("a later connection has expired", lambda: first.machine.run("test -e /run/later").code)
    assert_both_end_as_members(first, second)


def test_lost_connection_asks_for_the_password_again(apps):
    first, second = apps
    with paused_setup(first, "boss@m2", on=first) as terminal:
        first.machine.sh("ssh -O exit -S /run/dqlitefs-ssh.*/socket m2")
    terminal.answer("password:", "sesame")
    assert_both_end_as_members(first, second)
    terminal.hang_up()


def test_interrupt_at_the_password_prompt_leaves_the_echo_on(apps):
    first, _ = apps
    terminal = setup_at_terminal(first, "boss@m2")
    wait("ssh asks", lambda: terminal.shows("password:"))
    assert not termios.tcgetattr(terminal.fd)[3] & termios.ECHO
    first.machine.sh("kill -STOP $(cat /run/ssh.pid)")  # so it cannot restore the echo before setup ends
    terminal.interrupt_until("exit 130")
    assert termios.tcgetattr(terminal.fd)[3] & termios.ECHO
    terminal.hang_up()
    first.assert_serves(False)


def test_further_interrupts_do_not_break_the_rollback(apps):
    first, second = apps
    with paused_setup(first, "behind", on=second) as terminal:
        terminal.interrupt_until("Waiting until the setup on behind has ended")
    terminal.interrupt_until("exit 130")
    terminal.hang_up()
    first.assert_serves(False)
    assert not second.is_mounted() and not second.pid()
    second.assert_nothing_is_left()
