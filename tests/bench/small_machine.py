"""The part of scripts/bench --costs about a database that fits into memory once, but not twice.

The kernel caches a database for the mount, and again for its backing file. The leader's daemon and the application
share a control group with a memory limit. The disk gets the same limit, and both are measured without one too.
"""

from application import start
from figures import ratio
from memory_limit import limited
from places import DISK
from spread import THREE
from stage import Stage
from turns import Place, by_turns, place_of

DATABASE_MB, MEMORY_MB = 300, 512
LIMITED, LIMITED_DISK = f"{THREE}, limited", f"{DISK}, limited"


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
        run = by_turns(stage, sides, stage.scaled(1, 3) if words == "five scans" else 1)
        times = {name: run.get(name, "time") for name in places}
        words = f"{DATABASE_MB} MB in {MEMORY_MB} MB, {words}"
        stage.sheet.compare(f"{words}: time against {DISK}", times[LIMITED], times[LIMITED_DISK], "us")
        slowdowns = ratio(times[LIMITED], times[THREE]), ratio(times[LIMITED_DISK], times[DISK])
        words += f": the limit's slowdown against that of {DISK}"
        stage.sheet.record(words, slowdowns[0] / slowdowns[1], at_most=1.5, sides=slowdowns)


def small_machine(stage: Stage) -> None:
    other = stage.workspace.base / "limited"
    other.mkdir()
    name = stage.workspace.base.name
    with limited(f"{name}-disk", MEMORY_MB) as on_disk, limited(f"{name}-mount", MEMORY_MB) as on_mount:
        places = {DISK: Place(stage.disk, stage.disk), LIMITED_DISK: Place(other, other, prefix=on_disk)}
        places[THREE] = place_of(start(stage, "n").leader())
        places[LIMITED] = place_of(start(stage, "small", prefixes=[on_mount, (), ()]).leader(), on_mount)
        for _ in stage.runs:
            measure(stage, places)
