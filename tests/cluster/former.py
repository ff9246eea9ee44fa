"""The program of the former landing, for tests that run it beside this tree's: built from its commit,
once, into build/former/COMMIT/dqlitefs. The dependencies are those of build/third-party, and SQLite gets
the patches of that commit.

`python3 tests/cluster/former.py` builds COMMIT, LEVEL_6, LEVEL_7 and PREVIOUS; scripts/test does so ahead of the tests that need them.

COMMIT reads format level 1. A landing that adds a format level moves PREVIOUS on to the release before it.
"""

import fcntl
import os
import shutil
import subprocess
import tarfile
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
COMMIT = "d570f84216f7368a765705b9b3d62cc35027134c"
RELEASE = "781d45647cc4979897603f3988f4324bcf705c60"  # the last one without delegations
LEVEL_6 = "5d3525b16f54bc79dd7dff4305b87310600842b6"  # the last one without preconditions and range locks
LEVEL_7 = "84ed6f490ec54c98734466156dbd18fbe57a3413"  # the last one without hard links and long names
PREVIOUS = "908bd8b874b936b511b8ff41502e54dea4cf93ea"  # the newest release, which reads format level 8
WITH_ARCHIVES = (RELEASE, LEVEL_6, LEVEL_7, PREVIOUS)  # the releases that have `dqlitefs archive`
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
    """The tree of the commit, with what scripts/setup would put into it."""
    archive = source.with_suffix(".tar")
    with open(archive, "wb") as out:
        result = git("archive", commit, stdout=out, stderr=subprocess.PIPE)
    if result.returncode != 0:
        raise AssertionError(f"git archive {commit}: {result.stderr.decode().strip()}")
    with tarfile.open(archive) as tar:
        tar.extractall(source)
    archive.unlink()
    sqlite = source / "build" / "third-party" / "sqlite"
    sqlite.mkdir(parents=True)
    for name in ("sqlite3.c", "sqlite3.h"):
        shutil.copy2(THIRD / "sqlite" / "upstream" / name, sqlite)
    return sqlite


def compile_tree(folder, commit):
    source = folder / "source"
    source.mkdir(parents=True)
    with open(folder / "build.log", "w+") as log:
        sqlite = unpack(source, commit)
        for patch in sorted((source / "walrepl" / "sqlite").glob("*.patch")):
            step(log, "patch", "-d", sqlite, "-p1", "--batch", "--forward", "-i", patch)
        # Nobody measures it, and any optimization doubles the time to compile. The last -O counts.
        setup = ["meson", "setup", "--buildtype=plain", "-Dc_args=-O0", "-Dtests=disabled"]
        setup.append(f"-Dpkg_config_path={THIRD / 'prefix' / 'lib' / 'pkgconfig'}")
        step(log, *setup, source / "build", source)
        step(log, "ninja", "-C", source / "build", "dqlitefs")
    os.rename(source / "build" / "dqlitefs", folder / "dqlitefs")
    shutil.rmtree(source)


def program(commit=COMMIT):
    """Its path. Builds it where it is not there yet."""
    found = BUILT / commit / "dqlitefs"
    if found.exists():
        return str(found)
    if not shutil.which("git"):
        raise Unavailable("needs git (apt-get install git)")
    if not (THIRD / "prefix").exists():
        raise Unavailable("the former landing needs the patched libfuse (scripts/setup --libfuse=patched)")
    if git("cat-file", "-e", commit + "^{commit}", stderr=subprocess.DEVNULL).returncode != 0:
        raise Unavailable(
            f"the former landing, {commit[:12]}, is not in this clone (git fetch --unshallow)"
        )
    BUILT.mkdir(parents=True, exist_ok=True)
    with open(BUILT / ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not found.exists():
            print(f"# building {commit[:12]} in {BUILT.relative_to(TOP)}", flush=True)
            making = BUILT / "making"
            shutil.rmtree(making, ignore_errors=True)
            compile_tree(making, commit)
            for entry in BUILT.iterdir():  # of landings before that one
                if entry.is_dir() and entry != making and entry.name not in (COMMIT, PREVIOUS, *WITH_ARCHIVES):
                    shutil.rmtree(entry)
            os.rename(making, found.parent)
    return str(found)


if __name__ == "__main__":
    try:
        print(program(), program(LEVEL_6), program(LEVEL_7), program(PREVIOUS), sep="\n")
    except Unavailable as error:
        print(f"# SKIP {error}")
