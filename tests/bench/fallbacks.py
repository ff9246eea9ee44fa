"""scripts/bench --fallbacks: what a node loses without io_uring and without FUSE passthrough."""

from places import Nodes, OneNode
from rows import Rows

FALLBACK_PARTS = ["commit", "select"]
FAST = "fast path"
# "on" makes a node fail to start where a feature is missing, so the reference is never a fallback itself.
PATHS = {
    FAST: ["--io-uring=on", "--passthrough=on", "--fuse-uring=auto"],
    "--io-uring=off": ["--io-uring=off", "--passthrough=on", "--fuse-uring=auto"],
    "--passthrough=off": ["--io-uring=on", "--passthrough=off", "--fuse-uring=auto"],
    "both off": ["--io-uring=off", "--passthrough=off", "--fuse-uring=off"],
}


class Fallbacks(Rows):
    """One column for each path. All paths of a row are measured by turns, in one run of the client."""

    reference = FAST
    plot_name = "fallbacks"

    def start(self):
        for i, (path, options) in enumerate(PATHS.items()):
            self.one[path] = OneNode(self.workspace, f"one{i}", options).start()
            self.three[path] = Nodes(self.workspace, f"t{i}n", options).start()

    def columns(self):
        return list(PATHS)

    def place(self, column, where):
        return where.format(column)

    def commit(self):
        run = self.measure("one-row commit", ["commit", "--count", self.scaled(200, 3000)], self.places())
        for nodes in ("one node", "three nodes"):
            self.show(f"one-row commit, {nodes}, median", run, "median", "us", nodes + ", {}")
            self.show(f"one-row commit, {nodes}, 99th percentile", run, "p99", "us", nodes + ", {}")

    def select(self):
        self.fill()
        run = self.point_select(self.read_places())
        self.show("point select, one node", run, "median", "us", "one node, {}")
        self.show("point select, leader", run, "median", "us", "three nodes, {}")
        self.show("point select, follower", run, "median", "us", "three nodes, {}, a follower")
