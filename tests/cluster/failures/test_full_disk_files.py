"""Regular files on a full disk are not silently outdated."""

import os
import tempfile
from contextlib import suppress

import pytest

import small_disks
from copies import succeeds
from freshness import reads
from harness import Cluster, Network, SqlError, read_proc, sql, until
from interpreters import Program
from preloads import preloaded
from small_disks import MIB

disks = small_disks.disks  # a fixture
small = small_disks.small  # a fixture


def take_all(disk):
    disk.take()
    with disk.balloon.open("ab") as file, suppress(OSError):
        while True:
            os.posix_fallocate(file.fileno(), disk.balloon.stat().st_size, 512)


@pytest.mark.parametrize("call", ["ftruncate(open('a', O_WRONLY), 0)", "open('a', O_WRONLY | O_TRUNC)"])
def test_truncation_on_a_full_disk_outlasts_the_daemon(small, call):
    """There is no room for the note by which a rename would learn of its loss."""
    node, disk = small

    def truncates_without_note():
        """The daemon can free a block after its start. With a note, a kill may undo the truncation."""
        node.path("a").write_text("old")
        node.stop()
        (notes,) = node.data.rglob("unsynced")
        notes.unlink()  # as on a node that has only read so far
        node.start()
        tempfile.mkdtemp(dir=node.mnt)  # it is ready for changes
        writer = Program(node)
        take_all(disk)
        writer.do(call)
        node.kill9()
        is_noted = notes.exists() and any(notes.read_bytes())
        disk.give_back()
        node.start()
        return not is_noted

    until("the note has found no room", truncates_without_note)
    assert node.path("a").read_text() == ""


def test_refused_write_keeps_no_read_and_no_removal_waiting(small):
    node, disk = small
    node.path("old").write_text("old")
    sql(node, "a.db", "CREATE TABLE t AS SELECT 1 AS x")
    periods = reads(node)["stale_periods"]
    disk.keep_full()
    with pytest.raises(SqlError, match="disk is full"):
        sql(node, "a.db", "INSERT INTO t VALUES(randomblob(1000000))")
    assert (node.path("old").read_text(), sql(node, "a.db", "SELECT x FROM t", busy_ms=5000)) == ("old", "1")
    node.path("old").unlink()
    assert reads(node)["stale_periods"] == periods


@pytest.fixture
def behind(request, workspace, disks):
    """The last node has written "log", has "big" open, and finds no room for a commit to that."""
    network = Network(workspace, 3)
    cluster = Cluster(workspace, 3, getattr(request, "param", []), hosts=network.hosts, prefixes=network.prefixes())
    leader, _, full = cluster.nodes
    disk = disks(full)
    cluster.start().have_lead(leader)
    leader.path("big").write_text("old")
    full.path("log").write_text("old")
    program = Program(full)
    program.do("big = open('big', O_RDONLY); read(big, 3)")
    disk.keep_full()
    with leader.path("big").open("ab") as file:
        file.write(b"x" * (MIB // 8))
    return leader, full, disk, program, network


def test_removed_file_that_lacks_a_commit_has_no_false_end(behind):
    leader, full, disk, program, _ = behind
    leader.path("big").unlink()
    until("it is removed", lambda: not (full.data / "big").exists())
    disk.give_back()
    until("its name is gone", lambda: not full.path("big").exists())
    assert program.value("read(big, 1)") == "ESTALE"


def test_removing_an_import_that_does_not_fit_makes_room(workspace, disks, tmp_path):
    """Each file comes with the entry that creates it, and all later removals wait behind that entry."""
    cluster = Cluster(workspace, options=["--reads=fresh"])
    leader, _, full = cluster.nodes
    disk = disks(full)
    cluster.start().have_lead(leader)
    leader.path("big").write_bytes(b"x" * MIB)
    until("it has arrived", lambda: full.path("big").exists() and full.path("big").stat().st_size == MIB)
    for name in "a", "b":
        (tmp_path / name).write_bytes(b"x" * (MIB // 8))
    disk.keep_full()
    succeeds("import", tmp_path, leader.mnt)
    until("the applier waits", lambda: "disk full, replication waits" in full.log_text())
    assert os.listdir(full.mnt) == ["big"] and not full.path("a").exists()
    for name in "a", "b", "big":
        leader.path(name).unlink()
    until("all are removed, on the same disk", lambda: os.listdir(full.data) == [".dqlitefs"])
    assert not os.listdir(full.mnt)


@pytest.mark.soak
@pytest.mark.parametrize("behind", [["--reads=fresh"]], ids=["fresh"], indirect=True)
def test_node_with_a_full_disk_truncates_no_renamed_file(behind):
    leader, _, disk, program, network = behind
    network.cut(2)
    kept = leader.path("log").rename(leader.path("log.1"))
    program.send("truncate('log', 0)")
    until("it waits", lambda: b"request_wait" in read_proc(program.process.pid, "wchan"))
    network.heal(2)
    assert program.receive() in ("ENOENT", "ENOSPC")
    disk.give_back()
    assert kept.read_text() == "old"


@pytest.mark.soak(unless=["sliced"])
@pytest.mark.parametrize("size", [MIB // 16, 6 * MIB], ids=["small", "sliced"])
def test_file_with_a_part_of_a_commit_is_unreadable_until_there_is_room(workspace, tmp_path_factory, size):
    flag, hold = workspace.base / "fills", workspace.base / "hold"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'fills_amid_a_file')}", f"FILLS_WHILE={flag}"]
    prefix.append(f"HOLD={hold}")
    cluster = Cluster(workspace, options=["--reads=fresh"], prefixes=[(), (), prefix]).start()
    leader, _, full = cluster.nodes
    cluster.have_lead(leader)
    leader.path("victim").write_bytes(b"o" * size)
    until("it has arrived", lambda: full.path("victim").exists() and full.path("victim").stat().st_size == size)
    reader = Program(full)
    reader.do("fd = open('victim', O_RDONLY)")
    flag.touch()
    hold.touch()
    with leader.path("victim").open("r+b") as file:
        file.write(b"n" * size)
    until("a part is written", lambda: set((full.data / "victim").read_bytes()) == set(b"on"))
    read = f"bytes(set(pread({{}}, {size}, 0))).decode()".format
    assert set(reader.value(read("fd"))) == set("on")  # the kernel now has the mixture
    hold.unlink()
    until("the applier waits", lambda: "free some space database=victim" in full.log_text())
    until("the kernel has dropped the mixture", lambda: reader.value(read("fd")) == "ESTALE")
    assert reader.value(read("open('victim', O_RDONLY)")) == "ESTALE"
    flag.unlink()
    until("the same descriptor reads all of it", lambda: reader.value(read("fd")) == "n")
