"""Data directories that former builds left (tests/fixtures) are opened by this one: nothing is missing, nothing
is new, and they are written on. One that a later build has written to is not touched."""

import ctypes
import json
import os
import struct
import tarfile

import pytest
from harness import PROGRAM, TOP, Cluster, Network, Node, run, sql, tree, until

ARCHIVES = sorted((TOP / "tests" / "fixtures").glob("data-*.tar.xz"))


@pytest.fixture(params=ARCHIVES, ids=lambda path: path.name.split(".")[0])
def former(request, workspace):
    """A cluster whose first node has the data of a former build, and what is expected of it."""
    network = Network(workspace, 2)
    cluster = Cluster(workspace, 2, hosts=network.hosts, prefixes=network.prefixes())
    node = cluster.nodes[0]
    with tarfile.open(request.param) as archive:
        archive.extractall(node.dir, numeric_owner=True)
    expected = json.loads((node.dir / "expected.json").read_text())
    assert node.address == expected["address"], "the log knows the node by it"
    return cluster, expected


def start(node):
    node.start(timeout=30)
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


def entries(node):
    found = {}
    for folder, folders, files in os.walk(node.mnt):
        for name in folders + files:
            path = os.path.join(folder, name)
            about = os.lstat(path)
            if not name.endswith(("-wal", "-shm", "-journal")):
                found[os.path.relpath(path, node.mnt)] = [about.st_mode, about.st_uid, about.st_gid]
    return found


def check(node, expected):
    assert entries(node) == expected["entries"]
    status = {entry["name"]: entry for entry in node.status()["databases"]}
    assert set(status) == set(expected["databases"])
    for name, wanted in expected["databases"].items():
        assert status[name]["version"] == wanted["version"], name
        assert status[name]["checksum"] == wanted["checksum"], name
        assert sql(node, name, ".dump", busy_ms=5000) == wanted["dump"], name
        found = sql(node, name, "PRAGMA journal_mode; PRAGMA integrity_check;", busy_ms=5000)
        assert found == f"{wanted['journal']}\nok", name


def test_former_data_is_all_there(former):
    cluster, expected = former
    node = start(cluster.nodes[0])
    check(node, expected)
    # what was read changed nothing, so another start finds the same
    node.stop()
    check(start(node), expected)


def test_former_data_lets_the_lead_stay_until_somebody_switches_it_on(former):
    node = former[0].nodes[0]
    usual = node.options
    for option, follows in ((None, False), ("on", True), (None, True), ("off", False), (None, True)):
        node.options = [*usual, f"--follow-writer={option}"] if option else usual
        assert start(node).status()["follow_writer"]["on"] == follows, option
        node.stop()
    assert node.log_text().count("as before the upgrade") == 1


def test_former_data_is_written_on_and_goes_to_others(former):
    cluster, expected = former
    node, other = cluster.nodes
    start(node)
    names = sorted(expected["databases"])
    for name in names:
        more = "INSERT INTO log(what) VALUES('of this build'); UPDATE t SET r = -1 WHERE i = 1;"
        sql(node, name, more, busy_ms=5000)
    os.mkdir(node.path("new"))
    os.rename(node.path(names[0]), node.path("new/renamed.db"))
    names[0] = "new/renamed.db"
    sql(node, "new/new.db", "CREATE TABLE t(i); INSERT INTO t VALUES(7);")
    node.kill9()
    start(node)
    token = run([PROGRAM, "member", "token", node.mnt]).out.strip()
    other.options = ["--token", token]
    other.start(join=node.address)
    cluster.wait_voters()
    for name in [*names, "new/new.db"]:
        cluster.check_sound(name)
    for one in cluster.nodes:
        for name in names:
            query = "SELECT what FROM log ORDER BY n DESC LIMIT 1; SELECT r FROM t WHERE i = 1;"
            assert sql(one, name, query, busy_ms=5000) == "of this build\n-1.0", name
        assert sql(one, "new/new.db", "SELECT i FROM t", busy_ms=5000) == "7"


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
