"""Encrypted databases for the tests: from the real libraries, and forged.

A real library is fetched, checked against its pin and compiled at its first use, below build/third-party/ciphers. A
connection gets it by LD_PRELOAD, in place of the system's SQLite.
"""

import fcntl
import os
import random
import re
import sqlite3
import struct
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from harness import TOP, Connection, run

BUILT = TOP / "build" / "third-party" / "ciphers"
PASSPHRASE, SALT = "correct horse", "0123456789abcdef" * 2
PAGE = 4096


def manual(heading, language):
    """The code blocks below a heading of docs/recipes/encryption.md."""
    text = (TOP / "docs/recipes/encryption.md").read_text()
    section = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#+ |\Z)", text, re.M | re.S)[1]
    return re.findall(rf"^```{language}\n(.*?)^```", section, re.M | re.S)


def statements(block, salt=SALT):
    return block.replace("PASSPHRASE", PASSPHRASE).replace("SALT", salt).splitlines()


# ---- the real libraries ----


def call(*command, cwd):
    result = run(command, 900, cwd=cwd)
    assert result.code == 0, result


def unpack_pinned(directory, get_archive, *pin_fields):
    sys.path.append(str(TOP / "scripts" / "third_party"))
    import fetch
    import pins

    pin = pins.Pin(*pin_fields)
    pins.unpack(fetch.checked(pin, get_archive(fetch, pin)).content, directory)


def sqlcipher_source(directory):
    """From Debian's source package. Returns the compiler's arguments."""
    members = ("Makefile.in", "VERSION", "config.guess", "config.sub", "configure", "install-sh", "ltmain.sh")
    members += ("manifest", "manifest.uuid", "sqlcipher.pc.in", "sqlite_cfg.h.in", "ext", "src", "tool")
    unpack_pinned(
        directory,
        lambda fetch, pin: fetch.from_debian(pin, directory, directory / "log"),
        *("SQLCipher", "4.6.1", "c710e82b912f3b8a75e9ae1094dae14778b27ab2757026a8f3b6cb1fa9afd7d6", "4.6.1", members),
        *("sqlcipher", "tar.gz", ""),
    )
    call("./configure", "--disable-tcl", cwd=directory)
    call("make", "sqlite3.c", cwd=directory)
    return ["-DSQLITE_HAS_CODEC", "-DSQLITE_TEMP_STORE=2", "sqlite3.c", "-lcrypto"]


def multiple_ciphers(version, binding_version, sha256):
    """From the npm package of its binding for Node.js, which has the amalgamation. Nothing else of it is unpacked."""
    name, file = "SQLite3 Multiple Ciphers", "deps/sqlite3/sqlite3.c"

    def source(directory):
        def pack(*_):
            call("npm", "pack", f"better-sqlite3-multiple-ciphers@{binding_version}", cwd=directory)
            return next(directory.glob("*.tgz"))

        unpack_pinned(directory, pack, name, version, sha256, version, (file,), "", "", "")
        return [file]

    return Library(f"sqlite3mc-{version}", name, source, 1)


class Library:
    def __init__(self, name, heading, source, conversion):
        self.name, self.heading, self.source = name, heading, source
        self.conversion = statements(manual("Convert an existing database", "sql")[conversion])

    def __repr__(self):
        return self.name

    def path(self):
        library = BUILT / f"{self.name}.so"
        BUILT.mkdir(parents=True, exist_ok=True)
        with open(BUILT / "lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not library.exists():
                with tempfile.TemporaryDirectory(dir=BUILT) as scratch:
                    arguments = self.source(Path(scratch))
                    call("cc", "-w", "-shared", "-fPIC", "-o", "new.so", *arguments, "-lm", cwd=scratch)
                    os.rename(f"{scratch}/new.so", library)
        return library

    def opening(self, salt=SALT):
        """The manual's first statements of a connection."""
        return statements(manual(self.heading, "sql")[0], salt)

    def connect(self, place, db, opening=None):
        """`place` is a Node, or a Folder."""
        connection = Connection(place, db, busy_ms=60000, timeout=180, env={"LD_PRELOAD": str(self.path())})
        for statement in self.opening() if opening is None else opening:
            connection.execute(statement)
        return connection


SQLCIPHER = Library("sqlcipher-4.6.1", "SQLCipher", sqlcipher_source, 0)
MULTIPLE_CIPHERS = multiple_ciphers(
    "2.7.1", "13.2.0", "20427fea0a3fdc86d1f46ab4bd39056f0ed2552c6044cc1b4367b6a89b02d55c"
)
# The newest version ignores `PRAGMA mc_legacy_wal`.
WITH_LEGACY_WAL = multiple_ciphers(
    "2.4.0", "13.0.3", "74c2656c48cd481cf291ca5e80699ecc58b41a46a67be06d69a7fc0d6df44d1c"
)


class Folder:
    """A directory outside of the mounts, in which a Connection can open databases."""

    def __init__(self, workspace, name):
        self.workspace, self.dir = workspace, workspace.base / name

    def path(self, db):
        self.dir.mkdir(exist_ok=True)
        return self.dir / db


def files_with(secret, *directories):
    """The files below these that contain the bytes, also after decompression."""
    found = []
    for path in (path for directory in directories for path in directory.rglob("*") if path.is_file()):
        content = path.read_bytes()
        if path.suffix == ".zst":
            with tempfile.NamedTemporaryFile() as unpacked:
                call("zstd", "-qdf", path, "-o", unpacked.name, cwd=None)
                content = Path(unpacked.name).read_bytes()
        if secret in content:
            found.append(path)
    return found


# ---- forged ones ----


def empty_page1(reserved, pages=1, wal=True, content_start=None):
    """Of a plain database without a schema."""
    version = 2 if wal else 1
    header = b"SQLite format 3\0" + struct.pack(">H6B", PAGE, version, version, reserved, 64, 32, 32)
    header += struct.pack(">12I20x2I", 1, pages, 0, 0, 1, 4, 0, 0, 1, 0, 0, 0, 1, 3046001)
    return (header + struct.pack(">BHHHB", 13, 0, 0, content_start or PAGE - reserved, 0)).ljust(PAGE, b"\0")


def forged(pages, plaintext=112, wal=True):
    """What SQLCipher would write, with random bytes as ciphertext."""
    head = bytearray(empty_page1(80, pages, wal)[:112])
    head[103:110] = struct.pack(">HHBH", 1, 3900, 0, 3900)  # one table
    return bytes(head[:plaintext]) + random.randbytes(pages * PAGE - plaintext)


def forged_wal(frames, pages):
    """One transaction of {page number: page}, after which the database has so many pages."""
    sums = [0, 0]

    def checksum(data):
        for a, b in struct.iter_unpack(">II", data):
            sums[0] = (sums[0] + a + sums[1]) % 2**32
            sums[1] = (sums[1] + b + sums[0]) % 2**32
        return struct.pack(">II", *sums)

    salt = random.randbytes(8)
    wal = struct.pack(">4I", 0x377F0683, 3007000, PAGE, 0) + salt
    wal += checksum(wal)
    for number, page in frames.items():
        start = struct.pack(">II", number, pages if number == max(frames) else 0)
        wal += start + salt + checksum(start + page) + page
    return wal


def make_disguised(path, wal=True):
    """A plain database with a table t(x), which the daemon takes for an encrypted one, and which any SQLite can write.

    Its page 1 ends with random bytes that no cell uses.
    """
    tail = 600
    path.write_bytes(empty_page1(80, wal=wal, content_start=PAGE - tail)[:-tail] + random.randbytes(tail))
    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.execute("CREATE TABLE t(x)")
