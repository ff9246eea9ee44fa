"""`backup` and `export` get one moment of the whole tree from the daemon, whatever programs do meanwhile."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from access_lists import set_list
from attached import TURNS, both, make
from backups import unpack
from copies import dqlitefs, fails, succeeds
from harness import PROGRAM, Cluster, Connection, Node, run, sql, sql_file, until

MESSAGES = 40
MOVER = f"""import os
print(flush=True)
while True:
    for here, there in ("new", "cur"), ("cur", "new"):
        for i in range({MESSAGES}):
            os.rename(f"{{here}}/{{i}}", f"{{there}}/{{i}}")
"""


def copies(node, folder, **options):
    """The directories of an unpacked backup and of an export."""
    folder.mkdir()
    succeeds("backup", node.mnt, folder / "backup.tar", **options)
    succeeds("export", node.mnt, folder / "export", **options)
    return unpack(folder / "backup.tar", folder / "unpacked"), folder / "export"


def test_files_that_move_are_there_once(node, workspace):
    for name in "new", "cur":
        node.path(name).mkdir()
    for i in range(MESSAGES):
        node.path(f"new/{i}").write_text(str(i))
    mover = subprocess.Popen([sys.executable, "-c", MOVER], cwd=node.mnt, stdout=subprocess.PIPE)
    workspace.children.append(mover)
    assert mover.stdout.readline()
    for copy in copies(node, workspace.base / "copies"):
        assert sorted(int(path.read_text()) for path in copy.glob("*/*")) == list(range(MESSAGES))
    assert mover.poll() is None
    mover.kill()


@pytest.mark.parametrize("journal", ["wal", "delete"])
def test_exclusive_application_holds_up_no_copy(node, workspace, journal):
    with Connection(node, "a.db") as application:
        for statement in (
            "PRAGMA locking_mode=EXCLUSIVE",
            f"PRAGMA journal_mode={journal}",
            "CREATE TABLE t(x)",
            "INSERT INTO t VALUES('committed')",
            "BEGIN",
            "INSERT INTO t VALUES('open')",
        ):
            application.execute(statement)
        for copy in copies(node, workspace.base / "copies"):
            assert sql_file(copy / "a.db", "SELECT x FROM t") == "committed"
        application.execute("COMMIT")


def test_copy_has_the_commits_that_a_reader_keeps_out_of_its_database(workspace):
    cluster = Cluster(workspace, 2, ["--log-size", "4M", "--follow-writer=off"]).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    sql(leader, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(50000))")
    cluster.wait_equal()
    with Connection(follower, "a.db") as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM t")
        rows = 1

        def commit():
            nonlocal rows
            sql(leader, "a.db", "INSERT INTO t VALUES(randomblob(400000))")
            rows += 1
            return list(follower.data.glob(".dqlitefs/backlog-*"))

        def check(name):
            for copy in copies(follower, workspace.base / name):
                assert sql_file(copy / "a.db", "PRAGMA integrity_check; SELECT count(*) FROM t") == f"ok\n{rows}"

        commit()
        check("queued")
        until("the commits wait in a backlog", commit, 60)
        commit()
        check("backlog")


def test_copies_need_no_temporary_directory(node, workspace):
    """As in a container whose root is read-only."""
    node.path("file").write_text("text")
    for copy in copies(node, workspace.base / "copies", env={**os.environ, "TMPDIR": "/missing"}):
        assert (copy / "file").read_text() == "text"
    assert not list(node.data.glob(".dqlitefs/dqlitefs-temporary-*"))


def test_named_database_is_copied_without_the_others(node, workspace):
    sql(node, "a.db", "CREATE TABLE t(x)")
    node.path("large").write_bytes(os.urandom(4 << 20))
    succeeds("backup", node.mnt, workspace.base / "a.tar", "a.db", "--rate", "20K")  # `large` would take 200 s
    assert (unpack(workspace.base / "a.tar", workspace.base / "out") / "a.db").exists()


def test_export_has_the_local_files(workspace):
    node = Node(workspace, "n1", options=["--local", "*.log"]).start()
    until("it leads", lambda: node.status()["leads"])
    node.path("logs").mkdir()
    node.path("logs/app.log").write_text("local")
    backup, export = copies(node, workspace.base / "copies")
    assert (export / "logs/app.log").read_text() == "local" and not (backup / "logs/app.log").exists()


def test_lost_attributes_fail_import_and_restore_each_time(workspace):
    source = workspace.base / "source"
    source.mkdir()
    (source / "upload").write_text("text")
    os.setxattr(source / "upload", "user.owner", b"4711")
    plain, fit = (Node(workspace, name, options=options).start() for name, options in (("a", []), ("b", ["--xattrs"])))
    until("they lead", lambda: plain.status()["leads"] and fit.status()["leads"])
    for _ in range(2):
        fails("extended attributes are lost", "import", source, plain.mnt)
    succeeds("import", source, fit.mnt)
    succeeds("backup", fit.mnt, workspace.base / "a.tar")
    fails("extended attributes are lost", "restore", workspace.base / "a.tar", plain.mnt, "--force")
    assert not plain.status()["maintenance"]


def test_folder_of_a_mount_is_refused_with_the_mount_point(node, workspace):
    node.path("shop").mkdir()
    for words in ("import", workspace.base, node.path("shop")), ("export", node.path("shop"), workspace.base / "out"):
        result = dqlitefs(*words)
        assert result.code == 1 and result.err.endswith(f"give its mount point, {node.mnt}\n"), result


def calls(workspace, *words):
    """The lines of a command's system calls on files."""
    trace = workspace.base / "trace"
    result = run(["strace", "-fyo", trace, "--trace=%file,fsync", PROGRAM, *words], 60)
    assert result.code == 0, result
    return trace.read_text().splitlines()


def test_small_backup_writes_little(node, workspace):
    sql(node, "a.db", "CREATE TABLE t(x)")
    trace, backup = workspace.base / "trace", workspace.base / "a.tar"
    result = run(["strace", "-fo", trace, "--trace=pwritev2", PROGRAM, "backup", node.mnt, backup], 60)
    assert result.code == 0, result
    results = [line.rpartition(" = ")[2] for line in trace.read_text().splitlines()]
    assert 0 < sum(int(count) for count in results if count.isdigit()) < 1 << 20


def test_named_database_costs_no_call_for_another_file(workspace):
    node = Node(workspace, "n1", options=["--xattrs"]).start()
    until("it leads", lambda: node.status()["leads"])
    for folder in "shop", "other":
        node.path(folder).mkdir()
        sql(node, f"{folder}/a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
        os.setxattr(node.path(f"{folder}/a.db"), "user.folder", folder.encode())
    node.path("other-file").write_text("text")
    node.path("other-name").hardlink_to(node.path("other-file"))
    node.path("other-link").symlink_to("other-file")
    lines = calls(workspace, "backup", node.mnt, workspace.base / "a.tar", "shop/a.db")
    assert not [line for line in lines if '"other' in line]
    succeeds("restore", workspace.base / "a.tar", workspace.base / "out")
    assert sql_file(workspace.base / "out/shop/a.db", "SELECT x FROM t") == "1"
    assert os.getxattr(workspace.base / "out/shop/a.db", "user.folder") == b"shop"


@contextmanager
def stopped_backup(workspace, node, *words, code=0):
    """The block runs after the backup has stored its first pages, and before it has its last entry."""
    command = [PROGRAM, "backup", node.mnt, *words]
    stop = ["strace", "-Do", workspace.base / "trace", "--trace=pwrite64", "--inject=pwrite64:signal=STOP:when=1"]
    process = subprocess.Popen([*stop, *command], stderr=subprocess.PIPE, text=True)
    workspace.children.append(process)
    until("it has stopped", lambda: "stopped by" in run(["cat", workspace.base / "trace"]).out)
    yield process
    process.send_signal(signal.SIGCONT)
    errors = process.communicate(timeout=60)[1]
    assert process.returncode == code and not errors, errors


@pytest.mark.parametrize("names", [[], ["a.db"], ["a.db", "a_b.db"]], ids=["all", "one", "both"])
def test_transaction_over_attached_databases_stays_whole(node, workspace, names):
    *pair, attach = make(node, "a.db")
    sql(node, "a.db", attach + both(0, "randomblob(1500000)"))
    with stopped_backup(workspace, node, workspace.base / "a.tar", *names):
        sql(node, "a.db", attach + both(1, "randomblob(1500000)") + both(2))
    out = unpack(workspace.base / "a.tar", workspace.base / "out")
    for name in names or pair:
        assert sql_file(out / name, f"PRAGMA integrity_check; {TURNS}").split() == ["ok", "0", "1", "2"]


@pytest.mark.parametrize("change", ["others", "file", "folder"])
def test_named_database_is_the_one_that_has_the_name_at_the_end(node, workspace, change):
    for folder in "shop", "next":
        node.path(folder).mkdir()
        sql(node, f"{folder}/a.db", f"CREATE TABLE t(x, y); INSERT INTO t VALUES('{folder}', randomblob(1500000))")
    with stopped_backup(workspace, node, workspace.base / "a.tar", "shop/a.db"):
        for folder in "shop", "next":
            sql(node, f"{folder}/a.db", "INSERT INTO t VALUES('later', 0)")
            node.path(f"{folder}/draft").write_text("text")
            node.path(f"{folder}/draft").rename(node.path(f"{folder}/upload"))
        if change == "others":
            shutil.rmtree(node.path("next"))
        elif change == "file":
            node.path("next/a.db").rename(node.path("shop/a.db"))
        else:
            node.path("shop").rename(node.path("old"))
            node.path("next").rename(node.path("shop"))
    out = unpack(workspace.base / "a.tar", workspace.base / "out")
    assert os.listdir(out / "shop") == ["a.db"]
    assert sql_file(out / "shop/a.db", "SELECT x FROM t").split() == ["shop" if change == "others" else "next", "later"]


def test_temporary_copy_is_not_synced(node, workspace):
    node.path("shop").mkdir()
    sql(node, "shop/a.db", "CREATE TABLE t(x)")
    lines = calls(workspace, "backup", node.mnt, workspace.base / "a.tar")
    assert [line for line in lines if "/tree/shop" in line]
    assert not [line for line in lines if "fsync(" in line and "/tree/shop" in line]


@pytest.mark.parametrize("command", ["backup", "export"])
@pytest.mark.parametrize("temporary", ["", "/dev/shm"], ids=["unset", "memory"])
def test_temporary_copy_stays_on_the_disk_of_the_data(node, workspace, monkeypatch, command, temporary):
    """That disk may be the only encrypted one, and the output has only one folder."""
    monkeypatch.setenv("TMPDIR", temporary)
    node.path("secret").write_text("text")
    view = workspace.base / "view"
    view.mkdir()
    node.path("folder").mkdir()
    assert run(["mount", "--bind", node.path("folder"), view]).code == 0
    try:
        made = [line for line in calls(workspace, command, view, workspace.base / "out") if "/tree/secret>" in line]
    finally:
        run(["umount", view])
    assert made and all(f"<{node.data}/.dqlitefs/" in line for line in made)


def test_exported_file_inherits_the_access_list_of_its_own_directory(node, workspace):
    """The temporary copy lies at the top of the destination, whose list admits another user."""
    out, folders = workspace.base / "out", (".", "closed", "other", "new")
    for folder in folders[:3]:
        (out / folder).mkdir()
    set_list(out, "u::7,u:33:6,g::4,m::6,o::0", "default")
    set_list(out / "other", "u::7,u:34:6,g::4,m::6,o::0", "default")
    for folder in folders:
        node.path(folder).mkdir(exist_ok=True)
        node.path(f"{folder}/file").write_text("text")
        node.path(f"{folder}/file").chmod(0o640)
    succeeds("export", node.mnt, out)

    def attributes(path):
        return {name: os.getxattr(path, name) for name in os.listxattr(path)}

    for folder in folders:
        (out / folder / "made").touch()
        (out / folder / "made").chmod(0o640)
        assert attributes(out / folder / "file") == attributes(out / folder / "made"), folder


def test_next_backup_removes_an_abandoned_copy_but_none_in_use(node, workspace, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(workspace.base))
    sql(node, "a.db", "CREATE TABLE t(x)")

    def left():
        return list(workspace.base.glob("dqlitefs-*/tree"))

    with stopped_backup(workspace, node, workspace.base / "a.tar", code=-signal.SIGKILL) as process:
        succeeds("backup", node.mnt, workspace.base / "b.tar")
        assert len(left()) == 1
        (remover,) = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text(encoding="ascii").split()
        os.kill(int(remover), signal.SIGKILL)
        process.kill()
    assert len(left()) == 1
    # Another machine that shares the directory could not see a lock.
    elsewhere = ["unshare", "--uts", "sh", "-c", 'hostname elsewhere && exec "$@"', "-", PROGRAM]
    assert run([*elsewhere, "backup", node.mnt, workspace.base / "b.tar"]).code == 0 and len(left()) == 1
    succeeds("backup", node.mnt, workspace.base / "b.tar")
    assert not left()
