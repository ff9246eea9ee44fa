"""jobs.py JOB ARGUMENT...: the measurements that client.c cannot make. Results are lines of JSON; times are in us."""

import fcntl
import json
import os
import queue
import random
import resource
import select
import sqlite3
import statistics
import subprocess
import sys
import threading
import time

FILE_BYTES = 2000
ROW_BYTES = 65536  # of the large database


def connect(path):
    return sqlite3.connect(path, timeout=20, isolation_level=None)


def create(path, journal="wal"):
    db = connect(path)
    db.executescript(f"PRAGMA journal_mode={journal}; CREATE TABLE IF NOT EXISTS t(a INTEGER PRIMARY KEY, b)")
    return db


def timed(work, *arguments):
    begun = time.perf_counter()
    work(*arguments)
    return 1e6 * (time.perf_counter() - begun)


def commit(db):
    return timed(db.execute, "INSERT INTO t(b) VALUES(randomblob(100))")


def commits(db, count):
    return [commit(db) for _ in range(int(count))]


def say(**result):
    print(json.dumps(result), flush=True)


def write_files(folder, count):
    os.mkdir(folder)
    for i in range(count):
        with open(f"{folder}/{i}.txt", "wb") as file:
            file.write(os.urandom(FILE_BYTES // 2).hex().encode())


def small_files(database, count, folder, files):
    """Commits, writes the files, and commits twice as often again."""
    db = create(database)
    mean = statistics.mean(commits(db, count))
    each = timed(write_files, folder, int(files)) / int(files)
    say(commit=mean, file=each, worst=max(commits(db, 2 * int(count))))


def read_once(path: str, locks: bool) -> None:
    fd = os.open(path, os.O_RDONLY)
    if locks:
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    os.read(fd, 8192)
    if locks:
        fcntl.flock(fd, fcntl.LOCK_UN)
    os.close(fd)


def commit_and_read(database: str, path: str, count: str) -> None:
    """The means of a commit, of a read, and of a read under a shared flock, as .NET makes it."""
    db = create(database)
    means = {"commit": statistics.mean(timed(db.execute, "INSERT INTO t(b) VALUES(1)") for _ in range(int(count)))}
    db.close()
    for name, locks in (("plain", False), ("locked", True)):
        means[name] = statistics.mean(timed(read_once, path, locks) for _ in range(int(count)))
    say(**means)


def scan(top: str, items: str) -> None:
    """The mean for an item of a media library: a lookup, a thumbnail of 20 KB, and a commit with NORMAL."""
    db = create(f"{top}/library.db")
    db.executescript("PRAGMA synchronous=NORMAL; CREATE INDEX IF NOT EXISTS paths ON t(b)")
    os.makedirs(f"{top}/thumbnails", exist_ok=True)

    def add(name: str) -> None:
        assert not db.execute("SELECT a FROM t WHERE b = ?", [name]).fetchall()
        with open(f"{top}/thumbnails/{name}.jpg", "wb") as file:
            file.write(os.urandom(20_000))
        db.execute("INSERT INTO t(b) VALUES(?)", [name])

    say(item=statistics.mean(timed(add, os.urandom(16).hex()) for _ in range(int(items))))


def replace(top: str, name: str, count: str) -> None:
    """The mean for writing 2 KB under that name, and renaming the file over the previous one."""

    def once() -> None:
        with open(f"{top}/{name}", "xb") as file:
            file.write(os.urandom(FILE_BYTES))
        os.rename(f"{top}/{name}", f"{top}/settings")

    once()
    say(item=statistics.mean(timed(once) for _ in range(int(count))))


def push(top: str, work: str, count: str) -> None:
    """The mean for a `git push` of one commit, which changes one file, from the clone `work` into a bare repository."""

    def git(*words: str) -> None:
        settings = {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1", "PATH": os.environ["PATH"]}
        author = ["-c", "user.name=Bench", "-c", "user.email=bench@example.org"]
        subprocess.run(["git", *author, *words], check=True, env=settings)

    def once() -> float:
        with open(f"{work}/file", "wb") as file:
            file.write(os.urandom(FILE_BYTES))
        git("-C", work, "add", "file")
        git("-C", work, "commit", "-qm", "change")
        return timed(git, "-C", work, "push", "-q", f"{top}/pushed.git", "main")

    if not os.path.exists(work):
        git("init", "-q", "--bare", "-b", "main", f"{top}/pushed.git")
        git("init", "-q", "-b", "main", work)
        once()
    say(item=statistics.mean(once() for _ in range(int(count))))


def steady(database: str, per_second: str, seconds: str) -> None:
    """Commits rows of 100 random bytes at that rate."""
    db, begun = create(database), time.monotonic()
    for number in range(1, 1 + int(per_second) * int(seconds)):
        commit(db)
        time.sleep(max(0, begun + number / int(per_second) - time.monotonic()))
    say(seconds=time.monotonic() - begun)


def copy_command(source, target):
    return ["dd", f"if={source}", f"of={target}", "bs=1M", "conv=fsync", "status=none"]


def copy(source, target):
    say(copy=timed(subprocess.check_call, copy_command(source, target)))


def beside_copy(database, seconds, source, target):
    """Commits during a copy, and for that long after it, while snapshots write the file and free the Raft log."""
    db = create(database)
    commits(db, 10)
    copier = subprocess.Popen(copy_command(source, target))
    took = []
    while copier.poll() is None:
        took.append(commit(db))
    if copier.returncode != 0:
        sys.exit("the copy has failed")
    end = time.monotonic() + float(seconds)
    while time.monotonic() < end:
        took.append(commit(db))
    say(worst=max(took))


def site(path: str) -> None:
    """A file of 5 KB, and nine beside it."""
    os.makedirs(os.path.dirname(path))
    for end in ["", *range(9)]:
        with open(f"{path}{end}", "wb") as file:
            file.write(b"x" * 5000)
    say()


def tree(top: str, count: str) -> None:
    """Directories of 100 files. All have the same content, so git stores one."""
    for i in range(int(count)):
        if i % 100 == 0:
            os.makedirs(f"{top}/{i // 100}")
        with open(f"{top}/{i // 100}/{i}.txt", "wb") as file:
            file.write(b"x" * FILE_BYTES)
    say()


def until_told(database):
    """Commits until a line arrives on stdin."""
    db = create(database)
    commits(db, 10)
    say(ready=True)
    took = commits(db, 1)
    while not select.select([sys.stdin], [], [], 0)[0]:
        took.append(commit(db))
    say(worst=max(took))


def roam(stem, count):
    """Keeps STEM0.db, STEM1.db, ... open. For each line on stdin, commits to random ones for that many seconds."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    dbs = [connect(f"{stem}{i}.db") for i in range(int(count))]
    for db in dbs:
        db.execute("SELECT max(a) FROM t").fetchall()
    say(ready=True)
    for line in sys.stdin:
        end = time.monotonic() + float(line)
        took = [commit(random.choice(dbs))]
        while time.monotonic() < end:
            took.append(commit(random.choice(dbs)))
        say(took=took)


def many_files(top: str, count: str) -> None:
    for first in range(0, int(count), 1000):
        write_files(f"{top}/{first}", min(1000, int(count) - first))


def many_databases(top: str, count: str) -> None:
    for i in range(int(count)):
        db = create(f"{top}/{i}.db")
        commit(db)
        db.close()


def large_database(path: str, rows: str) -> None:
    db = create(path)
    for first in range(0, int(rows), 128):
        db.execute("BEGIN")
        for _ in range(min(128, int(rows) - first)):
            db.execute("INSERT INTO t(b) VALUES(randomblob(?))", [ROW_BYTES])
        db.execute("COMMIT")
    db.close()
    say()


def snapshot_indexes(snapshot: str) -> set[bytes]:
    """The index in the snapshot's header, or nothing before the first snapshot."""
    if not os.path.exists(snapshot):
        return set()
    with open(snapshot, "rb") as file:
        return {file.read(24)[16:]}


def churn(path: str, snapshot: str, count: str) -> None:
    """Rewrites random rows until the index in the snapshot's header has changed so often."""
    db = create(path)
    (rows,) = db.execute("SELECT coalesce(max(a), 16) FROM t").fetchone()
    seen = set()
    while len(seen) <= int(count):
        db.execute("BEGIN")
        for _ in range(16):
            db.execute("REPLACE INTO t VALUES(?, randomblob(?))", [random.randint(1, rows), ROW_BYTES])
        db.execute("COMMIT")
        seen |= snapshot_indexes(snapshot)
    db.close()
    say()


def upload(top: str, snapshot: str, least: str) -> None:
    """The slowest creation and rename of files that are saved as rsync does, until a snapshot has ended."""

    def write() -> None:
        with open(f"{top}/part", "wb") as file:
            file.write(os.urandom(6000))

    os.mkdir(top)
    before, creations, renames = snapshot_indexes(snapshot), [], []
    while len(renames) < int(least) or snapshot_indexes(snapshot) == before:
        creations.append(timed(write))
        renames.append(timed(os.rename, f"{top}/part", f"{top}/{len(renames)}"))
    say(creation=max(creations), rename=max(renames))


def rename_folders(top: str, count: str) -> None:
    """The median for renaming a new folder with one file."""

    def once() -> float:
        write_files(f"{top}/draft", 1)
        return timed(os.rename, f"{top}/draft", f"{top}/{os.urandom(8).hex()}")

    say(median=statistics.median(once() for _ in range(int(count))))


def insert(database: str, count: str) -> None:
    say(mean=statistics.mean(commits(create(database), count)))


def first_commit(*paths: str) -> None:
    """After a line on stdin, tries to commit on each path. Prints time.monotonic() at the first success."""
    moments: queue.Queue[float] = queue.Queue()

    def keep_trying(path: str) -> None:
        while True:
            try:
                commit(sqlite3.connect(path, timeout=0, isolation_level=None))
                return moments.put(time.monotonic())
            except sqlite3.OperationalError:
                time.sleep(0.005)

    say(ready=True)
    sys.stdin.readline()
    for path in paths:
        threading.Thread(target=keep_trying, args=[path], daemon=True).start()
    say(at=moments.get())


def rename_tenth(top: str) -> None:
    for folder, _, names in os.walk(top):
        for name in names[::10]:
            os.rename(f"{folder}/{name}", f"{folder}/new-{name}")


if __name__ == "__main__":
    JOBS = {job.__name__: job for job in (small_files, copy, beside_copy, until_told, roam, site, tree)}
    JOBS |= {job.__name__: job for job in (many_files, many_databases, large_database)}
    JOBS |= {job.__name__: job for job in (churn, rename_tenth, commit_and_read, scan, replace, push, steady)}
    JOBS |= {job.__name__: job for job in (upload, rename_folders, insert, first_commit)}
    JOBS[sys.argv[1]](*sys.argv[2:])
