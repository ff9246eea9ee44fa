"""The workload `shared`: all nodes write the same regular files, and rely on the rules of one machine.

Three files only grow, each by another rule: O_APPEND, a lock file as git uses it, and fcntl, or flock with
--setup. Besides, the nodes race to create the same names with O_EXCL.
"""

import fcntl
import os
import stat
import time
from contextlib import contextmanager, suppress

import content
from history import ACKNOWLEDGED, UNKNOWN, check_sequence
from workload import Workload, is_like_setup, probe

APPENDED, BRANCH, LOCKED = "appended", "branch", "locked"
RECORD_BYTES = 64  # divides the page size, so the kernel never splits a write
RACE_SECONDS = 1  # each such period has one name to win
RACE_WAIT_SECONDS = 0.25


@contextmanager
def opened(path, flags):
    fd = os.open(path, flags, 0o644)
    try:
        yield fd
    finally:
        os.close(fd)


class SharedFiles(Workload):
    name = "shared"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        os.umask(0)

    @classmethod
    def sequences(cls):
        return [APPENDED, BRANCH, LOCKED]

    @classmethod
    def prepare(cls, root):
        root.mkdir(exist_ok=True)
        for name in cls.sequences():
            (root / name).touch()

    def step(self):
        name = self.choice.choice(self.sequences())
        write = {APPENDED: self.append, BRANCH: self.update_branch, LOCKED: self.write_under_lock}[name]
        with self.attempt(name) as attempt:
            probe(self.root)
            write(attempt, content.record(attempt.id, RECORD_BYTES))
        self.read(self.choice.choice(self.sequences()))
        if -time.monotonic() % RACE_SECONDS < RACE_WAIT_SECONDS:
            self.race()

    def append(self, attempt, record):
        attempt.write(self.root / APPENDED, record, os.O_APPEND, sync=self.choice.random() < 0.5)

    def update_branch(self, attempt, record):
        lock = self.root / f"{BRANCH}.lock"
        # All nodes share the lock file. Its mode tells which node has made it.
        mode = 0o640 | list(self.mounts).index(self.home)
        with suppress(FileNotFoundError):
            if stat.S_IMODE(lock.stat().st_mode) == mode:
                lock.unlink()  # of an attempt that failed; a node has only one such client
        with open(lock, "xb", opener=lambda path, flags: os.open(path, flags, mode)) as file:
            file.write((self.root / BRANCH).read_bytes() + record)
        attempt.decide(os.rename, lock, self.root / BRANCH)

    def write_under_lock(self, attempt, record):
        with opened(self.root / LOCKED, os.O_RDWR) as fd:
            (fcntl.flock if is_like_setup() else fcntl.lockf)(fd, fcntl.LOCK_EX)
            end = os.fstat(fd).st_size
            time.sleep(self.choice.choice((0, 0, 0.02)))
            attempt.outcome = UNKNOWN
            os.pwrite(fd, record, end)
            os.fsync(fd)
            attempt.outcome = ACKNOWLEDGED

    def read(self, name):
        began = time.monotonic()
        with self.tolerating(name):
            ids, problem = content.parse_records((self.root / name).read_bytes())
            if problem:
                self.journal.finding(f"a reader of {name} on {self.home} found it {problem}")
            # The holder of a delegation shows appends that it has not committed, so a sight need not be a prefix.
            self.journal.read(self.home, self.name, name, len(ids), began)

    def race(self):
        period = int(time.monotonic() // RACE_SECONDS) + 1
        time.sleep(max(0, period * RACE_SECONDS - time.monotonic()))
        name = f"prize{period}"
        with self.attempt(name) as attempt:
            probe(self.root)
            with opened(self.root / name, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as fd:
                attempt.facts["won"] = True
                attempt.outcome = UNKNOWN
                os.write(fd, content.record(attempt.id, RECORD_BYTES))
            attempt.outcome = ACKNOWLEDGED

    @classmethod
    def check(cls, history, tree):
        for name, operations in history.by_target(cls.name).items():
            entry = tree.get(name, content.holding("file", []))
            if entry["problem"]:
                yield f"{name} is {content.brief(entry)}"
            winners = [str(operation) for operation in operations if "won" in operation.facts]
            if len(winners) > 1:
                yield f"{name} has several winners: {', '.join(winners)}"
            yield from check_sequence(name, operations, entry["ids"])
