"""The Debian package of the previous release, made by the scripts of that release."""

import shutil

import debian
import former
from debian import output


def make(top, scratch):
    source = scratch / "source"
    former.unpack(source, former.LAST)
    (source / "build/third-party").mkdir(parents=True)
    output("cp", "-a", former.THIRD / "sqlite", source / "build/third-party")  # saves its download
    maintainer = ["DEBFULLNAME=dqlitefs tests", "DEBEMAIL=tests@example.org"]
    output("env", "CI=false", *maintainer, source / "scripts/package")  # a later compiler may have new warnings
    (package,) = source.glob("build/dqlitefs_*.deb")
    shutil.copy(package, top / "old.deb")


def build():
    """Returns the file's path. The first call takes minutes."""
    return debian.cached(f"package-{former.LAST}", make) / "old.deb"
