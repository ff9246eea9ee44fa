"""A mount hides nothing: the first node serves the files of its directory, and any other start moves them aside."""

import os
import random
import shutil
import signal
import sqlite3
import stat
import subprocess
from contextlib import closing
from pathlib import Path

import former
import pytest
from copies import describe, dqlitefs, grow
from harness import (
    PROGRAM,
    Connection,
    LossyDisk,
    Node,
    Workspace,
    free_port,
    is_mounted,
    mounts_from,
    run,
    sql,
    sql_file,
    until,
)
from machines import Machine
from monitoring import get
from preloads import preloaded
from small_disks import Disk


@pytest.fixture
def workspace():
    """On a disk, because a tmpfs may lack extended attributes and immutable directories."""
    with Workspace("/var/tmp") as workspace:
        yield workspace


def filled(workspace, name="n1", **how):
    node = Node(workspace, name, **how)
    sql(node, "app.db", "CREATE TABLE t AS SELECT 'old' AS x")
    return node


@pytest.fixture
def node(workspace):
    return filled(workspace)


def mount(node, *options):
    """As an operator does it, with the defaults."""
    return dqlitefs("mount", node.mnt, "--data", node.data, *options)


def refuses(node, why, *options):
    before = sorted(os.listdir(node.mnt)), sorted(os.listdir(node.dir))
    result = mount(node, *options)
    assert result.code == 1 and why in result.err, result
    assert not is_mounted(node.mnt) and os.listdir(node.data) == []
    assert (sorted(os.listdir(node.mnt)), sorted(os.listdir(node.dir))) == before


def attributes(path):
    about = os.stat(path)
    return about.st_uid, about.st_gid, stat.S_IMODE(about.st_mode)


def rows(node):
    return sql(node, "app.db", "SELECT group_concat(x) FROM t", busy_ms=5000)


def leave_interrupted(folder, name, script):
    """Leaves the database in `folder` as a kill after the script would."""
    draft = folder.parent / "draft"
    draft.mkdir()
    with closing(sqlite3.connect(draft / name, isolation_level=None)) as database:
        database.executescript(script)
        shutil.copytree(draft, folder, dirs_exist_ok=True)
    shutil.rmtree(draft)


@pytest.mark.parametrize("mode", [[], ["--mode=single"]], ids=["default", "single"])
def test_first_mount_serves_the_files_as_they_were(node, mode):
    grow(node.mnt, random.Random(1), 30)
    node.path("text").write_text("text")
    os.link(node.path("text"), node.path("link"))
    os.utime(node.path("text"), (1, 86400))
    before = describe(node.mnt)
    leave_interrupted(node.mnt, "wal.db", "PRAGMA journal_mode=wal; CREATE TABLE t AS SELECT 'in the wal' AS x")
    spill = "PRAGMA cache_size=1; BEGIN; UPDATE t SET x = 'never'; INSERT INTO t VALUES(zeroblob(400000));"
    leave_interrupted(node.mnt, "hot.db", f"CREATE TABLE t AS SELECT 'committed' AS x; {spill}")
    assert node.path("wal.db-wal").stat().st_size and node.path("hot.db-journal").stat().st_size
    os.chown(node.mnt, 60001, 60002)
    node.mnt.chmod(0o2750)

    result = mount(node, "--xattrs", *mode)
    assert result.code == 0 and f"aside to {node.mnt}.before-import:" in result.err, result
    assert [sql(node, name, "SELECT x FROM t") for name in ("wal.db", "hot.db")] == ["in the wal", "committed"]
    assert describe(node.mnt).items() >= before.items() and attributes(node.mnt) == (60001, 60002, 0o2750)
    assert node.path("link").samefile(node.path("text")) and node.path("text").stat().st_mtime == 86400
    assert dqlitefs("umount", node.mnt).code == 0
    assert os.listdir(node.mnt) == [] and describe(f"{node.mnt}.before-import").items() >= before.items()
    with pytest.raises(PermissionError):
        node.path("app.db").touch()
    assert dqlitefs("mount", node.mnt).code == 0 and rows(node) == "old"


@pytest.mark.parametrize(("mode", "shown"), [(0o700, 0o700), (0o555, 0o755)], ids=["private", "read_only"])
def test_mode_of_roots_empty_directory_reaches_all_nodes(workspace, mode, shown):
    first, second = Node(workspace, "n1"), Node(workspace, "n2")
    first.mnt.chmod(mode)
    assert attributes(first.start().mnt) == (0, 0, shown)
    second.start(join=first.address)
    until("the other node has the mode", lambda: attributes(second.mnt) == (0, 0, shown))


def test_extended_attributes_need_no_option(node):
    os.setxattr(node.path("app.db"), "user.origin", b"download")
    result = mount(node, "--listen", node.address, *node.election)
    assert result.code == 0 and result.err.count("--xattrs") == 1, result
    assert dqlitefs("umount", node.mnt).code == 0 and dqlitefs("mount", node.mnt).code == 0
    other = Node(node.workspace, "n2").start(join=node.address)
    until("the other node has the file", other.path("app.db").exists)
    assert [os.getxattr(each.path("app.db"), "user.origin") for each in (node, other)] == [b"download"] * 2


def test_program_with_an_open_database_is_named(node):
    with Connection(node, "app.db") as program:
        program.execute("SELECT * FROM t")
        refuses(node, f"(pid {program.process.pid}) writes {node.mnt}/app.db")
    assert mount(node).code == 0 and rows(node) == "old"


def test_program_that_works_there_is_named(node):
    node.workspace.children.append(program := subprocess.Popen(["sleep", "600"], cwd=node.mnt))
    refuses(node, f"sleep (pid {program.pid}) works in {node.mnt}")


def test_own_working_directory_is_no_obstacle(node):
    result = run(["env", f"--chdir={node.mnt}", PROGRAM, "mount", ".", "--data", node.data], 90)
    assert result.code == 0 and rows(node) == "old", result


def damage(node):
    sql(node, "bad.db", "CREATE TABLE t AS SELECT randomblob(20000) AS x")
    with open(node.path("bad.db"), "r+b") as file:
        file.seek(4096)
        file.write(b"\xff" * 4096)


@pytest.mark.parametrize(
    ("make", "why"),
    [
        (damage, "bad.db was copied unchanged, but SQLite reports a problem"),
        (lambda node: os.mkfifo(node.path("bad.db")), "bad.db: it is a named pipe or a device"),
        (lambda node: node.path("bad.db").write_bytes(b"x" * (2 << 20)), "bad.db: it is larger than --max-file"),
    ],
    ids=["damaged", "pipe", "large"],
)
def test_file_that_cannot_be_imported_refuses_the_mount_until_it_is_gone(node, make, why):
    make(node)
    refuses(node, why, "--max-file=1M")
    node.path("bad.db").unlink()
    assert mount(node).code == 0 and os.listdir(node.mnt) == ["app.db"] and attributes(node.mnt) == (0, 0, 0o755)


def test_full_disk_refuses_the_mount_until_there_is_room(node):
    disk = Disk(node)
    node.path("large").write_bytes(content := random.randbytes(20 << 20))
    disk.take(leave=30 << 20)
    refuses(node, "make room")
    disk.give_back()
    assert mount(node).code == 0 and node.path("large").read_bytes() == content


def is_stopped(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


def importer_of(node):
    for pid in Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children").read_text().split():
        if is_stopped(pid):
            return int(pid)
    return None


@pytest.fixture
def halfway(tmp_path_factory):
    """Launches a node, and returns the process of its import, which has copied app.db and stands before last.db."""

    def launch(node):
        sql(node, "last.db", "CREATE TABLE t(x)")
        stop = ["KILL_CALL=fchown", "KILL_SUFFIX=/mnt/*/last.db", "KILL_WHEN=before", "KILL_N=1", "KILL_STOPS=1"]
        node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'kill_at')}", *stop]
        node.launch()
        node.prefix = []
        pid = until("the import has stopped", lambda: importer_of(node))
        assert (node.data / "app.db").exists()
        return pid

    return launch


def test_node_is_ready_only_after_its_import(workspace, halfway):
    port = free_port()
    importer = halfway(filled(workspace, options=["--http", f"127.0.0.1:{port}"]))
    assert [get(port, path)[0] for path in ("/livez", "/readyz", "/leader")] == [200, 503, 503]
    os.kill(importer, signal.SIGCONT)
    until("the node is ready", lambda: get(port, "/readyz")[0] == 200)


def test_neither_program_nor_node_sees_half_an_import(node, halfway):
    importer = halfway(node)
    assert not is_mounted(node.mnt) and sorted(os.listdir(node.mnt)) == ["app.db", "last.db"]
    (aside,) = mounts_from(node.workspace.base)
    assert "Permission denied" in run(["setpriv", "--reuid=60001", "--regid=60001", "--clear-groups", "ls", aside]).err
    other = Node(node.workspace, "n2")
    other.launch(join=node.address)
    until("the other node has used its token", (node.data / ".dqlitefs/policy").exists, 10)
    assert "adding node" not in node.log_text() and not is_mounted(other.mnt)
    os.kill(importer, signal.SIGCONT)
    other.wait_mounted()
    assert "adding node" in node.log_text()
    until("the other node has the rows", lambda: other.path("last.db").exists() and rows(other) == "old")


@pytest.mark.parametrize("how", ["kill", "terminate", "kill_importer", "power_cut"])
def test_interrupted_import_is_repeated_with_the_current_files(workspace, halfway, how):
    node = filled(workspace, disk=LossyDisk(workspace, "disk") if how == "power_cut" else None)
    importer = halfway(node)
    if how == "power_cut":
        node.lose_power()
        node.disk.restore(1)
    else:
        os.kill(
            importer if how == "kill_importer" else node.process.pid,
            signal.SIGTERM if how == "terminate" else signal.SIGKILL,
        )
    assert node.wait_ended() != 0 and not is_mounted(node.mnt)
    sql(node, "app.db", "INSERT INTO t VALUES('later')")
    node.start()
    assert rows(node) == "old,later" and sorted(os.listdir(node.mnt)) == ["app.db", "last.db"]


def test_node_that_joins_after_an_interrupted_import_shows_the_clusters_mode(node, halfway):
    halfway(node)
    node.kill9()
    first = Node(node.workspace, "n2").start()
    assert attributes(node.start(join=first.address).mnt) == (0, 0, 0o755)
    assert os.listdir(node.mnt) == [] and sorted(os.listdir(f"{node.mnt}.not-imported")) == ["app.db", "last.db"]


def test_owner_of_the_data_directory_outlasts_an_interrupted_import(node, halfway):
    os.chown(node.data, 60001, 60002)
    halfway(node)
    node.kill9()
    assert attributes(node.start().mnt) == (60001, 60002, 0o755)


@pytest.mark.parametrize(
    ("mode", "shown"), [(0o2555, (60001, 60002, 0o755)), (0o2750, (0, 60003, 0o2750))], ids=["public", "private"]
)
def test_owner_of_the_data_directory_gets_only_a_public_directory_of_root(workspace, mode, shown):
    """The image passes its owner on that way, and a pod's fsGroup gives the mount point a group."""
    node = Node(workspace, "n1")
    os.chown(node.data, 60001, 60002)
    os.chown(node.mnt, 0, 60003)
    node.mnt.chmod(mode)
    assert attributes(node.start().mnt) == shown


def test_interrupted_import_whose_files_are_gone_starts_no_empty_cluster(node, halfway):
    halfway(node)
    node.kill9()
    node.mnt.rename(node.dir / "elsewhere")
    node.mnt.mkdir()
    result = mount(node)
    assert result.code == 1 and "holds an interrupted import" in result.err, result
    assert mount(node, "--start-empty").code == 0 and os.listdir(node.mnt) == []


def test_disk_that_fills_during_the_import_refuses_the_mount(node, halfway):
    disk = Disk(node)
    node.path("many").mkdir()
    for number in range(100):
        node.path(f"many/{number}").write_bytes(random.randbytes(100_000))
    importer = halfway(node)
    disk.take()
    os.kill(importer, signal.SIGCONT)
    assert node.wait_ended(60) == 1 and "nothing is mounted" in node.log_text() and os.listdir(node.data) == []
    disk.give_back()
    assert rows(node.start()) == "old" and len(os.listdir(node.path("many"))) == 100


def test_commit_during_the_import_refuses_the_mount(node, halfway):
    importer = halfway(node)
    sql(node, "app.db", "INSERT INTO t VALUES('later')")
    os.kill(importer, signal.SIGCONT)
    assert node.wait_ended() == 1 and "has changed the files" in node.log_text()
    assert rows(node.start()) == "old,later"


def test_commit_just_before_the_mount_is_not_called_imported(node, tmp_path_factory):
    stop = ["KILL_CALL=unlinkat", "KILL_SUFFIX=adopting", "KILL_WHEN=after", "KILL_N=1", "KILL_STOPS=1"]
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'kill_at')}", *stop]
    node.launch()
    until("the import is complete", lambda: is_stopped(node.process.pid))
    sql(node, "app.db", "INSERT INTO t VALUES('later')")
    os.kill(node.process.pid, signal.SIGCONT)
    until("the files have moved", lambda: "aside to" in node.log_text())
    assert "has changed the files" in node.log_text() and not os.path.exists(f"{node.mnt}.before-import")
    assert sql_file(f"{node.mnt}.not-imported/app.db", "SELECT group_concat(x) FROM t") == "old,later"


def test_joining_node_moves_its_files_aside_unless_they_are_in_use(workspace):
    first, second = Node(workspace, "n1").start(), filled(workspace, "n2")
    with Connection(second, "app.db") as program:
        program.execute("SELECT * FROM t")
        refuses(second, f"(pid {program.process.pid})", "--join", first.address)
    result = mount(second, "--join", first.address)
    assert result.code == 0 and f"aside to {second.mnt}.not-imported:" in result.err, result
    assert os.listdir(second.mnt) == [] and sql_file(f"{second.mnt}.not-imported/app.db", "SELECT x FROM t") == "old"


def test_upgrade_moves_hidden_files_aside_and_names_their_program(node):
    node.program = former.program()
    with Connection(node, "app.db") as program:
        program.execute("SELECT * FROM t")
        sql(node.start().wait_settled(), "app.db", "CREATE TABLE t AS SELECT 'new' AS x")
        node.stop()
        result = mount(node)
        assert result.code == 0 and f"(pid {program.process.pid}) writes {node.mnt}.not-imported/" in result.err, result
    assert rows(node) == "new" and sql_file(f"{node.mnt}.not-imported/app.db", "SELECT x FROM t") == "old"
    assert dqlitefs("umount", node.mnt).code == 0 and os.listdir(node.mnt) == []
    with pytest.raises(PermissionError):
        node.path("app.db").touch()


def test_top_of_a_file_system_keeps_the_originals_inside(workspace):
    node = Node(workspace, "n1")
    node.mnt = Disk(node, 16).point
    node.data.rmdir()
    node.data = node.dir / "data"
    sql(node, "app.db", "CREATE TABLE t AS SELECT 'old' AS x")
    with Connection(node, "app.db") as program:
        program.execute("SELECT * FROM t")
        assert f"(pid {program.process.pid})" in mount(node).err
    result = mount(node)
    assert result.code == 0 and f"{node.mnt}/lost+found/before-import" in result.err, result
    assert os.listdir(node.mnt) == ["app.db"] and rows(node) == "old"
    assert dqlitefs("umount", node.mnt).code == 0 and os.listdir(node.mnt) == ["lost+found"]
    assert os.listdir(node.path("lost+found/before-import")) == ["app.db"] and not list(node.dir.glob("disk.b*"))
    assert "aside" not in mount(node).err and rows(node) == "old"


def test_tiebreaker_starts_no_cluster_on_files_and_moves_them_aside_when_it_joins(node):
    refuses(node, "a tiebreaker imports nothing", "--role=tiebreaker")
    server = Node(node.workspace, "n2").start()
    result = mount(node, "--role=tiebreaker", "--join", server.address)
    assert result.code == 0 and os.listdir(node.mnt) == [], result
    assert os.listdir(f"{node.mnt}.not-imported") == ["app.db"]


def test_directory_of_the_system_is_not_imported(workspace):
    machine = Machine(workspace, "m1")
    (machine.lib / "file").touch()
    result = machine.run(PROGRAM, "mount", "/var/lib", "--data", machine.data)
    assert result.code == 1 and "belongs to the system" in result.err and os.listdir(machine.lib) == ["file"], result


def test_mount_points_with_one_default_name_get_two_data_directories(workspace):
    machine = Machine(workspace, "m1")
    points = machine.dir / "my-app", machine.dir / "my" / "app"
    for turn in range(2):
        for number, point in enumerate(points):
            point.mkdir(parents=True, exist_ok=True)
            assert machine.run(PROGRAM, "mount", point).code == 0
            assert machine.run("ls", point).out.split() == [f"file{number}"] * turn
            assert machine.run("touch", point / f"file{number}").code == 0
            assert machine.run(PROGRAM, "umount", point, "--unprotect").code == 0  # it forgets its data directory
    usual, other = sorted(os.listdir(machine.lib / "dqlitefs"))
    assert usual == str(points[0])[1:].replace("/", "-") and other.startswith(f"{usual}.")
