"""The parts of scripts/bench --costs that compare commits and selects of the default with a variant of it."""

import gluster as glusterfs
import peers
from places import DEFAULT
from stage import Stage, leaders_of, succeed

# The client runs as root, for whom every search passes the whole table.
MAP = [f"--map-{kind}={700 + i}:{800 + i}" for kind in ("user", "group") for i in range(4)]


def against_default(stage: Stage, places: dict) -> None:
    for _ in stage.runs:
        for work, count in (("commit", stage.scaled(20, 1000)), ("select", stage.scaled(200, 10000))):
            run = stage.measure([work, "--count", count, "--turn", count // 20], places)
            for place in (each for each in places if each != DEFAULT):
                figures = run.get(place, "median"), run.get(DEFAULT, "median")
                stage.sheet.compare(f"{work}: {place} against {DEFAULT}", *figures, "us")


def fallbacks(stage: Stage) -> None:
    """What a node loses without io_uring and without FUSE passthrough. The default fails where one is missing."""
    off = ["--io-uring=off", "--passthrough=off", "--fuse-uring=off"]
    variants = {DEFAULT: ["--io-uring=on", "--passthrough=on"], **{each: [each] for each in off}, "all off": off}
    clusters = {place: stage.three_nodes(f"v{i}n", options) for i, (place, options) in enumerate(variants.items())}
    against_default(stage, leaders_of(clusters))


def layouts(stage: Stage) -> None:
    """What mapped IDs cost, and a subdirectory that is bound to another path."""
    places = leaders_of({DEFAULT: stage.three_nodes(), "mapped IDs": stage.three_nodes("mapped", MAP)})
    inside, bind = places[DEFAULT] / "var-lib-app", stage.workspace.base / "app"
    succeed("mkdir", inside, bind)
    succeed("mount", "--bind", inside, bind)  # the workspace unmounts it
    against_default(stage, places | {"a bound subdirectory": bind})


def gluster(stage: Stage) -> None:
    assert glusterfs.is_unpacked(peers.FOLDER), "there is no GlusterFS to compare with: add --install-peers"
    places = leaders_of({DEFAULT: stage.three_nodes()})
    against_default(stage, places | {"GlusterFS": glusterfs.start(stage.workspace, peers.FOLDER)})
