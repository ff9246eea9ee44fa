"""dqlitefs for arm64 as a release has it, and a system to run it on."""

import debian
import release_files

PACKAGES = ("busybox-static", "sqlite3", "libarchive13t64", "libmicrohttpd12t64", "libssl3t64")


def sysroot():
    """A root file system of Debian 13 with the libraries, busybox and the sqlite3 shell."""

    def fetch(directory, scratch):
        debian.unpack(debian.Apt(scratch, "arm64", "trixie").download(PACKAGES, with_dependencies=True), directory)

    return debian.cached("sysroot-trixie-arm64", fetch)


def build():
    """Returns the path of the program."""
    return release_files.program("arm64")
