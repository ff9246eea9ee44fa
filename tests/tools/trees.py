"""Reads directory trees and compares them.

A tree is {path: {property: value}}. The comparison has one exception: a database that came with its side files is
described by its rows, and those side files are left out.

As a program, it turns a JSON list of arguments for read() into a list of trees. A hung mount then stops only a child.
"""

import hashlib
import json
import os
import shutil
import sqlite3
import stat
import sys
import tempfile
from contextlib import closing

SIDE_SUFFIXES = ("-wal", "-journal", "-shm")
SQLITE_PATH_BYTES = 504  # SQLite opens no longer path on any file system
# No input is newer. A modification time up to this one was preserved by a tool, and so it is compared.
STAMP_NS = 1_000_000_000_123_456_000


def digest(data):
    return hashlib.sha256(data).hexdigest()[:16]


def is_database(path):
    with open(path, "rb") as file:
        return file.read(16) == b"SQLite format 3\0"


def rows(path):
    with closing(sqlite3.connect(path, timeout=60)) as db:
        found = db.execute("SELECT rowid, b FROM t").fetchall()
        soundness = db.execute("PRAGMA integrity_check(1)").fetchone()[0]
    return f"{len(found)} rows, {digest(b''.join(b'%d:%b' % row for row in found))}, {soundness}"


def rows_of_copy(path):
    """Leaves the original as it is. SQLite would checkpoint it or roll it back."""
    with tempfile.TemporaryDirectory() as directory:
        for suffix in ("", "-wal", "-journal"):
            if os.path.exists(path + suffix):
                shutil.copyfile(path + suffix, f"{directory}/copy{suffix}")
        return rows(f"{directory}/copy")


def read(top, by_rows=None, in_place=False):
    """`by_rows` is the name of a database that came with side files. With `in_place`, SQLite opens it where it is."""
    tree, first_names = {}, {}

    def listing(path):
        names = sorted(os.listdir(path))
        left_out = [by_rows + suffix for suffix in SIDE_SUFFIXES] if by_rows in names else []
        return [name for name in names if name not in left_out]

    def describe(name, entry):
        path = os.path.join(top, name)
        about = os.lstat(path)
        entry.update(mode=stat.filemode(about.st_mode), owner=f"{about.st_uid}:{about.st_gid}")
        if stat.S_ISREG(about.st_mode) and os.path.basename(name) == by_rows and is_database(path):
            can_open = len(os.fsencode(path)) <= SQLITE_PATH_BYTES
            entry["rows"] = rows(path) if in_place and can_open else rows_of_copy(path)
            return
        entry["mtime"] = about.st_mtime_ns if about.st_mtime_ns <= STAMP_NS else "recent"
        if stat.S_ISDIR(about.st_mode):
            names = listing(path)
            for child in names:
                visit(f"{name}/{child}")
            entry["changed by reading"] = sorted(set(names) ^ set(listing(path)))
            entry["listed twice"] = len(names) - len(set(names))
            return
        entry.update(size=about.st_size, links=about.st_nlink, inode=first_names.setdefault(about.st_ino, name))
        if stat.S_ISLNK(about.st_mode):
            entry["target"] = os.readlink(path)
        elif stat.S_ISREG(about.st_mode):
            with open(path, "rb") as file:
                entry["bytes"] = digest(file.read())

    def visit(name):
        try:
            describe(name, tree.setdefault(name, {}))
        except (OSError, sqlite3.Error) as error:
            tree[name] = {"error": getattr(error, "strerror", None) or str(error)}

    visit(".")
    return tree


def differences(wanted, found):
    """Yields one line for each. An error is a difference even if both trees have it."""
    for path in sorted(wanted.keys() | found.keys()):
        if path not in found:
            yield f"{path} is missing"
        elif path not in wanted:
            yield f"{path} is extra"
        elif "error" in found[path]:
            yield f"{path}: {found[path]['error']}"
        else:
            for key in sorted(wanted[path].keys() | found[path].keys()):
                if wanted[path].get(key) != found[path].get(key):
                    yield f"{path}: {key} is {found[path].get(key)}, not {wanted[path].get(key)}"


if __name__ == "__main__":
    print(json.dumps([read(*arguments) for arguments in json.load(sys.stdin)]))
