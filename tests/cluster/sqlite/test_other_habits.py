"""An engine that writes SQLite's format with other habits gets a commit or an error. Another format is refused."""

import os
import shutil

import pytest

from harness import PROGRAM, PYTHON, WORKERS, Connection, Node, run, sql, sql_file
from modes import each_mode

ROWS = "SELECT count(*), sum(n) FROM t"
FILL = """CREATE TABLE t(n, pad); WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20)
    INSERT INTO t SELECT 1, zeroblob(900) FROM n;"""
CHANGE = "BEGIN; UPDATE t SET n = 2; INSERT INTO t SELECT * FROM t; COMMIT"
BEFORE, AFTER = "20|20", "40|80"
COMMITTED = [
    "end-remove",
    "end-truncate",
    "end-zero-byte",
    "end-zeros-split",
    "end-zeros-reversed",
    "end-other-magic",
    "end-inside-magic",
    "end-remove-open no-locks",
    "records-merged",
    "records-split",
    "records-reversed",
    "header-last records-merged end-truncate",
    "pages-reversed",
    "pages-split",
    "pages-split pages-reversed",
    "sync-other",
    "no-journal",
    "no-journal pages-split pages-reversed",
    "no-journal unlock-first sync-other",
    "no-journal no-locks",
]
REFUSED = [
    "end-cut-header",
    "end-cut-records",
    "end-remove-open",
    "header-split",
    "records-merged no-locks end-truncate",
    "no-journal sync-other",
    "no-journal no-locks pages-reversed",
    "no-journal no-locks pages-split",
]


@pytest.fixture
def images(shared_cluster, db, tmp_path):
    """The leader has the database. Returns its image, and that after CHANGE."""
    leader, before, after = shared_cluster.wait_leader(), tmp_path / "before", tmp_path / "after"
    sql(leader, db, FILL)
    for image in (before, after):
        assert run(["cp", leader.path(db), image]).code == 0
    sql_file(after, CHANGE)
    return before, after


def commit(cluster, db, images, habits):
    result = run([PYTHON, WORKERS / "other_engine.py", cluster.wait_leader().path(db), *images, *habits.split()])
    assert not result.err
    return result.out.strip()


def check_everywhere(cluster, db, rows):
    for node in (*cluster.followers(), cluster.wait_leader()):
        assert sql(node, db, f"PRAGMA integrity_check; {ROWS}", busy_ms=5000) == f"ok\n{rows}"


def set_versions(image, write, read):
    with open(image, "r+b") as file:
        os.pwrite(file.fileno(), bytes([write, read]), 18)


@each_mode
@pytest.mark.parametrize("habits", COMMITTED)
def test_commit_with_other_habits_reaches_every_node(shared_cluster, db, images, habits, mount_mode):
    assert commit(shared_cluster, db, images, habits) == "committed"
    check_everywhere(shared_cluster, db, AFTER)


@each_mode
@pytest.mark.parametrize("habits", REFUSED)
def test_commit_that_cannot_be_judged_fails(shared_cluster, db, images, habits, mount_mode):
    assert commit(shared_cluster, db, images, habits) in ("EPERM", "EIO", "EBUSY")
    check_everywhere(shared_cluster, db, BEFORE)


@each_mode
@pytest.mark.parametrize("habits", ["", "records-merged", "records-reversed", "header-last"])
def test_writer_without_locks_undoes_no_commit_that_it_has_missed(shared_cluster, db, images, habits, mount_mode):
    sql(shared_cluster.wait_leader(), db, "UPDATE t SET n = 5")
    assert commit(shared_cluster, db, images, f"no-locks end-truncate {habits}") == "EPERM"
    check_everywhere(shared_cluster, db, "20|100")


def test_checkpoint_in_pieces_fails_and_loses_nothing(shared_cluster, db, tmp_path):
    program = """import os, sys
page = open(sys.argv[1] + "-wal", "rb").read()[32 + 24 :][:4096]
os.pwrite(os.open(sys.argv[1], os.O_RDWR), page[:2048], 0)"""
    leader = shared_cluster.wait_leader()
    with Connection(leader, db) as writer:
        for statement in ("PRAGMA journal_mode=WAL", *FILL.split(";")[:2]):
            writer.execute(statement)
        assert "not permitted" in run([PYTHON, "-c", program, leader.path(db)]).err
        writer.execute("UPDATE t SET n = 5")
    check_everywhere(shared_cluster, db, "20|100")


@pytest.mark.parametrize("habits", ["", "no-journal", "pages-split pages-reversed"])
@pytest.mark.parametrize("versions", [(255, 255), (3, 3), (1, 2)], ids=["mvcc", "wal2", "mixed"])
def test_switch_to_a_foreign_format_is_refused(shared_cluster, db, images, habits, versions):
    set_versions(images[1], *versions)
    assert commit(shared_cluster, db, images, habits) == "EIO"
    lines = [line for line in shared_cluster.wait_leader().log_text().splitlines() if f"database={db}" in line]
    assert any("version {}/{}".format(*versions) in line and "keeps its format" in line for line in lines)
    check_everywhere(shared_cluster, db, BEFORE)


def test_database_in_a_foreign_format_is_exported_as_the_refusal_says(node, tmp_path):
    before, after = tmp_path / "before", tmp_path / "after"
    sql(node, "a.db", FILL)
    sql_file(before, FILL)
    shutil.copy(before, after)
    sql_file(after, CHANGE)
    for image in (before, after):
        set_versions(image, 255, 255)
    assert run(["cp", before, node.path("a.db")]).code == 0
    assert run([PYTHON, WORKERS / "other_engine.py", node.path("a.db"), before, after, "no-journal"]).out == "EIO\n"
    assert "copy it out with 'dqlitefs export'" in node.log_text()

    exported = run([PROGRAM, "export", node.mnt, tmp_path / "exported"])
    assert exported.code == 0, exported
    assert (tmp_path / "exported/a.db").read_bytes() == before.read_bytes()
    backed_up = run([PROGRAM, "backup", node.mnt, tmp_path / "backup"])
    assert backed_up.code == 0, backed_up


def test_copy_in_a_foreign_format_is_refused_where_its_other_files_would_be_local(workspace, tmp_path):
    node = Node(workspace, "n1", options=["--files=local"]).start()
    sql_file(tmp_path / "a.db", FILL)
    set_versions(tmp_path / "a.db", 255, 255)
    assert "Input/output error" in run(["cp", tmp_path / "a.db", node.mnt]).err
    assert "version 255/255" in node.log_text()
