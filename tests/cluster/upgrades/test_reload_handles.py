"""What programs keep through a reload: handles, locks, and a right view of what other nodes change meanwhile."""

import contextlib
import os
import shutil
import subprocess

import pytest
from children import finish, python, shell, start
from harness import PROGRAM, PYTHON, Cluster, Connection, SqlError, run, sql, until
from majority import NoMajority, wait_unwatched
from reuse import Reused

OPTIONS = {"default": [], "cached-shm": ["--passthrough=off", "--fuse-uring=off", "--reads=fresh"]}

# Runs each line of its input, and prints the value of the last part, or the error.
AGENT = """
import errno, fcntl, mmap, os, socket, sqlite3, sys
from fcntl import LOCK_EX as EX, LOCK_NB as NB, LOCK_SH as SH, LOCK_UN as UN, flock, lockf
from os import O_APPEND, O_CREAT, O_RDONLY, O_RDWR, O_TMPFILE, O_WRONLY
os.chdir(sys.argv[1])
for line in sys.stdin:
    *steps, last = line.split("; ")
    try:
        exec("; ".join(steps))
        print(repr(eval(last)))
    except OSError as error:
        print(repr(errno.errorcode[error.errno]))
"""

# Stands in for the installed program. It waits between the two daemons, and then puts the real one back.
PAUSING = """#!{python} -S
import os, sys
if "--check" in sys.argv:
    os.execv("{program}.real", sys.argv)
with open("{program}.fifo") as fifo:
    fifo.read()
os.rename("{program}.real", "{program}")
os.execv("{program}", sys.argv)
"""


class Agent:
    def __init__(self, node, folder):
        self.process = start(node, AGENT, folder)

    def send(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def receive(self):
        return eval(self.process.stdout.readline())

    def __call__(self, line):
        self.send(line)
        return self.receive()

    def end(self):
        self.process.stdin.close()
        assert self.process.wait(20) == 0


def start_cluster(workspace, options):
    cluster = Cluster(workspace, options=[*options, "--local=*.local", "--no-protect"])
    first = cluster.nodes[0]
    first.program = shutil.copy(PROGRAM, str(first.dir / "dqlitefs"))
    os.mkfifo(first.program + ".fifo")
    return cluster.start()


@pytest.fixture(scope="module", params=OPTIONS)
def reused(request):
    reused = Reused(lambda workspace: start_cluster(workspace, OPTIONS[request.param]))
    yield reused
    reused.close()


@pytest.fixture
def nodes(reused):
    """The node that reloads, and another one."""
    return reused.get().nodes[:2]


@pytest.fixture
def folder(nodes, db):
    name = db.removesuffix(".db")
    shell(nodes[0], f"mkdir {name}")
    return name


@pytest.fixture
def agent(folder):
    made = []

    def make(node):
        made.append(Agent(node, folder))
        return made[-1]

    yield make
    for each in made:
        each.process.kill()


def command(node, timeout=30):
    return [PROGRAM, "reload", node.mnt, "--timeout", str(timeout)]


def reload(node):
    result = run(command(node))
    assert result.code == 0, result


@contextlib.contextmanager
def paused(node):
    """Reloads the node, which has no daemon while the block runs."""
    os.link(node.program, node.program + ".real")
    with open(node.program + ".new", "w") as file:
        file.write(PAUSING.format(python=PYTHON, program=node.program))
    os.chmod(node.program + ".new", 0o755)
    os.rename(node.program + ".new", node.program)
    process = subprocess.Popen(command(node), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    node.workspace.children.append(process)

    def opens():
        assert process.poll() is None, process.stdout.read()
        with contextlib.suppress(OSError):
            return os.open(node.program + ".fifo", os.O_WRONLY | os.O_NONBLOCK)

    fd = until("the predecessor has ended", opens)
    try:
        yield
    finally:
        os.close(fd)
    assert process.wait(60) == 0, process.stdout.read()


def test_open_files_and_directories_continue(nodes, folder, agent):
    here, there = nodes
    a = agent(here)
    a("[open(f'{i:0200}', 'w').close() for i in range(200)]; os.mkdir('sub')")
    a("log = os.open('log', O_WRONLY | O_APPEND | O_CREAT); os.write(log, b'1')")
    a("own = os.open('x.local', O_RDWR | O_CREAT); os.write(own, b'1')")
    a("gone = os.open('gone', O_RDWR | O_CREAT); os.write(gone, b'1'); os.fsync(gone); os.unlink('gone')")
    a("late = os.open('.', O_RDWR | O_TMPFILE); os.write(late, b'1')")
    a("fd = os.open('map', O_RDWR | O_CREAT); os.write(fd, bytes(2)); m = mmap.mmap(fd, 2); m[0] = 49; 0")
    a("server = socket.socket(socket.AF_UNIX); server.bind('socket'); server.listen()")
    a("names = os.scandir(); seen = [next(names).name]; 0")
    numbers = a("[os.stat(name).st_ino for name in ('.', 'log', 'x.local', 'sub')]")

    reload(here)
    assert shell(there, f"cat {folder}/log") == "1"
    reload(here)

    assert a("[os.write(each, b'2') for each in (log, own, gone, late)]") == [1] * 4
    assert a("[os.pread(each, 9, 0) for each in (own, gone, late)]") == [b"12"] * 3
    assert a("seen += [entry.name for entry in names]; sorted(seen) == sorted(os.listdir())")
    assert a("os.link(f'/proc/self/fd/{late}', 'late', src_dir_fd=late, follow_symlinks=True)") is None
    assert a("m[1] = 50; m.flush(); os.fsync(fd); os.close(log)") is None
    assert a("socket.socket(socket.AF_UNIX).connect('socket')") is None
    assert a("[os.stat(name).st_ino for name in ('.', 'log', 'x.local', 'sub')]") == numbers
    assert shell(there, f"cd {folder}; cat log late map") == "121212"


@pytest.mark.soak(unless=["default-flock", "default-lockf"])
@pytest.mark.parametrize("call", ["flock", "lockf"])
def test_locks_stay_with_their_holders_and_waiters_go_on_waiting(nodes, agent, call):
    here, there = nodes
    holder, neighbour, rival, waiter = agent(here), agent(here), agent(there), agent(here)
    for each in holder, neighbour, rival, waiter:
        each("fd = os.open('lock', O_RDWR | O_CREAT); own = os.open('lock.local', O_RDWR | O_CREAT); 0")
    assert holder(f"{call}(fd, EX); {call}(own, EX)") is None
    rival.send(f"{call}(fd, EX); os.pread(fd, 9, 0)")
    waiter.send(f"{call}(own, EX)")
    until("the rival waits", lambda: any(lock["state"] == "waiting" for lock in there.status()["flocks"]))

    reload(here)
    reload(here)

    assert [neighbour(f"{call}({each}, SH | NB)") for each in ("fd", "own")] == ["EAGAIN"] * 2
    assert holder(f"os.write(fd, b'last'); {call}(fd, UN); os.close(own)") is None
    assert (rival.receive(), waiter.receive()) == (b"last", None)


def test_the_only_node_keeps_its_locks(shared_node, db):
    holder, rival = Agent(shared_node, "."), Agent(shared_node, ".")
    for each in holder, rival:
        each(f"fd = os.open('{db}.lock', O_RDWR | O_CREAT); 0")
    assert holder("flock(fd, EX); lockf(fd, EX, 1, 5)") is None
    reload(shared_node)
    assert [rival(call) for call in ("flock(fd, SH | NB)", "lockf(fd, SH | NB)", "lockf(fd, EX | NB, 5)")] == [
        "EAGAIN",
        "EAGAIN",
        None,
    ]
    assert holder("os.write(fd, b'1'); os.fsync(fd)") is None
    holder.end()
    assert rival("flock(fd, EX); lockf(fd, EX)") is None
    rival.end()


@pytest.mark.soak
def test_a_lock_that_another_node_has_taken_meanwhile_is_lost_loudly(nodes, agent):
    here, there = nodes
    holder, rival = agent(here), agent(there)
    assert holder("fd = os.open('lock', O_RDWR | O_CREAT); flock(fd, EX)") is None
    with paused(here):
        assert rival("fd = os.open('lock', O_RDWR); flock(fd, EX)") is None
    assert holder("os.write(fd, b'late')") == "EIO"


@pytest.mark.soak
def test_a_handle_that_has_lost_writes_still_fails(workspace):
    options = ["--revoked=report", "--commit-interval=60", "--commit-timeout=1", "--election-timeout=3000"]
    cluster = Cluster(workspace, options=options).start()
    node = cluster.wait_follows()
    wait_unwatched(cluster)
    writer, other = Agent(node, "."), Agent(node, ".")
    writer("fd = os.open('log', O_WRONLY | O_APPEND | O_CREAT); os.write(fd, b'first'); os.fsync(fd)")
    other("fd = os.open('log', O_RDONLY); 0")
    assert writer("os.write(fd, b'lost')") == 4
    with NoMajority(cluster):
        assert other("os.truncate(f'/proc/self/fd/{fd}', 5)") == "EIO"  # which gives the writes up
    cluster.wait_caught_up()
    reload(node)
    assert [writer(call) for call in ("os.write(fd, b'more')", "os.fsync(fd)")] == ["EIO"] * 2


def test_connections_see_what_is_committed_meanwhile(nodes, folder):
    here, there = nodes
    dbs = [f"{folder}/{mode}.db" for mode in ("wal", "delete", "persist", "memory")]
    with contextlib.ExitStack() as stack:
        mine = [stack.enter_context(Connection(here, db, busy_ms=30000)) for db in dbs for _ in range(2)]
        for db, c in zip(dbs, mine[::2]):
            c.execute(f"PRAGMA journal_mode={db.split('/')[1].removesuffix('.db')}")
            c.execute("CREATE TABLE t(x, pad)")
            c.execute("INSERT INTO t VALUES(1, '')")
        for c in mine[1::2]:
            c.execute("PRAGMA mmap_size=100000000")
        # The second reload finds an empty -wal, like the one that it leaves.
        for total in 2, 4:
            assert [c.value("SELECT max(x) FROM t") for c in mine] == [total // 2] * len(mine)
            with paused(here):
                for db in dbs:
                    sql(there, db, "INSERT INTO t VALUES(0, zeroblob(99999)); UPDATE t SET x = x * 2;", busy_ms=30000)
                for c in mine[::2]:
                    c.send("SELECT max(x) FROM t")
            assert [c.receive() for c in mine[::2]] == [[(total,)]] * len(dbs)
        for db in dbs:
            sql(there, db, "INSERT INTO t VALUES(5, '');", busy_ms=30000)
        for c in mine:
            c.execute("UPDATE t SET x = x + 1 WHERE x > 4")
            assert c.value("PRAGMA integrity_check") == "ok"
    assert [sql(there, db, "SELECT max(x) FROM t;") for db in dbs] == ["7"] * len(dbs)


def test_names_and_files_follow_the_changes_of_other_nodes(nodes, folder, agent):
    here, there = nodes
    shell(there, f"cd {folder}; mkdir old; for name in log rotated replaced removed old/x; do printf 1 >$name; done")
    a, inside, asker = agent(here), agent(here), agent(here)
    a("log, rotated = (os.open(name, O_WRONLY | O_APPEND) for name in ('log', 'rotated')); 0")
    a("reader, replaced = (os.open(name, O_RDONLY) for name in ('log', 'replaced')); os.read(reader, 9)")
    inside("os.chdir('old'); own = os.open('x.local', O_RDWR | O_CREAT); os.write(own, b'1')")
    look = "[os.path.exists(name) and open(name).read() for name in ('log', 'replaced', 'removed', 'made', 'old/x')]"
    for _ in range(9):  # so the kernel keeps the names
        assert asker(look) == ["1", "1", "1", False, "1"]

    with paused(here):
        shell(there, f"cd {folder}; printf 2 >>log; mv rotated rotated.1; printf 2 >new; mv new replaced")
        shell(there, f"cd {folder}; rm removed; printf 2 >made; mv old new")
        asker.send(look)

    assert asker.receive() == ["12", "2", False, "2", False]
    assert a("os.read(reader, 9), os.read(replaced, 9)") == (b"2", b"1")
    assert a("[(os.write(fd, b'3'), os.close(fd)) for fd in (log, rotated)]") == [(1, None)] * 2
    assert shell(there, f"cd {folder}; cat log rotated.1") == "12313"
    assert inside("os.write(own, b'2'); open('x').read(), open('x.local').read()") == ("1", "12")
    until("the kernel has moved the directory", lambda: inside("os.getcwd()").endswith("/new"))


@pytest.mark.soak(unless=["default"])
def test_a_move_out_of_the_mount_removes_no_commit_that_its_copy_lacks(nodes, folder, agent):
    here, there = nodes
    names = "before", "closed", "open", "same"
    shell(there, f"cd {folder}; printf 1 | tee {' '.join(names)}")
    mover = agent(here)
    mover(f"files = {{name: open(name) for name in {names}}}; [file.read() for file in files.values()]")
    mover("files['closed'].close()")
    shell(there, f"printf 2 >>{folder}/before")
    with paused(here):
        shell(there, f"cd {folder}; printf 2 | tee -a closed open")
    assert [mover(f"os.unlink({name!r})") for name in names] == ["EBUSY", "EBUSY", "EBUSY", None]


def test_a_local_database_in_wal_mode_continues_even_in_a_transaction(nodes, folder):
    here, db = nodes[0], f"{folder}/db.local"
    with Connection(here, db) as writer, Connection(here, db) as reader:
        for step in "PRAGMA journal_mode=WAL", "PRAGMA cache_size=5", "CREATE TABLE t(x)", "INSERT INTO t VALUES(1)":
            writer.execute(step)
        writer.execute("BEGIN")
        writer.execute("INSERT INTO t VALUES(zeroblob(300000))")
        assert reader.value("SELECT count(*) FROM t") == 1
        reload(here)
        with pytest.raises(SqlError, match="locked"):
            reader.execute("PRAGMA busy_timeout=0")
            reader.execute("BEGIN IMMEDIATE")
        writer.execute("COMMIT")
        assert reader.value("SELECT count(*) FROM t") == 2
        assert sql(here, db, "SELECT count(*) FROM t; PRAGMA integrity_check;").split() == ["2", "ok"]


@pytest.mark.soak(unless=["default"])
def test_a_database_that_is_replaced_meanwhile_is_revoked(nodes, folder):
    here, there = nodes
    changes = ["cp {0}.2 {0}", "mv {0}.2 {0}", "rm {0}"]
    dbs = {f"{folder}/{mode}{i}.db": (mode, change) for mode in ("wal", "delete") for i, change in enumerate(changes)}
    for db, (mode, _) in dbs.items():
        for name, column in (db, "x"), (db + ".2", "y"):
            sql(there, name, f"PRAGMA journal_mode={mode}; CREATE TABLE t({column}); INSERT INTO t VALUES('{column}');")
    with contextlib.ExitStack() as stack:
        mine = [stack.enter_context(Connection(here, db)) for db in dbs]
        assert [c.value("SELECT * FROM t") for c in mine] == ["x"] * len(dbs)
        with paused(here):
            shell(there, "; ".join(change.format(db) for db, (_, change) in dbs.items()))
        for _ in range(2):
            for c in mine:
                with pytest.raises(SqlError, match="disk I/O error"):
                    c.execute("SELECT * FROM t")
            reload(here)
        assert here.log_text().count("during a reload, so its file handles are revoked") == len(dbs)
        assert [sql(here, db, "SELECT y FROM t;") for db in dbs if "2" not in db[-4:]] == ["y"] * 4


@pytest.mark.soak(unless=["default"])
def test_a_program_with_a_transaction_may_lock_another_database(nodes, folder, agent):
    here, _ = nodes
    a = agent(here)
    a("one, two = (sqlite3.connect(name, isolation_level=None) for name in ('1.db', '2.db')); 0")
    a("[db.executescript('PRAGMA journal_mode=WAL;CREATE TABLE t(x)') for db in (one, two)]; 0")
    script = f"""
        import sqlite3, subprocess, sys
        one, two = (sqlite3.connect(f"{folder}/{{i}}.db", isolation_level=None) for i in (1, 2))
        reload = subprocess.Popen(sys.argv[1:], cwd="/", stdout=subprocess.DEVNULL)
        while reload.poll() is None:
            one.execute("BEGIN IMMEDIATE")
            two.execute("INSERT INTO t VALUES(1)")
            one.execute("INSERT INTO t VALUES(1)")
            one.execute("COMMIT")
        sys.exit(reload.returncode)
    """
    python(here, script, *command(here), timeout=60)
    assert a("len({db.execute('SELECT count(*) FROM t').fetchone() for db in (one, two)})") == 1


# Commits to two databases until it gets a line. Its first commit takes no locks, so it passes other nodes' readers.
WRITES_BOTH = """
import select, sqlite3, sys
def connect(vfs):
    db = sqlite3.connect(f"file:a.db?vfs={vfs}", timeout=60, isolation_level=None, uri=True)
    db.execute(f"ATTACH 'file:b.db?vfs={vfs}' AS b")
    return db
def commit(db):
    db.executescript("BEGIN IMMEDIATE; UPDATE main.t SET x = x + 1; UPDATE b.t SET x = x + 1; COMMIT")
    print("committed")
db, lockless = connect("unix"), connect("unix-none")
db.executescript("BEGIN IMMEDIATE; ROLLBACK")  # fetches the delegations
commit(lockless)
while not select.select([sys.stdin], [], [], 0)[0]:
    commit(db)
"""


def test_a_fresh_reader_that_a_commit_has_passed_gets_its_second_database_beside_a_busy_writer(workspace):
    """A commit can pass a reader just after a reload. A writer without locks does so at a known moment."""
    here, there = Cluster(workspace, 2, ["--reads=fresh"]).start().nodes
    for name in "ab":
        sql(there, f"{name}.db", "CREATE TABLE t(x); INSERT INTO t VALUES(0);", busy_ms=30000)
    with Connection(here, "a.db", busy_ms=30000) as reader:
        reader.execute(f"ATTACH '{here.path('b.db')}' AS b")
        reader.execute("BEGIN")
        assert reader.value("SELECT x FROM main.t") == 0
        writer = start(there, WRITES_BOTH)
        assert [writer.stdout.readline() for _ in range(2)] == ["committed\n"] * 2
        assert reader.value("SELECT x FROM b.t") == 0
        reader.execute("COMMIT")
        finish(writer)
        total = int(sql(there, "a.db", "SELECT x FROM t;", busy_ms=30000))
        until("it shows all commits", lambda: reader.execute("SELECT * FROM main.t, b.t") == [(total, total)])


@pytest.mark.parametrize(
    "steps",
    [
        ["PRAGMA journal_mode=WAL", "BEGIN", "SELECT * FROM t"],
        ["PRAGMA locking_mode=EXCLUSIVE", "PRAGMA journal_mode=WAL", "SELECT * FROM t"],
        ["PRAGMA locking_mode=EXCLUSIVE", "SELECT * FROM t"],
    ],
    ids=["reader", "exclusive-wal", "exclusive"],
)
def test_a_lock_that_guards_a_private_cache_is_refused(shared_node, db, steps):
    sql(shared_node, db, "CREATE TABLE t(x);")
    with Connection(shared_node, db) as c:
        for step in steps:
            c.execute(step)
        result = run(command(shared_node, timeout=0.1))
        assert result.code == 1 and f"(process {c.process.pid}) is in a transaction" in result.err
        assert f": {db}; reload again" in result.err
        c.execute("INSERT INTO t VALUES(1)")


# Threads repeat one kind of work until the process gets a line. It prints how often.
BUSY = """
import fcntl, itertools, mmap, os, sqlite3, sys, threading
folder, tag = sys.argv[1:3]
os.chdir(folder)
def append():
    fd = os.open("log", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    while True:
        yield os.write(fd, b"x" * 9 + b"\\n")
def count(lock, name):
    while True:
        with open(os.open(name, os.O_RDWR | os.O_CREAT), "r+b", 0) as file:
            lock(file, fcntl.LOCK_EX)
            os.pwrite(file.fileno(), b"%9d" % (int(file.read() or 0) + 1), 0)
        yield
def flock():
    return count(fcntl.flock, "flock")
def lockf():
    return count(fcntl.lockf, "lockf")
def names():
    for i in itertools.count():
        os.mkdir(f"{tag}.d")
        with open(f"{tag}.d/new", "w") as file:
            file.write(str(i))
        os.rename(f"{tag}.d/new", tag)
        os.rmdir(f"{tag}.d")
        assert tag in os.listdir() and open(tag).read() == str(i)
        yield
def mapping():
    fd = os.open(f"{tag}.map", os.O_RDWR | os.O_CREAT)
    os.write(fd, bytes(9))
    with mmap.mmap(fd, 9) as m:
        for i in itertools.count():
            m[:] = b"%9d" % i
            m.flush()
            assert os.pread(fd, 9, 0) == m[:]
            yield
def read():
    db, seen = sqlite3.connect("pool.db", timeout=60), 0
    slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50000) SELECT count(*) FROM n"
    while True:
        ((now, _),) = db.execute(f"SELECT count(*), ({slow}) FROM t").fetchall()
        assert now >= seen
        yield (seen := now)
def write():
    db = sqlite3.connect("pool.db", timeout=60, isolation_level=None)
    while True:
        yield db.execute("INSERT INTO t VALUES(1)")
def repeat(work):
    for _ in globals()[work]():
        counts[work] += 1
        if stop.wait(0 if work == "read" else 0.005):
            return
counts, stop = dict.fromkeys(sys.argv[3:], 0), threading.Event()
threading.excepthook = lambda args: (print(args.thread.name, args.exc_value), os._exit(1))
threads = [threading.Thread(target=repeat, args=[work], name=work) for work in sys.argv[3:]]
for thread in threads:
    thread.start()
while not all(counts.values()):
    stop.wait(0.01)
print("works")
sys.stdin.readline()
stop.set()
for thread in threads:
    thread.join()
print(counts)
"""


def counts_beside_reloads(nodes, folder, works, soak):
    programs = [start(node, BUSY, folder, node.name, *works) for node in nodes]
    assert [program.stdout.readline() for program in programs] == ["works\n"] * len(nodes)
    for turn in range(int(os.environ.get("DQLITEFS_RELOADS", 200 if soak else 2))):
        reload(nodes[turn % len(nodes)])
    counts = [eval(finish(program)) for program in programs]
    return {work: sum(each[work] for each in counts) for work in works}


@pytest.mark.soak(unless=["default"])
def test_busy_files_locks_and_names_lose_nothing(nodes, folder, soak):
    counts = counts_beside_reloads(nodes, folder, ["append", "flock", "lockf", "names", "mapping"], soak)
    found = shell(nodes[0], f"cd {folder}; grep -cx xxxxxxxxx log; wc -c <log; cat flock lockf").split()
    assert list(map(int, found)) == [counts["append"], 10 * counts["append"], counts["flock"], counts["lockf"]]


@pytest.mark.soak(unless=["default"])
def test_a_pool_whose_reads_always_overlap_is_drained(nodes, folder, soak):
    sql(nodes[0], f"{folder}/pool.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x);")
    counts = counts_beside_reloads(nodes[:1], folder, ["write"] + ["read"] * 6, soak)
    assert sql(nodes[1], f"{folder}/pool.db", "SELECT count(*) FROM t;") == str(counts["write"])
