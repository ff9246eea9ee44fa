#!/usr/bin/python3
"""Debian's kernels for the virtual machines: an image, and the few modules that the guest loads.

Run as a program, it downloads the kernel that ./scripts/test boots.
"""

import lzma
import platform
import re
import shutil
from dataclasses import dataclass, replace
from pathlib import Path

import debian

NATIVE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
MODULES = ("virtio_pci", "virtio_blk", "virtio_console", "crc32c_generic", "ext4", "fuse")


@dataclass(frozen=True)
class Kernel:
    suite: str
    flavour: str  # of the package linux-image-FLAVOUR
    series: str  # what `uname -r` starts with
    page_bytes: int = 4096
    more_modules: tuple = ()

    @property
    def architecture(self):
        return self.flavour.split("-")[0]

    def with_shares(self):
        """The same kernel, able to mount directories of the host."""
        return replace(self, more_modules=("9pnet_virtio", "9p"))

    def directory(self):
        """Holds `vmlinuz` and `modules/`, whose files are to be loaded in the order of their names."""
        return debian.cached("-".join(("linux", self.suite, self.flavour, *self.more_modules)), self._fetch)

    def _fetch(self, directory, scratch):
        apt = debian.Apt(scratch, self.architecture, self.suite)
        names = [name for name in apt.dependencies(f"linux-image-{self.flavour}") if re.match(r"linux-image-\d", name)]
        root = scratch / "root"
        debian.unpack(apt.download(names), root)
        (image,) = root.glob("boot/vmlinuz-*")
        release = image.name.removeprefix("vmlinuz-")
        shutil.copy(image, directory / "vmlinuz")
        debian.output("depmod", "-b", root, release)
        modules = (*MODULES, *self.more_modules)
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

if __name__ == "__main__":
    print(DEBIAN_12.directory())
