"""The parts of scripts/bench --costs whose nodes have the options that `dqlitefs setup` gives them."""

import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from harness import PROGRAM, until
from jobs import FILE_BYTES
from places import DISK
from site_load import requests_per_second, start_sites
from spread import THREE
from stage import BASELINE, figures_of, succeed

OPTIONS = ["--mode=single", "--election-timeout=2500"]  # and a secret, which turns on TLS
SLOWER_AT_MOST, STATEMENT_SLOWER_AT_MOST = 1.05, 1.03  # than the baseline
DAY_S = 86400


def setup_options(stage, prefix, program=PROGRAM):
    secret = stage.workspace.base / f"{prefix}.secret"
    succeed(program, "secret", secret)
    return [*OPTIONS, "--commit-interval=0.5", f"--secret={secret}"]


def start_leader(stage, prefix="n", program=PROGRAM):
    return stage.nodes_of(program, prefix, setup_options(stage, prefix, program)).wait_follows()


def start_leaders(stage):
    leaders = {THREE: start_leader(stage)}
    return leaders | ({BASELINE: start_leader(stage, "base", stage.baseline)} if stage.baseline else {})


def places_of(stage, leaders):
    return {DISK: stage.disk} | {place: leader.mnt for place, leader in leaders.items()}


def start_places(stage):
    return places_of(stage, start_leaders(stage))


def last_indexes(leaders):
    return {place: leader.status()["commit_index"] for place, leader in leaders.items()}


def by_turns(words, places, turns, measure):
    """A Run with each place's median of measure(its value). Every other turn has the reverse order."""
    values = {place: [] for place in places}
    for turn in range(turns):
        for place in reversed(places) if turn % 2 else places:
            values[place].append(measure(places[place]))
    return figures_of(words, {place: {"median": statistics.median(its)} for place, its in values.items()})


def compare(stage, words, run, unit="us", most=SLOWER_AT_MOST):
    limit = {"at_most": most} if unit == "us" else {"at_least": round(1 / most, 3)}
    for other, target in ({DISK: {}} | ({BASELINE: limit} if stage.baseline else {})).items():
        figures = run.get(THREE, "median"), run.get(other, "median")
        stage.sheet.compare(f"after setup, {words}: against {other}", *figures, unit, **target)


def usual(stage):
    leaders = start_leaders(stage)
    places = places_of(stage, leaders)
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
            compare(stage, words, stage.measure(options, places), most=STATEMENT_SLOWER_AT_MOST)
    measure_files(stage, leaders)  # last, because later snapshots have to sync its files


def measure_files(stage, leaders):
    """Also counts the entries of the Raft log. A program waits for each of them in turn."""
    places, items = places_of(stage, leaders), stage.scaled(5, 40)
    clones = {top: stage.workspace.base / f"clone{i}" for i, top in enumerate(places.values())}
    works = {
        "an item of a library scan": lambda top: ("scan", top, items),
        "replacing a small file by a rename": lambda top: ("replace", top, "settings.new", items),
        "a git push of one commit": lambda top: ("push", top, clones[top], items // 10 + 1),
    }
    for words, job in works.items():
        for top in places.values():
            stage.job(*job(top))  # makes what the others find
        for _ in stage.runs:
            before, turns = last_indexes(leaders), stage.scaled(2, 8)
            run = by_turns(words, places, turns, lambda top, job=job: stage.job(*job(top))["item"])
            compare(stage, words, run)
            name, *_, count = job(stage.disk)
            done = turns * (count + (name == "replace"))  # which begins with one that it does not time
            for place, index in last_indexes(leaders).items():
                stage.sheet.record(f"after setup, {words}: log entries on {place}", (index - before[place]) / done)


def usual_site(stage):
    authors = start_sites(stage, {place: [top] * 3 for place, top in start_places(stage).items()})
    for _ in stage.runs:
        run = by_turns("django", authors, stage.scaled(2, 16), lambda its: requests_per_second(its, 0.5))
        compare(stage, "requests to a Django site", run, "/s")


def usual_import(stage):
    """Each turn imports a new folder of small files on the leader. The disk gets `cp -a` and `sync`."""
    leaders, files = start_leaders(stage), stage.scaled(8, 1000)

    def cost_us(leader):
        source = Path(tempfile.mkdtemp(dir=stage.workspace.base))
        for number in range(files):
            folder = source / source.name / str(number // 4)
            folder.mkdir(parents=True, exist_ok=True)
            (folder / f"{number}.jpg").write_bytes(os.urandom(FILE_BYTES))
        stage.sync()
        begun = time.monotonic()
        if leader:
            succeed(leader.program, "import", source, leader.mnt)
        else:
            succeed("cp", "-a", source, stage.disk)
            stage.sync()
        return (time.monotonic() - begun) * 1e6 / files

    for _ in stage.runs:
        run = by_turns("import", {DISK: None} | leaders, stage.scaled(2, 8), cost_us)
        compare(stage, "importing a small file", run)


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
