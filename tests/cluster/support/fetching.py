"""What tests of catching up and of damage share: databases that are large enough, logs that reach back
no further, and what a node says of its fetches."""

import os
import re

from harness import Connection, SqlError, read_proc, sql, until

PAGE = 4096
QUEUE_BYTES = 8 << 20  # that a node keeps for a peer, see raftlog/net/links.c
# For a load of which only the bytes matter: SQLite makes several FUSE requests for each page, whatever its size.
# scripts/test --soak uses the default size.
LARGE_PAGES = f"PRAGMA page_size={PAGE if os.environ.get('DQLITEFS_SOAK') == '1' else 65536};"
# Of the table that fill() makes. `.sha3sum` would hide an I/O error.
DIGEST = "SELECT hex(sha3(group_concat(i || typeof(x) || hex(sha3(x))))) FROM t"
BEGUN = re.compile(r"; getting (?:it|the databases) from the leader")
REPAIRED = re.compile(r"a damaged file is repaired .* fetched_bytes=(\d+)")
DONE = re.compile(r"the snapshot transfer has finished.* compared_bytes=(\d+) fetched_bytes=(\d+)")


def fill(node, db, pages, first=1, timeout=60):
    """Rows that fill that many pages, in transactions of 8 MiB."""
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(i INTEGER PRIMARY KEY, x);", busy_ms=20000)
    for start in range(first, first + pages, 2000):
        last = min(start + 2000, first + pages) - 1
        sql(
            node,
            db,
            f"WITH RECURSIVE n(i) AS (SELECT {start} UNION ALL SELECT i + 1 FROM n WHERE i < {last})"
            " INSERT INTO t SELECT i, randomblob(3900) FROM n; PRAGMA wal_checkpoint(TRUNCATE);",
            timeout=timeout,
            busy_ms=20000,
        )


def push(node, db, what, enough):
    """Write the same few pages until it is enough."""
    sql(
        node,
        db,
        f"{LARGE_PAGES} PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(i INTEGER PRIMARY KEY, x);",
        busy_ms=20000,
    )
    for _ in range(40):
        if enough():
            return
        sql(
            node,
            db,
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500)"
            " INSERT OR REPLACE INTO t SELECT i, randomblob(3900) FROM n;"
            "PRAGMA wal_checkpoint(TRUNCATE);",
            timeout=60,
            busy_ms=20000,
        )
    until(what, enough)


def push_log(node, db, until_gone):
    """Write until the segments of `until_gone` are let go of."""
    push(node, db, "the log lets go", lambda: not any(path.exists() for path in until_gone))


def read_damaged(node, db, digest):
    """Reads all rows, which fails or gives the DIGEST from before the damage. If the kernel's read-ahead meets
    the damaged page, its repair can end before SQLite reads it."""
    try:
        assert sql(node, db, DIGEST) == digest
    except SqlError as error:
        assert re.search("I/O|malformed|open", str(error)), error


def outgrow(node, db):
    """Write until whoever has no more than this node has now must fetch. That its segments are gone does not
    say so: if the last entry in them is what the snapshot ends with, the log goes on from there."""
    next_index = node.status()["log"]["last_index"] + 1
    push(
        node,
        db,
        f"the log lets go of entry {next_index}",
        lambda: node.status()["log"]["first_index"] > next_index,
    )


def socket_bytes(workspace):
    """What the kernel holds in the connections between the nodes."""
    ports = tuple(f":{int(node.address.rsplit(':', 1)[1]):04X}" for node in workspace.nodes)
    queues = {}
    for node in filter(lambda node: node.running, workspace.nodes):  # each may have a network namespace of its own
        for line in read_proc(node.process.pid, "net/tcp").decode().splitlines()[1:]:
            _, local, remote, _, sizes, *_ = line.split()
            if local.endswith(ports) or remote.endswith(ports):
                queues[local, remote] = sum(int(size, 16) for size in sizes.split(":"))
    return sum(queues.values())


def flood(node, db):
    """Write more than the node's queue and both sockets hold for a paused peer, which then gets no later entry."""
    step, written, most_held = 2 << 20, 0, 0
    with Connection(node, db, busy_ms=60000, timeout=180) as connection:
        for statement in "PRAGMA page_size=65536", "PRAGMA journal_mode=WAL", "CREATE TABLE IF NOT EXISTS flood(x)":
            connection.execute(statement)
        while written < most_held + QUEUE_BYTES + 2 * step:
            connection.execute("REPLACE INTO flood(rowid, x) VALUES(1, randomblob(?))", step)
            written += step
            most_held = max(most_held, socket_bytes(node.workspace))


def segments(node):
    return sorted((node.data / ".dqlitefs" / "raft").glob("segment-*.log"))


def mark(node):
    return node.data / ".dqlitefs" / "unfit"


class Fetches:
    """What the log of a node says from now on."""

    def __init__(self, node):
        self.node = node
        self.skip = len(node.log_text())

    def text(self):
        return self.node.log_text()[self.skip :]

    def begun(self):
        return len(BEGUN.findall(self.text()))

    def done(self):
        """[(compared, fetched)] in pages"""
        return [(int(a) // PAGE, int(b) // PAGE) for a, b in DONE.findall(self.text())]

    def wait(self, timeout=60):
        until(f"{self.node} has its databases", self.done, timeout)
        return self.done()[-1]

    def wait_repaired(self, timeout=60):
        """The pages that the repair of a damaged file has fetched."""
        until(f"{self.node} has repaired a file", lambda: REPAIRED.search(self.text()), timeout)
        return int(REPAIRED.search(self.text())[1]) // PAGE
