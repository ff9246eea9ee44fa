"""Each kind of FUSE request is held while one event happens. Then the cache must equal the file, and no commit may be missing.

tests/places/hosts/test_kernels.py runs this file under Debian's kernels.
"""

import os
import subprocess
from contextlib import suppress
from dataclasses import dataclass

import pytest

import races
from harness import PROGRAM, flip, until
from races import ANSWERED, FLUSH, FSYNC, QUICKLY, READ, SETATTR, WRITE, Failed, Incoherent, call

stages, stage_with = races.stages, races.stage_with

PAGE, FRAME, ROWS = 4096, 4120, 12
COUNT_UP = "UPDATE t SET n = n + 1"
SPARE_PAGE = PAGE  # the offset of a page that no commit changes
ROW_PAGE = 5 * PAGE  # and of one that each does
WAL_END = 32 + ROWS * FRAME  # after one commit
HAS_DIRECT_MAPPINGS = tuple(map(int, os.uname().release.split(".")[:2])) >= (6, 6)


@dataclass(frozen=True)
class Request:
    journal_mode: str
    action: str  # a statement, "read" or "close"
    opcode: int
    suffix: str = ""  # of the file's name
    byte: int = -1
    where: int = races.ARRIVED
    checkpoint: str = "RESTART"  # the last step before; with "", the -wal has one commit


REQUESTS = {
    "read": Request("wal", "read", READ, "", ROW_PAGE),
    "read_reply": Request("delete", "read", READ, "", ROW_PAGE, ANSWERED),
    "wal_read_reply": Request("wal", "read", READ, "-wal", WAL_END - 1, ANSWERED, checkpoint=""),
    "page_write": Request("delete", COUNT_UP, WRITE, "", ROW_PAGE),
    "frame_write": Request("wal", COUNT_UP, WRITE, "-wal", 32 + 3 * FRAME - 1),
    "last_write": Request("wal", COUNT_UP, WRITE, "-wal", WAL_END - 1),
    "growing_write": Request("wal", COUNT_UP, WRITE, "-wal", 32, checkpoint="TRUNCATE"),
    "checkpoint_write": Request("wal", "PRAGMA wal_checkpoint(FULL)", WRITE, "", ROW_PAGE, checkpoint=""),
    "wal_truncation": Request("wal", "PRAGMA wal_checkpoint(TRUNCATE)", SETATTR, "-wal", checkpoint=""),
    "journal_truncation": Request("truncate", COUNT_UP, SETATTR, "-journal"),
    "fsync": Request("delete", COUNT_UP, FSYNC),
    "wal_fsync": Request("wal", COUNT_UP, FSYNC, "-wal", checkpoint=""),
    "close": Request("wal", "close", FLUSH, "-wal", checkpoint=""),
}


class Race:
    """A database whose rows each fill a page, and count the commits. "reader" has it mapped, and "victim" makes the request."""

    def __init__(self, stage, db, request):
        self.stage, self.db, self.request = stage, db, request
        self.path, self.remote_path = stage.node.path(db), stage.other.path(db)
        self.file = stage.node.path(db + request.suffix)
        self.files = [self.path] + [stage.node.path(db + "-wal")] * (request.journal_mode == "wal")
        self.counts = {1}  # those that the rows may show
        rows = ",".join(["(0, zeroblob(3000))"] * ROWS)
        tables = "CREATE TABLE spare(x)", "CREATE TABLE t(n, padding)", f"INSERT INTO t VALUES {rows}"
        self.sql("victim", f"PRAGMA journal_mode={request.journal_mode}", "BEGIN IMMEDIATE", *tables, "COMMIT")
        self.sql("reader", "PRAGMA mmap_size=16000000", "SELECT sum(n) FROM t")
        self.sql("victim", "PRAGMA wal_checkpoint(TRUNCATE)", "UPDATE t SET n = 1")
        if request.checkpoint:
            self.sql("victim", f"PRAGMA wal_checkpoint({request.checkpoint})")
        stage.cluster.wait_shown(db)
        self.check()

    def sql(self, role, *statements):
        return self.stage.actor(role)(call("sql", self.remote_path if role == "remote" else self.path, *statements))

    def count_up(self, is_certain=True):
        self.counts = {count + 1 for count in self.counts} | (set() if is_certain else self.counts)

    def run(self, event):
        """An event is a generator, which goes on after the release."""
        stage, request, victim = self.stage, self.request, self.stage.actor("victim")
        expression = "close()" if request.action == "close" else call("sql", self.path, request.action)
        if request.action == "read":
            stage.actor("reader")(call("sql", self.path, "PRAGMA mmap_size=0", "SELECT 1 FROM spare"))
            stage.actor("watcher")(call("evict", self.file))
            expression = f"len(os.pread({call('fd', self.file)}, 1, {request.byte}))"
        steps = event(self)
        next(steps)
        with stage.held(victim, expression, request.opcode, self.file, request.where, request.byte):
            next(steps)
            for number, path in enumerate(self.files):
                stage.attempt(f"refiller {number}", call("refill", path))
        if "victim" in stage.actors:
            victim.result()
        if request.action == COUNT_UP:
            self.count_up(is_certain="victim" in stage.actors)
        next(steps, None)
        stage.finish()
        self.sql("reader", "PRAGMA mmap_size=16000000")
        self.check()
        self.sql("reader", COUNT_UP)  # it would build on an outdated page
        self.count_up()
        self.check()
        self.check_rows("remote")

    def check_rows(self, role):
        rows = self.sql(role, "PRAGMA shrink_memory", "SELECT n, count(*) FROM t GROUP BY n")
        if rows not in [[(count, ROWS)] for count in self.counts]:
            raise Incoherent(f"the {role} finds (count, rows) {rows}, and not one of the counts {self.counts}")
        self.counts = {rows[0][0]}

    def check(self):
        self.sql("reader", "SELECT 1 FROM spare")  # rolls a journal back
        self.stage.cluster.wait_shown(self.db)
        self.stage.check_cache(*self.files)
        self.check_rows("reader")


# ---- events: each prepares, yields, happens beside the held request, yields, and ends


def remote_commit(race):
    stage, node = race.stage, race.stage.node
    version = node.database(race.db)["version"]
    yield
    remote = stage.actor("remote")
    remote.begin(call("sql", race.remote_path, "BEGIN IMMEDIATE", COUNT_UP, "COMMIT"))
    if race.request.action != "read":  # a close holds the PENDING lock
        until("the other node waits for the writer", lambda: node.database(race.db)["delegation"]["waiting"], pause=QUICKLY)
        assert not remote.has_ended()
    else:
        stage.happens("the commit is shown", lambda: has_shown(node.database(race.db), version))
    yield
    remote.result()
    race.count_up()


def has_shown(entry, version):
    return entry["version"] > version and not entry["behind"]


def new_attributes(race):
    stage = race.stage
    yield
    stage.actor("remote")(call("os.chown", race.remote_path, 12, 34))
    looker = stage.actor("looker")
    looker.begin(call("await_owner", race.path, 12))
    stage.happens("the node shows the owner", looker.has_ended, looker)
    yield


def handover(race):
    stage = race.stage
    yield
    command = [PROGRAM, "transfer", stage.node.mnt, "--to", stage.other.address, "--keep", "0"]
    transfer = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    stage.workspace.children.append(transfer)
    stage.happens("the other node leads", lambda: stage.other.status()["role"] == "leader")
    yield
    output = transfer.communicate(timeout=60)[0]
    assert transfer.returncode == 0, output


def repair(race):
    stage, backing = race.stage, race.stage.node.data / race.db
    yield
    sound = backing.read_bytes()[SPARE_PAGE : SPARE_PAGE + PAGE]
    flip(backing, SPARE_PAGE + 100)
    prober = stage.actor("prober")
    with suppress(Failed):
        assert prober(call("direct", race.path, SPARE_PAGE, PAGE)) == sound

    def is_repaired():
        return backing.read_bytes()[SPARE_PAGE : SPARE_PAGE + PAGE] == sound

    stage.happens("the page is repaired", is_repaired)
    yield
    until("the page is repaired", is_repaired)


def drop_of_pages(race):
    stage = race.stage
    yield
    for number, path in enumerate(race.files):
        stage.actor(f"dropper {number}")(call("fd", race.path))  # only who has the database open may write its -wal
        stage.attempt(f"dropper {number}", call("drop" if HAS_DIRECT_MAPPINGS else "evict", path))
    yield


def kill(race):
    yield
    process = race.stage.kill("victim")
    yield
    assert process.wait(60) == -9


EVENTS = [remote_commit, new_attributes, handover, repair, drop_of_pages, kill]


@pytest.mark.parametrize("event", EVENTS)
@pytest.mark.parametrize("held", REQUESTS)
def test_event_beside_a_held_request_leaves_cache_and_rows_right(stage_with, db, held, event):
    Race(stage_with(), db, REQUESTS[held]).run(event)


@pytest.mark.parametrize(
    "plant, held, event",
    [
        ("attributes-drop-pages", "checkpoint_write", new_attributes),
        ("attributes-drop-pages", "page_write", new_attributes),
        ("refill-unnoticed", "last_write", drop_of_pages),
        ("refill-unnoticed", "page_write", drop_of_pages),
        ("refill-unnoticed", "page_write", repair),
        ("refill-unnoticed", "checkpoint_write", repair),
        ("pages-stay", "read_reply", remote_commit),
    ],
)
def test_planted_fault_is_caught(stage_with, db, plant, held, event):
    stage = stage_with()
    race = Race(stage, db, REQUESTS[held])
    stage.gate(f"plant {plant}")
    with pytest.raises(Incoherent):
        race.run(event)
