"""Only a node that declares itself stale answers with old data."""

import os
import sqlite3
import subprocess
from contextlib import closing

from freshness import fresh_nodes
from harness import Cluster, until


def test_open_connection_sees_the_first_commits_of_a_database_with_any_name(workspace):
    nodes = fresh_nodes(Cluster(workspace, options=["--follow-writer=on"]).start())
    for i in range(12):
        name = f"tenant{i}"
        here, there = nodes[i % 3], nodes[(i + 1 + i // 6) % 3]
        with (
            closing(sqlite3.connect(there.path(name), timeout=20)) as reader,
            closing(sqlite3.connect(here.path(name), isolation_level=None, timeout=20)) as writer,
        ):
            assert reader.execute("SELECT count(*) FROM sqlite_master").fetchall() == [(0,)]
            for tables in (1, 2, 3):
                writer.execute(f"CREATE TABLE t{tables}(x)")
                assert reader.execute("SELECT count(*) FROM sqlite_master").fetchall() == [(tables,)]


def lock_directory(node, name, witness):
    """Starts an rmdir on `node`. It holds the kernel's lock on the parent while it waits for a paused node."""
    process = subprocess.Popen(["rmdir", node.path(name)])
    until("the rmdir is committed", lambda: not witness.path(name).exists())
    return process


def test_directory_swap_shows_on_a_node_whose_kernel_has_the_parent_locked(workspace):
    cluster = Cluster(workspace, options=["--follow-writer=on", "--election-timeout", "2000"]).start()
    here, there, paused = fresh_nodes(cluster)
    for name in ("current", "next", "junk1", "junk2"):
        here.path(name).mkdir()
    assert there.path("current").is_dir()
    paused.pause()
    try:
        here.path("junk1").rmdir()  # from now on, this node does not wait for the paused one
        slow = lock_directory(there, "junk2", here)
        here.path("current").rename(here.path("old"))
        here.path("next").rename(here.path("current"))
        there.path("current/upload").write_text("data")
        assert slow.wait(20) == 0
    finally:
        paused.resume()
    assert (os.listdir(here.path("current")), os.listdir(here.path("old"))) == (["upload"], [])
