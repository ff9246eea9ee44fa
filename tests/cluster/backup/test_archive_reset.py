"""A cluster starts again, from a snapshot of its machine or empty, beside the archive of its past."""

import re
import shutil
import subprocess

import pytest

import archive_clocks
from archive_clocks import Archiving, archive_row, insert, refusal, rows, start
from archives import restore, wait_archive
from harness import PROGRAM, run, sql, sql_file

clock = archive_clocks.clock  # a fixture
offset_clock = archive_clocks.offset_clock  # a fixture


def abandon_rows(node, store, spool, has_log=True):
    """Two archivers store rows after a gap. Returns a snapshot of the state in `spool`, and the last index."""
    snapshot, other = store.with_name("snapshot"), store.with_name("other")
    insert(node, "common")
    with Archiving(node, spool) as archiver:
        if has_log:
            archiver.commit("logged")
    node.stop()
    assert run(["cp", "-a", node.data, snapshot], 60).code == 0
    node.start()
    insert(node, "abandoned")
    sql(node, "a.db", "INSERT INTO t VALUES('abandoned');" * 20)
    with Archiving(node, store) as first, Archiving(node, other):
        last = first.commit("abandoned")
    shutil.copytree(other, store, dirs_exist_ok=True)
    return snapshot, last


def reset(node, snapshot):
    node.stop()
    shutil.rmtree(node.data)
    snapshot.rename(node.data)
    node.start()
    insert(node, "current")


def test_archiver_marks_a_store_that_is_ahead_of_its_cluster(workspace, node):
    store, spool = workspace.base / "store", workspace.base / "spool"
    snapshot, abandoned = abandon_rows(node, store, spool)
    reset(node, snapshot)
    with Archiving(node, spool, "--command", f'cp "$1" {store}', "--list", f"ls {store}") as archiver:
        current = archiver.commit("too")
        wait_archive(node, "it warns", lambda each: each["other_lines"] and "reset or copied" in each["problem"])
    assert "two copies of one cluster" in refusal(store)
    assert rows(store, "--to", str(current)) == "common,logged,current,too"
    assert rows(store, "--to", str(abandoned)).endswith("abandoned")


@pytest.mark.parametrize("has_log", [pytest.param(True, marks=pytest.mark.soak), False])
def test_times_and_terms_across_a_gap_refuse(workspace, node, has_log):
    store, spool = workspace.base / "store", workspace.base / "spool"
    snapshot, abandoned = abandon_rows(node, store, spool, has_log)
    reset(node, snapshot)
    archive_row(node, spool, "same term")
    shutil.copytree(spool, store, dirs_exist_ok=True)
    current, last = re.search(r"--to (\d+) if .* were reset, or --to (\d+)", refusal(store)).groups()
    assert rows(store, "--to", current).endswith("current,same term")
    assert rows(store, "--to", last).endswith("abandoned")
    node.stop()
    node.start()
    archive_row(node, spool, "later term")
    shutil.copytree(spool, store, dirs_exist_ok=True)
    result = restore(store, workspace.base / "out", "--to", str(abandoned))
    assert result.code == 1 and "two copies of one cluster" in result.err, result
    assert not list(workspace.base.glob("out/*"))


def test_terms_refuse_a_reset_that_has_set_the_clock_back(workspace, clock):
    store, spool = workspace.base / "store", workspace.base / "spool"
    clock.set(0)
    node = start(workspace, "reset", clock.prefix)
    snapshot, _ = abandon_rows(node, store, spool)
    clock.set(-3600)
    reset(node, snapshot)
    node.stop()
    node.start()
    archive_row(node, spool, "later term")
    shutil.copytree(spool, store, dirs_exist_ok=True)
    result = restore(store, workspace.base / "out")
    assert result.code == 1 and "two copies of one cluster" in result.err, result


def test_two_archivers_that_agree_do_not_hide_another_history(workspace, node):
    store, spool, longer = (workspace.base / name for name in ("store", "spool", "longer"))
    snapshot, _ = abandon_rows(node, store, spool)
    shutil.copytree(spool, longer)
    archive_row(node, longer, "abandoned")
    shutil.copytree(longer, store, dirs_exist_ok=True)
    assert rows(store).endswith("abandoned")
    reset(node, snapshot)
    archive_row(node, spool, "too")
    shutil.copytree(spool, store, dirs_exist_ok=True)
    assert "two copies of one cluster" in refusal(store)


def test_archived_marker_of_the_restore_is_no_rival(workspace, node):
    store, rebuilt = workspace.base / "store", start(workspace, "rebuilt")
    archive_row(node, store, "lost")
    archiver = subprocess.Popen([PROGRAM, "archive", rebuilt.mnt, store])
    workspace.children.append(archiver)
    late = f"until [ $(ls {store} | grep -c origin.json$) = 2 ]; do sleep 0.1; done; ls {store}"
    result = restore(rebuilt.mnt, "--if-empty", "--list", late, "--fetch", f'cp {store}/"$1" "$2"')
    assert result.code == 0, result
    insert(rebuilt, "rebuilt")
    archiver.terminate()
    assert archiver.wait(60) == 0
    assert rows(store) == "lost,rebuilt"


def test_if_empty_tells_that_a_damaged_database_fails_it_only_once(workspace, node):
    store, rebuilt = workspace.base / "store", start(workspace, "rebuilt")
    sql_file(workspace.base / "b.db", "CREATE TABLE t(x UNIQUE)")
    sound = (workspace.base / "b.db").read_bytes()
    node.path("b.db").write_bytes(sound[:-4096] + b"\xff" * 4096)  # the index's page
    archive_row(node, store, "sound")
    result = restore(store, rebuilt.mnt, "--if-empty")
    assert result.code == 1 and "b.db" in result.err and "the next --if-empty will exit with 0" in result.err, result
    assert restore(store, rebuilt.mnt, "--if-empty").code == 0
