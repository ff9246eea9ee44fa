"""`dqlitefs import` and `dqlitefs export`: whole directories, into the mount and out of it."""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import textwrap
import threading
from contextlib import contextmanager

import pytest
from harness import PROGRAM, Cluster, Connection, Node, Writer, run, sql_file, tree, until

# What a program leaves that is killed: a -wal that nobody has copied into the database, and a database that only its
# -journal makes whole.
KILLED = {
    "wal": """
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("PRAGMA wal_autocheckpoint=0")
        connection.execute("CREATE TABLE t(a, b)")
        connection.executemany("INSERT INTO t VALUES(?, randomblob(900))", rows)
        """,
    "journal": """
        connection.execute("CREATE TABLE t(a, b)")
        connection.execute("BEGIN")
        connection.executemany("INSERT INTO t VALUES(?, randomblob(900))", rows)
        connection.execute("COMMIT")
        connection.execute("PRAGMA cache_size=1")
        connection.execute("BEGIN")
        connection.execute("UPDATE t SET a = -1")
        """,
}
CONTENT = "SELECT sum(a), count(*), hex(max(b)) FROM t"


def leave(path, how):
    script = f"""
        import os, signal, sqlite3, sys
        connection = sqlite3.connect(sys.argv[1], isolation_level=None)
        rows = [(i,) for i in range(300)]
        {textwrap.indent(textwrap.dedent(KILLED[how]), " " * 8).strip()}
        os.kill(os.getpid(), signal.SIGKILL)
        """
    result = run([sys.executable, "-c", textwrap.dedent(script), path])
    assert result.code == -signal.SIGKILL, result
    assert os.path.getsize(f"{path}-{how}") > 0


def read_copy(path, folder):
    """What SQLite makes of it, without a change to the files themselves."""
    folder.mkdir()
    for file in path.parent.glob(f"{path.name}*"):
        shutil.copy(file, folder)
    return sql_file(folder / path.name, CONTENT)


@pytest.fixture
def source(workspace):
    """A directory of an application."""
    folder = workspace.base / "source"
    (folder / "deep" / "er").mkdir(parents=True)
    sql_file(folder / "plain.db", "CREATE TABLE t(a, b); INSERT INTO t VALUES(7, x'07');")
    leave(folder / "killed.db", "wal")
    leave(folder / "deep" / "er" / "killed.db", "journal")
    (folder / "empty.db").touch()
    os.chmod(folder / "plain.db", 0o640)
    os.chown(folder / "plain.db", 12, 34)
    os.utime(folder / "plain.db", (2_000_000_000, 1_000_000_000))
    return folder


DATABASES = ["plain.db", "killed.db", "deep/er/killed.db"]


def carry(command, one, other, timeout=60):
    return run([PROGRAM, command, one, other], timeout)


def test_import_takes_what_sqlite_would_read_and_changes_nothing(source, workspace):
    cluster = Cluster(workspace, 2).start()
    leader = cluster.wait_follows()
    before = tree(source)
    result = carry("import", source, leader.mnt)
    assert result.code == 0 and not result.err, result
    assert result.out.startswith("imported 3 databases and 1 other file,"), result
    assert tree(source) == before
    for i, db in enumerate(DATABASES):
        expected = read_copy(source / db, workspace.base / f"copy{i}")
        assert cluster.wait_same(db, CONTENT) == expected
        cluster.check_sound(db)
    about = run(["stat", "-c", "%a %u %g %Y", leader.path("plain.db")]).out.split()
    assert about == ["640", "12", "34", "1000000000"]
    again = carry("import", source, leader.mnt)
    assert again.code == 0 and "imported 0 databases" in again.out, again
    assert "4 were there already" in again.out


def test_import_leaves_out_what_is_in_use_or_taken_and_says_so(node, source):
    sql_file(node.path("plain.db"), "CREATE TABLE own(x);", busy_ms=5000)
    (source / "notes.txt").write_text("no database")
    (source / "link").symlink_to("plain.db")
    sql_file(source / "used.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a, b);")
    holder = subprocess.Popen(
        ["sqlite3", source / "used.db"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    node.workspace.children.append(holder)
    holder.stdin.write("SELECT count(*) FROM t;\n")
    holder.stdin.flush()
    assert holder.stdout.readline() == "0\n"
    result = carry("import", source, node.mnt)
    assert result.code == 1
    told = {line.split(": ", 2)[1]: line for line in result.err.splitlines()}
    assert sorted(told) == [f"left out {name}" for name in ("plain.db", "used.db")]
    assert f"process {holder.pid}" in told["left out used.db"]
    assert "another file" in told["left out plain.db"]
    assert run(["cat", node.path("notes.txt")]).out == "no database"
    assert run(["readlink", node.path("link")]).out == "plain.db\n"
    assert sql_file(node.path("plain.db"), "SELECT name FROM sqlite_schema") == "own"
    holder.stdin.close()
    holder.wait(10)
    assert "left out used.db" not in carry("import", source, node.mnt).err
    assert sql_file(node.path("used.db"), "SELECT count(*) FROM t") == "0"


def test_import_of_a_database_that_was_never_finished_is_that_of_an_empty_one(node, workspace):
    """Its first transaction was on its way, and page 1, which SQLite writes last, is not there."""
    source = workspace.base / "source"
    source.mkdir()
    script = """
        import os, signal, sqlite3, sys
        connection = sqlite3.connect(sys.argv[1], isolation_level=None)
        connection.execute("PRAGMA cache_size=1")
        connection.execute("BEGIN")
        connection.execute("CREATE TABLE t(a)")
        connection.executemany("INSERT INTO t VALUES(randomblob(900))", [()] * 300)
        os.kill(os.getpid(), signal.SIGKILL)
        """
    run([sys.executable, "-c", textwrap.dedent(script), source / "a.db"])
    assert os.path.getsize(source / "a.db") > 0
    result = carry("import", source, node.mnt)
    assert result.code == 0 and not result.err, result
    assert sql_file(node.path("a.db"), "SELECT count(*) FROM sqlite_schema") == "0"


def test_import_reads_what_cannot_be_written(node, workspace):
    """A directory of a file system that is mounted read-only, as a backup may be."""
    source, view = workspace.base / "source", workspace.base / "view"
    source.mkdir()
    view.mkdir()
    leave(source / "a.db", "wal")
    assert run(["mount", "--bind", source, view]).code == 0
    assert run(["mount", "-o", "remount,bind,ro", view]).code == 0
    result = carry("import", view, node.mnt)
    assert result.code == 0, result
    expected = read_copy(source / "a.db", workspace.base / "copy")
    assert sql_file(node.path("a.db"), CONTENT) == expected
    sql_file(source / "b.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a);")
    at_source = Node.__new__(Node)
    at_source.workspace, at_source.mnt = workspace, source
    with Connection(at_source, "b.db") as user:
        user.execute("SELECT * FROM t")
        assert f"process {user.process.pid} has it open" in carry("import", view, node.mnt).err


def test_import_of_a_damaged_database_says_what_is_wrong(node, workspace):
    source = workspace.base / "source"
    source.mkdir()
    sql_file(
        source / "a.db",
        "CREATE TABLE t(a); CREATE INDEX i ON t(a); INSERT INTO t VALUES(1),(2),(3);",
    )
    with open(source / "a.db", "r+b") as file:
        file.seek(2 * 4096 + 3)
        file.write(b"\0\1")  # the index has one row
    result = carry("import", source, node.mnt)
    assert result.code == 1 and "a.db was copied unchanged" in result.err, result
    assert run(["cmp", source / "a.db", node.path("a.db")]).code == 0


def test_import_of_a_database_without_its_end_says_that(node, workspace):
    source = workspace.base / "source"
    source.mkdir()
    sql_file(source / "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(zeroblob(20000));")
    os.truncate(source / "a.db", 10_000)
    result = carry("import", source, node.mnt)
    assert result.code == 1 and "left out a.db: it is damaged, its end is missing" in result.err, result
    until("nothing of it is there", lambda: not node.path("a.db").exists())  # the kernel closes it a little later


def test_import_that_was_killed_is_finished_by_the_next(node, workspace):
    source = workspace.base / "source"
    source.mkdir()
    names = ["0.db", "1.db", "2.db"]
    for name in names:  # each takes two writes
        rows = "INSERT INTO t SELECT value, randomblob(900) FROM generate_series(1, 1500)"
        sql_file(source / name, f"PRAGMA journal_mode=OFF; CREATE TABLE t(a, b); {rows}")
    injection = "inject=pwrite64:signal=KILL:when=4"
    kill = ["strace", "-o", workspace.base / "trace", "-e", injection]
    assert run([*kill, PROGRAM, "import", source, node.mnt]).code == -signal.SIGKILL
    for name in names:  # wholly there, or not at all
        if (node.database(name) or {}).get("pages"):
            assert sql_file(node.path(name), "SELECT count(*) FROM t") == "1500"
    result = carry("import", source, node.mnt)
    assert result.code == 0, result
    for name in names:
        assert sql_file(node.path(name), CONTENT) == sql_file(source / name, CONTENT)


def test_import_of_the_mount_point_after_the_first_mount_succeeds(workspace, source):
    node = Node(workspace, "n1", options=["--files=local"])
    shutil.copytree(source, node.mnt, dirs_exist_ok=True)
    (node.mnt / "notes.txt").write_text("no database")
    node.start()
    until("the originals have moved", lambda: "aside to" in node.log_text())
    result = carry("import", node.mnt, node.mnt)
    assert result.code == 0, result
    for i, db in enumerate(DATABASES):
        expected = read_copy(source / db, workspace.base / f"copy{i}")
        assert sql_file(node.path(db), CONTENT) == expected
    assert run(["cat", node.path("notes.txt")]).out == "no database"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_export_beside_writers_is_a_transaction_of_each(db, mode, workspace, soak):
    cluster = Cluster(workspace, 2).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    sql_file(leader.path(db), f"PRAGMA journal_mode={mode}; CREATE TABLE a(x); CREATE TABLE b(x);")
    run(["mkdir", leader.path("sub")])
    sql_file(leader.path("sub/other.db"), "CREATE TABLE t(a, b); INSERT INTO t VALUES(1, 2);")
    cluster.wait_shown("sub/other.db")
    writer = Writer([leader], db, "--busy-ms", 10000, "--pause-ms", 0 if soak else 10)
    writer.wait_acks(5)
    begun = leader.database(db)["version"]

    def has_rows():
        entry = follower.database(db)
        return entry["version"] - entry["behind"] >= begun

    until("the follower has rows, too", has_rows)
    seen = 0
    for node in (leader, follower, leader):
        target = workspace.base / "out"
        result = carry("export", node.mnt, target)
        assert result.code == 0 and not result.err, result
        assert sorted(os.listdir(target)) == sorted([db, "sub"])
        assert sql_file(target / "sub" / "other.db", "SELECT * FROM t") == "1|2"
        assert sql_file(target / db, "PRAGMA integrity_check") == "ok"
        count = int(sql_file(target / db, "SELECT count(*) FROM rows"))
        assert count >= seen if node is leader else count
        seen = count
    writer.stop()
    assert seen


def test_export_does_not_replace_what_is_in_use_or_is_no_copy(node, workspace, db):
    sql_file(node.path(db), "PRAGMA journal_mode=WAL; CREATE TABLE t(x);", busy_ms=5000)
    sql_file(node.path("b.db"), "CREATE TABLE t(x);")
    target = workspace.base / "out"
    assert carry("export", node.mnt, target).code == 0
    (target / "b.db").write_text("somebody's letter, which is no database")
    user = Node.__new__(Node)
    user.workspace, user.mnt = workspace, target
    with Connection(user, db) as connection:
        connection.execute("INSERT INTO t VALUES(1)")
        before = tree(target)
        result = carry("export", node.mnt, target)
        assert result.code == 1 and f"{db}-wal" in result.err and "not a database" in result.err
        assert tree(target) == before
        assert connection.value("SELECT count(*) FROM t") == 1
    (target / "b.db").unlink()
    assert carry("export", node.mnt, target).code == 0
    assert sql_file(target / db, "SELECT count(*) FROM t") == "0"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_what_was_exported_is_there_already(node, workspace, db, mode):
    """SQLite counts in the header of a copy how often that was changed."""
    sql_file(node.path(db), f"PRAGMA journal_mode={mode}; CREATE TABLE t(x); INSERT INTO t VALUES(1);", busy_ms=5000)
    target = workspace.base / "out"
    assert carry("export", node.mnt, target).code == 0
    result = carry("import", target, node.mnt)
    assert result.code == 0 and "1 were there already" in result.out and not result.err, result
    sql_file(node.path(db), "UPDATE t SET x=2", busy_ms=5000)
    result = carry("import", target, node.mnt)
    assert result.code == 1 and "another file of that name" in result.err, result


@contextmanager
def swapping(one, other):
    """Two names that are exchanged all the time."""
    libc = ctypes.CDLL(None, use_errno=True)
    ended = threading.Event()

    def swap():
        while not ended.is_set():
            libc.renameat2(-100, os.fsencode(one), -100, os.fsencode(other), 2)  # RENAME_EXCHANGE

    thread = threading.Thread(target=swap)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def test_no_link_leads_an_export_elsewhere(node, workspace, soak):
    """Who may write to the target puts a link in a directory's place, while root copies into that."""
    node.path("sub").mkdir()
    for i in range(20):
        node.path(f"sub/{i}").write_text("of the mount")
    target, elsewhere = workspace.base / "out", workspace.base / "elsewhere"
    assert carry("export", node.mnt, target).code == 0
    elsewhere.mkdir()
    (target / "link").symlink_to(elsewhere)
    with swapping(target / "sub", target / "link"):
        for _ in range(20 if soak else 6):
            carry("export", node.mnt, target)
    assert not os.listdir(elsewhere)
