"""SQLCipher and SQLite3 Multiple Ciphers themselves, with the statements of docs/recipes/encryption.md."""

import random
import threading

import pytest

from archives import Archiver
from ciphers import MULTIPLE_CIPHERS, PASSPHRASE, SQLCIPHER, WITH_LEGACY_WAL, Folder, files_with
from copies import dqlitefs, fails, succeeds
from encryption_messages import JOURNAL, assert_refused, passes_as_encrypted
from fetching import Fetches, flood, outgrow
from harness import Cluster, LossyDisk, Node, SqlError, run, sql, until
from modes import MODES
from power import lose_power, start
from sampling import seed_for

pytestmark = pytest.mark.soak

SECRET = "a row that nobody may read"
KEY, WAL = f"PRAGMA key='{PASSPHRASE}'", "PRAGMA journal_mode=WAL"
LIBRARIES = pytest.mark.parametrize("library", [SQLCIPHER, MULTIPLE_CIPHERS], ids=repr)


def changed(library, old, new):
    assert old in "".join(library.opening())
    return [statement.replace(old, new) for statement in library.opening()]


def sqlcipher_with(pragma):
    return SQLCIPHER, [KEY, f"PRAGMA {pragma}", *SQLCIPHER.opening()[1:]]


def multiple_ciphers_with(pragma):
    return MULTIPLE_CIPHERS, [f"PRAGMA {pragma}", *MULTIPLE_CIPHERS.opening()]


def insert(connection, count=1, padding=100):
    connection.execute(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)"
        " INSERT INTO t SELECT ? || hex(randomblob(?)) FROM n",
        *(count, SECRET, padding),
    )


def sound_rows(connection):
    assert connection.value("PRAGMA integrity_check") == "ok"
    return connection.value("SELECT count(*) FROM t")


@pytest.mark.parametrize(
    "library, opening, mode",
    [
        (SQLCIPHER, None, "single"),
        (SQLCIPHER, changed(SQLCIPHER, "112", "32"), "all"),
        (MULTIPLE_CIPHERS, None, "all"),
    ],
    ids=["sqlcipher", "sqlcipher-32", "multiple-ciphers"],
)
def test_failover_transfer_and_restore_leave_no_plaintext(workspace, library, opening, mode):
    cluster = Cluster(workspace, options=["--log-size", "4M", *MODES[mode]])
    first, second, third = cluster.nodes
    second.options += ["--log-size", "256M"]  # or a slow archiver misses a part of the flood
    assert cluster.start().leader() is first
    archive = workspace.base / "archive"
    archiver = Archiver(workspace, second, archive)
    archiver.wait_base()
    with library.connect(first, "app.db", opening) as writer:
        writer.execute("CREATE TABLE t(x)")
        insert(writer, 10)
        cluster.wait_equal()
        reader = library.connect(third, "app.db", opening)
        assert sound_rows(reader) == 10

        # A snapshot transfer, across which the schema changes.
        fetches = Fetches(third)
        third.pause()
        flood(first, "flood.db")
        insert(writer, 1000)
        writer.execute("CREATE INDEX i ON t(x)")
        outgrow(first, "filler.db")
        third.resume()
        fetches.wait()
        until("it serves again", lambda: third.status()["state"] == "serving")
        cluster.wait_equal()
        assert sound_rows(reader) == 1010 and reader.value("SELECT count(x) FROM t INDEXED BY i") == 1010

        insert(writer)
        moment = first.status()["applied_index"]
        insert(writer)
        first.kill9()
    leader = cluster.wait_leader(other_than=first)
    with library.connect(leader, "app.db", opening) as writer:
        assert sound_rows(writer) == 1012
        writer.execute("DELETE FROM t WHERE rowid > 5")
        cluster.restart_dead()
        cluster.wait_equal()
        assert sound_rows(reader) == 5
    reader.close()
    succeeds("verify", leader.mnt)
    archiver.wait_has(leader.status()["applied_index"])
    assert archiver.end() == 0

    passes_as_encrypted("restore", archive, "--check")
    passes_as_encrypted("restore", archive, leader.mnt, "--to", moment, "--force")
    cluster.wait_equal()
    for node in cluster.nodes:
        with library.connect(node, "app.db", opening) as connection:
            assert sound_rows(connection) == 1011
    succeeds("backup", leader.mnt, archive / "backup.tar.zst")

    places = [archive, *(node.data for node in cluster.nodes)]
    assert files_with(SECRET.encode(), *places) == []
    # The search would find a row.
    sql(cluster.wait_leader(), "plain.db", f"CREATE TABLE t(x); INSERT INTO t VALUES('{SECRET}')")
    succeeds("backup", leader.mnt, archive / "backup.tar.zst")
    cluster.wait_equal()
    assert all(files_with(SECRET.encode(), place) for place in places)


WORKING = {
    "sqlcipher": (SQLCIPHER, None),
    "sqlcipher-32": (SQLCIPHER, changed(SQLCIPHER, "112", "32")),
    "sqlcipher-1k": sqlcipher_with("cipher_page_size=1024"),
    "sqlcipher-16k": sqlcipher_with("cipher_page_size=16384"),
    "sqlcipher-no-hmac": sqlcipher_with("cipher_use_hmac=OFF"),
    "chacha20": (MULTIPLE_CIPHERS, None),
    "chacha20-32": (MULTIPLE_CIPHERS, changed(MULTIPLE_CIPHERS, "96", "32")),
    **{
        f"chacha20-{size}": (MULTIPLE_CIPHERS, [*MULTIPLE_CIPHERS.opening()[:-1], f"PRAGMA page_size={size}", WAL])
        for size in (1024, 65536)
    },
    **{f"mc-{name}": multiple_ciphers_with(f"cipher='{name}'") for name in ("sqlcipher", "ascon128", "aegis")},
}


@pytest.mark.parametrize("library, opening", WORKING.values(), ids=WORKING)
def test_transactions_and_checkpoints_work_on_any_node(shared_cluster, db, library, opening):
    one, other = shared_cluster.leader(), shared_cluster.followers()[0]
    logs = [Fetches(node) for node in shared_cluster.nodes]
    with library.connect(one, db, opening) as a:
        a.execute("CREATE TABLE t(x)")
        with library.connect(other, db, opening) as b:
            a.execute("PRAGMA cache_size=10")
            for end in "ROLLBACK", "COMMIT":
                a.execute("BEGIN IMMEDIATE")
                insert(a, 500, 1000)
                a.execute("UPDATE t SET x = x || 'y'")
                a.execute(end)
            assert a.execute("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]
            shared_cluster.wait_equal()
            b.execute("DELETE FROM t WHERE rowid % 2")
            b.execute("VACUUM")
            shared_cluster.wait_equal()
            assert a.execute("PRAGMA wal_checkpoint")[0][0] == 0  # of frames that the daemon wrote
            assert b.execute("PRAGMA wal_checkpoint(TRUNCATE)") == [(0, 0, 0)]
            insert(b)
            shared_cluster.wait_equal()
            assert sound_rows(a) == sound_rows(b) == 251
    succeeds("verify", one.mnt)
    backup = one.workspace.base / "backup.tar"
    succeeds("backup", one.mnt, backup, db)
    passes_as_encrypted("restore", backup, "--check")
    assert [log.text() for log in logs if "refused" in log.text()] == []


HEADER = "its header is encrypted"
REFUSED = {
    "sqlcipher": (SQLCIPHER, [KEY], HEADER),
    "sqlcipher-wal": (SQLCIPHER, [KEY, WAL], HEADER),
    "sqlcipher-3": (SQLCIPHER, [KEY, "PRAGMA cipher_compatibility=3", WAL], HEADER),
    "sqlcipher-16": (SQLCIPHER, changed(SQLCIPHER, "112", "16"), HEADER),
    "sqlcipher-32-delete": (SQLCIPHER, changed(SQLCIPHER, "112", "32")[:-1], JOURNAL),
    "sqlcipher-early-write": (SQLCIPHER, [*SQLCIPHER.opening()[:-1], "PRAGMA user_version=1", WAL], JOURNAL),
    "mc": (MULTIPLE_CIPHERS, [KEY, WAL], HEADER),
    "mc-aes256cbc": (MULTIPLE_CIPHERS, ["PRAGMA cipher='aes256cbc'", KEY, WAL], HEADER),
    "mc-legacy-wal": (WITH_LEGACY_WAL, ["PRAGMA mc_legacy_wal=1", *WITH_LEGACY_WAL.opening()], "mc_legacy_wal"),
    **{
        f"{library}-{mode}": (library, changed(library, "WAL", mode), JOURNAL)
        for library in (SQLCIPHER, MULTIPLE_CIPHERS)
        for mode in ("DELETE", "TRUNCATE", "PERSIST")
    },
}


@pytest.mark.parametrize("suffix", [".db", ""])
@pytest.mark.parametrize("library, opening, cause", REFUSED.values(), ids=REFUSED)
def test_setup_that_cannot_work_is_refused_at_its_first_commit(shared_cluster, db, library, opening, cause, suffix):
    node, name = shared_cluster.leader(), db.replace(".", "_") + suffix
    with library.connect(node, name, []) as connection, pytest.raises(SqlError, match="disk I/O error"):
        for statement in *opening, "CREATE TABLE t(x)":
            connection.execute(statement)
    assert_refused(node, name, cause)
    with library.connect(node, name) as connection:  # the advice works, without removing anything
        connection.execute("CREATE TABLE t(x)")
        insert(connection)
    assert node.database(name)["encryption_refused"] is None


@LIBRARIES
def test_leaving_wal_mode_for_a_journal_is_refused_and_loses_nothing(shared_cluster, db, library):
    node = shared_cluster.leader()
    with library.connect(node, db) as connection:
        connection.execute("CREATE TABLE t(x)")
        insert(connection)
        with pytest.raises(SqlError, match="disk I/O error"):
            connection.execute("PRAGMA journal_mode=DELETE")
    assert_refused(node, db, JOURNAL)
    with library.connect(node, db) as connection:
        assert sound_rows(connection) == 1
    succeeds("verify", node.mnt)


@LIBRARIES
@pytest.mark.parametrize("mode", ["MEMORY", "OFF"])
def test_database_without_a_journal_replicates_and_is_copied(workspace, shared_cluster, db, library, mode):
    one, other = shared_cluster.leader(), shared_cluster.followers()[0]
    opening = changed(library, "WAL", mode)
    with library.connect(one, db, opening) as connection:
        for statement in "CREATE TABLE t(x)", WAL, opening[-1], "PRAGMA cache_size=10":
            connection.execute(statement)
        insert(connection, 100)
        if mode == "MEMORY":  # the spilled pages come back as other ciphertext
            connection.execute("BEGIN")
            connection.execute("UPDATE t SET x = x || hex(randomblob(1000))")
            connection.execute("ROLLBACK")
    shared_cluster.wait_equal()
    with library.connect(other, db, opening) as connection:
        insert(connection)
        assert sound_rows(connection) == 101 and connection.value("SELECT max(length(x)) FROM t") < 1000
    succeeds("verify", one.mnt)
    succeeds("backup", one.mnt, workspace.base / "backup.tar", db)
    passes_as_encrypted("restore", workspace.base / "backup.tar", "--check")


@LIBRARIES
def test_existing_database_is_converted_imported_and_exported(workspace, node, library):
    old, new = Folder(workspace, "old"), Folder(workspace, "new")
    connection = library.connect(old, "app.db", [KEY, WAL, "CREATE TABLE t(x)", "PRAGMA user_version=7"])
    insert(connection, 100)
    connection.kill9()
    result = dqlitefs("import", old.dir, node.mnt)
    assert result.code == 0 and "convert it as docs/recipes/encryption.md describes" in result.err, result
    for path in list(node.mnt.iterdir()):
        path.unlink()

    with library.connect(old, "app.db", []) as connection:
        answers = {statement: connection.execute(statement) for statement in library.conversion}
    opening = library.opening(answers["PRAGMA cipher_salt;"][0][0])
    connection = library.connect(old, "app.db", opening)
    insert(connection, 100)
    fails("has it open", "import", old.dir, node.mnt)
    connection.kill9()
    assert old.path("app.db-wal").stat().st_size
    passes_as_encrypted("import", old.dir, node.mnt)

    with library.connect(node, "app.db", opening) as connection:
        insert(connection, 100)
        succeeds("export", node.mnt, new.dir)
    with library.connect(new, "app.db", opening) as connection:
        assert sound_rows(connection) == 300 and connection.value("PRAGMA user_version") == 7
        insert(connection)


@LIBRARIES
def test_copies_beside_a_busy_writer_are_sound(workspace, node, library):
    """The writer checkpoints and restarts the -wal all the time. Each of its transactions adds ten rows."""
    writer, ends, errors = library.connect(node, "app.db"), threading.Event(), []
    for statement in "CREATE TABLE t(x)", "CREATE INDEX i ON t(x)", "PRAGMA wal_autocheckpoint=20":
        writer.execute(statement)

    def write():
        try:
            while not ends.wait(0.002):
                insert(writer, 10, 20)
        except SqlError as error:
            errors.append(error)

    thread = threading.Thread(target=write)
    thread.start()
    counts = []
    try:
        for turn in range(20):
            copy = Folder(workspace, f"copy{turn}")
            if turn % 2:
                succeeds("export", node.mnt, copy.dir)
            else:
                succeeds("backup", node.mnt, workspace.base / "backup.tar")
                copy.dir.mkdir()
                assert run(["tar", "-xf", workspace.base / "backup.tar", "-C", copy.dir]).code == 0
            with library.connect(copy, "app.db") as connection:
                counts.append(sound_rows(connection))
    finally:
        ends.set()
        thread.join()
    assert not errors and counts == sorted(counts) and counts[0] < counts[-1] and not any(n % 10 for n in counts)
    assert "write refused" not in node.log_text()
    succeeds("verify", node.mnt)


@LIBRARIES
def test_power_cuts_among_checkpoints_lose_no_commit(workspace, library, soak):
    chance = random.Random(seed_for(soak))
    node = Node(workspace, "n1", options=["--log-size", "4M"], disk=LossyDisk(workspace, "disk"))
    start(node)
    with library.connect(node, "app.db") as connection:
        connection.execute("CREATE TABLE t(x)")
    acknowledged = 0
    for _ in range(8):
        with library.connect(node, "app.db") as connection:
            connection.execute("PRAGMA wal_autocheckpoint=12")
            node.disk.cut(chance.randint(1, 600), "fail")
            with pytest.raises(SqlError):
                for _ in range(1000):
                    insert(connection, 5, 1000)
                    acknowledged += 5
        lose_power(node)
        node.disk.restore(chance.randrange(1 << 30))
        start(node)
        with library.connect(node, "app.db") as connection:
            found = sound_rows(connection)
        assert found in (acknowledged, acknowledged + 5)  # the last commit's outcome was unknown
        acknowledged = found
    succeeds("verify", node.mnt)
