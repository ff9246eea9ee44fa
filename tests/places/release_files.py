"""The files of a release, as `scripts/package --release` makes them in a clone of this tree's last commit."""

import debian
from debian import TOP, output

CLONE = debian.CACHE / "release-clone"
OF_ANY_OWNER = "--upload-pack=git -c 'safe.directory=*' upload-pack"
PATTERNS = {"deb": "dqlitefs_*_{0}.deb", "rpm": "dqlitefs-*.{1}.rpm", "tar": "dqlitefs_*_{0}.tar.gz"}
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}


def git(*words):
    return output("git", "-c", "safe.directory=*", *words).strip()


def build():
    """Returns their directory. The first call takes some minutes. Later ones compile only what has changed."""
    commit = git("-C", TOP, "rev-parse", "HEAD")

    def make(directory, _):
        if not CLONE.exists():
            git("clone", "--no-checkout", OF_ANY_OWNER, TOP.as_uri(), CLONE)
        git("-C", CLONE, "fetch", OF_ANY_OWNER, TOP.as_uri(), commit)
        git("-C", CLONE, "checkout", "--force", "--detach", commit)
        output("cp", *output("env", "CI=false", CLONE / "scripts/package", "--release").splitlines()[-8:], directory)

    with debian.locked(CLONE.name):
        return debian.cached(f"release-{commit}", make)


def find(directory, kind, architecture):
    """The file of a kind of PATTERNS in `directory`."""
    (file,) = directory.glob(PATTERNS[kind].format(architecture, PROCESSORS[architecture]))
    return file


def program(architecture):
    """The path of the program of the release's Debian package."""
    files = build()
    package = find(files, "deb", architecture)
    root = debian.cached(f"{files.name}-{architecture}", lambda root, _: output("dpkg-deb", "-x", package, root))
    return root / "usr/sbin/dqlitefs"
