"""Files that stay on their node: those of --local, sockets, SQLite's temporary files, and with --files=local all others."""

import os
import textwrap

import pytest

from harness import PYTHON, Cluster, Node, run, sql, until

LOCAL = ["--local=*.state", "--local=*.pid", "--local=.~*"]


def python(node, script, *words, timeout=30):
    """In a child, in the mount; what it printed."""
    result = run(
        [PYTHON, "-BS", "-c", textwrap.dedent(script), *words], timeout=timeout, cwd=node.mnt
    )
    assert result.code == 0, result
    return result.out.strip()


def names(node, path="."):
    return sorted(run(["ls", "-A", node.mnt / path]).out.split())


@pytest.fixture
def node(workspace, uring):
    node = Node(workspace, "n1", options=[f"--fuse-uring={uring}", *LOCAL]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node


@pytest.mark.parametrize("uring", ["off", "on"])
def test_local_file_does_what_one_on_a_disk_does(node):
    python(
        node,
        """
        import fcntl, mmap, os, stat
        with open("app.state", "w") as f:  # O_TRUNC
            f.write("first")
        with open("app.state", "a+") as f:
            f.write(" second")
            f.flush()
            os.fsync(f.fileno())
            f.seek(0)
            assert f.read() == "first second"
            fcntl.flock(f, fcntl.LOCK_EX | fcntl.LOCK_NB)
            fcntl.lockf(f, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fd = os.open("app.state", os.O_RDWR)
        with mmap.mmap(fd, 5) as m:
            m[0:5] = b"FIRST"
            m.flush()
        assert os.pread(fd, 100, 0) == b"FIRST second"
        os.ftruncate(fd, 3)
        assert os.stat("app.state").st_size == 3 == os.fstat(fd).st_size
        os.chmod("app.state", 0o640)
        os.utime("app.state", (1, 2))
        about = os.stat("app.state")
        assert stat.S_IMODE(about.st_mode) == 0o640 and about.st_mtime == 2
        os.rename("app.state", "b.state")
        assert os.pread(fd, 100, 0) == b"FIR" and not os.path.exists("app.state")
        assert os.stat("b.state").st_ino == os.fstat(fd).st_ino
        open("c.state", "w").close()
        os.rename("c.state", "b.state")  # over another one, which is open
        assert os.pread(fd, 100, 0) == b"FIR" and os.stat("b.state").st_size == 0
        os.unlink("b.state")
        assert os.listdir() == []
        os.write(fd, b"still")
        assert os.fstat(fd).st_size == 5
        try:
            os.open("x.state", os.O_CREAT | os.O_EXCL | os.O_RDWR)
            os.open("x.state", os.O_CREAT | os.O_EXCL | os.O_RDWR)
        except FileExistsError:
            pass
        else:
            raise SystemExit("O_EXCL made it twice")
        """,
    )


@pytest.mark.parametrize("uring", ["off", pytest.param("on", marks=pytest.mark.soak)])
def test_socket_and_pipe_serve_processes_of_the_node(node):
    python(
        node,
        """
        import os, socket, stat
        server = socket.socket(socket.AF_UNIX)
        server.bind("server")
        server.listen()
        client = socket.socket(socket.AF_UNIX)
        client.connect("server")
        client.sendall(b"hello")
        assert server.accept()[0].recv(5) == b"hello"
        os.mkfifo("pipe")
        if os.fork() == 0:
            with open("pipe", "w") as f:
                f.write("through")
            os._exit(0)
        assert open("pipe").read() == "through"
        assert stat.S_ISSOCK(os.stat("server").st_mode) and stat.S_ISFIFO(os.stat("pipe").st_mode)
        assert sorted(os.listdir()) == ["pipe", "server"]
        os.unlink("server")
        os.unlink("pipe")
        """,
    )


@pytest.mark.parametrize("uring", [pytest.param("off", marks=pytest.mark.soak), "on"])
def test_sqlite_keeps_its_temporary_files_in_the_mount(node):
    sql(
        node,
        "a.db",
        "PRAGMA temp_store=FILE; PRAGMA cache_size=10; CREATE TABLE t(x);"
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<3000)"
        " INSERT INTO t SELECT hex(randomblob(100)) FROM n;"
        "CREATE INDEX i ON t(x); CREATE TEMP TABLE u AS SELECT * FROM t ORDER BY x;"
        "SELECT count(*) FROM u;",
        timeout=60,
        env={"SQLITE_TMPDIR": str(node.mnt)},
    )
    assert sql(node, "a.db", "PRAGMA integrity_check") == "ok"
    assert names(node) == ["a.db"]


@pytest.mark.parametrize("uring", ["off", pytest.param("on", marks=pytest.mark.soak)])
def test_local_files_survive_a_restart_and_hide_from_no_one(node):
    python(node, "open('.~a', 'w').write('1'); import os; os.mkdir('d'); open('d/.~b', 'w').write('2')")
    assert run(["rmdir", node.path("d")]).code != 0
    node.kill9()
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    assert names(node) == [".~a", "d"] and names(node, "d") == [".~b"]
    assert run(["cat", node.path("d/.~b")]).out == "2"


@pytest.mark.parametrize("uring", [pytest.param("off", marks=pytest.mark.soak), "on"])
def test_other_files_are_refused_unless_they_are_to_be_local(node):
    node.stop()
    node.options.append("--files=refuse")
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    result = run(["cp", "/etc/passwd", node.path("app.conf")])
    assert result.code != 0 and "not permitted" in result.err, result
    assert "--files=local" in node.log_text()
    node.stop()
    node.options.append("--files=local")
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(7)")
    python(
        node,
        """
        import os, subprocess
        open("app.conf~", "w").write("x")
        os.rename("app.conf~", "app.conf")  # as editors do
        subprocess.run(["mv", "a.db", "a.saved"], check=True)
        assert sorted(os.listdir()) == ["a.saved", "app.conf"]
        subprocess.run(["mv", "a.saved", "b.db"], check=True)
        assert sorted(os.listdir()) == ["app.conf", "b.db"]
        """,
    )
    assert sql(node, "b.db", "SELECT x FROM t") == "7"


def test_each_node_has_its_own(workspace):
    cluster = Cluster(workspace, options=LOCAL).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    assert run(["mkdir", leader.path("d")]).code == 0
    until("it is there", lambda: os.path.basename("d") in names(follower))
    for node in (leader, follower):
        python(node, "import sys; open('d/x.state', 'w').write(sys.argv[1])", node.name)
    for node in (leader, follower):
        assert run(["cat", node.path("d/x.state")]).out == node.name
    # a directory that the leader removes takes along what others keep in it
    assert run(["rm", "-r", leader.path("d")]).code == 0
    until("it is gone", lambda: names(follower) == [])
    assert run(["mkdir", leader.path("d")]).code == 0
    until("another one is there", lambda: names(follower) == ["d"])
    assert names(follower, "d") == []


@pytest.mark.parametrize("path", ["z/.~a", "z/below/.~a"])
def test_crash_keeps_the_local_files_of_a_directory_that_was_made_again(workspace, path):
    node = Node(workspace, "n1", options=LOCAL).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    python(
        node,
        """
        import os, sys
        os.mkdir("z")
        os.rmdir("z")
        os.makedirs(os.path.dirname(sys.argv[1]))
        with open(sys.argv[1], "w") as f:
            f.write("kept")
            f.flush()
            os.fsync(f.fileno())
        """,
        path,
    )
    node.kill9()
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    assert run(["cat", node.mnt / path]).out == "kept"


def test_replayed_rmdir_removes_the_local_files_of_a_directory_that_stays_gone(workspace):
    node = Node(workspace, "n1", options=LOCAL).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    python(node, "import os; os.mkdir('z'); os.rmdir('z'); os.mkdir('y')")
    node.kill9()
    left = node.data / ".dqlitefs/local/z"  # as if the crash had come before their removal
    left.mkdir()
    (left / ".~a").write_text("left")
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    python(node, "import os; os.mkdir('z')")
    assert names(node) == ["y", "z"] and names(node, "z") == []


def test_replayed_rmdir_removes_its_own_local_files_although_the_directory_is_made_again(workspace):
    node = Node(workspace, "n1", options=LOCAL).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    python(node, "import os; os.mkdir('z'); open('z/.~a', 'w').write('left')")
    tree, aside = node.data / ".dqlitefs/local/z", node.dir / "aside"
    tree.rename(aside)
    python(node, "import os; os.rmdir('z'); os.mkdir('z')")
    node.kill9()
    aside.rename(tree)  # as if the crash had come before their removal
    node.start()
    until("the node serves", lambda: node.status()["state"] == "serving")
    assert names(node, "z") == []


@pytest.mark.parametrize("name", ["old.pid", "x" * 251 + ".pid"], ids=["short", "longest"])
def test_local_file_gives_way_to_a_directory_any_number_of_times(workspace, name):
    cluster = Cluster(workspace, 2, LOCAL).start()
    one, two = cluster.nodes
    python(one, "import os; os.mkdir('run')")
    until("the directory has arrived", lambda: "run" in names(two))
    python(two, "open('run/a.pid', 'w').write('moved')")
    for content in "abc":
        two.path(name).write_text(content)
        one.path("run").rename(one.path(name))
        until("the directory has its new name", lambda: "run" not in names(two))
        one.path(name).rename(one.path("run"))
        until("the directory has its old name", lambda: "run" in names(two))
    aside = [two.mnt / each for each in names(two) if "~" in each]
    assert sorted(run(["cat", *aside]).out) == ["a", "b", "c"]
    assert run(["cat", two.mnt / "run/a.pid"]).out == "moved"
