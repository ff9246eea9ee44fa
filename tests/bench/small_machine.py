"""The part of scripts/bench --costs about a database that fits into memory once, but not twice.

The kernel caches a database for the mount, and again for its backing file. The leader's daemon and the application share
a control group with a memory limit. The disk gets the same limit, and both are measured without one too.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from application import start
from figures import ratio
from harness import until
from places import DISK
from spread import THREE
from stage import Stage, succeed
from turns import Place, by_turns, place_of

DATABASE_MB, MEMORY_MB = 300, 512
LIMITED, LIMITED_DISK = f"{THREE}, limited", f"{DISK}, limited"


def memory_controller() -> tuple[Path, str]:
    """The nearest control group whose children can have a memory limit, and the name of that setting."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in groups:
        return Path("/sys/fs/cgroup/memory" + groups["memory"]), "memory.limit_in_bytes"
    own = Path("/sys/fs/cgroup" + groups[""])
    for group in (own, *own.parents):
        if (control := group / "cgroup.subtree_control").exists() and "memory" in control.read_text().split():
            return group, "memory.max"
    raise AssertionError("no control group has the memory controller")


@contextmanager
def limited(stage: Stage, name: str) -> Iterator[list[str]]:
    """Gives the prefix of a command that runs within MEMORY_MB. At the end, kills what still runs there."""
    parent, setting = memory_controller()
    group = parent / f"{stage.workspace.base.name}-{name}"
    group.mkdir()
    try:
        (group / setting).write_text(str(MEMORY_MB * 1_000_000))
        yield ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', str(group)]
    finally:
        for pid in (group / "cgroup.procs").read_text().split():
            os.kill(int(pid), 9)
        until(f"{group} is empty", lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()


def measure(stage: Stage, places: dict[str, Place]) -> None:
    works = {
        "a load": lambda _: ["load", stage.scaled(3, DATABASE_MB), "wal"],
        "five scans": lambda backing: ["reads", "scan", 5, backing],
        "400,000 random reads": lambda backing: ["reads", "random", stage.scaled(1, 20), backing],
    }
    for words, work in works.items():
        sides = {}
        for name, place in places.items():
            workload, *arguments = work(place.backing / "large.db")
            sides[name] = place, [workload, place.folder / "large.db", *arguments]
        run = by_turns(stage, sides, 1 if words == "a load" else stage.scaled(1, 3))
        times = {name: run.get(name, "time") for name in places}
        words = f"{DATABASE_MB} MB in {MEMORY_MB} MB, {words}"
        stage.sheet.compare(f"{words}: time against {DISK}", times[LIMITED], times[LIMITED_DISK], "us")
        slowdowns = ratio(times[LIMITED], times[THREE]), ratio(times[LIMITED_DISK], times[DISK])
        words += f": the limit's slowdown against that of {DISK}"
        stage.sheet.record(words, slowdowns[0] / slowdowns[1], at_most=1.5, sides=slowdowns)


def small_machine(stage: Stage) -> None:
    other = stage.workspace.base / "limited"
    succeed("mkdir", other)
    with limited(stage, "disk") as on_disk, limited(stage, "mount") as on_mount:
        places = {DISK: Place(stage.disk, stage.disk), LIMITED_DISK: Place(other, other, prefix=on_disk)}
        places[THREE] = place_of(start(stage, "n").leader())
        places[LIMITED] = place_of(start(stage, "small", prefixes=[on_mount, (), ()]).leader(), on_mount)
        for _ in stage.runs:
            measure(stage, places)
