"""RENAME_EXCHANGE: what every node shows, what is refused, and what is there after a crash, a transfer or a restore."""

import contextlib
import errno
import itertools
import os
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from archives import Archiver, restore
from database_trees import cut_anywhere, lead, node_that_fills, sync_tree
from harness import Cluster, Connection, LossyDisk, Node, SqlError, until
from replacements import exchange
from transfers import away, wait_serving

KINDS = ("file", "link", "data.db", "dir")


def fill(top):
    """Makes one name of each kind in the directories `a` and `b`."""
    for side in "ab":
        (top / side / "dir").mkdir(parents=True)
        (top / side / "link").symlink_to(side)
        for name in ("file", "dir/inner"):
            (top / side / name).write_text(side + name)
        with contextlib.closing(sqlite3.connect(top / side / "data.db")) as db:
            db.executescript(f"PRAGMA journal_mode=wal; CREATE TABLE t AS SELECT '{side}'")
    return top


def content(path):
    if path.is_symlink():
        return path.readlink()
    if path.is_dir():
        return {one.name: content(one) for one in path.iterdir() if not one.name.endswith(("-wal", "-shm"))}
    data = path.read_bytes()
    if not data.startswith(b"SQLite"):
        return data
    with contextlib.closing(sqlite3.connect(path)) as db:
        return db.execute("SELECT * FROM t").fetchall()


@pytest.fixture
def tops(shared_cluster, request):
    """A new directory, as each node has it."""
    paths = [node.path(request.node.name) for node in shared_cluster.nodes]
    paths[0].mkdir()
    return paths


def test_every_pair_of_kinds_is_exchanged_as_on_a_local_disk(tops, tmp_path, soak):
    fill(tops[0])
    fill(tmp_path)
    callers = itertools.cycle(tops)
    for one, other in itertools.combinations_with_replacement(KINDS, 2):
        names = f"a/{one}", f"b/{other}"
        for _ in ("there", "back"):
            assert exchange(next(callers), *names) == exchange(tmp_path, *names) == 0, names
            for top, name in itertools.product(tops if soak else [next(callers)], names):
                assert content(top / name) == content(tmp_path / name), names
    for names in (("a", "none"), ("none", "a"), ("a", "a/dir"), ("a/file", "a"), ("a", "a"), ("a", "b")):
        assert exchange(tops[1], *names) == exchange(tmp_path, *names), names
    assert [content(top) for top in tops] == [content(tmp_path)] * 3


@pytest.mark.parametrize("inner", ["", "inner"], ids=["files", "directories"])
def test_no_name_is_missing_while_two_nodes_exchange(tops, inner, soak):
    rounds = 300 if soak else 4
    for name in "ab":
        (tops[0] / name / inner).parent.mkdir(exist_ok=True)
        (tops[0] / name / inner).write_text(name)

    def repeat(top, count):
        return {exchange(top, "a", "b") for _ in range(count)}

    with ThreadPoolExecutor() as pool:
        runs = [pool.submit(repeat, tops[i], rounds + i) for i in range(2)]
        while not all(one.done() for one in runs):
            for top in tops:
                assert sorted(os.listdir(top)) == ["a", "b"]
                assert {(top / name / inner).read_text() for name in "ab"} <= {"a", "b"}
    assert [one.result() for one in runs] == [{0}, {0}]
    assert [(top / "a" / inner).read_text() for top in tops] == ["b"] * 3  # an odd number of exchanges


@pytest.mark.parametrize("remove, name, refusal", [(os.unlink, "file", errno.EISDIR), (os.rmdir, "dir", errno.ENOTDIR)])
def test_removal_beside_an_exchange_never_misses_the_name(tops, remove, name, refusal):
    with ThreadPoolExecutor() as pool:
        for number in range(6):
            here, there = (tops[(number + i) % 3] / str(number) for i in range(2))
            (here / "dir").mkdir(parents=True)
            (here / "file").write_text("text")
            exchanged = pool.submit(exchange, here, "file", "dir")
            error = pool.submit(remove, there / name).exception()
            assert (exchanged.result(), error and error.errno) in [(0, refusal), (errno.ENOENT, None)]


def test_writes_to_both_files_come_first_and_handles_go_on(tops):
    with open(tops[0] / "a", "wb", buffering=0) as one, open(tops[0] / "b", "wb", buffering=0) as other:
        one.write(b"one")
        other.write(b"other")
        assert exchange(tops[0], "a", "b") == 0
        assert content(tops[1]) == {"a": b"other", "b": b"one"}
        one.write(b" more")
    assert content(tops[2]) == {"a": b"other", "b": b"one more"}


def test_local_files_are_exchanged_only_with_each_other(tops):
    top = tops[0]
    for name in ("etilqs_a", "etilqs_b", "file"):
        (top / name).write_text(name)
    os.mkfifo(top / "pipe")
    for names in (("etilqs_a", "file"), ("file", "pipe"), ("etilqs_a", "pipe")):
        assert exchange(top, *names) == errno.EXDEV
    (top / "pipe").unlink()
    with open(top / "etilqs_a", "ab") as held:
        assert exchange(top, "etilqs_a", "etilqs_b") == 0
        held.write(b" more")
    assert content(top) == {"etilqs_a": b"etilqs_b", "etilqs_b": b"etilqs_a more", "file": b"file"}


def test_local_files_follow_their_directories(tops):
    for name in "ab":
        (tops[0] / name).mkdir()
        (tops[0] / name / "etilqs_local").write_text(name)
    (tops[0] / "c").write_text("c")
    assert exchange(tops[1], "a", "b") == exchange(tops[2], "c", "a") == 0
    assert content(tops[0]) == {"a": b"c", "b": {"etilqs_local": b"a"}, "c": {"etilqs_local": b"b"}}


def test_database_in_a_transaction_is_not_exchanged(shared_cluster, tops):
    before = content(fill(tops[0]))
    with Connection(shared_cluster.nodes[0], f"{tops[0].name}/b/data.db", busy_ms=5000) as connection:
        connection.execute("BEGIN IMMEDIATE")
        assert exchange(tops[0], "a/file", "b/data.db") == errno.EBUSY
        assert exchange(tops[0], "a/file", "b/data.db-wal") == errno.EPERM
    assert content(tops[0]) == before


def test_previous_connection_harms_neither_database(shared_cluster, tops):
    fill(tops[0])
    node, name = shared_cluster.nodes[1], f"{tops[0].name}/a/data.db"
    previous = Connection(node, name, busy_ms=5000)
    previous.execute("INSERT INTO t VALUES('before')")
    assert exchange(tops[0], "a/data.db", "b/data.db") == 0
    with Connection(node, name, busy_ms=5000) as present:
        present.execute("INSERT INTO t VALUES('after')")
        with previous, pytest.raises(SqlError):
            previous.execute("INSERT INTO t VALUES('stale')")
    for top in tops:
        assert [content(top / side / "data.db") for side in "ab"] == [[("b",), ("after",)], [("a",), ("before",)]]


def test_hard_links_are_exchanged_like_other_names(tops):
    for name in ("a", "b", "c"):
        (tops[0] / name).write_text(name)
    os.link(tops[0] / "a", tops[0] / "second")
    assert exchange(tops[1], "second", "b") == exchange(tops[2], "a", "c") == 0
    for top in tops:
        texts = {one.name: one.read_text() for one in top.iterdir()}
        assert texts == {"a": "c", "b": "a", "c": "a", "second": "b"}
        assert (top / "b").samefile(top / "c")


CHAIN = [("a/file", "b/file"), ("a/dir", "b/dir"), ("a/data.db", "b/dir"), ("a/link", "b/data.db"), ("a", "b")]


def test_power_cut_leaves_both_names_or_both_exchanged(workspace, soak):
    node = Node(workspace, "n1", options=("--log-size", "16M"), disk=LossyDisk(workspace, "disk"))
    node.disk.command("record")
    lead(node)
    top = fill(node.path("top"))
    for side in "ab":
        (top / side / "dir/etilqs_local").write_text(side)
    sync_tree(node.data / ".dqlitefs" / "local")
    steps, first = [(0, 0, content(top))], node.disk.ops()
    for names in CHAIN:
        began = node.disk.ops()
        assert exchange(top, *names) == 0
        steps.append((began, node.disk.ops(), content(top)))
    node.lose_power()
    cut_anywhere(node, steps, (first, steps[-1][1]), 0 if soak else 2, lambda: content(top))


def test_exchange_waits_for_space_at_each_of_its_renames(workspace, tmp_path_factory, tmp_path, soak):
    node, full = node_that_fills(workspace, tmp_path_factory)
    top = fill(node.path("top"))
    for place, side in itertools.product((top, fill(tmp_path)), "ab"):
        (place / side / "dir/etilqs_local").write_text(side)

    def begin(names, passing):
        before = node.log_text().count("no space for a name")
        full.write_bytes(bytes(passing))
        call = pool.submit(exchange, top, *names)
        until("a rename is refused", lambda: node.log_text().count("no space for a name") > before)
        assert exchange(tmp_path, *names) == 0
        return call

    with ThreadPoolExecutor() as pool:
        for names, renames in zip(CHAIN, (3, 9, 5)):
            for passing in range(renames) if soak else [renames - 1]:
                call = begin(names, passing)
                full.unlink()
                assert call.result() == 0
                assert content(top) == content(tmp_path)
        call = begin(("a", "b"), 1)
        node.process.terminate()
        node.wait_ended()
        assert call.result() != 0
    full.unlink()
    lead(node)
    assert content(top) == content(tmp_path)


def test_archive_replays_exchanges(node, workspace):
    top = fill(node.path("top"))
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    assert not any(exchange(top, *names) for names in CHAIN)
    archiver.wait_has(node.status()["commit_index"])
    result = restore(archiver.folder, workspace.base / "out")
    assert result.code == 0, result
    assert os.listdir(workspace.base / "out") == ["top"]
    assert content(workspace.base / "out/top") == content(top)


@pytest.mark.soak
def test_snapshot_transfer_brings_exchanges(workspace, tmp_path):
    cluster = Cluster(workspace, options=["--log-size", "8M"]).start()
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    for top, side in itertools.product((fill(node.path("top")), fill(tmp_path)), "ab"):
        (top / side / "dir/etilqs_local").write_text(side)
    with away(node, leader) as seen:
        assert not any(exchange(top, *names) for top in (leader.path("top"), tmp_path) for names in CHAIN)
    wait_serving(node, seen)
    assert content(node.path("top")) == content(tmp_path)
