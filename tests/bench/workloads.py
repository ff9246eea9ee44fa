"""workloads.py WORKLOAD DATABASE ARGUMENT...: what applications do with SQLite, one step for each line on stdin.

A workload is a generator whose steps alternate: one prepares a turn, and the next is that turn. Each step is answered
with a line of JSON: its time and its processor time in us, and the figures that it has yielded. turns.py drives it.
"""

import json
import os
import random
import resource
import socket
import sqlite3
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

from jobs import say, timed

Steps = Iterator[dict[str, float] | None]
ROWS_IN_A_MB = 4600
READERS = 16
SCAN = "SELECT sum(k) FROM t"
MIGRATION = """BEGIN; CREATE TABLE new(id INTEGER PRIMARY KEY, k, v); INSERT INTO new SELECT id, k + 1, v FROM t;
    DROP TABLE t; ALTER TABLE new RENAME TO t; COMMIT"""


def connect(path: str, *pragmas: str) -> sqlite3.Connection:
    db = sqlite3.connect(path, timeout=60, isolation_level=None, check_same_thread=False)
    db.executescript("".join(f"PRAGMA {pragma};" for pragma in pragmas))
    return db


def append(db: sqlite3.Connection, rows: int) -> None:
    numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)"
    db.execute(f"{numbers} INSERT INTO t(k, v) SELECT random() % 1000000000, randomblob(190) FROM n", (rows,))


def create(path: str, megabytes: str, *pragmas: str) -> int:
    """Returns the number of rows."""
    rows = int(float(megabytes) * ROWS_IN_A_MB)
    with closing(connect(path, *pragmas)) as db:
        db.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, k, v)")
        append(db, rows)
    return rows


def look_up(db: sqlite3.Connection, rows: int, count: int = 1) -> None:
    """In one statement, so that threads do not wait for Python's lock."""
    keys = json.dumps(random.choices(range(1, rows + 1), k=count))
    db.execute("SELECT sum((SELECT k FROM t WHERE t.id = value)) FROM json_each(?)", (keys,)).fetchall()


def update(db: sqlite3.Connection, rows: int) -> None:
    db.execute("UPDATE t SET k = k + 1 WHERE id = ?", (random.randint(1, rows),))


def scan(path: str) -> None:
    with closing(connect(path)) as db:
        db.execute(SCAN).fetchall()


def remove(path: str) -> None:
    with suppress(FileNotFoundError):
        os.remove(path)


def evict(*paths: str) -> None:
    """From the kernel's cache. No connection of this process may be open, because the close would release its locks."""
    for path in paths:
        with open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def speedtest1(path: str, program: str, mode: str, size: str) -> Steps:
    while True:
        remove(path)
        yield None
        command = [program, "--journal", mode, "--size", size, "--testset", "main", path]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        yield None


def requests(path: str, count: str) -> Steps:
    """Each request opens the only connection, reads a row, changes one, and closes."""
    rows = create(path, "0.2", "journal_mode=wal")
    while True:
        yield None
        for _ in range(int(count)):
            with closing(connect(path)) as db:
                look_up(db, rows)
                update(db, rows)
        yield None


def server(path: str, count: str, sockets: str) -> Steps:
    """Beside idle sockets, one request's connection closes while that of another is about to commit."""
    rows = create(path, "0.2", "journal_mode=wal")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with ExitStack() as clients:
        for _ in range(int(sockets)):
            clients.enter_context(socket.socket(socket.AF_UNIX))
        while True:
            yield None
            for _ in range(int(count)):
                with closing(connect(path)) as writer:
                    with closing(connect(path)) as reader:
                        look_up(reader, rows)
                    update(writer, rows)
            yield None


def site(path: str, megabytes: str, count: str, mode: str, mmap_size: str) -> Steps:
    """With Rails' other pragmas, each request reads 100 rows of a cached database, and adds 20."""
    rows = create(path, megabytes, f"journal_mode={mode}")
    db = connect(path, "synchronous=NORMAL", "journal_size_limit=67108864", "cache_size=2000", f"mmap_size={mmap_size}")
    while True:
        db.execute(SCAN).fetchall()
        yield None
        for _ in range(int(count)):
            look_up(db, rows, 100)
            append(db, 20)
        yield None


def load(path: str, megabytes: str, mode: str) -> Steps:
    while True:
        remove(path)
        yield None
        create(path, megabytes, f"journal_mode={mode}")
        yield None


def rewrite(path: str, megabytes: str, mode: str, how: str) -> Steps:
    """Writes every page again, in place or to a copy."""
    scripts = {"vacuum": "VACUUM", "vacuum_into": f"VACUUM INTO '{path}.copy'", "migration": MIGRATION}
    create(path, megabytes, f"journal_mode={mode}")
    while True:
        remove(f"{path}.copy")
        yield None
        with closing(connect(path)) as db:
            if how == "backup":
                with closing(connect(f"{path}.copy")) as copy:
                    db.backup(copy, pages=100)
            else:
                db.executescript(scripts[how])
        yield None


def cold_reads(path: str, megabytes: str, count: str, backing: str) -> Steps:
    """Threads read uncached rows. Meanwhile another database commits, at most 200 times a second."""
    rows = create(path, megabytes, "journal_mode=wal")
    create(f"{path}.small", "0.01", "journal_mode=wal")
    small = connect(f"{path}.small")
    while True:
        evict(path, backing)
        with ExitStack() as stack, ThreadPoolExecutor(READERS) as pool:
            readers = [stack.enter_context(closing(connect(path, "schema_version"))) for _ in range(READERS)]
            yield None
            running, commits = [pool.submit(look_up, db, rows, int(count)) for db in readers], []
            while not commits or not all(each.done() for each in running):
                commits.append(timed(update, small, 1))
                time.sleep(0.005)
            for each in running:
                each.result()
            yield {"commit": statistics.median(commits)}


def scan_after_shrinking(path: str, megabytes: str) -> Steps:
    create(path, megabytes, "auto_vacuum=FULL")
    db = connect(path, "cache_size=10")
    while True:
        db.execute(SCAN).fetchall()
        db.execute("DELETE FROM t WHERE id > (SELECT max(id) FROM t) - 100")
        yield None
        db.execute(SCAN).fetchall()
        yield {"bytes": os.path.getsize(path)}


def scan_elsewhere(path: str, megabytes: str, elsewhere: str) -> Steps:
    """One row changes while the database is cached, but closed, at its path on another node."""
    rows = create(path, megabytes, "journal_mode=wal")
    db = connect(path)
    while True:
        scan(elsewhere)
        time.sleep(0.3)  # until that node has closed the database too
        update(db, rows)
        yield None
        scan(elsewhere)
        yield {"bytes": os.path.getsize(elsewhere)}


def reads(path: str, how: str, count: str, backing: str) -> Steps:
    """From an empty cache, repeats a scan or 20,000 random reads of the database that load() has left."""
    while True:
        evict(path, backing)
        with closing(connect(path)) as db:
            (rows,) = db.execute("SELECT max(id) FROM t").fetchall()[0]
            yield None
            for _ in range(int(count)):
                if how == "scan":
                    db.execute(SCAN).fetchall()
                else:
                    look_up(db, rows, 20000)
            yield None


def processor_us() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1e6 * (time.process_time() + children.ru_utime + children.ru_stime)


def main(name: str, *arguments: str) -> None:
    known = (speedtest1, requests, server, site, load, rewrite, cold_reads, scan_after_shrinking, scan_elsewhere, reads)
    steps = {each.__name__: each for each in known}[name](*arguments)
    random.seed(1)
    for _ in sys.stdin:
        begun, spent = time.perf_counter(), processor_us()
        figures = next(steps) or {}
        say(time=1e6 * (time.perf_counter() - begun), cpu=processor_us() - spent, **figures)
    steps.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
