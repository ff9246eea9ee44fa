"""The Debian packages of the earlier releases that have `setup`, each made by the scripts of its release."""

import functools
import shutil

import debian
import former
from debian import output

COMMITS = {
    "0.5.0": "930a4d5957d0fa2dea95875950a743c502d48cdd",
    "0.6.0": former.RELEASES[9],
    "0.7.0": former.RELEASES["0.7.0"],
}


def make(commit, top, scratch):
    source = scratch / "source"
    former.unpack(source, commit)
    (source / "build/third-party").mkdir(parents=True)
    output("cp", "-a", former.THIRD / "sqlite", source / "build/third-party")  # saves its download
    output("env", "DEBFULLNAME=dqlitefs tests", "DEBEMAIL=tests@example.org", source / "scripts/package")
    (package,) = source.glob("build/dqlitefs_*.deb")
    shutil.copy(package, top / "old.deb")


def of(release):
    """Returns the file's path. The first call for a release takes some minutes."""
    commit = COMMITS[release]
    return debian.cached(f"package-{commit}", functools.partial(make, commit)) / "old.deb"


def build():
    """Makes all packages that are not cached yet."""
    for release in COMMITS:
        of(release)
