"""A real systemd as process 1 of a systemd-nspawn container, with dqlitefs installed.

The root is an empty directory. Its /usr is the machine's, read-only, overlaid with what `meson install` would add. The
container has its own network, and its own control group below the one of this process.
"""

import errno
import os
import shlex
import shutil
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from debian import TOP
from harness import PROGRAM, Hang, run, until

PATIENCE = 120

# The first line of an application's script. By the seed, it begins its work up to 1.5 s after its unit is active.
LATE_SECONDS = int(os.environ.get("DQLITEFS_LATE_START", 0)) % 4 / 2
LATE_START = f"sleep {LATE_SECONDS}\n" if LATE_SECONDS else ""

# The new mount namespace gives nspawn a /run of its own, and the cgroup2 tree alone, also on a hybrid system.
LAUNCH = """set -e
echo $$ >"$GROUP/cgroup.procs"
exec unshare --mount sh -ec '
    mount -t tmpfs run /run
    mount --bind "$(stat -c %m "$GROUP")" /sys/fs/cgroup
    exec "$@"' - "$@"
"""

ABORT = """mount -t fusectl fusectl /sys/fs/fuse/connections
echo 1 >"/sys/fs/fuse/connections/$0/abort"
"""


def own_control_group():
    mount = run(["findmnt", "--first-only", "-n", "-t", "cgroup2", "-o", "TARGET"]).out.strip()
    assert mount, "systemd-nspawn needs a cgroup2 file system"
    (path,) = [line[3:] for line in Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::")]
    return Path(mount + path)


def members(group, listing="cgroup.procs"):
    """Yields (control group, ID in `listing`) for `group` and all below it. Groups may vanish meanwhile."""
    for directory, _, _ in os.walk(group):
        try:
            yield from ((Path(directory), int(pid)) for pid in Path(directory, listing).read_text().split())
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ENODEV):
                raise


def awaited_connections(group):
    """The FUSE connections of the mounts of each daemon in `group` that has a thread in a FUSE request."""
    for _, thread in members(group, "cgroup.threads"):
        proc = Path(f"/proc/{thread}")
        with suppress(OSError):  # it has ended
            if (proc / "wchan").read_text() == "request_wait_answer" and (proc / "exe").readlink().name == "dqlitefs":
                mounts = [line for line in (proc / "mountinfo").read_text().splitlines() if " - fuse.dqlitefs " in line]
                yield from (line.split()[2].removeprefix("0:") for line in mounts)


def kill_group(group):
    """Kills all processes of a container, as a power cut does. Returns whether they have ended.

    A daemon that dies together with its guard can hang in a request to its own mount (docs/troubleshooting.md).
    """
    (group / "cgroup.kill").write_text("1")
    for number in set(awaited_connections(group)):
        print(f"a killed daemon hangs in its own mount: aborting FUSE connection {number}")
        run(["unshare", "--mount", "sh", "-c", ABORT, number])
    return "populated 0" in (group / "cgroup.events").read_text()


def install(usr, program=PROGRAM, packaging=TOP / "packaging"):
    (usr / "sbin").mkdir(parents=True)
    shutil.copy(program, usr / "sbin" / "dqlitefs")
    for helper in ("mount.dqlitefs", "mount.fuse.dqlitefs"):
        (usr / "sbin" / helper).symlink_to("dqlitefs")
    (usr / "lib/systemd/system").mkdir(parents=True)
    for unit in [*packaging.glob("*.service"), *packaging.glob("*.timer")]:
        (usr / "lib/systemd/system" / unit.name).write_text(unit.read_text().replace("@sbindir@", "/usr/sbin"))
    (usr / "lib/systemd/system-generators").mkdir()
    shutil.copy(packaging / "dqlitefs-generator", usr / "lib/systemd/system-generators")


def make_root(root):
    for name in ("usr", "etc/dqlitefs", "etc/systemd/system", "srv", "var/lib", "var/tmp"):
        (root / name).mkdir(parents=True)
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    shutil.copy("/etc/os-release", root / "etc")
    (root / "etc/machine-id").write_text(os.urandom(16).hex() + "\n")  # without it, the first boot enables all units
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    for unit in ("console-getty.service", "systemd-logind.service", "timers.target"):
        (root / "etc/systemd/system" / unit).symlink_to("/dev/null")


class Systemd:
    def __init__(self, directory):
        assert shutil.which("systemd-nspawn"), "systemd-nspawn is missing: run scripts/setup --for-tests"
        self.directory = directory
        self.root = directory / "root"
        self.group = own_control_group() / directory.name
        self.nspawn = None
        self.prepare()

    def prepare(self):
        make_root(self.root)
        install(self.directory / "usr")

    def launcher(self):
        """The start of the command that boots the container, with the options for its /usr and its network."""
        usr = f"--overlay-ro=/usr:{self.directory}/usr:/usr"
        return ["systemd-nspawn", "--machine=dqlitefs-test", "--private-network", usr]

    def __enter__(self):
        self.group.mkdir()
        return self

    def __exit__(self, *_):
        if self.nspawn:
            self.nspawn.kill()
            self.nspawn.wait()
        until("the container's processes have ended", self.kill_all, PATIENCE)
        self.remove_groups(self.group)
        run(["chattr", "-R", "-f", "-i", self.root], PATIENCE)  # the nodes have protected their mount points

    def kill_all(self):
        return kill_group(self.group)

    def remove_groups(self, top):
        for path, _, _ in os.walk(top, topdown=False):
            os.rmdir(path)

    def boot(self):
        self.power_on()
        self.wait_booted()

    def power_on(self):
        command = [*self.launcher(), "--quiet", "--boot", "--register=no", "--keep-unit", f"--directory={self.root}"]
        command += ["--link-journal=no", "--timezone=off", "--resolv-conf=off"]
        command += ["--console=read-only", "--bind=/dev/fuse", "--system-call-filter=open_by_handle_at"]
        group = self.group / "container"
        if group.exists():
            self.remove_groups(group)
        group.mkdir()
        with open(self.directory / "console", "ab") as console:
            self.nspawn = subprocess.Popen(
                ["setpriv", "--pdeathsig=TERM", "sh", "-c", LAUNCH, "-", *command, "systemd.unit=multi-user.target"],
                env={**os.environ, "GROUP": str(group), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"},
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
            )

    def wait_booted(self):
        self.init = until("systemd runs", self.find_init, PATIENCE)
        until("the boot has ended", lambda: self.run("systemctl is-active multi-user.target").code == 0, PATIENCE, 0.2)

    def find_init(self):
        if self.nspawn.poll() is not None:
            raise Hang(f"systemd-nspawn has ended: {(self.directory / 'console').read_text()}")
        return next((pid for group, pid in members(self.group) if group.name == "init.scope"), None)

    def power_off(self):
        os.kill(self.init, signal.SIGRTMIN + 4)
        assert self.nspawn.wait(PATIENCE) == 0

    def inside(self):
        """The words that run a command in the container."""
        return ["nsenter", "--all", "-t", str(self.init), "env", "-i", "PATH=/usr/sbin:/usr/bin"]

    def run(self, script, stdin=""):
        """Runs a shell script in the container, and returns a harness.Result."""
        return run([*self.inside(), "sh", "-c", script], PATIENCE, stdin)

    def sh(self, script, stdin=""):
        """The output of a script that must succeed."""
        result = self.run(f"set -e\n{script}", stdin)
        assert result.code == 0, f"{script}: {result}\n{self.run('journalctl -n 30').out}"
        return result.out.strip()

    def unmount(self, path):
        """Unmounts a path that a node or its supervisor keeps looking at. Each look makes it busy for a moment."""
        until(f"{path} is unmounted", lambda: self.run(f"umount {shlex.quote(path)}").code == 0, PATIENCE, 0.1)

    def write(self, path, text):
        (self.root / path[1:]).write_text(text)
