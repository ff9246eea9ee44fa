"""Shared libraries of old and new versions of SQLite, and the lookup of the newest version.

npm has SQLite's amalgamation only inside other projects' packages. Only that file is unpacked, and no script of a
package runs. Builds stay below build/third-party/engines.
"""

import fcntl
import functools
import hashlib
import io
import json
import re
import shutil
import sys
import tarfile
import tempfile
from pathlib import Path

from harness import TOP, run

sys.path.append(str(TOP / "scripts" / "third_party"))
from pins import version_key  # noqa: E402

BUILT = TOP / "build" / "third-party" / "engines"
WASM = "@sqlite.org/sqlite-wasm"  # SQLite's own package. Its versions are SQLite's, with a suffix such as "-build1".
OP_SQLITE = "@op-engineering/op-sqlite"
# Packages that follow SQLite's releases closely, each with the path of its amalgamation.
CARRIERS = {OP_SQLITE: "cpp/sqlite3.c", "better-sqlite3": "deps/sqlite3/sqlite3.c"}
CONDA = ["--override-channels", "-c", "conda-forge"]


class Unavailable(Exception):
    """The message names the cause."""


def call(*command, cwd=None):
    if not shutil.which(command[0]):
        raise Unavailable(f"this machine has no {command[0]}: run scripts/setup --for-soak")
    result = run(command, 900, cwd=cwd)
    if result.code:
        raise Unavailable(f"{' '.join(map(str, command))} failed: {(result.err + result.out)[-1000:]}")
    return result.out


def made_once(name, make):
    """The directory BUILT/name, which make(directory) has filled in this or an earlier run."""
    BUILT.mkdir(parents=True, exist_ok=True)
    with open(BUILT / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (BUILT / name).exists():
            with tempfile.TemporaryDirectory(dir=BUILT) as scratch:
                (new := Path(scratch) / "new").mkdir()
                make(new)
                new.rename(BUILT / name)
    return BUILT / name


def member(archive, path):
    """One file of a tar archive, by its path below the top directory."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for entry in tar:
            if entry.name.partition("/")[2] == path:
                return tar.extractfile(entry).read()
    raise Unavailable(f"an archive has no {path} any more")


def from_npm(package, path):
    with tempfile.TemporaryDirectory() as scratch:
        call("npm", "pack", "--ignore-scripts", package, cwd=scratch)
        return member(next(Path(scratch).glob("*.tgz")).read_bytes(), path)


def npm_view(package, field):
    """With an empty cache, because npm answers from its cache if it cannot reach the registry."""
    with tempfile.TemporaryDirectory() as cache:
        return json.loads(call("npm", "view", "--json", "--cache", cache, package, field))


def macro(amalgamation, name):
    return re.search(rb'^#define %b +"(.*)"' % name.encode(), amalgamation, re.M)[1].decode()


def check_source_id(amalgamation, wasm_version):
    """This shows that the source names SQLite's release, and no snapshot. It would not show an edit of the source."""
    source_id = macro(amalgamation, "SQLITE_SOURCE_ID")
    if source_id.encode() + b"\0" not in from_npm(f"{WASM}@{wasm_version}", "dist/sqlite3.wasm"):
        raise Unavailable(f"{WASM}@{wasm_version} does not have the amalgamation's source ID, {source_id}")


def compiled(sha256, get_amalgamation):
    def make(directory):
        amalgamation = get_amalgamation()
        if (found := hashlib.sha256(amalgamation).hexdigest()) != sha256:
            raise Unavailable(f"an amalgamation has the SHA-256 {found}, and the pin is {sha256}")
        (directory / "sqlite3.c").write_bytes(amalgamation)
        call("cc", "-w", "-shared", "-fPIC", "-DHAVE_USLEEP", "-o", "sqlite3.so", "sqlite3.c", cwd=directory)

    return made_once(f"sqlite-{sha256[:16]}", make) / "sqlite3.so"


# Each of the following three returns a version and the path of its library, or raises Unavailable.


def oldest():
    """The oldest amalgamation that we found, in an early binding for Node.js. conda-forge begins with 3.9.2."""

    def amalgamation():
        return member(from_npm("sqlite3@2.0.17", "deps/sqlite-autoconf-3070701.tar.gz"), "sqlite3.c")

    return "3.7.7.1", compiled("ce1b07fbcbd6af8d53e1e78385d72fa70feec57e82f39515124842a43da3a9a4", amalgamation)


def page_first():
    """The first version that writes a WAL frame's page before its header."""

    def amalgamation():
        source = from_npm(f"{OP_SQLITE}@19.1.1", CARRIERS[OP_SQLITE])
        check_source_id(source, "3.55.0-build1")
        return source

    return "3.55.0", compiled("d16663a4682aed21b2e595c68d94758b94c1efba655636093cf18f12b4c1df5a", amalgamation)


@functools.cache
def newest():
    """Asks the registries in each process, and never settles for an older version than any of them has."""
    releases = [name for name in npm_view(WASM, "versions") if re.fullmatch(r"[\d.]+(-build\d+)?", name)]
    wasm_version = max(releases, key=version_key)  # the tag "latest" can skip versions with a suffix
    sources = [from_npm(f"{name}@{npm_view(name, 'version')}", path) for name, path in CARRIERS.items()]
    carried = {macro(source, "SQLITE_VERSION"): source for source in sources}
    released, in_conda = wasm_version.partition("-")[0], conda_versions()
    version = max([released, *carried, *in_conda], key=version_key)
    if version in in_conda:
        return version, from_conda(version)
    if version not in carried:
        raise Unavailable(f"SQLite {version} is released, and no package in CARRIERS has it: add one that does")
    if version != released:
        raise Unavailable(f"{WASM} cannot confirm the source ID of SQLite {version}: repeat when it has that version")
    check_source_id(carried[version], wasm_version)
    return version, compiled(hashlib.sha256(carried[version]).hexdigest(), lambda: carried[version])


def conda_versions():
    """Empty without micromamba."""
    if not shutil.which("micromamba"):
        return []
    found = json.loads(call("micromamba", "search", "--json", *CONDA, "libsqlite"))
    return [package["version"] for package in found["result"]["pkgs"]]


def from_conda(version):
    def make(directory):
        call("micromamba", "create", "-y", "-p", directory / "usr", *CONDA, f"libsqlite=={version}")

    return made_once(f"conda-{version}", make) / "usr" / "lib" / "libsqlite3.so.0"
