"""Below format level 8, a side file between two copies may belong to either."""

import contextlib
import sqlite3

import pytest
from harness import LEADER_ONLY, Cluster, run, sql, until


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


def test_copy_beside_a_played_wal_has_all_rows_or_fails(workspace):
    cluster = Cluster(workspace, 2).start(hold=7)
    here, there = cluster.leader(), cluster.followers()[0]
    files, source = versions(workspace.base / "source.db"), workspace.base / "file"
    for tool, command in TOOLS.items():
        for number, (steps, expected) in enumerate(CASES.items()):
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
def test_copy_fails_if_the_daemon_has_removed_its_wal(workspace, cause):
    cluster = Cluster(workspace, 3, [LEADER_ONLY]).start(hold=7)
    here, files, source = cluster.leader(), versions(workspace.base / "source.db"), workspace.base / "file"
    source.write_bytes(files["1"])
    for db in ("cp.db", "rsync.db"):
        here.path(db).write_bytes(files["1"])
        here.path(f"{db}-wal").write_bytes(files["2-wal"])
        if cause == "open":
            here.path(db).open("r+b").close()
    if cause == "transfer":
        cluster.have_lead(cluster.followers()[0])
        for db in ("cp.db", "rsync.db"):
            here.path(db).read_bytes()
        cluster.have_lead(here)
    for tool in ("cp", "rsync"):
        db = f"{tool}.db"
        until("the removal", lambda db=db: f"name={db}-wal saved=.dqlitefs/" in here.log_text())
        assert run([*TOOLS[tool], source, here.path(db)]).code
        assert rows(here, db) == "12"
        assert not run([*TOOLS[tool], source, here.path(db)]).code  # SQLite has ended the -wal, as on a local disk
        assert rows(here, db) == "1"
    assert "remove the database, then copy both files again" in here.log_text()
