"""Databases copied and moved, with and without their side files, by every tool and in any order: what comes
out is what the same commands leave on a local disk."""

import os
import shutil
import sqlite3
import subprocess
import tempfile
from contextlib import closing

import pytest

from harness import PROGRAM, PYTHON, Cluster, Connection, run, sql, sql_file, until

MODES = ["wal", "delete", "persist"]


def ok(*command, cwd=None):
    result = run([str(word) for word in command], cwd=cwd and str(cwd), timeout=60)
    assert result.code == 0, result
    return result.out


def rows(path):
    """Of a copy, with whatever lies beside it."""
    return sql_file(path, "SELECT group_concat(x) FROM (SELECT x FROM t ORDER BY x); PRAGMA integrity_check;")


def leave(node, db, mode):
    """Row 1 and 2 are committed; the process that wrote them, and is at row 3, is killed."""
    with Connection(node, db, busy_ms=5000) as victim:
        victim.execute(f"PRAGMA journal_mode={mode}")
        victim.execute("PRAGMA wal_autocheckpoint=0")
        victim.execute("PRAGMA cache_size=2")
        victim.execute("CREATE TABLE t(x, y)")
        victim.execute("INSERT INTO t VALUES(1, zeroblob(20000))")
        victim.execute("INSERT INTO t VALUES(2, zeroblob(20000))")
        victim.execute("BEGIN IMMEDIATE")
        victim.execute("INSERT INTO t VALUES(3, zeroblob(200000))")
        victim.execute("UPDATE t SET y=randomblob(20000)")
        victim.kill9()


@pytest.fixture
def folder(workspace):
    """The name of a directory that no other test uses."""
    return workspace.base.name


def side_files(node, db):
    return sorted(name for name in os.listdir(node.mnt) if name.startswith(db + "-"))


# ---- what a dead application left -------------------------------------------------------------------


@pytest.mark.soak(
    unless=["mv-wal", "mv *-delete", "cp-persist", "cp -a dir-wal", "rsync-delete", "tar-persist", "shutil-wal"]
)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("how", ["mv", "mv *", "cp", "cp -a dir", "rsync", "tar", "shutil"])
def test_file_alone_has_everything_that_a_killed_application_committed(
    shared_node, workspace, folder, mode, how
):
    out = workspace.base / "out"
    out.mkdir()
    here = shared_node.path(folder)
    ok("mkdir", here)
    leave(shared_node, f"{folder}/x.db", mode)
    moved = out / "x.db"
    if how == "mv":
        ok("mv", here / "x.db", out)
    elif how == "mv *":
        ok("sh", "-c", f"mv x.db* {out}", cwd=here)
    elif how == "cp":
        ok("cp", here / "x.db", out)
    elif how == "cp -a dir":
        ok("cp", "-a", here, out / "all")
        moved = out / "all" / "x.db"
    elif how == "rsync":
        ok("rsync", "-a", f"{here}/", out)
    elif how == "tar":
        ok("sh", "-c", f"tar c . | tar x -C {out}", cwd=here)
    else:
        shutil.copy(here / "x.db", out)
    assert rows(moved) == "1,2\nok"
    if how.startswith("mv"):
        until("nothing is left", lambda: os.listdir(here) == [])
    else:
        assert sql(shared_node, f"{folder}/x.db", "SELECT count(*) FROM t", busy_ms=5000) == "2"
    ok("rm", "-r", here)


def test_what_a_killed_application_left_is_folded_at_once(cluster):
    leader = cluster.wait_leader()
    for mode in MODES:
        db = f"{mode}.db"
        leave(leader, db, mode)
        until("the -wal and the -journal are gone", lambda: not list(leader.data.glob(f"{db}-*")))
        until("no side file is listed", lambda: not set(side_files(leader, db)) - {f"{db}-shm"})
        assert rows(leader.data / db) == "1,2\nok"
        cluster.check_sound(db)
        sql(leader, db, "INSERT INTO t VALUES(4, NULL)", busy_ms=5000)
        assert cluster.wait_same(db, "SELECT group_concat(x) FROM t") == "1,2,4"
    leader.kill9()
    leader.start()
    for mode in MODES:
        assert cluster.wait_same(f"{mode}.db", "SELECT group_concat(x) FROM t") == "1,2,4"
        cluster.check_sound(f"{mode}.db")


@pytest.mark.soak(unless=["wal-kill", "delete-close", "persist-kill"])
@pytest.mark.parametrize("how", ["kill", "close"])
@pytest.mark.parametrize("mode", MODES)
def test_copy_on_a_follower_that_was_read_there_is_complete(shared_cluster, workspace, db, mode, how):
    leader = shared_cluster.leader()
    follower = shared_cluster.followers()[0]
    sql(leader, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x, y); INSERT INTO t VALUES(1, 1);")
    shared_cluster.wait_shown(db)
    with Connection(follower, db, busy_ms=5000) as reader:
        until("the row", lambda: reader.value("SELECT count(*) FROM t") == 1)
        sql(leader, db, "INSERT INTO t VALUES(2, zeroblob(50000))", busy_ms=5000)
        until("the next", lambda: reader.value("SELECT count(*) FROM t") == 2)
        if how == "kill":
            reader.kill9()
    for number in range(3):
        ok("cp", follower.path(db), workspace.base / "copy.db")
        assert rows(workspace.base / "copy.db") == "1,2" + (",4" if number else "") + "\nok"
        if number == 0:
            sql(leader, db, "INSERT INTO t VALUES(4, 4)", busy_ms=5000)
            shared_cluster.wait_shown(db)
    shared_cluster.check_sound(db)


MOVE = """
import errno, os, shutil, sys
shutil.copy(sys.argv[1], sys.argv[2])
print("copied", flush=True)
input()
try:
    os.unlink(sys.argv[1])
except OSError as error:
    print(errno.errorcode[error.errno])
"""


@pytest.mark.parametrize("mode", ["wal", pytest.param("delete", marks=pytest.mark.soak), "ordinary"])
def test_move_from_a_follower_removes_nothing_that_its_copy_lacks(cluster, workspace, mode):
    """mv has its copy when the commit comes, as it has when that was acknowledged before and is shown a moment later."""
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    name, moved = "x.txt" if mode == "ordinary" else "x.db", workspace.base / "moved"

    def commit(x):
        if mode == "ordinary":
            ok("sh", "-c", f"echo {x} >>{leader.path(name)}")
            until("it is shown", lambda: str(x) in run(["cat", follower.path(name)]).out)
        else:
            script = f"PRAGMA journal_mode={mode}; CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES({x});"
            sql(leader, name, script, busy_ms=5000)
            cluster.wait_shown(name)

    commit(1)
    mover = subprocess.Popen(
        [PYTHON, "-c", MOVE, follower.path(name), moved], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    workspace.children.append(mover)
    assert mover.stdout.readline() == "copied\n"
    ok("cksum", follower.path(name))  # other readers change nothing of that
    commit(2)
    assert mover.communicate("\n", 20)[0] == "EBUSY\n"
    assert "repeat the move" in follower.log_text()
    ok("mv", follower.path(name), moved)
    assert (moved.read_text() == "1\n2\n") if mode == "ordinary" else (rows(moved) == "1,2\nok")


def test_move_from_a_follower_of_what_nobody_has_changed_succeeds(shared_cluster, workspace, db):
    sql(shared_cluster.leader(), db, "CREATE TABLE t(x); INSERT INTO t VALUES(1);", busy_ms=5000)
    shared_cluster.wait_shown(db)
    ok("mv", shared_cluster.followers()[0].path(db), workspace.base / "moved")
    assert rows(workspace.base / "moved") == "1\nok"


# ---- what comes in by copying -----------------------------------------------------------------------

SHELL_COPY = "for f in {names}; do cat {source}/$f >{target}/$f; done"


def copied(tool, names, source, target):
    """Commands that copy the files in this order."""
    files = [source / name for name in names]
    return {
        "cp": [["cp", *files, target]],
        "cp -a": [["cp", "-a", file, target] for file in files],
        "rsync": [["rsync", "-a", file, f"{target}/"] for file in files],
        "rsync dir": [["rsync", "-a", f"{source}/", f"{target}/"]],
        "rsync inplace": [["rsync", "-a", "--inplace", file, f"{target}/"] for file in files],
        "tar": [["sh", "-c", f"tar c -C {source} {' '.join(names)} | tar x -C {target}"]],
        "shell": [
            ["sh", "-c", SHELL_COPY.format(names=" ".join(names), source=source, target=target)]
        ],
        "shutil": [
            [
                PYTHON,
                "-c",
                "import shutil, sys\nfor f in sys.argv[2:]: shutil.copy(f, sys.argv[1])",
                target,
                *files,
            ]
        ],
        "dd": [["dd", f"if={file}", f"of={target}/{file.name}", "bs=5000"] for file in files],
        "mv": [["mv", *files, target]],
    }[tool]


TOOLS = ["cp", "cp -a", "rsync", "rsync dir", "rsync inplace", "tar", "shell", "shutil", "dd", "mv"]


def source_of(folder, mode, value=0):
    """A directory that holds what a killed application left: rows value + 1 and 2 count. It was made as many hours
    ago: rsync takes files of the same size and second for the same."""

    statements = [
        f"PRAGMA journal_mode={mode}",
        "PRAGMA wal_autocheckpoint=0",
        "PRAGMA cache_size=2",
        "CREATE TABLE t(x, y)",
        f"INSERT INTO t VALUES({value + 1}, zeroblob(20000))",
        f"INSERT INTO t VALUES({value + 2}, zeroblob(20000))",
        "BEGIN IMMEDIATE",
        "INSERT INTO t VALUES(3, zeroblob(200000))",
        "UPDATE t SET y=randomblob(20000), x=x+100",
    ]
    with tempfile.TemporaryDirectory(dir=folder.parent) as live:
        with closing(sqlite3.connect(f"{live}/x.db", isolation_level=None)) as connection:
            for statement in statements:
                connection.execute(statement).fetchall()
            shutil.copytree(live, folder)  # in the middle of the transaction
    names = sorted(os.listdir(folder))
    assert names == (["x.db", "x.db-shm", "x.db-wal"] if mode == "wal" else ["x.db", "x.db-journal"])
    for name in names:
        made = (folder / name).stat().st_mtime - value * 3600
        os.utime(folder / name, (made, made))
    return folder


# A default run has each tool, and each pair of the other values.
@pytest.mark.soak(
    unless=[
        "cp-wal-database first-replaced",
        "cp -a-delete-database last-replaced",
        "rsync-wal-database last-new",
        "rsync dir-delete-database first-new",
        "rsync inplace-wal-database first-replaced",
        "tar-wal-database last-replaced",
        "shell-delete-database last-new",
        "shutil-wal-database first-new",
        "dd-delete-database first-replaced",
        "mv-wal-database last-new",
    ]
)
@pytest.mark.parametrize("before", ["new", "replaced"])
@pytest.mark.parametrize("order", ["database first", "database last"])
@pytest.mark.parametrize("mode", ["wal", "delete"])
@pytest.mark.parametrize("tool", TOOLS)
def test_copied_directory_is_what_it_is_on_a_local_disk(
    shared_cluster, workspace, tool, mode, order, before
):
    leader = shared_cluster.leader()
    name = workspace.base.name
    ok("mkdir", leader.path(name))
    target, local = leader.path(name), workspace.base / "local"
    local.mkdir()
    if before == "replaced":  # twice: the second finds what became of the first
        source = source_of(workspace.base / "former", mode, 10)
        for command in copied(tool, sorted(os.listdir(source)), source, target):
            ok(*command)
        assert sql(leader, f"{name}/x.db", "SELECT group_concat(x) FROM t") == "11,12"
    source = source_of(workspace.base / "source", mode)
    shutil.copytree(source, local, dirs_exist_ok=True)
    names = sorted(os.listdir(source), reverse=order == "database last")
    commands = copied(tool, names, source, target)
    for command in commands:
        ok(*command)
    assert rows(target / "x.db") == "1,2\nok"
    shared_cluster.wait_shown(f"{name}/x.db")
    for node in shared_cluster.nodes:
        assert rows(node.data / name / "x.db") == "1,2\nok", "the file alone has it, on all nodes"
    assert rows(local / "x.db") == "1,2\nok"
    sql(leader, f"{name}/x.db", "INSERT INTO t VALUES(4, 4)", busy_ms=5000)
    shared_cluster.check_sound(f"{name}/x.db")
    assert sql(leader, f"{name}/x.db", "SELECT group_concat(x) FROM t") == "1,2,4"
    if mode == "wal":
        assert sql(leader, f"{name}/x.db", "PRAGMA journal_mode") == "wal"
    ok("rm", "-rf", leader.path(name))
    until("nothing is left", lambda: not list((leader.data / ".dqlitefs").glob("stray-*")))


@pytest.mark.soak(unless=["wal-rsync dir-after use", "delete-cp -a-at once", "same size-rsync dir-after use"])
@pytest.mark.parametrize("when", ["after use", "at once"])
@pytest.mark.parametrize("first", ["rsync dir", "cp -a"])
@pytest.mark.parametrize("mode", ["wal", "delete", "same size"])
def test_rsync_of_what_was_copied_before_keeps_the_rows(shared_node, workspace, folder, mode, first, when):
    source = workspace.base / "source"
    if mode == "same size":  # with its -wal as without
        source.mkdir()
        sql_file(source / "x.db", "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES(10), (11);")
        sql_file(source / "x.db", ".dbconfig no_ckpt_on_close on\nUPDATE t SET x = x - 9;")
    else:
        source_of(source, mode)
    ok("touch", "-d", "10 hours ago", *source.iterdir())
    target = shared_node.path(folder)
    ok("mkdir", target)
    for command in copied(first, sorted(os.listdir(source), reverse=True), source, target):
        ok(*command)
    if when == "after use":
        assert rows(target / "x.db") == "1,2\nok"
    ok("rsync", "-a", f"{source}/", target)
    assert rows(target / "x.db") == "1,2\nok"
    ok("rm", "-rf", target)


def test_copied_side_file_without_its_database_is_never_passed_over(node, workspace):
    """Nor mixed with what it does not belong to."""
    source = source_of(workspace.base / "source", "wal")
    sql(node, "x.db", "CREATE TABLE t(x, y); INSERT INTO t VALUES(7, 7);")
    ok("cp", source / "x.db-wal", node.mnt)
    assert side_files(node, "x.db") == ["x.db-wal"]
    for _ in range(2):
        result = run(["sqlite3", str(node.path("x.db")), "SELECT x FROM t"])
        assert result.code != 0 and "7" not in result.out, result
        assert "copy them again, or move the side file aside" in node.log_text()
        node.kill9()
        node.start()
        assert ok("cmp", source / "x.db-wal", node.path("x.db-wal")) == ""
    ok("rm", node.path("x.db-wal"))
    assert sql(node, "x.db", "SELECT x FROM t") == "7"
    ok("cp", source / "x.db-wal", node.mnt)
    ok("cp", source / "x.db", node.mnt)
    assert sql(node, "x.db", "SELECT group_concat(x) FROM t") == "1,2"


def test_wal_is_not_copied_beside_a_database_that_is_open_on_another_node(shared_cluster, workspace, db):
    source = source_of(workspace.base / "source", "wal")
    holder, other = shared_cluster.leader(), shared_cluster.followers()[0]
    with Connection(holder, db, busy_ms=20000) as writer:
        writer.execute("PRAGMA journal_mode=WAL")
        writer.execute("CREATE TABLE t(x)")
        shared_cluster.wait_shown(db)
        assert "busy" in run(["cp", source / "x.db-wal", other.path(db + "-wal")]).err
        writer.execute("INSERT INTO t VALUES(1)")
        assert sql(other, db, "SELECT count(*) FROM t") == "1"


def test_reader_of_a_side_file_does_not_end_its_copy(node, workspace):
    source = source_of(workspace.base / "source", "wal")
    ok("cp", source / "x.db", node.mnt)
    steps = (
        "import contextlib, sys\n"
        "with open(sys.argv[1] + '-wal', 'wb') as copy:\n"
        "    for name, mode in ((copy.name, 'rb'), (sys.argv[1], 'r+b')):\n"
        "        with contextlib.suppress(OSError):\n"
        "            open(name, mode).close()\n"
        "    copy.write(open(sys.argv[2], 'rb').read())\n"
    )
    ok(PYTHON, "-c", steps, node.path("x.db"), source / "x.db-wal")
    assert sql(node, "x.db", "SELECT group_concat(x) FROM t") == "1,2"


def test_side_file_is_not_copied_beside_an_open_database(node, workspace):
    source = source_of(workspace.base / "source", "wal")
    sql(node, "x.db", "CREATE TABLE t(x, y); INSERT INTO t VALUES(7, 7);")
    with Connection(node, "x.db") as connection:
        assert connection.value("SELECT x FROM t") == 7
        for name in ("x.db-wal", "x.db-journal"):
            result = run(["cp", str(source / "x.db-wal"), str(node.path(name))])
            assert result.code != 0 and "busy" in result.err, result
            assert not side_files(node, "x.db")
        connection.execute("INSERT INTO t VALUES(8, 8)")
    assert "an application has the database open" in node.log_text()
    assert sql(node, "x.db", "SELECT group_concat(x) FROM t") == "7,8"


@pytest.mark.soak(unless=["cp-False", "rsync --inplace-True", "dd conv=notrunc-False", ">>-True"])
@pytest.mark.parametrize("written", [False, True])
@pytest.mark.parametrize("tool", ["cp", "rsync --inplace", "dd conv=notrunc", ">>"])
def test_side_file_of_an_open_database_is_not_overwritten(shared_cluster, workspace, db, tool, written):
    """On the leader, and on a follower. What is in a copied -wal must not count as this application's."""
    source = source_of(workspace.base / "source", "wal")
    leader, follower = shared_cluster.leader(), shared_cluster.followers()[0]
    sql(
        leader,
        db,
        "PRAGMA journal_mode=WAL; CREATE TABLE t(x, y); INSERT INTO t VALUES(7, 7);",
        busy_ms=5000,
    )
    shared_cluster.wait_shown(db)
    for node in (leader, follower):
        with Connection(node, db, busy_ms=5000) as connection:
            until("it is there", lambda: connection.value("SELECT count(*) FROM t") == 1)
            if written and node is leader:
                connection.execute("UPDATE t SET y=8")
            for suffix in ("-wal", "-shm"):
                target = node.path(db + suffix)
                before = target.stat().st_size
                result = run(
                    {
                        "cp": ["cp", source / "x.db-wal", target],
                        "rsync --inplace": ["rsync", "--inplace", source / "x.db-wal", target],
                        "dd conv=notrunc": [
                            "dd", f"if={source / 'x.db-wal'}", f"of={target}", "conv=notrunc"
                        ],
                        ">>": ["sh", "-c", 'cat "$1" >> "$2"', "sh", source / "x.db-wal", target],
                    }[tool]
                )
                assert result.code != 0 and "busy" in result.err.lower(), result
                assert target.stat().st_size == before
            assert connection.value("SELECT x FROM t") == 7
            assert connection.value("PRAGMA integrity_check") == "ok"
        assert f"refused to write over a file that is in use name={db}" in node.log_text()
    sql(leader, db, "INSERT INTO t VALUES(9, 9)", busy_ms=5000)
    shared_cluster.check_sound(db)
    assert shared_cluster.wait_same(db, "SELECT group_concat(x) FROM t") == "7,9"


def test_side_file_that_does_not_belong_to_its_database_fails_its_open(node, workspace):
    source = source_of(workspace.base / "source", "wal")
    sql_file(workspace.base / "other.db", "PRAGMA page_size=8192; CREATE TABLE t(x); INSERT INTO t VALUES(5);")
    ok("cp", workspace.base / "other.db", node.path("x.db"))
    ok("cp", source / "x.db-wal", node.mnt)
    result = run(["sqlite3", str(node.path("x.db")), "SELECT x FROM t"])
    assert result.code != 0, result
    assert "does not belong to the database" in node.log_text()
    ok("rm", node.path("x.db-wal"))
    assert sql(node, "x.db", "SELECT x FROM t") == "5"


# ---- what a removed database leaves ----------------------------------------------------------------


@pytest.mark.parametrize("order", ["database first", "database last", "all at once", "rm", "rm -r"])
def test_side_files_of_a_removed_database_stay_as_on_a_local_disk(shared_cluster, workspace, folder, order):
    leader = shared_cluster.leader()
    here = leader.path(folder)
    out = workspace.base / "out"
    out.mkdir()
    ok("mkdir", here)
    with Connection(leader, f"{folder}/x.db") as user:
        for statement in ("PRAGMA journal_mode=wal", "CREATE TABLE t(x, y)", "INSERT INTO t VALUES(1, 1)"):
            user.execute(statement)
        names = ["x.db", "x.db-shm", "x.db-wal"]
        assert sorted(os.listdir(here)) == names
        if order == "all at once":
            ok("mv", *[here / name for name in names], out)
        elif order == "database first":
            for name in names:
                ok("mv", here / name, out)
        elif order == "database last":  # it would be half a database
            assert "busy" in run(["mv", str(here / "x.db-wal"), str(out)]).err
            ok("sh", "-c", f"mv x.db x.db-wal {out}; rm x.db-shm", cwd=here)
        elif order == "rm":
            ok("rm", here / "x.db")
            assert sorted(os.listdir(here)) == names[1:]
            assert "not empty" in run(["rmdir", str(here)]).err
            ok("rm", *[here / name for name in names[1:]])
        else:
            ok("rm", "-r", here)
    if not order.startswith("rm"):
        assert rows(out / "x.db") == "1\nok"
    if order != "rm -r":
        assert os.listdir(here) == []
        ok("rmdir", here)
    for node in shared_cluster.nodes:
        until("it is gone there, too", lambda: folder not in os.listdir(node.mnt))


@pytest.mark.parametrize(
    "again", [pytest.param("sqlite", marks=pytest.mark.soak), "cp", "mv", "from a follower's lead"]
)
def test_left_side_file_outlives_a_restart_but_no_new_database_takes_it(cluster, workspace, again):
    leader = cluster.wait_leader()
    with Connection(leader, "x.db") as user:
        for statement in ("PRAGMA journal_mode=wal", "CREATE TABLE t(x, y)", "INSERT INTO t VALUES(1, 1)"):
            user.execute(statement)
        ok("rm", leader.path("x.db"))
        user.kill9()
    left = leader.path("x.db-wal").read_bytes()
    assert len(left) > 4096
    leader.kill9()
    cluster.wait_leader(other_than=leader)
    leader.start()
    assert leader.path("x.db-wal").read_bytes() == left
    new = cluster.wait_leader()
    if again == "from a follower's lead":
        assert new is not leader
        sql(new, "x.db", "CREATE TABLE t(x, y); INSERT INTO t VALUES(9, 9);", busy_ms=5000)
    else:
        if new is not leader:
            ok(PROGRAM, "transfer", new.mnt, "--to", leader.address)
            ok(PROGRAM, "wait", leader.mnt, "--leader")  # cp itself does not, other than SQLite
        made = workspace.base / "made.db"
        sql_file(made, "PRAGMA journal_mode=wal; CREATE TABLE t(x, y); INSERT INTO t VALUES(9, 9);")
        if again == "sqlite":
            sql(leader, "x.db", "CREATE TABLE t(x, y); INSERT INTO t VALUES(9, 9);", busy_ms=5000)
        elif again == "cp":
            ok("cp", made, leader.path("x.db"))
        else:
            ok("cp", made, leader.path("y.db"))
            ok("mv", leader.path("y.db"), leader.path("x.db"))
    cluster.wait_equal()
    assert cluster.wait_same("x.db", "SELECT x FROM t") == "9"

    def is_gone(path):
        try:
            return path.stat().st_size == 0
        except FileNotFoundError:
            return True

    for node in cluster.nodes:
        until("it is gone", lambda: is_gone(node.path("x.db-wal")))
        assert not list((node.data / ".dqlitefs").glob("stray-*.is"))
    cluster.check_sound("x.db")


def test_left_side_file_can_be_renamed_and_is_a_copy_then(node, workspace):
    with Connection(node, "x.db") as user:
        for statement in ("PRAGMA journal_mode=wal", "CREATE TABLE t(x, y)", "INSERT INTO t VALUES(1, 1)"):
            user.execute(statement)
        ok("mv", node.path("x.db"), workspace.base)
        ok("mv", node.path("x.db-wal"), node.path("y.db-wal"))
        user.kill9()
    ok("cp", workspace.base / "x.db", node.path("y.db"))
    assert sql(node, "y.db", "SELECT x FROM t") == "1"


def test_user_of_a_database_does_not_copy_over_its_wal(shared_cluster, db):
    """`cp` counts as a user until the kernel has released its database. The daemon's wal-index would not know the frames."""
    leader = shared_cluster.leader()
    with closing(sqlite3.connect(leader.path(db), timeout=20)) as connection:
        connection.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t(x); PRAGMA wal_checkpoint(TRUNCATE);")
        with pytest.raises(OSError, match="busy"):
            open(leader.path(f"{db}-wal"), "wb").close()
        connection.executescript("INSERT INTO t VALUES(7)")
    assert sql(leader, db, "SELECT x FROM t", busy_ms=20000) == "7"
