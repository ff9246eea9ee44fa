"""The rules of docs/recipes/encryption.md, with forged databases. test_ciphers.py has the real libraries."""

import random
import shutil
import sqlite3
from contextlib import closing

import pytest

from children import python
from ciphers import PAGE, empty_page1, forged, forged_wal, make_disguised
from copies import dqlitefs, fails, succeeds
from encryption_messages import IN_PART, JOURNAL, assert_refused, passes_as_encrypted
from fetching import Fetches, flood, outgrow
from harness import Cluster, Connection, Node, SqlError, run, sql, sql_file, until
from preloads import preloaded


@pytest.fixture(scope="session")
def new_nonce(tmp_path_factory):
    return {"LD_PRELOAD": str(preloaded(tmp_path_factory, "new_nonce"))}


@pytest.fixture
def source(tmp_path):
    (tmp_path / "source").mkdir()
    return tmp_path / "source"


def put_disguised(node, db, tmp_path, wal=True):
    make_disguised(tmp_path / db, wal)
    assert run(["cp", tmp_path / db, node.path(db)]).code == 0


def test_commands_carry_an_encrypted_database_with_its_wal(node, source, tmp_path):
    wanted = {}
    for plaintext in (32, 112):
        name, old, new = f"{plaintext}.db", forged(3, plaintext), forged(5, plaintext)
        (source / name).write_bytes(old)
        frames = {number: new[(number - 1) * PAGE : number * PAGE] for number in (1, 3, 4, 5)}
        (source / f"{name}-wal").write_bytes(forged_wal(frames, 5))
        wanted[name] = new[:PAGE] + old[PAGE : 2 * PAGE] + new[2 * PAGE :]

    def content(folder):
        return {path.name: path.read_bytes() for path in folder.iterdir()}

    passes_as_encrypted("import", source, node.mnt)
    assert "2 were there already" in succeeds("import", source, node.mnt).out
    assert "exported 2 databases" in succeeds("export", node.mnt, tmp_path / "exported").out
    assert content(tmp_path / "exported") == wanted
    succeeds("verify", node.mnt)
    succeeds("backup", node.mnt, tmp_path / "backup.tar")  # not via a copy, of which it would tell
    passes_as_encrypted("restore", tmp_path / "backup.tar", "--check")
    passes_as_encrypted("restore", tmp_path / "backup.tar", node.mnt, "--force")
    assert content(node.mnt) == wanted


def test_export_has_the_commits_that_are_only_in_the_wal(shared_node, db, tmp_path):
    put_disguised(shared_node, db, tmp_path)
    with Connection(shared_node, db) as writer:
        writer.execute("INSERT INTO t VALUES(zeroblob(20000))")
        writer.execute("PRAGMA wal_checkpoint")
        with Connection(shared_node, db) as reader:
            for statement in "BEGIN", "SELECT count(*) FROM t":
                reader.execute(statement)
            writer.execute("INSERT INTO t VALUES(zeroblob(30000))")
            writer.execute("INSERT INTO t VALUES('last')")
            writer.execute("PRAGMA cache_size=1")
            writer.execute("BEGIN")
            writer.execute("INSERT INTO t VALUES(zeroblob(200000))")  # spilled, and not committed
            succeeds("export", shared_node.mnt, tmp_path / "exported")
    assert sql_file(tmp_path / "exported" / db, "SELECT length(x) FROM t").split() == ["20000", "30000", "4"]


def plain(path, reserved, value):
    path.write_bytes(empty_page1(reserved))
    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.execute("CREATE TABLE t(x)")
        db.execute("INSERT INTO t VALUES(?)", (value,))
    return bytearray(path.read_bytes())


def test_damaged_plain_database_never_passes_as_encrypted(node, source, tmp_path):
    damaged = {}
    for reserved in (0, 8, 32, 80):
        # The second value fills its leaf with random bytes. The third adds overflow pages of them.
        for length in (10, PAGE - reserved - 40, 5 * PAGE):
            sound = plain(tmp_path / "sound", reserved, random.randbytes(length))
            for start in (32, 100, 112):
                for has_sums in (False, True) if reserved else (False,):
                    content = sound[:start] + random.randbytes(PAGE - start) + sound[PAGE:]
                    for end in range(PAGE, len(content) + 1, PAGE) if has_sums else ():
                        content[end - reserved : end] = random.randbytes(reserved)
                    damaged[f"{reserved}-{length}-{start}-{has_sums}.db"] = content
    damaged["zeros.db"] = forged(3)[:PAGE] + bytes(2 * PAGE)
    damaged["one-plain-page.db"] = forged(9)[: 8 * PAGE] + sound[PAGE : 2 * PAGE]
    damaged["all-random-without-room.db"] = empty_page1(8, 3)[:32] + random.randbytes(3 * PAGE - 32)
    for name, content in damaged.items():
        (source / name).write_bytes(content)
    result = fails("SQLite reports a problem", "import", source, node.mnt)
    assert IN_PART not in result.err
    assert [name for name in damaged if f" {name} was copied unchanged, but" not in result.err] == []


def test_import_copies_what_cannot_be_written_and_names_the_remedy(node, source):
    unfit = {
        "named.db": random.randbytes(2 * PAGE),
        "with_wal": random.randbytes(2 * PAGE),
        "multiple_ciphers": random.randbytes(16) + forged(2, 24)[16:],
        "16.db": forged(2, 16),
        "rollback.db": forged(2, wal=False),
    }
    files = {
        **unfit,
        "with_wal-wal": forged_wal({2: random.randbytes(PAGE)}, 2),
        "random": random.randbytes(2 * PAGE),
        "no_pages.db": random.randbytes(PAGE + 1),
    }
    files["16.db"] = files["16.db"][:16] + b"\xff" + files["16.db"][17:]  # never a page size by chance
    for name, content in files.items():
        (source / name).write_bytes(content)
    result = dqlitefs("import", source, node.mnt)
    assert result.code == 0 and "convert it as docs/recipes/encryption.md describes" in result.err
    assert [name for name in files if f" {name} looks like an encrypted" in result.err] == list(unfit)
    assert {path.name: path.read_bytes() for path in node.mnt.iterdir()} == files


def test_export_has_a_regular_file_with_an_encrypted_header_and_its_namesakes(node, tmp_path):
    files = {"vault": random.randbytes(2 * PAGE), "vault-wal": b"a regular file"}
    for name, content in files.items():
        node.path(name).write_bytes(content)
    succeeds("export", node.mnt, tmp_path / "exported")
    assert {path.name: path.read_bytes() for path in (tmp_path / "exported").iterdir()} == files


# As SQLite's first transaction, or a later one of a file that was copied in.
COMMIT = """
    import fcntl, os, sys
    name, page = sys.argv[1], open(sys.argv[2], "rb").read()
    flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW
    db = os.open(name, flags, 0o644)
    fcntl.lockf(db, fcntl.LOCK_EX, 512, 0x40000000)
    try:
        os.pwrite(db, page, 0)
        os.fsync(db)
    except OSError as error:
        print(error.strerror)
    """


@pytest.mark.parametrize(
    "page, is_copied_in, cause",
    [
        (lambda: random.randbytes(PAGE), False, "its header is encrypted"),
        (lambda: random.randbytes(PAGE), True, "its header is encrypted"),
        (lambda: forged(1, 18), False, "its header is encrypted"),  # 16, and by chance a page size
    ],
    ids=["header", "copied", "16"],
)
def test_first_commit_of_a_setup_that_cannot_work_is_refused(shared_node, db, tmp_path, page, is_copied_in, cause):
    before = page() if is_copied_in else b""
    if is_copied_in:
        shared_node.path(db).write_bytes(before)
    (tmp_path / "page").write_bytes(page())
    assert python(shared_node, COMMIT, db, tmp_path / "page") == "Input/output error"
    assert_refused(shared_node, db, cause)
    if is_copied_in:
        assert shared_node.path(db).read_bytes() == before
        return
    (tmp_path / "page").write_bytes(forged(1))
    assert python(shared_node, COMMIT, db, tmp_path / "page") == ""
    assert shared_node.database(db)["encryption_refused"] is None


@pytest.mark.parametrize("suffix", [".db", ".dat"])
@pytest.mark.parametrize("side", ["-journal", "-wal"])
def test_side_file_of_a_copy_with_an_encrypted_header_is_refused_with_the_cause(shared_node, suffix, side):
    name = f"copied{side}_of{suffix}"
    shared_node.path(name).write_bytes(random.randbytes(2 * PAGE))
    begin = """
        import fcntl, os, sys
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW
        fcntl.lockf(os.open(sys.argv[1], flags, 0o644), fcntl.LOCK_SH, 510, 0x40000002)
        try:
            os.open(sys.argv[1] + sys.argv[2], flags, 0o644)
        except OSError as error:
            print(error.strerror)
        """
    assert python(shared_node, begin, name, side) == "Input/output error"
    assert_refused(shared_node, name, "its header is encrypted")


@pytest.mark.parametrize("mode", ["DELETE", "MEMORY", "OFF"])
def test_commit_outside_of_wal_mode_is_refused_only_with_a_journal(shared_node, db, tmp_path, mode):
    """SQLite's backup makes the first commit of the database."""
    make_disguised(tmp_path / db, wal=False)
    backup = f"""
        import sqlite3, sys
        target = sqlite3.connect(sys.argv[1])
        target.execute("PRAGMA journal_mode={mode}")
        try:
            sqlite3.connect(sys.argv[2]).backup(target)
        except sqlite3.Error as error:
            print(error)
        """
    error = python(shared_node, backup, db, tmp_path / db)
    if mode == "DELETE":
        assert error == "disk I/O error"
        assert_refused(shared_node, db, JOURNAL)
    else:
        assert error == ""
        assert sql(shared_node, db, f"PRAGMA journal_mode={mode}; INSERT INTO t VALUES(1)") == mode.lower()
        assert sql(shared_node, db, "SELECT x FROM t") == "1"


@pytest.mark.parametrize("wal, statement", [(False, "INSERT INTO t VALUES(1)"), (True, "PRAGMA journal_mode=DELETE")])
def test_journal_with_other_ciphertext_is_refused(shared_node, db, tmp_path, new_nonce, wal, statement):
    put_disguised(shared_node, db, tmp_path, wal)
    with Connection(shared_node, db, env=new_nonce) as connection, pytest.raises(SqlError, match="disk I/O error"):
        connection.execute(statement)
    assert_refused(shared_node, db, JOURNAL)
    assert sql(shared_node, db, "SELECT count(*) FROM t") == "0"
    assert sql(shared_node, db, "PRAGMA journal_mode") == ("wal" if wal else "delete")
    shared_node.path(db).unlink()


@pytest.mark.parametrize("locking", ["NORMAL", "EXCLUSIVE"])
def test_checkpoint_with_other_ciphertext_stores_the_committed_pages(shared_node, db, tmp_path, new_nonce, locking):
    put_disguised(shared_node, db, tmp_path)
    with Connection(shared_node, db, env=new_nonce) as writer:
        writer.execute(f"PRAGMA locking_mode={locking}")
        writer.execute("INSERT INTO t VALUES('old')")
        writer.execute("INSERT INTO t VALUES(zeroblob(20000))")
        if locking == "NORMAL":
            with Connection(shared_node, db) as reader:
                reader.execute("BEGIN")
                reader.execute("PRAGMA schema_version")
                writer.execute("UPDATE t SET x = 'new' WHERE x = 'old'")
                _, frames, copied = writer.execute("PRAGMA wal_checkpoint")[0]
                assert 0 < copied < frames
                assert reader.value("SELECT x FROM t") == "old"
        assert writer.execute("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]
        assert run(["cmp", shared_node.path(db), shared_node.data / db]).code == 0, "the kernel keeps other bytes"
    succeeds("verify", shared_node.mnt)


@pytest.mark.parametrize("is_hidden", [False, True], ids=["seen", "hidden"])
def test_exclusive_checkpoint_with_other_ciphertext_ignores_a_leftover_shm(
    shared_node, workspace, db, tmp_path, new_nonce, is_hidden
):
    contained = ["unshare", "--pid", "--fork", "--kill-child"]
    node = Node(workspace, "n1", prefix=contained).start() if is_hidden else shared_node
    put_disguised(node, db, tmp_path)
    killed = Connection(node, db)
    killed.execute("INSERT INTO t VALUES(1)")
    with open(node.path(db), "rb"):  # so the daemon does not clean up after the last close
        killed.kill9()
        killed = Connection(node, db)
        assert killed.value("SELECT x FROM t") == 1  # its recovery announces a checkpoint of that frame
        killed.kill9()
        with Connection(node, db, env=new_nonce) as writer:
            writer.execute("PRAGMA locking_mode=EXCLUSIVE")
            writer.execute("UPDATE t SET x = 2")
            assert writer.execute("PRAGMA wal_checkpoint") == [(0, 2, 2)]
            writer.execute("PRAGMA shrink_memory")
            assert writer.value("SELECT x FROM t") == 2
            writer.execute("INSERT INTO t VALUES(zeroblob(20000))")
            assert writer.execute("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]


def test_checkpoint_of_a_plain_database_with_other_bytes_is_refused(shared_node, db, tmp_path, new_nonce):
    shared_node.path(db).write_bytes(plain(tmp_path / db, 80, 1))
    with Connection(shared_node, db, env=new_nonce) as writer:
        writer.execute("INSERT INTO t VALUES(2)")
        with pytest.raises(SqlError, match="disk I/O error"):
            writer.execute("PRAGMA wal_checkpoint")


def test_other_program_cannot_write_to_an_encrypted_database_beside_its_wal(shared_node, db, tmp_path):
    put_disguised(shared_node, db, tmp_path)
    with Connection(shared_node, db) as writer:
        writer.execute("INSERT INTO t VALUES(1)")
        words = ["dd", "if=/dev/urandom", f"of={shared_node.path(db)}", f"bs={PAGE}", "seek=1", "count=1"]
        assert run([*words, "conv=notrunc"]).code == 1
        assert writer.value("SELECT x FROM t") == 1


def test_snapshot_transfer_keeps_connections_unless_a_copy_came_between(workspace, tmp_path):
    cluster = Cluster(workspace, options=["--log-size", "4M"]).start()
    leader, away = cluster.leader(), cluster.followers()[0]
    for db in "kept.db", "replaced.db":
        put_disguised(leader, db, tmp_path)
        sql(leader, db, "INSERT INTO t VALUES(1)")
    cluster.wait_equal()
    kept, replaced = Connection(away, "kept.db"), Connection(away, "replaced.db")
    assert kept.value("SELECT x FROM t") == replaced.value("SELECT x FROM t") == 1
    fetches = Fetches(away)
    away.pause()
    flood(leader, "flood.db")
    # As with a cipher, the bytes of the schema change, and its cookie does not.
    sql(leader, "kept.db", "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = 'CREATE TABLE t(X)'")
    sql(leader, "kept.db", "UPDATE t SET x = 2")
    shutil.copyfile(tmp_path / "replaced.db", leader.path("replaced.db"))
    sql(leader, "replaced.db", "INSERT INTO t VALUES(2)")
    outgrow(leader, "filler.db")
    away.resume()
    fetches.wait()
    until("it serves again", lambda: away.status()["state"] == "serving")
    cluster.wait_equal()
    assert kept.value("SELECT x FROM t") == 2
    with pytest.raises(SqlError):
        replaced.value("SELECT x FROM t")
    assert sql(away, "replaced.db", "SELECT x FROM t") == "2"
