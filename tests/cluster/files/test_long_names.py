"""File names have up to 255 bytes and paths up to 4,095, whatever the file holds. Levels below 8 allow less."""

import ctypes
import errno
import os
import sqlite3
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from archives import Archiver
from copies import dqlitefs, succeeds
from fetching import outgrow
from harness import Cluster, Node, run, sql

DEEP = "/".join(["d" * 255] * 15 + ["e" * 200])  # leaves 54 bytes for a name
AT_FDCWD, RENAME_EXCHANGE = -100, 2
WIDE = "漢" * 85
TARGET = "t/" * 2047 + "t"


@contextmanager
def inside(directory):
    """The longest paths only fit into a system call without the mount point."""
    before = os.getcwd()
    os.chdir(directory)
    try:
        yield
    finally:
        os.chdir(before)


def too_long(call, *arguments, **options):
    with pytest.raises(OSError) as refusal:
        call(*arguments, **options)
    assert refusal.value.errno == errno.ENAMETOOLONG, call


def image(base, mode):
    path = base / f"{mode}.image"
    with closing(sqlite3.connect(path)) as db:
        db.executescript(f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(7)")
    return path.read_bytes()


def fill(root, base):
    """Returns the content of each path. The names leave room for all side files, for some, and for none."""
    wanted = {WIDE: b"wide", f"{DEEP}/{'f' * 54}": b"deep", "n" * 252 + ".db": b""}
    for mode in ("wal", "delete"):
        content = image(base, mode)
        names = [mode.ljust(length, "x") for length in (251, 252, 255)]
        names += [f"{DEEP}/{mode.ljust(length, 'x')}" for length in (46, 50, 54)]
        wanted |= dict.fromkeys(names, content)
    with inside(root):
        os.makedirs(DEEP)
        for path, content in wanted.items():
            Path(path).write_bytes(content)
        os.symlink(TARGET, f"{DEEP}/{'l' * 54}")
    return wanted | {f"{DEEP}/{'l' * 54}": TARGET}


def check(root, wanted, skip=0):
    """`skip`: bytes of a database's header that may differ."""
    with inside(root):
        for path, content in wanted.items():
            found = os.readlink(path) if content is TARGET else Path(path).read_bytes()
            start = skip if content[:6] == b"SQLite" else 0
            assert found[start:] == content[start:], (root, len(path), path[-255:])
            assert os.path.basename(path) in os.listdir(os.path.dirname(path) or ".")


def test_longest_names_survive_rename_transfer_and_restart(workspace):
    cluster = Cluster(workspace, options=["--log-size", "4M"]).start()
    leader, (writer, away) = cluster.wait_leader(), cluster.followers()
    away.kill9()
    wanted = fill(writer.mnt, workspace.base)
    check(leader.mnt, wanted)
    with inside(writer.mnt):
        Path(f"{DEEP}/etilqs_{'p' * 47}").write_bytes(b"local")
        os.rename("d" * 255, "short")
        os.mkdir("a")
        too_long(os.rename, "short", "a/" + "d" * 254)
        os.rename("short", "d" * 255)
    outgrow(leader, "pushed.db")
    cluster.restart_dead()
    cluster.wait_equal()
    check(away.mnt, wanted)
    for node in cluster.nodes:
        node.kill9()
    cluster.restart_dead()
    cluster.wait_equal()
    for node in cluster.nodes:
        check(node.mnt, wanted)
    check(writer.mnt, {f"{DEEP}/etilqs_{'p' * 47}": b"local"})
    succeeds("verify", leader.mnt)
    with inside(writer.mnt):
        for path in wanted:
            os.unlink(path)
    assert run(["rm", "-r", writer.path("d" * 255)]).code == 0
    cluster.wait_equal()


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_database_passes_through_a_name_without_room(shared_cluster, db, tmp_path, mode):
    one, other, _ = shared_cluster.nodes
    long, content = db.ljust(255, "x"), image(tmp_path, mode)
    one.path(long).write_bytes(content)
    with open(other.path(long), "r+b") as reader:
        assert reader.read() == content
        one.path(long).write_bytes(content)
    one.path(long).rename(one.path(db))
    sql(other, db, "INSERT INTO t VALUES(8)", busy_ms=5000)
    other.path(db).rename(other.path(long))
    assert one.path(long).read_bytes() == other.path(long).read_bytes()
    one.path(long).rename(one.path(db))
    assert shared_cluster.wait_same(db, "SELECT sum(x) FROM t") == "15"


def test_every_call_refuses_one_byte_more(shared_node, db):
    assert os.statvfs(shared_node.mnt).f_namemax == 255
    source = shared_node.path(db)
    source.write_text("text")
    with inside(shared_node.mnt):
        os.makedirs(DEEP)
        for directory, name in ((".", "n" * 256), (DEEP, "n" * 55), (DEEP, "etilqs_" + "n" * 48)):
            with inside(shared_node.mnt):
                os.chdir(directory)
                for call in (os.stat, os.mkdir, os.rmdir, os.unlink, os.mkfifo, os.readlink):
                    too_long(call, name)
                for call in (os.rename, os.link, os.symlink):
                    too_long(call, source, name)
                too_long(os.open, name, os.O_CREAT | os.O_WRONLY)
        os.removedirs(DEEP)


def test_local_file_outlasts_a_move_beyond_the_limit(node):
    """The Raft log decides a rename, and knows no local files."""
    name = f"run/etilqs_{'p' * 197}"
    with inside(node.mnt):
        os.makedirs(DEEP)
        os.mkdir("run")
        with open(name, "w", encoding="ascii") as file:
            os.rename("run", f"{DEEP}/run")
            file.write("4711")
    node.kill9()
    node.start()
    with inside(node.mnt):
        os.mkdir("empty")
        for call, *first in ((os.rmdir,), (os.rename, "empty")):
            with pytest.raises(OSError, match="not empty"):
                call(*first, f"{DEEP}/run")
        os.rename(f"{DEEP}/run", "run")
    assert node.path(name).read_text() == "4711"


def test_longest_names_come_back_from_every_copy(workspace, node):
    base = workspace.base
    wanted = fill(node.mnt, base)
    archiver = Archiver(workspace, node, base / "archive")
    archiver.wait_base()
    with inside(node.mnt):
        Path("draft").write_bytes(b"replicated")
        os.rename("draft", f"{DEEP}/etilqs_{'g' * 47}")
    wanted[f"{DEEP}/etilqs_{'g' * 47}"] = b"replicated"
    assert archiver.end() == 0
    assert dqlitefs("backup", node.mnt, base / "backup.tar").code == 0
    succeeds("export", node.mnt, base / "export")
    check(base / "export", wanted, skip=100)
    for command, source in (("restore", "backup.tar"), ("restore", "archive"), ("import", "export")):
        assert run(["rm", "-r", *node.mnt.iterdir()]).code == 0
        result = dqlitefs(command, base / source, node.mnt)
        assert result.code == 0, result
        check(node.mnt, wanted, skip=100 if command == "import" else 0)
    assert run(["rm", "-r", node.path("d" * 255)]).code == 0
    succeeds("backup", node.mnt, base / "short.tar")
    succeeds("restore", base / "short.tar", node.mnt, "--force")
    check(node.mnt, {path: content for path, content in wanted.items() if "/" not in path}, skip=100)


@pytest.mark.soak
def test_deep_tree_exhausts_neither_descriptors_nor_stack(workspace, node):
    def dig(depth):
        assert run(["sh", "-c", 'mkdir -p "$0" && printf text >"$0"f', "a/" * depth], 120, cwd=node.mnt).code == 0
        return {"a/" * depth + "f": b"text"}

    try:
        wanted = dig(600)  # an export holds two descriptors for each level
        result = run(["prlimit", "--nofile=1024:", node.program, "export", node.mnt, workspace.base / "export"], 120)
        assert result.code == 0, result
        check(workspace.base / "export", wanted)
        wanted = dig(2047)
        node.stop()
        node.start(timeout=120)
        check(node.mnt, wanted)
    finally:  # too deep for Python's recursion
        node.kill9()
        run(["rm", "-rf", node.data / "a", workspace.base / "export"])


@pytest.mark.soak
@pytest.mark.limit(600)
def test_directory_rename_keeps_the_limit_on_all_paths(node):
    with inside(node.mnt):
        os.makedirs(DEEP)
        os.makedirs("many/sub")
        for number in range((128 << 20) // len(DEEP) + 1):
            os.symlink("t", f"many/sub/{number}")
        with pytest.raises(OSError, match="No space left"):
            os.rename("many", f"{DEEP}/many")
        os.mkdir("few")
        os.rename("few", f"{DEEP}/few")
        libc = ctypes.CDLL(None, use_errno=True)
        assert libc.renameat2(AT_FDCWD, f"{DEEP}/few".encode(), AT_FDCWD, b"many", RENAME_EXCHANGE) == -1
        assert ctypes.get_errno() == errno.ENOSPC
        os.rename("many", "longer")


def test_first_call_in_a_new_cluster_may_use_a_long_name(workspace):
    writes = "pwritev2,pwritev,pwrite64,fdatasync"
    slow_disk = ["strace", "-Df", "--seccomp-bpf", "-o", workspace.base / "trace", f"--trace={writes}"]
    slow_disk += [f"--inject={writes}:delay_enter=300ms"]
    node = Node(workspace, "n1", options=["--io-uring=off"], prefix=slow_disk).start()
    node.path(WIDE).touch()
    assert os.listdir(node.mnt) == [WIDE]
