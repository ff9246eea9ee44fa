"""A node has lost a file that others may have. It denies no copy, invents no attribute, and holds up nothing else."""

import contextlib
import errno
import os
import re
from pathlib import Path

import pytest

import small_disks
from conditions import provokes, seen_everywhere
from fetching import DIGEST, LARGE_PAGES
from harness import PROGRAM, Cluster, Connection, run, sql, until
from lost_files import CONTENT, OPTIONS, given_up, held_at, repairs, restart, stopped, wait_content
from small_disks import MIB

disks = small_disks.disks  # a fixture
small = small_disks.small  # a fixture

UPLOADS = [f"uploads/{number}" for number in range(5)]


@pytest.fixture
def trio(workspace):
    """No daemon has a file open, and no start replays their content."""
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader = cluster.leader()
    leader.path("uploads").mkdir()
    for name in UPLOADS:
        leader.path(name).write_bytes(CONTENT)
        os.chown(leader.path(name), 12, 34)
    cluster.wait_equal()
    restart(cluster)
    return cluster


def assert_bad_message(call):
    with pytest.raises(OSError) as failure:
        call()
    assert failure.value.errno == errno.EBADMSG


@provokes("repair-waits")
def test_no_copy_is_denied_until_each_member_has_answered(trio):
    leader, (silent, other) = trio.leader(), trio.followers()
    kept, gone = UPLOADS[:2]
    silent.stop()
    (silent.data / gone).unlink()
    for node in leader, other:
        for name in kept, gone:
            (node.data / name).unlink()
    for name in kept, gone:
        assert_bad_message(leader.path(name).read_bytes)
    until("both wait", lambda: repairs(leader) == {kept: "member-silent", gone: "member-silent"})
    assert "keep the file" in seen_everywhere([leader], "repair-waits")["remedy"]
    assert run([PROGRAM, "status", leader.mnt, "--check"]).code == 6
    assert not given_up(leader) and " REPAIR member-silent" in leader.text_status()
    assert "no other node has a copy" not in leader.text_status() + leader.log_text()
    assert "no node that answers has a copy: start the other nodes" in leader.log_text()
    silent.start()
    wait_content(leader, kept)
    until("the last member has answered", lambda: repairs(leader) == {gone: "no-copy"})
    assert given_up(leader) == {gone} and "no other node has a copy" in leader.log_text()


def test_member_that_does_not_know_the_condition_shows_it(trio, workspace):
    leader, (silent, older) = trio.leader(), trio.followers()
    older.stop()
    older.program = workspace.base / "older"
    older.program.write_bytes(Path(PROGRAM).read_bytes().replace(b"repair-waits\0", b"former-thing\0"))
    older.program.chmod(0o755)
    older.start()
    silent.stop()
    for node in leader, older:
        (node.data / UPLOADS[0]).unlink()
    assert_bad_message(leader.path(UPLOADS[0]).stat)
    until("it is shown", lambda: "repair-waits" in [each["name"] for each in older.status()["conditions"]])


@provokes("repair-failed")
def test_leader_without_room_for_a_copy_hands_over_and_then_fetches_its_database(workspace, disks):
    cluster = Cluster(workspace, options=OPTIONS)
    full, heir, absent = cluster.nodes
    disk = disks(full)
    cluster.start().have_lead(full)
    sql(full, "app.db", f"{LARGE_PAGES} PRAGMA journal_mode=WAL; CREATE TABLE t(i INTEGER PRIMARY KEY, x)")
    sql(full, "app.db", f"INSERT INTO t(x) VALUES(randomblob({2 * MIB}));" * 16)
    digest = sql(full, "app.db", DIGEST)
    cluster.wait_equal()
    absent.stop()
    with Connection(full, "app.db", busy_ms=20000) as connection:
        connection.execute("SELECT count(*) FROM t")
        disk.take(leave=24 * MIB)
        (full.data / "app.db").unlink()
        until("the repair is blocked", lambda: repairs(full) == {"app.db": "disk-full"})
        assert "keep the file" in seen_everywhere([full], "repair-failed")["remedy"]
        assert cluster.wait_leader(other_than=full) is heir
        assert repairs(full) == {"app.db": "disk-full"}, "one other copy does not suffice to give up its own"
        assert "no other node has a copy" not in full.text_status() + full.log_text()
        absent.start()
        until("the database is repaired", lambda: not repairs(full), 60)
        assert sql(full, "app.db", DIGEST, busy_ms=20000) == digest


def test_open_sparse_file_is_written_again_with_its_holes(small):
    node, disk = small
    with open(node.path("sparse"), "wb", buffering=0) as file:
        for offset in 0, 32 * MIB:
            os.pwrite(file.fileno(), CONTENT, offset)
        os.fsync(file.fileno())
        disk.take(leave=24 * MIB)
        (node.data / "sparse").unlink()
        until("it is written again", lambda: "is written again" in node.log_text())
    assert (node.data / "sparse").read_bytes() == CONTENT.ljust(32 * MIB, b"\0") + CONTENT


def shown(path):
    found = path.lstat()
    return found.st_mode, found.st_uid, found.st_gid, found.st_size, found.st_mtime_ns


def replace(path):
    path.with_name("other").write_bytes(CONTENT)
    path.with_name("other").replace(path)


@pytest.mark.parametrize("when", ["running", "stopped"])
def test_stat_of_a_lost_file_waits_for_its_true_attributes(trio, when):
    node = trio.leader()
    before = [shown(trio.followers()[0].path(name)) for name in UPLOADS]
    harms = [os.unlink, lambda path: os.truncate(path, 0), lambda path: os.truncate(path, 9)]
    harms += [replace] * (when == "running")  # a start cannot tell a copy from the file
    with stopped(trio) if when == "stopped" else contextlib.nullcontext():
        for name, harm in zip(UPLOADS, harms):
            harm(node.data / name)
    assert [shown(node.path(name)) for name in UPLOADS] == before


def test_file_that_no_node_has_shows_no_attributes_and_can_be_replaced(trio, workspace):
    backup = workspace.base / "backup.tar"
    assert run([PROGRAM, "backup", trio.leader().mnt, backup]).code == 0
    removed, renamed, restored, extra = *UPLOADS[:3], "uploads/extra"
    trio.leader().path(extra).write_bytes(CONTENT)
    trio.leader().path("uploads").chmod(0o1777)
    trio.wait_equal()
    with stopped(trio):
        for node in trio.nodes:
            for name in removed, renamed, restored, extra:
                (node.data / name).unlink()
    leader = trio.leader()
    until("the node gives up", lambda: len(given_up(leader)) == 4)
    assert_bad_message(leader.path(removed).lstat)
    assert run(["find", leader.path("uploads"), "-type", "f", "-mtime", "+30", "-delete"]).code == 1
    assert len(os.listdir(leader.path("uploads"))) == 6
    assert run(["rm", "-f", leader.path(removed)]).code == 0
    replace(leader.path(renamed))
    assert given_up(leader) == {restored, extra}
    assert "--force --only NAME" in run([PROGRAM, "backup", leader.mnt, workspace.base / "partial.tar"]).err
    assert "--only NAME" in run([PROGRAM, "restore", backup, leader.mnt]).err
    source = workspace.base / "source"
    (source / "uploads").mkdir(parents=True)
    (source / restored).write_bytes(CONTENT)
    result = run([PROGRAM, "import", source, leader.mnt])
    assert result.code == 1 and "'rm -f'" in result.err, result
    result = run([PROGRAM, "restore", backup, leader.mnt, "--exact", "--force"])
    assert result.code == 0, result
    assert not repairs(leader) and len(os.listdir(leader.path("uploads"))) == 5
    assert all(leader.path(name).read_bytes() == CONTENT for name in UPLOADS)


def test_mode_that_is_set_during_the_loss_counts_although_the_substitute_has_it(trio):
    keeper, name = trio.nodes[0], UPLOADS[0]
    with stopped(trio):
        for node in trio.nodes:
            (node.data / name).rename(node.dir / "taken")
    until("the node gives up", lambda: given_up(trio.leader()))
    before = trio.leader().status()["commit_index"]
    trio.leader().path(name).chmod(0o600)
    assert trio.leader().status()["commit_index"] > before
    (keeper.dir / "taken").rename(keeper.data / name)
    wait_content(trio.leader(), name)


@provokes("repair-runs")
def test_start_and_a_waiting_call_overtake_the_repair_of_other_files(trio, kill_at, tmp_path):
    node, gate = trio.followers()[0], tmp_path / "gate"
    sql(trio.leader(), "app.db", "CREATE TABLE t(a); INSERT INTO t VALUES(8)")
    trio.wait_equal()
    node.stop()
    for name in (*UPLOADS, "app.db"):
        (node.data / name).unlink()
    os.mkfifo(gate)
    stop = ["KILL_CALL=unlinkat", "KILL_SUFFIX=damaged-[0-9]*", "KILL_WHEN=before", "KILL_N=2", f"KILL_WAITS={gate}"]
    node.prefix = ["env", f"LD_PRELOAD={kill_at}", *stop]
    node.launch()
    with held_at(gate, "the mender has finished its second file"):
        node.wait_mounted(60)
        assert sql(node, "app.db", "SELECT a FROM t") == "8"
        *_, last = waiting = list(repairs(node))
        assert len(waiting) == len(UPLOADS) - 1
        seen_everywhere([node, trio.leader()], "repair-runs")
        assert_bad_message(node.path(last).stat)
    until("all are repaired", lambda: not repairs(node))
    order = re.findall(r"is repaired database=(\S+)", node.log_text())
    assert (order[0], order[2]) == ("app.db", last)


def test_waiting_call_overtakes_a_larger_file_that_is_being_repaired(trio, kill_at, tmp_path):
    gate, large, content = tmp_path / "gate", "uploads/large", CONTENT * 64
    trio.leader().path(large).write_bytes(content)
    trio.wait_equal()
    restart(trio)
    node = trio.followers()[0]
    node.stop()
    os.truncate(node.data / large, 0)
    os.mkfifo(gate)
    stop = ["KILL_CALL=openat", "KILL_SUFFIX=damaged-[0-9]*", "KILL_WHEN=before", "KILL_N=1", f"KILL_WAITS={gate}"]
    node.prefix = ["env", f"LD_PRELOAD={kill_at}", *stop]
    node.launch()
    with held_at(gate, "the mender has begun the large file"):
        node.wait_mounted(60)
        (node.data / UPLOADS[0]).unlink()
        assert_bad_message(node.path(UPLOADS[0]).stat)
    until("both are repaired", lambda: node.log_text().count("is repaired") == 2)
    assert re.findall(r"is repaired database=(\S+)", node.log_text()) == [UPLOADS[0], large]
    assert (node.path(UPLOADS[0]).read_bytes(), node.path(large).read_bytes()) == (CONTENT, content)
