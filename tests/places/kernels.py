#!/usr/bin/python3
"""Debian's kernels for the virtual machines: an image, and the few modules that the guest loads.

Run as a program, it downloads the kernel that ./scripts/test boots.
"""

import functools
import lzma
import platform
import re
import shutil
import subprocess
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

import debian

NATIVE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
MODULES = ("virtio_pci", "virtio_blk", "virtio_console", "ext4", "fuse")
AHEAD = ("stable-backports", "unstable")  # either may have the newest kernel; "experimental" has release candidates


def image_package(apt: debian.Apt, package: str) -> str:
    """The name linux-image-RELEASE, for a package that only depends on it."""
    (name,) = [name for name in apt.dependencies(package) if re.match(r"linux-image-\d", name)]
    return name


@dataclass(frozen=True)
class Kernel:
    suite: str
    flavour: str  # of the package linux-image-FLAVOUR
    series: str  # what `uname -r` starts with
    page_bytes: int = 4096
    more_modules: tuple = ()
    version: str = ""  # of the package; without one, the first download stays
    modules: tuple = ("crc32c_generic", *MODULES)  # ext4 needs the first one before Linux 6.14

    @property
    def architecture(self):
        return self.flavour.split("-")[0]

    def with_shares(self):
        """The same kernel, able to mount directories of the host."""
        return replace(self, more_modules=("9pnet_virtio", "9p"))

    def directory(self):
        """Holds `vmlinuz` and `modules/`, whose files are to be loaded in the order of their names."""
        words = ("linux", self.suite, self.flavour, self.version, *self.more_modules)
        return debian.cached("-".join(filter(None, words)), self._fetch)

    def _fetch(self, directory, scratch):
        apt = debian.Apt(scratch, self.architecture, self.suite)
        name = image_package(apt, f"linux-image-{self.flavour}" + f"={self.version}" * bool(self.version))
        release = name.removeprefix("linux-image-")
        parts = [part for part in apt.dependencies(name) if re.match(r"linux-(base|binary|modules)-\d", part)]
        root = scratch / "root"
        debian.unpack(apt.download([name, *parts]), root)
        image, *_ = *root.glob("boot/vmlinuz-*"), *root.glob(f"lib/modules/{release}/vmlinuz*")
        shutil.copy(image, directory / "vmlinuz")
        debian.output("depmod", "-b", root, release)
        modules = (*self.modules, *self.more_modules)
        plan = debian.output("modprobe", "-C", "/dev/null", "-d", root, "-S", release, "--show-depends", "-a", *modules)
        (directory / "modules").mkdir()
        for number, path in enumerate(dict.fromkeys(re.findall(r"^insmod (\S+)", plan, re.M))):
            content = Path(path).read_bytes()
            module = directory / "modules" / f"{number:02}-{Path(path).name.removesuffix('.xz')}"
            module.write_bytes(lzma.decompress(content) if path.endswith(".xz") else content)


DEBIAN_11 = Kernel("bullseye", NATIVE, "5.10.")
DEBIAN_12 = Kernel("bookworm", NATIVE, "6.1.")
DEBIAN_13 = Kernel("trixie", NATIVE, "6.12.")
DEBIAN_13_ARM64_16K = Kernel("trixie", "arm64-16k", "6.12.", page_bytes=16384)


def compare_versions(one: str, other: str) -> int:
    return 1 if subprocess.run(["dpkg", "--compare-versions", one, "gt", other]).returncode == 0 else -1


@functools.cache
def newest() -> Kernel:
    """Asks the mirror in each process. Raises AssertionError if a suite cannot be read, and never settles for less."""
    package = f"linux-image-{NATIVE}"
    with tempfile.TemporaryDirectory() as scratch:
        apt = debian.Apt(Path(scratch), NATIVE, *AHEAD)
        suites = apt.versions(package)
        assert suites, f"none of {AHEAD} has {package}"
        version = max(suites, key=functools.cmp_to_key(compare_versions))
        release = image_package(apt, f"{package}={version}").removeprefix("linux-image-")
    print(f"the newest kernel is {release}, from {suites[version]}")
    return Kernel(suites[version], NATIVE, release, version=version, modules=MODULES).with_shares()  # one download


if __name__ == "__main__":
    print(DEBIAN_12.directory())
