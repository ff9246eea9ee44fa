"""What the web applications have in common that run on several nodes at once.

An Instance is the application on one machine. It has its own mount and PID namespaces, in which the shared directory
and the machine's local directory have the same paths as on every other machine.
"""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import balancer
import packages
from harness import free_port, run, until

ENTER = 'while [ "$1" != -- ]; do mount --bind "$1" "$2" || exit; shift 2; done; shift; exec "$@"'


class Site:
    name = None  # for scripts/apps
    debian = []  # its packages; the first one's version is reported
    conda = []
    database = None  # in the shared directory, if the site has one
    journal = "wal"  # the journal mode of that database
    steps = None  # writes of each user before a kill, and again before the node returns
    think_s = 0.1  # between the actions of a user

    def __init__(self, workspace):
        self.workspace = workspace
        self.shared, self.local, self.programs = (workspace.base / name for name in ("shared", "local", "programs"))
        for folder in (self.shared, self.local, self.programs):
            folder.mkdir()

    @classmethod
    def fetch(cls):
        """Raises packages.Missing."""
        balancer.fetch()
        packages.get(cls.name, cls.debian, conda=cls.conda)

    def environment(self):
        return {"PATH": os.defpath, "HOME": str(self.local), "LC_ALL": "C.UTF-8"}

    def configure(self, instance):
        """Fills the local directory of a machine."""

    def install(self, instance):
        """Fills the shared directory, from one machine."""
        raise NotImplementedError

    def server(self, instance):
        """The command that serves on instance.port."""
        raise NotImplementedError

    def users(self, port):
        """Prepares the running site at that port for its users, and returns them."""
        raise NotImplementedError

    def recover(self, instance):
        """What the operator does on a remaining machine, after another has crashed."""

    def verify(self, instance):
        """Asserts that the shared files are sound."""


class User:
    """Each of `actions` writes something and returns (key, check). check() raises balancer.Failed unless the site
    shows that write. An action that changes an earlier write first removes its key from `checks`."""

    def __init__(self, name, port):
        self.name = name
        self.web = balancer.Browser(port)
        self.step = 0  # counts the actions that were begun
        self.actions = []
        self.checks = {}


class Instance:
    def __init__(self, site, name, folder):
        """`folder` is where this machine has the shared directory."""
        self.site = site
        self.name = name
        self.folder = folder
        self.local = site.workspace.base / f"{name}-local"
        self.local.mkdir()
        self.log = site.workspace.base / f"{name}-site.log"
        self.port = free_port()
        self.process = None
        site.configure(self)

    def inside(self, command):
        site = self.site
        binds = [self.folder, site.shared, self.local, site.local, packages.root(site.name), site.programs]
        alone = ["unshare", "--mount", "--propagation", "slave", "--pid", "--kill-child", "--mount-proc"]
        environment = ["env", "-i", "-C", site.local, *map("=".join, site.environment().items())]
        words = ["setpriv", "--pdeathsig=KILL", *alone, "sh", "-c", ENTER, "sh", *binds, "--", *environment, *command]
        return [str(word) for word in words]

    def run(self, *command):
        result = run(self.inside(command), 300)
        assert result.code == 0, f"{' '.join(map(str, command))} on {self.name}: {result}"
        return result.out

    def launch(self):
        with open(self.log, "ab") as log:
            command = self.inside(self.site.server(self))
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        self.site.workspace.children.append(self.process)

    def wait_listening(self):
        until(f"{self.name} listens", lambda: self.process.poll() is not None or balancer.listens(self.port), 300, 0.1)
        assert self.process.poll() is None, f"{self.site.name} on {self.name} has ended:\n{self.log_tail()}"

    def holders(self):
        """The pids of the server's processes that have the database open. Without a database, of all its processes."""
        found = set()
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for link in Path(f"/proc/{pid}/fd").iterdir() if os.getsid(pid) == self.process.pid else ():
                    with contextlib.suppress(FileNotFoundError):
                        if self.site.database in (None, link.readlink().name):
                            found.add(pid)
        return found

    def kill(self):
        """Returns at once. The server can answer nothing after that."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)

    def wait_ended(self):
        """The kernel accepts connections for a killed server until its last thread has ended."""
        self.process.wait(60)
        until(f"{self.name} listens no longer", lambda: not balancer.listens(self.port), 60)

    def log_tail(self, lines=30):
        text = self.log.read_text(errors="backslashreplace") if self.log.exists() else ""
        return "\n".join(text.splitlines()[-lines:])


def serve(workspace, name, instances):
    """Starts the instances, and returns a balancer in front of them."""
    for instance in instances:
        instance.launch()
    for instance in instances:
        instance.wait_listening()
    return balancer.Balancer(workspace, name, {instance.name: instance.port for instance in instances})
