"""Sizes that reach the kernel after the file has changed again (fusefs/core/size.h)."""

import select

import pytest

from harness import Cluster, Workspace, sql, until
from interpreters import MAP, Program
from preloads import preloaded


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """The file `late` controls workers/late_raise.c on the second node."""
    with Workspace() as workspace:
        late = workspace.base / "late"
        prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'late_raise')}", f"LATE={late}"]
        cluster = Cluster(workspace, 2, options=["--commit-timeout", "30"], prefixes=[[], prefix]).start()
        cluster.late = late
        yield cluster


TRUNCATIONS = {
    "open": "close(open('open', O_WRONLY | O_TRUNC))",
    "grown-first": "pwrite(fd, b'x', 200); ftruncate(fd, 0)",
}


@pytest.mark.parametrize("name", TRUNCATIONS)
def test_truncation_waits_for_a_raise_to_the_previous_size(pair, name):
    """After the truncation, that size would make a mapping write zeros behind the end."""
    there, here = (Program(node) for node in pair.nodes)
    there.do(f"fd = open('{name}', O_CREAT | O_WRONLY | O_DSYNC); write(fd, b'x')")
    here.do(f"fd = open('{name}', O_RDWR); mapping = mmap.mmap(fd, 1)")
    pair.late.touch()
    try:
        there.do("write(fd, b'x' * 99); close(fd)")
        until("the raise has begun", lambda: pair.late.stat().st_size)
        here.send(TRUNCATIONS[name])
        has_returned = select.select([here.process.stdout], [], [], 4)[0]
    finally:
        pair.late.unlink()
    assert here.receive() is None and not has_returned
    here.do("pwrite(fd, b'new', 0); mapping[0] = ord('N'); fsync(fd)")
    assert pair.nodes[0].path(name).read_bytes() == b"New"


def test_mode_is_enforced_beside_an_idle_truncating_handle(pair):
    there, here = (Program(node) for node in pair.nodes)
    there.do("fd = open('idle', O_CREAT | O_WRONLY | O_DSYNC, 0o644); write(fd, b'x'); close(fd)")
    here.do("idle = open('idle', O_WRONLY | O_TRUNC)")
    for mode in 0o755, 0o644:
        there.do(f"fd = open('idle', O_WRONLY | O_APPEND); write(fd, b'x'); fchmod(fd, {mode}); close(fd)")
        assert here.value("access('idle', X_OK)") == (mode == 0o755)


@pytest.mark.parametrize("page_size", [512, 4096])
def test_database_that_shrinks_and_grows_is_read_to_its_end(pair, page_size):
    name = f"{page_size}.db"
    there, here = pair.nodes
    sql(there, name, f"PRAGMA page_size={page_size}; CREATE TABLE t(x)", busy_ms=20000)
    reader = Program(here)
    reader.do(f"fd, db = open('{name}', O_RDONLY), sqlite3.connect('{name}', 30)")
    for length in 50000, 700, 50000, 9000:
        sql(there, name, f"DELETE FROM t; INSERT INTO t VALUES(randomblob({length})); VACUUM", busy_ms=20000)
        assert reader.value("db.execute('SELECT length(x) FROM t').fetchall()") == [(length,)]
        sizes = reader.value("{stat(fd).st_size, lseek(fd, 0, SEEK_END), len(pread(fd, 1 << 20, 0))}")
        assert sizes == {there.path(name).stat().st_size}


def test_growth_of_a_database_reaches_the_kernel_by_a_raise_and_not_by_stat(pair):
    there, here = pair.nodes
    sql(there, "raised.db", "CREATE TABLE t(x)", busy_ms=20000)
    watcher = Program(here)
    watcher.do("pin = open('raised.db', O_PATH); size = stat(pin).st_size")
    pair.late.touch()
    try:
        sql(there, "raised.db", "INSERT INTO t VALUES(randomblob(9000))", busy_ms=20000)
        watcher.send("while stat(pin).st_size == size: pass")
        until("the raise has begun", lambda: pair.late.stat().st_size)
    finally:
        pair.late.unlink()
    assert watcher.receive() is None


@pytest.mark.soak
@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_stat_zeroes_no_small_page_of_a_growing_database(pair, mode):
    name = f"{mode}.db"
    there, here = pair.nodes
    sql(there, name, f"PRAGMA page_size=512; PRAGMA journal_mode={mode}; CREATE TABLE t(x)", busy_ms=20000)
    writer, *watchers = (Program(here) for _ in range(5))
    for watcher in watchers:
        watcher.do(f"fd = open('{name}', O_RDONLY)")
        watcher.do(MAP)
    stop = here.workspace.base / f"stop-{mode}"
    for watcher in watchers:
        watcher.send(f"while not path.exists('{stop}'): stat(fd)")
    writer.send(f"""
        import time
        far = sqlite3.connect('{there.path(name)}', 30, isolation_level=None)
        end = time.monotonic() + 45
        while time.monotonic() < end:
            near = sqlite3.connect('{name}', 30, isolation_level=None)
            try:
                for _ in range(3):
                    far.execute('INSERT INTO t VALUES(randomblob(400))')
                    near.execute('SELECT count(*) FROM t').fetchall()
                    near.execute('PRAGMA wal_checkpoint').fetchall()
                time.sleep(0.05)  # leaves the page cached for a late cut
                near.execute('PRAGMA shrink_memory')
                result = near.execute('PRAGMA integrity_check').fetchone()[0]
            except sqlite3.DatabaseError as error:
                result = str(error)
            near.close()
            if result != 'ok':
                break
    """)
    try:
        assert writer.receive() == "ok"
    finally:
        stop.touch()
