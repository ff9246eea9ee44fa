"""Files and databases that can be checked by themselves, and the description of a tree of them.

Each holds a list of operation ids, with padding that follows from the id. A regular file is a series of records. A
database has one row of `log` for each transaction, and its other tables follow from that list.

    content.py DIR    prints the description of a tree as JSON
"""

import hashlib
import json
import os
import random
import re
import sqlite3
import stat
import sys
import zlib
from contextlib import closing
from pathlib import Path

ACCOUNTS = 8
PADS = 16
SIDE_FILES = ("-wal", "-shm", "-journal")
SUPER_JOURNAL = re.compile(r"\.db-mj[0-9A-F]{6}9[0-9A-F]{2}$")  # that of a killed writer may stay on its node
DATABASE_HEADER = b"SQLite format 3\0"
SMALLEST_PAGE_BYTES = 512
TABLES = (
    "log(position INTEGER PRIMARY KEY, id TEXT UNIQUE)",
    "accounts(number INTEGER PRIMARY KEY, balance INTEGER)",
    "pads(number INTEGER PRIMARY KEY, id TEXT, bytes BLOB)",
)


def padding(id, size):
    return random.Random(id).randbytes(size)


def record(id, size):
    head = f"{id} {size}\n".encode()
    return head + padding(id, size - len(head))


def parse_records(data):
    """Returns (ids, problem). The problem is None if the data is whole records."""
    ids, at = [], 0
    while at < len(data):
        words = data[at : at + 64].partition(b"\n")[0].decode(errors="replace").split(" ")
        size = int(words[1]) if len(words) == 2 and words[1].isascii() and words[1].isdigit() else 0
        if not 64 <= size <= len(data) - at or data[at : at + size] != record(words[0], size):
            return ids, f"torn at byte {at} of {len(data)}, SHA-256 {hashlib.sha256(data).hexdigest()}"
        ids.append(words[0])
        at += size
    return ids, None


def effects(id):
    """Returns what a transaction does: [(account, amount)], the pad that it replaces, and the size of that pad."""
    choice = random.Random(zlib.crc32(id.encode()))
    amount = choice.randrange(1, 100)
    moves = list(zip(choice.sample(range(ACCOUNTS), 2), (amount, -amount)))
    return moves, choice.randrange(PADS), choice.choice((10, 10, 300, 3000, 9000, 9000, 120000))


def create_tables(connection, schema="main"):
    for table in TABLES:
        connection.execute(f"CREATE TABLE IF NOT EXISTS {schema}.{table}")


def create_counters(connection, rows, row_bytes):
    """Adds a table in which each transaction has to count up every row."""
    connection.execute("CREATE TABLE IF NOT EXISTS counters(number INTEGER PRIMARY KEY, count INTEGER, bytes BLOB)")
    connection.executemany("REPLACE INTO counters VALUES(?, 0, zeroblob(?))", [(i, row_bytes) for i in range(rows)])


def counters_problem(connection):
    """Returns None if every counter equals the number of transactions."""
    query = "SELECT min(count), max(count), (SELECT ifnull(max(position), 0) FROM log) FROM counters"
    least, most, commits = connection.execute(query).fetchall()[0]
    return None if least == most == commits else f"its counters are {least} to {most} after {commits} commits"


def apply(connection, id, schema="main"):
    """Adds an operation inside the open transaction. Returns its position, from 1. Each write depends on a read."""
    moves, pad, size = effects(id)
    position = connection.execute(f"SELECT ifnull(max(position), 0) + 1 FROM {schema}.log").fetchall()[0][0]
    connection.execute(f"INSERT INTO {schema}.log VALUES(?, ?)", (position, id))
    balances = dict(connection.execute(f"SELECT number, balance FROM {schema}.accounts"))
    for account, amount in moves:
        connection.execute(f"REPLACE INTO {schema}.accounts VALUES(?, ?)", (account, balances.get(account, 0) + amount))
    connection.execute(f"REPLACE INTO {schema}.pads VALUES(?, ?, ?)", (pad, id, padding(id, size)))
    return position


def connect(path, mode="rw"):
    return sqlite3.connect(f"{Path(path).absolute().as_uri()}?mode={mode}", uri=True, timeout=2, isolation_level=None)


def parse_database(connection):
    """Returns (ids, problem)."""
    connection.execute("BEGIN")
    verdict = connection.execute("PRAGMA integrity_check").fetchall()[0][0]
    if verdict != "ok":
        return [], verdict
    if not connection.execute("SELECT 1 FROM sqlite_master").fetchall():
        return [], None
    rows = connection.execute("SELECT position, id FROM log ORDER BY position").fetchall()
    ids = [id for _, id in rows]
    if [position for position, _ in rows] != list(range(1, len(rows) + 1)):
        return ids, "its log has a gap"
    balances, pads = {}, {}
    for id in ids:
        moves, pad, size = effects(id)
        pads[pad] = (id, size)
        for account, amount in moves:
            balances[account] = balances.get(account, 0) + amount
    if dict(connection.execute("SELECT number, balance FROM accounts")) != balances:
        return ids, "its accounts do not follow from its log"
    wanted = {(pad, id, padding(id, size)) for pad, (id, size) in pads.items()}
    if set(connection.execute("SELECT number, id, bytes FROM pads")) != wanted:
        return ids, "its pads do not follow from its log"
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'counters'").fetchall():
        return ids, counters_problem(connection)
    return ids, None


def holding(kind, ids, problem=None):
    return {"kind": kind, "ids": ids, "problem": problem}


def directory(mode):
    return {"kind": "directory", "mode": mode}


def link(target):
    return {"kind": "link", "target": target}


def is_database(root, path):
    """The name decides, except in the workload `posix`. Under any name, its calls write a few letters and digits, also
    over the first four bytes of a database (tests/posix/round.c). Any other damage there is not theirs."""
    if path.suffix != ".db" or path.relative_to(root).parts[0] != "posix":
        return path.suffix == ".db"
    data = path.read_bytes()
    is_overwritten = re.match(rb"(?!SQLi)[0-9A-Za-z]{4}te format 3\0", data)
    return data.startswith(DATABASE_HEADER) or (len(data) >= SMALLEST_PAGE_BYTES and not is_overwritten)


def describe(root, path):
    """Returns None for a file or database that holds no operation: a refused write may leave one."""
    mode = path.lstat().st_mode
    if stat.S_ISDIR(mode):
        return directory(stat.S_IMODE(mode))
    if stat.S_ISLNK(mode):
        return link(os.readlink(path))
    if is_database(root, path):
        with closing(connect(path)) as connection:
            kind, (ids, problem) = "database", parse_database(connection)
    else:
        kind, (ids, problem) = "file", parse_records(path.read_bytes())
    return holding(kind, ids, problem) if ids or problem else None


def survey(root):
    """Returns {path below the root: description}. Nothing may write to the tree meanwhile."""

    def fail(error):
        raise error

    found = {}
    for folder, folders, files in os.walk(root, onerror=fail):
        for path in (Path(folder, name) for name in folders + files):
            is_own = path.name.endswith((*SIDE_FILES, ".ballast")) or path.name.startswith("etilqs_")
            if not is_own and not SUPER_JOURNAL.search(path.name):
                try:
                    found[str(path.relative_to(root))] = describe(root, path)
                except sqlite3.Error as error:
                    raise OSError(f"{path}: {error}") from None
    return {name: entry for name, entry in found.items() if entry}


def differences(left, right):
    """Describes the first paths in which two surveys differ. Empty if they are equal."""
    names = [name for name in sorted(left.keys() | right.keys()) if left.get(name) != right.get(name)]
    return "; ".join(f"{name} is {brief(left.get(name))}, not {brief(right.get(name))}" for name in names[:3])


def brief(entry):
    if not entry:
        return "missing"
    if entry["kind"] == "directory":
        return f"a directory of mode {entry['mode']:o}"
    if entry["kind"] == "link":
        return f"a link to {entry['target']}"
    problem = f" ({entry['problem']})" if entry["problem"] else ""
    return f"a {entry['kind']} of {len(entry['ids'])} operations that ends with {entry['ids'][-2:]}{problem}"


if __name__ == "__main__":
    json.dump(survey(Path(sys.argv[1])), sys.stdout)
