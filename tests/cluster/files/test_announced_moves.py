"""A fresh node changes nothing by the name that a directory or database has already lost on another node."""

import sqlite3
from contextlib import closing, contextmanager

import pytest
from conftest import preloaded
from freshness import fresh_nodes
from harness import Cluster, Network, Workspace, until
from test_cached_names import wait_cached
from test_lock_files import finish, start
from test_own_name_change import CALLER, UNSEEN, on_both_transports, wait_blocked_or_ended
from test_preconditions import at_level_7

FILES = {"x/s/f": "old", "z/s/f": "new", "d.db": "old", "n.db": "new"}
EXCHANGE = "assert not ctypes.CDLL(None).renameat2(-100, b'{}', -100, b'{}', 2)".format
INSERT = "sqlite3.connect('d.db', isolation_level=None).execute('INSERT INTO t VALUES (1)')"
# The change, the call, its result, and how the files differ afterwards.
CASES = {
    "directory": ("os.rename('x', 'y')", "os.unlink('x/s/f')", "ENOENT", {"x/s/f": None, "y/s/f": "old"}),
    "directories": (EXCHANGE("z", "x"), "os.truncate('x/s/f', 1)", "ok", {"x/s/f": "n", "z/s/f": "old"}),
    "truncate": ("os.rename('d.db', 'e.db')", "os.truncate('d.db', 0)", "ENOENT", {"d.db": None, "e.db": "old"}),
    "chmod": ("os.rename('d.db', 'e.db')", "os.chmod('d.db', 0o600)", "ENOENT", {"d.db": None, "e.db": "old"}),
    "exchange": (EXCHANGE("n.db", "d.db"), INSERT, "ok", {"d.db": "new1", "n.db": "old"}),
    "replace": ("os.rename('n.db', 'd.db')", INSERT, "ok", {"d.db": "new1", "n.db": None}),
    "unlink": ("os.unlink('d.db')", "open('d.db', 'w').close()", "ok", {"d.db": ""}),
}
STAT = "[os.stat(name) for name in glob.glob('**/*.db', recursive=True)]"


@pytest.fixture(scope="module", params=on_both_transports(["cached", "unseen"]))
def three(request, tmp_path_factory):
    """The first node leads. With "unseen", the last one's daemon sees no application, and no node caches names."""
    kind, transport = request.param
    holds = tmp_path_factory.mktemp("holds")
    caches = kind == "cached"
    options = [*transport, "--election-timeout=5000", "--name-cache=0" if caches else "--name-cache=off"]
    with Workspace() as workspace:
        network = Network(workspace, 3)
        prefixes = network.prefixes()
        prefixes[2] += ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={holds}"]
        prefixes[2] += [] if caches else UNSEEN
        cluster = at_level_7(Cluster(workspace, 3, options, hosts=network.hosts, prefixes=prefixes).start())
        cluster.network, cluster.hold, cluster.caches = network, holds / "applier", caches
        yield cluster


@contextmanager
def muted(network, sender, receiver):
    network.ip("-n", network.names[sender], "route", "add", "blackhole", network.hosts[receiver])
    try:
        yield
    finally:
        network.ip("-n", network.names[sender], "route", "del", "blackhole", network.hosts[receiver])


def late_log(cluster):
    """The last node hears nothing from the leader."""
    return muted(cluster.network, 0, 2)


@contextmanager
def late_applier(cluster, free_name):
    cluster.nodes[2].path(free_name).mkdir()
    cluster.hold.touch()
    try:
        blocker = start(cluster.nodes[2], f"open('{free_name}/f', 'x')")
        until("the applier is held", cluster.hold.read_text)
        yield
    finally:
        cluster.hold.unlink()
    finish(blocker)


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    if not path.suffix:
        path.write_text(text)
        return
    with closing(sqlite3.connect(path)) as db:
        db.execute(f"CREATE TABLE t AS SELECT '{text}' AS a")


def read(path):
    if not path.read_bytes().startswith(b"SQLite"):
        return path.read_text()
    with closing(sqlite3.connect(path)) as db:
        return db.execute("SELECT group_concat(a, '') FROM t").fetchone()[0]


def inode(path):
    try:
        return path.stat().st_ino
    except FileNotFoundError:
        return None


def begin(program):
    print(file=program.stdin, flush=True)
    program.stdout.readline()


def check(cluster, top, case, changing_node, delay, files=FILES):
    change, call, result, differences = case
    there, _, here = (node.path(top) for node in cluster.nodes)
    cluster.have_lead(cluster.nodes[0])
    fresh_nodes(cluster)
    for name, text in files.items():
        write(here / name, text)
    before = [inode(there / name) for name in files]
    changer = start(changing_node, CALLER.format(STAT, change), top)
    caller = start(cluster.nodes[2], CALLER.format(STAT, call), top)
    for program in changer, caller:
        program.stdout.readline()
    if cluster.caches:
        wait_cached((here / "x/s/f").stat)
    with delay:
        begin(changer)
        until("the leader shows the change", lambda: [inode(there / name) for name in files] != before)
        begin(caller)
        wait_blocked_or_ended(caller)
    assert [program.stdout.read().strip() for program in (changer, caller)] == ["ok", result]
    cluster.wait_caught_up()
    fresh_nodes(cluster)  # the muted link may have cost a node its read lease
    found = {str(path.relative_to(there)): read(path) for path in there.rglob("*") if path.is_file()}
    assert found == {name: text for name, text in (files | differences).items() if text is not None}


@pytest.mark.parametrize("case", CASES)
def test_call_on_a_third_node_follows_the_move(three, case):
    check(three, case, CASES[case], three.nodes[1], late_log(three))


def test_open_on_the_same_node_follows_the_removal_of_a_database(three):
    check(three, "own", CASES["unlink"], three.nodes[2], late_applier(three, "blocked"))


def needs_leader(cluster, directory):
    """Does the last node's lookup catch up?"""
    fresh_nodes(cluster)
    caller = start(cluster.nodes[2], f"import os; print(); input(); print(); os.stat('{directory}'); os._exit(0)")
    caller.stdout.readline()
    with late_log(cluster):
        begin(caller)
        wait_blocked_or_ended(caller)
        return caller.poll() != 0


def test_lookup_needs_no_leader_once_the_move_has_ended(three):
    there = three.nodes[1]
    there.path("before").mkdir()
    there.path("before").rename(there.path("after"))
    until("the move is forgotten", lambda: not needs_leader(three, "after"))
