"""The program of the previous release, for tests that run it beside this tree's. It is built from its commit,
once, into build/former/COMMIT/dqlitefs, with the dependencies in build/third-party.

`/usr/bin/python3 tests/cluster/support/former.py` builds it. scripts/test does so first.

The first change after a release makes it LAST, and gives it fixtures: see tests/fixtures/README.md.
"""

import fcntl
import os
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[3]
LAST = "fcc2ff823a3c26e5b652781fdbe476bd9df2946c"  # 0.10.0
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


def built(commit=LAST):
    """The path of that commit's program. Builds it where it is not there yet."""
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
                if entry.is_dir() and entry != making and entry.name != LAST:
                    shutil.rmtree(entry)
            os.rename(making, found.parent)
    return str(found)


def program():
    """As built(), in a test."""
    try:
        return built()
    except Unavailable as error:
        return pytest.skip(str(error))


if __name__ == "__main__":
    try:
        print(built())
    except Unavailable as error:
        print(f"# SKIP clusters with members of the previous release: {error}")
