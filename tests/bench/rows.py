"""The main table of scripts/bench: three nodes without options, beside the mode single, the disk and the peers.

Programs run on the leader unless a column says otherwise. Each part has nodes of its own.
"""

import os
import statistics
import subprocess
import time
from collections.abc import Callable
from contextlib import closing
from itertools import count, pairwise
from pathlib import Path

import peers
import pytest
from application import RAILS_MMAP_SIZE, measure
from figures import Run
from fuse_requests import recorded
from harness import PROGRAM, TOP, Cluster, Connection, Node, Writer
from jobs import ROW_BYTES, connect, create
from media import failover_ms, seconds_of, write_tree
from places import DEFAULT, DISK, FLOOR, SINGLE, build, system_sqlite
from site_load import requests_per_second, start_sites
from spread import assert_none_refused
from stage import BASELINE, Stage, by_turns, figures_of, folder, leaders_of, succeed
from turns import Place, place_of, spent_by
from unchanged import CACHED_AFTER_S
from usual import SLOWER_AT_MOST

FOLLOWER, CONFIRMED = "a follower", "dqlite after a write"
AS_BEFORE = {(SINGLE, BASELINE): SLOWER_AT_MOST}
SPEEDTEST1 = TOP / "build" / "third-party" / "sqlite" / "upstream" / "speedtest1.c"
ROWS = 1000  # that selects choose from
FILE, DEEP_FILE = "site/static/img/logo.svg", "deep/" * 12 + "logo.svg"
Targets = dict[tuple[str, str], float | None]


def show(stage: Stage, words: str, run: Run, targets: Targets = {}, statistic="median", unit="us") -> None:
    """A row of the table, and the ratios of those pairs of places that were measured.

    A target limits how many times as long the first place takes."""
    stage.sheet.table.add(words, run, statistic, unit)
    for (place, other), most in ({(DEFAULT, DISK): None, (SINGLE, DISK): None} | targets).items():
        figures = run.get(place, statistic), run.get(other, statistic)
        target = {"at_least": round(1 / most, 3)} if most and unit == "/s" else {"at_most": most}
        if all(figures):
            stage.sheet.compare(f"{words}: {place} against {other}", *figures, unit, **target)


def folders_of(stage: Stage, clusters: dict[str, Cluster], **more: Path) -> dict[str, Path]:
    """One directory deep, as an application's files usually are."""
    found = {place: top / "app" for place, top in (leaders_of(clusters) | {DISK: stage.disk} | more).items()}
    succeed("mkdir", *found.values())
    return found


def pinned_follower(cluster: Cluster) -> Node:
    """Keeps the leadership where it is, because it would move to a follower that commits."""
    leader, (new, follower) = cluster.wait_follows(), cluster.followers()
    succeed(PROGRAM, "transfer", leader.mnt, "--to", new.address, "--keep", 3600)
    assert cluster.wait_follows() is new, "another node leads"
    return follower


def commits(stage: Stage) -> None:
    places = folders_of(stage, stage.both_modes(with_baseline=True))
    others = {FLOOR: stage.floor()} | peers.start(stage.workspace)  # the floor syncs no rollback journal
    words = ["commit", "--turn", stage.scaled(10, 50), "--count"]
    for _ in stage.runs:
        run = stage.measure([*words, stage.scaled(50, 2000)], places | others)
        targets = {(DEFAULT, SINGLE): 1.1, (DEFAULT, "etcd"): 0.5, (DEFAULT, "dqlite"): None}
        show(stage, "commit, WAL", run, targets | AS_BEFORE)
        stage.sheet.table.add("commit, WAL, 99th percentile", run, "p99", "us")
        run = stage.measure([*words, stage.scaled(50, 1000), "--file", "normal", "--synchronous", "normal"], places)
        show(stage, "commit, WAL, synchronous=NORMAL", run, AS_BEFORE)
        run = stage.measure([*words, stage.scaled(20, 500), "--file", "delete", "--journal", "delete"], places)
        show(stage, "commit, DELETE", run, AS_BEFORE)


def read_by_turns(stage: Stage, words: list, places: dict) -> Run:
    return stage.measure([*words, "--slice", 20, "--seconds", stage.scaled(0.04, 0.4)], places)


def selects(stage: Stage) -> None:
    clusters = stage.both_modes(with_baseline=True)
    places = folders_of(stage, clusters, **{FLOOR: stage.floor()})
    written = places | {FOLLOWER: folder(clusters[DEFAULT].leader(), "other")}
    for journal in ("wal", "delete"):
        options = ["--file", journal, "--journal", journal, "--rows", ROWS, "--count", 1, "--turn", 1]
        stage.measure(["commit", *options], written)
    places[FOLLOWER] = clusters[DEFAULT].followers()[0].path("other")
    others = peers.start(stage.workspace)
    if "dqlite" in others:
        others[CONFIRMED] = others["dqlite"].replace("dqlite:", "dqlite-confirmed:")
    time.sleep(CACHED_AFTER_S)
    targets = {(DEFAULT, FLOOR): 1.1, (DEFAULT, "etcd"): 0.5, (DEFAULT, CONFIRMED): 0.5, (DEFAULT, "dqlite"): None}
    for _ in stage.runs:
        for journal in ("wal", "delete"):
            words = ["select", "--file", journal, "--rows", stage.scaled(10, ROWS)]
            show(stage, f"select, {journal.upper()}", read_by_turns(stage, words, places | others), targets | AS_BEFORE)
            run = read_by_turns(stage, ["visit", "--file", journal], places)
            show(stage, f"a connection for each read, {journal.upper()}", run, {(DEFAULT, FLOOR): None})


def fewest_requests(work: Callable[[], object]) -> float:
    """The lowest mean of some turns, because a lease can lapse."""

    def mean() -> float:
        with recorded(warm_up=work) as sent:
            for _ in range(20):
                work()
        return len(sent) / 20

    try:
        return min(mean() for _ in range(5))
    except pytest.skip.Exception as reason:
        raise AssertionError(reason) from None


def requests(stage: Stage) -> None:
    """Counts, which need no quiet machine. Of three databases each, because a node does not always cache the name."""
    top, read = folder(stage.three_nodes().wait_follows(), "app"), "SELECT b FROM t WHERE a = 1"

    def visit() -> None:
        with closing(connect(path)) as db:
            db.execute(read).fetchall()

    time.sleep(CACHED_AFTER_S)
    for number, (journal, targets) in enumerate(3 * [("WAL", (7, 2, 50)), ("DELETE", (40, 4, 21))]):
        with closing(create(path := top / f"{number}.db", journal)) as db:
            found = {"commit": fewest_requests(lambda: db.execute("REPLACE INTO t VALUES(1, randomblob(100))"))}
            found["select"] = fewest_requests(lambda: db.execute(read).fetchall())
        found["connection"] = fewest_requests(visit)
        for (work, mean), most in zip(found.items(), targets):
            stage.sheet.record(f"FUSE requests of a {work}, {journal}", mean, at_most=most)


def files(stage: Stage) -> None:
    clusters = stage.both_modes(with_baseline=True)
    tops = folders_of(stage, clusters)
    for top in [*tops.values(), clusters[DEFAULT].leader().path("other")]:
        for file in (FILE, DEEP_FILE):
            stage.job("site", top / file)
    tops_to_read = tops | {FOLLOWER: clusters[DEFAULT].followers()[0].path("other")}
    places = {place: f"files:{top}" for place, top in tops_to_read.items()}
    time.sleep(CACHED_AFTER_S)
    stat = {(DEFAULT, DISK): 3, (FOLLOWER, DISK): 3} | AS_BEFORE
    works = {
        "stat, 4 directories deep": (["stat", "--file", FILE], stat),
        "stat, 13 directories deep": (["stat", "--file", DEEP_FILE], stat),
        "stat of a missing name": (["missing", "--file", f"{FILE}.gz"], {}),
        "open, read 5 KB, close": (["read", "--file", FILE], {(DEFAULT, SINGLE): 1.2}),
        "listing ten files": (["list", "--file", os.path.dirname(FILE)], {}),
    }

    def replace(top: Path) -> float:
        return stage.job("replace", top, "settings.new", stage.scaled(5, 40))["item"]

    for _ in stage.runs:
        for words, (options, targets) in works.items():
            show(stage, words, read_by_turns(stage, options, places), targets)
        show(stage, "replacing a small file", by_turns("replace", tops, stage.scaled(1, 5), replace))


def writers(stage: Stage) -> None:
    """Eight clients without a pause. etcd's inserts are independent, so only they can share a write to the disk."""
    folders, others = folders_of(stage, stage.both_modes()), peers.start(stage.workspace)
    works = {
        "8 clients raise one counter": (["update", "--file", "counter"], folders | others),
        "8 clients insert into one database": (["commit", "--file", "one"], folders | others),
        "8 clients insert into 8 databases": (["commit", "--file", "each", "--databases", 8], folders),
    }
    crowd = ["--clients", 8, "--slice", stage.scaled(250, 500), "--seconds", stage.scaled(0.25, 1.5)]
    for _ in stage.runs:
        for words, (options, places) in works.items():
            run = stage.measure([*options, *crowd], places)
            assert_none_refused(run, places)
            show(stage, words, run, {(DEFAULT, "etcd"): None, (DEFAULT, "dqlite"): None}, "per second", "/s")


def nodes(stage: Stage) -> None:
    """A commit on a follower, and one on the leader while a follower has the database open."""
    cluster = stage.three_nodes()
    follower, leader = pinned_follower(cluster), cluster.wait_follows()
    beside, alone = "beside an idle connection on a follower", "alone on the leader"
    places = {alone: folder(leader, "alone"), beside: folder(leader, "beside")}
    places["on a follower"] = folder(follower, "own")
    stage.measure(["commit", "--count", 1, "--turn", 1], places)
    with Connection(follower, "beside/bench0.db", 20000) as idle:
        idle.execute("SELECT max(a) FROM t")
        for _ in stage.runs:
            run = stage.measure(["commit", "--count", stage.scaled(100, 2000), "--turn", 100], places)
            for place, most in ((beside, 1.15), ("on a follower", None)):
                figures = run.get(place, "median"), run.get(alone, "median")
                stage.sheet.compare(f"a commit {place}, against one {alone}", *figures, "us", at_most=most)


def busy(stage: Stage) -> None:
    """Beside programs that never pause, one for each CPU."""
    places = folders_of(stage, stage.both_modes())
    stage.workspace.children += [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(os.cpu_count())]
    for _ in stage.runs:
        for work, times in (("commit", stage.scaled(20, 500)), ("select", stage.scaled(200, 10000))):
            run = stage.measure([work, "--count", times, "--turn", times // 10], places)
            show(stage, f"{work} beside busy programs, WAL", run)


def workloads(stage: Stage, works: dict[str, tuple[list, float | None]]) -> None:
    """`works` has the arguments of workloads.py, and the default's target against the disk."""
    places = {place: place_of(cluster.wait_follows()) for place, cluster in stage.both_modes().items()}
    places[DISK] = Place(stage.disk, stage.disk)
    for _ in stage.runs:
        for words, (work, most) in works.items():
            run = measure(stage, {name: (place, work) for name, place in places.items()})
            show(stage, words, run, {(DEFAULT, DISK): most}, "time")
            stage.sheet.table.add(f"{words}: CPU with the leader's", run, "cpu", "us")


def speedtest(stage: Stage) -> None:
    program = str(build(stage.workspace, "speedtest1", [SPEEDTEST1], "-w", system_sqlite()))
    size, targets = stage.scaled(1, 10), {"wal": 2.3, "delete": 3.3}
    workloads(stage, {f"speedtest1, {it.upper()}": (["speedtest1", program, it, size], targets[it]) for it in targets})


def applications(stage: Stage) -> None:
    megabytes, times = stage.scaled(1, 20), stage.scaled(10, 200)
    works = {
        "a site with Rails' pragmas": ["site", megabytes, times, "wal", RAILS_MMAP_SIZE],
        "a connection for each write": ["requests", times],
        f"a load of {megabytes} MB, WAL": ["load", megabytes, "wal"],
        "a migration, WAL": ["rewrite", megabytes, "wal", "migration"],
        "VACUUM, DELETE": ["rewrite", megabytes, "delete", "vacuum"],
        "VACUUM INTO": ["rewrite", megabytes, "wal", "vacuum_into"],
        "the backup API": ["rewrite", megabytes, "wal", "backup"],
    }
    workloads(stage, {words: (work, None) for words, work in works.items()})


def site(stage: Stage) -> None:
    """Django in three Gunicorn servers behind HAProxy."""
    folders = {place: [top] * 3 for place, top in folders_of(stage, stage.both_modes(with_baseline=True)).items()}
    everywhere = "a server on each node"
    folders[everywhere] = [node.mnt for node in stage.three_nodes("each").nodes]
    authors = start_sites(stage, folders)
    for _ in stage.runs:
        run = by_turns("django", authors, stage.scaled(1, 10), lambda its: requests_per_second(its, 0.5))
        show(stage, "requests to a Django site", run, {(everywhere, DISK): None} | AS_BEFORE, unit="/s")


def write_database(stage: Stage, top: Path, size: float) -> Path:
    top.mkdir(parents=True)
    stage.job("large_database", top / "large.db", round(size / ROW_BYTES))
    return top


def commands(stage: Stage) -> None:
    """Each against the usual tool for the same files on the disk. `import` ends when a majority has its files."""
    cluster = stage.three_nodes()
    mount, numbers = cluster.wait_follows().mnt, count()
    megabytes, many = stage.scaled(2, 100), stage.scaled(20, 2000)
    inputs = {f"{megabytes} MB": stage.disk / "large", f"{many:,} files": stage.disk / "many"}
    write_database(stage, stage.disk / "large" / "app", megabytes * 1e6)
    write_tree(stage.disk / "many" / "app", many)

    def fresh(command: list) -> float:
        """In ms, once the nodes are idle. None stands for a new path, because ext4 can be slow to reuse inodes."""
        is_import = command[1] == "import"
        if is_import:
            succeed("rm", "-rf", mount / "app")
        cluster.wait_caught_up()
        for node in cluster.nodes:
            spent_by(node.process.pid)
        stage.sync()
        seconds = seconds_of(*(word or stage.disk / f"copy{next(numbers)}" for word in command))
        return 1000 * (seconds if is_import else seconds + seconds_of("sync", "--file-system", stage.disk))

    for _ in stage.runs:
        for (size, source), most in zip(inputs.items(), (4, None)):
            copy = ["cp", "-a", source, None]
            works = {
                "import": ([PROGRAM, "import", source, mount], copy, most),
                "export": ([PROGRAM, "export", mount, None], copy, None),
                "backup": ([PROGRAM, "backup", mount, None], ["tar", "-C", source, "-cf", None, "."], None),
            }
            for name, (ours, theirs, target) in works.items():
                run = by_turns(name, {DEFAULT: ours, DISK: theirs}, stage.scaled(1, 3), fresh)
                show(stage, f"{name} of {size}", run, {(DEFAULT, DISK): target}, unit="ms")


def large_import(stage: Stage) -> None:
    """Into one node, since three on one disk would measure that disk."""
    mount, mib = stage.one_node(), stage.scaled(1, 150)
    small, large = (write_database(stage, stage.disk / str(size), size << 20) for size in (mib, 10 * mib))

    def import_seconds(source: Path) -> float:
        succeed("rm", "-f", mount / "large.db")
        stage.sync()
        return seconds_of(PROGRAM, "import", source, mount)

    for _ in stage.runs:
        usual = statistics.median(import_seconds(small) for _ in range(3))
        run = figures_of("import", {"small": {"time": usual}, "large": {"time": import_seconds(large)}})
        words = f"import of ten times {mib} MiB into one node, against {mib} MiB"
        stage.sheet.compare(words, run.get("large", "time"), run.get("small", "time"), "s", at_most=11)


def failover(stage: Stage) -> None:
    clusters = stage.both_modes()
    for _ in stage.runs:
        run = by_turns("failover", clusters, stage.scaled(1, 5), lambda cluster: failover_ms(stage, cluster))
        show(stage, "from kill -9 of the leader to a commit elsewhere", run, unit="ms")


def reload(stage: Stage) -> None:
    """The longest time between two commits of a program while a node reloads. Each node has a writer and a database."""
    cluster = stage.three_nodes()
    writers = [Writer([node], f"{node.name}.db", "--once", "--rows", 1, "--pause-ms", 4) for node in cluster.nodes]
    for _ in stage.runs:
        spans = []
        for turn in range(stage.scaled(3, 100)):
            node = cluster.wait_follows() if turn % 2 else cluster.followers()[0]
            began = time.monotonic()
            succeed(PROGRAM, "reload", node.mnt)
            for writer in writers:
                writer.wait_acks(2)
            spans.append((cluster.nodes.index(node), began, time.monotonic()))
        commits = [[ack[3] for ack in writer.acks()] for writer in writers]
        pauses = {"on that node": [], "on the other nodes": []}
        for reloaded, began, ended in spans:
            gaps = [max(b - a for a, b in pairwise(at) if began < b and a < ended) for at in commits]
            pauses["on that node"].append(1000 * gaps.pop(reloaded))
            pauses["on the other nodes"].append(1000 * max(gaps))
        for place, values in pauses.items():
            values.sort()
            stage.sheet.record(f"a reload's pause {place}, p50", statistics.median(values), "ms")
            stage.sheet.record(f"a reload's pause {place}, p99", values[len(values) * 99 // 100], "ms", at_most=1000)
    for writer in writers:
        writer.stop()


PARTS = (commits, selects, requests, files, writers, nodes, busy, speedtest, applications, site, commands)
MAIN = {part.__name__: part for part in (*PARTS, large_import, failover, reload)}
