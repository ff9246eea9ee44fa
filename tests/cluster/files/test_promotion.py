"""Local files that become replicated ones: one of --local that is renamed, and a new file that stays empty.

A call that succeeds leaves the file on every node. A call that fails leaves everything as it was.
"""


import pytest

from children import finish, python, start
from harness import PROGRAM, Cluster, Node, Workspace, run, sql, until
from same_files import staging_files, wait_everywhere

LOCAL = "--local=*.lock"
REPLACE = """
import os, sys
for n in range(int(sys.argv[2])):
    with open(sys.argv[1] + ".lock", "x") as lock:
        lock.write(f"content {n}")
    os.rename(sys.argv[1] + ".lock", sys.argv[1])
    assert open(sys.argv[1]).read() == f"content {n}", n
    assert not os.path.exists(sys.argv[1] + ".lock")
"""


@pytest.fixture(scope="module")
def following():
    """Three nodes whose leadership follows the writer."""
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--max-file", "1M", LOCAL]).start()


def test_local_file_renamed_while_leadership_moves_keeps_its_content(following):
    writers = [start(node, REPLACE, f"HEAD-{node.name}", "12") for node in following.nodes]
    for writer in writers:
        finish(writer)
    for node in following.nodes:
        wait_everywhere(following, f"HEAD-{node.name}", "content 11")


def test_local_file_renamed_during_backups_keeps_its_content(workspace, tmp_path):
    node = Node(workspace, "n1", options=[LOCAL]).start()
    sql(node, "app.db", "CREATE TABLE t(x)")
    endless = REPLACE + "    if os.path.exists(sys.argv[3]): break\n"
    writer = start(node, endless, "HEAD", "1000000", tmp_path / "stop")
    until("the writer has begun", node.path("HEAD").exists)
    for n in range(3):
        result = run([PROGRAM, "backup", node.mnt, tmp_path / f"{n}.tar"])
        assert result.code == 0, result
    (tmp_path / "stop").touch()
    finish(writer)


def test_local_file_whose_rename_fails_is_intact(following):
    content, error = "b'x' * (2 << 20)", "EFBIG"
    leader = following.wait_follows()
    python(
        leader,
        f"""
        import errno, os
        open("kept", "w").write("previous")
        open("kept.lock", "wb").write({content})
        try:
            os.rename("kept.lock", "kept")
            raise AssertionError("renamed")
        except OSError as error:
            assert error.errno == errno.{error}, error
        assert open("kept.lock", "rb").read() == {content}
        assert open("kept").read() == "previous"
        os.unlink("kept.lock")
        """,
    )
    assert staging_files(leader) == []


def test_local_file_that_is_open_continues_as_the_replicated_file(following):
    python(
        following.followers()[0],
        """
        import os
        fd = os.open("open.lock", os.O_RDWR | os.O_CREAT, 0o640)
        os.write(fd, b"before")
        number = os.fstat(fd).st_ino
        os.rename("open.lock", "open")
        os.write(fd, b" and after")
        assert os.stat("open").st_ino == os.fstat(fd).st_ino == number
        os.close(fd)
        """,
    )
    wait_everywhere(following, "open", "before and after")


def test_local_file_of_another_node_is_not_touched(following):
    leader, follower = following.wait_follows(), following.followers()[0]
    python(follower, "open('both.lock', 'x').close()")
    python(leader, REPLACE, "both", "1")
    wait_everywhere(following, "both", "content 0")
    python(follower, "import os; assert open('both.lock').read() == ''; os.unlink('both.lock')")


def test_local_file_that_holds_a_database_becomes_one(following, tmp_path):
    leader, follower = following.wait_follows(), following.followers()[0]
    assert run(["sqlite3", tmp_path / "made", "CREATE TABLE t(x); INSERT INTO t VALUES (7)"]).code == 0
    assert run(["cp", tmp_path / "made", leader.path("new.lock")]).code == 0
    python(leader, "import os; os.rename('new.lock', 'new.db'); assert not os.path.exists('new.lock')")
    until("the follower has it", lambda: run(["test", "-e", follower.path("new.db")]).code == 0)
    assert run(["sqlite3", follower.path("new.db"), "SELECT x FROM t"]).out == "7\n"


def test_empty_local_file_is_replicated_by_its_rename(following):
    python(following.followers()[0], "import os; open('mark.lock', 'x').close(); os.rename('mark.lock', 'mark')")
    wait_everywhere(following, "mark", "")


def test_local_symbolic_link_is_replicated_by_its_rename(following):
    python(
        following.followers()[0],
        """
        import os
        for target in "first", "second":
            open(target, "w").write(target)
            os.symlink(target, "current.lock")
            os.rename("current.lock", "current")
            assert os.readlink("current") == target and not os.path.lexists("current.lock")
        os.symlink("nowhere", "study.lock")
        os.rename("study.lock", "study.lock.released")
        os.unlink("study.lock.released")
        """,
    )
    wait_everywhere(following, "current", "second")


def test_socket_and_named_pipe_can_be_renamed(shared_node):
    python(
        shared_node,
        """
        import os, socket, stat
        server = socket.socket(socket.AF_UNIX)
        server.bind("socket.new")
        server.listen()
        os.rename("socket.new", "socket")
        socket.socket(socket.AF_UNIX).connect("socket")
        os.mkfifo("pipe.new")
        os.rename("pipe.new", "pipe")
        assert stat.S_ISFIFO(os.stat("pipe").st_mode)
        os.unlink("socket")
        os.unlink("pipe")
        """,
    )


def test_staging_file_left_behind_is_hidden_and_removed_by_the_next_rename(workspace):
    node = Node(workspace, "n1", options=[LOCAL]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    left = f".~dqlitefs-staging-{int(node.status()['node'], 16):x}-0"
    python(node, "import os, sys; open('x', 'w').write('half of it'); os.rename('x', sys.argv[1])", left)
    assert staging_files(node) == [left]
    assert run(["ls", "-A", node.mnt]).out == ""
    python(node, REPLACE, "HEAD", "1")
    assert staging_files(node) == []
    assert run(["ls", "-A", node.mnt]).out == "HEAD\n"


EMPTY = """
import errno, os, sys
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT, 0o644)
print("open")
input()
try:
    getattr(os, sys.argv[2])(fd)
    print("done")
except OSError as error:
    print(errno.errorcode[error.errno])
input()
"""


def call_after_leadership_has_moved(cluster, name, call):
    """Creates an empty file on the leader, then has another node lead. The child, and the outcome of its call."""
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    child = start(leader, EMPTY, name, call)
    assert child.stdout.readline() == "open\n"
    assert run([PROGRAM, "transfer", leader.mnt, "--to", follower.address, "--keep", "0"]).code == 0
    assert cluster.wait_follows() is follower
    child.stdin.write("\n")
    child.stdin.flush()
    return child, child.stdout.readline().strip()


@pytest.mark.parametrize("call", ["close", "fsync"])
def test_empty_file_is_on_all_nodes_although_leadership_has_moved(following, call):
    child, outcome = call_after_leadership_has_moved(following, f"done-{call}", call)
    assert outcome == "done"
    wait_everywhere(following, f"done-{call}", "")
    finish(child)
