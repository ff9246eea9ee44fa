"""A mount namespace that stands for a machine, with its own default data directory and its own /etc/hosts."""

import json
import subprocess

from harness import PROGRAM, PYTHON, WORKERS, run

# Copies of the mounts of other tests would keep their daemons alive.
SETUP = """
"$2" -IS "$3" --in-private-namespace &&
mount -n --bind "$0/lib" /var/lib && mount -n --bind "$0/hosts" /etc/hosts && hostname "$1" && echo ready && exec cat
"""


class Machine:
    """`prefix` enters a network namespace. The workspace ends the daemons, whose command lines name its directory."""

    def __init__(self, workspace, name, hosts="", prefix=()):
        self.dir = workspace.base / name
        self.mnt, self.data, self.lib = (self.dir / part for part in ("mnt", "data", "lib"))
        self.mnt.mkdir(parents=True)
        self.lib.mkdir()
        (self.dir / "hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
        words = [self.dir, name, PYTHON, WORKERS / "detach_fuse.py"]
        holder = subprocess.Popen(
            [*prefix, "unshare", "--mount", "--uts", "sh", "-c", SETUP, *words],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        workspace.children.append(holder)
        assert holder.stdout.readline() == b"ready\n"
        self.enter = ["nsenter", f"--target={holder.pid}", "--mount", "--uts", "--net"]

    def run(self, *command, cwd="/", **options):
        return run([*self.enter, "env", f"--chdir={cwd}", *command], 90, **options)

    def dqlitefs(self, command, *words, code=0, **options):
        """Runs a command on the mount point, and checks its exit code."""
        result = self.run(PROGRAM, command, self.mnt, *words, **options)
        assert result.code == code, result
        return result

    def instance(self):
        """The mount point, as in the names of its units."""
        return self.run("systemd-escape", "--path", self.mnt).out.strip()

    def add_to_etc(self, name, text):
        """Shows this machine one more file, in a read-only layer over /etc. Call it once."""
        path = self.dir / "etc" / name
        path.parent.mkdir(parents=True)
        path.write_text(text)
        result = self.run("mount", "-n", "-t", "overlay", "etc", f"-olowerdir={self.dir}/etc:/etc", "/etc")
        assert result.code == 0, result

    def mount(self, *words, **options):
        """Returns what `mount` has told."""
        return self.dqlitefs("mount", *words, **options).err

    def umount(self):
        self.dqlitefs("umount", "--force")

    def status(self):
        return json.loads(self.dqlitefs("status", "--json").out)
