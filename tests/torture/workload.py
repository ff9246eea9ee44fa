"""What all workloads share, and the rule that turns an error into an outcome (docs/guarantees.md)."""

import errno
import os
import sqlite3
from contextlib import contextmanager, suppress

from history import ACKNOWLEDGED, REFUSED, UNKNOWN

# After one of these, the system call has changed nothing. Any other error leaves its outcome unknown.
REFUSING_ERRNOS = (errno.EROFS, errno.EBUSY, errno.ENOENT, errno.EEXIST, errno.ENOTEMPTY, errno.EXDEV)
RENAME_REFUSING_ERRNOS = (*REFUSING_ERRNOS, errno.ESTALE)  # another node has changed one of the names
REFUSING_CODES = (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_FULL)
CORRUPT_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_CONSTRAINT)


def is_like_setup():
    """Are the nodes mounted with the options of `setup`, so that only the leader writes? main.py tells its clients."""
    return os.environ.get("DQLITEFS_TORTURE_SETUP") == "1"


def begin_writing(connection):
    connection.execute("BEGIN IMMEDIATE" if is_like_setup() else "BEGIN")


def primary_code(error):
    return getattr(error, "sqlite_errorcode", 0) & 0xFF


def is_refusal(call, error):
    errnos = RENAME_REFUSING_ERRNOS if call is os.rename else REFUSING_ERRNOS
    return error.errno in errnos if isinstance(error, OSError) else primary_code(error) in REFUSING_CODES


def probe(directory):
    """Fails on a dead mount. An operation that begins with this is then known to be refused, instead of unknown."""
    os.statvfs(directory)


class Attempt:
    """One operation in progress. An error before its deciding call refuses it, whatever the error is."""

    def __init__(self, id):
        self.id = id
        self.outcome = REFUSED
        self.facts = {}

    def decide(self, call, *arguments):
        """Makes the one call that commits the operation."""
        try:
            call(*arguments)
        except (OSError, sqlite3.Error) as error:
            self.outcome = REFUSED if is_refusal(call, error) else UNKNOWN
            raise
        self.outcome = ACKNOWLEDGED

    def write(self, path, data, flags=os.O_TRUNC, sync=True):
        """Commits the operation by writing a file. Without `sync`, close() acknowledges it."""
        opened = []
        self.decide(lambda: opened.append(os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o644)))
        self.outcome = UNKNOWN
        try:
            while data:
                data = data[os.write(opened[0], data) :]
            if sync:
                os.fsync(opened[0])
                self.outcome = ACKNOWLEDGED
        finally:
            os.close(opened[0])
        self.outcome = ACKNOWLEDGED


class Workload:
    """An instance runs in a client process. It works only below the directory `name`, which does not exist in an
    unmounted mount point, so a write cannot succeed there by mistake."""

    name = ""
    writes = True  # if not, its operations are no sign of progress

    def __init__(self, journal, choice, mounts, home, scratch):
        self.journal = journal
        self.choice = choice  # a random.Random
        self.mounts = mounts  # {node: mount point}
        self.home = home  # the client's own node
        self.scratch = scratch  # a directory outside the mounts
        self.root = mounts[home] / self.name

    @classmethod
    def prepare(cls, root):
        """Creates what the clients expect. It is repeated after an error."""
        root.mkdir(exist_ok=True)

    def step(self):
        """Performs one operation, or a few."""
        raise NotImplementedError

    @classmethod
    def check(cls, history, tree):
        """Yields the findings, given the final survey of the workload's directory."""
        raise NotImplementedError

    @classmethod
    def sequences(cls):
        """Returns the files whose list of operations only grows."""
        return []

    @contextmanager
    def attempt(self, target, node=None):
        """Records one operation, and absorbs its error."""
        attempt = Attempt(self.journal.next_id())
        self.journal.begin(attempt.id, node or self.home, target)
        with self.tolerating(target, attempt.facts):
            yield attempt
        attempt.outcome = self.journal.end(attempt.id, attempt.outcome, **attempt.facts)

    @contextmanager
    def tolerating(self, target, facts=None):
        """A fault may cause any error, except one that reports wrong content."""
        try:
            yield
        except (OSError, sqlite3.Error) as error:
            if facts is not None:
                facts["error"] = error.strerror if isinstance(error, OSError) else str(error)
            if primary_code(error) in CORRUPT_CODES:
                self.journal.finding(f"{target} on {self.home}: {error}")
            with suppress(OSError, sqlite3.Error):
                self.failed(target, error)

    def failed(self, target, error):
        """Recovers from an error, as an application would."""
