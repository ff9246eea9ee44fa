"""The workload `sql`: all nodes write and read the same databases, in every durable journal mode and with ATTACH."""

import sqlite3
import time
from contextlib import closing

import content
from history import ACKNOWLEDGED, check_sequence
from workload import Workload, begin_writing, primary_code

# Path: (journal mode, page size). A commit in DELETE mode locks its directory, so it gets its own.
DATABASES = {
    "wal.db": ("WAL", 4096),
    "small-pages.db": ("WAL", 512),
    "delete/delete.db": ("DELETE", 4096),
    "persist.db": ("PERSIST", 1024),
    "memory.db": ("MEMORY", 4096),
    "pair/main.db": ("TRUNCATE", 4096),
}
PAIR, ATTACHED = "pair/main.db", "pair/attached.db"  # each transaction writes both


class Transactions(Workload):
    name = "sql"

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.connections = {}
        self.steps = 0
        self.seen = {}  # the last position that each open connection has read or written

    @classmethod
    def sequences(cls):
        return [*DATABASES, ATTACHED]

    @classmethod
    def prepare(cls, root):
        for name, (mode, page_size) in {**DATABASES, ATTACHED: DATABASES[PAIR]}.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            with closing(content.connect(root / name, "rwc")) as connection:
                connection.execute(f"PRAGMA page_size = {page_size}")
                connection.execute(f"PRAGMA journal_mode = {mode}")
                content.create_tables(connection)

    def connection(self, name):
        if name not in self.connections:
            connection = self.connections[name] = content.connect(self.root / name)
            self.seen[name] = 0
            try:
                if name == PAIR:
                    connection.execute("ATTACH ? AS attached", (f"{(self.root / ATTACHED).as_uri()}?mode=rw",))
                if DATABASES[name][0] != "WAL":
                    connection.execute(f"PRAGMA journal_mode = {DATABASES[name][0]}")
                # With the small cache, a large transaction writes pages before its COMMIT.
                connection.execute(f"PRAGMA cache_size = {self.choice.choice((10, 2000))}")
            except sqlite3.Error:
                self.connections.pop(name).close()
                raise
        return self.connections[name]

    def failed(self, target, error):
        connection = self.connections.pop(target, None)
        if not connection:
            return
        try:
            if primary_code(error) == sqlite3.SQLITE_BUSY:
                connection.rollback()
                self.connections[target] = connection
        finally:
            if target not in self.connections:
                connection.close()

    def step(self):
        name = self.choice.choice(list(DATABASES))
        self.write(name)
        self.steps += 1
        if self.steps % 2 and name in self.connections:
            with self.tolerating(name):
                self.connections[name].execute("PRAGMA shrink_memory")  # it has to read its pages again from the file
        name = self.choice.choice(list(DATABASES))
        with self.tolerating(name):
            self.read(name)
            chance = self.choice.random()
            if chance < 0.03:
                self.connection(name).execute("VACUUM")
            elif chance < 0.06:
                self.connection(name).execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
            elif chance < 0.12:
                self.connections.pop(name).close()

    def write(self, name):
        with self.attempt(name) as attempt:
            connection = self.connection(name)
            begin_writing(connection)
            position = attempt.facts["position"] = content.apply(connection, attempt.id)
            if name == PAIR and content.apply(connection, attempt.id, "attached") != position:
                self.journal.finding(f"a writer on {self.home} found {PAIR} and {ATTACHED} at different positions")
            if self.choice.random() < 0.05:
                connection.execute("ROLLBACK")
            else:
                attempt.decide(connection.execute, "COMMIT")
                self.seen[name] = position

    def read(self, name):
        query = """SELECT count(*), (SELECT id FROM main.log ORDER BY position DESC LIMIT 1),
                          (SELECT total(balance) FROM main.accounts) FROM main.log"""
        began = time.monotonic()
        count, last, total = self.connection(name).execute(query).fetchall()[0]
        if total:
            self.journal.finding(f"a reader of {name} on {self.home} saw part of a transaction")
        if count < self.seen[name]:
            self.journal.finding(f"a connection to {name} on {self.home} went back from {self.seen[name]} to {count}")
        self.seen[name] = count
        self.journal.saw(f"a reader on {self.home}", self.name, name, count, last)
        self.journal.read(self.home, self.name, name, count, began)

    @classmethod
    def check(cls, history, tree):
        found = {name: tree[name]["ids"] if name in tree else [] for name in cls.sequences()}
        yield from (f"{name}: {entry['problem']}" for name, entry in tree.items() if entry.get("problem"))
        if found[PAIR] != found[ATTACHED]:
            yield f"{PAIR} and {ATTACHED} hold different transactions"
        groups = history.by_target(cls.name)
        for name in DATABASES:
            yield from check_sequence(name, groups.get(name, []), found[name])
            positions = {id: position for position, id in enumerate(found[name], 1)}
            for operation in groups.get(name, []):
                read = operation.facts.get("position")
                if operation.outcome == ACKNOWLEDGED and positions.get(operation.id, read) != read:
                    yield f"{name} has {operation} at {positions[operation.id]}, but it committed at {read}"
