"""A file that the daemon has not checked does not count as sound when SQLite opens a copied database."""

import contextlib
import fcntl
import itertools
import os
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from database_pairs import ROWS, files, make_pair, put
from harness import PROGRAM, Connection, Node, SqlError, flip, run, sql, until
from preloads import preloaded

# The daemon looks for SQLite's locks in the kernel, or among its own.
WITH_BOTH_LOCKS = pytest.mark.parametrize(
    "node", ["single", pytest.param("all", marks=pytest.mark.soak)], indirect=True
)


@pytest.fixture(scope="module")
def passing_faults(tmp_path_factory):
    return preloaded(tmp_path_factory, "passing_faults")


@pytest.fixture
def node(request, workspace, passing_faults):
    """It has a copy of x.db and its side files, also in the page cache of the mount."""
    prefix = ["env", f"LD_PRELOAD={passing_faults}", f"FAULTS={workspace.base}"]
    options = "--commit-interval=5", "--scrub-rate=0", f"--mode={getattr(request, 'param', 'all')}"
    node = Node(workspace, "n1", options=options, prefix=prefix).start().wait_settled()
    pair = make_pair(workspace)
    put(node.path(""), pair)
    assert files(node.path("")) == pair
    return node


def close_backing_files(node):
    node.stop()
    node.start().wait_settled()


@pytest.mark.parametrize(("name", "has_wal"), [("x.db", True), ("x.db", False), ("x.db-wal", True)])
def test_header_that_is_damaged_only_in_memory_is_read_again(node, workspace, name, has_wal):
    if not has_wal:
        node.path("x.db-wal").unlink()
    expected = "1,2" if has_wal else "1"
    fault = workspace.base / f"{name}.cache"
    fault.touch()
    with Connection(node, "x.db", busy_ms=20000) as first:
        assert first.execute(ROWS)[0][0] == expected
        first.execute("INSERT INTO t VALUES(3, 3)")
        assert not fault.exists()
        sql(node, "x.db", "INSERT INTO t VALUES(4, 4)", busy_ms=20000)
        assert first.execute(ROWS)[0][0] == sql(node, "x.db", ROWS) == f"{expected},3,4"


@WITH_BOTH_LOCKS
def test_damaged_header_is_noticed_beside_an_uncommitted_write(node):
    with open(node.path("x.db"), "r+b", buffering=0) as database:
        os.pwrite(database.fileno(), b"x", 20000)
        fcntl.lockf(database, fcntl.LOCK_SH, 510, 0x40000002)
        flip(node.data / "x.db", 3)
        with pytest.raises(IsADirectoryError):
            os.close(os.open(node.path("x.db-wal"), os.O_RDWR | os.O_NOFOLLOW))


@WITH_BOTH_LOCKS
def test_other_program_opens_its_own_wal_beside_an_uncommitted_write(node):
    put(node.path(""), {"other": b"text" * 9000, "other-wal": b"log"})
    with open(node.path("other"), "r+b", buffering=0) as file:
        fcntl.lockf(file, fcntl.LOCK_SH, 510, 0x40000002)
        for offset in (20000, 0):
            os.pwrite(file.fileno(), b"x", offset)
            with open(os.open(node.path("other-wal"), os.O_RDWR | os.O_NOFOLLOW), "rb") as wal:
                assert wal.read() == b"log"


def test_side_file_that_cannot_be_checked_is_not_played(node, workspace):
    close_backing_files(node)
    fault = workspace.base / "x.db-wal.reopen"
    fault.touch()
    with pytest.raises(SqlError, match="unable to open"):
        sql(node, "x.db", ROWS)
    fault.unlink()
    assert sql(node, "x.db", ROWS) == "1,2"


def test_write_beside_a_byte_that_is_damaged_in_memory_does_not_commit_it(node, workspace):
    node.path("text").write_bytes(b"a" * 9000)
    (workspace.base / "text.cache").touch()
    with contextlib.suppress(OSError), open(os.open(node.path("text"), os.O_WRONLY), "wb") as file:
        file.write(b"b")
    assert not (workspace.base / "text.cache").exists()
    close_backing_files(node)
    assert node.path("text").read_bytes()[1:] == b"a" * 8999


@pytest.mark.parametrize("name", ["x.db", "x.db-wal"])
def test_bad_read_does_not_admit_an_overwrite_with_the_flags_of_sqlite(node, workspace, name):
    with open(os.open(node.path("x.db-wal"), os.O_RDWR | os.O_NOFOLLOW), "r+b") as wal:
        (workspace.base / f"{name}.cache").touch()
        with pytest.raises(OSError, match="busy"):
            wal.truncate(0)
    assert sql(node, "x.db", ROWS) == "1,2"


@pytest.mark.parametrize("sign", ["open", "side", "write"])
@WITH_BOTH_LOCKS
def test_each_sign_of_sqlite_joins_after_a_bad_read(node, workspace, sign):
    node.path("x.db-wal").unlink()
    (workspace.base / "x.db.cache").touch()
    flags = os.O_RDWR | (os.O_NOFOLLOW if sign == "open" else 0)
    with contextlib.suppress(OSError), open(os.open(node.path("x.db"), flags), "r+b") as database:
        fcntl.lockf(database, fcntl.LOCK_EX, 512, 0x40000000)
        if sign == "side":
            node.path("x.db-shm").open("r+b").close()
        elif sign == "write":
            os.pwrite(database.fileno(), bytes(4096), 8192)
    assert "x.db-shm" not in os.listdir(node.path(""))


def spoil_reads(workspace, name, offset, sound, bad):
    """Returns a file that exists until the last bad read."""
    draft = workspace.base / "draft"
    draft.write_text(f"{offset} {sound} {bad}\n")
    return draft.rename(workspace.base / f"{name}.reads")


def open_as_sqlite(path):
    os.close(os.open(path, os.O_RDWR | os.O_NOFOLLOW))


@pytest.mark.parametrize("name", ["x.db", "x.db-wal", "x.db-shm"])
def test_open_joins_after_bad_reads_of_a_magic_number(node, workspace, name):
    fault = spoil_reads(workspace, name, 1, 0, 2)
    open_as_sqlite(node.path("x.db"))
    assert not fault.exists()
    assert "x.db-shm" not in os.listdir(node.path(""))
    assert sql(node, "x.db", ROWS) == "1,2"


@pytest.mark.parametrize(
    ("mode", "side", "offset"), [("wal", "x.db-wal", 9001), ("delete", "x.db-journal", 1)]
)
def test_no_bad_read_of_a_side_file_changes_what_is_played(node, workspace, mode, side, offset):
    shutil.rmtree(workspace.base / "source")
    pair = make_pair(workspace, mode)
    images = []
    for sound in itertools.count():
        place = node.path(str(sound))
        place.mkdir()
        put(place, pair)
        fault = spoil_reads(workspace, side, offset, sound, 2)
        open_as_sqlite(place / "x.db")
        is_last = fault.exists() and int(fault.read_text().split()[1]) >= 0
        fault.unlink(missing_ok=True)
        images.append((place / "x.db").read_bytes())
        if is_last:
            break
    assert sound > 1
    assert [turn for turn, image in enumerate(images) if image != images[-1]] == []
    assert sql(node, f"{sound}/x.db", ROWS) == "1,2"


@WITH_BOTH_LOCKS
def test_unreadable_database_gets_no_replicated_wal(node, workspace):
    node.path("x.db-wal").unlink()
    with node.path("x.db").open("r+b") as database:
        fcntl.lockf(database, fcntl.LOCK_SH, 510, 0x40000002)
        (workspace.base / "x.db.header").touch()
        with pytest.raises(IsADirectoryError):
            os.close(os.open(node.path("x.db-wal"), os.O_RDWR | os.O_CREAT))
    (workspace.base / "x.db.header").unlink()
    assert sql(node, "x.db", ROWS) == "1"


def test_bad_read_does_not_remove_the_wal_of_a_database_that_is_yet_to_come(node, workspace):
    pair = files(node.path(""))
    node.path("x.db").unlink()
    with node.path("x.db").open("wb") as database:
        (workspace.base / "x.db-wal.cache").touch()
        os.close(os.open(node.path("x.db-shm"), os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW))
        database.write(pair["x.db"])
    assert sql(node, "x.db", ROWS) == "1,2"


@pytest.mark.parametrize("is_committed", [False, True])
@WITH_BOTH_LOCKS
def test_reader_of_a_database_that_a_copier_has_just_truncated_gets_no_wal(node, is_committed):
    image = node.path("x.db").read_bytes()
    with node.path("x.db").open("rb") as reader, node.path("x.db").open("wb") as copier:
        if is_committed:
            os.fsync(copier)
        fcntl.lockf(reader, fcntl.LOCK_SH, 510, 0x40000002)
        with pytest.raises(IsADirectoryError):
            os.close(os.open(node.path("x.db-wal"), os.O_RDWR | os.O_NOFOLLOW))
    node.path("x.db").write_bytes(image)
    assert sql(node, "x.db", ROWS) == "1,2"


def test_verify_waits_for_a_file_that_it_cannot_open(node, workspace):
    close_backing_files(node)
    fault = workspace.base / "x.db.open"
    fault.touch()
    flip(node.data / "x.db", 20000)
    with ThreadPoolExecutor() as pool:
        verify = pool.submit(run, [PROGRAM, "verify", node.path("")])
        until("verify meets the fault", lambda: verify.done() or "cannot verify" in node.log_text())
        fault.unlink()
    result = verify.result()
    assert result.code and "damaged" in result.out.lower(), result
