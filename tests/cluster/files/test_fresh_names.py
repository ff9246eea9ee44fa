"""A change to a name or to a regular file shows on every node as soon as it has returned.

Nothing here waits between a change and the look at it.
"""

import os
import sqlite3
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from freshness import fresh_nodes, reads
from harness import Cluster, run, until

ROUNDS = 8


@pytest.fixture
def places(shared_cluster, db):
    """One new directory, as the leader and the two followers have it."""
    leader, *followers = fresh_nodes(shared_cluster)
    name = db.removesuffix(".db")
    leader.path(name).mkdir()
    return [node.path(name) for node in (leader, *followers)]


def make_database(path, value):
    with closing(sqlite3.connect(path, isolation_level=None, timeout=20)) as connection:
        connection.execute(f"CREATE TABLE t AS SELECT {value} AS n")


def value_of(path):
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True, timeout=20)) as connection:
        return connection.execute("SELECT n FROM t").fetchone()[0]


def test_regular_file_shows_each_change(places):
    here, *others = places
    for i in range(ROUNDS):
        there = others[i % 2]
        (here / "new").write_text("x" * (i + 1))
        assert (there / "new").read_text() == "x" * (i + 1)
        with open(here / "new", "a") as file:
            file.write("y")
            file.flush()
            os.fsync(file.fileno())
            assert (there / "new").stat().st_size == i + 2
        (here / "new").chmod(0o600 + i)
        assert stat.S_IMODE((there / "new").stat().st_mode) == 0o600 + i
        (here / "new").rename(here / "kept")
        assert os.listdir(there) == ["kept"]
        assert (there / "kept").read_text() == "x" * (i + 1) + "y"
        (here / "link").symlink_to(f"target{i}")
        assert os.readlink(there / "link") == f"target{i}"
        (here / "link").unlink()
        assert not os.path.lexists(there / "link")


def test_open_and_listing_without_a_lookup_are_fresh(places):
    here, there, _ = places
    (here / "file").write_text("first")
    file, directory = os.open(there / "file", os.O_PATH), os.open(there, os.O_RDONLY)
    try:
        os.close(os.open(f"/proc/self/fd/{file}", os.O_RDONLY))
        for i in range(ROUNDS):
            (here / "file").write_text(str(i))
            with open(f"/proc/self/fd/{file}") as again:
                assert again.read() == str(i)
            (here / str(i)).mkdir()
            assert str(i) in os.listdir(directory)
    finally:
        os.close(file)
        os.close(directory)


def test_directory_that_the_kernel_keeps_shows_each_change(places):
    here, *others = places
    for i in range(ROUNDS):
        there = others[i % 2]
        (here / "a").mkdir()
        assert (there / "a").is_dir()
        (here / "a").chmod(0o700 + i)
        assert stat.S_IMODE((there / "a").stat().st_mode) == 0o700 + i
        (here / "a").rename(here / "b")
        assert not (there / "a").exists()
        assert (there / "b").is_dir()
        (here / "b").rmdir()
        assert not (there / "b").exists()


def test_open_file_without_content_shows_each_change(places):
    here, *others = places
    for i in range(ROUNDS):
        there = others[i % 2]
        (here / "log").write_text("x")
        with open(there / "log", "rb"):
            os.truncate(here / "log", 0)
            assert (there / "log").stat().st_size == 0
            (here / "log").chmod(0o600 + i)
            assert stat.S_IMODE((there / "log").stat().st_mode) == 0o600 + i


def test_name_of_a_database_that_became_a_regular_file_shows_its_removal(places):
    here, *others = places
    for i in range(ROUNDS // 2):
        there = others[i % 2]
        make_database(here / "a.db", i)
        assert (there / "a.db").exists()
        (here / "a.db").write_text("no database")
        (here / "a.db").unlink()
        assert not (there / "a.db").exists()


def test_database_name_that_the_kernel_keeps_shows_each_change(places):
    here, *others = places
    for i in range(ROUNDS // 2):
        there = others[i % 2]
        make_database(here / "a.db", i)
        assert value_of(there / "a.db") == i
        (here / "a.db").chmod(0o600 + i)
        assert stat.S_IMODE((there / "a.db").stat().st_mode) == 0o600 + i
        (here / "a.db").rename(here / "b.db")
        assert not (there / "a.db").exists()
        assert value_of(there / "b.db") == i
        (here / "file").write_text("no database")
        (here / "file").rename(here / "b.db")
        assert (there / "b.db").stat().st_size == len("no database")
        (here / "b.db").unlink()
        make_database(here / "c.db", i)
        with open(there / "c.db", "rb"):
            (here / "c.db").unlink()
            assert not (there / "c.db").exists()


def test_lookups_that_hold_the_directory_delay_no_change(shared_cluster, places):
    """Each lookup holds the kernel's lock on the directory, which the expiry of a name needs."""
    here, there, _ = places
    leader = shared_cluster.wait_leader()
    timeouts = reads(leader)["timeouts"]

    def look():
        while not (there / "done").exists():
            os.listdir(there)

    with ThreadPoolExecutor(2) as pool:
        lookers = [pool.submit(look) for _ in range(2)]
        try:
            for _ in range(ROUNDS):
                (here / "a").mkdir()
                (here / "a").rename(here / "b")
                (here / "b").rmdir()
        finally:
            (here / "done").mkdir()
        for looker in lookers:
            looker.result()
    assert reads(leader)["timeouts"] == timeouts


def test_node_with_fresh_reads_and_without_a_leader_serves_what_it_has(workspace):
    leader, survivor, other = fresh_nodes(Cluster(workspace, options=["--reads=fresh"]).start())
    leader.path("file").write_text("kept")
    assert survivor.path("file").read_text() == "kept"
    other.kill9()
    leader.kill9()
    until("it knows no leader", lambda: reads(survivor)["stale_because"] == "it knows no leader")
    # If each of these lookups waited for an election timeout, the command would take ten minutes.
    result = run(["cat", *[survivor.path("file")] * 200], timeout=60)
    assert result.out == "kept" * 200
    assert "reads    may be stale on this node: it knows no leader" in survivor.text_status()
