"""The main job under Debian's own kernels, in virtual machines."""

import dataclasses
import re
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
from harness import PROGRAM, TOP, until
from machine import Machine
from preloads import preloaded

# The cluster tests that the newest kernel runs besides the forced races, as FILE or FILE::TEST below tests/cluster.
# None may skip. The guest cannot compile, so each has the libraries of workers/ that it preloads.
ON_THE_NEWEST_KERNEL = {
    "failures/test_dead_handles.py": [],
    "operations/test_new_kernels.py": ["other_kernel"],
    "operations/test_unusual_machines.py::test_node_falls_back_if_a_processor_gets_no_queue": ["fewer_processors"],
}


def check_untainted(machine):
    assert scenario.succeeded(machine.sh("cat /proc/sys/kernel/tainted")) == "0", "the kernel has logged a warning"


def check_main_job(machine, kernel):
    release = scenario.succeeded(machine.sh("uname -r"))
    assert release.startswith(kernel.series)
    page_kib = scenario.succeeded(machine.sh("grep -m 1 KernelPageSize /proc/self/smaps")).split()[1]
    assert int(page_kib) << 10 == kernel.page_bytes
    print(scenario.succeeded(machine.sh("uname -rvm; sqlite3 --version")))
    scenario.run(machine)
    check_untainted(machine)


each_kernel = pytest.mark.parametrize(
    "kernel", [kernels.DEBIAN_11, kernels.DEBIAN_12, kernels.DEBIAN_13], ids=lambda kernel: kernel.suite
)


@pytest.mark.soak
@each_kernel
def test_cluster_under_debians_kernel_loses_nothing(directory, kernel):
    with Machine(directory, kernel, PROGRAM) as machine:
        check_main_job(machine, kernel)


@pytest.mark.soak
def test_cluster_under_the_newest_kernel_loses_nothing_on_the_fast_paths_and_idles_without_iowait(directory):
    with Machine(directory, kernels.newest(), PROGRAM) as machine:
        check_main_job(machine, kernels.newest())
        for node in scenario.NODES:
            paths = scenario.Scenario(machine).status(node)["paths"]
            assert paths == {"shm": "passthrough", "fuse": "io_uring", "log": "io_uring", "lock_tracepoint": True}
        scenario.wait("no thread counts as iowait", lambda: "procs_blocked 0\n" in machine.sh("cat /proc/stat").out)


class MachineWithTests(Machine):
    """Can run cluster tests, because it reads the host's /usr and this source tree."""

    shares = {"usr": "/usr", "top": TOP}
    qemu_words = [
        word
        for tag, path in shares.items()
        for word in ("-virtfs", f"local,path={path},mount_tag={tag},security_model=none,multidevs=remap,readonly=on")
    ]

    def __init__(self, directory, kernel):
        super().__init__(directory, kernel.with_shares(), PROGRAM)
        self.series = kernel.series

    def prepare(self):
        assert scenario.succeeded(self.sh("uname -r")).startswith(self.series)
        for tag, path in self.shares.items():
            options = "trans=virtio,version=9p2000.L,msize=512000,cache=loose,ro"
            scenario.succeeded(self.sh(f"mkdir -p {path} && mount -t 9p -o {options} {tag} {path}"))
        scenario.succeeded(self.sh("mount -t fusectl fusectl /sys/fs/fuse/connections && ln -s /proc/self/fd /dev/fd"))

    def pytest(self, *words):
        """Runs tests of which none may fail. Returns the names of those that have skipped."""
        self.prepare()
        settings = ["PATH=/usr/bin:/usr/sbin:/bin", "DQLITEFS=/bin/dqlitefs", "DQLITEFS_TMP=/tmp"]
        settings += ["PYTEST_DISABLE_PLUGIN_AUTOLOAD=1"]
        command = ["/usr/bin/python3", "-m", "pytest", "-v", "-p", "no:cacheprovider", "--tb=short", *map(str, words)]
        self.start(1, ["env", *settings, "sh", "-c", '"$@"; echo "pytest has ended with $?"', "sh", *command])
        seen = ""
        while "pytest has ended" not in seen:
            try:
                until("the next test ends", lambda: self.log(1) != seen, scenario.PATIENCE, pause=0.3)
            finally:
                print(news := self.log(1).removeprefix(seen), end="")
                seen += news
        assert "pytest has ended with 0" in seen
        check_untainted(self)
        summary = re.findall(r"^=+ (.*) =+$", seen, re.M)[-1]
        assert (counts := re.fullmatch(r"\d+ passed(, (?P<skips>\d+) skipped)?(, \d+ deselected)? in .*", summary))
        skipped = re.findall(r"::(\S+) SKIPPED", seen)
        assert len(skipped) == int(counts["skips"] or 0)
        return skipped


def run_races(directory, tmp_path_factory, kernel):
    """Returns the names of the tests that have skipped."""
    preloaded(tmp_path_factory, "fuse_gate")  # the guest only finds it
    with MachineWithTests(directory, kernel) as machine:
        skipped = machine.pytest(*sorted(TOP.glob("tests/cluster/*/test_races*.py")))
        assert re.search(r"test_planted_fault_is_caught\S* PASSED", machine.log(1))
        return skipped


@pytest.mark.soak
@each_kernel
def test_forced_races_pass_and_catch_planted_faults_under_debians_kernel(directory, tmp_path_factory, kernel):
    assert not run_races(directory, tmp_path_factory, kernel)


@pytest.mark.soak
def test_forced_races_pass_under_the_newest_kernel(directory, tmp_path_factory):
    """The test of a planted fault skips only after it has shown that the kernel itself hides that fault."""
    skipped = run_races(directory, tmp_path_factory, kernels.newest())
    assert all(name.startswith("test_planted_fault_is_caught[") for name in skipped), skipped


@pytest.mark.soak
def test_cluster_tests_pass_under_the_newest_kernel(directory, tmp_path_factory):
    for libraries in ON_THE_NEWEST_KERNEL.values():
        for name in libraries:
            preloaded(tmp_path_factory, name)
    with MachineWithTests(directory, kernels.newest()) as machine:
        assert not machine.pytest(*(TOP / "tests/cluster" / test for test in ON_THE_NEWEST_KERNEL))


class MachineWithOfflineProcessors(Machine):
    """Their rings get no requests, so a reload does not hand them over."""

    qemu_words = ["-smp", "2,maxcpus=4"]


@pytest.mark.soak
@pytest.mark.parametrize("which, transport", [("oldest", "/dev/fuse"), ("newest", "io_uring")])
def test_a_connection_outlives_reloads_under_debians_kernel(directory, which, transport):
    kernel = kernels.newest() if which == "newest" else kernels.DEBIAN_11
    with MachineWithOfflineProcessors(directory, kernel, PROGRAM) as machine:
        place, mount = scenario.Scenario(machine), scenario.mountpoint(1)
        scenario.succeeded(machine.sh(f"dqlitefs mount {mount} --data {scenario.data(1)} --listen 127.0.0.1:7001"))
        place.sql(1, "wal", "PRAGMA journal_mode=WAL", "CREATE TABLE rows(id INTEGER PRIMARY KEY)")
        place.open_reader(1)
        place.app(1, f"while stat {mount}/wal.db >/dev/null; do :; done 2>errors &")
        for row in range(1, 4):
            scenario.succeeded(machine.sh(f"dqlitefs reload {mount} --timeout 60"))
            place.sql(1, "wal", f"INSERT INTO rows VALUES({row})")
            place.wait_reader_sees(1, row)
        assert place.app(1, "cat errors answers | sort -u").split() == ["1", "2", "3"]
        assert place.status(1)["paths"]["fuse"] == transport
        check_untainted(machine)


@pytest.mark.soak
def test_mounts_under_the_newest_kernel_survive_its_request_timeouts(directory):
    """The kernel checks every 15 seconds. A mount keeps the timeout of its start, so both kinds run side by side."""
    with MachineWithTests(directory, kernels.newest()) as machine:
        machine.prepare()
        for node, sysctl in (1, "default_request_timeout"), (2, "max_request_timeout"):
            mount = f"{scenario.mountpoint(node)} --data {scenario.data(node)} --listen 127.0.0.1:700{node}"
            scenario.succeeded(machine.sh(f"echo 15 >/proc/sys/fs/fuse/{sysctl} && dqlitefs mount {mount}"))
        script = """for node in 1 2; do
            (exec 3>/srv/n$node/mnt/file && /usr/bin/flock 3 && {
                /usr/bin/flock /srv/n$node/mnt/file echo locked >/tmp/waiter$node 2>&1 3>&- &
                sleep 40; /usr/bin/flock -u 3; wait
            }) &
        done; wait"""
        scenario.succeeded(machine.sh(script))
        assert scenario.succeeded(machine.sh("cat /tmp/waiter1")) == "locked"
        assert "No locks available" in scenario.succeeded(machine.sh("cat /tmp/waiter2"))
        for node in 1, 2:
            scenario.succeeded(machine.sh(f"/usr/bin/flock {scenario.mountpoint(node)}/file true"))
        check_untainted(machine)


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
