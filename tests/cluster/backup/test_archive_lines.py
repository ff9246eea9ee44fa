"""A restore gives the right data or refuses, beside other clusters and under wrong clocks."""

import json
import re
import time

import pytest

import archive_clocks
from archive_clocks import Archiving, archive_row, insert, refusal, rows, start
from archives import files, metrics, restore, wait_archive
from conditions import provokes, seen_everywhere
from former_data import at_former_addresses, fixtures, unpack
from harness import PROGRAM, Cluster, run, sql, until

offset_clock = archive_clocks.offset_clock  # a fixture
clock = archive_clocks.clock  # a fixture

DAY = 86400


@pytest.fixture
def store(workspace):
    (workspace.base / "store").mkdir()
    return workspace.base / "store"


def offered(store, *options):
    """The rows of each restore that the refusal names."""
    ways = re.findall(r"--line \w{8}(?: --to \d+)?|--to \d+", refusal(store, *options))
    return {rows(store, *way.split()) for way in ways}


def test_trial_copy_and_unrelated_cluster_must_be_named(workspace, node, store):
    trial, stranger = start(workspace, "trial"), start(workspace, "stranger")
    archive_row(node, store, "order")
    assert restore(store, trial.mnt).code == 0
    archive_row(node, store, "later")
    archive_row(trial, store, "trial")
    assert offered(store) == {"order,later", "order,trial"}
    assert re.search(r"^line \w{8} forks from \w{8} at log index \d+$", restore(store, "--spans").out, re.M)
    assert restore(store, "--check").code == 1
    result = restore(store, stranger.mnt, "--if-empty", "--if-exists")
    assert result.code == 1 and "--line" in result.err and not list(stranger.mnt.iterdir()), result
    archive_row(stranger, store, "other")
    assert offered(store, "--line", "00000000") == {"order,later", "order,trial", "other"}
    assert restore(store, stranger.mnt, "--line", "123").code == 2


def test_time_chooses_the_cluster_that_was_set_up_again_but_not_for_another_mount(workspace, node, clock, store):
    again = start(workspace, "again")
    insert(node, "previous")
    with Archiving(node, store) as archiver:
        before = archiver.moment(clock)
    insert(again, "good")
    with Archiving(again, store) as archiver:
        then = archiver.moment(clock)
        archiver.commit("mistake")
    line = re.search(r"that time lies in line (\w{8})", refusal(store, "--to", then))[1]
    assert rows(store, "--to", then, "--line", line) == "good"
    assert "(until " in refusal(store) and "--line" in refusal(store, "--to", before)
    assert "give --line" in restore(store, node.mnt, "--to", then, "--force").err
    assert restore(store, again.mnt, "--to", then, "--force").code == 0
    assert [sql(each, "a.db", "SELECT group_concat(x) FROM t") for each in (node, again)] == ["previous", "good"]
    archive_row(node, store, "still alive")
    assert "give --line" in refusal(store, "--to", then)


def test_time_does_not_choose_the_trial_copy_of_a_cluster_whose_archiver_has_stopped(workspace, node, clock, store):
    trial = start(workspace, "trial")
    archive_row(node, store, "order")
    assert restore(store, trial.mnt).code == 0
    archive_row(node, store, "later")
    insert(trial, "trial")
    with Archiving(trial, store) as archiver:
        then = archiver.moment(clock)
        archiver.commit("mistake")
    assert "give --line" in refusal(store, "--to", then)
    assert "give --line" in restore(store, node.mnt, "--to", then, "--force").err
    assert restore(store, trial.mnt, "--to", then, "--force").code == 0
    assert sql(trial, "a.db", "SELECT group_concat(x) FROM t") == "order,trial"


def test_archiver_without_a_base_follows_its_node_into_another_cluster(workspace, store):
    cluster = Cluster(workspace, 2).start()
    survivor, late = cluster.wait_follows(), cluster.followers()[0]
    insert(survivor, "kept")
    for node in cluster.nodes:
        node.kill9()
    archiving = Archiving(late.start(), store)
    wait_archive(late, "the archiver is connected", lambda each: each["running"])
    assert run([PROGRAM, "recover", "--data", survivor.data, "--yes"], 60).code == 0
    late.kill9()
    late.data.rename(late.dir / "previous")
    late.start(survivor.start().address)
    with archiving:
        pass
    assert rows(store) == "kept"


@provokes("archive-shared")
def test_idle_production_and_its_trial_both_warn(workspace, store):
    production, trial = start(workspace, "production"), start(workspace, "trial")
    upload = ["--command", f'cp "$1" {store}', "--list", f"ls {store}"]
    insert(production, "order")
    with Archiving(production, production.dir / "spool", *upload):
        assert wait_archive(production, "it is uploaded", lambda each: each["until"])["other_lines"] == 0
        assert restore(store, trial.mnt).code == 0
        insert(trial, "trial")
        with Archiving(trial, trial.dir / "spool", *upload):
            for node in (production, trial):
                line = wait_archive(node, "it warns", lambda each: each["other_lines"])["line"]
                assert metrics(node)["other_lines"] == 1 and "so a restore needs --line" in node.text_status()
                assert node.status()["archives"][0]["problem_kind"] == "other-lines"
                seen_everywhere([node], "archive-shared")
                assert "archiver-failing" not in {each["name"] for each in node.status()["conditions"]}
    assert offered(store) == {"order", "order,trial"} and rows(store, "--line", line) == "order,trial"


def test_rebuilt_and_recovered_clusters_continue_one_whose_clock_was_ahead(workspace, clock, store):
    """As in the Helm chart, the node that restores is not the node that archives."""
    clock.set(DAY)
    lost = start(workspace, "lost", clock.prefix)
    insert(lost, "lost")
    with Archiving(lost, store) as archiver:
        then = archiver.moment(clock)
    cluster = Cluster(workspace, 2).start()
    leader, survivor = cluster.wait_follows(), cluster.followers()[0]
    assert restore(store, leader.mnt, "--if-empty", "--if-exists").code == 0
    archive_row(survivor, store, "rebuilt")
    assert rows(store) == "lost,rebuilt"
    for node in cluster.nodes:
        node.kill9()
    assert run([PROGRAM, "recover", "--data", survivor.data, "--yes"], 60).code == 0
    survivor.start()
    until("the node leads", lambda: survivor.status()["leads"])
    archive_row(survivor, store, "recovered")
    assert rows(store) == "lost,rebuilt,recovered" and rows(store, "--to", then) == "lost"
    assert restore(store, "--spans").out.count(" continues ") == 2
    child, parent = re.search(r"line (\w{8}) continues (\w{8})", restore(store, "--spans").out).groups()
    assert f"for its later commits, give --line {child}" in restore(store, store.with_name("out"), "--line", parent).err


def test_clock_that_jumps_expires_nothing_and_each_time_keeps_its_state(workspace, clock, store):
    node = start(workspace, "n1", clock.prefix)
    insert(node, 0)
    moments = {}
    with Archiving(node, store, "--keep", "30") as archiver:
        first = archiver.written()
        for value, days in enumerate((0, 365, 730, 1, -365), 1):
            clock.set(days * DAY)
            archiver.commit(value)
            moments[archiver.moment(clock)] = ",".join(map(str, range(value + 1)))
        assert len(files(store, "base")) > 1
    assert first <= archiver.written()
    assert {moment: rows(store, "--to", moment) for moment in moments} == moments
    assert "clock stepped over it" in refusal(store, "--to", f"@{int(time.time()) + 100 * DAY}")


def test_start_with_a_slow_clock_hides_no_earlier_time(workspace, clock, store):
    node = start(workspace, "n1", clock.prefix)
    moments = []
    for value, days in enumerate((0, -365, 0)):
        clock.set(days * DAY)
        insert(node, value)
        with Archiving(node, store, "--keep", "30") as archiver:
            moments.append(archiver.moment(clock))
    assert [rows(store, "--to", moment) for moment in moments] == ["0", "0,1", "0,1,2"]


def test_time_that_the_clock_showed_twice_is_refused_with_both(workspace, clock, store):
    node = start(workspace, "n1", clock.prefix)
    insert(node, 1)
    with Archiving(node, store) as archiver:
        twice, then = archiver.moment(clock), time.time()
        clock.set(-DAY)
        archiver.commit(2)
        clock.set(int(then - time.time()) - 2)
        archiver.moment(clock)
        until("the clock has shown it again", lambda: clock.now() > then)
        archiver.moment(clock)
    assert offered(store, "--to", twice) == {"1", "1,2"}


def test_lag_grows_after_a_step_back(workspace, clock, store):
    node = start(workspace, "n1", clock.prefix)
    insert(node, 1)
    with Archiving(node, node.dir / "spool", "--command", f'cp -t {store} "$1"', exit_code=1):
        wait_archive(node, "it is uploaded", lambda each: each["until"])
        clock.set(-3600)
        store.rename(store.with_name("away"))
        insert(node, 2)
        until("the lag grows", lambda: metrics(node)["lag_seconds"] >= 2, 60)
    node.stop()
    node.start()
    assert metrics(node)["lag_seconds"] >= 2


def test_store_that_replaces_nothing_shows_the_loss_of_its_newest_file(node, clock, store):
    insert(node, 1)
    upload = f'[ -e {store}/"${{1##*/}}" ] || cp "$1" {store}'
    with Archiving(node, node.dir / "spool", "--command", upload) as archiver:
        until("an idle mark is uploaded", lambda: any(store.glob("*-idle.json")), 60)
        archiver.commit(2)
        quiet = archiver.moment(clock)
    assert rows(store, "--to", quiet) == "1,2"
    files(store, "log")[-1][2].unlink()
    assert offered(store) == {"1"}


def test_age_of_a_base_outlasts_a_restart_of_the_archiver(node, store):
    archive_row(node, store, 1)
    insert(node, 2)
    with Archiving(node, store, "--base-every", "100ms"):
        until("there is a second base", lambda: len(files(store, "base")) == 2, 60)
    archive_row(node, store, 3)
    (ages,) = store.glob("*-ages")
    old, new = files(store, "base")
    assert json.loads(ages.read_text())[::2] == [old[1], new[1]]
    ages.write_text(json.dumps([old[1], 32 * DAY * 1000, new[1], 31 * DAY * 1000]))
    insert(node, 4)
    with Archiving(node, store, "--keep", "30"):
        until("the first base has expired", lambda: files(store, "base")[0] == new, 60)
    assert rows(store) == "1,2,3,4"


@pytest.mark.parametrize("fixture", fixtures("successor-*"))
def test_archive_of_a_release_restores_and_continues(workspace, fixture):
    """It holds a lost cluster and its successor, up to 0.3.0 without a record of that."""
    (node,) = at_former_addresses(workspace, 1).nodes
    index, store = unpack(fixture, node.dir)["index_of_1"], node.dir / "store"
    assert rows(store) == "lost,1,2,rebuilt,1,2" and rows(store, "--to", str(index)) == "lost,1,2,rebuilt,1"
    spans = sorted(line.split()[1:3] for line in restore(store, "--spans").out.splitlines()[1:3])
    assert [rows(store, "--to", moment) for moment in spans[0]] == ["lost", "lost,1,2"]
    # The fixture ages, and no base is to be due for that.
    archive_row(node.start().wait_settled(), store, 3, "--base-every", "100000")
    assert rows(store) == "lost,1,2,rebuilt,1,2,3" and len(files(store, "base")) == 2
