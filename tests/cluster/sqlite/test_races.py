"""Each kind of FUSE request is held while one event happens. The cache must then equal the file, and lack no commit.

tests/places/hosts/test_kernels.py runs this file under Debian's kernels.
"""

import os
import re
import subprocess
from contextlib import suppress
from dataclasses import dataclass

import pytest

import races
from harness import PROGRAM, flip, until
from races import ANSWERED, FLUSH, FSYNC, QUEUED, QUICKLY, READ, SETATTR, WRITE, Failed, Incoherent, call, sleepers

stages, stage_with = races.stages, races.stage_with

PAGE, FRAME, ROWS = 4096, 4120, 12
COUNT_UP = "UPDATE t SET n = n + 1"
MAP = "PRAGMA mmap_size=16000000"
SPARE_PAGE = PAGE  # the offset of a page that no commit changes
ROW_PAGE = 5 * PAGE  # and of one that each does
WAL_END = 32 + ROWS * FRAME  # after one commit
CACHES_FILES = "--reads=fresh"  # with strict reads, only mappings use the cache of a regular file
HAS_DIRECT_MAPPINGS = tuple(map(int, os.uname().release.split(".")[:2])) >= (6, 6)


@dataclass(frozen=True)
class Request:
    journal_mode: str  # "" for a regular file
    action: str  # "read", "close", a statement, or for a regular file "write" or "truncate"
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
    "file_read_reply": Request("", "read", READ, "", ROW_PAGE, ANSWERED),
    "file_write": Request("", "write", WRITE, "", ROW_PAGE),
    "file_truncation": Request("", "truncate", SETATTR),
    "file_fsync": Request("", "write", FSYNC),
    "file_close": Request("", "close", FLUSH),
}


class Race:
    """The actor "victim" makes the request, and "remote" works on another node."""

    def __init__(self, stage, name, request):
        self.stage, self.name, self.request = stage, name, request
        self.path, self.remote_path = stage.node.path(name), stage.other.path(name)
        self.file = stage.node.path(name + request.suffix)
        self.files = [self.path] + [stage.node.path(name + "-wal")] * (request.journal_mode == "wal")
        self.allowed_error = None  # what the event may make the victim's call fail with, as a regular expression
        self.prepare()

    def run(self, event):
        stage, request, victim = self.stage, self.request, self.stage.actor("victim")
        steps = event(self)
        next(steps)
        if request.action == "read":
            victim(call("fd", self.file))
            self.unmap()
            stage.actor("watcher")(call("evict", self.file))
            expression = f"len(os.pread({call('fd', self.file)}, 1, {request.byte}))"
        else:
            expression = self.begin()
        with stage.held(victim, expression, request.opcode, self.file, request.where, request.byte):
            next(steps)
            for number, path in enumerate(self.files):
                stage.attempt(f"refiller {number}", call("refill", path))
        is_acknowledged = "victim" in stage.actors and self.succeeds(victim)
        next(steps, None)
        stage.finish()
        self.end(is_acknowledged)

    def succeeds(self, victim):
        try:
            victim.result()
        except Failed as error:
            if not self.allowed_error or not re.search(self.allowed_error, str(error)):
                raise
            return False
        return True

    def unmap(self):
        """Takes the files out of all mappings but the watcher's."""


class DatabaseRace(Race):
    """Each row fills a page, and counts the commits. The actor "reader" has a connection with mmap_size."""

    def prepare(self):
        rows = ",".join(["(0, zeroblob(3000))"] * ROWS)
        tables = "CREATE TABLE spare(x)", "CREATE TABLE t(n, padding)", f"INSERT INTO t VALUES {rows}"
        self.sql("victim", f"PRAGMA journal_mode={self.request.journal_mode}", "BEGIN IMMEDIATE", *tables, "COMMIT")
        self.sql("reader", MAP, "SELECT sum(n) FROM t")
        self.sql("victim", "PRAGMA wal_checkpoint(TRUNCATE)", "UPDATE t SET n = 1")
        if self.request.checkpoint:
            self.sql("victim", f"PRAGMA wal_checkpoint({self.request.checkpoint})")
        self.counts = {1}  # those that the rows may show
        self.check()

    def sql(self, role, *statements):
        return self.stage.actor(role)(call("sql", self.remote_path if role == "remote" else self.path, *statements))

    def unmap(self):
        self.sql("reader", "PRAGMA mmap_size=0", "SELECT 1 FROM spare")

    def begin(self):
        return "close()" if self.request.action == "close" else call("sql", self.path, self.request.action)

    def count_up(self, is_certain=True):
        self.counts = {count + 1 for count in self.counts} | (set() if is_certain else self.counts)

    def remote_commit(self):
        """(Its expression, whether it must wait for a lock of the victim). Even a close holds the PENDING lock."""
        self.count_up()
        return call("sql", self.remote_path, "BEGIN IMMEDIATE", COUNT_UP, "COMMIT"), self.request.action != "read"

    def shows_remote_commit(self):
        here, there = (node.database(self.name) for node in (self.stage.node, self.stage.other))
        return here["version"] >= there["version"] and not here["behind"]

    def end(self, is_acknowledged):
        if self.request.action == COUNT_UP:
            self.count_up(is_certain=is_acknowledged)
        self.sql("reader", MAP)
        self.check()
        self.stage.cluster.have_lead(self.stage.node)
        self.sql("reader", "BEGIN IMMEDIATE", COUNT_UP, "COMMIT")  # it would build on an outdated page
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
        self.stage.cluster.wait_shown(self.name)
        self.stage.check_cache(*self.files)
        self.check_rows("reader")


class FileRace(Race):
    """A regular file. Both nodes change the same page, but other bytes of it."""

    def prepare(self):
        self.before, self.owner = bytearray(b"a" * (ROW_PAGE + 2 * PAGE + 10)), 100
        self.fd = call("fd", self.path, os.O_RDWR | os.O_CREAT)
        self.stage.actor("victim")(f"os.pwrite({self.fd}, b'a' * {len(self.before)}, 0), os.fsync({self.fd})")
        self.after = self.before.copy()  # with the victim's change
        self.check()

    def begin(self):
        if self.request.action == "truncate":
            del self.after[ROW_PAGE + 200 :]
            return f"os.ftruncate({self.fd}, {len(self.after)}), os.fsync({self.fd})"
        self.after[ROW_PAGE - PAGE : ROW_PAGE + 50] = b"v" * (PAGE + 50)
        last = "close()" if self.request.action == "close" else f"os.fsync({self.fd})"
        return f"os.pwrite({self.fd}, b'v' * {PAGE + 50}, {ROW_PAGE - PAGE}), {last}"

    def remote_commit(self):
        for content in (self.before, self.after):
            content[ROW_PAGE + 100 : ROW_PAGE + 101] = b"r"
        fd = call("fd", self.remote_path, os.O_RDWR)
        return f"os.pwrite({fd}, b'r', {ROW_PAGE + 100}), os.fsync({fd})", False

    def shows_remote_commit(self):
        backing = (self.stage.node.data / self.name).read_bytes()
        return backing[ROW_PAGE + 100 :].startswith(b"r") and not self.stage.is_dropping()

    def end(self, is_acknowledged):
        self.check()
        contents = {self.stage.actor("remote")(call("direct", path)) for path in (self.path, self.remote_path)}
        if contents not in [{bytes(self.after)}, {bytes(self.after if is_acknowledged else self.before)}]:
            raise Incoherent("a node lacks what was synced")

    def check(self):
        """A node has applied the file's commits when it shows a later change of its owner."""
        self.stage.cluster.have_lead(self.stage.node)
        self.owner += 1
        self.stage.actor("remote")(call("os.chown", self.path, self.owner, 0))
        for node in self.stage.cluster.nodes:
            self.stage.actor("remote")(call("await_owner", node.path(self.name), self.owner))
        self.stage.check_cache(self.path)


def race_of(stage, name, held):
    return (DatabaseRace if REQUESTS[held].journal_mode else FileRace)(stage, name, REQUESTS[held])


# ---- events: each prepares, yields, happens beside the held request, yields, and ends after the release


def remote_commit(race):
    stage, node = race.stage, race.stage.node
    yield
    remote = stage.actor("remote")
    expression, is_locked_out = race.remote_commit()
    remote.begin(expression)
    if is_locked_out:
        until("the other node waits", lambda: node.database(race.name)["delegation"]["waiting"], pause=QUICKLY)
        assert not remote.has_ended()
    else:
        stage.happens("the other node commits", remote.has_ended)
        stage.happens("the node shows the commit", race.shows_remote_commit)
    yield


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
    if "--mode=single" in stage.node.options and race.request.action != "read":
        race.allowed_error = "SQLITE_IOERR|Read-only file system|Input/output error"
    yield
    output = transfer.communicate(timeout=60)[0]
    assert transfer.returncode == 0, output


def repair(race):
    stage, backing = race.stage, race.stage.node.data / race.name
    yield
    sound = backing.read_bytes()[SPARE_PAGE : SPARE_PAGE + PAGE]
    flip(backing, SPARE_PAGE + 100)
    prober = stage.actor("prober")
    with suppress(Failed):
        assert prober(call("direct", race.path, SPARE_PAGE, PAGE)) == sound

    def is_repaired():
        return re.search(rf"a damaged file is repaired \w+={re.escape(race.name)} ", stage.node.log_text())

    if not stage.happens("the page is repaired", is_repaired) and race.request.action == "read":
        race.allowed_error = "Bad message"  # the file is out of service until its pages are dropped
    yield
    until("the page is repaired", is_repaired, pause=QUICKLY)
    assert backing.read_bytes()[SPARE_PAGE : SPARE_PAGE + PAGE] == sound


def drop_of_pages(race):
    """Before Linux 6.6, only the daemon can drop the page of a request. It does so in a repair."""
    stage, watcher = race.stage, race.stage.actor("watcher")
    race.unmap()
    yield
    for number, path in enumerate(race.files):
        watcher(call("evict", path))
        if HAS_DIRECT_MAPPINGS:
            stage.actor(f"dropper {number}")(call("fd", race.path))  # only who has the database open may write its -wal
            stage.attempt(f"dropper {number}", call("drop", path))
    assert not watcher(call("is_cached", race.path, SPARE_PAGE))
    yield


def kill(race):
    yield
    process = race.stage.kill("victim")
    yield
    assert process.wait(60) == -9


EVENTS = [remote_commit, new_attributes, handover, repair, drop_of_pages, kill]

# Faults of workers/fuse_gate.c, each with races that must catch it.
PLANTS = [
    ("attributes-drop-pages", "checkpoint_write", new_attributes),
    ("refill-unnoticed", "page_write", repair),
    *[("refill-unnoticed", "last_write", drop_of_pages)] * HAS_DIRECT_MAPPINGS,
    ("pages-stay", "read_reply", remote_commit),
    ("pages-stay", "file_read_reply", remote_commit),
]


@pytest.mark.parametrize("event", EVENTS)
@pytest.mark.parametrize("held", REQUESTS)
def test_event_beside_a_held_request_leaves_cache_and_data_right(stage_with, db, held, event):
    race_of(stage_with(), db, held).run(event)


@pytest.mark.soak(unless=["file_read_reply-remote_commit", "file_write-remote_commit", "file_write-drop_of_pages"])
@pytest.mark.parametrize("event", EVENTS)
@pytest.mark.parametrize("held", [held for held, request in REQUESTS.items() if not request.journal_mode])
def test_races_of_a_cached_regular_file(stage_with, db, held, event):
    race_of(stage_with(CACHES_FILES), db, held).run(event)


def kernel_drops_refilled_page(stage, name):
    """Does a write(2) take a page out of the cache that was read while the write was under way?"""
    path, writer, watcher = stage.node.path(name), stage.actor("victim"), stage.actor("watcher")
    fd = call("fd", path, os.O_RDWR | os.O_CREAT)
    writer(f"os.pwrite({fd}, b'a' * {3 * PAGE}, 0), os.fsync({fd})")
    watcher(call("refill", path))
    stage.actor("dropper")(call("fd", path, os.O_RDWR | os.O_DIRECT))
    stage.gate("plant refill-unnoticed")
    drops = stage.gate()[2]
    with stage.held(writer, f"os.pwrite({fd}, b'b' * {PAGE}, {PAGE})", WRITE, path, byte=PAGE):
        stage.actor("dropper")(call("drop", path))
        assert watcher(call("mapped", path, 3 * PAGE)) == b"a" * 3 * PAGE
    writer.result()
    is_cached = [watcher(call("is_cached", path, page * PAGE)) for page in range(3)]
    return is_cached == [True, False, True] and stage.gate()[2] == drops


@pytest.mark.parametrize("plant, held, event", PLANTS)
def test_planted_fault_is_caught(stage_with, db, plant, held, event):
    """One of them needs the cache of a regular file, and so does the probe."""
    stage = stage_with(CACHES_FILES)
    race = race_of(stage, db, held)
    stage.gate(f"plant {plant}")
    with pytest.raises(Incoherent):
        race.run(event)
        if race.request.opcode == WRITE and HAS_DIRECT_MAPPINGS and kernel_drops_refilled_page(stage, f"{db}.probe"):
            pytest.skip("this kernel itself drops a page that was read during its write, which hides the fault")


@pytest.mark.parametrize("journal_mode", ["memory", "off"])
@pytest.mark.parametrize("case", ["all", "single", "collected"])
def test_unsent_write_of_a_killed_writer_without_a_journal_leaves_the_mappings(stage_with, db, case, journal_mode):
    """Some kernels unmap the page of a failed write themselves, so this also looks whether the daemon drops the pages.
    Once the parent has collected the writer's status, only an earlier commit without a journal makes it suspect."""
    stage, is_collected = stage_with() if case == "all" else stage_with("--mode=single"), case == "collected"
    race = DatabaseRace(stage, db, Request(journal_mode if is_collected else "delete", COUNT_UP, WRITE))
    race.sql("victim", f"PRAGMA journal_mode={journal_mode}", "PRAGMA cache_size=1", "BEGIN EXCLUSIVE")
    with stage.held(stage.actor("victim"), race.begin(), WRITE, race.path, QUEUED):
        drops = stage.gate()[2]
        process = stage.kill("victim")
        flags = os.WEXITED | os.WNOHANG | (0 if is_collected else os.WNOWAIT)
        until(
            "the writer has ended, or closes",
            lambda: os.waitid(os.P_PID, process.pid, flags) or sleepers(process.pid, rb"fuse_flush"),
        )
    until("the daemon drops the pages", lambda: stage.gate()[2] > drops, pause=QUICKLY)
    race.check_rows("reader")
    race.check()


@pytest.mark.parametrize("options", ["", "--mode=single"], ids=["all", "single"])
def test_writers_without_a_journal_go_on_after_the_drop_for_a_killed_program(stage_with, db, options):
    """A held read stops the applier's drop. If one writer could leave a commit to the applier meanwhile, the next would
    wait for that with a new page locked, and the drop would wait for the page."""
    stage = stage_with(*options.split())
    path = stage.node.path(db)

    def sql(role, *statements):
        return stage.actor(role)(call("sql", path, *statements))

    def begin(role, *statements):
        actor = stage.actor(role)
        actor.begin(call("sql", path, *statements))
        until(f"the {role} writer ends or waits", lambda: actor.has_ended(0.2) or sleepers(actor.pid, rb"request_wait"))

    tables = "CREATE TABLE t(x)", "CREATE TABLE padding(x)", "INSERT INTO padding VALUES(zeroblob(400000))"
    sql("first", "PRAGMA page_size=1024", *tables)
    while sql("first", "PRAGMA page_count")[0][0] % 4:
        sql("first", "INSERT INTO padding VALUES(zeroblob(900))")
    for role in "first", "second", "victim":
        sql(role, "PRAGMA journal_mode=MEMORY", "PRAGMA synchronous=OFF", "SELECT * FROM t")
    sql("victim", "PRAGMA synchronous=FULL", "INSERT INTO t VALUES(1)")
    stage.actor("watcher")(call("evict", path))
    read = f"len(os.pread({call('fd', path)}, 1, {20 * PAGE}))"
    with stage.held(stage.actor("reader"), read, READ, path, byte=20 * PAGE):
        stage.kill("victim")
        until("the drop waits for the read", stage.waits, pause=QUICKLY)
        begin("first", "INSERT INTO t VALUES(2)")
        begin("second", "PRAGMA cache_size=1", "INSERT INTO t VALUES(zeroblob(100000))")
    stage.finish()
    sql("third", "INSERT INTO t VALUES(3)")
    rows = call("sql", stage.other.path(db), "SELECT count(*), sum(length(x)) FROM t")
    assert stage.actor("remote")(rows) == [(4, 100003)]
    stage.check_cache(path)


@pytest.mark.soak(
    unless=[
        *(f"{held}-handover" for held in ("page_write", "last_write", "file_write")),
        *(f"{held}-kill" for held in ("page_write", "last_write", "checkpoint_write", "fsync", "close")),
        "last_write-drop_of_pages",
        "page_write-repair",
    ]
)
@pytest.mark.parametrize("event", [handover, repair, drop_of_pages, kill])
@pytest.mark.parametrize("held", REQUESTS)
def test_races_on_the_leader_in_mode_single(stage_with, db, held, event):
    race_of(stage_with("--mode=single"), db, held).run(event)


@pytest.mark.soak(unless=["read_reply-remote_commit", "wal_read_reply-remote_commit"])
@pytest.mark.parametrize("event", [remote_commit, new_attributes, repair])
@pytest.mark.parametrize("held", [held for held, request in REQUESTS.items() if request.action == "read"])
def test_races_on_a_follower_in_mode_single(stage_with, db, held, event):
    stage = stage_with("--mode=single")
    race = race_of(stage, db, held)
    stage.cluster.have_lead(stage.other)
    race.run(event)
