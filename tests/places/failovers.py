"""Fossil on the machines of lan.py: its way from the package into a cluster, and the events that it must survive."""

import os
import shlex
import signal
from contextlib import contextmanager
from pathlib import Path

import fossil_site
import lan
from booted import PATIENCE, members
from fossil_site import DIRECTORY, FORMS, HEALTH
from harness import until

ADDRESS, ADDRESS_6 = "10.0.0.100", "fd00::100"
NODE = "dqlitefs@var-lib-app"
UNITS = "dqlitefs*@var-lib-app.service"
INVITATION = "/etc/dqlitefs/setup/var-lib-app.invitation"


def wait(what, check):
    return until(what, check, PATIENCE, 0.2)


@contextmanager
def machines_with_journals(directory, system):
    """After a failure, prints the end of each machine's journal."""
    with lan.booted_machines(directory, system) as machines:
        try:
            yield machines
        except Exception:
            for machine in filter(lambda machine: machine.is_on(), machines):
                print(f"=== {machine}\n{machine.run('journalctl -n 60 -o short-precise -u dqlitefs* -u app').out}")
            raise


def processes_of_fossil(machine):
    """{process ID: user ID} of Fossil on that machine."""
    users = {}
    for _, pid in members(machine.group):
        try:
            status = dict(line.split(":\t", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
        except (FileNotFoundError, ProcessLookupError):
            continue
        if status["Name"] == "fossil":
            users[pid] = int(status["Uid"].split()[0])
    return users


def users_of_fossil(machine):
    return set(processes_of_fossil(machine).values())


def has_address(machine, address=ADDRESS):
    return f" {address}/" in machine.sh("ip address")


def reboot(machines):
    for machine in machines:
        os.kill(machine.init, signal.SIGRTMIN + 5)  # as `systemctl reboot`
    for machine in machines:
        machine.nspawn.wait(PATIENCE)
    lan.boot(machines)


class Site:
    """At first, Fossil is installed on all `machines`, and serves its data on the first, without dqlitefs."""

    def __init__(self, machines, form):
        self.machines, self.form, self.segment = machines, form, machines[0].segment
        for machine in machines:
            fossil_site.install(machine, form)
        fossil_site.start_with_data(machines[0], form)

    def set_up(self, *options):
        """Installs the package, and runs one `setup` on each machine."""
        for machine in self.machines:
            machine.install()
        self.run_setup(*options)

    def run_setup(self, *options):
        """Runs one `setup` on each machine, which has the program already."""
        first, *others = self.machines
        words = shlex.join(["--health", HEALTH, "--address", ADDRESS, *options])
        first.sh(f"dqlitefs setup {DIRECTORY} {FORMS[self.form].options} {words} 2>&1")
        assert fossil_site.FIRST_PAGES <= wait("the first machine serves the site", self.pages)
        self.invitation = first.sh(f"cat {INVITATION}") + "\n"
        for machine in others:
            machine.sh("dqlitefs setup --join - 2>&1", self.invitation)

    def pages(self):
        return self.segment.call(fossil_site.pages, ADDRESS)

    def serving(self):
        """The one machine that has the application and the address, once all are back and a failover is possible."""

        def check():
            for machine in self.machines:
                machine.sh(f"dqlitefs status {DIRECTORY} --check=cluster")
            running = [machine for machine in self.machines if users_of_fossil(machine)]
            addressed = [machine for machine in self.machines if has_address(machine)]
            assert len(running) == 1 and running == addressed, f"Fossil is on {running}, the address on {addressed}"
            assert users_of_fossil(running[0]) == {1000}
            return self.pages() and running[0]

        return wait("the site is whole", check)

    # ---- Events. Each is given the machine that serves.

    def drill(self, leader):
        assert "checked: that another machine reaches it at port 8080" in leader.sh(f"dqlitefs drill {DIRECTORY}")
        assert not users_of_fossil(leader)

    def kill_daemon(self, leader):
        leader.sh(f"kill -9 $(systemctl show -P MainPID {NODE})")

    def cut_power(self, leader):
        leader.cut_power()
        self.wait_another_serves(leader)
        leader.boot()

    def wait_another_serves(self, leader):
        others = [machine for machine in self.machines if machine is not leader]
        wait("another machine serves the site", lambda: any(map(users_of_fossil, others)) and self.pages())

    def pause(self, leader):
        leader.freeze(True)
        self.wait_another_serves(leader)
        leader.freeze(False)

    def pause_daemon(self, leader):
        leader.sh(f"systemctl kill --kill-whom=main -s STOP {NODE}")
        wait("the address is given up", lambda: not has_address(leader))
        self.wait_another_serves(leader)
        leader.sh(f"systemctl kill --kill-whom=main -s CONT {NODE}")

    def pull_cable(self, leader):
        leader.plug(False)
        self.wait_another_serves(leader)
        leader.plug(True)

    def reboot_all(self, _):
        reboot(self.machines)

    def cut_all_power(self, _):
        for machine in self.machines:
            machine.freeze(True)
        for machine in self.machines:
            machine.cut_power()
            machine.freeze(False)
        lan.boot(self.machines)

    def upgrade(self, leader):
        """As docs/upgrading.md has it, with the leader last."""

        def programs(machine):
            pids = machine.sh(f"systemctl show -P MainPID '{UNITS}'").split()
            return {machine.sh(f"readlink /proc/{pid}/exe") for pid in pids}

        for machine in self.machines:
            machine.install()
            assert programs(machine) == {"/usr/sbin/dqlitefs (deleted)"}
        for machine in sorted(self.machines, key=lambda machine: machine is leader):
            wait("the cluster can spare a node", lambda: machine.sh(f"dqlitefs status {DIRECTORY} --check=cluster"))
            machine.sh(f"dqlitefs drain {DIRECTORY}; systemctl restart '{UNITS}'; dqlitefs wait {DIRECTORY}")
            wait("the new program runs", lambda: programs(machine) == {"/usr/sbin/dqlitefs"})
