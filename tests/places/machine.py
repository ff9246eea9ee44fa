"""A virtual machine under qemu, with no way to the host's network, as a place for scenario.py.

The initramfs loads the modules and switches to an ext4 disk that holds the image. There a shell reads commands from a
virtio serial port, whose other end is a socket of this process. Three more ports carry the daemons' logs to files of
the host, where they can be read after the guest has hung.
"""

import os
import platform
import re
import shlex
import shutil
import socket
import subprocess
from pathlib import Path

import image
import scenario
from debian import output
from harness import Hang, Result

INITRAMFS_INIT = """#!/busybox sh
set -e
/busybox mount -t devtmpfs dev /dev
for module in /modules/*; do /busybox insmod $module || true; done  # some need processor features
until [ -e /dev/vda ]; do /busybox sleep 0.1; done
/busybox mount -t ext4 -o noinit_itable /dev/vda /root
/busybox mount --move /dev /root/dev
exec /busybox switch_root /root /init
"""

INIT = """#!/bin/sh
set -e
export PATH=/bin HOME=/
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
ip link set lo up
until [ -e /dev/vport*p4 ]; do sleep 0.1; done
for node in 1 2 3; do
    mkdir -p /srv/n$node/mnt
    mkfifo /run/n$node.log
    cat <>/run/n$node.log >$(echo /dev/vport*p$((node + 1))) &
done
exec 3<>$(echo /dev/vport*p1)
sh <&3 >&3 3>&-
"""

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
# For arm64, a processor that has pages of 16 KiB and no pointer authentication, which is slow to emulate.
# For x86, one thread for both processors: with two, one may still run the breakpoint that Linux puts into its own code
# while it switches a tracepoint on, as the daemon makes it do. The kernel then panics with "Oops: int3".
# And no cmpxchg16b: qemu 7.2 can leave garbage in the flags after it, and the allocator of Linux 6.12 then panics.
EMULATED = {
    "x86_64": ["-accel", "tcg,thread=single", "-cpu", "Nehalem,-cx16"],
    "aarch64": ["-accel", "tcg", "-cpu", "neoverse-n1"],
}
BOARDS = {"x86_64": ("pc", "ttyS0"), "aarch64": ("virt,gic-version=max", "ttyAMA0")}


def processor(machine):
    """Some virtual machines have a /dev/kvm and no processor support for it."""
    can_nest = machine == "aarch64" or re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text())
    if machine == platform.machine() and can_nest and os.access("/dev/kvm", os.W_OK):
        return ["-accel", "kvm", "-cpu", "host"]
    return EMULATED[machine]


def write_program(path, text):
    path.write_text(text)
    path.chmod(0o755)


class Machine:
    """Boots `kernel` with `program` as dqlitefs, and with the other programs of the root file system `system`.

    `cable` is one end of a socket pair. It becomes the interface eth0, if the kernel has the module virtio_net.
    """

    init = INIT
    kernel_words = ""
    qemu_words = ()

    def __init__(self, directory, kernel, program, system=Path("/"), cable=None):
        machine = MACHINES[kernel.architecture]
        board, console = BOARDS[machine]
        self.directory = directory
        self.make_disks(kernel, program, machine, system)
        self.port, theirs = socket.socketpair()
        qemu = f"qemu-system-{machine}"
        assert shutil.which(qemu), f"{qemu} is missing: run scripts/setup --for-soak"
        command = [qemu, "-machine", board, *processor(machine), "-smp", "2", "-m", "1024"]
        command += ["-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-serial", "stdio"]
        command += ["-kernel", kernel.directory() / "vmlinuz", "-initrd", "initramfs.cpio"]
        # norandmaps: the emulator translates a program's code again for each address that it is mapped at.
        command += ["-append", f"console={console} loglevel=5 panic=-1 mitigations=off cryptomgr.notests "
                    f"tsc=reliable no_timer_check nosoftlockup norandmaps {self.kernel_words}"]
        command += ["-drive", "file=disk,format=raw,if=virtio,cache=unsafe", "-device", "virtio-serial-pci"]
        command += ["-chardev", f"socket,id=shell,fd={theirs.fileno()}", "-device", "virtserialport,chardev=shell"]
        command += self.qemu_words
        for node in scenario.NODES:
            command += ["-chardev", f"file,id=n{node},path=n{node}.log", "-device", f"virtserialport,chardev=n{node}"]
        if cable:
            mac = f"02:00:00:00:00:{cable.fileno() % 256:02x}"  # differs between the two ends
            command += ["-netdev", f"socket,id=cable,fd={cable.fileno()}"]
            command += ["-device", f"virtio-net-pci,netdev=cable,romfile=,mac={mac}"]
        with theirs, open(directory / "console", "wb") as log:
            self.qemu = subprocess.Popen(
                ["setpriv", "--pdeathsig=KILL", *command],
                cwd=directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[end.fileno() for end in (theirs, cable) if end],
            )
        self.port.settimeout(scenario.PATIENCE + 30)
        self.answers = self.port.makefile("r", errors="backslashreplace")

    def fill_root(self, root, program, machine, system):
        image.make(root, program, machine, system)

    def make_disks(self, kernel, program, machine, system):
        root, initramfs = self.directory / "root", self.directory / "initramfs"
        self.fill_root(root, program, machine, system)
        write_program(root / "init", self.init)
        shutil.copytree(kernel.directory() / "modules", initramfs / "modules")
        for name in ("dev", "root"):
            (initramfs / name).mkdir()
        shutil.copy(root / "bin" / "busybox", initramfs)
        image.copy_libraries(initramfs, system, machine, initramfs / "busybox")
        write_program(initramfs / "init", INITRAMFS_INIT)
        names = "\n".join(str(path.relative_to(initramfs)) for path in sorted(initramfs.rglob("*")))
        output("cpio", "-o", "-H", "newc", "-O", self.directory / "initramfs.cpio", input=names, cwd=initramfs)
        lazy = "lazy_itable_init=1,lazy_journal_init=1"
        output("mkfs.ext4", "-q", "-b", "4096", "-E", lazy, "-d", root, self.directory / "disk", "2G")
        shutil.rmtree(root)

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        self.qemu.kill()
        self.qemu.wait()
        self.answers.close()
        self.port.close()
        if error:
            print("--- console", (self.directory / "console").read_text(errors="replace")[-8000:], sep="\n")

    def sh(self, script):
        """Runs a script in the guest. One that outlasts scenario.PATIENCE ends the machine, and raises Hang."""
        command = f"sh -c {shlex.quote(script)} </dev/null >/run/out 2>/run/err"
        report = "c=$?; cat /run/out; printf '\\n\\1\\n'; cat /run/err; printf '\\n\\1\\n%s\\n\\1\\n' $c"
        parts = [""]
        try:
            self.port.sendall(f"rm -f /run/out /run/err; {command}; {report}\n".encode())
            while len(parts) < 4:
                line = self.answers.readline()
                if not line:
                    raise ConnectionError("qemu has ended")
                if line == "\1\n":
                    parts.append("")
                else:
                    parts[-1] += line
        except OSError as error:
            self.qemu.kill()
            raise Hang(f"no answer from the virtual machine to: {script}: {error}") from None
        return Result(int(parts[2]), parts[0][:-1], parts[1][:-1])

    def as_node(self, node, script):
        return self.sh(script)

    as_app = as_node

    def start(self, node, command):
        scenario.succeeded(self.sh(f"{shlex.join(command)} >/run/n{node}.log 2>&1 & echo $! >/run/n{node}.pid"))

    def kill(self, node):
        scenario.succeeded(self.sh(f"kill -9 $(cat /run/n{node}.pid)"))
        scenario.wait(f"node {node} has ended", lambda: self.sh(f"test -e /proc/$(cat /run/n{node}.pid)").code == 1)

    def log(self, node):
        path = self.directory / f"n{node}.log"
        return path.read_text(errors="backslashreplace") if path.exists() else ""
