"""Builds dqlitefs for arm64 with clang, against Debian 13's libraries, its unpatched libfuse among them."""

import shutil

import debian
from debian import TOP, output

BUILD = TOP / "build" / "arm64"
PACKAGES = (
    "busybox-static sqlite3 libc6-dev libgcc-14-dev libarchive-dev libfuse3-dev libjansson-dev libmicrohttpd-dev "
    "libraft-dev libssl-dev liburing-dev libuv1-dev liblz4-dev libxxhash-dev uthash-dev"
).split()

CROSS_FILE = """
[binaries]
c = ['{clang}', '--target=aarch64-linux-gnu', '--sysroot={root}']
c_ld = 'lld'
ar = 'ar'
pkgconfig = 'pkg-config'

[properties]
sys_root = '{root}'
pkg_config_libdir = ['{root}/usr/lib/aarch64-linux-gnu/pkgconfig', '{root}/usr/share/pkgconfig']

[host_machine]
system = 'linux'
cpu_family = 'aarch64'
cpu = 'aarch64'
endian = 'little'
"""


def sysroot():
    """A root file system with the libraries, their headers, busybox and the sqlite3 shell."""

    def fetch(directory, scratch):
        debian.unpack(debian.Apt(scratch, "arm64", "trixie").download(PACKAGES, with_dependencies=True), directory)

    return debian.cached("sysroot-trixie-arm64", fetch)


def find_clang():
    names = ["clang", *(f"clang-{version}" for version in range(30, 13, -1))]
    clang = next(filter(shutil.which, names), None)
    assert clang and shutil.which("ld.lld"), "the cross build needs clang and lld: apt-get install clang lld"
    return clang


def build():
    """Returns the path of the program. A later call compiles only what has changed."""
    with debian.locked("build-arm64"):
        if not (BUILD / "build.ninja").exists():
            shutil.rmtree(BUILD, ignore_errors=True)
            BUILD.mkdir()
            (BUILD / "cross.ini").write_text(CROSS_FILE.format(clang=find_clang(), root=sysroot()))
            output("meson", "setup", "--cross-file", BUILD / "cross.ini", "-Dtests=disabled", BUILD, TOP)
        output("ninja", "-C", BUILD, "-j2", "dqlitefs")
    return BUILD / "dqlitefs"
