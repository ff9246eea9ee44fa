"""The main job with the oldest glibc that a release admits, which is that of Alma 9."""

import shutil

import kube
import pytest
import release_files
import scenario
from containers import Containers


@pytest.mark.soak
def test_cluster_on_glibc_2_34_loses_nothing(directory):
    """conda-forge has that version. The daemons, OpenSSL and the applications all run on it."""
    old = kube.conda("glibc-2.34", "sysroot_linux-64=2.34").parent / "x86_64-conda-linux-gnu/sysroot/lib64"
    with Containers(directory) as containers:
        shutil.copy(release_files.program("amd64"), containers.root / "bin/dqlitefs")
        for name in ("usr/lib/libc.so.6", "usr/lib/libm.so.6", "usr/lib/libresolv.so.2", "lib64/ld-linux-x86-64.so.2"):
            shutil.copy(old / name.rpartition("/")[2], containers.root / name)
        shutil.copy(old / "ld-linux-x86-64.so.2", containers.root / "usr/lib")
        (containers.root / "usr/lib64").symlink_to("lib")  # where that loader looks
        scenario.run(containers)
        (mapped,) = scenario.succeeded(containers.as_node(1, "grep -o '/.*/libc.so.6' /proc/1/maps | uniq")).split()
        assert "version 2.34" in scenario.succeeded(containers.as_node(1, f"/lib64/ld-linux-x86-64.so.2 {mapped}"))
