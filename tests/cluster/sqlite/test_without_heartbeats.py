"""A follower learns of a commit that one of its programs waits for, and does not wait for the leader's next heartbeat.

The leader's clock stands still, so it sends none."""

import time

import pytest

from freshness import fresh_nodes
from harness import Cluster, until
from interpreters import Program
from name_cache import wait_cached
from preloads import preloaded

REQUEST = """
    import contextlib, sqlite3

    def request(statement):
        with contextlib.closing(sqlite3.connect('a.db', timeout=20, isolation_level=None)) as connection:
            return connection.execute(statement).fetchall()
"""


def now_ns():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


@pytest.fixture(name="clock")
def clock_fixture(workspace):
    """The link of stopped_clock.c."""
    link = workspace.base / "stop"
    yield link
    link.unlink(missing_ok=True)


@pytest.mark.parametrize(("mode", "journal"), [("all", "WAL"), ("single", "DELETE")])
def test_new_connection_waits_for_no_heartbeat(workspace, tmp_path_factory, clock, mode, journal):
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'stopped_clock')}", f"CLOCK_STOP={clock}"]
    options = [f"--mode={mode}", "--election-timeout=60000"]
    cluster = Cluster(workspace, prefixes=[prefix, (), ()], options=options).start()
    leader, follower, _ = fresh_nodes(cluster)
    assert leader is cluster.nodes[0]
    writer, reader = Program(leader), Program(follower)
    writer.do(REQUEST)
    writer.do("c = sqlite3.connect('a.db', timeout=20, isolation_level=None)")
    writer.do(f"c.executescript('PRAGMA journal_mode={journal}; CREATE TABLE t(x)')")
    reader.do(REQUEST)
    wait_cached(follower.path("a.db").stat, most=2)  # the name and the attributes of a database
    stop_ns = now_ns() + 100_000_000
    clock.symlink_to(str(stop_ns))
    until("the clock has stopped", lambda: now_ns() > stop_ns)
    for rows in range(1, 10):
        writer.do("c.execute('INSERT INTO t VALUES(1)')")
        assert reader.value("request('SELECT count(*) FROM t')") == [(rows,)]
