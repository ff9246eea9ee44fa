"""What a snapshot and a snapshot transfer sync, and who waits for it."""

import os
import subprocess

import pytest

from fetching import Fetches, outgrow
from harness import Connection, Node, sql, until
from preloads import preloaded

OPTIONS = ("--log-size", "8M")
DUE = 5 << 19  # bytes; more than a quarter of the Raft log


class Watched(Node):
    """A node whose syncs are recorded, and whose sync of held.bin can be held back."""

    def __init__(self, workspace, name, library):
        super().__init__(workspace, name, options=OPTIONS)
        self.hold = self.dir / "hold"
        self.record = self.dir / "syncs"
        self.prefix = ["env", f"LD_PRELOAD={library}", f"HOLD={self.hold}", f"SYNCS={self.record}"]
        self.forget_syncs()

    def forget_syncs(self):
        self.record.write_text("")

    def syncs(self):
        return self.record.read_text().splitlines()

    def snapshot_index(self):
        try:
            with open(self.data / ".dqlitefs" / "raft" / "snapshot", "rb") as file:
                return int.from_bytes(file.read(24)[16:], "little")
        except FileNotFoundError:
            return 0

    def take_snapshot(self):
        """Returns once a snapshot holds everything that was written before."""
        goal = self.status()["commit_index"]
        for _ in range(10):
            self.path("filler").write_bytes(os.urandom(DUE))
            try:
                return until("a snapshot", lambda: self.snapshot_index() > goal, 5)
            except AssertionError:
                continue
        raise AssertionError(f"{self} takes no snapshot")

    def restart_after_kill(self):
        self.kill9()
        self.hold.unlink(missing_ok=True)
        self.start()


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    return preloaded(tmp_path_factory, "held_sync")


@pytest.fixture
def node(workspace, library):
    node = Watched(workspace, "n1", library).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    yield node
    node.hold.unlink(missing_ok=True)


@pytest.mark.parametrize("snapshot", ["is interrupted", "completes"])
def test_commits_proceed_while_the_sync_of_another_file_is_blocked(node, workspace, snapshot):
    sql(node, "journal.db", "CREATE TABLE t(x)")
    node.path("sub/before").mkdir(parents=True)
    node.path("sub/before/file").write_text("renamed")
    with Connection(node, "wal.db") as wal:
        wal.execute("PRAGMA journal_mode=WAL")
        wal.execute("CREATE TABLE t(x)")
        node.take_snapshot()  # this one counts on frames of the -wal
        wal.execute("INSERT INTO t VALUES(0)")
        node.hold.touch()
        node.path("held.bin").write_text("held")
        node.path("last").write_bytes(os.urandom(DUE))
        until("the next one is blocked", lambda: "fsync held.bin" in node.syncs())
        blocked_at = node.snapshot_index()

        for row in range(1, 4):
            assert wal.value("PRAGMA wal_checkpoint(RESTART)") == 0
            wal.execute(f"INSERT INTO t VALUES({row})")  # starts the -wal over
        # The rename of a directory waits for the snapshot, but the applier goes on.
        entries = node.status()["commit_index"]
        mover = subprocess.Popen(["mv", node.path("sub/before"), node.path("sub/moved")])
        workspace.children.append(mover)
        until("the rename is committed", lambda: node.status()["commit_index"] > entries)
        sql(node, "journal.db", "PRAGMA journal_mode=TRUNCATE; INSERT INTO t VALUES(1)")
        assert node.snapshot_index() == blocked_at

        if snapshot == "completes":
            node.hold.unlink()
            until("it completes", lambda: node.snapshot_index() > blocked_at)
            assert mover.wait(30) == 0
        node.restart_after_kill()
    assert sql(node, "wal.db", "SELECT group_concat(x) FROM t") == "0,1,2,3"
    assert sql(node, "journal.db", "SELECT group_concat(x) FROM t") == "1"
    assert node.path("sub/moved/file").read_text() == "renamed"
    assert "damaged" not in node.log_text()


def test_each_changed_file_is_synced_once_and_no_other(node):
    names = [f"small-{i}" for i in range(200)]
    for name in names:
        node.path(name).write_text(name)
    node.take_snapshot()
    assert sorted(line for line in node.syncs() if "small-" in line) == sorted(
        f"fsync {name}" for name in names
    )
    node.forget_syncs()
    node.path(names[7]).write_text("changed")
    node.take_snapshot()
    assert {line for line in node.syncs() if "small-" in line} == {f"fsync {names[7]}"}
    node.restart_after_kill()
    assert [node.path(name).read_text() for name in names] == names[:7] + ["changed"] + names[8:]


def test_rename_of_a_new_file_writes_no_manifest_and_survives(node):
    """As rsync and editors replace a file."""
    node.path("page").write_text("first")
    node.take_snapshot()
    node.stop()
    node.start()  # no snapshot is under way now
    manifest = node.data / ".dqlitefs" / "raft" / "snapshot"
    before = manifest.read_bytes()
    for text in ("second", "third"):
        node.path("page.new").write_text(text)
        node.path("page.new").rename(node.path("page"))
    assert manifest.read_bytes() == before
    node.restart_after_kill()
    assert node.path("page").read_text() == "third"
    assert not node.path("page.new").exists()
    assert "damaged" not in node.log_text()


def test_new_node_gets_small_files_of_every_shape_without_files_of_hashes(workspace, library):
    leader, second, new = [Watched(workspace, f"n{i}", library) for i in (1, 2, 3)]
    leader.start()
    second.start(join=leader.address)
    sizes = [0, 1, 4095, 4096, 4097, 65536, 65537] + [2000] * 100
    files = {f"small-{i}": os.urandom(size) for i, size in enumerate(sizes)}
    for name, content in files.items():
        leader.path(name).write_bytes(content)
    outgrow(leader, "app.db")
    fetches = Fetches(new)
    new.start(join=leader.address)
    fetches.wait()

    synced = sorted(line for line in new.syncs() if "small-" in line or "syncfs" in line)
    assert synced in (["syncfs data"], sorted(f"fsync {name}" for name in files))
    for node in (new, leader):
        assert len(list((node.data / ".dqlitefs").glob("sums-*"))) <= 4  # three files, and app.db
    files["small-7"] += os.urandom(5000)  # now it needs one
    leader.path("small-7").write_bytes(files["small-7"])
    leader.take_snapshot()
    for node in (new, leader):
        node.restart_after_kill()
        until(f"{node} has them", lambda: all(node.path(n).read_bytes() == c for n, c in files.items()))
        assert "damaged" not in node.log_text()
