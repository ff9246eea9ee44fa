"""The curves of scripts/bench --scaling: what commits become with more clients, databases, nodes, rows and load, and
with a slower network."""

from dataclasses import dataclass, field

from network import DelayingNetwork
from places import DISK, Client, Nodes

CURVES = ["clients", "databases", "rows", "load", "delay"]
MODEL = "model"


@dataclass
class Curve:
    name: str  # of the file, too
    title: str
    x_label: str
    y_label: str
    series: dict = field(default_factory=dict)  # {name: [(x, y)]}
    log_x: bool = True

    def add(self, name, x, figure):
        if figure is not None:
            self.series.setdefault(name, []).append((x, figure.value))


class Curves:
    def __init__(self, workspace, quick, note):
        self.workspace = workspace
        self.quick = quick
        self.note = note
        self.client = Client(workspace)
        self.curves = []
        self.clusters = {}
        self.disk = workspace.base / "disk"
        self.disk.mkdir()

    def start(self):
        self.clusters["1 node"] = Nodes(self.workspace, "one", [], 1).start()
        for count in (3, 5):
            nodes = Nodes(self.workspace, f"of{count}n", [], count)
            self.clusters[f"{count} nodes"] = nodes.start()

    def places(self):
        folders = {name: nodes.folder() for name, nodes in self.clusters.items()}
        return {DISK: self.disk} | folders

    def scaled(self, quick, full):
        return quick if self.quick else full

    def measure(self, what, words, places):
        self.note(what)
        return self.client.measure(what, ["commit", *words], places)

    def curve(self, *words, **more):
        self.curves.append(Curve(*words, **more))
        return self.curves[-1]

    # ---- the curves --------------------------------------------------------------------------

    def crowd(self, curve, options_of):
        for count in self.scaled([1, 8], [1, 2, 4, 8, 16]):
            run = self.measure(
                f"{curve.name}: {count}",
                ["--clients", count, "--slice", 250, "--seconds", self.scaled(0.25, 1)]
                + ["--file", f"{curve.name}{count}-", *options_of(count)],
                self.places(),
            )
            for place in self.places():
                curve.add(place, count, run.get(place, "per second"))

    def clients(self):
        title = "Writers of one database"
        self.crowd(self.curve("clients", title, "clients", "commits/s"), lambda count: [])

    def databases(self):
        title = "Databases, a writer each"
        curve = self.curve("databases", title, "databases", "commits/s")
        self.crowd(curve, lambda count: ["--databases", count])

    def rows(self):
        title = "Rows of 100 bytes in a transaction"
        curve = self.curve("rows", title, "rows", "a transaction takes, ms")
        for rows in self.scaled([1, 1000], [1, 10, 100, 1000, 10000, 100000]):
            slices = ["--turn", 1, "--pause", 0 if rows < 10000 else 300]
            count = ["--count", self.scaled(2, 3 if rows > 1000 else 20)]
            options = ["--file", f"rows{rows}-", "--rows", rows, *slices, *count]
            run = self.measure(f"{rows} rows", options, self.places())
            for place in self.places():
                figure = run.get(place, "median")
                curve.series.setdefault(place, []).append((rows, figure.value / 1000))

    def load(self):
        """8 databases, so that the work that waits is not SQLite's own queue."""
        places = {name: self.places()[name] for name in (DISK, "1 node", "3 nodes")}
        title = "Latency of commits that come in at random, 8 databases"
        curves = {
            statistic: self.curve(f"load-{file}", f"{title}: {words}", "commits/s offered", "us")
            for statistic, file, words in (
                ("median", "p50", "median"),
                ("p99", "p99", "99th percentile"),
                ("p99.9", "p999", "99.9th percentile"),
            )
        }
        for rate in self.scaled([500], [250, 500, 1000, 2000, 4000, 6000]):
            options = ["--clients", 8, "--databases", 8, "--slice", 250, "--rate", rate]
            options += ["--file", f"load{rate}-", "--seconds", self.scaled(0.5, 3)]
            run = self.measure(f"{rate} commits/s offered", options, places)
            for statistic, curve in curves.items():
                for place in places:
                    curve.add(place, rate, run.get(place, statistic))

    def delay(self):
        """Three nodes whose network is slow. A commit should cost what it costs without that, and one round trip."""
        network = DelayingNetwork(self.workspace, 3)
        nodes = Nodes(self.workspace, "far", [], hosts=network.hosts, prefixes=network.prefixes()).start()
        title = "A commit of three nodes over a slow network"
        curve = self.curve("delay", title, "round trip between nodes, ms (measured)", "median, ms")
        trips = {}
        for ms in self.scaled([0, 5], [0, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50]):
            network.set_round_trip(ms)
            trips[ms] = network.round_trip_ms()
            options = ["--turn", 1, "--count", self.scaled(20, 100 if ms > 5 else 400)]
            run = self.measure(f"{trips[ms]:.2f} ms", options, {"3 nodes": nodes.folder()})
            value = run.get("3 nodes", "median").value / 1000
            curve.series.setdefault("3 nodes", []).append((trips[ms], value))
        (first, base), *_ = curve.series["3 nodes"]
        model = [(trip, base + trip - first) for trip in trips.values()]
        curve.series[f"one round trip more: the {MODEL}"] = model
        nodes.stop()
