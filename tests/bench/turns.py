"""Runs a workload of workloads.py at several places by turns, and adds what each place's daemon has spent on it."""

import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from figures import Run
from harness import Node
from stage import Session, Stage, figures_of, process_cpu_us

QUIET_S, QUIET_US = 0.05, 2000  # a daemon is idle if it uses less than that processor time in that time


@dataclass(frozen=True)
class Place:
    folder: Path
    backing: Path  # the folder on the disk that stores its files
    daemon: int | None = None  # the process that serves the application
    prefix: Sequence[str] = ()  # of the application's command


def place_of(node: Node, prefix: Sequence[str] = ()) -> Place:
    return Place(node.mnt, node.data, node.process.pid, prefix)


def spent_by(daemon: int | None) -> dict[str, float]:
    """Waits until the daemon is idle. Returns its processor time in us, and the bytes that it has read."""
    if daemon is None:
        return {"daemon": 0, "read": 0}
    for _ in range(200):
        before = process_cpu_us(daemon)
        time.sleep(QUIET_S)
        if process_cpu_us(daemon) - before < QUIET_US:
            return {"daemon": process_cpu_us(daemon), "read": int(Path(f"/proc/{daemon}/io").read_text().split()[1])}
    raise AssertionError("the daemon does not become idle")


def step(session: Session) -> dict[str, float]:
    session.send("")
    return session.receive()


def take_turn(stage: Stage, place: Place, session: Session) -> dict[str, float]:
    step(session)
    stage.sync()
    before = spent_by(place.daemon)
    figures = step(session)
    figures |= {name: value - before[name] for name, value in spent_by(place.daemon).items()}
    return figures | {"cpu": figures["cpu"] + figures["daemon"]}


def by_turns(stage: Stage, sides: dict[str, tuple[Place, Sequence[object]]], turns: int) -> Run:
    """`sides` has a place and the arguments of workloads.py for each name. Every other turn has the reverse order.

    The figures are medians: "time", "cpu" (the application and the daemon) and "daemon" in us, "read" in bytes, and
    those of the workload.
    """
    sessions = {
        name: Session(stage.workspace, *words, program="workloads.py", prefix=place.prefix)
        for name, (place, words) in sides.items()
    }
    found: dict[str, list[dict[str, float]]] = {name: [] for name in sides}
    for turn in range(turns):
        for name in reversed(sides) if turn % 2 else sides:
            found[name].append(take_turn(stage, sides[name][0], sessions[name]))
    for session in sessions.values():
        session.process.communicate(timeout=60)
        assert session.process.returncode == 0, "a workload has failed"
    medians = {
        name: {key: statistics.median(each[key] for each in its) for key in its[0]} for name, its in found.items()
    }
    return figures_of("workload", medians)
