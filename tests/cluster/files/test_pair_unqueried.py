"""An open without a query does not take the side file from a database that is copied next."""

import sqlite3

import pytest
import test_pairs
from harness import PROGRAM, Cluster, run
from test_pair_rivals import connect
from test_pairs import FILL, make_pair, ok, put, rows

places = test_pairs.places


def assert_copies_fail(source, place):
    target = place / "x.db"
    for command in (
        ["cp", source, target],
        ["cp", "-f", source, target],
        ["rsync", "-I", source, target],
        ["dd", f"if={source}", f"of={target}", "bs=1M", "conv=notrunc"],
    ):
        result = run(command, timeout=60)
        assert result.code and "busy" in result.err, result


def other_database(workspace):
    ok("sqlite3", workspace.base / "x.db", FILL)
    return workspace.base / "x.db"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_database_is_overwritten_only_after_a_query_on_any_node(places, workspace, mode):
    pair, source = make_pair(workspace, mode), other_database(workspace)
    for reader in places:
        put(places[0], pair)
        with connect(places[0]):
            for place in places:  # this is no query, and must not hide one
                run(["stat", place / "x.db-journal", place / "x.db-wal"])
        for place in places[:2]:
            assert_copies_fail(source, place)
        assert rows(reader) == "1,2"
        ok("cp", source, places[1])
        assert rows(places[0]) == "1"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_both_files_can_be_copied_again(places, workspace, mode):
    pair = make_pair(workspace, mode)
    put(places[0], pair)
    sqlite3.connect(places[0] / "x.db").close()
    put(places[0], dict(reversed(pair.items())))
    sqlite3.connect(places[0] / "x.db").close()
    (places[0] / "x.db").unlink()
    put(places[0], pair)
    assert rows(places[1]) == "1,2"


def test_follower_that_never_writes_is_asked_while_a_node_is_down(workspace):
    cluster = Cluster(workspace, 3, ["--follow-writer=off"]).start()
    leader, (opener, lost) = cluster.leader(), cluster.followers()
    pair, source = make_pair(workspace, "delete"), other_database(workspace)
    put(leader.mnt, pair)
    assert rows(lost.mnt) == "1,2"
    lost.kill9()
    put(leader.mnt, pair)
    sqlite3.connect(opener.path("x.db")).close()
    assert_copies_fail(source, leader.mnt)
    assert rows(opener.mnt) == "1,2"
    ok("cp", source, leader.mnt)
    assert rows(opener.mnt) == "1"


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_export_and_backup_count_as_queries(node, workspace, mode):
    pair, source = make_pair(workspace, mode), other_database(workspace)
    for command, *names in (["export"], ["backup", "x.db"]):
        put(node.mnt, pair)
        ok(PROGRAM, command, node.mnt, workspace.base / command, *names)
        ok("cp", source, node.mnt)
        assert rows(node.mnt) == "1"
