"""A transfer and an archive get files that are newer than their snapshot. Replayed entries keep their verdicts."""

import contextlib
import os
import socket
import struct

import pytest

from archives import Archiver, restore
from harness import Cluster, sql, until
from same_files import files_below
from transfers import restart_with_transfer

OPEN, IMAGE = 1, 2  # walrepl/repair/wire.h
HASH_OF_ZERO = 0xC77B3ABB6F87ACD9  # XXH3-64 of eight zero bytes
TABLE = "CREATE TABLE t(x)"


@contextlib.contextmanager
def held_snapshot(node):
    """The node takes a snapshot, and gives that one to everybody who asks during the block."""
    with socket.socket(socket.AF_UNIX) as feed, feed.makefile("rb") as answers:
        feed.settimeout(60)
        directory = os.open(node.data / ".dqlitefs", os.O_PATH)
        feed.connect(f"/proc/self/fd/{directory}/control")
        os.close(directory)
        feed.sendall(b'{"command": "feed"}\n')
        assert answers.read(2) == b"{}"
        feed.sendall(struct.pack("<IIQQ", OPEN, 8, HASH_OF_ZERO, 0))
        assert struct.unpack("<I", answers.read(4)) == (IMAGE,)
        yield


def prepare(node):
    top = node.path("top")
    top.mkdir()
    for name in ("moves", "stays", "linked", "leaves"):
        (top / name).touch()
    for name in ("moved-wal", "link-shm", "leaves-journal", "barred-wal", "note", "extra", "outer"):
        (top / name).write_text(name)
    sql(node, "top/emptied", TABLE)


def change_names_and_then_kinds(node):
    """No rename here rewrites the manifest, as that of a directory would."""
    top = node.path("top")
    (top / "moves").rename(top / "moved")
    (top / "extra").rename(top / "stays-journal")
    (top / "stays-wal").mkdir()
    (top / "outer").rename(top / "stays-wal/inner")
    os.link(top / "linked", top / "link")
    (top / "leaves").rename(top / "left")
    for old, new in [("emptied", "barred"), ("note", "emptied-shm")]:
        with pytest.raises(PermissionError):
            (top / old).rename(top / new)
    for name in ("moved-wal", "stays-journal", "link-shm"):
        (top / name).rename(top / f"{name}.kept")
    (top / "stays-wal/inner").rename(top / "inner")
    (top / "stays-wal").rmdir()
    (top / "link").unlink()
    for name in ("moved", "stays", "linked", "left"):
        sql(node, f"top/{name}", TABLE)
    os.truncate(top / "emptied", 0)


def look(top):
    """Without the headers of databases, whose counters are each node's own."""
    return {name: data[100:] if data.startswith(b"SQLite") else data for name, data in files_below(top).items()}


def test_transfer_and_restore_reach_the_names_of_the_leader(workspace):
    trio = Cluster(workspace).start()
    leader, node = trio.wait_leader(), trio.followers()[0]
    archive, restored = workspace.base / "archive", workspace.base / "restored"
    prepare(leader)
    with held_snapshot(leader):
        change_names_and_then_kinds(leader)
        trio.wait_caught_up()
        restart_with_transfer(node)
        archiver = Archiver(workspace, leader, archive)
        archiver.wait_base()
    leader.path("last").mkdir()
    archiver.wait_has(leader.status()["commit_index"])
    archiver.end()
    result = restore(archive, restored)
    assert result.code == 0, result
    seen = {"restore": look(restored / "top"), "transfer": look(node.path("top"))}
    node.kill9()
    node.start()
    until("it serves", lambda: node.status()["state"] == "serving")
    seen["restart"] = look(node.path("top"))
    expected = look(leader.path("top"))
    differing = {how: sorted(dict(got.items() ^ expected.items())) for how, got in seen.items() if got != expected}
    assert not differing
