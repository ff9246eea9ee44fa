"""Virtual machines with Debian 13, systemd, Apache and PHP, on which SELinux enforces Debian's policy.

Machines 1 and 2 have the addresses 10.0.0.1 and 10.0.0.2, on a cable between them.
"""

import dataclasses
import shutil

import booted
import debian
import kernels
from debian import output
from machine import Machine
from systems import LIBRARIES

KERNEL = dataclasses.replace(kernels.DEBIAN_13, more_modules=("virtio_net",))
PACKAGES = ("systemd-sysv", "dbus", "iproute2", "curl", "busybox", "sqlite3", "apache2", "libapache2-mod-php")
PACKAGES += ("php-sqlite3", "selinux-policy-default", "policycoreutils", "selinux-utils")
POLICY = "/etc/selinux/default"

# The shell has the label of root's login.
SHELL = """[Service]
SELinuxContext=unconfined_u:unconfined_r:unconfined_t:s0-s0:c0.c1023
ExecStart=/bin/sh -ec 'ip address add 10.0.0.{0}/24 dev eth0; ip link set eth0 up; \\
    exec 3<>$$(echo /dev/vport*p1); exec sh <&3 >&3 3>&-'
"""


def bootstrap(root, _):
    assert shutil.which("mmdebstrap"), "mmdebstrap is missing: run scripts/setup --for-soak"
    options = ["--mode=root", "--variant=apt", f"--keyring={debian.KEYRING}", "--dpkgopt=force-unsafe-io"]
    options.append("--include=" + ",".join((*LIBRARIES, *PACKAGES)))
    output("unshare", "--mount", "mmdebstrap", *options, "trixie", root, f"deb {debian.mirror()} trixie main")


def system():
    """Fetches the kernel, and returns the root file system, which has no labels yet."""
    KERNEL.directory()
    return debian.cached("machine-selinux", bootstrap)


class Enforcing(Machine):
    init = "#!/bin/sh\nexec /usr/lib/systemd/systemd\n"
    kernel_words = "security=selinux enforcing=1 systemd.unit=multi-user.target systemd.default_timeout_start_sec=300"

    def __init__(self, directory, number, program):
        self.number = number
        ends = f"local.type=unix,local.path=../cable{number},remote.type=unix,remote.path=../cable{3 - number}"
        self.qemu_words = ["-netdev", f"dgram,id=cable,{ends}"]
        self.qemu_words += ["-device", f"virtio-net-pci,netdev=cable,romfile=,mac=02:00:00:00:00:0{number}"]
        (directory / f"m{number}").mkdir()
        super().__init__(directory / f"m{number}", KERNEL, program, system())

    def fill_root(self, root, program, machine, system):
        output("cp", "-a", system, root)
        booted.install(self.directory / "usr", program)
        output("cp", "-a", self.directory / "usr", root)
        (root / "etc/hostname").write_text(f"m{self.number}\n")
        (root / "etc/hosts").write_text(f"127.0.0.1 localhost m{self.number}\n")
        (root / "etc/machine-id").write_text(f"{self.number:032}\n")
        units = root / "etc/systemd/system"
        (units / "shell.service").write_text(SHELL.format(self.number))
        (units / "multi-user.target.wants/shell.service").symlink_to("../shell.service")
        for unit in ("getty.target", "timers.target", "systemd-logind.service", "ldconfig.service"):
            (units / unit).symlink_to("/dev/null")
        (policy,) = (root / POLICY[1:] / "policy").iterdir()
        contexts = f"{POLICY}/contexts/files/file_contexts"
        output("chroot", root, "setfiles", "-F", "-m", "-c", f"{POLICY}/policy/{policy.name}", contexts, "/")
