"""The scrub reads all files once in a period, and a restart continues both the pass and the period."""

import os
import re
import sqlite3
import struct
from contextlib import closing

import pytest
from conditions import check_notice, provokes
from fetching import PAGE, fill
from harness import Node, flip, until

FINISHED, DAMAGED = "the scrub has finished a pass", "a page of a database file is damaged"


def record(node):
    """(is the pass complete, its offset in the current file), as walrepl/repair/scrub_record.c stores them"""
    path = node.data / ".dqlitefs/scrub"
    content = path.read_bytes() if path.exists() else b""
    offset, flags = struct.unpack_from("<QQ", content, 24) if content else (0, 0)
    return bool(flags & 1), offset


def restart(node, *options):
    """Returns a function for the daemon log since then."""
    if node.process.poll() is None:
        node.stop()
    known = len(node.log_text())
    node.options = list(options)
    node.start()
    return lambda: node.log_text()[known:]


def scrub_reads(node):
    """In bytes."""
    for thread in os.scandir(f"/proc/{node.process.pid}/task"):
        with open(f"{thread.path}/comm") as name, open(f"{thread.path}/io") as io:
            if name.read() == "scrub\n":
                return int(io.readline().split()[1])
    return 0


@pytest.fixture
def node(workspace):
    """It has one database of 10 MB, and has never scrubbed."""
    node = Node(workspace, "n1", options=["--scrub-period=never"]).start()
    fill(node, "a.db", 2500)
    return node


@provokes("damage-found")
def test_restart_continues_the_pass_and_then_the_period(node):
    size = node.path("a.db").stat().st_size
    assert scrub_reads(node) == 0
    restart(node, "--scrub-rate=1M")
    until("the pass has begun", lambda: scrub_reads(node) > PAGE)
    node.stop()
    is_complete, offset = record(node)
    assert not is_complete and offset > 0
    flip(node.data / "a.db", PAGE * 10 + 100)  # where the pass has been

    log = restart(node, "--scrub-rate=1G")
    until("the pass ends", lambda: FINISHED in log())
    assert size - offset <= scrub_reads(node) < size - offset + PAGE

    restart(node, "--scrub-rate=1G")
    node.stop()
    assert record(node)[0], "a start within the period has begun a pass"
    assert DAMAGED not in node.log_text()

    log = restart(node, "--scrub-period=1s")
    until("the next pass finds the damage", lambda: DAMAGED in log() and FINISHED in log())
    check_notice(node, "damage-found")

    log = restart(node)
    until("a restart finds the damage again, within the period", lambda: DAMAGED in log())


def test_damaged_record_begins_a_pass(node):
    (node.data / ".dqlitefs/scrub").write_bytes(b"\1" * 48)
    log = restart(node, "--scrub-rate=1G")
    until("a pass ends", lambda: FINISHED in log())
    assert scrub_reads(node) >= node.path("a.db").stat().st_size


def test_damage_is_found_again_after_a_restart_within_the_pass(node):
    fill(node, "b.db", 2500)
    node.stop()
    flip(node.data / "a.db", PAGE * 100 + 100)
    flip(node.data / "b.db", PAGE * 2400 + 100)
    log = restart(node, "--scrub-rate=1M")
    until("the first is found", lambda: DAMAGED in log())
    passed = scrub_reads(node)
    until("the pass has left it", lambda: scrub_reads(node) > passed + 10 * PAGE or FINISHED in log())
    log = restart(node, "--scrub-rate=1G")
    until("both are found", lambda: all(re.search(f"{DAMAGED}.*{name}", log()) for name in ("a.db", "b.db")))


def test_file_that_stays_busy_is_named(node):
    log = restart(node, "--scrub-rate=1G", "--scrub-period=1s")
    with closing(sqlite3.connect(node.path("busy.db"), isolation_level=None)) as connection:
        connection.executescript("CREATE TABLE t(x); PRAGMA cache_size=1; BEGIN; INSERT INTO t VALUES(zeroblob(1e6));")
        until("the pass gives up", lambda: re.search("the scrub could not check all of a file.*name=busy.db", log()))
