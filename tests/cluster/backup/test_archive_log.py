"""`dqlitefs log ARCHIVE` lists the commits, each with the options of `restore` that undo it."""

import json
import re
import shutil
import time
from datetime import datetime

import pytest

from archive_clocks import insert, rows
from archives import Archiver, files, now
from copies import dqlitefs, fails, succeeds
from former_data import fixtures, unpack
from harness import PROGRAM, run, sql, sql_file


def parsed(result):
    return [json.loads(line) for line in result.out.splitlines()]


def changes(*words):
    return parsed(succeeds("log", *words, "--json"))


def undo_options(*words):
    return [found.split() for found in re.findall(r"--to \d+(?: --line \w+)?", succeeds("log", *words).out)]


def archive_rows(workspace, node, *values):
    """Archives each row in a file of its own, after a base with the row 0."""
    insert(node, 0)
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    for value in values:
        insert(node, value)
        archiver.wait_has(node.status()["commit_index"])
    assert archiver.end() == 0
    return archiver.folder


def test_line_names_the_writer_and_restores_the_state_just_before_it(workspace, cluster):
    first, second, third = cluster.nodes
    sql(first, "a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x); CREATE TABLE large(x); INSERT INTO t VALUES(0)")
    cluster.wait_shown("a.db")
    archiver = Archiver(workspace, third, workspace.base / "archive")
    archiver.wait_base()
    began = now()
    large = "BEGIN; INSERT INTO t VALUES(2); INSERT INTO large VALUES(randomblob(3e6)); COMMIT"
    sql(first, "a.db", f"INSERT INTO t VALUES(1); {large}", busy_ms=20000)
    sql(second, "a.db", "INSERT INTO t VALUES(3); DELETE FROM t WHERE x; INSERT INTO t VALUES(4)", busy_ms=20000)
    ended = now()
    assert archiver.end() == 0

    listed = changes(archiver.folder)
    writers = [first.status()["node"]] * 2 + [second.status()["node"]] * 3
    assert [(c["type"], c["database"], c["node"]) for c in listed] == [("commit", "a.db", w) for w in writers]
    assert [c["bytes"] > 3e6 for c in listed] == [False, True, False, False, False]
    times = [began[:23] + "Z", *(c["time"] for c in listed), ended]
    assert times == sorted(times, key=datetime.fromisoformat)
    ways = undo_options(archiver.folder)
    assert ways == [["--to", str(c["before"])] for c in listed]
    assert [rows(archiver.folder, *way) for way in ways] == ["0", "0,1", "0,1,2", "0,1,2,3", "0"]
    line = succeeds("log", archiver.folder).out.splitlines()[1]
    assert line.split() == [times[1], writers[0], str(listed[0]["bytes"]), *ways[0], "commit", "a.db"]


def test_names_are_those_of_the_time(workspace, node):
    node.path("d").mkdir()
    for name in ("d/a.db", "b.db"):
        sql(node, name, "CREATE TABLE t(x)")
    archiver = Archiver(workspace, node, workspace.base / "archive")
    archiver.wait_base()
    attach = f"ATTACH '{node.path('b.db')}' AS b"
    sql(node, "d/a.db", f"{attach}; BEGIN; INSERT INTO t VALUES(1); INSERT INTO b.t VALUES(1); COMMIT")
    node.path("d").rename(node.path("e\n\x1b"))
    node.path("b.db").rename(node.path("c.db"))
    sql(node, "c.db", "INSERT INTO t VALUES(2)")
    node.path("c.db").unlink()
    assert archiver.end() == 0

    def told(*options):
        return [(c["type"], c.get("database") or c["directory"]) for c in changes(archiver.folder, *options)]

    assert told("--only", "d") == told("--only", "d/a.db") == [("commit", "d/a.db"), ("rename", "d")]
    assert told("--only", "b.db") == [("commit", "b.db"), ("rename", "b.db")]
    assert told("--only", "c.db") == [("rename", "b.db"), ("commit", "c.db"), ("unlink", "c.db")]
    assert succeeds("log", archiver.folder, "--only", "c").out.startswith("0 listed; the archive ends at 2")
    text = succeeds("log", archiver.folder).out
    assert len(text.splitlines()) == len(told()) + 2 and "\x1b" not in text
    ways = undo_options(archiver.folder)
    assert ways[0] == ways[1]
    succeeds("restore", archiver.folder, workspace.base / "out", *ways[-1])
    assert sql_file(workspace.base / "out/c.db", "SELECT sum(x) FROM t") == "3"


def test_limits_and_a_remote(workspace, node):
    archive = archive_rows(workspace, node, 1, 2, 3)
    listed = changes(archive)
    assert len(listed) == 3
    for key in ("time", "index"):
        middle = str(listed[1][key])
        assert changes(archive, "--since", middle) == listed[1:]
        assert changes(archive, "--until", middle) == listed[:2]
    assert changes(archive, "--until", "2001-01-01 00:00") == changes(archive, "--since", "2101-01-01 00:00") == []
    assert changes("--list", f"ls {archive}", "--fetch", f'cp {archive}/"$1" "$2"') == listed
    fails("has no line", "log", archive, "--line", "00000000")
    fails("there is no base backup", "log", node.mnt)
    fails("cannot read", "log", archive / "missing")
    assert run(["sh", "-c", '"$0" log "$1" >/dev/full', PROGRAM, archive]).code == 1
    for wrong in ("--since soon", "--since 9 --until 8", "--list ls", "--only ../a", "--data .", "more"):
        assert dqlitefs("log", archive, *wrong.split()).code == 2, wrong


def test_commit_in_a_hole_has_its_time(workspace, node):
    archive = archive_rows(workspace, node, 1)
    insert(node, 2)
    node.path("folder").mkdir()
    ended = now()
    time.sleep(2.1)  # a hole begins at 2 s
    archiver = Archiver(workspace, node, archive)
    archiver.wait_has(node.status()["commit_index"])
    assert archiver.end() == 0
    fails("'dqlitefs log'", "restore", archive, workspace.base / "out", "--to", ended)
    *_, commit, mkdir, _ = succeeds("log", archive, "--until", ended).out.splitlines()
    assert re.match(r"\S+Z .* commit a.db", commit) and re.match(r"\S+Z\? .* mkdir folder", mkdir)
    assert rows(archive, *commit.split()[3:5]) == "0,1"


def test_list_continues_after_a_lost_or_damaged_file(workspace, node):
    archive = archive_rows(workspace, node, 1, 2, 3)
    early, (_, lost, _) = changes(archive), [path for *_, path in files(archive, "log")[-3:]]
    lost.write_bytes(lost.read_bytes()[:-40])
    assert parsed(fails(lost.name, "log", archive, "--json")) == early[:1]
    assert changes(archive, "--until", str(early[0]["index"])) == early[:1]
    lost.unlink()
    assert parsed(fails("lacks the log's entries", "log", archive, "--json")) == early[:1]

    node.stop()
    node.start().wait_settled()  # a running node would give its previous snapshot for the next base
    archive.rename(workspace.base / "early")
    late = changes(archive_rows(workspace, node, 4))
    shutil.copytree(workspace.base / "early", archive, dirs_exist_ok=True)
    assert parsed(fails("the list lacks the entries", "log", archive, "--json")) == early[:1] + late
    assert changes(archive, "--since", str(late[-1]["index"])) == late[-1:]
    assert rows(archive, "--to", str(late[-1]["before"])) == "0,1,2,3,0"
    base = files(archive, "base")[0][2]
    base.write_bytes(b"damaged")
    assert parsed(fails(base.name, "log", archive, "--json")) == late


@pytest.mark.parametrize("fixture", [f for f in fixtures("backups-*") if "15e9c18" not in str(f)])  # no archiver
def test_archive_of_each_release_is_listed(tmp_path, fixture):
    unpack(fixture, tmp_path / "release")
    archive = tmp_path / "release/archive"
    (commit,) = [c for c in changes(archive, "--only", "log/d22a") if c["type"] == "commit"]
    assert (commit["database"], commit["node"]) == ("log/d22a/fa", None)
    for to, size in ((commit["before"], 0), (commit["index"], 10)):
        succeeds("restore", archive, tmp_path / str(to), "--to", str(to))
        assert (tmp_path / str(to) / "log/d22a/fa").stat().st_size == size


@pytest.mark.parametrize("fixture", fixtures("successor-*"))
def test_each_line_of_history_is_listed_and_named(tmp_path, fixture):
    unpack(fixture, tmp_path / "release")
    store = tmp_path / "release/store"
    ways = undo_options(store)
    assert undo_options(store, *ways[0][2:]) + undo_options(store, *ways[-1][2:]) == ways
    counts = [len(rows(store, *way).split(",")) for way in ways]
    assert len(counts) == 4 and counts == sorted(set(counts))
