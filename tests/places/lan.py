"""Machines with a real systemd on one Ethernet segment, and a client beside them.

Machine N is called mN, and has the addresses 10.0.0.N and fd00::N on its interface host0. The client has 10.0.0.9 and
fd00::9. Nothing leads out of the segment. A machine keeps its files across boots, also those in /usr.

A loss of power silences the link and kills every process. The kernel is shared, so writes that were not synced survive.
"""

import ctypes
import json
import os
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from booted import PATIENCE, Systemd
from debian import TOP, locked, output
from harness import run, until

CLONE_NEWNET = 0x40000000
SYSTEM_CALLS = "bpf @keyring perf_event_open"  # beyond those of a container: for the engines, and for lock tracing

SWITCH = """ip link set lo up
ip link add switch address 02:00:00:00:00:09 type bridge mcast_snooping 0
ip address add 10.0.0.9/24 dev switch
ip address add fd00::9/64 dev switch nodad
ip link set switch up
echo; exec cat
"""

NETWORK = """[Unit]
Before=network.target network-online.target
Wants=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address add 10.0.0.{0}/24 dev host0
ExecStart=ip address add fd00::{0}/64 dev host0 nodad
ExecStart=ip link set host0 up
ExecStart=ip route add default via 10.0.0.9
"""

# Commands run in a control group of the machine, as those of a login do. Engines need that, and a power cut ends them.
JOIN = 'mkdir -p "$0" && echo $$ >"$0/cgroup.procs" && exec "$@"'

ROOT_OF_IMAGE = """cd "$(mktemp -d -p /var/tmp)"; chmod 755 .; mkdir -m 1777 tmp
for file in "$@" $(for program; do ldd "$program"; done | grep -o '/[^ ]*'); do install -D "$file" ".$file"; done"""


def packed(script, pattern):
    """What scripts/`script` makes of build/ as it is. A file that is newer than the program and its units will do."""
    sources = [TOP / "build/dqlitefs", TOP / "scripts" / script, *(TOP / "packaging").rglob("*")]
    changed = max(path.stat().st_mtime for path in sources)
    with locked(script):
        for path in (TOP / "build").glob(pattern):
            if path.stat().st_mtime > changed:
                return path
        printed = output("env", "DPKG_DEB_COMPRESSOR_TYPE=none", TOP / "scripts" / script, "--no-build", timeout=600)
    return Path(printed.splitlines()[-1].removeprefix(f"{script}: "))


def package():
    return packed("package", "dqlitefs_*.deb")


def image():
    return packed("image", "dqlitefs_*.oci.tar")


class Segment:
    """A network namespace with a bridge. It is also the client."""

    def __enter__(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-ec", SWITCH], **pipes)
        assert self.holder.stdout.readline(), "cannot make a network namespace with a bridge"
        return self

    def __exit__(self, *_):
        self.holder.communicate()

    def inside(self):
        """The words that run a command on the client."""
        return ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net"]

    def run(self, script):
        return run([*self.inside(), "sh", "-c", script], PATIENCE)

    def threads(self, count):
        """An executor whose threads are on the client."""

        def enter():
            with open(f"/proc/{self.holder.pid}/ns/net") as network:
                assert ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0

        return ThreadPoolExecutor(count, initializer=enter)

    def call(self, function, *arguments):
        """Calls a function on the client."""
        with self.threads(1) as thread:
            return thread.submit(function, *arguments).result()


class Machine(Systemd):
    def __init__(self, directory, number, segment, system):
        self.number, self.segment, self.system = number, segment, system
        self.name, self.address = f"m{number}", f"10.0.0.{number}"
        super().__init__(directory / f"{directory.name}-{self.name}")

    def __repr__(self):
        return self.name

    def prepare(self):
        self.system.copy_to(self.root)
        (self.directory / "usr").mkdir()
        self.write("/etc/machine-id", os.urandom(16).hex() + "\n")
        self.write("/etc/hostname", f"{self.name}\n")
        self.write("/etc/hosts", "127.0.0.1 localhost\n" + "".join(f"10.0.0.{n} m{n}\n" for n in range(1, 9)))
        self.write("/etc/systemd/system/host0.service", NETWORK.format(self.number))
        (self.root / "etc/systemd/system/default.target").symlink_to("/usr/lib/systemd/system/multi-user.target")
        wants = self.root / "etc/systemd/system/multi-user.target.wants"
        wants.mkdir(exist_ok=True)
        (wants / "host0.service").symlink_to("../host0.service")
        (self.root / "var/log/journal").mkdir(parents=True, exist_ok=True)

    def launcher(self):
        layers = ":".join(map(str, [*self.system.layers, self.directory / "usr"]))
        options = [f"--machine={self.name}", "--network-bridge=switch", f"--overlay={layers}:/usr"]
        return [*self.segment.inside(), "systemd-nspawn", *options, f"--system-call-filter={SYSTEM_CALLS}"]

    def inside(self):
        login = self.group / "container/payload/login"
        return ["sh", "-c", JOIN, str(login), *super().inside(), "HOME=/root", "LANG=C.UTF-8"]

    def is_on(self):
        return self.nspawn is not None and self.nspawn.poll() is None

    def plug(self, is_plugged):
        """Connects the cable or pulls it. The machine does not notice."""
        port = ["ip", "link", "set", f"vb-{self.name}"]
        output(*self.segment.inside(), *port, *(["master", "switch"] if is_plugged else ["nomaster"]))

    def freeze(self, is_frozen):
        (self.group / "cgroup.freeze").write_text(str(int(is_frozen)))

    def cut_power(self):
        self.plug(False)
        until("the machine's processes have ended", self.kill_all, PATIENCE)
        self.nspawn.wait()

    def power_on(self):
        self.segment.run(f"ip link delete vb-{self.name}")  # the kernel ends the former namespace at its leisure
        super().power_on()

    def copy(self, file, directory="/root"):
        """Copies a file into the machine, and returns its path there."""
        output("cp", file, self.root / directory[1:])
        return f"{directory}/{Path(file).name}"

    def install(self, file=None):
        """Installs or upgrades the package."""
        self.sh(f"dpkg --force-unsafe-io --install {self.copy(file or package())}")

    def import_image(self, engine, name, programs, command):
        """Makes an image of some of the machine's programs. `command` is a list of words."""
        if engine == "docker":
            self.sh("systemctl enable --now docker")
        changes = shlex.join(["--change=ENV HOME=/tmp", f"--change=CMD {json.dumps(command)}"])
        self.sh(f"set -- {shlex.join(programs)}\n{ROOT_OF_IMAGE}\ntar -c . | {engine} import {changes} - {name}")


def boot(machines):
    for machine in machines:
        machine.power_on()
    for machine in machines:
        machine.wait_booted()


@contextmanager
def booted_machines(directory, system, count=3):
    """Yields a list of running machines without dqlitefs. The name of `directory` must be unique."""
    with ExitStack() as stack:
        segment = stack.enter_context(Segment())
        machines = [stack.enter_context(Machine(directory, n + 1, segment, system)) for n in range(count)]
        boot(machines)
        yield machines
