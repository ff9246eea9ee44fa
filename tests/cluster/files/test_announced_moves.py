"""A fresh node changes nothing by the name that a directory or database has already lost on another node."""

from contextlib import contextmanager

import pytest

from children import finish, start
from copies import succeeds
from harness import Cluster, Network, Workspace, until
from late_moves import FILES, INSERT, check, late_log, needs_leader
from name_changes import on_both_transports
from preloads import preloaded
from sight import UNSEEN

EXCHANGE = "assert not ctypes.CDLL(None).renameat2(-100, b'{}', -100, b'{}', 2)".format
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
MOVE_X, X_MOVED = "os.rename('x', 'y')", {"x/s/f": None, "y/s/f": "old", "x/d.db": None, "y/d.db": "old"}
MOVE_DB, DB_MOVED = "os.rename('d.db', 'e.db')", {"d.db": None, "e.db": "old"}
CALLS = {
    "overwrite_file": (MOVE_X, "open('x/s/f', 'w')", "ENOENT", X_MOVED),
    "truncate_file": (MOVE_X, "os.truncate('x/s/f', 1)", "ENOENT", X_MOVED),
    "chmod_directory": (MOVE_X, "os.chmod('x', 0o700)", "ENOENT", X_MOVED),
    "rename_directory": (MOVE_X, "os.rename('x', 'w')", "ENOENT", X_MOVED),
    "rename_subdirectory": (MOVE_X, "os.rename('x/s', 's')", "ENOENT", X_MOVED),
    "unlink_database_below": (MOVE_X, "os.unlink('x/d.db')", "ENOENT", X_MOVED),
    "overwrite_database_below": (MOVE_X, "open('x/d.db', 'w').close()", "ENOENT", X_MOVED),
    "replace_database_below": (MOVE_X, "os.rename('n.db', 'x/d.db')", "ENOENT", X_MOVED),
    "overwrite_database": (MOVE_DB, "open('d.db', 'w').close()", "ok", DB_MOVED | {"d.db": ""}),
    "unlink_database": (MOVE_DB, "os.unlink('d.db')", "ENOENT", DB_MOVED),
    "replace_database": (MOVE_DB, "os.rename('n.db', 'd.db')", "ok", DB_MOVED | {"d.db": "new", "n.db": None}),
    "open_database": (MOVE_DB, "os.open('d.db', os.O_RDWR)", "ENOENT", DB_MOVED),
    "open_directory": (MOVE_X, "os.unlink('f', dir_fd=os.open('x/s', 0))", "ENOENT", X_MOVED),
    "enter_directory": (MOVE_X, "os.chdir('x/s'); os.unlink('f')", "ENOENT", X_MOVED),
}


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
        cluster = Cluster(workspace, 3, options, hosts=network.hosts, prefixes=prefixes).start()
        cluster.network, cluster.hold, cluster.caches = network, holds / "applier", caches
        first = cluster.nodes[0]
        succeeds("transfer", first.mnt, "--to", first.address, "--keep", "3600")  # although the last node commits most
        yield cluster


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


@pytest.mark.soak(
    unless=[
        "cached-directory",
        "cached-truncate",
        "cached-exchange",
        "cached-unlink",
        "unseen-directory",
        "unseen-directories",
        "unseen-chmod",
        "unseen-replace",
    ]
)
@pytest.mark.parametrize("case", CASES)
def test_call_on_a_third_node_follows_the_move(three, case):
    check(three, case, CASES[case], three.nodes[1], late_log(three))


@pytest.mark.soak(
    unless=[
        "cached-truncate_file",
        "cached-rename_directory",
        "cached-replace_database_below",
        "cached-overwrite_database",
        "cached-open_directory",
        "unseen-overwrite_file",
        "unseen-chmod_directory",
        "unseen-replace_database",
        "unseen-open_database",
        "unseen-enter_directory",
    ]
)
@pytest.mark.parametrize("case", CALLS)
def test_each_kind_of_call_follows_the_move(three, case):
    check(three, case, CALLS[case], three.nodes[1], late_log(three), FILES | {"x/d.db": "old"})


def test_open_on_the_same_node_follows_the_removal_of_a_database(three):
    check(three, "own", CASES["unlink"], three.nodes[2], late_applier(three, "blocked"))


def test_lookup_needs_no_leader_once_the_move_has_ended(three):
    there = three.nodes[1]
    there.path("before").mkdir()
    there.path("before").rename(there.path("after"))
    until("the move is forgotten", lambda: not needs_leader(three, "after"))
