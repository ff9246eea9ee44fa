"""Seeded histories of SQLite's locks: processes on three nodes get the answers that they get in one local directory.

No connection has a busy timeout and one statement runs at a time, so who gets SQLITE_BUSY is no matter of time.
"""

import os
import random
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from harness import Cluster, Connection, SqlError, Workspace

PROCESSES = 5


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--commit-timeout=600"]).start()


class Process:
    """One connection to a database and to another that is attached, which it opens when it needs them."""

    def __init__(self, place, name):
        self.place, self.name, self.connection = place, name, None

    def close(self, kills=False):
        if self.connection:
            self.connection.kill9() if kills else self.connection.close()
            self.connection.process.stdout.close()  # a long history has thousands
            self.connection.process.stdin.close()
        self.connection = None

    def outcome(self, statement):
        if statement in ("close", "kill"):
            return self.close(statement == "kill")
        self.connection = self.connection or Connection(self.place, self.name)
        try:
            return self.connection.execute(statement.replace("OTHER", str(self.place.path("other-" + self.name))))
        except SqlError as error:
            return str(error)


def history(rng, length):
    """Yields (process, statement). A statement that makes no sense where it comes gets an error in both places."""
    weights = {
        "SELECT n FROM t": 8,
        "UPDATE t SET n = n + 1": 5,
        "BEGIN; SELECT n FROM t": 4,
        "BEGIN IMMEDIATE; UPDATE t SET n = n + 1": 2,
        "BEGIN EXCLUSIVE": 2,
        "ATTACH 'OTHER' AS other": 2,
        "SELECT n FROM u": 2,
        "UPDATE u SET n = n + 1": 2,
        "COMMIT": 10,
        "ROLLBACK": 4,
        "close; PRAGMA locking_mode=EXCLUSIVE; SELECT n FROM t": 0.7,
        "close": 2,
        "kill": 0.5,
    }
    active = 0
    for _ in range(length):
        process = active if rng.random() < 0.3 else rng.randrange(PROCESSES)
        statements = rng.choices(list(weights), list(weights.values()))[0]
        if statements.startswith(("BEGIN", "close; PRAGMA")):
            active = process
        for statement in statements.split("; "):
            yield process, statement
        if rng.random() < 0.15:  # or the first long lock would decide all the rest
            yield active, "close"


@pytest.mark.parametrize("journal, seed", [("delete", 1), ("delete", 2), ("wal", 3)])
def test_lock_history_ends_as_in_a_local_directory(three, db, tmp_path, soak, journal, seed):
    seed = int(os.environ.get("SEED", random.randrange(1 << 30) if soak else seed))
    disk = SimpleNamespace(path=tmp_path.joinpath, workspace=three.workspace)
    for place in disk, three.nodes[0]:
        for name, table in (db, "t"), ("other-" + db, "u"):
            with Connection(place, name, busy_ms=20000) as maker:
                maker.execute(f"PRAGMA journal_mode={journal}")
                maker.execute(f"CREATE TABLE {table} AS SELECT 0 AS n")
    pairs = [[Process(place, db) for place in (disk, three.nodes[i % 3])] for i in range(PROCESSES)]
    steps = []
    with ExitStack() as stack:
        for pair in pairs:
            for process in pair:
                stack.callback(process.close)
        for i, statement in history(random.Random(seed), 1500 if soak else 80):
            expected, seen = (process.outcome(statement) for process in pairs[i])
            steps.append(f"process {i} on node {i % 3}: {statement}: {expected}")
            assert seen == expected, "\n".join([f"SEED={seed}", *steps[-40:]])
    assert any("database is locked" in step for step in steps)
