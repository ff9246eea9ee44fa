"""A file that the daemon has not checked does not count as sound when SQLite opens a copied database."""

import fcntl
import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import preloaded
from harness import PROGRAM, Connection, Node, SqlError, flip, run, sql, until
from test_pairs import ROWS, files, make_pair, put


@pytest.fixture(scope="module")
def passing_faults(tmp_path_factory):
    return preloaded(tmp_path_factory, "passing_faults")


@pytest.fixture
def node(workspace, passing_faults):
    """It has a copy of x.db and its side files, also in the page cache of the mount."""
    prefix = ["env", f"LD_PRELOAD={passing_faults}", f"FAULTS={workspace.base}"]
    node = Node(workspace, "n1", options=["--scrub-rate=0"], prefix=prefix).start().wait_settled()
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


def test_damaged_header_is_noticed_beside_an_uncommitted_write(node):
    with open(node.path("x.db"), "r+b", buffering=0) as database:
        os.pwrite(database.fileno(), b"x", 20000)
        fcntl.lockf(database, fcntl.LOCK_SH, 510, 0x40000002)
        flip(node.data / "x.db", 3)
        with pytest.raises(IsADirectoryError):
            os.close(os.open(node.path("x.db-wal"), os.O_RDWR | os.O_NOFOLLOW))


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
