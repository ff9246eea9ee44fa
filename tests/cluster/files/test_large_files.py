"""A large regular file reaches its place in slices. Other files go on meanwhile, and nobody sees it in part."""

import hashlib
import os
import re
import subprocess
import time

import pytest

import large_files
from harness import Cluster, Connection, Node, read_proc, run, sql, until
from large_files import MIB, begin_copy, digest, is_moving

slow = large_files.slow  # a fixture


@pytest.mark.parametrize("slow", [["--mode=single", "--reads=fresh"]], ids=["single-fresh"], indirect=True)
def test_other_commits_pass_and_readers_get_all_of_it(slow):
    """A reader delays a commit, and an open file shows its previous content."""
    cluster, flag = slow
    writer, (reader,) = cluster.leader(), cluster.followers()
    content = os.urandom(MIB) * 20 + b"the end"
    sql(writer, "a.db", "CREATE TABLE t(x)")  # with a rollback journal, the writer's applier has a part in each commit
    writer.path("large").touch()
    with Connection(reader, "a.db", busy_ms=20000) as other, open(reader.path("large"), "rb") as early:
        assert other.value("SELECT count(*) FROM t") == 0
        copier = begin_copy(cluster, writer, content)
        sql(writer, "a.db", "INSERT INTO t VALUES(1)", busy_ms=20000)
        until("the reader's node has the row", lambda: other.value("SELECT count(*) FROM t") == 1)
        assert os.fstat(early.fileno()).st_size == 0 and early.read() == b""
        assert is_moving(writer, content) and is_moving(reader, content)
        other.execute("BEGIN")
        assert other.value("SELECT count(*) FROM t") == 1
        sql(writer, "a.db", "INSERT INTO t VALUES(2)", busy_ms=20000)  # which the reader's node has to put off
        late = subprocess.Popen(["md5sum", reader.path("large")], stdout=subprocess.PIPE, text=True)
        cluster.workspace.children.append(late)
        time.sleep(4)  # an open waits behind such a transaction for the election timeout only
        other.execute("COMMIT")
        flag.unlink()
        assert copier.wait(60) == 0
        assert late.communicate(timeout=60)[0].split()[0] == hashlib.md5(content).hexdigest()
        until("the early reader sees it grow", lambda: os.fstat(early.fileno()).st_size == len(content))
        assert early.read() == content


def test_new_names_on_the_writers_node_do_not_wait_for_it(slow):
    cluster, flag = slow
    writer, content = cluster.leader(), os.urandom(MIB) * 10
    writer.path("large").touch()
    with open(writer.path("large"), "rb") as early:
        copier = begin_copy(cluster, writer, content)
        writer.path("free").mkdir()
        writer.path("free").rename(writer.path("taken"))
        assert is_moving(writer, content)
        assert early.read(64) == content[:64]
        flag.unlink()
    assert copier.wait(60) == 0


def test_nodes_that_are_killed_meanwhile_finish_it_from_the_log(slow):
    cluster, flag = slow
    content = os.urandom(MIB) * 8 + b"the end"
    copier = begin_copy(cluster, cluster.leader(), content)
    for node in cluster.nodes:
        node.kill9()
    copier.wait(60)
    flag.unlink()
    cluster.restart_dead()
    cluster.wait_equal()
    assert {digest(node) for node in cluster.nodes} == {hashlib.md5(content).hexdigest()}


def test_replacing_appending_and_overwriting_give_the_same_bytes_everywhere(workspace):
    cluster = Cluster(workspace, 2).start()
    content = bytearray()
    steps = [("wb", 0, 5 * MIB + 1), ("wb", 0, 4 * MIB), ("ab", 4 * MIB, 5 * MIB - 7), ("r+b", MIB + 5, 3 * MIB)]
    for i, (mode, offset, count) in enumerate(steps):
        piece = os.urandom(count)
        with open(cluster.nodes[i % 2].path("large"), mode) as file:
            file.seek(offset)
            file.write(piece)
        content[offset:None if mode == "wb" else offset + count] = piece
        assert {digest(node) for node in cluster.nodes} == {hashlib.md5(content).hexdigest()}, f"step {i}"


def test_each_byte_goes_to_the_temporary_file_the_log_and_its_place(workspace):
    """Without io_uring the kernel counts the writes of the Raft log too."""
    node = Node(workspace, "n1", options=["--io-uring=off", "--log-size", "1G"]).start()

    def written_mib():
        return int(re.search(rb"wchar: (\d+)", read_proc(node.process.pid, "io"))[1]) / MIB

    node.path("first").write_bytes(os.urandom(MIB) * 20)  # uses up the segments that were filled with zeros
    before = written_mib()
    node.path("large").write_bytes(os.urandom(MIB) * 32)
    assert 32 < written_mib() - before < 3.1 * 32


@pytest.mark.skipif(not os.path.exists("/sys/kernel/mm/transparent_hugepage"), reason="the kernel has no huge pages")
def test_only_large_writes_of_the_log_ask_for_huge_pages(workspace):
    node = Node(workspace, "n1").start()

    def huge_mib():
        areas = re.findall(rb"^Size: +(\d+).*?^VmFlags:(.*?)$", read_proc(node.process.pid, "smaps"), re.M | re.S)
        return sum(int(kib) for kib, flags in areas if b"hg" in flags.split()) / 1024

    node.path("small").write_bytes(os.urandom(100_000))
    assert huge_mib() == 0
    node.path("large").write_bytes(os.urandom(MIB) * 32)
    assert 2 <= huge_mib() <= 10  # an allocator may keep the outgrown buffers


def test_space_that_was_reserved_for_a_commit_is_free_after_a_crash(workspace):
    node = Node(workspace, "n1", options=["--log-size", "4M"]).start()
    node.path("large").write_bytes(b"first")
    committed, written = node.status()["commit_index"], node.path("large").stat().st_mtime_ns
    for i in range(8):
        node.path(f"filler{i}").write_bytes(bytes([i + 1]) * 1_000_000)
    until("a snapshot follows", lambda: node.status()["log"]["snapshot_index"] > committed)
    node.kill9()
    assert run(["fallocate", "--keep-size", "--length", "20M", node.data / "large"]).code == 0
    os.utime(node.data / "large", ns=(written, written))
    assert node.start().path("large").read_bytes() == b"first"
    backing = (node.data / "large").stat()
    assert backing.st_blocks * 512 < MIB and backing.st_mtime_ns == written
