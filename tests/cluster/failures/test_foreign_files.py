"""A start and a snapshot transfer delete no file that the node cannot account for, and set aside none of its own."""

import os

import pytest
from database_trees import lead, make, ok, values
from harness import Cluster, Node, run, until
from transfers import OPTIONS, away, wait_serving

NOTES = ["renamed", "renamed-until"]


def shell(node, script):
    ok("sh", "-ec", script, node=node)


def node_with_snapshot_of(workspace, script):
    node = lead(Node(workspace, "n1"))
    shell(node, script)
    make(node, "old.db", 1)
    node.stop()
    return lead(node)


def put(top, names):
    for name in names:
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(name)


def set_aside(node):
    """The content of each such file, by its previous path."""
    places = (node.data / ".dqlitefs").glob("foreign-*")
    return {str(path.relative_to(top)): path.read_text() for top in places for path in top.rglob("*") if path.is_file()}


def crash_without_notes(node):
    node.pause()
    for name in NOTES:
        (node.data / ".dqlitefs" / name).unlink(missing_ok=True)
    node.kill9()
    lead(node)


def test_start_finds_renamed_files_without_their_notes(workspace):
    node = node_with_snapshot_of(workspace, "mkdir -p album/sub; echo 1 >album/1; echo 2 >album/sub/2; echo 3 >three")
    shell(node, "mv album trip; mv trip holiday; mv three holiday/3; mv old.db new.db")
    rows = values(node, "new.db")
    crash_without_notes(node)
    assert ok("cat", "holiday/1", "holiday/sub/2", "holiday/3", node=node) == "1\n2\n3\n"
    assert values(node, "new.db") == rows and not set_aside(node)


def test_start_sets_aside_a_renamed_file_that_it_cannot_tell(workspace):
    node = node_with_snapshot_of(workspace, "echo first >log")
    shell(node, "mv log log.1; echo second >log")
    crash_without_notes(node)
    assert set_aside(node) == {"log.1": "first\n"}


@pytest.mark.parametrize("harm", [os.unlink, lambda path: os.truncate(path, 0)], ids=["remove", "empty"])
def test_running_node_replaces_lost_notes(workspace, harm):
    node = node_with_snapshot_of(workspace, "mkdir 0; echo first >log")
    for number, (name, script) in enumerate(zip(NOTES, ["mv log log.1; echo second >log", "mv 0 1"], strict=True), 1):
        shell(node, script)
        harm(node.data / ".dqlitefs" / name)
        until(f"{name} is replaced", lambda n=number: node.log_text().count("has all its files again") == n)
        assert f"name=.dqlitefs/{name}:" in node.log_text()
        node.kill9()
        lead(node)
        assert ok("cat", "log.1", "log", node=node) == "first\nsecond\n" and not set_aside(node)


def test_start_sets_aside_only_foreign_files_that_are_in_its_way(workspace):
    node = node_with_snapshot_of(workspace, "mkdir old gone quiet; echo 0 >old/f; echo 0 >file")
    shell(node, "mv old new; echo 1 >new/g; rm file; mkdir file; echo 2 >file/h; rmdir gone")
    shell(node, "mkdir draft; echo 3 >draft/i; mv draft final; echo 4 >later; rm later; mkdir later")
    make(node, "new/made.db", 1)
    node.kill9()
    doomed = ["new/mine", "final/sub/mine", "file/mine", "later/mine", "gone", "mine.db", "mine.db-wal"]
    put(node.data, [*doomed, "quiet/mine"])
    for _ in range(2):
        lead(node)
        assert ok("cat", "new/f", "new/g", "file/h", "final/i", node=node) == "0\n1\n2\n3\n"
        assert set_aside(node) == {name: name for name in doomed}
        assert (node.data / "quiet/mine").exists()
        node.kill9()
    assert node.log_text().count(f"files={len(doomed)} name=") == 1


def test_start_without_a_snapshot_sets_aside_a_foreign_database(workspace):
    node = lead(Node(workspace, "n1"))
    make(node, "own.db", 1)
    node.kill9()
    put(node.data, ["mine.db"])
    lead(node)
    assert set_aside(node) == {"mine.db": "mine.db"}


def test_start_does_not_open_a_mount_in_the_data_directory(workspace):
    """The node may not read it, as on a network file system that squashes root."""
    node = node_with_snapshot_of(workspace, "echo 0 >file")
    node.stop()
    other = node.data / "other"
    other.mkdir()
    assert run(["mount", "-t", "tmpfs", "-o", "uid=33,mode=700", "none", other]).code == 0
    try:
        node.prefix = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
        lead(node)
        assert ok("cat", "file", node=node) == "0\n"
    finally:
        run(["umount", other])


def test_snapshot_transfer_sets_aside_only_foreign_files(workspace):
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    shell(leader, "mkdir was-dir; echo 0 >was-dir/f; echo 0 >was-file")
    make(leader, "removed.db", 1)
    cluster.wait_equal()
    doomed = ["was-dir/mine", "new-dir", "mine.db"]
    put(node.data, doomed)
    with away(node, leader) as seen:
        shell(leader, "rm -r was-dir was-file removed.db; echo 1 >was-dir; mkdir was-file new-dir")
    wait_serving(node, seen)
    assert set_aside(node) == {name: name for name in doomed}
    assert node.path("was-dir").read_text() == "1\n" and not (node.data / "removed.db").exists()
