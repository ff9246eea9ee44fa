"""The processes of a run: nodes, clients and the archiver, in a workspace that is removed however the run ends.

This process never touches a mount. It has one thread, because the parent-death signal of a child follows the thread
that started it. Its waits are long: they detect a hang, and measure nothing.
"""

import json
import math
import os
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import harness
from credentials import make_secret
from history import History
from maintenance import Maintenance

HERE = Path(__file__).resolve().parent
PATIENCE_SECONDS = 180
ENDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
ELECTION_TIMEOUT_SECONDS = 0.7
SETUP_ELECTION_TIMEOUT_SECONDS = 2.5
# In a node's directory: its own file system, and a flag that keeps that slow.
DISK, STUTTERS = "disk", "stutters"


def wait(what, check):
    return harness.until(what, check, PATIENCE_SECONDS, 0.1)


def run(*command):
    return harness.run(command, PATIENCE_SECONDS)


def close(workspace):
    """No process can end while it waits for a frozen disk."""
    for point in workspace.base.glob(f"n*/{DISK}"):
        (point.parent / STUTTERS).unlink(missing_ok=True)
        if os.path.ismount(point):
            run("fsfreeze", "--unfreeze", point)
    workspace.close()


@contextmanager
def guarded_workspace():
    """A Workspace. If this process is killed, a child that waits for that closes the workspace instead."""
    workspace = harness.Workspace()
    reading, writing = os.pipe()
    sys.stdout.flush()
    janitor = os.fork()
    if not janitor:
        try:
            os.setsid()
            os.close(writing)
            os.read(reading, 1)
            if workspace.base.exists():
                close(workspace)
                for name in harness.namespaces_under(workspace.base):
                    run("ip", "netns", "del", name)
        finally:
            os._exit(0)
    os.close(reading)
    try:
        yield workspace
    finally:
        for number in ENDING_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        try:
            close(workspace)
        finally:
            os.close(writing)
            os.waitpid(janitor, 0)


class Node(harness.Node):
    is_down = False  # a fault has ended it

    def status(self, check=True, timeout=PATIENCE_SECONDS):
        return super().status(check, timeout)

    def wait_ended(self, timeout=None):
        return super().wait_ended(PATIENCE_SECONDS)

    def check_no_crash(self):
        """Arena.findings() reports a crash, and closing the workspace must not hide the other findings."""


@dataclass
class Client:
    workload: str
    node: Node
    process: subprocess.Popen
    errors: Path
    is_ending: bool = False  # this program has signalled it


@dataclass
class Fault:
    name: str
    is_alone: bool
    began: float  # CLOCK_MONOTONIC
    ended: float = math.inf  # when all nodes served again


class Arena:
    def __init__(self, workspace, node_count, workloads, seed, has_network, options=(), is_like_setup=False):
        self.workspace = workspace
        self.is_like_setup = is_like_setup  # so only the leader writes
        self.workloads = workloads
        self.seed = seed
        self.began = time.monotonic()
        self.scratch = workspace.base / "clients"
        self.scratch.mkdir()
        self.archive = self.scratch / "archive"
        self.history = History(self.scratch)
        self.network = harness.Network(workspace, node_count) if has_network else None
        self.cluster = harness.Cluster(workspace, 0)
        self.nodes = self.cluster.nodes
        options = self.common_options() + options
        for i in range(node_count):
            host, prefix = (self.network.hosts[i], self.network.prefixes()[i]) if has_network else ("127.0.0.1", ())
            self.nodes.append(Node(workspace, f"n{i + 1}", host, options, prefix))
        self.faults = []
        self.downtimes = []  # (the node's name, when it was ended, when it was mounted again)
        self.pauses = []  # (the node's name, when its daemon was stopped, when it was continued)
        self.down_since = {}
        self.clients = []
        self.started_clients = 0
        self.clients_lie = False
        self.archiver = None

    def common_options(self):
        """The Raft log is the smallest possible, for snapshot transfers."""
        election_seconds = SETUP_ELECTION_TIMEOUT_SECONDS if self.is_like_setup else ELECTION_TIMEOUT_SECONDS
        options = ("--log-size", "4M", "--election-timeout", f"{election_seconds * 1000:.0f}")
        if not self.is_like_setup:
            return (*options, "--commit-timeout", "3", "--insecure")  # the nodes' network is private
        secret = self.workspace.base / "secret"
        make_secret(secret)
        return (*options, "--mode=single", "--secret", str(secret))

    def say(self, text):
        print(f"{time.monotonic() - self.began:6.1f}  {text}", flush=True)

    def spawn(self, command, errors):
        with open(errors, "ab") as output:
            process = subprocess.Popen(
                ["setpriv", "--pdeathsig=KILL", *map(str, command)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self.workspace.children.append(process)
        return process

    # ---- nodes

    def give_disk(self, node):
        """Moves the data directory of a node that has not started to a file system that can hang or fill up."""
        image, point = node.dir / "disk.img", node.dir / DISK
        point.mkdir()
        for command in (
            ("truncate", "--size=400M", image),
            ("mkfs.ext4", "-q", "-m", "0", "-O", "^has_journal", image),
            ("mount", "-o", "loop", image, point),
        ):
            result = run(*command)
            assert result.code == 0, f"cannot make a disk; leave sick out of --nemesis: {result}"
        node.data = point / "data"
        node.data.mkdir()

    def start(self):
        self.nodes[0].start(timeout=PATIENCE_SECONDS)
        self.leader()
        for node in self.nodes[1:]:
            self.bring_up(node)
        self.wait_whole()

        def is_prepared():
            result = run(sys.executable, "-B", HERE / "client.py", "prepare", self.leader().mnt, *self.workloads)
            assert result.code == 0, result
            return True

        wait("the workloads are prepared", is_prepared)
        self.cluster.wait_equal(PATIENCE_SECONDS)

    def bring_up(self, *nodes):
        for node in nodes:
            node.launch(",".join(other.address for other in self.nodes if other is not node))
        for node in nodes:
            node.wait_mounted(PATIENCE_SECONDS)
            node.is_down = False
            self.downtimes.append((node.name, self.down_since.get(node.name, 0), time.monotonic()))

    def kill(self, *nodes, number=signal.SIGKILL):
        for node in nodes:
            node.is_down = True
            self.down_since[node.name] = time.monotonic()
            node.process.send_signal(number)
        return [node.wait_ended() for node in nodes]

    def leader(self):
        return wait("a leader", self.cluster.leader)

    def wait_whole(self):
        """Until every node is a voter that serves."""
        self.check_processes()
        self.cluster.wait_voters(timeout=PATIENCE_SECONDS)

    def survey(self, root):
        result = run(sys.executable, "-B", HERE / "content.py", root)
        assert result.code == 0, f"cannot read {root}: {result.err.strip().splitlines()[-1:]}"
        return json.loads(result.out)

    # ---- applications

    def start_client(self, workload, node):
        self.started_clients += 1
        journal = self.scratch / f"c{self.started_clients}.journal"
        command = [sys.executable, "-B", HERE / "client.py", "run", workload, journal]
        command += [f"{self.seed} {self.started_clients}", "lying" if self.clients_lie else "honest", node.name]
        command += [f"{each.name}={each.mnt}" for each in self.nodes]
        errors = journal.with_suffix(".errors")
        self.clients.append(Client(workload, node, self.spawn(command, errors), errors))

    def start_clients(self):
        for workload in self.workloads:
            for node in self.nodes[:1] if workload == Maintenance.name else self.nodes:
                self.start_client(workload, node)

    def stop_clients(self, but=()):
        """Stops all clients, but those of the named workloads."""
        self.check_processes()
        ending = [client for client in self.clients if client.workload not in but]
        for client in ending:
            client.is_ending = True
            client.process.terminate()
        wait("every client ends its operation", lambda: all(client.process.poll() is not None for client in ending))
        self.check_processes()

    def start_archiver(self, node):
        command = [harness.PROGRAM, "archive", node.mnt, self.archive, "--interval", "0.5", "--base-every", "25s"]
        self.archiver = self.spawn(command, self.scratch / "archive.errors")

    def check_processes(self):
        """Fails if a process has ended without a reason."""
        for node in self.nodes:
            assert node.is_down or node.running, f"{node} ended by itself with {node.process.returncode}"
        if self.archiver and self.archiver.poll() is not None:
            errors = (self.scratch / "archive.errors").read_text().splitlines()
            raise AssertionError(f"the archiver ended by itself with {self.archiver.returncode}: {errors[-2:]}")
        for client in [client for client in self.clients if client.process.poll() is not None]:
            self.clients.remove(client)
            code = client.process.returncode
            # SQLite maps the -shm file, and a revoked mapping raises SIGBUS (docs/reference/sqlite.md).
            wanted = (0, -signal.SIGTERM, -signal.SIGKILL) if client.is_ending else ()
            assert code in (*wanted, -signal.SIGBUS), f"a client ended with {code}: {client.errors.read_text()}"
            if not client.is_ending:
                self.start_client(client.workload, client.node)

    def findings(self):
        """Yields what clients have reported, and the crashes of daemons."""
        yield from self.history.refresh().findings
        for node in self.nodes:
            try:
                harness.Node.check_no_crash(node)
            except AssertionError as error:
                yield str(error)
