"""In the mode single, one log entry carries the name and the content of a small local file that is renamed."""

import pytest

from harness import Cluster, Workspace, sql, sql_file
from interpreters import Program


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield Cluster(workspace, options=["--mode=single", "--local=*.lock"]).start()


def test_rename_costs_one_entry_beside_its_own(three):
    leader, there = three.leader(), three.followers()[0].path("d/f")
    program = Program(leader)
    program.do("mkdir('d'); chdir('d')")
    for text in "old", "", "new":
        program.do(f"fd = open('f.lock', O_WRONLY | O_CREAT | O_EXCL, 0o640); write(fd, b'{text}'); close(fd)")
        before, modified = leader.status()["commit_index"], program.value("stat('f.lock').st_mtime_ns")
        program.do("rename('f.lock', 'f')")
        assert leader.status()["commit_index"] - before == 2
        assert there.read_text() == text and program.value("listdir()") == ["f"]
        assert (there.stat().st_mode & 0o777, there.stat().st_mtime_ns) == (0o640, modified)


def test_open_file_continues_as_its_target(three):
    program = Program(three.leader())
    program.do("fd = open('open.lock', O_WRONLY | O_CREAT); write(fd, b'one'); rename('open.lock', 'open')")
    program.do("write(fd, b' two'); close(fd)")
    assert three.followers()[0].path("open").read_text() == "one two"


def test_small_database_still_becomes_one(three):
    leader = three.leader()
    sql_file(leader.workspace.base / "source.db", "CREATE TABLE t AS SELECT 1")
    leader.path("app.lock").write_bytes((leader.workspace.base / "source.db").read_bytes())
    leader.path("app.lock").rename(leader.path("app"))
    sql(leader, "app", "INSERT INTO t VALUES(2)")
    assert sql(three.followers()[0], "app", "SELECT count(*) FROM t", busy_ms=10000) == "2"
