"""`restore`, `import` and `transfer` on a follower that may not write."""

import os
import subprocess
from contextlib import contextmanager

import pytest
from copies import fails, succeeds
from harness import PROGRAM, Cluster, sql, sql_file, until


@pytest.fixture
def single(workspace):
    return Cluster(workspace, options=["--mode=single"]).start()


@contextmanager
def halfway(workspace, kill_at, *words):
    """Yields the command's process, which waits after it has stored a.db, until the block ends."""
    fifo = workspace.base / "halfway"
    fifo.unlink(missing_ok=True)
    os.mkfifo(fifo)
    settings = {"KILL_CALL": "open", "KILL_SUFFIX": "/a.db", "KILL_WHEN": "before", "KILL_N": "1", "KILL_WAITS": fifo}
    env = os.environ | settings | {"LD_PRELOAD": kill_at}
    process = subprocess.Popen([PROGRAM, *words], env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    workspace.children.append(process)
    with open(fifo, "w"):
        yield process


def backup_of_two_databases(workspace, node):
    """The databases say "old" in the backup, and "new" in the mount."""
    file = workspace.base / "backup.tar"
    for name in "a.db", "z.db":
        sql(node, name, "PRAGMA journal_mode=wal; CREATE TABLE t(x); INSERT INTO t VALUES('old')")
    succeeds("backup", node.mnt, file)
    for name in "a.db", "z.db":
        sql(node, name, "UPDATE t SET x = 'new'")
    return file


def pinned_ms(node):
    return node.status()["follow_writer"]["pinned_ms"]


def test_restore_and_import_borrow_leadership(workspace, single):
    leader, (first, second) = single.wait_leader(), single.followers()
    file, source = backup_of_two_databases(workspace, leader), workspace.base / "source"
    source.mkdir()
    sql_file(source / "b.db", "CREATE TABLE t(x); INSERT INTO t VALUES('imported')")
    for name, value, words in (
        ("z.db", "old", ["restore", file, first.mnt, "--force", "--only", "z.db"]),
        ("a.db", "old", ["restore", file, second.mnt, "--force"]),
        ("b.db", "imported", ["import", source, first.mnt]),
    ):
        succeeds(*words)
        assert single.wait_follows() is leader
        assert sql(leader, name, "SELECT x FROM t") == value

    term = leader.status()["term"]
    fails("use --force", "restore", file, first.mnt)
    succeeds("drain", first.mnt)
    fails("drain --undo", "restore", file, first.mnt, "--force")
    fails("drain --undo", "import", source, first.mnt)
    assert leader.status()["term"] == term


def test_pin_is_renewed_and_ends_after_a_kill(workspace, single, kill_at):
    leader, follower = single.wait_leader(), single.followers()[0]
    file = backup_of_two_databases(workspace, leader)
    with halfway(workspace, kill_at, "restore", file, follower.mnt, "--force") as restore:
        assert single.wait_follows() is follower
        seen = [pinned_ms(follower)]
        until("the pin is renewed", lambda: seen.append(pinned_ms(follower)) or seen[-1] > seen[-2])
        restore.kill()
        until("the pin ends", lambda: not pinned_ms(follower))


def test_transfer_on_a_follower_needs_the_next_leader(single):
    leader, (first, second) = single.wait_leader(), single.followers()
    assert leader.address in fails("name the next leader with --to", "transfer", first.mnt).err
    for node in second, first:
        assert node.address in succeeds("transfer", first.mnt, "--to", node.address).out
        assert single.wait_follows() is node
    succeeds("drain", second.mnt)
    for node in leader, second:
        fails("is drained", "transfer", node.mnt, "--to", second.address)
