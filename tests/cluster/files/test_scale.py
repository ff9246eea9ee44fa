"""What an operation costs for each file or database, counted in requests, entries and manifests."""

import json
import os
import socket
import subprocess
from pathlib import Path

import pytest

from database_trees import cut_anywhere, lead, listing, make, ok, values
from harness import PROGRAM, LossyDisk, Node, Workspace, sql, until
from power import points
from preloads import preloaded


def put_all_into_the_manifest(node: Node) -> None:
    node.stop()
    lead(node)


def texts(node: Node) -> dict[str, str]:
    paths = (path for path, about in listing(node).items() if about[0] == "f")
    return {path: values(node, path) if path.endswith(".db") else node.path(path).read_text() for path in paths}


def test_renames_of_old_files_share_a_manifest_and_survive(workspace: Workspace) -> None:
    node = lead(Node(workspace, "n1"))
    for i in range(40):
        node.path(str(i)).write_text(str(i))
    put_all_into_the_manifest(node)
    manifest = node.data / ".dqlitefs" / "raft" / "snapshot"
    manifests = set()
    for i in reversed(range(40)):  # each takes the name that the one before has left
        node.path(str(i)).rename(node.path(str(i + 1)))
        manifests.add(manifest.read_bytes())
    assert len(manifests) == 3
    for _ in range(2):
        node.kill9()
        lead(node)
        assert texts(node) == {str(i + 1): str(i) for i in range(40)}
    assert "damaged" not in node.log_text()


@pytest.mark.limit(600)
def test_power_cut_in_every_operation_of_noted_renames(workspace: Workspace, soak: bool) -> None:
    node = Node(workspace, "n1", options=("--log-size", "16M"), disk=LossyDisk(workspace, "disk"))
    node.disk.command("record")
    lead(node)
    ok("sh", "-c", "mkdir d; for name in a b c d/e; do echo $name >$name; done", node=node)
    make(node, "x.db", 1)
    put_all_into_the_manifest(node)
    steps, first = [(0, 0, texts(node))], node.disk.ops()
    for command in (
        "mv a t",
        "mv b a",
        "mv t b",
        "echo more >>b",
        "mv x.db d/y.db",
        "sqlite3 d/y.db 'INSERT INTO t VALUES(2)'",
        "mv d/e c",
        "mv d/y.db x.db",
        "rmdir d",
        "mv a d",
        "mv c gone",
        "rm gone",
        "mkdir gone",
        "mv b gone/b",
        "mv gone kept",
        "mv kept/b d",
    ):
        began = node.disk.ops()
        ok("sh", "-c", command, node=node)
        steps.append((began, node.disk.ops(), texts(node)))
    last = node.disk.ops()
    assert node.disk.counts().get(("fsync", "renamed")) == 11
    node.lose_power()
    cut_anywhere(node, steps, (first, last), 0 if soak else 3, lambda: texts(node))


def tree(node: Node) -> tuple[dict, dict]:
    return listing(node), texts(node)


def test_renames_of_small_directories_write_no_manifest_and_survive(workspace: Workspace) -> None:
    node = lead(Node(workspace, "n1"))
    ok("sh", "-ec", "mkdir -m 750 old old/sub; echo 0 >old/sub/f; touch -d @1000 old/sub", node=node)
    put_all_into_the_manifest(node)
    manifest = node.data / ".dqlitefs" / "raft" / "snapshot"
    before = manifest.read_bytes()
    script = """
        mv old new; mkdir a b; rmdir b
        for name in a b; do mkdir draft; echo $name >draft/$name; mv -T draft $name; done
        mkdir draft; echo last >draft/last
        for name in a b draft; do echo $name >$name/etilqs_local; done
    """
    ok("sh", "-ec", script, node=node)
    expected = tree(node)
    for _ in range(2):
        node.kill9()
        lead(node)
        assert tree(node) == expected
        assert node.path("new/sub").stat().st_mtime == 1000
        assert os.listdir(node.data / "a") == ["a"]
        assert manifest.read_bytes() == before


@pytest.mark.parametrize(
    "newcomer",
    ["mkdir -m 701 old; echo 1 >old/f", "echo 1 >old", "mv g old", "mv other old", "mv new/f other/f; mv other old"],
)
def test_name_that_a_directory_of_the_manifest_has_left_is_reused(workspace: Workspace, newcomer: str) -> None:
    node = lead(Node(workspace, "n1"))
    ok("sh", "-ec", "mkdir -m 750 old; mkdir -m 711 other; echo 0 >old/f; echo g >g; echo h >other/h", node=node)
    put_all_into_the_manifest(node)
    manifest = node.data / ".dqlitefs" / "raft" / "snapshot"
    before = manifest.read_bytes()
    ok("sh", "-ec", f"mv old new; {newcomer}", node=node)
    expected = tree(node)
    for _ in range(2):
        node.kill9()
        lead(node)
        assert tree(node) == expected
        assert manifest.read_bytes() == before
    assert not list((node.data / ".dqlitefs").glob("foreign-*"))


@pytest.mark.parametrize(("patterns", "writes"), [("*.dpkg-new", False), ("*.dpkg-new,*.log", True)])
def test_only_local_data_makes_each_rename_write_a_manifest(workspace: Workspace, patterns, writes) -> None:
    node = lead(Node(workspace, "n1", options=("--local", patterns)))
    ok("sh", "-ec", "mkdir old; echo 0 >old/f", node=node)
    put_all_into_the_manifest(node)
    manifest = node.data / ".dqlitefs" / "raft" / "snapshot"
    before = manifest.read_bytes()
    node.path("old").rename(node.path("new"))
    assert (manifest.read_bytes() != before) == writes


def test_foreign_file_in_a_renamed_directory_survives_a_crash(workspace: Workspace) -> None:
    node = lead(Node(workspace, "n1"))
    ok("sh", "-ec", "mkdir old; echo 0 >old/f", node=node)
    put_all_into_the_manifest(node)
    (node.data / "old/foreign").write_text("kept")
    node.path("old").rename(node.path("new"))
    node.kill9()
    lead(node)
    assert (node.data / "new/foreign").read_text() == "kept"


@pytest.mark.parametrize("script", ["mv top/old new", "mkdir new; mv top/old/f new; rmdir top/old"])
def test_remade_directory_is_synced_before_its_files_return(workspace: Workspace, script: str) -> None:
    """The lossy disk keeps changes of names in order, so no power cut on it would show a missing sync."""
    node = Node(workspace, "n1", options=("--log-size", "16M"), disk=LossyDisk(workspace, "disk"))
    node.disk.command("record")
    lead(node)
    ok("sh", "-ec", "mkdir -p top/old; echo 0 >top/old/f", node=node)
    put_all_into_the_manifest(node)
    ok("sh", "-ec", script, node=node)
    node.kill9()
    first = len(node.disk.operations())
    lead(node)
    assert texts(node) == {"new/f": "0\n"}
    calls = [call[:2] for call in node.disk.operations()[first:]]
    after_mkdir = calls[calls.index(("create", "old")) :]
    first_rename = [kind for kind, _ in after_mkdir].index("rename")
    assert ("fsync", "top") in after_mkdir[:first_rename]


@pytest.mark.limit(600)
def test_power_cut_in_every_operation_of_noted_directories(workspace: Workspace, soak: bool) -> None:
    node = Node(workspace, "n1", options=("--log-size", "16M"), disk=LossyDisk(workspace, "disk"))
    node.disk.command("record")
    lead(node)
    ok("sh", "-ec", "mkdir -m 750 a a/s b; for name in a/f b/f; do echo $name >$name; done", node=node)
    make(node, "a/s/x.db", 1)
    put_all_into_the_manifest(node)
    steps, first, manifests = [(0, 0, tree(node))], node.disk.ops(), points(node)
    for command in (
        "mv b/f g",
        "mv -T a b",
        "sqlite3 b/s/x.db 'INSERT INTO t VALUES(2)'",
        "mkdir draft",
        "mv g draft/f",
        "mv draft b/s/t",
        "mkdir draft",
        "mv b/f draft/f",
        "mv b/s draft/s",
        "mkdir a",  # the manifest has another directory there
        "mv draft/f a/s",  # and there
        "mv draft a/d",  # writes a manifest, because the notes would be too many
    ):
        began = node.disk.ops()
        ok("sh", "-c", command, node=node)
        steps.append((began, node.disk.ops(), tree(node)))
    last = node.disk.ops()
    assert points(node) == manifests + 1
    node.lose_power()
    cut_anywhere(node, steps, (first, last), 0 if soak else 3, lambda: tree(node))


def block_a_snapshot(node: Node, hold: Path, syncs: Path) -> None:
    hold.touch()
    ok("sh", "-ec", "for name in synced held.bin drafted; do echo $name >$name; done", node=node)
    for _ in range(5):  # more than a quarter of the Raft log
        node.path("filler").write_bytes(os.urandom(1 << 19))
        node.path("filler").unlink()
    until("a snapshot is blocked", lambda: "fsync held.bin" in syncs.read_text())


def test_crash_in_the_first_snapshot_leaves_no_note_for_a_later_one(
    workspace: Workspace, tmp_path_factory: pytest.TempPathFactory
) -> None:
    node = Node(workspace, "n1", options=("--log-size", "8M"))
    hold, syncs = node.dir / "hold", node.dir / "syncs"
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_sync')}", f"HOLD={hold}", f"SYNCS={syncs}"]
    lead(node)
    ok("sh", "-ec", "mkdir d; echo new >d/new; echo old >d/old", node=node)
    block_a_snapshot(node, hold, syncs)
    entries = node.status()["commit_index"]
    mover = subprocess.Popen(["mv", node.path("d/new"), node.path("d/old")])
    workspace.children.append(mover)
    until("the rename is committed", lambda: node.status()["commit_index"] > entries)
    node.path("synced").chmod(0o600)  # the applier has met the rename before this
    node.kill9()
    mover.wait(30)
    hold.unlink()
    lead(node)
    assert "new\n" in texts(node).values()
    assert not (node.data / ".dqlitefs" / "renamed").exists()


@pytest.mark.limit(600)
def test_power_cut_in_every_operation_of_renames_beside_a_snapshot(
    workspace: Workspace, tmp_path_factory: pytest.TempPathFactory, soak: bool
) -> None:
    node = Node(workspace, "n1", options=("--log-size", "8M"), disk=LossyDisk(workspace, "disk"))
    hold, syncs = node.dir / "hold", node.dir / "syncs"
    node.prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_sync')}", f"HOLD={hold}", f"SYNCS={syncs}"]
    node.disk.command("record")
    lead(node)
    ok("sh", "-ec", "mkdir d; echo old >old; echo replaced >d/replaced", node=node)
    put_all_into_the_manifest(node)
    manifests = points(node)
    block_a_snapshot(node, hold, syncs)
    node.path("new").write_text("new")
    steps, first = [(0, 0, texts(node))], node.disk.ops()
    for names in ("old d/replaced", "synced old", "drafted synced", "new drafted"):
        began = node.disk.ops()
        ok("mv", *names.split(), node=node)
        steps.append((began, node.disk.ops(), texts(node)))
    assert points(node) == manifests
    hold.unlink()
    until("the snapshot is written", lambda: points(node) > manifests)
    node.path("later").mkdir()
    last = node.disk.ops()
    node.lose_power()
    cut_anywhere(node, steps, (first, last), 0 if soak else 3, lambda: texts(node))


def ask(node: Node, **request: object) -> dict:
    directory = os.open(node.data / ".dqlitefs", os.O_PATH)
    with socket.socket(socket.AF_UNIX) as control, control.makefile("rb") as answer:
        control.settimeout(30)
        control.connect(f"/proc/self/fd/{directory}/control")
        os.close(directory)
        control.sendall(json.dumps(request).encode() + b"\n")
        return json.load(answer)


def test_verify_asks_about_many_files_at_once_and_counts_empty_ones_as_regular(node: Node) -> None:
    names = [f"{i:0100}" for i in range(60)]  # more than one request holds
    for name in names:
        node.path(name).write_text(name if name.endswith("7") else "")
    node.path("empty.db").touch()
    request = {"command": "verify", "to": node.address, "name": "missing", "page": 1, "more": [names[7]]}
    assert until("both are answered at once", lambda: ask(node, **request)["more"])[0]["pages"] == 1
    text = ok(PROGRAM, "verify", node.mnt)
    assert [line.split()[0] for line in text.splitlines()] == ["NAME", "empty.db", "and"]
    assert "and 60 copies of regular files, sound" in text
    found = json.loads(ok(PROGRAM, "verify", node.mnt, "--json"))
    assert sorted(one["name"] for one in found if one["plain"] and one["result"] == "sound") == names


def test_restored_file_gets_its_attributes_with_its_content(node: Node, tmp_path: Path) -> None:
    path = node.path("file")
    path.write_text("text")
    os.chown(path, 3, 4)
    os.chmod(path, 0o666)
    os.utime(path, (5, 6))
    ok(PROGRAM, "backup", node.mnt, tmp_path / "backup")
    path.unlink()
    before = node.status()["commit_index"]
    ok(PROGRAM, "restore", tmp_path / "backup", node.mnt, "--only", "file")  # a whole restore also commits settings
    assert node.status()["commit_index"] - before <= 4  # hidden name, attributes, content, rename
    found = path.stat()
    assert (found.st_uid, found.st_gid, found.st_mode & 0o777, found.st_mtime) == (3, 4, 0o666, 6)


def test_backup_needs_no_descriptor_for_each_database(workspace: Workspace, tmp_path: Path) -> None:
    node = lead(Node(workspace, "n1", prefix=["prlimit", "--nofile=300:300"]))
    names = [f"{i}.db" for i in range(13)]
    for name in names:
        sql(node, name, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    assert "13 databases" in ok(PROGRAM, "backup", node.mnt, tmp_path / "backup")
    assert "out of file descriptors" not in node.log_text()
