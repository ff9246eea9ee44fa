"""The workload `bystanders`: programs on every node that change no content, but work on the files that others write.

In each turn all nodes choose the same file, so that a change of attributes on one node meets a raw read and a write on
another. Any of their calls may fail. The checks of the other workloads tell whether they have done harm.
"""

import fcntl
import mmap
import os
import random
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Iterable

import content
from counters import Counters, current_turn, database_of, writer_of
from history import ACKNOWLEDGED, History
from server import Server
from shared_files import SharedFiles, opened
from transactions import Transactions
from workload import Workload

OTHERS = [(each.name, name) for each in (Transactions, Server, SharedFiles) for name in each.sequences()]
OTHERS_SHARE = 0.3  # of the turns; the rest go to the database that `counters` writes
READ_BYTES = 1 << 17


def set_times(path: Path, choice: random.Random) -> None:
    if choice.random() < 0.8:
        os.utime(path, choice.choice((None, (choice.randrange(2**31),) * 2)))
        return
    with opened(path, os.O_WRONLY | os.O_NONBLOCK) as fd:  # as touch(1) does
        os.utime(fd)


def set_mode(path: Path, choice: random.Random) -> None:
    os.chmod(path, choice.choice((0o600, 0o640, 0o644, 0o666)))


def set_owner(path: Path, choice: random.Random) -> None:
    os.chown(path, choice.randrange(3), choice.randrange(3))


def set_xattr(path: Path, choice: random.Random) -> None:
    os.setxattr(path, "user.seen", choice.randbytes(8))
    if choice.random() < 0.3:
        os.removexattr(path, "user.seen")


def lock(path: Path, choice: random.Random) -> None:
    """SQLite uses neither flock nor the first byte."""
    with opened(path, os.O_RDONLY) as fd:
        if choice.random() < 0.5:
            fcntl.flock(fd, choice.choice((fcntl.LOCK_SH, fcntl.LOCK_EX)) | fcntl.LOCK_NB)
        else:
            fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB, 1)


def map_pages(path: Path, choice: random.Random) -> None:
    """The kernel drops all pages of a file when a descriptor that bypasses the cache is mapped."""
    flags, sharing = choice.choice(((os.O_RDONLY, mmap.MAP_SHARED), (os.O_RDWR | os.O_DIRECT, mmap.MAP_PRIVATE)))
    with opened(path, flags) as fd, suppress(ValueError):  # the file may be empty
        with mmap.mmap(fd, 0, sharing, mmap.PROT_READ) as pages, open(os.memfd_create("copy"), "wb", 0) as copy:
            # An unreadable page makes a write fail. A load would raise SIGBUS, and MAP_POPULATE would retry it forever.
            copy.write(pages)


def read_raw(path: Path, choice: random.Random) -> None:
    """Now and then it gives the pages back, as backup programs do."""
    with opened(path, os.O_RDONLY) as fd:
        for _ in range(20):
            os.pread(fd, READ_BYTES, 0)
            time.sleep(0.0001)
        if choice.random() < 0.005:
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


CALLS = {"times": set_times, "modes": set_mode, "owners": set_owner, "xattrs": set_xattr}
CALLS |= {"locks": lock, "mappings": map_pages, "raw reads": read_raw}
BACKUPS = "backups"
ACTIVITIES = (*CALLS, BACKUPS)
ATTRIBUTES, ACCESSES, READS = ("times", "modes", "owners", "xattrs"), ("locks", "mappings"), ("raw reads",)
# A turn draws its activities, and the suffixes of their files. Most turns have only a few, because each further drop of
# pages can remove a wrong page before anybody reads it.
PLANS = ((ATTRIBUTES, ("",)),) * 3 + ((ACCESSES, ("", "-wal", "-journal")),) * 2
PLANS += ((ATTRIBUTES + ACCESSES, ("", *content.SIDE_FILES)),)


class Bystanders(Workload):
    name = "bystanders"
    writes = False

    @classmethod
    def prepare(cls, root: Path) -> None:
        pass

    def step(self) -> None:
        turn = current_turn()
        shared = random.Random(f"{self.name} {turn}")
        workload, name = shared.choice(OTHERS) if shared.random() < OTHERS_SHARE else (Counters.name, database_of(turn))
        path, (activities, suffixes) = self.mounts[self.home] / workload / name, shared.choice(PLANS)
        paths = [Path(f"{path}{suffix}") for suffix in suffixes]
        # Each thread's activities, and its longest rest in seconds. The processor's time goes to the writer's node.
        threads = [(activities, 0.01), (READS, 0.1)]
        if workload == Counters.name and writer_of(turn, self.mounts) == self.home:
            threads = [(activities, 0.1 if activities == ATTRIBUTES else 0.002), (READS, 0), (READS, 0)]
        with ThreadPoolExecutor(len(threads)) as pool:
            seeded = [(*thread, random.Random(self.choice.random())) for thread in threads]
            for thread in [pool.submit(self.stand_by, paths, turn, *arguments) for arguments in seeded]:
                thread.result()
        # Not beside the threads: each close of theirs would end SQLite's locks.
        if path.suffix == ".db" and self.choice.random() < 0.3:
            self.back_up(workload, name)

    def stand_by(self, paths: list[Path], turn: int, group: tuple, rest_seconds: float, choice: random.Random) -> None:
        """Makes calls until the turn ends. Each activity that has succeeded counts as one operation."""
        succeeded = set()
        while current_turn() == turn:
            activity = choice.choice(group)
            with suppress(OSError):
                CALLS[activity](choice.choice(paths), choice)
                succeeded.add(activity)
            time.sleep(choice.uniform(0, rest_seconds))
        for activity in succeeded:
            with self.attempt(activity) as attempt:
                attempt.outcome = ACKNOWLEDGED

    def back_up(self, workload: str, name: str) -> None:
        """Copies a database with SQLite's backup API. The copy must be whole, and a prefix of the final history."""
        path, where = self.mounts[self.home] / workload / name, f"a backup on {self.home}"
        with closing(sqlite3.connect(":memory:", isolation_level=None)) as copy:
            with self.attempt(BACKUPS) as attempt, closing(content.connect(path)) as source:
                source.execute("BEGIN")  # backup() would wait for a lock without end
                source.execute("SELECT 1 FROM sqlite_master").fetchall()
                source.backup(copy)
                ids, problem = content.parse_database(copy)
                if problem:
                    self.journal.finding(f"in {where} of {workload}/{name}, {problem}")
                elif ids:
                    self.journal.saw(where, workload, name, len(ids), ids[-1])
                attempt.outcome = ACKNOWLEDGED

    @classmethod
    def check(cls, history: History, tree: dict) -> Iterable[str]:
        return ()
