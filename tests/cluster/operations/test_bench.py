"""scripts/bench: what its figures can be trusted for. How large they are is nobody's business here."""

import sys
import xml.etree.ElementTree

import pytest
from harness import TOP, Workspace, sql_file

sys.path.insert(0, str(TOP / "tests" / "bench"))
import plot  # noqa: E402
from figures import NotByTurns, Run, ratio  # noqa: E402
from network import DelayingNetwork  # noqa: E402
from places import Client, spread_over  # noqa: E402
from sheet import Sheet  # noqa: E402


@pytest.fixture
def workspace():
    with Workspace() as made:
        yield made


@pytest.fixture(scope="module")
def client():
    with Workspace() as made:
        yield Client(made)


def test_ratio_of_two_runs_is_refused():
    runs = [Run("commits"), Run("commits")]
    for run in runs:
        run.add("disk", "median", 100.0)
        run.add("mount", "median", 150.0)
    assert ratio(runs[0].get("mount", "median"), runs[0].get("disk", "median")) == 1.5
    with pytest.raises(NotByTurns):
        ratio(runs[0].get("mount", "median"), runs[1].get("disk", "median"))


def test_client_measures_every_place_and_fails_where_one_does(workspace, client):
    folders = {name: workspace.base / name for name in ("a", "b", "c")}
    for folder in folders.values():
        folder.mkdir()
    run = client.measure("commits", ["commit", "--count", 20, "--turn", 3], folders)
    for name in folders:
        assert 0 < run.get(name, "median").value <= run.get(name, "worst").value
    with pytest.raises(AssertionError, match="unable to open"):
        client.measure("commits", ["commit", "--count", 20], folders | {"none": "/nonexistent"})


def test_switch_delays_both_ways(workspace):
    network = DelayingNetwork(workspace, 2)
    network.set_round_trip(20)
    assert network.round_trip_ms() >= 20


def test_plots_are_whole(tmp_path):
    series = {"a": [(1, 0.5), (1000, 90000)], "a & b": [(1, 3)]}
    drawn = [
        plot.lines("<title>", "x", "y", series),
        plot.lines("title", "x", "y", {"flat": [(0, 0), (5, 0)]}, log_x=False, log_y=False),
    ]
    for picture in drawn:
        assert xml.etree.ElementTree.fromstring(picture).tag.endswith("svg")


def test_client_spreads_over_folders_and_counts_refusals(workspace, client):
    folders = [workspace.base / name for name in ("a", "b")]
    for folder in folders:
        folder.mkdir()
    words = ["update", "--clients", 2, "--databases", 2, "--count", 40, "--turn", 10]
    run = client.measure("updates", words, {"both": spread_over(folders)})
    assert [run.get("both", each).value for each in ("operations", "fewest", "refused")] == [40, 20, 0]
    for i, folder in enumerate(folders):  # with the turn that warms up
        assert sql_file(folder / f"bench{i}.db", "SELECT b FROM t") == "30"

    words = ["update", "--clients", 4, "--begin", "deferred", "--file", "shared", "--count", 1, "--turn", 200]
    run = client.measure("updates", words, {"one": folders[0]})
    assert run.get("one", "operations").value + run.get("one", "refused").value == 800


def test_client_fails_if_a_counter_misses_updates(workspace, client):
    """Two folders stand for two nodes that do not share their database."""
    folders = {name: workspace.base / name for name in ("a", "b")}
    for folder in folders.values():
        folder.mkdir()
    words = ["update", "--clients", 2, "--count", 4, "--turn", 2]
    client.measure("updates", words, folders)
    with pytest.raises(AssertionError, match="the counter differs from the number of updates"):
        client.measure("updates", words, {"both": spread_over(folders.values())})


def test_table_has_a_column_for_each_place_and_the_median_of_the_runs():
    table = Sheet().table
    for words, place, value in (("commit", "a", 100), ("commit", "a", 300), ("commit", "a", 110), ("read", "b", 5)):
        run = Run(words)
        run.add(place, "median", value)
        run.add("other", "worst", 1)
        table.add(words, run, "median", "us")
    head, _, *rows = table.markdown()
    assert (head, rows) == ("|  | a | b |", ["| commit, us | 110 | - |", "| read, us | - | 5.00 |"])


def test_sheet_shows_the_range_and_how_often_the_target_was_met():
    sheet = Sheet()
    for mount in (150, 300, 200):
        run = Run("commits")
        run.add("disk", "median", 100)
        run.add("mount", "median", mount)
        sheet.compare("ratio", run.get("mount", "median"), run.get("disk", "median"), "us", at_most=2)
        sheet.subtract("more", run.get("mount", "median"), run.get("disk", "median"), at_least=0.15)
    sheet.record("failed", 0, "%", at_most=0)
    assert [line.cells() for line in sheet.lines.values()] == [
        ["ratio", "1.50 to 3.00", "at most 2", "2 of 3", "200 vs 100 us"],
        ["more", "0.05 to 0.20 ms", "at least 0.15", "1 of 3", "200 vs 100 us"],
        ["failed", "0 %", "at most 0", "1 of 1", ""],
    ]
