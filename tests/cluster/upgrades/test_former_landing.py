"""Nodes of the previous release and of this tree in one cluster: each reads what the other writes, in its log,
on the wire and on the disk, in all roles; so a cluster is upgraded node by node, and back.

This tree writes no newer form before all members read it, so the release never meets one here. A node that starts
alone is held for that.
"""

import json

import pytest

import former
from fetching import Fetches, fill, push_log, segments
from harness import PROGRAM, Cluster, Node, Writer, run, sql, until
from releases import OLDEST, change, no_complaints, write_all_kinds

# The first test may have to build the program.
pytestmark = pytest.mark.limit(400)

KINDS = {
    *("create", "unlink", "setattr", "pages", "commit", "discard", "group"),
    *("mkdir", "rmdir", "rename", "members", "barrier"),
}

# The version that begins. In the default run that is this tree, which is the one that can change.
FIRST = [pytest.param("former", marks=pytest.mark.soak), "present"]


@pytest.fixture
def programs():
    return {"former": former.program(), "present": PROGRAM}


def mixed(workspace, programs, *versions, options=()):
    """A cluster that is not started, of nodes of these versions."""
    cluster = Cluster(workspace, count=len(versions), options=options)
    for node, version in zip(cluster.nodes, versions):
        node.program = programs[version]
    return cluster


def other(version):
    return "present" if version == "former" else "former"


def log_of(program, node):
    """What `dqlitefs log` says of a stopped node: {kind: [object, ...]}."""
    result = run([program, "log", "--data", str(node.data), "--json"], timeout=60)
    assert result.code == 0 and not result.err, result
    found = {}
    for line in result.out.splitlines():
        item = json.loads(line)
        found.setdefault(item["kind"], []).append(item)
    return found


def transfer(cluster, to):
    def check():  # the lead may move by itself, and on a busy machine a transfer may take too long
        leader = cluster.wait_follows()
        if leader is not to:
            result = run([leader.program, "transfer", str(leader.mnt), "--to", to.address])
            assert result.code == 0, result
        return cluster.wait_follows() is to

    until(f"{to} leads", check, 40)


def databases(node):
    """What both versions tell of them."""
    told = ("name", "version", "checksum", "page_size", "pages", "mode", "damaged", "uncommitted")
    return sorted(tuple(entry[key] for key in told) for entry in node.status()["databases"])


@pytest.mark.parametrize("writer", FIRST)
def test_data_directory_is_read_by_the_other_version_and_back(workspace, programs, db, writer):
    reader = programs[other(writer)]
    node = Node(workspace, "n1")
    node.program = programs[writer]
    node.hold_level(OLDEST).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    names = write_all_kinds(node, db)
    contents = {name: sql(node, name, ".sha3sum --schema", busy_ms=5000) for name in names}
    known = databases(node)
    # the client of one asks the daemon of the other
    status = run([reader, "status", str(node.mnt), "--json"])
    assert status.code == 0 and json.loads(status.out)["node"] == node.status()["node"], status

    # killed: the log is to be replayed
    node.kill9()
    run(["umount", "-l", str(node.mnt)])
    seen = log_of(reader, node)
    assert seen == log_of(programs[writer], node)
    missing = KINDS - {"members", "barrier"} - {entry["type"] for entry in seen["entry"]}
    assert not missing, f"the log has no {missing}"

    if writer == "present":  # the release does not look for a generated secret
        node.options = ["--secret", str(node.secret_path)]
    node.program = reader
    node.start()
    for turn in ("replayed", "from its snapshot"):
        until("the node has replayed its log", lambda: node.status()["state"] == "serving")
        until("the node leads", lambda: node.status()["role"] == "leader")
        assert databases(node) == known, turn
        assert {name: sql(node, name, ".sha3sum --schema", busy_ms=5000) for name in names} == contents, turn
        if turn == "replayed":
            change(node, programs[writer])
    sql(node, names[0], "INSERT INTO t VALUES('last');", busy_ms=5000)
    change(node, reader)
    query = "SELECT count(*) FROM t WHERE x='last'; PRAGMA integrity_check;"
    assert sql(node, names[0], query, busy_ms=5000) == "1\nok"
    no_complaints([node])


@pytest.mark.parametrize("first", FIRST)
def test_each_follows_the_other_and_takes_over_from_it(workspace, programs, db, first, soak):
    cluster = mixed(workspace, programs, first, other(first), other(first))
    leader, second, third = cluster.nodes
    cluster.start(hold=OLDEST)
    names = write_all_kinds(leader, db, streams=soak)
    for name in names:
        cluster.check_sound(name)
    writer = Writer(cluster.nodes, f"rows_{db}", "--busy-ms", 50, "--pause-ms", 4)
    writer.wait_acks(10, 30)
    # handed over, there and back
    transfer(cluster, second)
    writer.wait_acks(10, 30)
    transfer(cluster, leader)
    writer.wait_acks(10, 30)
    # killed: of those that are left none is of its version
    leader.kill9()
    assert cluster.wait_leader(other_than=leader) in (second, third)
    writer.wait_acks(20, 30)
    leader.start()
    cluster.wait_caught_up()
    # and it follows, and takes over again
    transfer(cluster, leader)
    writer.wait_acks(10, 30)
    more = write_all_kinds(leader, f"again_{db}") if soak else []
    writer.stop()
    cluster.check_rows(f"rows_{db}", [writer])
    for name in names + more:
        cluster.check_sound(name)
    for node in cluster.nodes:
        node.stop()
    logs = [log_of(PROGRAM, node) for node in cluster.nodes]
    states = [sorted((d["name"], d["version"], d["checksum"]) for d in log["database"]) for log in logs]
    assert states[0] == states[1] == states[2]
    no_complaints(cluster.nodes)


@pytest.mark.parametrize("first", FIRST)
def test_each_gets_its_databases_from_the_other(workspace, programs, db, first, soak):
    """The log no longer holds what a new node lacks: pages and manifest go from one version to the other."""
    log_size, pages = ("16M", 2000) if soak else ("4M", 300)  # an answer holds 256 pages
    cluster = mixed(workspace, programs, first, other(first), options=["--log-size", log_size])
    old, new = cluster.nodes
    old.hold_level(OLDEST).start()
    until("the node leads", lambda: old.status()["role"] == "leader")
    beginning = segments(old)
    names = write_all_kinds(old, db, streams=soak)
    fill(old, f"large_{db}", pages)
    push_log(old, "pushed.db", beginning)
    seen = Fetches(new)
    new.start(join=old.address, timeout=60)
    cluster.wait_voters(2, 60)
    compared, fetched = seen.wait()
    assert len(seen.done()) == 1 and fetched == compared > pages, seen.text()
    for name in [*names, f"large_{db}", "pushed.db"]:
        cluster.check_sound(name)
    transfer(cluster, new)
    sql(new, names[0], "INSERT INTO t VALUES('last');", busy_ms=5000)
    query = "SELECT count(*) FROM t WHERE x='last'"
    assert cluster.wait_same(names[0], query) == "1"
    no_complaints(cluster.nodes)
