"""The ways to use SQLite that the sweep covers, and their scripts for application.c.

A transaction has a name. It adds that name to two tables of each database, and makes the file grow.
"""

from typing import NamedTuple

FILES = {"main": "a.db", "other": "b.db"}
READ = "PRAGMA user_version"  # 1 in a database that has replaced the first one
WRITE = "/*write*/ "  # begins the step that follows the read
INTRUSION = "PRAGMA journal_mode = DELETE; BEGIN EXCLUSIVE"
INTEGRITY = "PRAGMA integrity_check"
CONTENTS = ("SELECT name FROM small", "SELECT name FROM large WHERE rtrim(padding) = name")


def tables(schema):
    return f"CREATE TABLE IF NOT EXISTS {schema}.small(name); CREATE TABLE IF NOT EXISTS {schema}.large(name, padding);"


def inspection(path):
    return ["open", path, "PRAGMA busy_timeout = 30000", "BEGIN", INTEGRITY, READ, *CONTENTS, "close"]


class Mode(NamedTuple):
    journals: tuple  # the journal mode of each database
    is_synchronous: bool = True
    spills: bool = False  # writes pages before COMMIT
    creates: bool = False  # the database does not exist before

    @property
    def files(self):
        return list(FILES.values())[: len(self.journals)]

    @property
    def has_rollback_journal(self):
        return set(self.journals) <= {"DELETE", "TRUNCATE", "PERSIST"}

    @property
    def has_no_journal_file(self):
        return self.journals[0] in ("MEMORY", "OFF")

    def creation(self, path, version=0):
        """Leaves the connection open."""
        steps = ["open", path, "PRAGMA busy_timeout = 30000; PRAGMA journal_mode = MEMORY"]
        steps += [f"BEGIN IMMEDIATE; {tables('main')} {READ} = {version}; COMMIT"]
        return steps + ["PRAGMA journal_mode = WAL"] * ("WAL" in self.journals)

    def transaction(self, directory, name, busy_ms, begin="BEGIN IMMEDIATE"):
        """From open to close."""
        settings, reads, writes = f"PRAGMA busy_timeout = {busy_ms};", "", ""
        for schema, journal in zip(FILES, self.journals):
            if schema != "main":
                path = str(directory / FILES[schema]).replace("'", "''")
                settings += f"ATTACH '{path}' AS {schema};"
            settings += f"PRAGMA {schema}.journal_mode = {journal};"
            # With all pages in its cache, a writer completes its journal before it notices a revocation.
            reads += tables(schema) * self.creates + f"SELECT 1 FROM {schema}.small; SELECT 1 FROM {schema}.large;"
            writes += f"INSERT INTO {schema}.small VALUES('{name}');"
            writes += f"INSERT INTO {schema}.large VALUES('{name}', printf('%-5000s', '{name}'));"
        settings += "PRAGMA synchronous = OFF;" * (not self.is_synchronous) + "PRAGMA cache_size = 1;" * self.spills
        return ["open", directory / FILES["main"], settings, begin, READ, WRITE + reads + writes, "COMMIT", "close"]


MODES = {
    "wal": Mode(("WAL",)),
    "delete": Mode(("DELETE",)),
    "truncate": Mode(("TRUNCATE",), spills=True),
    "persist": Mode(("PERSIST",)),
    "memory": Mode(("MEMORY",), spills=True),
    "off": Mode(("OFF",)),
    "unsynced-delete": Mode(("DELETE",), is_synchronous=False),
    "unsynced-memory": Mode(("MEMORY",), is_synchronous=False),
    "create-delete": Mode(("DELETE",), creates=True),
    "create-wal": Mode(("WAL",), creates=True),
    "attach-delete": Mode(("DELETE", "DELETE")),
    "attach-mixed": Mode(("TRUNCATE", "PERSIST")),
}
