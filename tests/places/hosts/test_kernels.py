"""The main job under Debian's own kernels, in virtual machines."""

import dataclasses
import socket
from contextlib import ExitStack
from pathlib import Path

import arm64
import debian
import kernels
import pytest
import release_files
import scenario
from debian import output
from harness import PROGRAM
from machine import Machine


def check_main_job(machine, kernel):
    release = scenario.succeeded(machine.sh("uname -r"))
    assert release.startswith(kernel.series)
    page_kib = scenario.succeeded(machine.sh("grep -m 1 KernelPageSize /proc/self/smaps")).split()[1]
    assert int(page_kib) << 10 == kernel.page_bytes
    print(scenario.succeeded(machine.sh("uname -rvm; sqlite3 --version")))
    scenario.run(machine)
    assert scenario.succeeded(machine.sh("cat /proc/sys/kernel/tainted")) == "0", "the kernel has logged a warning"


@pytest.mark.soak
@pytest.mark.parametrize(
    "kernel", [kernels.DEBIAN_11, kernels.DEBIAN_12, kernels.DEBIAN_13], ids=lambda kernel: kernel.suite
)
def test_cluster_under_debians_kernel_loses_nothing(directory, kernel):
    with Machine(directory, kernel, PROGRAM) as machine:
        check_main_job(machine, kernel)


@pytest.mark.soak
def test_cluster_on_arm64_with_pages_of_16_kib_loses_nothing(directory):
    kernel = kernels.DEBIAN_13_ARM64_16K
    with Machine(directory, kernel, arm64.build(), arm64.sysroot()) as machine:
        check_main_job(machine, kernel)


class Mixed:
    """A place of scenario.py with node 1 in one virtual machine, and nodes 2 and 3 in another."""

    def __init__(self, first, second):
        self.machines = {1: first, 2: second, 3: second}
        for node in (1, 2):
            script = f"ip address add {self.ip_of(node)}/24 dev eth0 && ip link set eth0 up"
            scenario.succeeded(self.as_node(node, script))

    def ip_of(self, node):
        return f"10.0.0.{min(node, 2)}"

    def __getattr__(self, name):
        if name not in ("start", "kill", "log", "as_node", "as_app"):
            raise AttributeError(name)
        return lambda node, *arguments: getattr(self.machines[node], name)(node, *arguments)


@pytest.mark.soak
def test_cluster_of_both_processors_loses_nothing(directory):
    """Their pages differ in size too."""
    guests = [(kernels.DEBIAN_13_ARM64_16K, arm64.sysroot()), (kernels.DEBIAN_13, Path("/"))]
    with ExitStack() as stack:
        machines = []
        for (kernel, system), cable in zip(guests, map(stack.enter_context, socket.socketpair())):
            (place := directory / kernel.architecture).mkdir()
            networked = dataclasses.replace(kernel, more_modules=("virtio_net",))
            program = release_files.program(kernel.architecture)
            machines.append(stack.enter_context(Machine(place, networked, program, system, cable)))
        assert [scenario.succeeded(machine.sh("uname -m")) for machine in machines] == ["aarch64", "x86_64"]
        scenario.run(Mixed(*machines))


class MachineWithDebian(Machine):
    """Has Debian 12 for arm64 in /debian, and there the release's package, also with a higher version number."""

    def fill_root(self, root, *others):
        super().fill_root(root, *others)
        package, later = release_files.find(release_files.build(), "deb", "arm64"), self.directory / "later"
        debian.minimal_root(root / "debian", self.directory, "bookworm", package)
        output("dpkg-deb", "--raw-extract", package, later)
        output("sed", "-i", "s/^Version: .*/&+later/", later / "DEBIAN/control")
        output("dpkg-deb", "-Znone", "--build", later, root / "debian/later.deb")


@pytest.mark.soak
def test_package_for_arm64_is_installed_upgraded_and_removed_beside_a_running_node(directory):
    with MachineWithDebian(directory, kernels.DEBIAN_13_ARM64_16K, arm64.build(), arm64.sysroot()) as machine:

        def sh(script):
            """With dash, because busybox's sh would run its own dpkg."""
            return scenario.succeeded(machine.sh(f"PATH=/usr/sbin:/usr/bin /bin/chroot /debian dash -ec '{script}'"))

        for source, target in (("/debian", ""), ("/dev", "/dev"), ("/proc", "/proc")):
            scenario.succeeded(machine.sh(f"mount --bind {source} /debian{target}"))
        sh("dpkg --install dqlitefs.deb; touch /etc/dqlitefs/srv-my-app.conf")
        sh("dqlitefs mount /srv/my-app --protect --fuse-uring=off")
        sh('sqlite3 /srv/my-app/app.db "CREATE TABLE t(x); INSERT INTO t VALUES(42)"; dpkg --install later.deb')
        assert sh("dpkg-query --show dqlitefs").endswith("+later")
        assert sh('sqlite3 /srv/my-app/app.db "SELECT x FROM t"') == "42"
        sh("dqlitefs backup /srv/my-app /tmp/backup.tar")  # loads libarchive
        sh("dpkg --purge dqlitefs; rmdir /srv/my-app; test ! -e /usr/sbin/dqlitefs")
