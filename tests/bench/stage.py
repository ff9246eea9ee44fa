"""What one part of scripts/bench works with: its own workspace, and the shared sheet."""

import json
import select
import statistics
import subprocess
import time
from pathlib import Path

from figures import Run
from harness import PYTHON, TOP, Hang, is_mounted, run, until
from places import DEFAULT, SINGLE, SOURCES, Nodes, build

BASELINE = "the baseline"
ENABLE_URING = Path("/sys/module/fuse/parameters/enable_uring")


class Stage:
    def __init__(self, workspace, client, sheet, settings):
        """`settings` has quick, runs, size and baseline, as the command line of scripts/bench gives them."""
        self.workspace = workspace
        self.client = client
        self.sheet = sheet
        self.quick = settings.quick
        self.runs = range(settings.runs)
        self.size = settings.size
        self.baseline = settings.baseline
        self.disk = workspace.base / "disk"
        self.disk.mkdir()

    def scaled(self, quick, full):
        return quick if self.quick else full

    def one_node(self):
        return Nodes(self.workspace, "one", [], 1).start().folder()

    def three_nodes(self, prefix="n", options=(), **more):
        return Nodes(self.workspace, prefix, options, **more).start().cluster

    def nodes_of(self, program, prefix, options, **more):
        nodes = Nodes(self.workspace, prefix, options, **more)
        for node in nodes.cluster.nodes:
            node.program = str(program)
        return nodes.start().cluster

    def baseline_nodes(self, options=("--mode=all", "--reads=strict")):
        """By default with the guarantees that need no option since format level 11. The secret turns on TLS."""
        secret = self.workspace.base / "baseline.secret"
        succeed(self.baseline, "secret", secret)
        return self.nodes_of(self.baseline, "base", [*options, f"--secret={secret}", "--no-protect"])

    def both_modes(self, with_baseline=False):
        """{place: three nodes}. The baseline, if there is one, runs in the mode single."""
        clusters = {DEFAULT: self.three_nodes(), SINGLE: self.three_nodes("single", ["--mode=single"])}
        if with_baseline and self.baseline:
            clusters[BASELINE] = self.baseline_nodes(["--mode=single"])
        return clusters

    def floor(self):
        """Mounts floor.c with locks as requests, and returns the mount point."""
        prefix = TOP / "build" / "third-party" / "prefix"
        is_ours = (prefix / "lib" / "libfuse3.a").exists()
        flags = succeed("env", f"PKG_CONFIG_PATH={prefix}/lib/pkgconfig", "pkg-config", "--libs", "fuse3").split()
        program = build(self.workspace, "floor", ["floor.c"], f"-I{prefix}/include", *flags)
        backing, point = self.workspace.base / "floor-data", self.workspace.base / "floor-mnt"
        backing.mkdir()
        point.mkdir()
        options = ["-oio_uring"] if is_ours and floor_can_use_io_uring() else []
        command = ["env", "FLOOR_LOCKS=1", "setpriv", "--pdeathsig=KILL", program, backing, point, *options]
        process = subprocess.Popen(command, start_new_session=True)  # a scheduling group of its own, like a node
        self.workspace.children.append(process)
        until("the floor is mounted", lambda: process.poll() is not None or is_mounted(point), 60)
        assert process.poll() is None, "the floor could not be mounted"
        return point

    def measure(self, words, places):
        return self.client.measure(" ".join(map(str, words)), words, places)

    def sync(self):
        succeed("sync", "--file-system", self.workspace.base)

    def job(self, *words):
        """Runs a job of jobs.py, and returns its result."""
        return json.loads(succeed(*job_command(words)))


class Session:
    """A job of jobs.py, or of another program beside it, that answers each line."""

    def __init__(self, workspace, *words, program="jobs.py", prefix=()):
        command = [*prefix, *job_command(words, program)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        workspace.children.append(self.process)

    def send(self, line):
        print(line, file=self.process.stdin, flush=True)

    def receive(self, timeout=300):
        if not select.select([self.process.stdout], [], [], timeout)[0]:
            raise Hang(f"a job gave no answer within {timeout} s")
        line = self.process.stdout.readline()
        assert line, "a job has failed"
        return json.loads(line)


def floor_can_use_io_uring():
    """A node switches that parameter on for its own mount only."""
    return ENABLE_URING.exists() and ENABLE_URING.read_text().strip() == "Y"


def leaders_of(clusters):
    return {place: cluster.wait_follows().mnt for place, cluster in clusters.items()}


def job_command(words, program="jobs.py"):
    return [PYTHON, "-B", str(SOURCES / program), *map(str, words)]


def succeed(*command):
    result = run(command, 300)
    assert result.code == 0, f"{' '.join(map(str, command))}: {result.err.strip()[-500:]}"
    return result.out


def folder(node, name):
    """A directory in the mount, as that node shows it."""
    succeed("mkdir", "-p", node.path(name))
    return node.path(name)


def figures_of(what, places):
    """A Run from {place: {statistic: value}}, which the caller has measured by turns."""
    found = Run(what)
    for place, values in places.items():
        for statistic, value in values.items():
            found.add(place, statistic, value)
    return found


def by_turns(words, places, turns, measure):
    """A Run with each place's median of measure(its value). Every other turn has the reverse order."""
    values = {place: [] for place in places}
    for turn in range(turns):
        for place in reversed(places) if turn % 2 else places:
            values[place].append(measure(places[place]))
    return figures_of(words, {place: {"median": statistics.median(its)} for place, its in values.items()})


def resident_kib(node):
    lines = Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmRSS:"))


def cpu_us(node):
    return process_cpu_us(node.process.pid)


def process_cpu_us(pid):
    """The processor time of the process so far, with that of its ended threads."""
    clock = ~pid << 3 | 2  # as clock_getcpuclockid(3) makes it
    return time.clock_gettime_ns(clock) / 1000
