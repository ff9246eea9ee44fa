"""Random faults and operations on three machines under a client. After each step exactly one instance serves, or a ban
that `status` names holds. No acknowledged write is ever missing.

A seed repeats the choices of a history, but not its timing. Drains, a broken application and one lost machine outlast
their step, so that later steps meet them. The steps never take the majority or the last able server for good.
"""

import os
import random
import signal
import time
from contextlib import suppress

import pytest
from failovers import ADDRESS, NODE, Site, machines_with_journals, processes_of_fossil, wait
from fossil_site import DIRECTORY, PROJECT, REPOSITORY
from systems import Borrowed, Stock
from visitors import Visitors

pytestmark = pytest.mark.soak

SEEDS, STEPS = 20, 10  # for each form
INTERVAL = 1  # seconds between two requests
RUN = "dqlitefs-run@var-lib-app"

# The application's program. No proof sees /srv/faults/fails, so only a start finds it.
PROGRAM = """#!/usr/bin/busybox sh
# version {}
[ ! -e /srv/faults/fails ] || exit 1
exec /usr/bin/fossil "$@"
"""
IMAGE = """docker create --name next localhost/app:1 /usr/bin/app server --port 8080 /data/site.fossil
docker cp /usr/bin/busybox next:/usr/bin/; docker cp -a /root/app next:/usr/bin/
docker commit next localhost/app:next; docker rm next; docker save localhost/app:next >/root/app.tar"""


class History:
    """A step returns what it has touched, or something false if it does not apply now."""

    def __init__(self, site, seed):
        self.site, self.machines, self.random = site, site.machines, random.Random(seed)
        self.lost, self.bring_back = None, None
        self.broken, self.drained, self.outdated = set(), set(), set()
        self.version = 0
        self._build(self.machines[0])
        for machine in self.machines:
            machine.sh("mkdir /srv/faults")
            if site.form == "compose":
                machine.sh(f"""sed -i 's|volumes: \\[|&"/srv/faults:/srv/faults:ro", |' {PROJECT}""")
            else:
                machine.sh("sed -i s/bin.fossil/bin\\\\/app/ /etc/systemd/system/app.service; systemctl daemon-reload")
            machine.sh(self._installer(machine))
        self.machines[0].sh(f"docker compose -f {PROJECT} up -d" if site.form == "compose" else "systemctl restart app")

    def _build(self, machine):
        self.version += 1
        machine.sh("cat >/root/app; chmod 755 /root/app", PROGRAM.format(self.version))
        if self.site.form == "compose":
            machine.sh(IMAGE)
        self.release = machine.root / "root" / ("app.tar" if self.site.form == "compose" else "app")

    def _installer(self, machine):
        """The script that installs the newest version there."""
        file = machine.copy(self.release, "/var/tmp")
        if self.site.form != "compose":
            return f"install {file} /usr/bin/app"
        tag = "docker tag localhost/app:next localhost/app:1"
        return f"docker load -i {file} && {tag} && docker compose -f {PROJECT} up --no-start"

    def _present(self):
        return [machine for machine in self.machines if machine is not self.lost]

    def _able(self):
        return [machine for machine in self._present() if machine not in self.broken | self.outdated]

    def _running(self):
        return [machine for machine in self.machines if processes_of_fossil(machine)]

    def _victim(self):
        """A machine that the cluster can spare, or None. Half of the time it is the one that serves."""
        machine = self.random.choice([self.serving, *self._present()])
        return machine if self._able() != [machine] else None

    def _lose(self, take, bring_back):
        if self.lost or not (machine := self._victim()):
            return False
        take(machine)
        self.lost, self.bring_back = machine, bring_back
        return machine

    def _signal_application(self, machine, number):
        for pid in processes_of_fossil(machine):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def _operate(self, words, machine=None):
        """Runs a planned move, which may be refused or fail."""
        machine = machine or self.random.choice(self._present())
        result = machine.run(f"dqlitefs {words}")
        assert result.code in (0, 1), result
        return machine, result.code

    def check(self, visitors):
        def is_one():
            seen.append(self._running())
            if len(seen[-1]) != 1 or seen[-1][0] not in self._able():
                return False
            return any(began > since for _, _, began, _ in visitors.acknowledged[-5:])

        seen, since = [], time.monotonic()
        wait("exactly one instance runs, and stores a page", is_one)
        assert not self.outdated & {machine for running in seen for machine in running}, "a replaced version has run"
        self.serving = seen[-1][0]
        assert visitors.lost() == set()

    def cut_power(self):
        return self._lose(lambda machine: machine.cut_power(), lambda machine: machine.boot())

    def pull_cable(self):
        return self._lose(lambda machine: machine.plug(False), lambda machine: machine.plug(True))

    def return_machine(self):
        machine, self.lost = self.lost, None
        if machine:
            self.bring_back(machine)
            wait("it is a member again", lambda: machine.run(f"dqlitefs wait {DIRECTORY}").code == 0)
        return machine

    def kill_daemon(self):
        return self._kill(NODE)

    def kill_supervisor(self):
        return self._kill(RUN)

    def _kill(self, unit):
        machine = self.random.choice([self.serving, *self._present()])
        pid = wait(f"{unit} runs", lambda: int(machine.sh(f"systemctl show -P MainPID {unit}")))
        machine.sh(f"kill -9 {pid}")
        wait(f"{unit} runs again", lambda: int(machine.sh(f"systemctl show -P MainPID {unit}")) not in (0, pid))
        wait("it is a member again", lambda: machine.run(f"dqlitefs wait {DIRECTORY}").code == 0)
        return machine

    def delay_reports(self):
        machine = self.random.choice(self._present())
        machine.freeze(True)
        time.sleep(self.random.choice([2, 8]))
        machine.freeze(False)
        return machine

    def break_application(self):
        if machine := self._victim():
            self.broken.add(machine)
            machine.sh("touch /srv/faults/fails")
            self._signal_application(machine, signal.SIGKILL)
        return machine

    def repair_application(self):
        repaired = self.broken - {self.lost}
        for machine in repaired:
            machine.sh("rm /srv/faults/fails")
        self.broken -= repaired
        return repaired

    def hang_application(self):
        self._signal_application(self.serving, signal.SIGSTOP)
        return self.serving

    def drain(self):
        machine = self.random.choice(self._present())
        self.drained ^= {machine}
        return self._operate(f"drain {DIRECTORY} {'--force' if machine in self.drained else '--undo'}", machine)

    def tour(self):
        return self._operate(f"drill {DIRECTORY} --all")

    def upgrade(self):
        """Installs a new version on the machine that serves, or the newest one on a machine that lacks it."""
        waiting = [machine for machine in self._present() if machine in self.outdated - self.broken]
        if self.outdated and not waiting:
            return False
        machine = self.random.choice(waiting or [self.serving])
        if not waiting:
            self._build(machine)
        self.drained.discard(machine)
        machine.sh(f"dqlitefs drain {DIRECTORY} --undo")
        machine.sh(f"dqlitefs app exec {DIRECTORY} -- sh -c '{self._installer(machine)}'")
        self.outdated = (self.outdated or set(self.machines)) - {machine}
        return machine

    def maintenance(self):
        machine = self.random.choice(self._present())
        machine.sh(f"dqlitefs app stop {DIRECTORY}")
        assert not self._running()
        assert f"dqlitefs app start {DIRECTORY}" in machine.run(f"dqlitefs status {DIRECTORY}").out
        return self._operate(f"app start {DIRECTORY}", machine)

    def step(self):
        steps = [self.cut_power, self.pull_cable, self.return_machine, self.return_machine, self.delay_reports]
        steps += [self.kill_daemon, self.kill_supervisor, self.drain, self.drain, self.tour, self.maintenance]
        steps += [self.break_application, self.repair_application, self.hang_application, self.upgrade]
        while not (outcome := (step := self.random.choice(steps))()):
            pass
        return f"{step.__name__} {outcome}"


@pytest.mark.parametrize("seed", range(1, SEEDS + 1))
@pytest.mark.parametrize("form", ["service", "compose"])
def test_one_instance_serves_after_each_step(directory, form, seed):
    with machines_with_journals(directory, Stock("trixie") if form == "compose" else Borrowed()) as machines:
        site = Site(machines, form)
        history = History(site, f"{form} {seed}")
        site.set_up()
        site.serving()
        with Visitors(site.segment, [ADDRESS], INTERVAL) as visitors:
            history.check(visitors)
            for _ in range(STEPS):
                began = time.monotonic()
                print(time.strftime("%T"), history.step(), end=": ", flush=True)
                history.check(visitors)
                print(f"{history.serving} serves after {time.monotonic() - began:.0f} s", flush=True)
        history.serving.sh(f"setpriv --reuid app fossil test-integrity -R {REPOSITORY}")
