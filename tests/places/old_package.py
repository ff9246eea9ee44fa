"""The Debian package of release 0.5.0, made by the scripts of that release."""

import shutil

import debian
import former
from debian import output

COMMIT = former.RELEASES[9]


def make(top, scratch):
    source = scratch / "source"
    former.unpack(source, COMMIT)
    (source / "build/third-party").mkdir(parents=True)
    output("cp", "-a", former.THIRD / "sqlite", source / "build/third-party")  # saves its download
    output("env", "DEBFULLNAME=dqlitefs tests", "DEBEMAIL=tests@example.org", source / "scripts/package")
    (package,) = source.glob("build/dqlitefs_*.deb")
    shutil.copy(package, top / "old.deb")


def build():
    """Returns the file's path. The first call takes some minutes."""
    return debian.cached(f"package-{COMMIT}", make) / "old.deb"
