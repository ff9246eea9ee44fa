"""The Debian packages of the earlier releases that have `setup`, each made by the scripts of its release."""

import functools
import shutil

import debian
import former
from debian import output

COMMITS = {
    "0.5.0": "930a4d5957d0fa2dea95875950a743c502d48cdd",
    "0.6.0": former.RELEASES[9],
    **{version: commit for version, commit in former.RELEASES.items() if isinstance(version, str)},
    "0.10.0": former.RELEASES[10],
}


def make(commit, top, scratch):
    source = scratch / "source"
    former.unpack(source, commit)
    (source / "build/third-party").mkdir(parents=True)
    output("cp", "-a", former.THIRD / "sqlite", source / "build/third-party")  # saves its download
    maintainer = ["DEBFULLNAME=dqlitefs tests", "DEBEMAIL=tests@example.org"]
    output("env", "CI=false", *maintainer, source / "scripts/package")  # a later compiler may have new warnings
    (package,) = source.glob("build/dqlitefs_*.deb")
    shutil.copy(package, top / "old.deb")


def of(release=former.LAST):
    """Returns the file's path. `release` is a version, or a key of former.RELEASES. Its first call takes minutes."""
    commit = (former.RELEASES | COMMITS)[release]
    return debian.cached(f"package-{commit}", functools.partial(make, commit)) / "old.deb"


def build():
    """Makes all packages that are not cached yet."""
    for release in COMMITS:
        of(release)
