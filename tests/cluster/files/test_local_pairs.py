"""A side file that only one node has never vanishes in silence when its database comes."""

import os
import shutil
import time

import pytest

from database_pairs import ROWS, make_pair, ok, rows
from harness import Cluster, Connection, run, sql

both_kinds = pytest.mark.parametrize(("mode", "suffix"), [("wal", "-wal"), ("delete", "-journal")])


def leave_copy(node, note, content):
    """Stops the node, and gives it a copied side file as release 0.10.0 keeps one."""
    node.stop()
    state = node.data / ".dqlitefs"
    (state / "stray-1").write_bytes(content)
    os.chown(state / "stray-1", 1234, 5678)
    (state / "stray-1.is").write_text(note)
    return state / "overwritten-1"


@both_kinds
@pytest.mark.parametrize("files", ["replicate", "local", "refuse"])
def test_waiting_side_file_bars_its_database_until_it_is_replicated(workspace, mode, suffix, files):
    (node,) = Cluster(workspace, 1, [f"--files={files}"]).start().nodes
    pair, here, name = make_pair(workspace, mode), node.path("d"), f"x.db{suffix}"
    here.mkdir()
    saved = leave_copy(node, f"copied 3 d/{name}", pair[name]) / "d" / name
    node.start()
    assert f"name=d/{name} saved=.dqlitefs/overwritten-1/d/{name}" in node.log_text()
    for path in (saved, here / name):
        assert (path.read_bytes(), path.stat().st_uid, path.stat().st_gid) == (pair[name], 1234, 5678)
    source = workspace.base / "x.db"
    source.write_bytes(pair["x.db"])
    ok("cp", source, here / "y.db")
    for command in (["cp", source], ["rsync", source], ["mv", here / "y.db"], ["ln", here / "y.db"]):
        assert "busy" in run([*command, here / "x.db"]).err, command
    assert "rename that file and rename it back" in node.log_text()
    if files == "refuse":  # which lets no regular file stand aside
        ok("rm", here / name)
        ok("cp", saved, here)
    else:
        ok("mv", here / name, here / "aside")
        ok("mv", here / "aside", here / name)
    ok("cp", source, here)
    assert rows(here) == "1,2"
    assert saved.read_bytes() == pair[name]


def test_saved_wal_completes_a_database_that_came_from_another_node(workspace):
    cluster = Cluster(workspace, 2).start()
    here, there, pair = cluster.followers()[0], cluster.leader(), make_pair(workspace)
    saved = leave_copy(here, "copied 3 x.db-wal", pair["x.db-wal"]) / "x.db-wal"
    here.start()
    cluster.wait_leader()
    there.path("x.db").write_bytes(pair["x.db"])
    assert rows(here.mnt) == "1"
    assert "name=x.db-wal saved=.dqlitefs/overwritten-2/x.db-wal" in here.log_text()
    ok("cp", saved, here.mnt)
    here.path("x.db").write_bytes(pair["x.db"])
    assert rows(there.mnt) == "1,2"


@pytest.mark.parametrize("note", ["copied 3", "played 3 4 4152 2 1 77 78"], ids=lambda note: note[:6])
def test_side_file_is_saved_beside_its_database(node, workspace, note):
    pair = make_pair(workspace)
    node.path("x.db").write_bytes(pair["x.db"])
    saved = leave_copy(node, f"{note} x.db-wal", pair["x.db-wal"])
    node.start()
    assert "name=x.db saved=.dqlitefs/overwritten-1/x.db" in node.log_text()
    sql(node, "x.db", "DELETE FROM t")
    assert rows(shutil.copytree(saved, workspace.base / "opened")) == "1,2"


def test_wal_that_an_option_keeps_local_fails_before_its_database(workspace):
    node, pair = Cluster(workspace, 1, ["--local=*-wal"]).start().nodes[0], make_pair(workspace)
    with pytest.raises(PermissionError):
        node.path("data-wal").write_bytes(pair["x.db-wal"])
    node.path("data").write_bytes(pair["x.db"])
    assert "name=data-wal saved=.dqlitefs/overwritten-1/data-wal" in node.log_text()
    assert (node.data / ".dqlitefs/overwritten-1/data-wal").read_bytes() == pair["x.db-wal"]
    node.path("part").write_bytes(pair["x.db-wal"])
    node.path("part").rename(node.path("data-wal"))
    assert sql(node, "data", ROWS) == "1,2"


def remove_while_open(node, db):
    """Leaves its -wal and its -shm."""
    with Connection(node, db) as user:
        user.execute("PRAGMA journal_mode=WAL")
        user.execute("CREATE TABLE old(x)")
        node.path(db).unlink()
        user.kill9()


def test_renamed_side_file_outlasts_a_crash_after_the_clock_went_back(node, workspace):
    remove_while_open(node, "target.db")
    node.path("target.db-wal").unlink()
    files = list((node.data / ".dqlitefs").glob("stray-*"))
    assert len(files) == 2, "the content of the -shm, and its note"
    for file in files:
        os.utime(file, 2 * (time.time() + 86400,))
        os.link(file, workspace.base / file.name)
    remove_while_open(node, "source.db")
    node.path("source.db-shm").chmod(0o604)
    node.path("source.db-shm").rename(node.path("target.db-shm"))
    node.kill9()
    for file in files:  # the crash came before their removal
        os.link(workspace.base / file.name, file)
    node.start()
    assert node.path("target.db-shm").stat().st_mode & 0o777 == 0o604


def test_copy_in_place_over_the_wal_of_a_removed_database_fails(node, workspace):
    """The next database of that name would drop it."""
    pair = make_pair(workspace)
    remove_while_open(node, "x.db")
    with pytest.raises(PermissionError), open(os.open(node.path("x.db-wal"), os.O_WRONLY), "wb", 0) as file:
        file.write(pair["x.db-wal"])
    assert "remove that file, and copy it again name=x.db-wal" in node.log_text()
    for name in ("x.db-wal", "x.db"):
        node.path(name).write_bytes(pair[name])
    assert rows(node.mnt) == "1,2"
