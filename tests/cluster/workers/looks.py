"""Finds out in every way whether the files of test_strict_reads.py have changed. Usage: looks.py PREFIX

For each line of input, it begins all looks at once. It prints "begun" when each has ended or sleeps, and then their
results as JSON: "old", "new", or an error.
"""

import errno
import json
import os
import sqlite3
import stat
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path


def path(name):
    return Path(sys.argv[1] + name)


def exists(name):
    with suppress(FileNotFoundError):
        return bool(path(name).stat())
    return False


def value(connection):
    return connection.execute("SELECT n FROM t").fetchall()[0][0]


wal, delete = (sqlite3.connect(path(name), timeout=1, check_same_thread=False) for name in ("wal.db", "delete.db"))
file, directory = (os.open(path(name), os.O_RDONLY) for name in ("file", "dir"))
LOOKS = {
    "WAL": lambda: value(wal) == 1,
    "rollback journal": lambda: value(delete) == 1,
    "new name": lambda: exists("new"),
    "removed name": lambda: not exists("gone"),
    "removed database": lambda: not exists("gone.db"),
    "name in a directory": lambda: exists("dir/new"),
    "listing": lambda: path("new").name in os.listdir(path("new").parent),
    "mode of a directory": lambda: stat.S_IMODE(path("dir").stat().st_mode) == 0o750,
    "fstat of a directory": lambda: stat.S_IMODE(os.fstat(directory).st_mode) == 0o750,
    "fstat": lambda: os.fstat(file).st_size == 5,
    "open": lambda: path("file").read_text() == "newer",
    "open without a lookup": lambda: Path(f"/proc/self/fd/{file}").read_text() == "newer",
    "read": lambda: os.pread(file, 3, 0) == b"new",
}


def look(name, results):
    try:
        results[name] = "new" if LOOKS[name]() else "old"
    except OSError as error:
        results[name] = errno.errorcode[error.errno]
    except sqlite3.Error as error:
        results[name] = str(error)


def runs(thread):
    with suppress(OSError):
        return Path(f"/proc/self/task/{thread.native_id}/stat").read_text().rpartition(") ")[2][0] == "R"
    return False


for _ in sys.stdin:
    results = {}
    threads = [threading.Thread(target=look, args=(name, results)) for name in LOOKS]
    for thread in threads:
        thread.start()
    time.sleep(0.01)
    while any(map(runs, threads)):
        time.sleep(0.01)
    print("begun", flush=True)
    for thread in threads:
        thread.join()
    print(json.dumps(results), flush=True)
