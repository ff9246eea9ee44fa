"""The parts of scripts/bench --spread: what programs notice when they run on several nodes instead of one machine."""

import statistics
import time

from harness import Connection
from network import DelayingNetwork
from places import DISK, spread_over
from stage import Session, figures_of, folder, resident_kib
from supervised import Site

ROUND_TRIPS_MS = [0, 1, 10]
ONE, THREE = "one node", "three nodes"
FORWARDING_MS = 0.3  # what a commit on a follower may cost beyond one round trip
STALL = 100  # times a mean commit


def everywhere(cluster, name):
    return spread_over(folder(node, name) for node in cluster.nodes)


def clusters_by_round_trip(stage):
    """Yields (words, the measured round trip in ms, a cluster). Without a delay, the nodes use the loopback interface,
    because the delaying switch takes processor time."""
    cluster = stage.three_nodes()
    yield "0 ms", 0, cluster
    for node in cluster.nodes:
        node.kill9()
    network = DelayingNetwork(stage.workspace, 3)
    cluster = stage.three_nodes("far", hosts=network.hosts, prefixes=network.prefixes())
    for ms in stage.scaled([1], ROUND_TRIPS_MS[1:]):
        network.set_round_trip(ms)
        yield f"{ms} ms", round(network.round_trip_ms(), 2), cluster


def refused_percent(run, place):
    refused = run.get(place, "refused").value
    return 100 * refused / (refused + run.get(place, "operations").value)


def assert_none_refused(run, places):
    for place in places:
        assert run.get(place, "refused").value == 0, f"{run.what}: a writer at {place} ran out of its busy timeout"


def light(stage):
    """Three programs, each with 50 transactions a second that read and then write."""
    cluster, sheet = stage.three_nodes(), stage.sheet
    places = {DISK: stage.disk, THREE: everywhere(cluster, "light")}

    def load(name, databases, begin, seconds, where=places):
        words = ["update", "--clients", 3, "--rate", 150, "--databases", databases, "--begin", begin, "--file", name]
        return stage.measure([*words, "--slice", 500, "--seconds", stage.scaled(0.5, seconds)], where)

    for _ in stage.runs:
        for words, name, databases, most in (("own databases", "own", 3, 5), ("one database", "one", 1, 12)):
            run = load(name, databases, "immediate", 3)
            assert_none_refused(run, places)
            words = f"{words}, BEGIN IMMEDIATE: 99th percentile, against the disk"
            sheet.compare(words, run.get(THREE, "p99"), run.get(DISK, "p99"), "us", at_most=most)
        run = load("plain", 3, "deferred", 1, {THREE: places[THREE]})
        sheet.record("own databases, plain BEGIN: failed", refused_percent(run, THREE), "%", at_most=0)
        run = load("shared", 1, "deferred", 0.5)
        for place, words in ((THREE, THREE), (DISK, "the disk")):
            sheet.record(f"one database, plain BEGIN: failed on {words}", refused_percent(run, place), "%")


def forwarding_run(stage, cluster, name, count):
    """One-row commits on the leader and on a follower, alone and with the database open on both other nodes."""
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    writers = {"leader": leader, "follower": follower, "leader-read": leader, "follower-read": follower}
    places = {place: folder(node, place) for place, node in writers.items()}
    stage.measure(["commit", "--file", name, "--count", 1, "--turn", 1], places)
    readers = [
        Connection(node, f"{place}/{name}0.db", 20000)
        for place in ("leader-read", "follower-read")
        for node in cluster.nodes
        if node is not writers[place]
    ]
    for reader in readers:
        reader.execute("SELECT max(a) FROM t")
    run = stage.measure(["commit", "--file", name, "--count", count, "--turn", 5], places)
    for reader in readers:
        reader.close()
    assert cluster.wait_follows() is leader, "leadership has moved during the measurement"
    return run


def forwarding(stage):
    rows = {
        "follower": "a commit on a follower",
        "leader-read": "on the leader, with readers on both other nodes",
        "follower-read": "on a follower, with readers on both other nodes",
    }
    for delay, trip_ms, cluster in clusters_by_round_trip(stage):
        count = stage.scaled(10, max(20, round(400 / (1 + 2 * trip_ms))))
        for i in stage.runs:
            run = forwarding_run(stage, cluster, f"{delay.split()[0]}ms{i}-", count)
            for place, words in rows.items():
                figures = run.get(place, "median"), run.get("leader", "median")
                words = f"{delay}: {words}: median, more than on the leader"
                stage.sheet.subtract(words, *figures, at_most=round(trip_ms + FORWARDING_MS, 2))


def throughput(stage):
    """Three programs that never pause: all on the leader, and one on each node."""
    sheet = stage.sheet
    for delay, trip_ms, cluster in clusters_by_round_trip(stage):

        def load(databases, slice_ms, seconds):
            places = {ONE: folder(cluster.wait_follows(), "one"), THREE: everywhere(cluster, "three")}
            words = ["update", "--clients", 3, "--databases", databases, "--file", f"of{databases}-"]
            words += ["--slice", stage.scaled(250, slice_ms), "--seconds", stage.scaled(0.25, seconds)]
            run = stage.measure(words, places)
            assert_none_refused(run, places)
            return run, (run.get(THREE, "per second"), run.get(ONE, "per second"), "/s")

        for _ in stage.runs:
            run, rates = load(3, 250, 0.75)
            sheet.compare(f"{delay}: three databases: commits of three nodes against one", *rates, at_least=0.8)
            run, rates = load(1, 1250, 1.25)
            sheet.compare(f"{delay}: one database: commits of three nodes against one", *rates, at_least=0.55)
            share = 100 * run.get(THREE, "fewest").value / max(1, run.get(THREE, "operations").value)
            sheet.record(f"{delay}: one database: share of the slowest of three nodes", share, "%", at_least=10)
            p99_ms = run.get(THREE, "p99").value / 1000
            sheet.record(f"{delay}: one database: 99th percentile", p99_ms, "ms", at_most=None if trip_ms else 100)


def moving(stage):
    """A program on each node keeps all databases open and commits to random ones: two of three commits need a move."""
    count, sheet = stage.scaled(20, 1000), stage.sheet
    network = DelayingNetwork(stage.workspace, 3)
    cluster = stage.three_nodes(hosts=network.hosts, prefixes=network.prefixes())
    stage.measure(["commit", "--file", "", "--databases", count, "--count", 1], {ONE: cluster.wait_follows().mnt})
    programs = [Session(stage.workspace, "roam", f"{node.mnt}/", count) for node in cluster.nodes]
    for program in programs:
        program.receive()

    def work(seconds):
        for program in programs:
            program.send(stage.scaled(0.2, seconds))
        return [us for program in programs for us in program.receive()["took"]]

    work(3)  # buffers and caches fill
    resident = [resident_kib(node) for node in cluster.nodes]
    for ms in stage.scaled([0], ROUND_TRIPS_MS):
        network.set_round_trip(ms)
        for _ in stage.runs:
            took = work(1 if ms else 2)
            run = figures_of("moving", {THREE: {"worst": max(took), "mean": statistics.mean(took)}})
            words = f"{ms} ms: {count:,} databases that move: worst commit, against the mean"
            sheet.compare(words, run.get(THREE, "worst"), run.get(THREE, "mean"), "us", at_most=STALL)
    for node, before in zip(cluster.nodes, resident):
        run = figures_of("memory", {THREE: {"after": resident_kib(node) / 1024, "before": before / 1024}})
        words = f"{count:,} databases that move: memory of each daemon, after against before"
        sheet.compare(words, run.get(THREE, "after"), run.get(THREE, "before"), "MiB")


def failover(stage):
    """A program on a follower commits without a pause, and must get no error."""
    cluster = stage.three_nodes()
    for i in stage.runs:
        leader = cluster.wait_follows()
        program = Session(stage.workspace, "until_told", cluster.followers()[0].path(f"failover{i}.db"))
        program.receive()
        leader.kill9()
        cluster.wait_leader(other_than=leader)
        time.sleep(0.2)
        program.send("stop")
        worst_ms = program.receive()["worst"] / 1000
        stage.sheet.record("longest commit on a follower while the leader is killed", worst_ms, "ms")
        leader.start()
        cluster.wait_voters()


def hang(stage):
    """A web application under `dqlitefs run` hangs in a transaction. Most of the time goes to the health check."""
    brisk = ["--health-interval=1", "--health-timeout=1", "--health-retries=1"]
    settings = [("--health-interval, -timeout and -retries 1", brisk), ("default health check", [])]
    cluster = stage.three_nodes(options=["--mode=single"])
    for words, options in settings[: stage.scaled(1, 2)]:
        for _ in stage.runs:
            with Site(cluster, "--failover-after=1", *options) as site:
                node = site.wait_settled()
                begun = time.monotonic()
                site.hang(node)
                site.wait_answer([other for other in cluster.nodes if other is not node])
                seconds = time.monotonic() - begun
            stage.sheet.record(f"from a hang to the first answer on another node: {words}", seconds, "s")


SPREAD = {part.__name__: part for part in (light, forwarding, throughput, moving, failover, hang)}
