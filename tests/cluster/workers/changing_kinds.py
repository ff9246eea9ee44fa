"""changing_kinds.py DIR NUMBER: changes the kinds of names beneath DIR until it is killed.

The names `slot*` always exist, as a file, a database or a link. The names `any*` are also directories, or missing.
"""

import contextlib
import itertools
import os
import random
import shutil
import sqlite3
import sys


def make(kind, path):
    if kind == "file":
        with open(path, "w", encoding="ascii") as file:
            file.write("text" * 100)
    elif kind == "database":
        with contextlib.closing(sqlite3.connect(path, timeout=20, isolation_level=None)) as db:
            db.executescript("BEGIN IMMEDIATE; CREATE TABLE t(x); INSERT INTO t VALUES(1); COMMIT")
    elif kind == "link":
        os.symlink("target", path)
    else:
        os.makedirs(f"{path}/inner")
        make("file", f"{path}/inner/text")
        make("database", f"{path}/inner/data")


def remove(path):
    if os.path.isdir(path):
        shutil.rmtree(path)
    else:
        os.unlink(path)


def main():
    os.chdir(sys.argv[1])
    number = sys.argv[2]
    rng = random.Random(number)
    for i in itertools.count():
        kind = rng.choice(["file", "database", "link", "directory"])
        is_slot = kind != "directory" and rng.random() < 0.6
        new = f"new-{number}-{i}"
        name = rng.choice(["", "a/b/"]) + (f"slot{rng.randrange(2)}" if is_slot else f"any{number}")
        make(kind, new)
        if not is_slot and os.path.lexists(name):
            remove(name)
        os.rename(new, name)
        if i == 10:
            print("runs", flush=True)


main()
