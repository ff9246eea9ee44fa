"""Damage on a disk: flipped bits, lost, cut, old and foreign files, in the databases and in what a node
keeps about them. It repairs itself from its peers or says which file it is and what to do. What
applications read is right, or an error; never anything else."""

import os
import shutil
import time

import pytest

from database_pairs import ROWS, files, make_pair, put
from fetching import DIGEST, PAGE, Fetches, fill, outgrow, push_log, read_damaged
from harness import PROGRAM, Cluster, Connection, Hang, Node, SqlError, drop_cache, flip, run, sql, sql_file, until
from reuse import Reused

# The scrub would find what a test hurts before the test looks at it.
OPTIONS = ["--log-size", "16M", "--election-timeout", "3000", "--scrub-rate", "0"]
SHORT_LOG = [*OPTIONS, "--log-size", "4M"]
LARGE = "large.db"
PAGES = 400
SUM = "SELECT count(*), sum(i), sum(length(x)) FROM t;"


def load(cluster):
    cluster.start()
    fill(cluster.wait_leader(), LARGE, PAGES)
    cluster.wait_equal(60)
    cluster.wait_shown(LARGE, 60)
    return cluster


@pytest.fixture(scope="module")
def reused_damaged():
    reused = Reused(lambda workspace: load(Cluster(workspace, options=OPTIONS, prefix="hurt")))
    yield reused
    reused.close()


@pytest.fixture
def hurt(reused_damaged):
    """Three nodes with a large database; a test leaves them running and sound."""
    cluster = reused_damaged.get()
    cluster.wait_follows()
    return cluster


@pytest.fixture
def victim(hurt):
    return hurt.followers()[0]


def backing_pages(node, db):
    """The pages that the files in the data directory hold, the -wal's included."""
    copy = node.workspace.base / f"copy-{node.name}.db"
    for suffix in ("", "-wal"):
        if (node.data / f"{db}{suffix}").exists():
            shutil.copy(node.data / f"{db}{suffix}", f"{copy}{suffix}")
    assert sql_file(copy, "PRAGMA wal_checkpoint(TRUNCATE); PRAGMA integrity_check;").endswith("ok")
    content = copy.read_bytes()
    for suffix in ("", "-wal", "-shm"):
        if os.path.exists(f"{copy}{suffix}"):
            os.unlink(f"{copy}{suffix}")
    return [content[at : at + PAGE] for at in range(0, len(content), PAGE)]


def check_backing(cluster, db):
    """Page by page the same on the disks of all nodes."""
    first, *others = [backing_pages(node, db) for node in cluster.running]
    for other in others:
        assert len(first) == len(other)
        differ = [i + 1 for i, pages in enumerate(zip(first, other)) if pages[0] != pages[1]]
        assert not differ, f"pages {differ[:10]} differ"


def read_until_right(node, db, query, right, timeout=60):
    """What is read is right or an error, at any time, until it is right."""

    def check():
        try:
            seen = sql(node, db, query, busy_ms=5000, timeout=timeout)
        except SqlError:
            return False
        if seen != right:
            raise Hang(f"{node} reads {seen!r} instead of {right!r}")
        return True

    until(f"{node} reads {db}", check, timeout, 0.1)


def finish(cluster, *names):
    for name in (LARGE, *names):
        cluster.check_sound(name, 60)
        check_backing(cluster, name)


# ---- the database file -----------------------------------------------------------------------------


@pytest.mark.parametrize("where", ["follower", "leader"])
def test_flipped_byte_reaches_no_reader_and_is_repaired(hurt, where):
    leader = hurt.wait_leader()
    node = leader if where == "leader" else hurt.followers()[0]
    right = sql(node, LARGE, DIGEST)
    seen = Fetches(node)
    drop_cache(node, LARGE)
    flip(node.data / LARGE, PAGE * 277 + 1000)
    read_damaged(node, LARGE, right)
    read_until_right(node, LARGE, DIGEST, right)
    assert seen.wait_repaired() == 1
    assert "page=278" in seen.text()
    leader = hurt.wait_leader(30)
    sql(leader, LARGE, "UPDATE t SET x = x || 'more' WHERE i = 5;", busy_ms=20000)
    finish(hurt)


@pytest.mark.parametrize(("mode", "offset"), [("wal", 17), ("wal", 9000), ("delete", 14001)])
def test_damaged_copy_of_a_side_file_is_repaired_before_it_is_applied(hurt, victim, workspace, mode, offset):
    pair, folder = make_pair(workspace, mode), workspace.base.name
    victim.path(folder).mkdir()
    put(victim.path(folder), pair)
    assert all(files(node.path(folder)) == pair for node in hurt.nodes)
    flip(victim.data / folder / ("x.db-wal" if mode == "wal" else "x.db-journal"), offset)
    for node in (victim, *hurt.nodes):
        read_until_right(node, f"{folder}/x.db", f"{ROWS} WHERE y = zeroblob(30000)", "1,2")
    hurt.check_sound(f"{folder}/x.db", 60)


def test_damaged_header_does_not_let_sqlite_use_a_copied_wal_directly(workspace):
    """That connection would miss all later commits. Only with fresh reads can a cached header hide the damage."""
    cluster = Cluster(workspace, 2, [*OPTIONS, "--reads=fresh"]).start()
    victim, pair, folder = cluster.followers()[0], make_pair(workspace), workspace.base.name
    victim.path(folder).mkdir()
    put(victim.path(folder), pair)
    assert all(files(node.path(folder)) == pair for node in cluster.nodes)  # fills the page caches
    flip(victim.data / folder / "x.db", 3)
    with pytest.raises(SqlError, match="I/O|open"):
        sql(victim, f"{folder}/x.db", ROWS)
    read_until_right(victim, f"{folder}/x.db", ROWS, "1,2")


def test_connection_that_meets_the_damaged_header_of_a_copy_misses_no_commit(hurt, victim, workspace):
    pair, db = make_pair(workspace), f"{workspace.base.name}/x.db"
    victim.path(db).parent.mkdir()
    put(victim.path(db).parent, pair)
    flip(victim.data / db, 3)
    with Connection(victim, db, busy_ms=20000) as reader:
        try:
            assert reader.value(ROWS) == "1,2"
        except SqlError:  # the repair has not ended
            read_until_right(victim, db, ROWS, "1,2")
        else:
            sql(hurt.wait_leader(), db, "INSERT INTO t VALUES(3, 3)", busy_ms=20000)
            assert reader.value(ROWS) == "1,2,3"
    hurt.check_sound(db, 60)


@pytest.mark.parametrize("change", ["side file", "write"])
def test_copier_does_not_spread_the_damage_of_a_database_in_wal_mode(hurt, victim, workspace, change):
    """Both changes commit bytes that the daemon reads from the backing file."""
    pair, folder = make_pair(workspace, page_bytes=8192), workspace.base.name
    place, image = victim.path(folder), pair["x.db"]
    place.mkdir()
    put(place, {"x.db": image})
    assert all(files(node.path(folder)) == {"x.db": image} for node in hurt.nodes)
    flip(victim.data / folder / "x.db", 20000)

    def attempt():
        try:
            if change == "side file":
                put(place, {"x.db-wal": pair["x.db-wal"]})
            else:
                with open(os.open(place / "x.db", os.O_WRONLY), "wb") as file:
                    os.pwrite(file.fileno(), image[20001:20002], 20001)
        except OSError:
            return False
        return True

    until("the change succeeds", attempt, 60, 0.1)
    assert all(node.path(f"{folder}/x.db").read_bytes() == image for node in hurt.nodes)


def test_leader_goes_on_with_a_damaged_page_that_no_other_node_can_give(workspace):
    """The only other one that is there is about to get it from here."""
    cluster = Cluster(workspace, options=["--log-size", "4M", "--scrub-rate", "0"]).start()
    leader, (behind, gone) = cluster.leader(), cluster.followers()
    sql(leader, "sound.db", "CREATE TABLE t(a); INSERT INTO t VALUES(1)")
    cluster.wait_equal()
    behind.kill9()
    outgrow(leader, "busy.db")
    gone.kill9()
    flip(leader.data / "busy.db", PAGE * 100 + 1000)
    seen = Fetches(behind)
    behind.launch()
    until("the damage is met", lambda: "a page is damaged here" in seen.text())
    assert sql(leader, "sound.db", "SELECT a FROM t") == "1"
    gone.start()
    behind.wait_mounted(60)
    cluster.wait_equal(60)
    read_until_right(leader, "busy.db", SUM, "500|125250|1950000")  # its damage may still be there
    for name in ("sound.db", "busy.db"):
        cluster.check_sound(name, 60)


def test_flipped_byte_that_nobody_reads_is_found_and_repaired(hurt, victim):
    victim.stop()
    flip(victim.data / LARGE, PAGE * 350 + 77)
    seen = Fetches(victim)
    victim.options += ["--scrub-rate", "1G"]
    victim.start(timeout=60)
    del victim.options[-2:]
    assert seen.wait_repaired() == 1 and "page=351" in seen.text()
    finish(hurt)


def harm_removed(path, old):
    path.unlink()


def harm_cut(path, old):
    os.truncate(path, PAGE * 180 + 100)


def harm_empty(path, old):
    os.truncate(path, 0)


def harm_zeros(path, old):
    size = path.stat().st_size
    os.truncate(path, 0)
    os.truncate(path, size)


def harm_old(path, old):
    shutil.copy(old, path)


def harm_foreign(path, old):
    path.unlink()
    sql_file(path, "CREATE TABLE t(i, x); INSERT INTO t VALUES(1, 'foreign');")


def harm_longer(path, old):
    with open(path, "ab") as file:
        file.write(os.urandom(PAGE * 10))


HARMS = [harm_removed, harm_cut, harm_empty, harm_zeros, harm_old, harm_foreign, harm_longer]


@pytest.mark.soak(unless=["harm_cut", "harm_old", "harm_longer"])
@pytest.mark.parametrize("harm", HARMS)
def test_file_exchanged_while_the_node_is_down_is_repaired(hurt, victim, workspace, harm):
    old = workspace.base / "old.db"
    victim.stop()
    shutil.copy(victim.data / LARGE, old)
    victim.start()
    leader = hurt.wait_follows()
    sql(leader, LARGE, "UPDATE t SET x = randomblob(3900) WHERE i % 20 = 3;", busy_ms=20000)
    hurt.wait_equal()
    right = sql(leader, LARGE, SUM)
    content = sql(leader, LARGE, DIGEST)
    victim.stop()
    harm(victim.data / LARGE, old)
    victim.start(timeout=60)
    read_until_right(victim, LARGE, SUM, right)
    read_until_right(victim, LARGE, DIGEST, content)
    sql(leader, LARGE, "UPDATE t SET x = randomblob(3900) WHERE i % 50 = 3;", busy_ms=20000)
    finish(hurt)


@pytest.mark.parametrize("asks", ["reader", "replication"])
def test_removed_file_of_an_idle_database_is_fetched(hurt, victim, db, asks):
    """Nobody has it open, the daemon neither."""
    fill(hurt.wait_leader(), db, 30)
    hurt.wait_equal()
    seen = Fetches(victim)
    victim.stop()  # which makes it durable
    victim.start()
    hurt.wait_equal()
    (victim.data / db).unlink()
    if asks == "replication":
        sql(hurt.wait_leader(), db, "INSERT INTO t VALUES(31, 'x');", busy_ms=5000)
        until("it is fetched", lambda: (victim.data / db).exists())
    read_until_right(victim, db, "SELECT count(*) > 29 FROM t", "1")
    # (who looks first may be the proof at the end of the restart)
    assert "repairing it" in seen.text()
    hurt.check_sound(db, 60)
    check_backing(hurt, db)


def test_node_alone_goes_on_without_a_file_that_was_removed(workspace):
    node = Node(workspace, "n1", options=SHORT_LOG).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    fill(node, "bad.db", 100)
    fill(node, "good.db", 100)
    node.stop()
    node.start()
    (node.data / "bad.db").unlink()
    with pytest.raises(SqlError):
        sql(node, "bad.db", SUM)
    until("it is said", lambda: "no other node has a copy" in node.log_text())
    sql(node, "good.db", "INSERT INTO t VALUES(999999, 'x');", busy_ms=5000)
    push_log(node, "pushed.db", sorted((node.data / ".dqlitefs/raft").glob("segment-*.log")))
    assert run(["rm", str(node.path("bad.db"))]).code == 0
    sql(node, "bad.db", "CREATE TABLE fresh(x); INSERT INTO fresh VALUES(1);", busy_ms=5000)
    node.stop()
    node.start()
    assert sql(node, "bad.db", "SELECT x FROM fresh; PRAGMA integrity_check;", busy_ms=5000) == "1\nok"
    assert sql(node, "good.db", "SELECT count(*) FROM t", busy_ms=5000) == "101"


def test_removed_file_of_a_node_that_was_started_alone_before_is_repaired(workspace, db):
    """At its first start nobody is there who could help: what stands in for the file must not be
    taken for it by the next."""
    cluster = Cluster(workspace, options=OPTIONS).start()
    fill(cluster.wait_leader(), db, 30)
    cluster.wait_equal()
    victim = cluster.followers()[0]
    victim.stop()
    for node in cluster.running:
        node.kill9()
    (victim.data / db).unlink()
    for _ in range(2):
        victim.launch()
        time.sleep(1)
        victim.kill9()
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted(60)
    cluster.wait_follows(30)
    read_until_right(victim, db, "SELECT count(*) FROM t", "30")
    cluster.check_sound(db, 60)
    result = run([PROGRAM, "transfer", str(cluster.wait_leader().mnt), "--to", victim.address])
    assert result.code == 0 or cluster.leader() is victim, result
    until("the repaired one leads", lambda: cluster.leader() is victim)
    sql(victim, db, "INSERT INTO t VALUES(31, 'x');", busy_ms=10000)
    cluster.check_sound(db, 60)
    check_backing(cluster, db)
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == "31"


# ---- what a node keeps beside them -------------------------------------------------------------------


def first_segment(node):
    return node.data / ".dqlitefs/raft/segment-0000000000000001.log"


def offsets_of(path):
    size = path.stat().st_size
    return sorted({0, 9, 21, 40, size // 3, size // 2, size - 5})


def start_or_refuse(node, name):
    """Starts the node. True: it runs. Else it ended with a line that names the file and the remedy."""
    skip = len(node.log_text())
    node.launch()
    try:
        node.wait_mounted(30)
        return True
    except AssertionError:
        text = node.log_text()[skip:]
        assert node.process.poll() == 1, text
        line = text.splitlines()[-1]
        assert f"file={name}" in line and "move its data directory aside and join again" in line, line
        return False


def check_harmed(cluster, victim, path, offset, runs):
    """Whatever became of it: right or nothing; and with the byte put right, it starts."""
    if not runs:
        flip(path, offset, 4)
        victim.start(timeout=60)
    right = sql(cluster.wait_leader(), LARGE, SUM)
    read_until_right(victim, LARGE, SUM, right)
    cluster.wait_equal(60)


@pytest.mark.parametrize("which", ["sums", "meta", "snapshot", "first segment"])
def test_flipped_bit_beside_the_databases_is_repaired_or_named(hurt, victim, which, soak):
    push_log(hurt.wait_leader(), "pushed.db", [first_segment(victim)])
    state = victim.data / ".dqlitefs"
    refusals = 0

    def target():
        if which == "sums":
            return max(state.glob("sums-*"), key=lambda path: path.stat().st_size)
        if which == "first segment":
            return min((state / "raft").glob("segment-*.log"))
        return state / "raft" / which

    victim.stop()
    # A snapshot has little in it, and these places of a segment surely hold something.
    known = {"snapshot": [0, 9, 21, 40, 60], "first segment": [0, 20, 4096 + 8, 4096 + 20, 4096 + 200, 4096 * 9]}
    offsets = known.get(which) or offsets_of(target())
    offsets = offsets if soak else offsets[1::3]
    for offset in offsets:
        if victim.running:
            victim.stop()
        path = target()
        offset = min(offset, path.stat().st_size - 1)
        flip(path, offset, 4)
        runs = start_or_refuse(victim, path.name)
        refusals += not runs
        check_harmed(hurt, victim, path, offset, runs)
    if which in ("snapshot", "first segment"):
        assert refusals == len(offsets), f"{refusals} of {len(offsets)} were noticed"
    finish(hurt)


def test_damage_at_the_end_of_the_log_is_taken_for_a_torn_write_and_made_good(hurt, victim):
    """Nothing valid follows: it looks as a crash in the middle of a write. The leader has it."""
    sql(hurt.wait_leader(), LARGE, "UPDATE t SET x = randomblob(3900) WHERE i = 7;", busy_ms=20000)
    hurt.wait_equal()
    victim.stop()
    path = max((victim.data / ".dqlitefs/raft").glob("segment-*.log"))
    content = path.read_bytes().rstrip(b"\0")
    flip(path, len(content) - 100)
    if start_or_refuse(victim, path.name):
        sql(hurt.wait_leader(), LARGE, "UPDATE t SET x = 'after' WHERE i = 8;", busy_ms=20000)
    else:
        flip(path, len(content) - 100)
        victim.start(timeout=60)
    finish(hurt)


@pytest.mark.parametrize("which", ["segment", "snapshot", "meta", "sums"])
def test_file_missing_beside_the_databases_is_repaired_or_named(hurt, victim, which):
    push_log(hurt.wait_leader(), "pushed.db", [first_segment(victim)])
    victim.stop()
    state = victim.data / ".dqlitefs"
    if which == "segment":
        path = sorted((state / "raft").glob("segment-*.log"))[0]
    elif which == "sums":
        path = max(state.glob("sums-*"), key=lambda path: path.stat().st_size)
    else:
        path = state / "raft" / which
    aside = victim.workspace.base / "aside"
    shutil.move(path, aside)
    # without its snapshot a log lacks its beginning
    named = "segment-" if which in ("segment", "snapshot") else path.name
    if not start_or_refuse(victim, named):
        shutil.move(aside, path)
        victim.start(timeout=60)
    else:
        aside.unlink()
    finish(hurt)


# ---- nobody to get it from ---------------------------------------------------------------------------


def test_node_alone_refuses_the_damaged_database_only(workspace):
    """And keeps all else, what is in a -wal for a reader's sake included; restored from a backup, the damaged one
    works again."""
    node = Node(workspace, "n1", options=SHORT_LOG).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    raft = node.data / ".dqlitefs/raft"
    fill(node, "bad.db", 200)
    fill(node, "good.db", 100)
    backup = workspace.base / "backup.tar"
    assert run([PROGRAM, "backup", node.mnt, backup, "bad.db"]).code == 0
    with Connection(node, "good.db") as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM t")
        sql(node, "good.db", "INSERT INTO t VALUES(999999, 'precious');")
        push_log(node, "pushed.db", sorted(raft.glob("segment-*.log")))
        drop_cache(node, "bad.db")
        flip(node.data / "bad.db", PAGE * 150 + 100)
        with pytest.raises(SqlError):
            sql(node, "bad.db", SUM)
        until("it is said", lambda: "no other node has a copy" in node.log_text())
        assert node.status()["damage"]["found"] == 1, node.text_status()
        result = run([PROGRAM, "backup", str(node.mnt), str(workspace.base / "all.tar")])
        assert result.code == 1 and "bad.db is damaged, and no other node has a copy: restore it" in result.err, result
        result = run([PROGRAM, "export", str(node.mnt), str(workspace.base / "out")])
        assert result.code == 1 and "bad.db is damaged, and no other node has a copy" in result.err, result
        for _ in range(3):
            with pytest.raises(SqlError):
                sql(node, "bad.db", "SELECT 1 FROM t WHERE i = 1;")
        assert reader.value("SELECT count(*) FROM t") == 100
        assert sql(node, "good.db", "SELECT count(*) FROM t") == "101"
        sql(node, "good.db", "INSERT INTO t VALUES(999998, 'more');")
    for restart in ("umount", "kill"):
        if restart == "umount":
            node.stop()
        else:
            node.kill9()
        node.start()
        seen = sql(node, "good.db", "SELECT count(*) FROM t; PRAGMA integrity_check;", busy_ms=5000)
        assert seen == "102\nok"
        with pytest.raises(SqlError):
            sql(node, "bad.db", SUM)
    result = run([PROGRAM, "restore", backup, node.mnt, "--force"])
    assert result.code == 0, result
    assert sql(node, "bad.db", "SELECT count(*) FROM t; PRAGMA integrity_check;") == "200\nok"
    node.kill9()
    node.start()
    seen = sql(node, "bad.db", "SELECT count(*) FROM t; PRAGMA integrity_check;", busy_ms=5000)
    assert seen == "200\nok"


def test_node_alone_with_a_damaged_log_is_no_loss(workspace):
    """Its directory is the only copy: a new node takes the databases from there."""
    node = Node(workspace, "n1", options=SHORT_LOG).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    fill(node, "a.db", 100)
    node.stop()
    flip(first_segment(node), 4096 + 70)
    node.launch()
    assert node.wait_ended(30) == 1
    remedy = f"keep this directory, mount a new node with another, and 'dqlitefs import {node.data} MOUNTPOINT'"
    assert remedy.replace("this", "that") in node.log_text().splitlines()[-1]
    result = run([PROGRAM, "recover", "--data", str(node.data)])
    assert result.code == 1 and remedy in result.err, result
    new = Node(workspace, "n2", options=OPTIONS).start()
    until("the node leads", lambda: new.status()["role"] == "leader")
    result = run([PROGRAM, "import", str(node.data), str(new.mnt)])
    assert result.code == 0 and "imported 1 database" in result.out and not result.err, result
    assert sql(new, "a.db", "SELECT count(*) FROM t; PRAGMA integrity_check;") == "100\nok"


@pytest.mark.parametrize("which", ["file", "sums"])
def test_node_alone_starts_without_a_file_of_one_database(workspace, which):
    node = Node(workspace, "n1", options=SHORT_LOG).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    fill(node, "bad.db", 100)
    fill(node, "good.db", 100)
    push_log(node, "pushed.db", sorted((node.data / ".dqlitefs/raft").glob("segment-*.log")))
    node.stop()
    if which == "file":
        (node.data / "bad.db").unlink()
    else:
        first = min((node.data / ".dqlitefs").glob("sums-*"), key=lambda p: int(p.name[5:]))
        flip(first, 300)
        flip(node.data / "bad.db", PAGE * 50)  # or the file would give the hashes again
    node.start()
    seen = sql(node, "good.db", "SELECT count(*) FROM t; PRAGMA integrity_check;", busy_ms=5000)
    assert seen == "100\nok"
    with pytest.raises(SqlError):
        sql(node, "bad.db", SUM)
    assert "bad.db" in node.log_text()
    assert run(["rm", str(node.path("bad.db"))]).code == 0
    sql(node, "bad.db", "CREATE TABLE fresh(x); INSERT INTO fresh VALUES(1);", busy_ms=5000)
    node.stop()
    node.start()
    assert sql(node, "bad.db", "SELECT x FROM fresh", busy_ms=5000) == "1"
    assert sql(node, "good.db", "SELECT count(*) FROM t", busy_ms=5000) == "100"


def test_follower_writes_again_after_a_repair_that_takes_a_moment(hurt, soak):
    node = hurt.followers()[0]
    sql(node, "small.db", "CREATE TABLE t(x); INSERT INTO t VALUES(zeroblob(20000))", busy_ms=20000)
    for number in range(8 if soak else 3):
        hurt.wait_equal()
        seen = Fetches(node)
        flip(node.data / "small.db", PAGE * 3 + 100)
        run([PROGRAM, "verify", node.mnt])
        seen.wait_repaired()
        until("the node serves", lambda: node.status()["state"] == "serving")
        sql(node, "small.db", f"CREATE TABLE t{number}(x)", busy_ms=20000)
