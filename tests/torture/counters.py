"""The workload `counters`: one node at a time changes many pages in each commit, and reads them again from the file.

A wrong page in the kernel's cache shows only to a connection that has forgotten its own copy, and only until the next
commit of another node replaces it. So a node keeps a database for a whole turn.
"""

import random
import time
from contextlib import closing
from pathlib import Path
from sqlite3 import Connection
from typing import Collection, Iterator

import content
from history import History, check_sequence
from workload import Workload, begin_writing

# Path: (journal mode, page size). A write of a small page covers only a part of a page of the kernel.
DATABASES = {"wal.db": ("WAL", 4096), "small-pages.db": ("WAL", 1024), "persist.db": ("PERSIST", 4096)}
ROWS = 24  # each fills a page
TURN_SECONDS = 0.5


def current_turn() -> int:
    """All clients share the clock, so they agree on this number."""
    return int(time.monotonic() / TURN_SECONDS)


def database_of(turn: int) -> str:
    return random.Random(turn).choice(list(DATABASES))


def writer_of(turn: int, nodes: Collection[str]) -> str:
    return list(nodes)[turn % len(nodes)]


class Counters(Workload):
    name = "counters"

    @classmethod
    def sequences(cls) -> list[str]:
        return list(DATABASES)

    @classmethod
    def prepare(cls, root: Path) -> None:
        root.mkdir(exist_ok=True)
        for name, (mode, page_size) in DATABASES.items():
            with closing(content.connect(root / name, "rwc")) as connection:
                connection.execute(f"PRAGMA page_size = {page_size}")
                connection.execute(f"PRAGMA journal_mode = {mode}")
                connection.execute("BEGIN IMMEDIATE")
                content.create_tables(connection)
                content.create_counters(connection, ROWS, page_size * 2 // 3)
                connection.execute("COMMIT")

    def step(self) -> None:
        turn = current_turn()
        if writer_of(turn, self.mounts) != self.home:
            return
        name = database_of(turn)
        with self.tolerating(name), closing(content.connect(self.root / name)) as connection:
            if DATABASES[name][0] != "WAL":
                connection.execute(f"PRAGMA journal_mode = {DATABASES[name][0]}")
            # The shorter the way from a write to the next read, the rarer is a further drop that hides a wrong page.
            connection.execute("PRAGMA synchronous = OFF")
            while current_turn() == turn and (position := self.write(connection, name)):
                self.read_again(connection, name, position)
                # After RESTART, the next commit overwrites frames that a reader can still find in the -wal.
                connection.execute(f"PRAGMA wal_checkpoint({self.choice.choice(('RESTART', 'TRUNCATE'))})").fetchall()
                self.read_again(connection, name, position)

    def write(self, connection: Connection, name: str) -> int:
        """Returns the position of its commit, or 0 after an error."""
        with self.attempt(name) as attempt:
            begin_writing(connection)
            position = content.apply(connection, attempt.id)
            connection.execute("UPDATE counters SET count = count + 1")
            attempt.decide(connection.execute, "COMMIT")
        return 0 if "error" in attempt.facts else position

    def read_again(self, connection: Connection, name: str, position: int) -> None:
        connection.execute("PRAGMA shrink_memory")
        if problem := content.counters_problem(connection):
            self.journal.finding(f"{name} on {self.home}: {problem}")
        elif not connection.execute("SELECT 1 FROM log WHERE position = ?", (position,)).fetchall():
            self.journal.finding(f"{name} on {self.home}: a connection does not find its own commit {position}")

    @classmethod
    def check(cls, history: History, tree: dict) -> Iterator[str]:
        yield from (f"{name}: {entry['problem']}" for name, entry in tree.items() if entry.get("problem"))
        groups = history.by_target(cls.name)
        for name in DATABASES:
            yield from check_sequence(name, groups.get(name, []), tree[name]["ids"] if name in tree else [])
