"""`import` and `export` of a directory in use: with sockets, logs, holes, access lists and links."""

import filecmp
import os
import signal
import socket
import stat
import subprocess
import sys

import pytest
from access_lists import set_list
from copies import dqlitefs, fails, succeeds
from harness import PROGRAM, Cluster, run, sql_file, until
from users import ALICE, BOB, STAFF

MIB = 1 << 20
APPEND = """import itertools, os, sys, time
with open(sys.argv[1], "ab", buffering=0) as log:
    for number in itertools.count():
        log.write(b"%999d\\n" % number)
        time.sleep(0.0005 if number > 3000 else 0)
        if number % 100 == 0:
            os.fsync(log.fileno())
"""


@pytest.fixture
def source(workspace):
    folder = workspace.base / "source"
    folder.mkdir()
    return folder


def test_sockets_and_the_pipes_of_a_mount_fail_no_copy(node, workspace, source):
    (source / "file").write_text("text")
    with socket.socket(socket.AF_UNIX) as old, socket.socket(socket.AF_UNIX) as live:
        old.bind(str(source / "old.sock"))
        succeeds("import", source, node.mnt)
        live.bind(str(node.path("app.sock")))
        os.mkfifo(node.path("pipe"))
        assert "0 left out" in succeeds("export", node.mnt, workspace.base / "out").out
    assert os.listdir(workspace.base / "out") == ["file"]


def test_export_on_any_node_has_the_start_of_a_growing_log(workspace):
    cluster = Cluster(workspace, 2).start()
    log = cluster.wait_follows().path("app.log")
    writer = subprocess.Popen([sys.executable, "-c", APPEND, log])
    workspace.children.append(writer)
    for node in cluster.nodes:
        until("the log is long", lambda path=node.path("app.log"): path.exists() and path.stat().st_size > 2 * MIB)
    for node in cluster.nodes * 3:
        succeeds("export", node.mnt, workspace.base / "out")
        copy = (workspace.base / "out/app.log").read_bytes()
        assert len(copy) > 2 * MIB
        assert copy == b"".join(b"%999d\n" % number for number in range(len(copy) // 1000 + 1))[: len(copy)]
    assert writer.poll() is None


def test_import_keeps_holes(node, source):
    for name, size in ("large", 40 * MIB), ("small", 200_000), ("other", 200_000):
        with open(source / name, "wb") as file:
            file.truncate(size)
            os.pwrite(file.fileno(), b"data", size // 2)
    succeeds("import", source, node.mnt)
    for file in source.iterdir():
        assert filecmp.cmp(file, node.path(file.name), shallow=False)
        assert (node.data / file.name).stat().st_blocks * 512 <= 65536, file


def test_import_gives_nobody_access_that_a_list_has_denied(node, source):
    lists = {
        "shared": (f"u::6,u:{BOB}:6,g::0,m::6,o::0", 0o600),
        "readable": (f"u::6,u:{BOB}:6,g::4,m::6,o::4", 0o644),
        "not-for-bob": (f"u::6,u:{BOB}:0,g::4,m::4,o::4", 0o600),
        "not-for-staff": (f"u::6,g::6,g:{STAFF}:0,m::6,o::4", 0o660),
        "app.db": (f"u::6,u:{BOB}:6,g::4,m::6,o::0", 0o640),
        "folder": (f"u::7,u:{BOB}:7,g::0,m::7,o::0", 0o700),
        ".": (f"u::7,u:{BOB}:7,g::5,m::7,o::0", 0o750),
    }
    (source / "folder").mkdir()
    sql_file(source / "app.db", "CREATE TABLE t(x)")
    for name, (text, _) in lists.items():
        (source / name).touch()
        os.chown(source / name, ALICE, ALICE)
        set_list(source / name, text)
    result = dqlitefs("import", source, node.mnt)
    assert result.code == 1 and result.err.count("loses its access control list") == len(lists), result
    assert {name: stat.S_IMODE(node.path(name).stat().st_mode) for name in lists} == {
        name: mode for name, (_, mode) in lists.items()
    }
    fails("shared loses its access control list", "import", source, node.mnt)


@pytest.mark.parametrize("link_owner", [ALICE, 0], ids=["made", "renamed"])
def test_link_of_another_user_leads_only_to_that_users_directories(node, workspace, link_owner):
    home, private = workspace.base / "home", workspace.base / "private"
    (home / "own").mkdir(parents=True)
    private.mkdir(mode=0o700)
    (private / "secret").write_text("secret")
    (home / "away").symlink_to(private)
    (home / "near").symlink_to("own")
    for path, owner in (home, ALICE), (home / "own", ALICE), (home / "away", link_owner), (home / "near", link_owner):
        os.lchown(path, owner, owner)
    node.path("file").write_text("text")

    fails("controls the symbolic link 'away'", "import", home / "away", node.mnt)
    for destination in "away", "away/new":
        fails("controls the symbolic link 'away'", "export", node.mnt, home / destination)
    assert os.listdir(private) == ["secret"] and not node.path("secret").exists()

    succeeds("export", node.mnt, home / "near/new")
    assert (home / "own/new/file").read_text() == "text"
    (workspace.base / "of-root").symlink_to("private")
    succeeds("import", workspace.base / "of-root", node.mnt)
    assert node.path("secret").read_text() == "secret"


def test_pipe_in_the_place_of_a_wal_does_not_stall_the_import(node, source):
    sql_file(source / "app.db", "CREATE TABLE t(x)")
    os.mkfifo(source / "app.db-wal")
    fails("left out app.db-wal: it is a named pipe", "import", source, node.mnt)


def test_import_fails_if_a_name_of_its_source_changes(node, workspace, source, tmp_path):
    """strace stops the import at its first rename, which is in the mount."""
    sql_file(source / "b.db", "CREATE TABLE t(x)")
    (source / "c").write_text("text")
    inject = ["--trace=renameat,renameat2", "--inject=renameat,renameat2:signal=STOP:when=1"]
    command = subprocess.Popen(
        ["strace", "-Do", tmp_path / "trace", *inject, PROGRAM, "import", source, node.mnt],
        stderr=subprocess.PIPE,
        text=True,
    )
    workspace.children.append(command)
    until("it has stopped", lambda: "stopped by" in run(["cat", tmp_path / "trace"]).out)
    (source / "c").rename(source / "a")
    command.send_signal(signal.SIGCONT)
    assert "may lack some" in command.communicate(timeout=60)[1] and command.returncode == 1


def test_export_refuses_standard_output(node, tmp_path):
    assert dqlitefs("export", node.mnt, "-", cwd=tmp_path).code == 2 and not (tmp_path / "-").exists()
