"""The life of an application as it is packaged: existing data, one setup, a drill, a power cut, an upgrade, a restore
and the undo. Nothing may get lost, and no file of the application is edited.

A test describes its application in a subclass of Application, and calls live() with machines of lan.py.
"""

import json
import shlex
import shutil

import debian
from debian import output
from failovers import wait
from harness import run
from lan import booted_machines
from sshd import allow_ssh

INSTALL_S = 900
APT = "env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends --allow-downgrades"


def slowly(machine, script):
    """As machine.sh(), for a script that installs packages."""
    result = run([*machine.inside(), "sh", "-ec", script], INSTALL_S)
    assert result.code == 0, f"{machine}: {script}: {result}\n{machine.run('journalctl -n 40').out}"
    return result.out


class Packages:
    """Debian's packages `names` for a systems.Stock, which apt installs with their maintainer scripts.

    The command `upgrade` installs them again with a higher version number.
    """

    upgrade = f"{APT} /root/packages/newer/*.deb"

    def __init__(self, system, *names):
        self.system, self.names = system, names
        self.top = debian.cached("-".join(("packages", system.suite, *names)), self.fetch)

    def fetch(self, top, scratch):
        apt = debian.Apt(scratch, output("dpkg", "--print-architecture").strip(), self.system.suite)
        shutil.copy(self.system.top / "var/lib/dpkg/status", scratch / "status")
        (top / "newer").mkdir()
        for file in apt.download(self.names, with_dependencies=True):
            name = file.name.split("_")[0]
            shutil.copy(file, top / f"{name}.deb")
            if name in self.names:
                output("dpkg-deb", "--raw-extract", file, scratch / name)
                output("sed", "-i", "/^Version:/s/$/+1/", scratch / name / "DEBIAN/control")
                output("dpkg-deb", "-Znone", "--build", scratch / name, top / f"newer/{name}.deb")

    def install(self, machine):
        shutil.copytree(self.top, machine.root / "root/packages")
        slowly(machine, f"{APT} /root/packages/*.deb")


class Preinstalled:
    """A system for lan.py that has the Packages already, as machines do that are clones of one image."""

    def __init__(self, packages):
        self.packages = packages
        self.top = debian.cached(f"machine-with-{packages.top.name}", self.install)
        self.layers = [*packages.system.layers, self.top / "usr"]

    def install(self, top, scratch):
        with booted_machines(scratch, self.packages.system, 1) as (machine,):
            self.packages.install(machine)
            machine.sh("rm /etc/systemd/system/default.target /etc/systemd/system/*.wants/host0.service")
            machine.power_off()
        shutil.rmtree(machine.root / "var/log/journal")
        output("mv", machine.root, machine.directory / "usr", top)

    def copy_to(self, root):
        root.parent.mkdir(parents=True)
        output("cp", "-a", self.top / "root", root)


class Application:
    """It is installed on all machines, and runs on the first. Its data is a set of lowercase words."""

    directory = None  # any one of its directories, for the commands after setup
    options = None  # all arguments of setup that describe it
    upgrade = None  # a command that installs its next version on one machine
    files = None  # its configuration and units, as arguments of find(1)

    def add(self, machine, word):
        """Stores the word durably through the running application, in each place where that keeps state."""
        raise NotImplementedError

    def words(self, machine):
        """The words that the running application has in all those places. AssertionError: it does not answer."""
        raise NotImplementedError

    def runs(self, machine):
        """Does any part of it run there?"""
        raise NotImplementedError


class Life:
    def __init__(self, machines, application):
        self.machines, self.app, self.words = machines, application, set()
        self.directory = shlex.quote(application.directory)

    def checksums(self):
        script = f"find {self.app.files} -type f -exec sha256sum {{}} + >/tmp/sums; sort /tmp/sums"
        return [machine.sh(script) for machine in self.machines]

    def serving(self):
        """Waits until the application runs on one machine, and all others that are on stand by."""
        alive = [machine for machine in self.machines if machine.is_on()]

        def settled():
            reports = json.loads(alive[0].sh(f"dqlitefs status {self.directory} --json"))["application"]
            assert sorted(r["state"] for r in reports) == ["running"] + ["standby"] * (len(alive) - 1), reports
            running = [machine for machine in alive if self.app.runs(machine)]
            assert len(running) == 1, running
            return running[0]

        return wait("one machine runs the application", settled)

    def check_and_add(self, machine, word):
        (found,) = wait(f"the application answers on {machine}", lambda: [self.app.words(machine)])
        assert set(found) == self.words, f"before '{word}', {machine} has {found} instead of {self.words}"
        self.app.add(machine, word)
        self.words.add(word)
        print(f"{word}: {machine}", flush=True)

    def await_health(self):
        wait("all is well", lambda: self.machines[0].sh(f"dqlitefs status {self.directory} --check=strict"))

    def set_up(self):
        first, *others = self.machines
        self.check_and_add(first, "existing")
        for machine in self.machines:
            machine.install()
        allow_ssh(self.machines)
        print(slowly(first, f"dqlitefs setup {self.app.options} --machine {','.join(map(str, others))}"))
        self.check_and_add(self.serving(), "setup")
        self.await_health()

    def drill(self):
        before = self.serving()
        print(before.sh(f"dqlitefs drill {self.directory}"))
        assert self.serving() is not before
        self.check_and_add(self.serving(), "drill")

    def cut_power(self):
        lost = self.serving()
        lost.cut_power()
        self.check_and_add(self.serving(), "cut")
        lost.boot()
        self.await_health()

    def upgrade(self):
        for machine in self.machines:
            slowly(machine, f"dqlitefs app exec {self.directory} -- sh -ec {shlex.quote(self.app.upgrade)}")
            assert self.serving() is machine
            self.check_and_add(machine, f"upgrade{machine.number}")
        self.await_health()

    def restore(self):
        first = self.machines[0]
        first.sh(f"dqlitefs backup {self.directory} /root/backup.tar")
        self.app.add(self.serving(), "mistake")
        first.sh(f"dqlitefs restore /root/backup.tar {self.directory} --force")
        self.check_and_add(self.serving(), "restore")

    def undo(self):
        for machine in reversed(self.machines):
            machine.sh(f"dqlitefs setup {self.directory} --undo")
            assert not machine.run("findmnt -n -t fuse.dqlitefs").out
        self.check_and_add(self.machines[0], "undo")
        assert not [machine for machine in self.machines[1:] if self.app.runs(machine)]


def live(machines, application, events=(Life.drill, Life.cut_power, Life.upgrade, Life.restore)):
    """The `events` happen between the setup and its undo."""
    life = Life(machines, application)
    before = life.checksums()
    assert all(before)
    for step in (Life.set_up, *events, Life.undo):
        step(life)
        assert life.checksums() == before, f"{step.__name__} has edited a file"
