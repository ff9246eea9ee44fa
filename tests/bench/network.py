"""A network whose delay can be set: a namespace for each node, and switch.c between them."""

import subprocess
import sys

from harness import Network, namespace_prefix, run
from places import SOURCES, build


class DelayingNetwork:
    def __init__(self, workspace, count):
        tag = namespace_prefix(workspace.base)
        self.hosts = [f"10.213.8.{i + 1}" for i in range(count)]
        self.names = [f"{tag}nb{i}" for i in range(count)]
        workspace.networks.append(self)  # which closes it
        program = build(workspace, "switch", ["switch.c"])
        for name in self.names:
            Network.ip("netns", "add", name)
        self.process = subprocess.Popen(
            [str(program), *self.names], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        workspace.children.append(self.process)
        self.answer()
        for i, (name, host) in enumerate(zip(self.names, self.hosts)):
            Network.ip("-n", name, "link", "set", "lo", "up")
            Network.ip("-n", name, "link", "set", "eth0", "address", f"02:00:00:00:00:{i:02x}")
            Network.ip("-n", name, "addr", "add", f"{host}/24", "dev", "eth0")
            Network.ip("-n", name, "link", "set", "eth0", "up")

    def answer(self):
        assert self.process.stdout.readline() == "ok\n", "the switch has ended"

    def prefixes(self):
        return [["nsenter", f"--net=/run/netns/{name}"] for name in self.names]

    def set_round_trip(self, ms):
        """What it adds to the one that there is anyway."""
        self.process.stdin.write(f"{round(ms * 500)}\n")
        self.process.stdin.flush()
        self.answer()

    def round_trip_ms(self):
        """As measured from one node to another."""
        command = [sys.executable, "-B", SOURCES / "round_trip.py", self.hosts[1]]
        result = run([*self.prefixes()[0], *command], 60)
        assert result.code == 0, f"measuring the round trip: {result.err.strip()}"
        return float(result.out)

    def close(self):
        for name in self.names:
            run(["ip", "netns", "del", name])
