"""The main job under Debian's own kernels, in virtual machines."""

import arm64
import kernels
import pytest
import scenario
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
