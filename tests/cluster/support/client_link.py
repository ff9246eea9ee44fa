"""Three machines with an application. Their nodes talk on eth0, and the floating addresses belong on eth1."""

from harness import PROGRAM, Cluster, until
from segment import Segment

ADDRESSES = ["10.213.8.100", "fd00:214::100"]


class Machines:
    def __init__(self, workspace):
        self.segment = Segment(workspace, 3)
        self.cluster = Cluster(workspace, 3, ["--mode=single"], self.segment.hosts, self.segment.prefixes()).start()
        self.nodes, self.holders = self.cluster.nodes, {}
        self.switch("link add clients up type bridge")
        for node in self.nodes:
            self.add_interface(node)
            self.configure(node, *ADDRESSES)
            self.start_holder(node)
            self.supervise(node, "--failover-after=3", "--", "sleep", "1000")

    def switch(self, words):
        self.segment.ip("-n", self.segment.hub, *words.split())

    def ip(self, node, words):
        self.segment.ip("-n", self.segment.names[self.nodes.index(node)], *words.split())

    def add_interface(self, node):
        i = self.nodes.index(node)
        self.switch(f"link add c{i} up master clients type veth peer name eth1 netns {self.segment.names[i]}")
        self.ip(node, "link set eth1 up")
        self.ip(node, f"address add 10.213.8.{i + 1}/24 dev eth1")
        self.ip(node, f"address add fd00:214::{i + 1}/64 dev eth1 nodad")

    def set_cable(self, node, state):
        self.switch(f"link set c{self.nodes.index(node)} {state}")

    def supervise(self, node, *words):
        return self.segment.start(self.nodes.index(node), PROGRAM, "run", node.mnt, "--on-leader", "--settle=0", *words)

    def configure(self, node, *addresses):
        (node.dir / "address.conf").write_text("".join(f"address = {address}\n" for address in addresses))

    def start_holder(self, node):
        self.holders[node] = self.supervise(node, "--", PROGRAM, "address", "--config", node.dir / "address.conf")

    def stop_holder(self, node):
        self.holders[node].terminate()
        self.holders[node].wait(60)

    def facts(self, node):
        """What the first node knows about the address of `node`."""
        return self.nodes[0].status()["facts"].get(node.status()["node"], {}).get("address", {})

    def holders_of(self, address):
        """The nodes whose machines have the address, by the kernel."""
        shown = [self.segment.ask(i, "address", "show", "to", address) for i in range(len(self.nodes))]
        return [node for node, links in zip(self.nodes, shown) if any(link.get("ifname") for link in links)]

    def wait_problem(self, node, words):
        until(f"{node} reports '{words}'", lambda: words in (self.facts(node).get("problem") or ""))

    def wait_well(self):
        """Returns the leader."""

        def check():
            leader = self.cluster.wait_follows()
            for node in self.nodes:
                expected = {"addresses": ADDRESSES, "unusable": [], "problem": None, "stopped": False}
                assert self.facts(node) == expected | {"held": node is leader, "held_any": node is leader}
            return leader

        return until("the leader has the addresses, and the others could", check)
