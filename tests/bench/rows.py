"""The rows of scripts/bench: what is done, and which of its figures are shown."""

import os
import statistics
import subprocess
import time
from dataclasses import dataclass

import peers
from harness import sql, until
from places import DISK, Client, Nodes, OneNode, disk_cpu, transports

PARTS = ["commit", "pinned", "busy", "writers", "databases", "delete", "bulk", "reads", "failover"]


@dataclass
class Row:
    words: str
    run: object  # figures.Run
    statistic: str
    unit: str
    places: dict  # column -> place in the run


class Rows:
    reference = DISK  # the column that ratios refer to
    plot_name = "bench"
    transport = None  # the only one to measure

    def __init__(self, workspace, quick, note):
        self.workspace = workspace
        self.quick = quick
        self.note = note
        self.client = Client(workspace)
        self.rows = []
        self.failovers = []
        self.one = {}
        self.three = {}
        self.peers = {}
        self.file_systems = {}  # the peers on which SQLite itself runs
        self.disk = workspace.base / "disk"
        self.disk.mkdir()

    def start(self):
        for i, (transport, options) in enumerate(transports().items()):
            if self.transport not in (None, transport):
                continue
            self.one[transport] = OneNode(self.workspace, f"one{i}", options).start()
            self.three[transport] = Nodes(self.workspace, f"t{i}n", options).start()
        self.file_systems = peers.start_file_systems(self.workspace)
        self.peers = peers.start(self.workspace) | self.file_systems

    def scaled(self, quick, full):
        return quick if self.quick else full

    def columns(self):
        return (
            [f"one node, {transport}" for transport in self.one]
            + [f"three nodes, {transport}" for transport in self.three]
            + list(self.peers)
        )

    def places(self, with_peers=False):
        found = {DISK: self.disk}
        found |= {f"one node, {t}": node.folder() for t, node in self.one.items()}
        found |= {f"three nodes, {t}": nodes.folder() for t, nodes in self.three.items()}
        return found | (self.peers if with_peers else {})

    def place(self, column, suffix):
        return column + suffix

    def show(self, words, run, statistic, unit, suffix=""):
        """A row: `suffix` leads from a column to its place."""
        columns = [DISK, *self.columns()]
        places = {c: c if c == DISK else self.place(c, suffix) for c in columns}
        self.rows.append(Row(words, run, statistic, unit, places))

    def settle(self):
        for nodes in self.three.values():
            nodes.cluster.wait_equal(120)

    def measure(self, what, words, places, **more):
        self.settle()
        self.note(what)
        return self.client.measure(what, words, places, **more)

    # ---- the rows ----------------------------------------------------------------------------

    def commit(self):
        count = self.scaled(200, 2000)
        run = self.measure("one-row commit", ["commit", "--count", count], self.places(True))
        self.show("one-row commit, median", run, "median", "us")
        self.show("99th percentile", run, "p99", "us")
        self.show(f"worst of {count:,}", run, "worst", "us")

    def pinned(self):
        """Nodes and application on the CPU that takes the disk's interrupts."""
        cpu = disk_cpu(self.disk)
        prefix = ["taskset", "-c", str(cpu)]
        nodes = {
            f"one node, {transport}": OneNode(self.workspace, f"pin{i}", options, prefix).start()
            for i, (transport, options) in enumerate(transports().items())
        }
        places = {DISK: self.disk} | {name: node.folder() for name, node in nodes.items()}
        count = self.scaled(200, 2000)
        run = self.measure(
            "the same on one CPU",
            ["commit", "--count", count, "--file", "pinned"],
            places,
            prefix=prefix,
        )
        self.show("median, all on the disk's CPU", run, "median", "us")
        for node in nodes.values():
            node.stop()

    def busy(self):
        """Beside programs that never pause, one for each CPU."""
        programs = [
            subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(os.cpu_count())
        ]
        self.workspace.children += programs
        count = self.scaled(100, 500)
        options = ["commit", "--count", count, "--file", "busy"]
        run = self.measure("the same beside busy programs", options, self.places(True))
        self.show("median, beside busy programs", run, "median", "us")
        for program in programs:
            program.kill()
            program.wait()

    def crowd(self, words, name, places, *options):
        options = ["commit", "--file", name, "--clients", 8, "--slice", 250, *options]
        run = self.measure(words, [*options, "--seconds", self.scaled(0.25, 2)], places)
        self.show(words, run, "per second", "/s")

    def writers(self):
        self.crowd("8 writers, one database", "writers", self.places(True))

    def databases(self):
        self.crowd("8 databases, a writer each", "each", self.places() | self.file_systems, "--databases", 8)

    def delete(self):
        options = ["--databases", 8, "--journal", "delete"]
        self.crowd("the same, journal_mode=DELETE", "delete", self.places(), *options)

    def bulk(self):
        rows = self.scaled(20000, 200000)
        options = ["commit", "--file", "bulk", "--rows", rows, "--turn", 1]
        options += ["--pause", self.scaled(200, 500), "--count", self.scaled(2, 5)]
        run = self.measure(f"{rows:,} rows at once", options, self.places())
        self.show(f"{rows:,} rows in one transaction", run, "median", "us")

    def fill(self):
        """The same rows everywhere, also in the files of the followers."""
        options = ["commit", "--file", "read", "--rows", self.scaled(20000, 200000), "--turn", 1]
        self.measure("rows to read", [*options, "--count", 1], self.places())
        self.settle()
        for nodes in self.three.values():
            for node in nodes.cluster.followers():
                until(
                    f"the rows are on {node}",
                    lambda node=node: sql(node, "read0.db", "SELECT max(a) FROM t", 60, 9000) != "",
                    60,
                )

    def read_places(self):
        places = self.places()
        for transport, nodes in self.three.items():
            places[f"three nodes, {transport}, a follower"] = nodes.follower()
        return places

    def point_select(self, places):
        options = ["select", "--file", "read", "--count", self.scaled(5000, 50000), "--turn", 500]
        return self.measure("point select", options, places)

    def reads(self):
        self.fill()
        places = self.read_places()
        point = self.point_select(places)
        scan = self.measure("full scan", ["scan", "--file", "read", "--count", self.scaled(10, 60)], places)
        for words, run in (("point select", point), ("full scan", scan)):
            self.show(words, run, "median", "us")
            self.show(f"{words} on a follower", run, "median", "us", ", a follower")

    def failover(self):
        """From the kill of the leader's daemon to the first insert that another node acknowledges, to a client
        that keeps trying. The followers refuse writers, so that the first insert marks the new leader."""
        options = [*list(transports().values())[-1], "--mode=single"]
        cluster = Nodes(self.workspace, "fail", options).start().cluster
        sql(
            cluster.wait_leader(),
            "failover.db",
            "PRAGMA journal_mode=WAL; CREATE TABLE t(a INTEGER PRIMARY KEY, b BLOB);",
            30,
            10000,
        )
        for kill in range(self.scaled(3, 10)):
            cluster.wait_equal(60)
            leader = cluster.wait_follows()
            clients = [self.polling(node) for node in cluster.nodes if node is not leader]
            time.sleep(0.3)
            killed = time.monotonic_ns()
            leader.kill9()
            self.failovers.append((self.first_acknowledged(clients) - killed) / 1e9)
            leader.start()
            cluster.wait_voters()
            self.note(f"failover {kill + 1}: {self.failovers[-1] * 1000:.0f} ms")

    def polling(self, node):
        client = subprocess.Popen(
            [str(self.client.program), "poll", str(node.path("failover.db"))],
            stdout=subprocess.PIPE,
            text=True,
        )
        self.workspace.children.append(client)
        assert client.stdout.readline() == "polling\n", f"a client at {node} cannot start"
        return client

    @staticmethod
    def first_acknowledged(clients):
        """When; where several got one in, the earliest counts."""

        def ended():
            return [client for client in clients if client.poll() is not None]

        until("an insert is acknowledged", ended, 60, 0.005)
        time.sleep(0.05)
        return min(int(client.stdout.read()) for client in ended())

    def failover_line(self):
        times = [round(1000 * seconds) for seconds in self.failovers]
        return (
            f"kill -9 of the leader's daemon to the first commit elsewhere: median"
            f" {statistics.median(times):.0f} ms, worst {max(times)} ms, of {len(times)}"
        )
