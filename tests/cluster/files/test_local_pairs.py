"""Below format level 8, a side file between two copies may belong to either."""

import contextlib
import fcntl
import os
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from database_pairs import make_pair, ok, open_as_sqlite
from harness import LEADER_ONLY, Cluster, Workspace, run, sql, until
from majority import wait_unwatched


def versions(path):
    """Files of one database. A name lists the rows that the file brings."""
    found = {}
    with contextlib.closing(sqlite3.connect(path)) as connection:
        connection.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1);")
        for database, wals in (("1", ["2", "23"]), ("123", ["4"])):
            connection.executescript("PRAGMA wal_checkpoint(TRUNCATE)")
            found[database] = path.read_bytes()
            for wal in wals:
                connection.executescript(f"INSERT INTO t VALUES({wal[-1]})")
                found[f"{wal}-wal"] = path.with_name(f"{path.name}-wal").read_bytes()
        connection.executescript("PRAGMA journal_mode=DELETE")
        found["1234"] = path.read_bytes()
    return found


# The files in the order of their copies, and the rows afterwards. "!": that copy fails. "rm": the -wal is removed.
CASES = {
    "1 2-wal 1": "12",
    "2-wal 1 1": "12",
    "2-wal 1 4-wal 123": "1234",
    "1 2-wal 1 2-wal 1 23-wal": "123",
    "1 2-wal 23-wal 1": "123",
    "1 2-wal 4-wal 123": "1234",
    "1 23-wal 123 4-wal": "1234",
    "1 2-wal 1234": "1234",
    "1 4-wal !123 rm 123 4-wal": "1234",
    "1 23-wal 1 !2-wal 1": "12",
}
TOOLS = {"cp": ["cp"], "new": ["cp", "--remove-destination"], "rsync": ["rsync", "-I"]}


def test_copy_beside_a_played_wal_has_all_rows_or_fails(workspace, soak):
    cluster = Cluster(workspace, 2).start(hold=7)
    here, there = cluster.leader(), cluster.followers()[0]
    files, source = versions(workspace.base / "source.db"), workspace.base / "file"
    for turn, (tool, command) in enumerate(TOOLS.items()):
        for number, (steps, expected) in enumerate(CASES.items()):
            if not soak and number % len(TOOLS) != turn:  # each case with one tool
                continue
            db = f"{tool}{number}.db"
            for step in steps.split():
                if step == "rm":
                    here.path(f"{db}-wal").unlink()
                    continue
                source.write_bytes(files[step.lstrip("!")])
                result = run([*command, source, here.path(f"{db}-wal" if step.endswith("-wal") else db)])
                assert bool(result.code) == step.startswith("!"), (tool, steps, step, result)
            for node in (there, here):
                with contextlib.closing(sqlite3.connect(node.path(db), timeout=20)) as connection:
                    rows = connection.execute("SELECT group_concat(x, '') FROM t").fetchall()
                assert rows == [(expected,)], (tool, steps)
    assert "remove that file, then copy the database first" in here.log_text()


def rows(node, db):
    with contextlib.closing(sqlite3.connect(node.path(db), timeout=20)) as connection:
        return connection.execute("SELECT group_concat(x, '') FROM t").fetchone()[0]


@pytest.mark.parametrize(("size", "end"), [(1, "stop"), (3, "kill9")])
def test_played_wal_outlasts_a_restart(workspace, size, end):
    cluster = Cluster(workspace, size).start(hold=7)
    node, files = cluster.leader(), versions(workspace.base / "source.db")
    for db, wal in (("equal.db", "2-wal"), ("changed.db", "4-wal"), ("used.db", "2-wal")):
        node.path(db).write_bytes(files["1"])
        node.path(f"{db}-wal").write_bytes(files[wal])
    getattr(node, end)()
    node.start()
    cluster.wait_leader()
    node.path("equal.db").write_bytes(files["1"])
    assert rows(node, "equal.db") == rows(node, "used.db") == "12"
    with pytest.raises(OSError, match=r"busy|Input/output"):
        node.path("changed.db").write_bytes(files["123"])
    node.path("changed.db-wal").unlink()
    node.path("changed.db").write_bytes(files["123"])
    node.path("changed.db-wal").write_bytes(files["4-wal"])
    assert rows(node, "changed.db") == "1234"


def test_wal_is_saved_if_another_node_replaces_its_database(workspace):
    cluster = Cluster(workspace, 2).start(hold=7)
    here, there = cluster.leader(), cluster.followers()[0]
    files, source = versions(workspace.base / "source.db"), workspace.base / "file"
    source.write_bytes(files["123"])
    for tool, command in TOOLS.items():
        here.path(f"{tool}.db").write_bytes(files["1"])
        here.path(f"{tool}.db-wal").write_bytes(files["4-wal"])
        assert not run([*command, source, there.path(f"{tool}.db")]).code
        until("the warning", lambda tool=tool: f"name={tool}.db-wal saved=.dqlitefs/" in here.log_text())
        assert rows(here, f"{tool}.db") == "123"
    assert [path.read_bytes() for path in here.data.glob("**/overwritten-*")] == [files["4-wal"]] * len(TOOLS)


def test_wal_never_leaves_its_node_unreported(workspace):
    cluster = Cluster(workspace, 2).start(hold=7)
    here, there = cluster.leader(), cluster.followers()[0]
    files = versions(workspace.base / "source.db")
    for db in ("alone.db", "alone", "first.db"):
        here.path(f"{db}-wal").write_bytes(files["2-wal"])
    for db in ("first.db", "read.db", "written.db"):
        here.path(db).write_bytes(files["1"])
    for db in ("read.db", "written.db"):
        here.path(f"{db}-wal").write_bytes(files["2-wal"])
    here.path("read.db").open("r+b").close()
    names = ["alone.db", "alone", "first.db", "read.db", "written.db"]
    for db in names:
        there.path(db).write_bytes(files["1"])
    sql(there, "written.db", "INSERT INTO t VALUES(9)", busy_ms=20000)
    for db in names:
        until(f"the warning of {db}", lambda db=db: f"name={db}-wal saved=.dqlitefs/" in here.log_text())
    saved = [*here.data.glob("**/overwritten-*"), *here.data.glob("**/local/alone-wal")]
    assert [path.read_bytes() for path in saved] == [files["2-wal"]] * len(names)
    with pytest.raises(OSError, match="output error"), here.path("open.db-wal").open("wb") as file:
        file.write(files["2-wal"])
        there.path("open.db").write_bytes(files["1"])
        until("the database", here.path("open.db").exists)


@pytest.mark.parametrize("cause", ["open", "transfer"])
def test_played_wal_stays_until_the_first_query(workspace, cause):
    cluster = Cluster(workspace, 3, [LEADER_ONLY]).start(hold=7)
    here, files, source = cluster.leader(), versions(workspace.base / "source.db"), workspace.base / "file"
    source.write_bytes(files["1"])
    names = [f"{name}.db" for name in (*TOOLS, "removed", "queried")]
    for db in names:
        here.path(db).write_bytes(files["1"])
        here.path(f"{db}-wal").write_bytes(files["2-wal"])
    if cause == "transfer":  # a follower makes a -wal of its own
        cluster.have_lead(cluster.followers()[0])
    for db in names:
        sqlite3.connect(here.path(db)).close()
        assert os.listdir(here.mnt).count(f"{db}-wal") == 1
    here.path("removed.db-wal").unlink()
    assert rows(here, "queried.db") == "12"
    here.kill9()
    here.start()
    cluster.have_lead(here)
    ok("ls", "-l", here.mnt)
    for tool, command in TOOLS.items():
        ok(*command, source, here.path(f"{tool}.db"))
        assert rows(here, f"{tool}.db") == "12"
    for db in names:  # the -wal is gone, as on a local disk
        ok("cp", source, here.path(db))
        assert rows(here, db) == "1"
    assert not list(here.data.glob("**/overwritten-*"))


@pytest.fixture(scope="module")
def held():
    with Workspace() as space:
        yield Cluster(space, 2).start(hold=7).nodes


@pytest.fixture(params=[("wal", "-wal"), ("delete", "-journal")], ids=["wal", "journal"])
def copy(request, held, workspace):
    """The name of a new database, that of its side file, and the content of each."""
    (mode, suffix), db = request.param, f"{workspace.base.name}/x.db"
    pair = make_pair(workspace, mode)
    held[0].path(db).parent.mkdir()
    return db, db + suffix, pair["x.db"], pair["x.db" + suffix]


@pytest.mark.soak(
    unless=[
        "wal-nothing-cp",
        "wal-used-rsync",
        "wal-copied elsewhere-cp",
        "journal-nothing-cp",
        "journal-used-rsync",
        "journal-copied elsewhere-cp",
    ]
)
@pytest.mark.parametrize("tool", ["cp", "rsync"])
@pytest.mark.parametrize("before", ["nothing", "used", "copied elsewhere"])
def test_side_file_may_come_first(held, copy, workspace, before, tool):
    (here, there), (db, side, content, side_content), source = held, copy, workspace.base / "file"
    if before == "used":
        sql(here, db, "CREATE TABLE t(x)", busy_ms=20000)
    elif before == "copied elsewhere":
        there.path(db).write_bytes(content)
    for name, data in ((side, side_content), (db, content)):
        source.write_bytes(data)
        ok(*TOOLS[tool], source, here.path(name))
        assert f"other nodes lack its rows name={side}" in here.log_text()
    assert rows(there, db) == rows(here, db) == "12"


def test_update_in_place_cannot_undo_a_played_file(held, copy):
    (here, there), (db, side, content, side_content) = held, copy
    here.path(db).write_bytes(content)
    with here.path(db).open("wb", 0) as file:  # its close commits both
        file.write(content)
        here.path(side).write_bytes(side_content)
    with open_as_sqlite(here.path(db)) as file:
        for change in (lambda: file.write(content), lambda: file.write(content[:4096]), file.truncate):
            with pytest.raises(OSError, match="busy"):
                change()
    with pytest.raises(OSError, match="busy"), here.path(db).open("r+b", 0) as file:
        file.write(content[:4096])
    sql(here, db, "INSERT INTO t VALUES(3, 3)", busy_ms=20000)
    assert rows(there, db) == "123"


def test_connection_never_commits_into_a_file_that_was_copied_after_its_open(held, copy, workspace):
    (here, there), (db, side, content, side_content), source = held, copy, workspace.base / "file"
    here.path(db).write_bytes(content)
    here.path(side).write_bytes(side_content)
    source.write_bytes(side_content)
    with contextlib.closing(sqlite3.connect(here.path(db), timeout=20)) as connection:
        assert run(["cp", source, here.path(side)]).code
        with contextlib.suppress(sqlite3.OperationalError):  # a journal looks hot, and then vanishes
            connection.execute("SELECT x FROM t").fetchall()
        connection.executescript("INSERT INTO t VALUES(3, 3)")
        assert rows(there, db) == "123"


def test_wal_may_come_before_a_rename_to_a_name_that_matches_no_pattern(held, workspace):
    (here, there), files = held, versions(workspace.base / "source.db")
    here.path("data-wal").write_bytes(files["2-wal"])
    here.path(".data.tmp").write_bytes(files["1"])
    here.path(".data.tmp").rename(here.path("data"))
    assert rows(there, "data") == rows(here, "data") == "12"


def test_second_copy_may_truncate_after_its_open(held, copy):
    """As .NET does."""
    (here, there), (db, side, content, side_content) = held, copy
    here.path(db).write_bytes(content)
    here.path(side).write_bytes(side_content)
    with here.path(db).open("r+b", 0) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.truncate()
        file.write(content)
    assert rows(there, db) == rows(here, db) == "12"


def test_query_without_locks_or_open_flags_ends_a_played_file(held, copy):
    """The calls of an SQLite before 3.31. A journal with content would fail a read-only connection."""
    (here, there), (db, side, content, side_content) = held, copy
    here.path(db).write_bytes(content)
    here.path(side).write_bytes(side_content)
    with here.path(db).open("rb"):
        for suffix in ("-journal", "-wal"):
            with contextlib.suppress(FileNotFoundError):
                assert not here.path(db + suffix).stat().st_size
    assert f"name={side} saved=.dqlitefs/" in here.log_text()
    assert rows(there, db) == rows(here, db) == "12"


def test_wal_may_grow_while_the_close_of_a_child_commits_it(workspace):
    # The close syncs the -wal before it commits. However slow that is, the leader must outlast its paused follower.
    cluster = Cluster(workspace, 2, [LEADER_ONLY, "--election-timeout=60000"]).start(hold=7)
    here, there, files = cluster.leader(), cluster.followers()[0], versions(workspace.base / "source.db")
    wait_unwatched(cluster)
    here.path("x.db").write_bytes(files["1"])
    with here.path("x.db-wal").open("wb", 0) as file, ThreadPoolExecutor() as pool:
        before = here.status()["log"]["last_index"]
        file.write(files["2-wal"])
        there.pause()
        try:
            close = pool.submit(os.close, os.dup(file.fileno()))
            until("the commit is on its way", lambda: close.done() or here.status()["log"]["last_index"] > before)
            assert not close.done(), f"the close did not wait for the follower: {close.exception()}"
            file.write(files["23-wal"].removeprefix(files["2-wal"]))
        finally:
            there.resume()
        close.result()
    assert rows(there, "x.db") == rows(here, "x.db") == "123"


def test_played_journal_cannot_be_copied_after_a_later_commit(held, workspace):
    (here, there), pair = held, make_pair(workspace, "delete")
    for suffix in ("", "-journal"):
        here.path(f"later.db{suffix}").write_bytes(pair[f"x.db{suffix}"])
    with here.path("later.db-journal").open("rb"):  # defers the periodic removal
        sql(there, "later.db", "INSERT INTO t VALUES(3, 3)", busy_ms=20000)
        until("the commit", lambda: here.path("later.db").read_bytes() == there.path("later.db").read_bytes())
        with pytest.raises(FileNotFoundError):
            here.path("later.db-journal").read_bytes()
    assert rows(here, "later.db") == "123"
