"""Nodes and archivers whose wall clock a test sets, and the rows that their archives restore."""

import json
import shutil
import subprocess
import time

import pytest

from archives import restore
from harness import Node, free_port, sql, sql_file, until
from preloads import preloaded


@pytest.fixture(scope="session")
def offset_clock(tmp_path_factory):
    return preloaded(tmp_path_factory, "offset_clock")


class Clock:
    """The wall clock of the processes that are started with `prefix`."""

    def __init__(self, link, library):
        self.link, self.offset = link, 0
        self.prefix = ["env", f"LD_PRELOAD={library}", f"CLOCK_OFFSET={link}"]

    def set(self, offset):
        self.offset = offset
        self.link.with_suffix(".new").symlink_to(str(offset))
        self.link.with_suffix(".new").rename(self.link)

    def now(self):
        return time.time() + self.offset


@pytest.fixture
def clock(workspace, offset_clock):
    return Clock(workspace.base / "clock", offset_clock)


def start(workspace, name, prefix=()):
    port = free_port()
    node = Node(workspace, name, options=["--http", f"127.0.0.1:{port}"], prefix=prefix).start()
    node.http = port
    until("the node leads", lambda: node.status()["leads"])
    return node


class Archiving:
    """An archiver with the node's program and clock, for the time of a `with` block. The node has data."""

    def __init__(self, node, folder, *options, exit_code=0):
        self.node, self.folder, self.exit_code = node, folder, exit_code
        command = [*node.prefix, node.program, "archive", node.mnt, folder, "--interval", "0.1", *options]
        self.before = self.written()
        self.process = subprocess.Popen(command)
        node.workspace.children.append(self.process)

    def written(self):
        return set(self.folder.glob("*Z.tar.zst*"))

    def __enter__(self):
        new = until("the archiver has written a file", lambda: self.written() - self.before, 60)
        line = new.pop().name[:8]
        until("its line has a base", lambda: any(self.folder.glob(f"{line}-base-*")), 60)
        return self

    def __exit__(self, *error):
        self.process.terminate()
        assert self.process.wait(60) == self.exit_code

    def commit(self, value):
        insert(self.node, value)
        index = self.node.status()["commit_index"]
        until("it is archived", lambda: any(f"-{index:012}-" in path.name for path in self.written() - self.before), 60)
        return index

    def moment(self, clock):
        """Returns a --to for now, when an idle mark has passed it."""
        ms = int(clock.now() * 1000)

        def has_passed():
            try:
                marks = [json.loads(path.read_text())["mark"] for path in self.folder.glob("*-idle.json")]
            except FileNotFoundError:
                return False
            return any(ms < mark[2] <= clock.now() * 1000 for mark in marks)

        until("the archive covers the time", has_passed, 60)
        return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ms // 1000)) + f".{ms % 1000:03}Z"


def insert(node, value):
    sql(node, "a.db", f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES('{value}')", busy_ms=20000)


def rows(store, *options):
    out = store.with_name("out")
    result = restore(store, out, *options)
    assert result.code == 0, result
    found = sql_file(out / "a.db", "SELECT group_concat(x) FROM t")
    shutil.rmtree(out)
    return found


def refusal(store, *options):
    result = restore(store, store.with_name("out"), *options)
    assert result.code == 1 and not store.with_name("out").exists(), result
    return result.err


def archive_row(node, store, value, *options):
    insert(node, value)
    with Archiving(node, store, *options):
        pass
