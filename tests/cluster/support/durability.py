"""An application with one database for each setting of an engine, and the rows that each database must have."""

import itertools

from engines import DEBIAN, Program, Setting
from harness import SqlError, run

JOURNALS = ("wal", "delete", "truncate", "persist", "memory", "off")
PAGE_SIZES = [512 << shift for shift in range(8)]
WAIT = "PRAGMA busy_timeout=20000"
SELECT = "SELECT id, body FROM t"
CHECK = [WAIT, "PRAGMA integrity_check", SELECT, "CLOSE"]

FEW = [
    Setting("wal", "normal", 4096),
    Setting("wal", "full", 512, padded=True),
    Setting("wal", "off", 65536),
    Setting("wal", "full", 4096, exclusive=True),
    Setting("delete", "full", 4096),
    Setting("delete", "off", 1024, exclusive=True),
    Setting("truncate", "extra", 512, padded=True),
    Setting("persist", "normal", 8192),
    Setting("memory", "full", 2048),
    Setting("off", "normal", 4096),
    Setting("memory", "off", 4096),
]


def many():
    """Each journal mode with each synchronous and locking mode, and padded WAL commits with each page size."""
    sizes = itertools.cycle(PAGE_SIZES[:7])  # a number that shares no factor with those of the product
    product = itertools.product(JOURNALS, ("off", "normal", "full"), (False, True))
    settings = [Setting(journal, synchronous, next(sizes), exclusive) for journal, synchronous, exclusive in product]
    return FEW + settings + [Setting("wal", "full", size, padded=True) for size in PAGE_SIZES]


def is_durable(setting):
    """The one exception of docs/guarantees.md. Such a connection's commits are safe only once it has ended."""
    return setting.synchronous != "off" or has_journal_file(setting)


def has_journal_file(setting):
    return setting.journal not in ("memory", "off")


class Database:
    def __init__(self, engine, setting):
        self.setting, self.name = setting, f"{setting}.db"
        self.spill_pages = 3 * engine.cache_pages
        self.rows = {}  # body by ID, as acknowledged
        self.unknown = {}  # the rows of a transaction that got an error, or no answer
        self.stamps = itertools.count(1)

    def path(self, node):
        return f"{node.path(self.name)}{'?psow=0' * self.setting.padded}"

    def new_rows(self, ids):
        """Each fills most of a page, or overflows into another, and differs from all that were written before."""
        page_size = self.setting.page_size or 1024
        return {id: f"x{next(self.stamps):07}" * (page_size // 8 * (3 + id % 2 * 4) // 4) for id in ids}

    def few_rows(self):
        """An update and an insert."""
        return self.new_rows([1, len(self.rows) + 2])

    def spilled_rows(self, first=1):
        """More than the cache holds."""
        return self.new_rows(range(first, first + self.spill_pages))

    def check(self, found, reader):
        """The first check after an unknown outcome decides it. Returns a description of what is wrong, or None."""
        whole = self.rows | self.unknown
        if found == lines(whole):
            self.rows = whole
        self.unknown = {}
        missing, strange = set(lines(self.rows)) - set(found), set(found) - set(lines(self.rows))
        if found != lines(self.rows):
            return f"{self.name}, {reader}: {len(missing)} of {len(self.rows)} rows are lost, {len(strange)} are wrong"


def lines(rows):
    return [f"{id}|{body}" for id, body in sorted(rows.items())]


def writes(rows):
    return [f"REPLACE INTO t VALUES({id}, '{body}')" for id, body in rows.items()]


class Application:
    def __init__(self, cluster, engine, settings):
        self.cluster, self.engine = cluster, engine
        adapted = dict.fromkeys(filter(None, map(engine.adapt, settings)))
        self.databases = [Database(engine, setting) for setting in adapted]
        self.reader = Program(cluster.workspace, DEBIAN)
        self.node = self.program = None

    def survives_a_kill(self, setting):
        """Else a writer that is killed in a transaction can leave a part of it, as on a local disk."""
        return has_journal_file(setting) and self.engine.can_roll_back

    def execute(self, db, *statements):
        return self.program.execute(db.path(self.node), *statements)

    def start(self, node):
        """Opens each database on that node, and creates it or checks its rows."""
        is_first = not self.node
        self.node, self.program = node, Program(self.cluster.workspace, self.engine)
        if self.engine.locks_with_directory:
            assert run(["rm", "-df", *(node.path(f"{db.name}.lock") for db in self.databases)]).code == 0
        faults = []
        for db in self.databases:
            journal, synchronous, page_size, exclusive, _ = db.setting
            self.execute(db, WAIT)
            if exclusive:
                assert self.execute(db, "PRAGMA locking_mode=exclusive") == ["exclusive"]
            if page_size and is_first:
                self.execute(db, f"PRAGMA page_size={page_size}")
            assert self.execute(db, f"PRAGMA journal_mode={journal}") == [journal], db.name
            self.execute(db, f"PRAGMA synchronous={synchronous}", f"PRAGMA cache_size={self.engine.cache_pages}")
            if is_first:
                self.execute(db, "CREATE TABLE t(id INTEGER PRIMARY KEY, body TEXT)")
            if page_size:
                assert self.execute(db, "PRAGMA page_size") == [str(page_size)], db.name
            faults.append(db.check(self.execute(db, SELECT), f"{self.engine.name} on {node}"))
        assert not any(faults), "\n".join(filter(None, faults))

    def commit(self, db, rows, statements=None):
        """`statements` leave these rows, by a longer way."""
        self.execute(db, "BEGIN IMMEDIATE", *(statements or writes(rows)), "COMMIT")
        db.rows |= rows

    def commit_some(self):
        for db in self.databases:
            for _ in range(2):
                self.commit(db, db.few_rows())

    def commit_through(self, fault, chance, which=is_durable):
        """Calls fault() while the program commits to one database after another. Then kills the program."""
        self.close(lambda setting: not is_durable(setting))
        databases = [db for db in self.databases if which(db.setting) and self.engine.reports_errors]
        if not databases:  # the fault comes between two transactions
            fault()
        chance.shuffle(databases)
        for db in databases[1:]:  # SQLite takes a lock call that fails on a dead mount for a busy lock
            self.execute(db, "PRAGMA busy_timeout=0")
        for db in databases:  # short rows, so that the pipe holds all requests
            db.unknown = {id: body[:200] for id, body in db.few_rows().items()}
            self.program.send(db.path(self.node), "BEGIN IMMEDIATE", *writes(db.unknown), "COMMIT")
        for number, db in enumerate(databases):
            try:
                self.program.receive()
                db.rows, db.unknown = db.rows | db.unknown, {}
            except (SqlError, EOFError):
                if number == 0:
                    raise
            if number == 0:
                fault()
        self.program.kill9()

    def close(self, which=lambda setting: True):
        for db in self.databases:
            if which(db.setting):
                self.execute(db, "CLOSE")

    def check(self):
        """Debian's SQLite finds exactly the acknowledged rows on each running node. The program must have ended."""
        self.cluster.wait_follows().wait_settled()
        self.cluster.wait_equal()
        faults = []
        for db in self.databases:
            self.cluster.wait_shown(db.name)
            for node in self.cluster.running:
                try:
                    verdict, *found = self.reader.execute(node.path(db.name), *CHECK)
                    faults.append(db.check(found, node) if verdict == "ok" else f"{db.name}, {node}: {verdict}")
                except SqlError as error:
                    faults.append(str(error))
        assert not any(faults), "\n".join(filter(None, faults))
