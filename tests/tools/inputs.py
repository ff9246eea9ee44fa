"""The names and the contents that the tools work on.

A content is a function from a random generator to {suffix: bytes}. The empty suffix is the file itself.
"""

import os
import sqlite3
import tempfile
from contextlib import closing
from functools import partial
from pathlib import Path

from trees import SIDE_SUFFIXES, STAMP_NS

NAME_MAX = 255
# A text file beside every input. One of the names is this one with a side suffix.
NEIGHBOR = "notes"

NAMES = {
    "plain": "upload.bin",
    "wal": "fix-wal",
    "journal": "travel-journal",
    "shm": "posix-shm",
    "super-journal": "photo-mj0A1B2C93D",
    "neighbor-wal": f"{NEIGHBOR}-wal",
    "db": "app.db",
    "sqlite3": "My Library.sqlite3",
    "db-wal": "gone.db-wal",
    "db-journal": "gone.sqlite-journal",
    "long": "n" * NAME_MAX,
    "long-db": "n" * (NAME_MAX - 3) + ".db",
    "long-wal": "n" * (NAME_MAX - 4) + "-wal",
    "long-japanese": "語" * (NAME_MAX // 3),
    "scripts": "данные-بيانات-e\u0301-📁.db3",
    "latin1": os.fsdecode(b"caf\xe9"),
}


def shortened(name, spare_bytes):
    """The end of the name, with room for a suffix."""
    while len(os.fsencode(name)) + spare_bytes > NAME_MAX:
        name = name[1:]
    return name


def database(mode, rng, state="closed"):
    """A database alone if it is `closed`. With its side files if it is `open`, or `writing` a transaction."""
    with tempfile.TemporaryDirectory() as directory:
        path = f"{directory}/made"
        with closing(sqlite3.connect(path, isolation_level=None)) as db:
            db.executescript(
                f"PRAGMA page_size={rng.choice([512, 4096, 4096, 8192])}; PRAGMA synchronous=OFF;"
                f"PRAGMA journal_mode={mode}; PRAGMA cache_size=1; CREATE TABLE t(b)"
            )
            row_bytes = rng.choice([5000, 9000, 30000])
            for row in range(5):
                db.execute("INSERT INTO t VALUES(?)", [rng.randbytes(row_bytes)])
                if row == 0:
                    db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
            if state == "writing":
                db.executescript("BEGIN; UPDATE t SET b = zeroblob(40000)")
            if state != "closed":
                suffixes = [suffix for suffix in ("", *SIDE_SUFFIXES) if os.path.exists(path + suffix)]
                return {suffix: Path(path + suffix).read_bytes() for suffix in suffixes}
        return {"": Path(path).read_bytes()}


def image(rng):
    return database(rng.choice(["delete", "wal"]), rng)[""]


CONTENTS = {
    "empty": lambda rng: {"": b""},
    "zeros": lambda rng: {"": bytes(rng.choice([1, 4096, 140000]))},
    "random": lambda rng: {"": rng.randbytes(rng.choice([10, 5000, 140000]))},
    **{mode: partial(database, mode) for mode in ("delete", "memory", "off", "wal")},
    "truncate": partial(database, "truncate", state="open"),
    "persist": partial(database, "persist", state="open"),
    "with-wal": partial(database, "wal", state="open"),
    "hot-journal": partial(database, "delete", state="writing"),
    "header": lambda rng: {"": image(rng)[: rng.choice([16, 100, 512])]},
    "cut": lambda rng: {"": image(rng)[: -rng.choice([1, 3000, 8192])]},
    "trailing": lambda rng: {"": image(rng) + rng.randbytes(rng.choice([1, 3000, 8192]))},
    "padded": lambda rng: {"": image(rng) + bytes(rng.choice([1, 3000, 8192]))},
}


def write(directory, name, content, age_s=0):
    """Makes a directory with the files of one content, and the neighbor."""
    directory.mkdir(parents=True)
    files = {name + suffix: data for suffix, data in content.items()} | {NEIGHBOR: b"some text\n"}
    for file, data in files.items():
        (directory / file).write_bytes(data)
        (directory / file).chmod(0o640)
        os.utime(directory / file, ns=(STAMP_NS - age_s * 10**9,) * 2)
