"""The parts of scripts/bench --costs whose nodes have the options that `dqlitefs setup` gives them."""

import statistics
import subprocess

from harness import PROGRAM, until
from places import DISK, Nodes
from site_load import requests_per_second, start_sites
from spread import THREE
from stage import BASELINE, figures_of, succeed

OPTIONS = ["--mode=single", "--election-timeout=2500"]  # and a secret, which turns on TLS
SLOWER_AT_MOST = 1.05  # than the baseline
DAY_S = 86400


def start_leader(stage, prefix="n", program=PROGRAM):
    secret = stage.workspace.base / f"{prefix}.secret"
    succeed(program, "secret", secret)
    nodes = Nodes(stage.workspace, prefix, [*OPTIONS, f"--secret={secret}"])
    for node in nodes.cluster.nodes:
        node.program = str(program)
    return nodes.start().cluster.wait_follows()


def start_places(stage):
    places = {DISK: stage.disk, THREE: start_leader(stage).mnt}
    return places | ({BASELINE: start_leader(stage, "base", stage.baseline).mnt} if stage.baseline else {})


def by_turns(words, places, turns, measure):
    """A Run with each place's median of measure(its value). Every other turn has the reverse order."""
    values = {place: [] for place in places}
    for turn in range(turns):
        for place in reversed(places) if turn % 2 else places:
            values[place].append(measure(places[place]))
    return figures_of(words, {place: {"median": statistics.median(its)} for place, its in values.items()})


def compare(stage, words, run, unit="us"):
    limit = {"at_most": SLOWER_AT_MOST} if unit == "us" else {"at_least": round(1 / SLOWER_AT_MOST, 3)}
    for other, target in ({DISK: {}} | ({BASELINE: limit} if stage.baseline else {})).items():
        figures = run.get(THREE, "median"), run.get(other, "median")
        stage.sheet.compare(f"after setup, {words}: against {other}", *figures, unit, **target)


def usual(stage):
    places, items = start_places(stage), stage.scaled(5, 100)
    commit = ["commit", "--count", stage.scaled(50, 3000), "--turn", 50]
    select = ["select", "--count", stage.scaled(500, 50000), "--turn", 500]
    works = {
        "commit with synchronous=FULL": [*commit, "--file", "full"],
        "commit with synchronous=NORMAL": [*commit, "--file", "normal", "--synchronous", "normal"],
        "commit with journal_mode=DELETE": [*commit, "--file", "delete", "--journal", "delete"],
        "point select, WAL": [*select, "--file", "full"],
        "point select, DELETE": [*select, "--file", "delete"],
    }
    for _ in stage.runs:
        for words, options in works.items():
            compare(stage, words, stage.measure(options, places))
    for _ in stage.runs:  # last, because later snapshots have to sync its files
        run = by_turns("scan", places, stage.scaled(2, 10), lambda top: stage.job("scan", top, items)["item"])
        compare(stage, "an item of a library scan", run)


def usual_site(stage):
    authors = start_sites(stage, {place: [top] * 3 for place, top in start_places(stage).items()})
    for _ in stage.runs:
        run = by_turns("django", authors, stage.scaled(2, 16), lambda its: requests_per_second(its, 0.5))
        compare(stage, "requests to a Django site", run, "/s")


def daily_growth(stage, leader, folder, rate):
    """In bytes of the disk, without the base backup."""
    archiver = subprocess.Popen([PROGRAM, "archive", leader.mnt, folder], stderr=subprocess.DEVNULL)
    stage.workspace.children.append(archiver)
    until("the archive has a base", lambda: any(folder.glob("*-base-*.zst")), 60)
    seconds = stage.job("steady", leader.path("app.db"), rate, stage.scaled(2, 60))["seconds"]
    archiver.terminate()  # it writes the remaining commits
    assert archiver.wait(60) == 0, "the archiver has failed"
    return sum(path.stat().st_blocks * 512 for path in folder.glob("*-log-*.zst")) / seconds * DAY_S


def archive(stage):
    leader = start_leader(stage)
    stage.job("steady", leader.path("app.db"), 100, 1)
    for run in stage.runs:
        for rate in (1, 100):
            grown = daily_growth(stage, leader, stage.disk / f"archive-{run}-{rate}", rate)
            stage.sheet.record(f"an archive's growth in a day, with one-row commits at {rate}/s", grown / 1e6, "MB")
