"""Ordinary files: on all nodes as on a local disk, durable when fsync or close has returned."""

import subprocess
import textwrap
from itertools import chain

import pytest

from children import python
from fetching import outgrow
from harness import (
    LEADER_ONLY,
    PROGRAM,
    PYTHON,
    WORKERS,
    Cluster,
    Connection,
    LossyDisk,
    Node,
    SqlError,
    Workspace,
    run,
    sql,
    until,
)
from pacing import paced
from same_files import wait_same_files
from sampling import chance_for


def random_calls(node, local, seed, steps):
    without = [] if "--xattrs" in node.options else ["xattr"]
    command = [PYTHON, "-B", WORKERS / "twin_files.py", node.mnt, local, seed, steps, *without]
    result = run(command, 60)
    assert result.code == 0, f"seed {seed}: {result.out[-6000:]}{result.err}"


@pytest.mark.soak(unless=["io_uring"])
@pytest.mark.parametrize(
    "options", [["--fuse-uring=off"], ["--fuse-uring=on", "--xattrs"]], ids=["dev_fuse", "io_uring"]
)
def test_calls_do_what_they_do_on_a_local_disk(workspace, options, soak):
    node = Node(workspace, "n1", options=options).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    local = workspace.base / "local"
    local.mkdir()
    chance = chance_for(soak)
    for _ in paced(range(100), 60) if soak else range(2):
        random_calls(node, local, chance.randrange(1 << 32), 500 if soak else 300)
        wait_same_files([node], local)
        node.kill9()
        node.start()
        until("the node leads", lambda: node.status()["role"] == "leader")
        wait_same_files([node], local)


def test_mode_outlasts_whatever_commits_the_content(shared_node):
    """It is kept until then (txn/plain.h)."""
    script = """
        import os
        for ends in ["fsync", "truncate", "other", "close"]:
            name = f"mode-{ends}"
            fd = os.open(name, os.O_RDWR | os.O_CREAT, 0o640)
            os.write(fd, b"hello")
            os.chmod(name, 0o604)
            if ends == "fsync":
                os.fsync(fd)
            elif ends == "truncate":
                os.truncate(name, 3)
            elif ends == "other":
                os.close(os.open(name, os.O_WRONLY))
            else:
                os.close(fd)
            print(ends, oct(os.stat(name).st_mode & 0o777))
        """
    assert python(shared_node, script).split()[1::2] == ["0o604"] * 4


@pytest.mark.parametrize("durable", ["nothing", "names"])
def test_names_that_were_of_another_kind_come_again_after_a_crash(node, durable):
    """The log makes a file where the disk has the directory that took its name, and the other way round."""
    if durable == "names":  # are in the manifest, which a renamed directory writes
        assert run(["sh", "-c", "mkdir m && mv m n"], cwd=node.mnt).code == 0
    script = """
        for i in $(seq 5); do echo x > f$i; mkdir d$i; echo x > d$i/a; echo x > g$i; done
        for i in $(seq 5); do rm f$i; mkdir f$i; echo y > f$i/a; done
        for i in $(seq 5); do rm -r d$i; echo y > d$i; done
        for i in $(seq 5); do mkdir h$i; echo z > h$i/a; rm -r h$i; mv g$i h$i; rm h$i; mkdir h$i; echo y > h$i/a; done
        """
    assert run(["sh", "-ec", script], 60, cwd=node.mnt).code == 0
    node.kill9()
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    assert run(["sh", "-c", "cat f*/a h*/a d* | sort | uniq -c"], cwd=node.mnt).out.split() == ["15", "y"]
    assert not [*(node.data / ".dqlitefs").glob("foreign-*")]
    # Nor is anything lost that somebody puts into the data directory, where it has no business.
    (node.data / "letters").mkdir()
    (node.data / "letters" / "one").write_text("dear")
    assert run(["sh", "-c", "echo x > letters"], cwd=node.mnt).code == 0
    (found,) = (node.data / ".dqlitefs").glob("foreign-*")
    assert (found / "one").read_text() == "dear" and f"now=.dqlitefs/{found.name}" in node.log_text()


@pytest.mark.limit(300)
def test_all_nodes_have_them_whoever_leads(workspace, soak):
    cluster = Cluster(workspace, options=["--log-size", "4M", "--xattrs"]).start()
    local = workspace.base / "local"
    local.mkdir()
    chance, steps = chance_for(soak), 200 if soak else 60
    fates = ["transfer", "kill", "stop", "all", "away"]
    for fate in chain(fates, paced(chance.choices(fates, k=200), 120)) if soak else ["kill", "away"]:
        leader = writable(cluster)
        random_calls(leader, local, chance.randrange(1 << 32), steps)
        if fate == "transfer":
            # on a busy machine nobody may take over in time
            transfer = [PROGRAM, "transfer", str(leader.mnt)]
            until("it hands over", lambda: run(transfer, 30).code == 0 or cluster.leader() is not leader, 30)
        elif fate == "away":  # a follower gets by difference what the log no longer holds
            away = cluster.followers()[0]
            away.kill9()
            random_calls(leader, local, chance.randrange(1 << 32), steps)
            outgrow(leader, "grows.db")
            assert run(["sh", "-c", f"rm {leader.path('grows.db')}*"]).code == 0
            away.start(timeout=60)
        else:
            dead = cluster.nodes if fate == "all" else [leader]
            for node in dead:
                node.stop() if fate == "stop" else node.kill9()
            for node in dead:
                node.launch()
            for node in dead:
                node.wait_mounted(60)
        writable(cluster)
        cluster.wait_equal(60)
        wait_same_files(cluster.running, local)
    for node in cluster.nodes:
        assert " E " not in node.log_text()


def writable(cluster):
    def check():
        leader = cluster.wait_follows(30)
        done = run(["sh", "-c", f"mkdir -p {leader.path('probe')} && rmdir {leader.path('probe')}"], 30)
        assert done.code == 0, done
        return leader

    return until("a node takes what applications write", check, 30)


@pytest.fixture(scope="module")
def cluster():
    with Workspace() as workspace:
        yield Cluster(workspace).start()


def test_what_nobody_syncs_nor_closes_is_replicated_soon(cluster):
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    script = "import sys; f = open('open.log', 'a'); f.write(sys.argv[1]); f.flush(); sys.stdin.read()"
    with subprocess.Popen(
        [PYTHON, "-c", script, "a line\n"], cwd=leader.mnt, stdin=subprocess.PIPE
    ) as program:
        leader.workspace.children.append(program)
        until("the follower has it", lambda: run(["cat", follower.path("open.log")]).out == "a line\n", 30)
        program.stdin.close()


def test_refusing_follower_opens_no_file_for_writing(workspace):
    cluster = Cluster(workspace, 2, options=[LEADER_ONLY]).start()
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    python(leader, "open('read.conf', 'w').write('first')")
    wait_same_files(cluster.nodes)
    for how in ("'read.conf', 'w'", "'read.conf', 'a'", "'read.conf', 'r+'", "'new.conf', 'w'"):
        error = python(
            follower,
            f"""
            import errno
            try:
                open({how})
            except OSError as error:
                print(errno.errorcode[error.errno])
            """,
        )
        assert error == "EROFS", (how, error)


def test_reader_on_a_follower_sees_what_comes_and_keeps_a_file_that_is_replaced(cluster):
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    python(leader, "open('read.conf', 'w').write('first')")
    wait_same_files(cluster.nodes)
    python(
        follower,
        """
        import os, subprocess, sys, time
        f = open("read.conf")
        assert f.read() == "first"
        leader = sys.argv[1]
        subprocess.run(["sh", "-c", f"echo ' second' >> {leader}/read.conf"], check=True)
        def until(check):
            for _ in range(1000):
                if check():
                    return
                time.sleep(0.02)
            raise SystemExit("it never came")
        until(lambda: os.fstat(f.fileno()).st_size == 13)
        assert f.read() == " second\\n"
        subprocess.run(["sh", "-c", f"cd {leader} && echo third > t && mv t read.conf"], check=True)
        until(lambda: open("read.conf").read() == "third\\n")
        f.seek(0)
        assert f.read() == "first second\\n"
        """,
        str(leader.mnt),
        timeout=60,
    )


def test_rename_over_a_file_is_atomic_on_every_node(cluster):
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    python(leader, "open('atomic', 'w').write('0' * 100000)")
    wait_same_files(cluster.nodes)
    reader = """
        import errno, sys
        seen = set()
        print(flush=True)
        while True:
            try:
                text = open("atomic").read()
            except OSError as error:  # replaced twice while it was opened: docs/troubleshooting.md
                if error.errno != errno.ESTALE:
                    raise
                continue
            assert len(text) == 100000 and len(set(text)) == 1, (len(text), set(text))
            seen.add(text[0])
            if text[0] == "z":
                break
        print(len(seen))
        """
    with subprocess.Popen(
        [PYTHON, "-c", textwrap.dedent(reader)], cwd=follower.mnt, stdout=subprocess.PIPE, text=True
    ) as program:
        leader.workspace.children.append(program)
        program.stdout.readline()
        python(
            leader,
            """
            import os, string
            for c in string.ascii_lowercase[-10:]:
                with open("atomic.new", "w") as f:
                    f.write(c * 100000)
                os.rename("atomic.new", "atomic")
            """,
        )
        seen = program.communicate(timeout=30)[0]
        assert program.returncode == 0 and int(seen) >= 1, seen
    for node in leader, follower:
        assert "gone from the data directory" not in node.log_text(), node


def test_new_file_keeps_what_was_set_before_it_is_closed(cluster):
    """Also one that stays empty: tar sets its time through the descriptor."""
    leader = cluster.wait_follows()
    python(
        leader,
        """
        import os
        for name, content in ("set", b"content"), ("set.empty", b""):
            fd = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            os.write(fd, content)
            os.fchmod(fd, 0o640)
            os.utime(fd, (5, 7))
            os.close(fd)
            about = os.stat(name)
            assert (about.st_mtime, about.st_mode & 0o777) == (7, 0o640), (name, about)
        """,
    )
    wait_same_files(cluster.nodes)


def test_mode_of_a_new_file_stays_while_another_thread_changes_the_group(cluster):
    python(
        cluster.wait_follows(),
        """
        import os, threading
        for number in range(30):
            fd = os.open(f"private{number}", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
            os.write(fd, b"secret")
            os.fchmod(fd, 0o600)
            other = threading.Thread(target=os.fchown, args=(fd, -1, 7))
            other.start()
            while other.is_alive():
                assert os.fstat(fd).st_mode & 0o777 == 0o600
            assert (os.fstat(fd).st_mode & 0o777, os.fstat(fd).st_gid) == (0o600, 7)
            os.close(fd)
            os.unlink(f"private{number}")
        """,
    )


def test_threads_begin_a_file_together(cluster):
    """Whoever comes first decides what it is. What the others are about to do meanwhile is done to that, or not at all."""
    leader = cluster.wait_follows()
    python(
        leader,
        """
        import os, threading
        def begin(name, barrier, i):
            fd = os.open(name, os.O_RDWR | os.O_CREAT, 0o644)
            barrier.wait()
            for _ in range(3):
                os.ftruncate(fd, 0) if i == 0 else os.pwrite(fd, bytes([65 + i]) * 900, 700 * i)
                os.utime(fd, (i, i))
            os.close(fd)
        for n in range(12):
            barrier = threading.Barrier(5)
            threads = [threading.Thread(target=begin, args=(f"together{n}", barrier, i)) for i in range(5)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        """,
    )
    wait_same_files(cluster.nodes)
    verified = run([PROGRAM, "verify", str(leader.mnt)], 60)
    assert verified.code == 0, verified


def test_lock_file_takes_the_place_of_what_it_locks(cluster):
    """As git does."""
    leader = cluster.wait_follows()
    python(
        leader,
        """
        import os
        for content in "one", "two", "":
            fd = os.open("index.lock", os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
            os.write(fd, content.encode())
            os.close(fd)
            os.utime("index.lock", (5, 7))
            os.rename("index.lock", "index")
            assert open("index").read() == content and os.listdir().count("index.lock") == 0
            assert os.stat("index").st_mode & 0o777 == 0o600
            assert not content or os.stat("index").st_mtime == 7
        """,
    )
    wait_same_files(cluster.nodes)


def test_file_may_be_renamed_to_a_local_name(cluster):
    """What was this node's alone by that name is replaced."""
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    for node in (leader, follower):
        python(node, "open('etilqs_index', 'w').write('of this node')")
    python(leader, "import os; open('x.tmp', 'w').write('new'); os.rename('x.tmp', 'etilqs_index')")
    assert run(["cat", leader.path("etilqs_index")]).out == "new"
    wait_same_files(cluster.nodes)
    python(leader, "import os; os.unlink('etilqs_index'); os.close(os.open('etilqs_index', os.O_CREAT | os.O_EXCL))")
    until("it is gone elsewhere", lambda: run(["cat", follower.path("etilqs_index")]).out != "new")
    for node in (leader, follower):
        run(["rm", "-f", node.path("etilqs_index")])


def test_file_becomes_a_database_and_the_other_way_round(cluster):
    leader = cluster.wait_follows()
    python(leader, "open('both', 'w').write('text')")
    python(leader, "open('both', 'w').close()")
    wait_same_files(cluster.nodes)  # a follower that still has the text says that it is no database
    sql(leader, "both", "CREATE TABLE t(x); INSERT INTO t VALUES(7)", busy_ms=10000)
    assert cluster.wait_same("both", "SELECT x FROM t") == "7"
    # half of a copy is none, and changes nothing
    python(
        leader,
        """
        data = open("both", "rb").read()
        f = open("both", "wb")
        f.write(data[:5000])
        try:
            f.close()
        except OSError:
            pass
        else:
            raise SystemExit("half of a copy was taken")
        """,
    )
    assert cluster.wait_same("both", "SELECT x FROM t") == "7"
    # something else altogether replaces it, also for who reads it elsewhere
    follower = cluster.followers()[0]
    with Connection(follower, "both") as reader:
        assert reader.value("SELECT x FROM t") == 7
        python(leader, "open('both', 'w').write('text again')")
        wait_same_files(cluster.nodes)
        with pytest.raises(SqlError):
            reader.value("SELECT x FROM t")
    assert run(["cat", follower.path("both")]).out == "text again"


def test_encrypted_database_is_refused(cluster):
    """Its header does not say what it is: half of its transactions could be committed."""
    leader = cluster.wait_follows()
    sql(leader, "plain.db", "CREATE TABLE t(x)")
    python(
        leader,
        """
        import fcntl, os
        open("secret", "wb").write(os.urandom(8192))
        fd = os.open("secret", os.O_RDWR)
        fcntl.lockf(fd, fcntl.LOCK_EX, 510, 0x40000002)  # as SQLite's EXCLUSIVE
        for call in (lambda: os.open("secret-journal", os.O_RDWR | os.O_CREAT), lambda: os.pwrite(fd, b"x" * 4096, 0)):
            try:
                call()
            except OSError:
                pass
            else:
                raise SystemExit("it was taken")
        """,
    )


def test_files_are_written_on_the_node_where_their_program_runs(cluster):
    """The lead follows; a log that stays open loses no line when another node gets it."""
    script = """
        import os, sqlite3, sys, time
        name = sys.argv[1]
        log = open(name + ".log", "a", buffering=1)
        db = sqlite3.connect("shared.db", timeout=30, isolation_level=None)
        db.execute("CREATE TABLE IF NOT EXISTS t(who)")
        for i in range(6):
            log.write(f"{i}\\n")
            db.execute("INSERT INTO t VALUES(?)", [name])
            with open(f"{name}.new", "w") as f:
                f.write(str(i))
            os.rename(f"{name}.new", f"{name}.last")
            os.utime(f"{name}.last", (1, 2))
        """
    command = [PYTHON, "-c", textwrap.dedent(script)]
    programs = [
        subprocess.Popen([*command, node.name], cwd=node.mnt, stderr=subprocess.PIPE, text=True)
        for node in cluster.nodes
    ]
    cluster.workspace.children += programs
    for program in programs:
        errors = program.communicate(timeout=90)[1]
        assert program.returncode == 0, errors
    wait_same_files(cluster.nodes)
    for node in cluster.nodes:
        assert run(["cat", cluster.nodes[0].path(f"{node.name}.log")]).out.split() == list(map(str, range(6)))
        assert run(["cat", cluster.nodes[0].path(f"{node.name}.last")]).out == "5"
    assert cluster.wait_same("shared.db", "SELECT count(*) FROM t") == "18"


def test_without_a_majority_close_says_so_and_nothing_is_seen(workspace):
    """The leader does not know yet that it has none: else it would not let the file be opened."""
    options = ["--commit-timeout", "2", "--election-timeout", "5000", "--reads=fresh"]
    cluster = Cluster(workspace, options=options).start()
    leader = cluster.wait_follows()
    python(leader, "open('a', 'w').write('before')")
    wait_same_files(cluster.nodes)
    others = cluster.followers()
    for node in others:
        node.kill9()
    error = python(
        leader,
        """
        import errno, os
        try:
            fd = os.open("a", os.O_WRONLY)
            os.write(fd, b"AFTER!")
            os.close(fd)
        except OSError as error:
            print(errno.errorcode[error.errno])
        """,
    )
    assert error in ("EIO", "EROFS"), error
    assert run(["cat", leader.path("a")]).out == "before"
    for node in others:
        node.start()
    writable(cluster)
    wait_same_files(cluster.nodes)


def test_removed_file_stays_removed_after_a_power_cut(workspace, soak):
    """Nothing of it is left where it was before the log knew it."""
    disk = LossyDisk(workspace, "disk")
    node = Node(workspace, "n1", options=["--log-size", "16M"], disk=disk).start()
    chance, count = chance_for(soak), 200 if soak else 50
    for _ in range(6 if soak else 2):
        until("the node leads", lambda: node.status()["leads"])
        assert run(["sh", "-c", f"for i in $(seq {count}); do echo $i > f$i; done"], 60, cwd=node.mnt).code == 0
        node.lose_power()
        disk.restore(chance.randrange(1 << 32))
        node.start(timeout=30)
        until("the node leads", lambda: node.status()["leads"])
        result = run(["sh", "-c", "cat f* | wc -l; rm f*; ls"], 60, cwd=node.mnt)
        assert result.out.split() == [str(count)] and not result.err, result


def test_power_cuts_leave_what_was_synced(workspace, soak):
    """Each file is written whole, synced, and counted outside: after a cut in whichever operation all that were
    counted are there, whole, and the last one is whole or not there."""
    disk = LossyDisk(workspace, "disk")
    node = Node(workspace, "n1", options=["--log-size", "16M"], disk=disk)
    chance = chance_for(soak)
    count = workspace.base / "count"
    count.write_text("0")
    node.start()
    for _ in paced(range(60), 60) if soak else range(3):
        until("the node leads", lambda: node.status()["role"] == "leader")
        disk.cut(chance.randint(20, 400))
        script = f"""
            import os
            first = int(open({str(count)!r}).read()) + 1
            for i in range(first, first + 200):
                with open(f"f{{i % 40}}.new", "w") as f:
                    f.write(f"{{i}} " * 3000)
                os.rename(f"f{{i % 40}}.new", f"f{{i % 40}}")
                with open({str(count)!r}, "w") as f:
                    f.write(str(i))
            """
        with subprocess.Popen(
            [PYTHON, "-c", textwrap.dedent(script)], cwd=node.mnt, stderr=subprocess.DEVNULL
        ) as program:
            workspace.children.append(program)
            until("the power is off", lambda: disk.is_off() or program.poll() is not None, 30)
            node.lose_power()
            program.wait(30)
        disk.restore(chance.randrange(1 << 32))
        node.stderr_path.write_text("")
        node.start(timeout=30)
        until("the node leads", lambda: node.status()["role"] == "leader")
        last = int(count.read_text())
        for i in range(max(1, last - 39), last + 1):
            text = node.path(f"f{i % 40}").read_text()
            newer = f"{i + 40} " * 3000
            assert text == f"{i} " * 3000 or (text == newer and i + 40 == last + 1), (i, last, text[:40], len(text))


# ---- commits that the writer has not asked for ------------------------------------------------------

TOO_MUCH = """
    import os, subprocess, sys, time
    def fails(call):
        try:
            call(fd)
        except OSError:
            return True
    fd = os.open("notes", os.O_WRONLY | os.O_CREAT)
    os.write(fd, b"x" * (5 << 20))
"""


@pytest.fixture
def strict(workspace):
    """A node that refuses what TOO_MUCH writes, when that is committed."""
    return Cluster(workspace, count=1, options=("--max-transaction", "4M")).start().wait_leader()


def test_writer_hears_of_the_refusal_that_its_child_got(strict):
    python(strict, "open('notes', 'w').write('old')")
    script = """
    for _ in range(2):
        subprocess.run(["true"])  # closes the descriptor
    assert fails(os.fsync) and fails(lambda fd: os.pwrite(fd, b"gap", 0))
    fd = os.open("notes", os.O_WRONLY)
    os.pwrite(fd, b"new", 0)
    os.fsync(fd)
    print(open("notes").read())
    """
    assert python(strict, TOO_MUCH + script) == "new"


def test_close_of_a_new_file_tells_that_all_of_it_was_taken_back(strict):
    script = """
    while "rolled back" not in open(sys.argv[1]).read():
        time.sleep(0.1)
    assert fails(os.close)
    """
    python(strict, TOO_MUCH + script, strict.stderr_path)


def test_database_that_is_written_over_a_file_with_its_times_may_stay_open(node):
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES('row');")
    script = """
        import os, time
        open("notes", "w").write("old")
        fd = os.open("notes", os.O_WRONLY)
        os.write(fd, open("a.db", "rb").read())
        os.utime(fd, (1, 1))
        time.sleep(7)  # it is committed meanwhile
        os.close(fd)
        """
    python(node, script)
    assert sql(node, "notes", "SELECT x FROM t") == "row"
