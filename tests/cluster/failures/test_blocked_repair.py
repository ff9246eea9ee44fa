"""A node has lost a file that other members may still have. It denies no copy, invents no attribute, and holds up nothing else."""

import errno
import os

import pytest

import small_disks
from conditions import provokes, seen_everywhere
from fetching import DIGEST, LARGE_PAGES
from harness import PROGRAM, Cluster, Connection, run, sql, until
from lost_files import CONTENT, OPTIONS, given_up, repairs, restart, wait_content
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
    silent.start()
    wait_content(leader, kept)
    until("the last member has answered", lambda: repairs(leader) == {gone: "no-copy"})
    assert given_up(leader) == {gone} and "no other node has a copy" in leader.log_text()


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
