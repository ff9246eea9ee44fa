"""Nodes with the options that `dqlitefs setup` gives them, and the part `archive` of scripts/bench --costs."""

import subprocess

from harness import PROGRAM, until
from spread import THREE
from stage import BASELINE, succeed

OPTIONS = ["--mode=single", "--election-timeout=2500"]  # and a secret, which turns on TLS
SLOWER_AT_MOST = 1.05  # than the baseline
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
