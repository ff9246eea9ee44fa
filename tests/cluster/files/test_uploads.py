"""A new file keeps its bytes, however much it looks like a database, and a complete image becomes one."""

import contextlib
import sqlite3
import textwrap

import pytest

from children import python, start
from copies import succeeds
from harness import Cluster, Node, Workspace, sql, sql_file, until
from transfers import away, wait_serving

PRELUDE = """
import contextlib, errno, mmap, os, pathlib, sqlite3, sys
image, mounts = pathlib.Path(sys.argv[1]).read_bytes(), sys.argv[3:]
os.mkdir(sys.argv[2])
os.chdir(sys.argv[2])
AS_SQLITE = os.O_RDWR | os.O_NOFOLLOW

def on(node, name):
    return pathlib.Path(mounts[node], sys.argv[2], name)

def put(name, data, offset=0, flags=os.O_WRONLY):
    fd = os.open(name, flags | os.O_CREAT)
    assert os.pwrite(fd, data, offset) == len(data)
    os.close(fd)

def expect(name, data):
    for node in range(3):
        assert on(node, name).read_bytes() == data, (name, node, len(data))

def query(path, statement="SELECT count(*) FROM t"):
    with contextlib.closing(sqlite3.connect(path, timeout=20, isolation_level=None)) as db:
        return db.execute(statement).fetchall()

def is_database(name, writer=2):
    query(on(writer, name), "INSERT INTO t VALUES(2)")
    assert query(name) == [(2,)] and query(name, "PRAGMA integrity_check") == [("ok",)], name

def link(fd, name):
    os.link(str(fd), name, src_dir_fd=os.open("/proc/self/fd", os.O_RDONLY))

def fails(code, call, *args, **options):
    try:
        call(*args, **options)
    except OSError as error:
        assert error.errno == code, error
    else:
        raise AssertionError("it succeeded")
"""


@pytest.fixture(scope="module")
def three(request):
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=["--commit-interval=5", *getattr(request, "param", [])]).start()
        yield cluster


PAGE_SIZES = {"DELETE": 1024, "WAL": 4096}
# An image of each journal mode.
BOTH = pytest.mark.parametrize("mode", PAGE_SIZES)
# Only with the kernel's locks does the daemon miss the close of a descriptor that has SQLite's flags.
UNSEEN_CLOSES = pytest.mark.parametrize("three", [["--mode=single"]], ids=["single"], indirect=True)


@pytest.fixture
def play(three, mode, tmp_path):
    """Runs a script after PRELUDE, in a new directory of the first node."""
    with contextlib.closing(sqlite3.connect(tmp_path / "image")) as db:
        db.executescript(f"PRAGMA page_size={PAGE_SIZES[mode]}; PRAGMA journal_mode={mode}")
        db.executescript("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(150000))")
    words = [str(tmp_path / "image"), tmp_path.name, *(str(node.mnt) for node in three.nodes)]
    return lambda script: python(three.nodes[0], PRELUDE + textwrap.dedent(script), *words, timeout=120)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_chunks_arrive_in_any_order(play):
    play("""
        for flags in os.O_WRONLY, os.O_RDWR, AS_SQLITE:
            for order in (0, 1, 2, 3), (3, 0, 2, 1):
                name, cuts, so_far = f"{flags}-{order[0]}.db", (0, 100, 50001, 100001, len(image)), bytearray()
                for start, end in (cuts[i : i + 2] for i in order):
                    put(name, image[start:end], start, flags)
                    so_far = so_far.ljust(end, b"\\0")
                    so_far[start:end] = image[start:end]
                    expect(name, so_far)
                is_database(name)
    """)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_trailing_and_missing_bytes_are_kept(play):
    play("""
        for i, tail in enumerate((b"signature", bytes(7), bytes(4096), b"x" * 8192)):
            put(f"once{i}", image + tail)
            put(f"later{i}", image)
            put(on(i % 2, f"later{i}"), tail, len(image))
            for name in f"once{i}", f"later{i}":
                expect(name, image + tail)
                is_database(name)
        for i, data in enumerate((image[:16], image[:-1], image[:18] + b"\\x09" * 6 + image[24:])):
            put(f"odd{i}", data)
            expect(f"odd{i}", data)
        put("etilqs_part", image[:5000])
        os.rename("etilqs_part", "part")
        expect("part", image[:5000])
        put("signed", image + b"signature")
        for size in 4, 700, 0:
            os.truncate(on(size % 3, "signed"), len(image) + size)
            expect("signed", image + b"sign".ljust(size, b"\\0")[:size])
        for mode in "DELETE", "MEMORY", "WAL":
            put("signed", image + b"signature", 0, os.O_WRONLY | os.O_TRUNC)
            with contextlib.closing(sqlite3.connect("signed", timeout=20)) as db:
                db.executescript(f"PRAGMA journal_mode={mode}; PRAGMA cache_size=2")
                db.executescript("BEGIN; INSERT INTO t SELECT x FROM t; ROLLBACK; INSERT INTO t SELECT x FROM t")
            assert query(on(1, "signed"), "SELECT integrity_check FROM t, pragma_integrity_check") == [("ok",)] * 2
        put("grown", image)
        os.truncate("grown", len(image) + 5)
        expect("grown", image + bytes(5))
    """)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_open_upload_is_read_renamed_and_continued(play):
    play("""
        first, second = (os.open("0", os.O_RDWR | os.O_CREAT) for _ in range(2))
        os.posix_fallocate(first, 0, len(image))
        for step, offset in enumerate(range(0, len(image), 40000)):
            os.pwrite((first, second)[step % 2], image[offset : offset + 40000], offset)
            so_far = image[: offset + 40000].ljust(len(image), b"\\0")
            assert pathlib.Path(str(step)).read_bytes() == so_far
            os.rename(str(step), name := str(step + 1))
            expect(name, so_far)
        os.close(first)
        os.close(second)
        is_database(name)
        with open("queried", "xb", 0) as file:
            file.write(image)
            assert query("queried") == [(1,)]
            file.write(bytes(3))
        expect("queried", image + bytes(3))
        with open("removed", "x+b", 0) as file:
            file.write(image)
            os.fsync(file.fileno())
            os.unlink("removed")
            file.write(b"more")
            assert os.pread(file.fileno(), 1 << 20, 0) == image + b"more"
    """)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_preallocated_upload_continues_in_a_mapping_and_on_other_nodes(play):
    play("""
        fd = os.open("mapped", os.O_RDWR | os.O_CREAT)
        os.ftruncate(fd, len(image))
        with mmap.mmap(fd, 0) as mapping:
            for start, end in (0, 4096), (4096, 8192), (8192, len(image)):
                mapping[start:end] = image[start:end]
                mapping.flush()
        os.close(fd)
        expect("mapped", image)
        is_database("mapped")
        for flags in os.O_WRONLY, os.O_RDWR, AS_SQLITE:
            put(name := f"spread{flags}", bytes(len(image)))
            for step, offset in enumerate(range(0, len(image), 40000)):
                put(on(step % 3, name), image[offset : offset + 40000], offset, flags)
            expect(name, image)
        # The open leaves the delegation with a node that still has the file open.
        with open("handed", "xb", 0) as file:
            file.write(image)
            os.fsync(file.fileno())
            put(on(1, "handed"), bytes(9), len(image), os.O_RDWR)
        expect("handed", image + bytes(9))
    """)


@BOTH
def test_copier_reads_what_it_overwrites(play):
    play("""
        put("a.db", image)
        is_database("a.db")
        query("a.db", "PRAGMA wal_checkpoint(TRUNCATE)")
        reader, writer = os.open("a.db", os.O_RDONLY | os.O_NOFOLLOW), os.open("a.db", os.O_WRONLY)
        os.write(writer, image[:100])
        assert os.read(reader, 100) == image[:100]
        os.close(reader)
        assert on(1, "a.db").read_bytes()[:100] != image[:100] or image[18] == 2  # WAL mode keeps the header
        os.write(writer, image[100:])
        os.ftruncate(writer, len(image))
        os.close(writer)
        expect("a.db", image)
    """)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_existing_database_stays_protected(play):
    play("""
        put("kept", image)
        fails(errno.EIO, put, "kept", image[:50000], 0, os.O_WRONLY | os.O_TRUNC)
        expect("kept", image)
        is_database("kept")
        try:
            put("kept", b"x", os.stat("kept").st_size)
        except OSError:
            assert query("kept") == [(2,)]
        else:
            raise AssertionError("a database that SQLite has written took trailing bytes")
    """)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_unnamed_file_appears_whole_and_stays_open(play):
    play("""
        top = sorted(os.listdir(".."))
        for name, data in ("empty", b""), ("text", b"abc" * 800000), ("a.db", image), ("etilqs_a", b"1"):
            before = sorted(os.listdir())
            fd = os.open(".", os.O_TMPFILE | os.O_RDWR, 0o640)
            os.write(fd, data)
            assert (os.fstat(fd).st_nlink, sorted(os.listdir()), sorted(os.listdir(".."))) == (0, before, top)
            if before:
                fails(errno.EEXIST, link, fd, before[0])
            link(fd, name)
            assert os.path.samestat(st := os.fstat(fd), os.stat(name)) and (st.st_nlink, st.st_mode) == (1, 0o100640)
            if name != "etilqs_a":
                expect(name, data)
            os.write(fd, bytes(5))
            os.close(fd)
            assert on(0 if name == "etilqs_a" else 1, name).read_bytes() == data + bytes(5)
        is_database("a.db")
    """)


@pytest.mark.soak
@BOTH
def test_large_unnamed_file_is_linked(play):
    play("""
        with open(os.open(".", os.O_TMPFILE | os.O_WRONLY), "wb", 0) as file:
            file.write(data := image + os.urandom(1 << 20) * 70)
            link(file.fileno(), "large")
        expect("large", data)
        is_database("large")
        os.unlink("large")
    """)


def test_restart_removes_unnamed_files_and_lets_an_upload_continue(workspace):
    node = Node(workspace, "alone").start()
    sql(node, "a.db", "CREATE TABLE t(x)", busy_ms=10000)
    python(node, "open('upload', 'wb').write(open('a.db', 'rb').read() + bytes(9))")
    node.stop()
    node.start()
    python(node, "with open('upload', 'ab') as file: file.write(b'end')")
    python(node, "assert open('upload', 'rb').read() == open('a.db', 'rb').read() + bytes(9) + b'end'")
    local, make = node.data / ".dqlitefs/local", "os.open('.', os.O_TMPFILE | os.O_RDWR)"
    holder = start(node, f"import os; os.close({make}); {make}; print('open'); input()")
    assert holder.stdout.readline() == "open\n"
    until("only the open one is left", lambda: len(list(local.glob("*unnamed*"))) == 1)
    node.kill9()
    holder.kill()
    holder.wait(20)
    node.start()
    assert not list(local.glob("*unnamed*"))


@pytest.mark.soak
def test_chunks_beyond_the_lock_page_become_a_database(node):
    sql(node, "a.db", "CREATE TABLE t(x)", busy_ms=10000)
    script = """
        image, size = bytearray(open("a.db", "rb").read()), (1 << 30) + (1 << 20)
        image[28:32] = (size // 4096).to_bytes(4, "big")
        with open("large", "wb") as file:
            file.write(image)
            file.seek(size - (2 << 20))
            file.write(bytes((2 << 20) - 100))
        with open("large", "ab") as file:
            file.write(bytes(100))
    """
    python(node, script, timeout=120)
    assert sql(node, "large", "INSERT INTO t VALUES(7); SELECT x FROM t", busy_ms=10000) == "7"


@pytest.mark.soak
@BOTH
def test_parallel_chunks_beside_a_reader_and_renames(play):
    play("""
        from concurrent.futures import ThreadPoolExecutor
        def chunk(name, offset):
            put(name, image[offset : offset + 5000], offset, os.O_RDWR if offset % 3 else os.O_WRONLY)
            assert pathlib.Path(name).read_bytes()[offset : offset + 5000] == image[offset : offset + 5000]
        def synced(fd):
            for offset in range(0, len(image), 5000):
                os.pwrite(fd, image[offset : offset + 5000], offset)
                os.fsync(fd)
        with ThreadPoolExecutor(4) as pool:
            for turn in range(8):
                put(name := f"parallel{turn}", bytes(len(image)))
                list(pool.map(lambda offset: chunk(name, offset), range(0, len(image), 5000)))
                expect(name, image)
                fd = os.open(name := f"moving{turn}", os.O_WRONLY | os.O_CREAT)
                os.ftruncate(fd, len(image))
                writer = pool.submit(synced, fd)
                for step in range(20):
                    os.rename(name, name := f"moving{turn}-{step}")
                writer.result()
                os.close(fd)
                expect(name, image)
                is_database(name)
    """)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_copiers_own_connection_reads_no_old_rows(play):
    play("""
        for name, end in ("whole", None), ("part", -100):
            query(name, "CREATE TABLE t AS SELECT 'old text' AS x")
            new = pathlib.Path(name).read_bytes().replace(b"old text", b"new text")[:end]
            with contextlib.closing(sqlite3.connect(f"file:{name}?mode=ro", uri=True)) as reader:
                assert reader.execute("SELECT x FROM t").fetchall() == [("old text",)]
                fd = os.open(name, os.O_WRONLY)
                os.write(fd, new)
                os.ftruncate(fd, len(new))
                fails(errno.EIO, os.close, fd) if end else os.close(fd)
                rows = [("old text" if end else "new text",)]
                assert query(name, "SELECT x FROM t") == rows
                with contextlib.suppress(sqlite3.OperationalError):
                    assert reader.execute("SELECT x FROM t").fetchall() == rows
    """)


@pytest.mark.soak(unless=["WAL-single"])
@UNSEEN_CLOSES
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_cut_commits_at_once_if_no_close_could_report_it(play):
    play("""
        put("a", image)
        fd = os.open("a", AS_SQLITE)
        for size in 8192, 5000:
            os.ftruncate(fd, size)
            expect("a", image[:size])
        os.write(fd, image)
        os.close(fd)
        is_database("a", writer=0)
    """)


@pytest.mark.soak(unless=["DELETE-single"])
@UNSEEN_CLOSES
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_overwrite_commits_at_once_if_no_close_could_commit_it(play):
    play("""
        put("a", image)
        fd = os.open("a", AS_SQLITE)
        os.pwrite(fd, b"changed", 50000)
        expect("a", image[:50000] + b"changed" + image[50007:])
        os.close(fd)
        is_database("a", writer=0)
    """)


def test_transfer_keeps_the_bytes_behind_a_database(workspace, tmp_path):
    cluster = Cluster(workspace, options=["--log-size", "4M"]).start()
    leader, node = cluster.wait_leader(), cluster.followers()[0]
    tails = [(b"", bytes(7)), (bytes(7), b""), (bytes(7), bytes(7)), (b"", bytes(8192)), (b"old", b"new" * 2000)]
    changes = {}
    for mode in "DELETE", "WAL":
        sql_file(tmp_path / mode, f"PRAGMA page_size=8192; PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
        image = (tmp_path / mode).read_bytes()
        for i, (old, new) in enumerate(tails):
            for name in f"open-{mode}{i}", f"closed-{mode}{i}":
                leader.path(name).write_bytes(image + old)
                changes[name] = image + old, image + new
    holder = start(node, "import glob; files = [open(name) for name in glob.glob('open*')]; print(len(files)); input()")
    try:
        assert holder.stdout.readline() == "10\n"
        with away(node, leader) as seen:
            for name, (old, new) in changes.items():
                if new != old:
                    leader.path(name).write_bytes(new)
        wait_serving(node, seen)
        assert [name for name, (_, new) in changes.items() if node.path(name).read_bytes() != new] == []
    finally:
        holder.kill()
        holder.wait(20)
    succeeds("verify", node.mnt)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_chunks_come_from_all_nodes_at_once(play):
    """A handle that can read may be SQLite's until its first write."""
    play("""
        from concurrent.futures import ThreadPoolExecutor
        def send(node):
            for offset in range((node + 3) * 10000, len(image), 30000):
                if flags == os.O_WRONLY:
                    put(on(node, name), image[offset : offset + 10000], offset)
                else:
                    os.pwrite(fds[node], image[offset : offset + 10000], offset)
                    os.fsync(fds[node])
            os.close(fds[node])
        for flags in os.O_WRONLY, os.O_RDWR:
            for size in 0, len(image):
                put(name := f"{flags}-{size}", bytes(size))
                fds = []
                for node in range(3):
                    fds.append(os.open(on(node, name), flags))
                    os.pwrite(fds[node], image[node * 10000 :][:10000], node * 10000)
                    os.fsync(fds[node])
                with ThreadPoolExecutor(3) as pool:
                    list(pool.map(send, range(3)))
                expect(name, image)
                is_database(name)
    """)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_upload_revokes_only_who_may_have_read_a_database(play):
    play("""
        put("a", image[:5000])
        with open(on(1, "a"), "rb", 0) as reader:
            put("a", image[5000:9000], 5000)
            assert on(1, "a").read_bytes() == reader.read() == image[:9000]
        put("a", image[9000:], 9000)
        with open(on(1, "a"), "rb", 0) as reader, open(on(1, "a"), "ab", 0):
            put("a", b"more", len(image))
            expect("a", image + b"more")
            fails(errno.ESTALE, os.read, reader.fileno(), 1)
    """)


@pytest.mark.soak(unless=["WAL"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_empty_file_takes_a_database_unless_sqlite_has_queried_it(play):
    play("""
        for name, before in ("new", b""), ("new.db", b""), ("emptied", b"text"):
            put(name, before)
            with contextlib.closing(sqlite3.connect(name, timeout=20, isolation_level=None)) as idle:
                os.truncate(name, 0)
                put(name, image, 0, os.O_WRONLY | os.O_TRUNC)
                expect(name, image)
                for count in 1, 3, 5:
                    assert idle.execute("SELECT count(*) FROM t").fetchall() == [(count,)], name
                    idle.execute("INSERT INTO t VALUES(1)")
                    query(on(1, name), "INSERT INTO t VALUES(2)")
            assert query(on(2, name), "SELECT count(*), integrity_check FROM t, pragma_integrity_check") == [(7, "ok")]
        with contextlib.closing(sqlite3.connect("queried", timeout=20)) as db:
            db.execute("SELECT * FROM sqlite_master").fetchall()
            fails(errno.EBUSY, put, "queried", image)
    """)


@pytest.mark.soak(unless=["DELETE"])
@pytest.mark.parametrize("mode", list(PAGE_SIZES))
def test_connection_that_opened_a_regular_file_reads_fresh_once_that_is_a_database(play):
    play("""
        for name in "overwritten", "emptied":
            put(name, b"text")
            query("barrier", f"CREATE TABLE {name}(x)")  # the RELEASE arrives meanwhile
            with contextlib.closing(sqlite3.connect(name, timeout=20)) as early:
                if name == "emptied":
                    os.truncate(name, 0)
                    early.executescript("CREATE TABLE t(x); INSERT INTO t VALUES(1)")
                else:
                    put(name, image)
                with contextlib.closing(sqlite3.connect(on(1, name), timeout=20, isolation_level=None)) as writer:
                    for count in range(2, 12):
                        writer.execute("INSERT INTO t VALUES(1)")
                        assert early.execute("SELECT count(*) FROM t").fetchall() == [(count,)], name
    """)
