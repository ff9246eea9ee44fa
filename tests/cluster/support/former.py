"""The programs of earlier releases, for tests that run them beside this tree's. Each is built from its commit,
once, into build/former/COMMIT/dqlitefs, with the dependencies in build/third-party.

The default run builds two: LAST, from which users upgrade, and LOWER, for the tests in which the format level rises.
The other releases belong to --soak. A test names its releases with `levels()`, which marks them accordingly.

`/usr/bin/python3 tests/cluster/support/former.py [--all]` builds those two, or all.
scripts/test does so first.

The first change after a release adds it to RELEASES, and makes it LAST. If it reads a higher level than the
release before it, LOWER moves too. See also tests/fixtures/README.md.
"""

import fcntl
import os
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[3]
# By the format level that each reads. A later release of the same level goes by its version.
RELEASES = {
    1: "d570f84216f7368a765705b9b3d62cc35027134c",  # the early build of 0.1.0
    5: "781d45647cc4979897603f3988f4324bcf705c60",  # the last one without delegations
    6: "5d3525b16f54bc79dd7dff4305b87310600842b6",  # the last one without preconditions and range locks
    7: "84ed6f490ec54c98734466156dbd18fbe57a3413",  # the last one without hard links and long names
    8: "908bd8b874b936b511b8ff41502e54dea4cf93ea",  # the last one without the cluster's settings
    9: "737df24bfe157525434a5cbf24bfa2b1d014f3a3",  # 0.6.0
    "0.7.0": "e7335fc22531f10df1675d98cc0dfb5919a79c9f",
    "0.8.0": "4447b0384fef034a05f18db620a090f99235331a",
    "0.9.0": "2e3311472278d684397f15d27babcafab370d083",
    10: "fcc2ff823a3c26e5b652781fdbe476bd9df2946c",  # 0.10.0
}
LAST = 10
LOWER = "0.9.0"  # the newest of those that read a lower level than LAST
BUILT = TOP / "build" / "former"
THIRD = TOP / "build" / "third-party"
LIMIT = 900  # seconds, for one step on a busy machine


class Unavailable(Exception):
    """It cannot be built here; the message says why."""


def git(*words, **options):
    # the tree may be another user's than root's
    command = ["git", "-c", "safe.directory=*", "-C", str(TOP), *words]
    return subprocess.run(command, stdin=subprocess.DEVNULL, **options)


def step(log, *words):
    """One command of the build; its output goes to `log`."""
    command = [str(word) for word in words]
    log.write(f"$ {' '.join(command)}\n")
    log.flush()
    result = subprocess.run(
        command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, timeout=LIMIT
    )
    if result.returncode != 0:
        tail = Path(log.name).read_text(errors="backslashreplace").splitlines()[-30:]
        raise AssertionError(f"{command[0]} ended with {result.returncode}:\n" + "\n".join(tail))


def unpack(source, commit):
    """The tree of the commit."""
    archive = source.with_suffix(".tar")
    with open(archive, "wb") as out:
        result = git("archive", commit, stdout=out, stderr=subprocess.PIPE)
    if result.returncode != 0:
        raise AssertionError(f"git archive {commit}: {result.stderr.decode().strip()}")
    with tarfile.open(archive) as tar:
        tar.extractall(source)
    archive.unlink()


def patches(top):
    return sorted((top / "walrepl" / "sqlite").glob("*.patch"))


def provide_sqlite(log, source):
    """Does what scripts/setup would, without a download. Returns options for meson."""
    sqlite = source / "build" / "third-party" / "sqlite"
    if not (source / "scripts/third_party/prepare_sqlite.py").exists():
        shutil.copytree(THIRD / "sqlite" / "upstream", sqlite)
        for patch in patches(source):
            step(log, "patch", "-d", sqlite, "-p1", "--batch", "--forward", "-i", patch)
        return []
    shutil.copytree(THIRD / "sqlite", sqlite)  # meson patches it anew if it has to
    compiled = TOP / "build" / "walrepl" / "libsqlite3.a"
    is_same = list(map(Path.read_bytes, patches(source))) == list(map(Path.read_bytes, patches(TOP)))
    can_link = "sqlite_library_dir" in (source / "meson_options.txt").read_text()
    return [f"-Dsqlite_library_dir={compiled.parent}"] if is_same and can_link and compiled.exists() else []


def compile_tree(folder, commit):
    source = folder / "source"
    source.mkdir(parents=True)
    with open(folder / "build.log", "w+") as log:
        unpack(source, commit)
        options = provide_sqlite(log, source)
        # Nobody measures it, and any optimization doubles the time to compile. The last -O counts.
        setup = ["meson", "setup", "--buildtype=plain", "-Dc_args=-O0 -w -pipe", "-Dtests=disabled", *options]
        setup.append(f"-Dpkg_config_path={THIRD / 'prefix' / 'lib' / 'pkgconfig'}")
        step(log, *setup, source / "build", source)
        step(log, "ninja", "-C", source / "build", "dqlitefs")
    os.rename(source / "build" / "dqlitefs", folder / "dqlitefs")
    shutil.rmtree(source)


def built(level=LAST):
    """The path of the release that reads this level. Builds it where it is not there yet."""
    commit = RELEASES[level]
    found = BUILT / commit / "dqlitefs"
    if found.exists():
        return str(found)
    if not shutil.which("git"):
        raise Unavailable("needs git (apt-get install git)")
    if not (THIRD / "prefix/lib/libfuse3.a").exists():
        raise Unavailable("an earlier release needs the patched libfuse (scripts/setup --libfuse=patched)")
    if git("cat-file", "-e", commit + "^{commit}", stderr=subprocess.DEVNULL).returncode != 0:
        raise Unavailable(f"the release {commit[:12]} is not in this clone (git fetch --unshallow)")
    BUILT.mkdir(parents=True, exist_ok=True)
    with open(BUILT / ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not found.exists():
            print(f"# building {commit[:12]} in {BUILT.relative_to(TOP)}", flush=True)
            making = BUILT / "making"
            shutil.rmtree(making, ignore_errors=True)
            compile_tree(making, commit)
            for entry in BUILT.iterdir():
                if entry.is_dir() and entry != making and entry.name not in RELEASES.values():
                    shutil.rmtree(entry)
            os.rename(making, found.parent)
    return str(found)


def program(level=LAST):
    """As built(), in a test."""
    try:
        return built(level)
    except Unavailable as error:
        return pytest.skip(str(error))


def level_of(release):
    """The format level that a release reads. `release` is a key of RELEASES."""
    keys = list(RELEASES)
    return max(key for key in keys[: keys.index(release) + 1] if isinstance(key, int))


def levels(*wanted):
    """Parameters for the releases that read these levels."""
    return [pytest.param(level, marks=() if level in (LAST, LOWER) else pytest.mark.soak) for level in wanted]


if __name__ == "__main__":
    try:
        print(*map(built, RELEASES if sys.argv[1:] == ["--all"] else [LAST, LOWER]), sep="\n")
    except Unavailable as error:
        print(f"# SKIP clusters with members of an earlier release: {error}")
