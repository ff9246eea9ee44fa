"""Debian packages of any suite and architecture, unpacked below build/third-party/places and never installed.

apt runs with its own sources list, indexes and status file, so the machine's apt and dpkg stay as they are. The mirror
is the one that the machine uses, and apt checks the signatures with Debian's archive keyring.
"""

import contextlib
import fcntl
import functools
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
CACHE = TOP / "build" / "third-party" / "places"
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"

os.environ["PATH"] += ":/usr/sbin:/sbin"


def output(*command, **options):
    """Runs a command and returns its standard output. A failure raises an AssertionError with all that it printed."""
    words = [str(word) for word in command]
    assert shutil.which(words[0]), f"{words[0]} is missing: run scripts/setup --for-tests"
    if "input" not in options:
        options.setdefault("stdin", subprocess.DEVNULL)
    result = subprocess.run(words, capture_output=True, text=True, errors="replace", **options)
    assert result.returncode == 0, f"{' '.join(words)}: exit {result.returncode}\n{result.stdout}{result.stderr}"
    return result.stdout


@functools.cache
def mirror():
    """The URI of the machine's Debian mirror."""
    for line in output("apt-get", "indextargets", "--format", "$(LABEL)|$(REPO_URI)").splitlines():
        label, uri = line.split("|")
        if label == "Debian":
            return uri
    raise AssertionError("no Debian mirror among the apt sources: add one, and run apt-get update")


@contextlib.contextmanager
def locked(name):
    """Excludes other suites that make the same thing."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def cached(name, make):
    """The directory CACHE/name. If it is missing, make(directory, scratch) fills it first, completely or not at all."""
    with locked(name):
        if not (CACHE / name).is_dir():
            with tempfile.TemporaryDirectory(prefix=f"{name}.", dir=CACHE) as scratch:
                made = Path(scratch) / "made"
                made.mkdir()
                make(made, Path(scratch))
                made.rename(CACHE / name)
    return CACHE / name


class Apt:
    """The component `main` of some suites for one architecture, with all state in the directory `scratch`."""

    def __init__(self, scratch, architecture, *suites):
        self.archives = scratch / "archives"
        for directory in (scratch / "lists", self.archives):
            (directory / "partial").mkdir(parents=True)
        (scratch / "status").touch()
        (scratch / "sources.list").write_text(
            "".join(f"deb [signed-by={KEYRING}] {mirror()} {suite} main\n" for suite in suites)
        )
        settings = {
            "Dir::Etc::SourceList": scratch / "sources.list",
            "Dir::Etc::SourceParts": "-",
            "Dir::Etc::PreferencesParts": "-",
            "Dir::State": scratch,
            "Dir::State::Lists": scratch / "lists",
            "Dir::State::status": scratch / "status",
            "Dir::Cache": scratch,
            "Dir::Cache::pkgcache": scratch / "pkgcache.bin",
            "APT::Architecture": architecture,
            "APT::Architectures": architecture,
            "APT::Sandbox::User": "root",
            "APT::Update::Error-Mode": "any",
            "Acquire::Languages": "none",
            "Acquire::Retries": 3,
        }
        self.options = [f"-o{key}={value}" for key, value in settings.items()]
        output("apt-get", *self.options, "update")

    def versions(self, package: str) -> dict[str, str]:
        """{version: a suite that has it}"""
        table = output("apt-cache", *self.options, "madison", package)
        return dict(re.findall(r"\| +(\S+) \| \S+ (\S+)/main ", table))

    def dependencies(self, package):
        lines = output("apt-cache", *self.options, "depends", "--important", package).splitlines()
        return [line.split()[-1] for line in lines[1:]]

    def download(self, packages, with_dependencies=False):
        """Returns the paths of all packages downloaded so far."""
        if with_dependencies:
            output("apt-get", *self.options, "install", "-y", "--download-only", "--no-install-recommends", *packages)
        else:
            output("apt-get", *self.options, "download", *packages, cwd=self.archives)
        return sorted(self.archives.glob("*.deb"))


def unpack(archives, root):
    """Unpacks packages into `root`, with /usr merged and with no symbolic link that leads out of it."""
    for name in ("bin", "sbin", "lib"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for archive in archives:
        with subprocess.Popen(["dpkg-deb", "--fsys-tarfile", archive], stdout=subprocess.PIPE) as content:
            output("tar", "-x", "--keep-directory-symlink", "-C", root, stdin=content.stdout)
        assert content.returncode == 0, f"cannot unpack {archive}"
    for link in root.rglob("*"):
        if link.is_symlink() and (target := os.readlink(link)).startswith("/"):
            link.unlink()
            link.symlink_to(os.path.relpath(root / target[1:], link.parent))


def minimal_root(root, scratch, suite, package):
    """Makes a root with dpkg, the sqlite3 shell, `package` as /dqlitefs.deb, and its dependencies from `main` alone."""
    (scratch / "apt").mkdir()
    apt = Apt(scratch / "apt", output("dpkg-deb", "--field", package, "Architecture").strip(), suite)
    archives = apt.download(["?essential", "sqlite3", package], with_dependencies=True)
    root.mkdir()
    unpack(archives, root)
    if not (root / "lib64").exists():
        (root / "lib64").symlink_to("usr/lib64")
    for name in ("proc", "dev", "srv/my-app", "var/lib/dpkg"):
        (root / name).mkdir(parents=True, exist_ok=True)
    # The dependencies are unpacked already, so dpkg only needs to know them.
    records = [output("dpkg-deb", "--field", archive) + "Status: install ok installed\n" for archive in archives]
    (root / "var/lib/dpkg/status").write_text("\n".join(records))
    for name in ("passwd", "group"):
        shutil.copy(root / f"usr/share/base-passwd/{name}.master", root / "etc" / name)
    shutil.copy(package, root / "dqlitefs.deb")
