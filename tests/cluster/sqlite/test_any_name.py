"""A file becomes a database by what SQLite does with it, whatever it is called, and on all nodes."""

import os
import sqlite3
import subprocess
import textwrap
import time
from contextlib import suppress

import pytest

from conditions import provokes, seen_everywhere
from harness import PROGRAM, PYTHON, Cluster, Connection, Node, SqlError, run, sql, until
from sampling import seed_for

MODES = ["WAL", "DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF"]
NAMES = ["repository.fossil", "turndb", "db", "places.sqlite-2", "foo1234", ".hidden"]


def ok(*words, cwd=None, timeout=30):
    result = run([str(word) for word in words], cwd=cwd, timeout=timeout)
    assert result.code == 0, result
    return result.out


def python(directory, script, *words):
    return ok(PYTHON, "-BS", "-c", textwrap.dedent(script), *words, cwd=directory).strip()


def spawn(node, script, *words):
    """The same, of which the caller hears later."""
    process = subprocess.Popen(
        [PYTHON, "-BS", "-c", textwrap.dedent(script), *words],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        cwd=node.mnt,
    )
    node.workspace.children.append(process)
    return process


def listed(node, path="."):
    return sorted(ok("ls", "-A", node.path(path)).split())


def lead(cluster, node):
    def check():  # the lead may move by itself, and on a busy machine a transfer may take too long
        leader = cluster.wait_follows()
        if leader is not node:
            ok(PROGRAM, "transfer", leader.mnt, "--to", node.address)
        return cluster.leader() is node

    until(f"{node} leads", check, 40)


def make(path, *statements):
    """An SQLite database outside of any mount."""
    with sqlite3.connect(path, isolation_level=None) as db:
        for statement in statements or ("CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"):
            db.execute(statement)
    db.close()
    return path


@pytest.fixture
def unnamed(db):
    """A name that no glob knows, and no other test uses."""
    return db.removesuffix(".db")


@pytest.mark.parametrize("name, mode", zip(NAMES, MODES))
def test_database_of_any_name_is_replicated_in_every_mode(shared_cluster, name, mode):
    leader = shared_cluster.wait_follows()
    with Connection(leader, name) as one, Connection(leader, name) as two:
        # both have it open before it is one
        assert one.execute("SELECT * FROM sqlite_schema") == []
        assert two.execute("SELECT * FROM sqlite_schema") == []
        one.execute(f"PRAGMA journal_mode={mode}")
        one.execute("CREATE TABLE t(a)")
        two.execute(f"PRAGMA journal_mode={mode}")
        two.execute("INSERT INTO t VALUES(1)")
        one.execute("INSERT INTO t VALUES(2)")
        assert two.execute("SELECT a FROM t") == [(1,), (2,)]
        shared_cluster.check_sound(name)
    sql(leader, name, "INSERT INTO t VALUES(3)")
    shared_cluster.check_sound(name)
    assert shared_cluster.wait_same(name, "SELECT a FROM t") == "1\n2\n3"
    ok("rm", leader.path(name))
    until("it is gone", lambda: all(name not in listed(node) for node in shared_cluster.nodes))


def test_large_transaction_makes_a_database_without_a_journal(shared_cluster, unnamed):
    """The cache spills: what SQLite writes first is not page 1."""
    leader = shared_cluster.wait_follows()
    sql(
        leader,
        unnamed,
        "PRAGMA journal_mode=OFF; PRAGMA cache_size=5; BEGIN; CREATE TABLE t(a);"
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<3000)"
        " INSERT INTO t SELECT randomblob(300) FROM n; COMMIT;",
    )
    shared_cluster.check_sound(unnamed)
    assert shared_cluster.wait_same(unnamed, "SELECT count(*) FROM t") == "3000"


@pytest.mark.parametrize(
    "copy",
    [
        "cp {} {}",
        pytest.param("cp -p {} {}", marks=pytest.mark.soak),
        pytest.param("cat {} > {}", marks=pytest.mark.soak),
        "touch {1} && cp {0} {1}",
        "dd if={} of={} bs=4096 status=none",
        "rsync {} {}",
        "cp {0} {0}.moved && mv {0}.moved {1}",
    ],
)
def test_copy_of_a_database_is_one(shared_cluster, unnamed, workspace, copy):
    leader = shared_cluster.wait_follows()
    source = make(workspace.base / "source")
    ok("sh", "-c", copy.format(source, leader.path(unnamed)))
    shared_cluster.check_sound(unnamed)
    assert shared_cluster.wait_same(unnamed, "SELECT a FROM t") == "1"
    sql(leader, unnamed, "INSERT INTO t VALUES(2)", busy_ms=10000)
    assert shared_cluster.wait_same(unnamed, "SELECT a FROM t") == "1\n2"
    half = workspace.base / "half"
    half.write_bytes(source.read_bytes()[:5000])
    assert run(["cp", half, leader.path(unnamed)]).code != 0, "half of a copy replaced a database"
    assert shared_cluster.wait_same(unnamed, "SELECT a FROM t") == "1\n2"


HOT = {
    # what counts of the transactions is in the -wal
    "WAL": ["PRAGMA journal_mode=WAL", "CREATE TABLE t(a)", "PRAGMA wal_checkpoint"],
    # half of a transaction is in the file, and its -journal undoes that
    "DELETE": [
        "PRAGMA cache_size=2",
        "CREATE TABLE t(a)",
        "INSERT INTO t VALUES(7)",
        "BEGIN",
        "UPDATE t SET a=8",
        "CREATE TABLE u AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<500)"
        " SELECT randomblob(500) FROM n",
    ],
}


@pytest.mark.parametrize("mode", HOT)
def test_directory_is_copied_with_its_open_database(shared_cluster, unnamed, workspace, mode):
    """What lies beside the file is a part of it, whichever is copied first."""
    leader = shared_cluster.wait_follows()
    source = workspace.base / "source"
    source.mkdir()
    db = sqlite3.connect(source / "turndb", isolation_level=None)
    for statement in HOT[mode]:
        db.execute(statement).fetchall()
    if mode == "WAL":
        db.execute("INSERT INTO t VALUES(7)")
    files = sorted(os.listdir(source))
    assert len(files) == (3 if mode == "WAL" else 2)
    copies = [["cp", *(source / name for name in order)] for order in (files, files[::-1])]
    copies += [["cp", "-rT", source], ["rsync", "-a", f"{source}/"]]
    for i, words in enumerate(copies):
        into = leader.path(f"{unnamed}{i}")
        ok("mkdir", into)
        ok(*words, into)
        name = f"{unnamed}{i}/turndb"
        assert sql(leader, name, "SELECT a FROM t", busy_ms=5000) == "7", words
        shared_cluster.check_sound(name)
    db.close()


def test_renamed_database_stays_one(shared_cluster, unnamed):
    leader = shared_cluster.wait_follows()
    sql(leader, f"{unnamed}.db", "CREATE TABLE t(a); INSERT INTO t VALUES(1);")
    for former, name in ((f"{unnamed}.db", unnamed), (unnamed, f"{unnamed}.saved")):
        ok("mv", leader.path(former), leader.path(name))
        shared_cluster.check_sound(name)
        assert sql(leader, name, "SELECT a FROM t") == "1"
        assert former not in listed(leader)


def test_other_files_are_refused_and_not_read(workspace, unnamed):
    leader = Node(workspace, "n1", options=["--files=refuse"]).start()
    until("the node leads", lambda: leader.status()["role"] == "leader")
    script = """
        import os, sys
        for flags in (os.O_RDWR, os.O_WRONLY):
            fd = os.open(sys.argv[1], flags | os.O_CREAT, 0o640)
            for bytes, offset in ((b"text" * 2000, 0), (b"x", 0), (b"x", 5000)):
                try:
                    os.pwrite(fd, bytes, offset)
                except PermissionError:
                    pass
                else:
                    raise SystemExit("it was written")
            assert os.fstat(fd).st_size == 0
            assert open(sys.argv[1], "rb").read() == b""
        """
    python(leader.mnt, script, unnamed)
    assert "--files=local" in leader.log_text()
    # nothing is in it: it may still become one
    sql(leader, unnamed, "CREATE TABLE t(a)")
    assert sql(leader, unnamed, "PRAGMA integrity_check") == "ok"


@pytest.mark.parametrize("mode", ["TRUNCATE", "PERSIST"])
def test_new_database_takes_the_journal_that_a_renamed_one_has_left(workspace, mode):
    node = Node(workspace, "n1", options=["--files=local"]).start().wait_settled()
    create = f"PRAGMA journal_mode={mode}; CREATE TABLE t AS SELECT %d AS a"
    sql(node, "store", create % 1)
    with node.path("store").open("rb"):
        node.path("store").rename(node.path("old"))
        assert node.path("store-journal").exists()
        sql(node, "store", create % 2)
    assert [sql(node, name, "SELECT a FROM t") for name in ("old", "store")] == ["1", "2"]


def test_refused_write_to_a_left_journal_does_not_bar_the_next_copy(workspace):
    node = Node(workspace, "n1", options=["--files=local"]).start().wait_settled()
    sql(node, "store", "PRAGMA journal_mode=PERSIST; CREATE TABLE t AS SELECT 1 AS a")
    header = bytes.fromhex("d9d505f920a163d7 00000000 00000000 00000002 00000200 00001000").ljust(512, b"\0")
    with node.path("store").open("rb"):
        node.path("store").rename(node.path("old"))
        journal = os.open(node.path("store-journal"), os.O_RDWR | os.O_NOFOLLOW)  # as SQLite
        with pytest.raises(OSError, match="Input/output error"):
            os.write(journal, header)
        with suppress(OSError):
            os.close(journal)
    ok("cp", node.path("old"), node.path("store"))
    assert sql(node, "store", "SELECT a FROM t") == "1"


def test_ordinary_files_stay_on_their_node(workspace):
    cluster = Cluster(workspace, options=["--files=local"]).start()
    nodes = [cluster.wait_follows(), cluster.followers()[0]]
    for node in nodes:
        python(
            node.mnt,
            """
            import fcntl, os, sys
            with open("app.conf", "w") as f:
                f.write(sys.argv[1])
            # a mutex: all of an empty file, SQLite's bytes among it, on a follower, too
            fd = os.open("LOCK", os.O_RDWR | os.O_CREAT, 0o600)
            fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.write(fd, b"4711")
            """,
            node.name,
        )
    for node in nodes:
        assert listed(node) == ["LOCK", "app.conf"]
        assert ok("cat", node.path("app.conf"), node.path("LOCK")) == node.name + "4711"
    assert cluster.wait_equal() == []
    # a database gets the name: it is on all nodes, and what it hides is not lost
    sql(nodes[0], "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(5);")
    ok("mv", nodes[0].path("a.db"), nodes[0].path("app.conf"))
    cluster.check_sound("app.conf")
    assert "stays hidden" in nodes[1].log_text()
    ok("rm", nodes[0].path("app.conf"))
    until("it is gone", lambda: listed(nodes[0]) == ["LOCK"])
    until("the other is back", lambda: ok("cat", nodes[1].path("app.conf")) == nodes[1].name)


@pytest.mark.leader_only
@pytest.mark.parametrize("touched", [False, True])
def test_writer_on_a_follower_finds_it_locked(cluster, touched):
    leader, node = cluster.wait_follows(), cluster.followers()[0]
    if touched:
        copied = run(["cp", make(cluster.workspace.base / "source"), node.path("turndb")])
        assert copied.code != 0 and "Read-only file system" in copied.err, copied
        assert "refused to create a file" in node.log_text()
        assert listed(node) == []
    with Connection(node, "turndb") as connection:
        assert connection.execute("SELECT * FROM sqlite_schema") == []
        for statement in ("CREATE TABLE t(a)", "BEGIN IMMEDIATE", "PRAGMA journal_mode=WAL"):
            with pytest.raises(SqlError, match="SQLITE_BUSY"):
                connection.execute(statement)
        assert cluster.wait_equal() == []
        sql(leader, "turndb", "CREATE TABLE t(a); INSERT INTO t VALUES(1);")
        cluster.check_sound("turndb")
        cluster.wait_shown("turndb")  # also to who has it open
        assert connection.execute("SELECT a FROM t") == [(1,)]
        for _ in range(3):
            with pytest.raises(SqlError, match="SQLITE_BUSY"):
                connection.execute("INSERT INTO t VALUES(2)")
        connection.execute("PRAGMA busy_timeout=20000")
        connection.send("INSERT INTO t VALUES(3)")
        lead(cluster, node)
        connection.receive()
    cluster.check_sound("turndb")
    assert cluster.wait_same("turndb", "SELECT a FROM t") == "1\n3"


@pytest.mark.leader_only
def test_writer_that_polls_while_the_database_comes_is_never_refused_otherwise(shared_cluster, soak):
    """The lock passes from the undecided file to the fence."""
    leader, node = shared_cluster.wait_follows(), shared_cluster.followers()[0]
    poll = """
        import select, sqlite3, sys
        db = sqlite3.connect(sys.argv[1], timeout=0, isolation_level=None)
        print('polling', flush=True)
        while not select.select([sys.stdin], [], [], 0)[0]:
            try:
                db.execute('CREATE TABLE IF NOT EXISTS u(a)')
                print('created')
            except sqlite3.Error as error:
                if error.sqlite_errorcode & 255 != sqlite3.SQLITE_BUSY:
                    print(error.sqlite_errorname)
        """
    for turn in range(30 if soak else 3):
        process = spawn(node, poll, f"polled{turn}")
        assert process.stdout.readline() == "polling\n"
        sql(leader, f"polled{turn}", "CREATE TABLE t(a)")
        shared_cluster.wait_shown(f"polled{turn}")
        out, _ = process.communicate(timeout=20)
        assert not out, f"turn {turn}: {out}"


@pytest.mark.leader_only
def test_busy_timeout_bridges_until_the_node_leads(cluster):
    leader, node = cluster.wait_follows(), cluster.followers()[0]
    with Connection(node, "turndb", busy_ms=30000, timeout=40) as connection:
        connection.send("CREATE TABLE t(a)")
        until("it waits", lambda: "turndb" in listed(node))
        leader.kill9()
        others = [one for one in cluster.nodes if one is not leader]
        until("another one leads", lambda: cluster.leader() in others)
        lead(cluster, node)
        connection.receive()
        connection.execute("INSERT INTO t VALUES(1)")
    cluster.restart_dead()
    cluster.check_sound("turndb")
    assert cluster.wait_same("turndb", "SELECT a FROM t") == "1"


def test_databases_survive_failover_and_restarts(cluster, soak):
    rows, names = [], NAMES if soak else NAMES[:3]
    for i, mode in enumerate(MODES if soak else MODES[:2]):
        leader = cluster.wait_leader()
        for name in names:
            sql(
                leader,
                name,
                f"PRAGMA journal_mode={mode}; CREATE TABLE IF NOT EXISTS t(a); INSERT INTO t VALUES({i});",
                busy_ms=10000,
            )
        rows.append(str(i))
        leader.kill9()
        cluster.wait_leader(other_than=leader)
        cluster.restart_dead()
        cluster.wait_follows()
    for node in cluster.nodes:
        node.kill9()
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_follows()
    for name in names:
        cluster.check_sound(name)
        assert cluster.wait_same(name, "SELECT a FROM t") == "\n".join(rows)


def test_node_dies_between_the_entry_and_the_first_write(cluster):
    leader = cluster.wait_follows()
    script = """
        import os
        fd = os.open("turndb", os.O_RDWR | os.O_CREAT, 0o640)
        os.open("turndb-journal", os.O_RDWR | os.O_CREAT, 0o640)  # as SQLite begins
        assert os.fstat(fd).st_ino == os.stat("turndb").st_ino
        print(os.fstat(fd).st_size)
        """
    assert python(leader.mnt, script) == "0"
    leader.kill9()
    other = cluster.wait_leader(other_than=leader)
    until("it is there, and empty", lambda: "turndb" in listed(other))
    sql(other, "turndb", "CREATE TABLE t(a); INSERT INTO t VALUES(1);", busy_ms=5000)
    cluster.restart_dead()
    cluster.check_sound("turndb")


def test_without_a_majority_it_is_made_later(cluster):
    leader = cluster.wait_follows()
    others = cluster.followers()
    with Connection(leader, "turndb", busy_ms=30000, timeout=40) as connection:
        assert connection.execute("SELECT * FROM sqlite_schema") == []
        for node in others:
            node.kill9()
        until("nobody leads", lambda: leader.status()["role"] != "leader")
        connection.send("CREATE TABLE t(a)")
        for node in others:
            node.start()
        cluster.wait_follows()
        lead(cluster, leader)
        connection.receive()
    cluster.check_sound("turndb")


CONTAINER = ["unshare", "-Urpfm", "--mount-proc", "--propagation", "slave", "sqlite3"]


def test_application_in_namespaces_of_its_own_makes_databases(shared_cluster, unnamed):
    """What decides is asked about a process that has another number there."""
    leader, follower = shared_cluster.wait_follows(), shared_cluster.followers()[0]
    for mode in ("DELETE", "WAL", "OFF"):
        name = f"{unnamed}_{mode}"
        script = f"PRAGMA journal_mode={mode}; CREATE TABLE t(a); INSERT INTO t VALUES(1);"
        ok(*CONTAINER, leader.path(name), script)
        shared_cluster.check_sound(name)
        assert shared_cluster.wait_same(name, "SELECT a FROM t") == "1"
    ok(*CONTAINER, follower.path(unnamed), "CREATE TABLE t(a); INSERT INTO t VALUES(2);")
    assert shared_cluster.wait_same(unnamed, "SELECT a FROM t") == "2"


@pytest.mark.leader_only
def test_application_in_namespaces_is_locked_out_by_a_refusing_follower(shared_cluster, unnamed):
    refused = run([*CONTAINER, shared_cluster.followers()[0].path(unnamed), "CREATE TABLE t(a)"])
    assert "database is locked" in refused.err, refused


@provokes("encryption-refused")
def test_encrypted_database_is_refused(shared_cluster, unnamed):
    """It has no header, but SQLite's locks, or a -journal: it is one, and refused at its first commit as any."""
    leader = shared_cluster.wait_follows()
    script = """
        import fcntl, os, sys
        name, journal = sys.argv[1:]
        db = os.open(name, os.O_RDWR | os.O_CREAT, 0o644)
        fcntl.lockf(db, fcntl.LOCK_EX | fcntl.LOCK_NB, 512, 0x40000000)
        if journal == "yes":
            file = os.open(name + "-journal", os.O_RDWR | os.O_CREAT, 0o644)
        os.pwrite(db, os.urandom(4096), 0)
        try:
            os.fsync(db)
            if journal == "yes":
                os.unlink(name + "-journal")
        except OSError as error:
            print(error.strerror)
        """
    for journal in ("yes", "no"):
        name = f"{unnamed}_{journal}"
        assert python(leader.mnt, script, name, journal) == "Input/output error"
        assert "not a SQLite database" in leader.log_text()
        until("nothing of it is left", lambda: ok("cat", leader.path(name)) == "")
        assert "header is encrypted" in leader.database(name)["encryption_refused"]
        seen_everywhere([leader], "encryption-refused")
        ok("rm", leader.path(name))
    shared_cluster.wait_equal()  # only the leader has listed them


def test_many_make_it_at_once(shared_cluster, unnamed, soak):
    """Of processes that race for the first write, one makes the database, and all write to it."""
    leader = shared_cluster.wait_follows()
    script = """
        import sqlite3, sys
        db = sqlite3.connect(sys.argv[1], timeout=30, isolation_level=None)
        sys.stdin.read(1)
        db.execute("BEGIN IMMEDIATE")
        db.execute("CREATE TABLE IF NOT EXISTS t(a)")
        db.execute("INSERT INTO t VALUES(?)", (sys.argv[2],))
        db.execute("COMMIT")
        """
    for turn in range(10 if soak else 1):
        name = f"{unnamed}{turn}"
        crowd = [spawn(leader, script, name, str(i)) for i in range(8)]
        for process in crowd:
            process.stdin.write("x")
            process.stdin.close()
        for process in crowd:
            assert process.wait(60) == 0
        shared_cluster.check_sound(name)
        assert shared_cluster.wait_same(name, "SELECT count(*) FROM t") == "8"


def test_databases_are_made_everywhere_while_the_lead_moves(cluster, soak):
    """No node ever has one of its own, and no acknowledged row is lost."""
    script = """
        import random, sqlite3, sys, time
        who, rng, end = sys.argv[1], random.Random(sys.argv[2]), time.monotonic() + int(sys.argv[3])
        done = 0
        for n in range(1 << 30):
            if time.monotonic() > end and done >= 6:
                break
            name = f"turndb{rng.randrange(1000)}"
            db = sqlite3.connect(name, timeout=rng.choice([0, 0.2, 5]), isolation_level=None)
            try:
                db.execute(f"PRAGMA journal_mode={rng.choice(sys.argv[4:])}")
                db.execute("BEGIN IMMEDIATE")
                db.execute("CREATE TABLE IF NOT EXISTS t(a)")
                db.execute("INSERT INTO t VALUES(?)", (f"{who}-{n}",))
                db.execute("COMMIT")
                print(name, f"{who}-{n}", flush=True)
                done += 1
            except sqlite3.Error:
                time.sleep(0.01)
            db.close()
            time.sleep(0 if int(sys.argv[3]) else 0.1)  # the lead moves meanwhile
        """
    seed = seed_for(soak)  # of the names; who leads when is not repeated
    modes = ["DELETE", "TRUNCATE", "MEMORY"]
    writers = [
        spawn(node, script, f"{node}{i}", f"{seed}{node}{i}", "10" if soak else "0", *modes)
        for node in cluster.nodes
        for i in range(2)
    ]
    while any(process.poll() is None for process in writers):
        for node in cluster.nodes:
            lead(cluster, node)
            time.sleep(0.5 if soak else 0.1)
    rows = {}
    for process in writers:
        for line in process.stdout.read().splitlines():
            name, row = line.split()
            rows.setdefault(name, set()).add(row)
    assert len(rows) > 20
    made = {name for name, *_ in cluster.wait_equal()}
    for node in cluster.nodes:
        until(f"{node} has it in its files", lambda: not any(db["behind"] for db in node.status()["databases"]))
        local = node.data / ".dqlitefs" / "local"
        assert not made & set(os.listdir(local))
        assert all(entry.stat().st_size == 0 for entry in local.iterdir())
        for name, acknowledged in rows.items():
            db = sqlite3.connect(f"file:{node.data / name}?mode=ro", uri=True)
            present = {row for row, in db.execute("SELECT a FROM t")}
            db.close()
            assert acknowledged <= present, f"{node} lacks rows in {name}"


def test_options_may_differ_between_nodes(workspace, soak):
    """What one node takes for a database by its name, another by what is done to it, or not at all."""
    cluster = Cluster(workspace)
    cluster.nodes[0].options += ["--match", "*.dat", "--files=local"]
    cluster.nodes[1].options += ["--match", "turn*"]
    cluster.start()
    for i, node in enumerate(cluster.nodes):
        lead(cluster, node)
        for name in ("x.dat", "turndb", "other"):
            sql(
                node,
                name,
                f"CREATE TABLE IF NOT EXISTS t(a); INSERT INTO t VALUES({i});",
                busy_ms=10000,
            )
        assert listed(node) == ["other", "turndb", "x.dat"]
    for node in cluster.nodes if soak else cluster.nodes[1:2]:
        node.kill9()
        node.start()
        cluster.wait_follows()
    for name in ("x.dat", "turndb", "other"):
        assert cluster.wait_same(name, "SELECT a FROM t") == "0\n1\n2"
        cluster.check_sound(name)


@pytest.mark.parametrize("files", ["refuse", "local"])
def test_local_database_of_before_is_read_and_can_be_taken_over(node, files):
    """A build that knew databases by their names only left it as a file of this node, perhaps with a -wal."""
    node.stop()
    node.options.append(f"--files={files}")
    node.options += ["--commit-timeout", "60"]  # for which no refusal waits
    local = node.data / ".dqlitefs" / "local"
    db = sqlite3.connect(node.dir / "made", isolation_level=None)
    for statement in HOT["WAL"] + ["INSERT INTO t VALUES(1)"]:
        db.execute(statement).fetchall()
    for suffix in ("", "-wal"):
        (local / f"old{suffix}").write_bytes((node.dir / f"made{suffix}").read_bytes())
    db.close()
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    assert sql(node, "old", "SELECT a FROM t") == "1"
    with pytest.raises(SqlError, match="readonly"):
        sql(node, "old", "INSERT INTO t VALUES(2)")
    assert "'.backup NAME.new' && mv NAME.new NAME" in node.log_text()
    ok("sqlite3", "old", ".backup old.new", cwd=node.mnt)
    ok("mv", "old.new", "old", cwd=node.mnt)
    sql(node, "old", "INSERT INTO t VALUES(2)")
    assert sql(node, "old", "SELECT a FROM t") == "1\n2"
    assert node.database("old") and listed(node) == ["old"] and not os.listdir(local)
