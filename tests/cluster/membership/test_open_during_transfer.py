"""What applications have open goes on across a snapshot transfer, and shows the new state afterwards.

A node is paused while the others write more than the Raft log holds. A reader with a rollback journal delays the last
step of the transfer, which is how a test stops it there. That needs --reads=fresh: strict reads revoke such a reader.
"""

import ast
import contextlib
import os
import shutil
import subprocess

import pytest

import former
import small_disks
from fetching import Fetches, fill, mark
from harness import PYTHON, Cluster, Connection, SqlError, read_proc, sql, sql_file, until
from transfers import BUSY_MS, OPTIONS, away, wait_serving, write

disks = small_disks.disks  # a fixture

MIB = 1 << 20
FRESH = [*OPTIONS, "--reads=fresh"]
ROWS = """CREATE TABLE t(i INTEGER PRIMARY KEY, x);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300)
    INSERT INTO t SELECT i, randomblob(1000) FROM n;"""
CHANGE = """UPDATE t SET x = randomblob(900) WHERE i % 3 = 0; DELETE FROM t WHERE i < 20;
    INSERT INTO t(i, x) SELECT i + 1000, x FROM t;"""
# It leaves free pages that were never written.
HOLES = """PRAGMA journal_mode=DELETE; PRAGMA secure_delete=0; PRAGMA cache_size=100000; CREATE TABLE s(x);
    BEGIN; INSERT INTO s SELECT zeroblob(40000) FROM t; DELETE FROM s; COMMIT; PRAGMA journal_mode=WAL;"""
DIGEST = "SELECT count(*), sum(i), sum(length(x)), hex(max(x)), hex(min(x)) FROM t"

# In a child: a process that has files of a paused node open cannot start another.
HOLDER = """
import mmap, os, sys
fds = {name: os.open(name, os.O_RDWR) for name in sys.argv[1:]}
mapping = mmap.mmap(fds["grows"], 0, prot=mmap.PROT_READ)
print(mapping[0], flush=True)
input()
found = {"contents": {name: os.pread(fd, 1 << 20, 0) for name, fd in fds.items()}, "mapped": mapping[:5]}
found["attributes"] = os.fstat(fds["grows"]).st_mode & 0o777, os.getxattr(fds["grows"], "user.note")
found["directory"] = os.getcwd(), open("new").read()
os.pwrite(fds["same"], b"here", 0)
os.fsync(fds["same"])
print(found)
"""


@pytest.fixture
def trio(workspace):
    return Cluster(workspace, options=OPTIONS).start()


@pytest.fixture
def fresh_trio(workspace):
    return Cluster(workspace, options=FRESH).start()


def connect(stack, node, name):
    connection = stack.enter_context(Connection(node, name, BUSY_MS, timeout=90))
    connection.execute(DIGEST)
    return connection


def digest(node, name):
    with Connection(node, name, BUSY_MS, timeout=90) as connection:
        return connection.execute(DIGEST)


def test_transfer_of_many_files_brings_them_all(trio):
    """From 256 files on, one syncfs() replaces a sync of each (walrepl/repair/fetch.c)."""
    leader, node = trio.wait_leader(), trio.followers()[0]
    names = [str(number) for number in range(260)]
    with away(node, leader) as seen:
        for name in names:
            leader.path(name).write_text(name)
    wait_serving(node, seen)
    node.kill9()
    node.start()
    trio.wait_equal()
    assert [node.path(name).read_text() for name in names] == names and len(seen.done()) == 1


def test_connections_of_every_journal_mode_go_on(trio):
    leader, node = trio.wait_leader(), trio.followers()[0]
    (leader.mnt / "dir").mkdir()
    modes = ("WAL", "DELETE", "TRUNCATE", "PERSIST", "MEMORY")
    changes = {f"dir/{mode}.db": (mode, CHANGE) for mode in modes}
    changes |= {
        "same-wal.db": ("WAL", ""),
        "same-delete.db": ("DELETE", ""),
        "schema.db": ("WAL", "ALTER TABLE t ADD COLUMN y; CREATE INDEX by_x ON t(x);" + CHANGE),
        "shrinks.db": ("WAL", "DELETE FROM t WHERE i > 10; VACUUM;"),
        "holes.db": ("WAL", HOLES),
        "page-size.db": ("DELETE", "PRAGMA page_size=1024; VACUUM;" + CHANGE),
        "enters-wal.db": ("DELETE", "PRAGMA journal_mode=WAL;" + CHANGE),
    }
    with contextlib.ExitStack() as stack:
        connections = {}
        for name, (mode, _) in changes.items():
            write(leader, name, f"PRAGMA journal_mode={mode}; {ROWS}")
            connections[name] = connect(stack, node, name)
            connections[name].execute(f"PRAGMA journal_mode={mode}")
            connections[name].execute("PRAGMA mmap_size=100000000")
            connections[name].execute("UPDATE t SET x = randomblob(1000) WHERE i % 7 = 0")
            connections[name].execute(DIGEST)
        reader = connect(stack, node, "dir/WAL.db")
        reader.execute("BEGIN")
        before = reader.execute(DIGEST)
        writer = connect(stack, node, "same-wal.db")
        writer.execute("BEGIN IMMEDIATE")
        trio.wait_equal()
        with away(node, leader) as seen:
            for name, (_, script) in changes.items():
                write(leader, name, script)
        wait_serving(node, seen)
        writer.execute("ROLLBACK")
        reader.execute("PRAGMA shrink_memory")
        assert reader.execute(DIGEST) == before
        reader.execute("COMMIT")
        assert reader.execute(DIGEST) == digest(leader, "dir/WAL.db") != before
        for name, connection in connections.items():
            assert connection.execute(DIGEST) == digest(leader, name), name
            assert connection.value("PRAGMA integrity_check") == "ok", name
            connection.execute("PRAGMA wal_checkpoint")
            connection.execute("INSERT INTO t(i, x) VALUES(-1, x'00')")
            assert connection.execute(DIGEST) == digest(leader, name), name
    assert "revoked" not in seen.text() and len(seen.done()) == 1


def test_regular_files_and_directories_go_on(trio):
    leader, node = trio.wait_leader(), trio.followers()[0]
    (leader.mnt / "dir").mkdir()
    old = os.urandom(100000)
    new = {
        "same": old,
        "grows": old + b"more" * 9000,
        "shrinks": old[:5000],
        "emptied": b"",
        "hole": old[:10] + bytes(80000) + b"end",
    }
    for name in new:
        (leader.mnt / "dir" / name).write_bytes(old)
    for name in new:
        assert (node.mnt / "dir" / name).read_bytes() == old
    inode = (node.mnt / "dir/same").stat().st_ino
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([PYTHON, "-c", HOLDER, *new], cwd=node.mnt / "dir", **pipes) as holder:
        holder.stdout.readline()
        with away(node, leader) as seen:
            new["grows"] = b"first" + new["grows"][5:]
            (leader.mnt / "dir/grows").write_bytes(new["grows"])
            os.chmod(leader.mnt / "dir/grows", 0o640)
            os.setxattr(leader.mnt / "dir/grows", "user.note", b"new")
            for name, size in (("shrinks", 5000), ("emptied", 0), ("hole", 10)):
                os.truncate(leader.mnt / "dir" / name, size)
            with open(leader.mnt / "dir/hole", "r+b") as file:
                file.seek(80010)
                file.write(b"end")
            (leader.mnt / "dir/new").write_text("new")
        wait_serving(node, seen)
        found = ast.literal_eval(holder.communicate("\n", 60)[0])
    assert found == {
        "contents": new,
        "mapped": b"first",
        "attributes": (0o640, b"new"),
        "directory": (f"{node.mnt}/dir", "new"),
    }
    assert (node.mnt / "dir/same").stat().st_ino == inode
    assert (leader.mnt / "dir/same").read_bytes() == b"here" + old[4:]


def test_database_that_connections_would_misread_is_revoked(trio, tmp_path):
    """The copies have the schema cookie of the databases that they replace, and another schema."""
    leader, node = trio.wait_leader(), trio.followers()[0]
    other = ROWS.replace("i INTEGER PRIMARY KEY, x", "x, i").replace("SELECT i, randomblob(1000)", "SELECT 'b', i")
    with contextlib.ExitStack() as stack:
        connections = {}
        for name in ("WAL", "DELETE", "leaves-wal", "removed", "renamed", "text"):
            write(leader, f"{name}.db", f"PRAGMA journal_mode={'DELETE' if name == 'DELETE' else 'WAL'}; {ROWS}")
            connections[name] = connect(stack, node, f"{name}.db")
        with away(node, leader) as seen:
            for mode in ("WAL", "DELETE"):
                sql_file(tmp_path / mode, f"PRAGMA journal_mode={mode}; {other} DELETE FROM t WHERE i = 1;")
                shutil.copyfile(tmp_path / mode, leader.path(f"{mode}.db"))
            write(leader, "leaves-wal.db", "PRAGMA journal_mode=DELETE;")
            leader.path("removed.db").unlink()
            leader.path("renamed.db").rename(leader.path("new-name.db"))
            leader.path("text.db").write_text("no database")
        wait_serving(node, seen)
        for connection in connections.values():
            with pytest.raises(SqlError, match=r"disk I/O error|unable to open"):
                connection.execute(DIGEST)
    assert node.path("text.db").read_text() == "no database"
    for name in ("WAL.db", "DELETE.db", "leaves-wal.db", "new-name.db"):
        assert digest(node, name) == digest(leader, name)
    assert not node.path("removed.db").exists()


@pytest.mark.parametrize("end", ["commit", "crash"])
def test_databases_of_one_transaction_wait_together_for_a_reader(fresh_trio, end):
    leader, node = fresh_trio.wait_leader(), fresh_trio.followers()[0]
    (leader.mnt / "dir").mkdir()
    names = ("dir/a.db", "dir/b.db")
    for name in (*names, "dir/c.db", "busy.db"):
        write(leader, name, ROWS)
    with contextlib.ExitStack() as stack:
        other, reader = (connect(stack, node, name) for name in names)
        before = other.execute(DIGEST)
        reader.execute(f"ATTACH '{node.path('dir/c.db')}' AS c")
        reader.execute("BEGIN")
        read = reader.execute(DIGEST)
        with away(node, leader) as seen:
            both = "DELETE FROM main.t WHERE i > 5; DELETE FROM b.t WHERE i > 5;"
            write(leader, names[0], f"ATTACH '{leader.path(names[1])}' AS b; BEGIN; {both} COMMIT;")
        until("it waits for the reader", lambda: "waits for an application" in seen.text(), 120)
        assert node.status()["state"] != "serving" and mark(node).exists()
        reader.execute("PRAGMA shrink_memory")
        assert (other.execute(DIGEST), reader.execute(DIGEST)) == (before, read)
        if end == "commit":
            # The creation waits for the transfer, with the lock of the directory that the reader needs.
            creator = stack.enter_context(subprocess.Popen(["touch", node.path("dir/new")]))
            until("the creation waits", lambda: creator.poll() or b"fuse" in read_proc(creator.pid, "stack"))
            reader.send("SELECT count(*) FROM c.t")
            writer = connect(stack, leader, "busy.db")

            def has_given_up():
                writer.execute("UPDATE t SET x = random() WHERE i = 1")
                return creator.poll() is not None

            until("the creation gives up, although entries keep coming", has_given_up, 90, 0.3)
            reader.receive()
            reader.execute("COMMIT")
            wait_serving(node, seen)
            assert [one.value("SELECT count(*) FROM t") for one in (other, reader)] == [5, 5]
            return
        node.kill9()
    assert mark(node).exists()
    seen = Fetches(node)
    node.start(timeout=120)
    wait_serving(node, seen)
    for name in names:
        assert digest(node, name) == digest(leader, name)


LOCKER = """
import errno, fcntl, os
fd = os.open("counter", os.O_RDWR)
print(flush=True)
input()
try:
    fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    print("locked", flush=True)
except OSError as error:
    print(errno.errorcode[error.errno], flush=True)
fcntl.flock(fd, fcntl.LOCK_EX)
print(os.pread(fd, 10, 0).decode())
"""


def test_flock_waits_for_the_end_of_the_transfer(fresh_trio):
    """A reader can stop only the last step. In the steps before, the locked file would show its previous content."""
    leader, node = fresh_trio.wait_leader(), fresh_trio.followers()[0]
    write(leader, "a.db", ROWS)
    (leader.mnt / "counter").write_text("1")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with contextlib.ExitStack() as stack:
        reader = connect(stack, node, "a.db")
        locker = stack.enter_context(subprocess.Popen([PYTHON, "-c", LOCKER], cwd=node.mnt, **pipes))
        stack.callback(locker.kill)
        locker.stdout.readline()
        reader.execute("BEGIN")
        reader.execute(DIGEST)
        with away(node, leader) as seen:
            write(leader, "a.db", CHANGE)
            (leader.mnt / "counter").write_text("2")
        until("it waits for the reader", lambda: "waits for an application" in seen.text(), 120)
        print(file=locker.stdin, flush=True)
        assert locker.stdout.readline() == "ENOLCK\n"
        reader.execute("COMMIT")
        assert locker.communicate(timeout=120)[0] == "2\n"


def test_full_disk_delays_the_transfer_and_leaves_the_previous_state(workspace, disks):
    cluster = Cluster(workspace, options=FRESH)  # it reads on the stale node
    node = cluster.nodes[2]
    disk = disks(node, 160)
    leader = cluster.start().nodes[0]
    cluster.have_lead(leader)
    fill(leader, "big.db", 4000)
    with contextlib.ExitStack() as stack:
        connection = connect(stack, node, "big.db")
        before = connection.execute(DIGEST)
        with away(node, leader) as seen:
            write(leader, "big.db", "UPDATE t SET x = randomblob(3800)")
            disk.take(10 * MIB)
        until("the disk is full", lambda: "free some disk space" in seen.text(), 120)
        connection.execute("PRAGMA shrink_memory")
        assert connection.execute(DIGEST) == before and not seen.done()
        disk.give_back()
        wait_serving(node, seen)
        assert connection.execute(DIGEST) == digest(leader, "big.db") != before


@pytest.mark.limit(600)  # it may have to build the release
def test_member_of_the_previous_release_gives_and_takes_a_transfer(workspace):
    cluster = Cluster(workspace, options=OPTIONS)
    old, _, new = cluster.nodes
    old.program = former.program()
    cluster.start().have_lead(old)
    write(old, "app.db", f"PRAGMA journal_mode=WAL; {ROWS}")
    with contextlib.ExitStack() as stack:
        connection = connect(stack, new, "app.db")
        with away(new, old) as seen:
            write(old, "app.db", CHANGE)
        wait_serving(new, seen)
        assert connection.execute(DIGEST) == digest(old, "app.db")
        cluster.have_lead(new)
        with away(old, new) as seen:
            connection.execute("DELETE FROM t WHERE i % 2")
        wait_serving(old, seen)
        assert connection.execute(DIGEST) == digest(old, "app.db")


def anonymous_bytes(node):
    (line,) = (line for line in read_proc(node.process.pid, "status").splitlines() if line.startswith(b"RssAnon"))
    return int(line.split()[1]) << 10


@pytest.mark.soak
@pytest.mark.limit(3600)
def test_large_database_needs_little_memory(workspace):
    """2 GB, of which a tenth changes."""
    pages = 500000
    cluster = Cluster(workspace, options=[*OPTIONS, "--election-timeout", "5000"]).start()
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    fill(leader, "big.db", pages, timeout=300)
    cluster.wait_equal(600)
    changed = "SELECT count(*), sum(length(x)) FROM t WHERE i % 10 = 0"
    with Connection(node, "big.db", BUSY_MS, timeout=600) as connection:
        connection.execute(changed)
        usual = most = anonymous_bytes(node)
        with away(node, leader) as seen:
            sql(leader, "big.db", "UPDATE t SET x = randomblob(3800) WHERE i % 10 = 0", 900, BUSY_MS)

        def serves():
            nonlocal most
            most = max(most, anonymous_bytes(node))
            return seen.done() and not mark(node).exists()

        until("the transfer has ended", serves, 1200, 0.01)
        wait_serving(node, seen)
        assert connection.execute(changed) == [(pages // 10, pages // 10 * 3800)]
    fetched = sum(count for _, count in seen.done())
    print(f"fetched {fetched} pages; memory {usual >> 20} MiB before, at most {most >> 20} MiB")
    assert fetched < pages // 8 and most - usual < 48 * MIB
