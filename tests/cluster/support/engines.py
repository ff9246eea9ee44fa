"""The engines that applications use on SQLite's files, and a Program that runs one of them.

A worker (workers/engine.py, engine.js or Engine.java) reads one request a line, and writes one reply a line. Tabs
separate the fields:

    PATH STATEMENT...    runs the statements on its connection to PATH, which it opens at need; CLOSE closes it
    ok ROW...            the rows of all statements, with "|" between the columns
    error MESSAGE        of the first statement that failed; the rest has not run

Its first line is "ok VERSION".
"""

import os
import select
import sqlite3
import subprocess
from typing import Callable, NamedTuple, Optional

import sqlite_builds
from harness import PATIENCE, PYTHON, WORKERS, Hang, SqlError, end_process
from sqlite_builds import call, made_once

JARS = "/usr/share/java/sqljet.jar:/usr/share/java/antlr3-runtime.jar"


class Setting(NamedTuple):
    """Of a connection. None leaves the engine's default."""

    journal: str
    synchronous: str
    page_size: Optional[int]
    exclusive: bool = False
    padded: bool = False  # psow=0: a synced WAL commit fills its last sector with copies of its last frame

    def __str__(self):
        words = [*self[:3], self.exclusive and "exclusive", self.padded and "padded"]
        return "-".join(str(word) for word in words if word)


class Engine(NamedTuple):
    name: str
    prepare: Callable  # fetches and builds at need; returns the version, and the command of a worker
    adapt: Callable = lambda setting: setting  # the nearest setting that the engine has, or None
    cache_pages: int = 10  # the smallest cache
    can_roll_back: bool = True  # what it has written to the database
    reports_errors: bool = True  # of a commit's writes and syncs
    locks_with_directory: bool = False  # NAME.lock, which a killed program leaves behind, on any disk


def library(build):
    def prepare():
        version, path = build()
        return version, [PYTHON, "-BS", WORKERS / "engine.py", path]

    return prepare


def npm_package(name, version, *dependencies):
    def install(directory):
        packages = [f"{package}@{version}" for package in (name, *dependencies)]
        call("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefix", directory, *packages)

    def prepare():
        modules = made_once(f"{name.replace('/', '-')}-{version}", install) / "node_modules"
        return version, ["env", f"NODE_PATH={modules}", "node", WORKERS / "engine.js", name]

    return prepare


def sqljet():
    source = WORKERS / "Engine.java"
    name = f"sqljet-{source.stat().st_mtime_ns}"
    classes = made_once(name, lambda directory: call("javac", "-cp", JARS, "-d", directory, source))
    version = call("dpkg-query", "-Wf", "${source:Upstream-Version}", "libsqljet-java")
    return version, ["java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", f"{JARS}:{classes}", "Engine"]


def for_oldest(setting):
    """It always pads, and has no synchronous=EXTRA."""
    return None if setting.synchronous == "extra" else setting._replace(padded=False)


def for_turso(setting):
    if setting.journal != "wal" or setting.synchronous == "extra":
        return None
    return setting._replace(page_size=min(setting.page_size, 8192), exclusive=False, padded=False)


def for_wasm(setting):
    """Its VFS always pads. It has no shared memory, so WAL mode needs an exclusive lock."""
    return setting._replace(exclusive=setting.exclusive or setting.journal == "wal", padded=False)


def for_sqljet(setting):
    if setting.journal == "wal" or setting.synchronous == "extra":
        return None
    return Setting(setting.journal, setting.synchronous, None)


DEBIAN = Engine("debian", library(lambda: (sqlite3.sqlite_version, "libsqlite3.so.0")))
ALL = [
    DEBIAN,
    Engine("oldest", library(sqlite_builds.oldest), for_oldest),
    Engine("3.55.0", library(sqlite_builds.page_first)),
    Engine("newest", library(sqlite_builds.newest)),
    # Written anew in Rust.
    Engine("turso", npm_package("@tursodatabase/database", "0.8.4", "@tursodatabase/database-common"), for_turso, 200),
    # A port of SQLite to Java. On a local disk too, a rollback of its spilled pages corrupts the database, and its
    # commit succeeds although write or fsync has failed with EIO.
    Engine("sqljet", sqljet, for_sqljet, can_roll_back=False, reports_errors=False),
    # SQLite's C as WebAssembly, on a VFS in JavaScript.
    Engine("wasm", npm_package("node-sqlite3-wasm", "0.8.62"), for_wasm, locks_with_directory=True),
]


def build():
    """For .ci/release, whose log then has the versions."""
    for engine in ALL:
        print(engine.name, engine.prepare()[0])


class Program:
    """One process with an engine, and with a connection for each path that it was given."""

    def __init__(self, workspace, engine):
        version, command = engine.prepare()
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        workspace.children.append(self.process)
        self.buffer = b""
        assert self.receive() == [version]

    def send(self, path, *statements):
        self.process.stdin.write("\t".join([str(path), *statements]).encode() + b"\n")
        self.process.stdin.flush()

    def receive(self):
        """The rows. Raises SqlError, or EOFError if the program has ended."""
        while b"\n" not in self.buffer:
            if not select.select([self.process.stdout], [], [], PATIENCE)[0]:
                raise Hang(f"no reply from an engine within {PATIENCE} s")
            if not (piece := os.read(self.process.stdout.fileno(), 1 << 20)):
                raise EOFError("the process of an engine has ended")
            self.buffer += piece
        line, self.buffer = self.buffer.split(b"\n", 1)
        word, *fields = line.decode().split("\t")
        if word != "ok":
            raise SqlError(" ".join(fields))
        return fields

    def execute(self, path, *statements):
        self.send(path, *statements)
        try:
            return self.receive()
        except SqlError as error:
            raise SqlError(f"{path}: {error}") from None

    def kill9(self):
        end_process(self.process)
