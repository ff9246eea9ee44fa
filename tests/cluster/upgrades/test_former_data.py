"""Data directories that former builds left (tests/fixtures) are opened by this one: nothing is missing, nothing
is new, their level rises, and they are written on.
One that a later build has written to is not touched."""

import ctypes
import os
import re
import stat
import struct

import pytest

from copies import succeeds
from credentials import make_secret
from former_data import at_former_addresses, entries, fixtures, in_each, other_files, unpack
from harness import LEVEL, PROGRAM, Node, run, sql, tree, until

OLDEST_LEVEL = 10  # that a daemon runs without a migration


@pytest.fixture(params=fixtures("data-*"))
def former(request, workspace):
    """A cluster whose first node has the data of a former build, and what is expected of it."""
    cluster = at_former_addresses(workspace, 2)
    node = cluster.nodes[0]
    expected = unpack(request.param, node.dir)
    assert node.address == expected["address"], "the log knows the node by it"
    assert (node.data / ".dqlitefs/raft/snapshot").exists()
    assert not any((node.data / name).exists() for name in expected.get("unapplied", ()))
    return cluster, {"files": {}} | expected


def start(node):
    node.start(timeout=30)
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node.wait_settled()


def check(node, expected):
    assert entries(node) == expected["entries"]
    assert other_files(node) == expected["files"]
    check_databases(node, expected)


def check_databases(node, expected, others=()):
    status = {entry["name"]: entry for entry in node.status()["databases"]}
    assert set(status) == {*expected["databases"], *others}
    printed = []
    for name, wanted in expected["databases"].items():
        assert status[name]["version"] == wanted["version"], name
        assert status[name]["checksum"] == wanted["checksum"], name
        printed += [wanted["dump"], wanted["journal"], "ok"]
    found = in_each(node, expected["databases"], ".dump\nPRAGMA journal_mode; PRAGMA integrity_check;")
    assert found == "\n".join(printed).splitlines()


def level_of(node):
    return node.status()["format"]["needed"]


def test_former_data_is_all_there(former):
    cluster, expected = former
    node = start(cluster.nodes[0])
    check(node, expected)
    until("the log has the newest level", lambda: level_of(node) == LEVEL)
    assert node.status()["follow_writer"]["on"]
    succeeds("verify", node.mnt)
    # what was read changed nothing, so another start finds the same
    node.stop()
    check(start(node), expected)


def test_former_data_is_written_on_and_goes_to_others(former):
    cluster, expected = former
    node, other = cluster.nodes
    start(node)
    names, files = sorted(expected["databases"]), expected["files"]
    in_each(node, names, "INSERT INTO log(what) VALUES('of this build'); UPDATE t SET r = -1 WHERE i = 1;")
    os.mkdir(node.path("new"))
    os.rename(node.path(names[0]), node.path("new/renamed.db"))
    names[0] = "new/renamed.db"
    sql(node, "new/new.db", "CREATE TABLE t(i); INSERT INTO t VALUES(7);")
    if files:  # forms of later levels, on the files of this one
        os.link(node.path("in the snapshot/long"), node.path("new/linked"))
        how = os.XATTR_REPLACE if "user.kept" in files["in the snapshot/long"] else os.XATTR_CREATE
        os.setxattr(node.path("new/linked"), "user.kept", b"\4", how)
        files["in the snapshot/long"]["user.kept"] = "04"
        files["new/linked"] = files["in the snapshot/long"]
    node.kill9()
    start(node)
    other.options += ["--token", run([PROGRAM, "member", "token", node.mnt]).out.strip()]
    other.start(join=node.address)
    cluster.wait_voters()
    for name in [*names, "new/new.db"]:
        cluster.wait_shown(name)
    cluster.wait_equal()
    until("the new node shows all names", lambda: (entries(other), other_files(other)) == (entries(node), files))
    assert in_each(other, names, ".sha3sum --schema") == in_each(node, names, ".sha3sum --schema")
    for one in cluster.nodes:
        query = "SELECT what FROM log ORDER BY n DESC LIMIT 1; SELECT r FROM t WHERE i = 1; PRAGMA integrity_check;"
        assert in_each(one, names, query) == ["of this build", "-1.0", "ok"] * len(names)
        assert sql(one, "new/new.db", "SELECT i FROM t", busy_ms=5000) == "7"
        assert other_files(one) == files
    sql(other, "new/new.db", "INSERT INTO t VALUES(8)", busy_ms=20000)
    succeeds("verify", node.mnt)


def migrate_member(node):
    """Its start is refused until it is migrated, and changes nothing. Returns the migration's warnings."""
    before = tree(node.data / ".dqlitefs/raft")
    node.launch()
    assert node.wait_ended() == 1
    assert f"upgrade finalize --data {node.data}" in node.log_text()
    assert tree(node.data / ".dqlitefs/raft") == before
    result = run([PROGRAM, "upgrade", "finalize", "--data", node.data])
    assert result.code == 0, result
    return result.err


@pytest.mark.parametrize("last", ["n1", "n2"], ids=["longest_log_last", "longest_log_first"])
@pytest.mark.parametrize("fixture", fixtures("cluster-*"))
def test_former_members_with_unequal_logs_agree(workspace, fixture, last):
    """Two members elect a leader before the `last` one starts. Only n1 has the entry that makes `doubtful`."""
    cluster = at_former_addresses(workspace, 3)
    expected = unpack(fixture, workspace.base)
    assert not any((cluster.nodes[1].data / name).exists() for name in expected["unapplied"])
    secret = make_secret(workspace.base / "secret")  # they ran in plain TCP on three machines
    for node in cluster.nodes:
        node.options += ["--election-timeout", "1000", "--secret", str(secret)]
        if expected["level"] < OLDEST_LEVEL:
            migrate_member(node)
    for node in cluster.nodes:
        if node.name != last:
            node.launch()
    cluster.wait_leader().wait_settled()
    cluster.restart_dead()
    cluster.wait_voters()
    cluster.wait_caught_up()
    if last != "n1":
        expected["entries"]["doubtful"] = [stat.S_IFDIR | 0o755, 0, 0]
    for node in cluster.nodes:
        check(node, expected)
        until("the log has the newest level", lambda node=node: level_of(node) == LEVEL)
    for node in cluster.nodes:
        sql(node, "wal.db", f"INSERT INTO log(what) VALUES('{node}')", busy_ms=20000)
    assert cluster.wait_same("wal.db", "SELECT group_concat(what) FROM log").endswith(",n1,n2,n3")
    succeeds("verify", cluster.nodes[0].mnt)


@pytest.mark.parametrize("fixture", fixtures("strays-*"))
def test_rows_of_side_files_that_were_copied_in_can_be_had(workspace, fixture):
    """Below level 8, such a file stayed on its node. One that awaited its database is saved, and reported."""
    (node,) = at_former_addresses(workspace, 1).nodes
    expected, source = unpack(fixture, node.dir), node.dir / "source"
    played, waiting = ([side.rpartition("-")[0] for side in expected[key]] for key in ("played", "waiting"))
    is_held = expected["level"] < OLDEST_LEVEL and (node.data / ".dqlitefs/policy").exists()
    warnings = migrate_member(node) if is_held else ""
    start(node).kill9()  # what was saved outlasts the next start
    warnings += node.log_text()
    check_databases(start(node), expected, played)
    for side, db in zip(expected["waiting"], waiting):
        saved = node.data / re.search(f"name={side} saved=(.dqlitefs/overwritten-.*)", warnings)[1]
        assert saved.read_bytes() == (source / side).read_bytes()
        assert run(["cp", source / db, node.path(db)]).code == 1, "it would lack a row"
        for file, name in (saved, side), (source / db, db):  # as the line says
            assert run(["cp", file, node.path(name)]).code == 0
    query = "SELECT group_concat(x) FROM t; PRAGMA integrity_check;"
    assert in_each(node, played + waiting, query) == ["1,2", "ok"] * len(played + waiting)
    assert sql(node, "left.db", "CREATE TABLE new(x); SELECT name FROM sqlite_schema") == "new"
    succeeds("verify", node.mnt)


def need_level(meta, level):
    """Write the next update of `meta` by hand, as its diagram in raftlog/log/meta.c says: the log needs `level`."""
    xxhash = ctypes.CDLL("libxxhash.so.0")
    xxhash.XXH3_64bits.restype = ctypes.c_uint64
    xxhash.XXH3_64bits.argtypes = [ctypes.c_char_p, ctypes.c_size_t]
    content = bytearray(meta.read_bytes())
    counters = [struct.unpack_from("<Q", content, slot + 48)[0] for slot in (0, 4096)]
    newest = counters.index(max(counters))
    block = content[newest * 4096 :][:4096]
    struct.pack_into("<II", block, 16, 2, level)
    struct.pack_into("<Q", block, 48, max(counters) + 1)
    rest = bytes(block[8:])
    struct.pack_into("<Q", block, 0, xxhash.XXH3_64bits(rest, len(rest)))
    other = (1 - newest) * 4096
    content[other : other + 4096] = block
    meta.write_bytes(content)


def test_data_that_needs_a_later_level_is_refused_and_not_touched(workspace):
    node = start(Node(workspace, "n1"))
    sql(node, "a.db", "CREATE TABLE t(i); INSERT INTO t VALUES(7);")
    node.stop()
    meta = node.data / ".dqlitefs/raft/meta"
    former = meta.read_bytes()
    need_level(meta, 1000)
    before = [tree(meta.parent), (node.data / "a.db").read_bytes()]
    node.launch()
    assert node.wait_ended() == 1
    line = node.log_text().splitlines()[-1]
    assert "written by a later version file=meta format=1000" in line and "upgrade this node" in line
    assert [tree(meta.parent), (node.data / "a.db").read_bytes()] == before
    meta.write_bytes(former)
    assert sql(start(node), "a.db", "SELECT i FROM t") == "7"
