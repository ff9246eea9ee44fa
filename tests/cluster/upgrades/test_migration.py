"""`upgrade finalize --data` brings a stopped node to the oldest format level that runs (fusefs/migrate/migration.c).

The previous release makes the old nodes, under a hold. test_former_data.py migrates what each release has stored.
"""

import itertools
import json
import os
import shutil
import signal
import struct
import tarfile

import pytest

import releases
from copies import dqlitefs, fails, succeeds
from harness import LEVEL, PROGRAM, TOP, Cluster, Node, run, sql, sql_file, tree, until
from peer import _hash
from preloads import preloaded
from releases import OLDEST, change, levels, no_complaints
from tiebreakers import Trio

release = releases.release  # a fixture

# The first test may have to build the release.
pytestmark = pytest.mark.limit(400)

SLOTS = (0, 4096)  # of `meta`: see raftlog/log/meta.c
OWNER = (1234, 5678)


def start_held(cluster, release, level=OLDEST - 1):
    for node in cluster.nodes:
        node.program = release
    assert run([release, "upgrade", "hold", "--data", cluster.nodes[0].data, "--level", level]).code == 0
    cluster.nodes[0].start()
    for node in cluster.nodes[1:]:
        node.start(join=cluster.nodes[0].address)
    cluster.wait_voters()
    until("all have the held level", lambda: levels(cluster) == {level})
    sql(cluster.wait_follows(), "app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1);", busy_ms=20000)
    return cluster


def migrate(node):
    node.program = PROGRAM
    assert f"to {OLDEST}" in succeeds("upgrade", "finalize", "--data", node.data).out


def start_all(cluster, nodes):
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_mounted()
    cluster.wait_voters()


def check_refused(node):
    """Both the start and its preview name the command, and change nothing."""
    node.program = PROGRAM
    before = tree(node.data)
    for command in node.command(), [*node.command(), "--check"]:
        result = run(command)
        assert result.code == 1 and f"'dqlitefs upgrade finalize --data {node.data}'" in result.err, result
    assert tree(node.data) == before


def rows(cluster):
    return cluster.wait_same("app.db", "SELECT group_concat(x) FROM t")


# ---- nodes of the previous release ----


def test_members_are_refused_until_the_operator_migrates_them(workspace, release):
    cluster = start_held(Trio(workspace), release)
    first = cluster.nodes[0]
    fails("is in use by the daemon", "upgrade", "finalize", "--data", first.data)
    fails("'dqlitefs upgrade finalize MOUNTPOINT' first", "upgrade", "hold", first.mnt)
    for node in cluster.nodes:
        node.kill9()
        (node.data / ".dqlitefs/policy").unlink()  # the other members suffice for a refusal
        check_refused(node)

    before = tree(first.data)
    for place in first.mnt, first.data:
        result = dqlitefs("upgrade", "finalize", place)
        assert result.code == 1 and "migrate" in result.err and "--data" in result.err, result
    for words in ["recover"], ["recover", "--yes"], ["upgrade", "hold"]:
        fails(f"upgrade finalize --data {first.data}", *words, "--data", first.data)
    assert "app.db" in succeeds("log", "--data", first.data).out
    assert tree(first.data) == before

    for node in cluster.nodes:
        migrate(node)
    assert "Nothing was changed" in succeeds("recover", "--data", first.data).out
    start_all(cluster, cluster.nodes)
    until("all have risen", lambda: levels(cluster) == {LEVEL})
    for node in cluster.servers:
        sql(node, "app.db", "INSERT INTO t VALUES(2)", busy_ms=20000)
    assert sql(first, "app.db", "SELECT group_concat(x) FROM t", busy_ms=20000) == "1,2,2"


def test_member_that_stopped_at_a_lower_level_catches_up_and_keeps_a_later_hold(workspace, release):
    cluster = start_held(Cluster(workspace), release, 7)
    first, second, late = cluster.nodes
    late.stop()
    earlier = workspace.base / "earlier"
    assert run(["cp", "-a", late.data, earlier]).code == 0
    late.start()  # the release raises the level only while it hears every voter
    cluster.wait_follows()
    until("the hold rises", lambda: run([release, "upgrade", "hold", first.mnt, "--level", 9]).code == 0)
    until("all have level 9", lambda: levels(cluster) == {9})
    late.stop()
    shutil.rmtree(late.data)
    earlier.rename(late.data)
    sql(cluster.wait_follows(), "app.db", "INSERT INTO t VALUES(2)", busy_ms=20000)

    for node in first, second:
        node.kill9()
    for node in first, second:
        migrate(node)
    start_all(cluster, [first, second])
    assert first.status()["format"]["held"] is None
    fails(f"{late.address} has not confirmed it", "upgrade", "hold", first.mnt, "--level", OLDEST)
    migrate(late)
    start_all(cluster, [late])
    assert rows(cluster) == "1,2"
    until("all have the hold", lambda: {node.status()["format"]["held"] for node in cluster.nodes} == {OLDEST})
    succeeds("verify", late.mnt)
    no_complaints(cluster.nodes)


def test_one_migrated_member_ends_the_hold_of_the_running_release(workspace, release):
    cluster = start_held(Cluster(workspace), release)
    node = cluster.followers()[0]
    node.stop()
    migrate(node)
    start_all(cluster, [node])
    until("all have risen", lambda: levels(cluster) == {OLDEST})
    sql(node, "app.db", "INSERT INTO t VALUES(2)", busy_ms=20000)
    assert rows(cluster) == "1,2"
    change(node, release)  # it still reads that level
    cluster.wait_voters()
    assert rows(cluster) == "1,2"


def test_only_member_migrates_itself_unless_it_is_held(workspace, release):
    cluster = start_held(Cluster(workspace, 1), release)
    (node,) = cluster.nodes
    node.kill9()
    check_refused(node)
    (node.data / ".dqlitefs/policy").unlink()
    before = tree(node.data)
    assert "would migrate first" in run([*node.command(), "--check"]).out
    assert tree(node.data) == before
    start_all(cluster, [node])
    assert rows(cluster) == "1" and until("it has risen", lambda: levels(cluster) == {LEVEL})
    change(node, PROGRAM)
    assert node.log_text().count(f"from format level {OLDEST - 1} to {OLDEST}") == 1


def test_newest_membership_in_the_log_decides_who_is_the_only_member(workspace, release):
    cluster = start_held(Cluster(workspace, 1), release)
    first, second = cluster.nodes[0], Node(workspace, "n2")
    policy = first.data / ".dqlitefs/policy"
    change(first, release)
    assert (first.data / ".dqlitefs/raft/snapshot").exists(), "its membership has one node"
    second.program = release
    cluster.nodes.append(second.start(join=first.address))
    cluster.wait_voters()
    for node in cluster.nodes:
        node.kill9()
    hold = policy.read_text()
    policy.unlink()
    check_refused(first)

    policy.write_text(hold)
    first.program = release
    start_all(cluster, cluster.nodes)
    cluster.have_lead(first)
    assert run([release, "member", "remove", first.mnt, second.address]).code == 0
    for node in cluster.nodes:
        node.kill9()
        (node.data / ".dqlitefs/policy").unlink()
    check_refused(second)
    first.program = PROGRAM
    assert sql(first.start(), "app.db", "SELECT x FROM t", busy_ms=20000) == "1"


# ---- a directory that needs every step ----


@pytest.fixture
def old(tmp_path):
    """A data directory of the early 0.1.0 that another user owns, with a hold and a -wal that awaits its database."""
    with tarfile.open(TOP / "tests/fixtures/data-a78520a.tar.xz") as archive:
        archive.extractall(tmp_path, numeric_owner=True)
    data, source = tmp_path / "data", tmp_path / "source.db"
    state = data / ".dqlitefs"
    (state / "policy").write_text("hold_serial=100 hold_level=1 closed=1\n")
    sql_file(source, f"PRAGMA journal_mode=WAL; CREATE TABLE t(x);\n.system cp {source}-wal {state}/stray-1")
    (state / "stray-1.is").write_text("copied 3 awaited.db-wal")
    assert run(["chown", "-Rh", "{}:{}".format(*OWNER), data]).code == 0
    return data


def slot_levels(data):
    meta = (data / ".dqlitefs/raft/meta").read_bytes()
    return [struct.unpack_from("<I", meta, slot + 20)[0] for slot in SLOTS]


def owners(data):
    return {(about.st_uid, about.st_gid) for about in map(os.lstat, data.rglob("*"))}


def flip(path, *offsets):
    content = bytearray(path.read_bytes())
    for offset in offsets:
        content[offset] ^= 1
    path.write_bytes(content)


def test_every_step_is_done_once_and_keeps_the_owner(old):
    state = old / ".dqlitefs"
    wal = (state / "stray-1").read_bytes()
    (state / "lock").unlink()
    result = dqlitefs("upgrade", "finalize", "--data", old)
    assert result.code == 0 and result.out == f"migrated the node from format level 1 to {OLDEST}\n", result
    assert "name=awaited.db-wal" in result.err and "--follow-writer=off" in result.err, result
    assert (state / "overwritten-1/awaited.db-wal").read_bytes() == wal
    assert json.loads((state / "node").read_text())["lead_follows"]
    assert (state / "policy").read_text() == "hold_serial=101 hold_level=0 closed=1\n"
    assert slot_levels(old) == [OLDEST, OLDEST] and owners(old) == {OWNER}

    (state / "policy").write_text(f"hold_serial=200 hold_level={OLDEST} closed=1\n")
    before = tree(old)
    result = dqlitefs("upgrade", "finalize", "--data", old)
    assert result.code == 0 and "already" in result.out and f"hold at level {OLDEST} stays" in result.out, result
    assert tree(old) == before


@pytest.mark.parametrize("slot", SLOTS)
def test_torn_slot_gets_the_level_too(old, slot):
    meta = old / ".dqlitefs/raft/meta"
    newest = max(SLOTS, key=lambda at: struct.unpack_from("<Q", meta.read_bytes(), at + 48))
    block = bytearray(meta.read_bytes()[newest:][:4096])
    struct.pack_into("<Q", block, 48, 11 if slot == 0 else 10)  # the counter's parity names the other slot
    struct.pack_into("<Q", block, 0, _hash(bytes(block[8:]), 4088))
    meta.write_bytes(bytes(4096) + block if slot == 0 else block + bytes(4096))
    assert dqlitefs("upgrade", "finalize", "--data", old).code == 0
    after = meta.read_bytes()
    assert slot_levels(old) == [OLDEST, OLDEST] and [after[at + 56 : at + 88] for at in SLOTS] == [block[56:88]] * 2
    flip(meta, 4096 - slot)
    assert "already" in dqlitefs("upgrade", "finalize", "--data", old).out


def test_kill_at_each_write_and_sync_is_mended_by_a_repetition(old, tmp_path, tmp_path_factory):
    library, work = preloaded(tmp_path_factory, "kill_at"), tmp_path / "work"

    def attempt(number):
        """Migrates a copy, with a kill before that call. Each call but the last is followed by another."""
        shutil.rmtree(work, ignore_errors=True)
        assert run(["cp", "-a", old, work]).code == 0
        env = {"LD_PRELOAD": str(library), "KILL_CALL": "state", "KILL_WHEN": "before", "KILL_N": str(number)}
        return dqlitefs("upgrade", "finalize", "--data", work, env=env).code

    assert attempt(0) == 0
    migrated = tree(work)
    for number in itertools.count(1):
        code = attempt(number)
        if code == 0:
            break
        assert code == -signal.SIGKILL and owners(work) == {OWNER}, number
        result = dqlitefs("upgrade", "finalize", "--data", work)
        assert result.code == 0 and "from format level 1" in result.out and "awaited.db-wal" in result.err, result
        assert tree(work) == migrated, number
    assert number > 20, "the side file, the identity, the policy and two slots take that many calls"


def need_later_level(state):
    meta = bytearray((state / "raft/meta").read_bytes())
    for slot in SLOTS:
        struct.pack_into("<II", meta, slot + 16, 2, 1000)
        struct.pack_into("<Q", meta, slot, _hash(bytes(meta[slot + 8 : slot + 4096]), 4088))
    (state / "raft/meta").write_bytes(meta)


def edit_identity(**changes):
    return lambda state: (state / "node").write_text(json.dumps(json.loads((state / "node").read_text()) | changes))


def damage_segment(state):
    flip(min(path for path in (state / "raft").iterdir() if path.name not in ("meta", "snapshot")), 20)


FAULTS = {
    "later_level": (need_later_level, "written by a later version"),
    "meta": (lambda state: flip(state / "raft/meta", *SLOTS), "damaged file=meta"),
    "snapshot": (lambda state: flip(state / "raft/snapshot", 100), "damaged file=snapshot"),
    "segment": (damage_segment, "the raft log is damaged"),
    "policy": (lambda state: (state / "policy").write_text("hold_le"), "policy is damaged"),
    "identity": (lambda state: (state / "node").write_text("{"), "node is damaged"),
    "other_node": (edit_identity(node="00000001"), "belong to different nodes"),
    "other_cluster": (edit_identity(cluster="0" * 15 + "1"), "belong to different nodes"),
    "recovering": (edit_identity(state="recovering"), "recovery of the node"),
    "no_log": (lambda state: shutil.rmtree(state / "raft"), "has no log"),
    "foreign": (shutil.rmtree, "is not a dqlitefs data directory"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_refusal_changes_nothing(old, fault):
    plant, why = FAULTS[fault]
    (old / ".dqlitefs/lock").unlink()
    plant(old / ".dqlitefs")
    before = tree(old)
    fails(why, "upgrade", "finalize", "--data", old)
    assert tree(old) == before


def test_node_that_the_release_has_raised_keeps_refusing_writes_as_a_follower(workspace):
    node = Node(workspace, "n1").hold_level(OLDEST).start()
    node.stop()
    edit_identity(lead_follows=False)(node.data / ".dqlitefs")
    assert "already" in succeeds("upgrade", "finalize", "--data", node.data).out
    for option, follows in (None, False), ("on", True), ("off", False), (None, True):
        node.options = [f"--follow-writer={option}"] if option else []
        assert node.start().status()["follow_writer"]["on"] == follows, option
        node.stop()
    assert node.log_text().count("as before the upgrade") == 1


# ---- the package ----

# In namespaces of its own, where /usr/sbin has the release, and no process of the machine is seen.
PACKAGE = r"""
    release=$1 program=$2 preinst=$3 data="$PWD/it's data"
    mount -t tmpfs tmpfs /usr/sbin
    install "$release" /usr/sbin/dqlitefs
    mkdir mnt "$data"
    start() { /usr/sbin/dqlitefs mount mnt --data "$data" --no-protect $OPTIONS >&2; }
    try() { sh "$preinst" "$@" 2>said && echo "$1 passes" || echo "$1: $(head -c 25 said)"; }

    try install
    /usr/sbin/dqlitefs upgrade hold --data "$data" --level "$LEVEL" >&2
    start
    try upgrade 0.10.0
    advice=$(tail -n 1 said)
    try install
    try abort-upgrade
    /usr/sbin/dqlitefs umount --force mnt >&2
    try upgrade 0.10.0
    install "$program" /usr/sbin/dqlitefs
    (PATH=/usr/sbin; eval "$advice")
    start
    try upgrade 0.10.0
    /usr/sbin/dqlitefs umount --force mnt >&2
"""


@pytest.mark.parametrize("options", ["", "--role=tiebreaker"], ids=["server", "tiebreaker"])
def test_package_refuses_a_running_old_node_and_its_advice_works(workspace, release, options):
    apart = ["unshare", "--mount", "--pid", "--mount-proc", "--kill-child"]
    command = [*apart, "sh", "-ec", PACKAGE, "sh", release, PROGRAM, TOP / "packaging/debian/preinst"]
    result = run(command, 90, env={"OPTIONS": options, "LEVEL": str(OLDEST - 1)}, cwd=workspace.base)
    assert result.code == 0, result
    assert result.out.splitlines() == [
        "install passes",
        "upgrade: dqlitefs was not upgraded",
        "install: dqlitefs was not upgraded",
        "abort-upgrade passes",
        "upgrade passes",
        f"migrated the node from format level {OLDEST - 1} to {OLDEST}",
        "upgrade passes",
    ]
