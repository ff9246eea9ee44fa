"""`backup` and `export` get one moment of the whole tree from the daemon, whatever programs do meanwhile."""

import os
import subprocess
import sys

import pytest

from backups import unpack
from copies import dqlitefs, fails, succeeds
from harness import Cluster, Connection, Node, sql, sql_file, until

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
    assert not list(node.data.glob(".dqlitefs/copy/*"))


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
