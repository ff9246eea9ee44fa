"""Forced races of the changes that leave a database's other pages in the cache."""

import os

import pytest

import races
from harness import read_proc, until
from races import ANSWERED, GETATTR, READ, SETATTR, call

stages, stage_with = races.stages, races.stage_with

FILL = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20) INSERT INTO t SELECT randomblob(3000) FROM n"
CUT = "DELETE FROM t WHERE rowid > 10"
MODES = pytest.mark.parametrize("mode", ["WAL", "DELETE"])


def prepare(actor, path, mode):
    pragmas = "PRAGMA auto_vacuum=FULL", f"PRAGMA journal_mode={mode}", "PRAGMA mmap_size=1000000"
    actor(call("sql", path, *pragmas, "CREATE TABLE t(x)", FILL, "PRAGMA wal_checkpoint"))


@MODES
@pytest.mark.parametrize("change", [FILL, CUT], ids=["growth", "shrinking"])
def test_pages_come_back_beside_a_truncation(stage_with, db, mode, change):
    stage = stage_with()
    path, writer = stage.node.path(db), stage.actor("writer")
    prepare(writer, path, mode)
    stage.check_cache(path)
    with stage.held(writer, call("sql", path, change, "PRAGMA wal_checkpoint"), SETATTR, path, ANSWERED):
        stage.actor("watcher")(call("evict", path))
        stage.attempt("refiller", call("refill", path))
    stage.finish()
    stage.check_cache(path)
    assert writer(call("sql", path, FILL, "PRAGMA wal_checkpoint", "PRAGMA integrity_check")) == [("ok",)]
    stage.check_cache(path)


@MODES
def test_read_of_the_tail_is_answered_after_the_shrinking(stage_with, db, mode):
    stage = stage_with()
    path, writer, reader = stage.node.path(db), stage.actor("writer"), stage.actor("reader")
    prepare(writer, path, mode)
    writer(call("sql", path, "PRAGMA mmap_size=0"))
    stage.check_cache(path)
    stage.actor("watcher")(call("evict", path))
    with stage.held(reader, f"len(os.pread({call('fd', path)}, 1, {20 * 4096}))", READ, path, ANSWERED, 20 * 4096):
        stage.attempt("writer", call("sql", path, CUT, "PRAGMA wal_checkpoint"))
    stage.finish()
    stage.check_cache(path)
    assert writer(call("sql", path, FILL, "PRAGMA wal_checkpoint", "PRAGMA integrity_check")) == [("ok",)]
    stage.check_cache(path)


@MODES
@pytest.mark.parametrize("look", ["os.pread(fd({!r}), 1, {})", "mapped({!r}, {} + 1)"], ids=["read", "mapping"])
def test_tail_is_read_while_the_kernel_takes_no_size(stage_with, db, mode, look):
    """Until a truncation returns, a short read lowers no size, and caches zeros. Only the kernel's cut removes them."""
    stage = stage_with()
    path, writer, reader = stage.node.path(db), stage.actor("writer"), stage.actor("reader")
    prepare(writer, path, mode)
    writer(call("sql", path, "PRAGMA mmap_size=0"))
    reader(call("refill", path))
    with stage.held(writer, call("sql", path, CUT, "PRAGMA wal_checkpoint"), SETATTR, path, ANSWERED):
        end = (stage.node.data / db).stat().st_size
        stage.attempt("reader", f"len({look.format(str(path), end)})")
    stage.finish()
    assert reader(f"os.pread({call('fd', path)}, 1, {end})") == b""
    assert reader(f"os.lseek({call('fd', path)}, 0, os.SEEK_END)") == end
    stage.check_cache(path)


def test_applier_cuts_no_cache_before_it_excludes_writers(stage_with, db):
    """The kernel would cut whenever the applier runs again, also pages that a writer has added by then."""
    stage = stage_with("--mode=single")
    path, watcher, pid = stage.node.path(db), stage.actor("watcher"), stage.node.process.pid
    # With AT_EMPTY_PATH | AT_STATX_DONT_SYNC, this sends no request.
    kernel_size = f"libc.statx({call('fd', path)}, b'', 0x5000, 0x200, got := (ctypes.c_uint64 * 32)()) or got[5]"

    def has_fence():
        return any(b"OFDLCK" in read_proc(pid, f"fdinfo/{fd}") for fd in os.listdir(f"/proc/{pid}/fd"))

    prepare(stage.actor("reader"), path, "DELETE")
    before = watcher(kernel_size)
    stage.cluster.have_lead(stage.other)
    stage.actor("writer")(call("sql", stage.other.path(db), CUT))
    stage.cluster.wait_shown(db)
    stage.cluster.have_lead(stage.node)
    until("the fence is open", lambda: not has_fence())
    assert (stage.node.data / db).stat().st_size < before == watcher(kernel_size)
    stage.cluster.have_lead(stage.other)
    until("the fence is closed", has_fence)
    assert watcher(kernel_size) == before
    stage.check_cache(path)


@MODES
@pytest.mark.parametrize("change", [FILL, CUT], ids=["growth", "shrinking"])
def test_size_of_a_closed_database_is_answered_after_another_nodes_commit(stage_with, db, mode, change):
    stage = stage_with("--mode=single")
    stage.cluster.have_lead(stage.other)
    path, writer = stage.node.path(db), stage.actor("writer")
    prepare(writer, stage.other.path(db), mode)
    stage.cluster.wait_shown(db)
    stage.check_cache(path)
    stage.actor("watcher")("close()")
    ask = f"libc.statx(0, {bytes(path)!r}, 0x2000, 0x200, (ctypes.c_uint64 * 32)())"  # AT_STATX_FORCE_SYNC
    with stage.held(stage.actor("reader"), ask, GETATTR, path, ANSWERED):
        writer(call("sql", stage.other.path(db), "UPDATE t SET x = randomblob(3000) WHERE rowid = 2", change))
        stage.cluster.wait_shown(db)
    stage.finish()
    stage.check_cache(path)
