"""The parts of scripts/bench --scale without targets: each operates on a usual load, and on ten times that."""

import os
import resource
import select
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.request import urlopen

from harness import PROGRAM, Node, free_port
from sheet import number
from stage import Stage, cpu_us, job_command, succeed

FACTOR = 10
PATIENCE_S = 3600
LOOKS = 5  # of what takes milliseconds
SNAPSHOTS = 5  # after these the Raft log has lost its beginning, so a new node needs a snapshot transfer
ROWS_PER_GB = 1e9 / 65536
DESCRIPTORS_PER_BACKUP = 10  # that the daemon needs for each database, rounded up


@dataclass
class Cost:
    """Of all daemons, and of the command if there is one."""

    seconds: float = 0
    cpu_seconds: float = 0
    peak_mib: float = 0


@dataclass
class Row:
    words: str
    costs: list[dict[str, float]] = field(default_factory=list)  # at the usual size, and at ten times that

    def cells(self) -> list[str]:
        cells = [self.words]
        for key, scale in (("seconds", 1000), ("cpu_seconds", 1000), ("peak_mib", 1)):
            values = [cost[key] * scale for cost in self.costs]
            cells += [" vs ".join(map(number, values)), f"{values[1] / values[0]:.1f}" if values[1:] else ""]
        return cells


class Growth:
    """Takes the place of the Sheet. The two sizes cannot take turns, so its ratios are rough."""

    def __init__(self) -> None:
        self.lines: dict[str, Row] = {}

    def record(self, words: str, cost: Cost) -> None:
        self.lines.setdefault(words, Row(words)).costs.append(vars(cost))

    def markdown(self) -> list[str]:
        head = ["", "time, ms", "ratio", "CPU, ms", "ratio", "peak memory, MiB", "ratio"]
        rows = [head, ["---"] * len(head), *(row.cells() for row in self.lines.values())]
        return ["| " + " | ".join(row) + " |" for row in rows]


def peak_mib(pid: int) -> float:
    """0 if the process has ended."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next((int(line.split()[1]) / 1024 for line in lines if line.startswith("VmHWM:")), 0)


def watch_memory(pid: int) -> float:
    """Waits until a child ends, and returns its peak. That of wait4(2) would include this process's own."""
    peak, end = 0.0, time.monotonic() + PATIENCE_S
    with open(os.pidfd_open(pid)) as ended:
        while not select.select([ended], [], [], 0.02)[0]:
            assert time.monotonic() < end, f"a command has not ended within {PATIENCE_S} s"
            peak = max(peak, peak_mib(pid))
    return peak


def thread_seconds(node: Node, name: str) -> float:
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        try:
            if (task / "comm").read_text().strip() == name:
                return int((task / "schedstat").read_text().split()[0]) / 1e9
        except (FileNotFoundError, ProcessLookupError):
            pass  # another thread, which has just ended
    raise AssertionError(f"{node} has no thread {name}")


class Load:
    """One node with one size of one load. Each method measures an operation."""

    def __init__(self, stage: Stage, name: str, size: int) -> None:
        self.stage = stage
        self.name = name
        self.http = f"127.0.0.1:{free_port()}"
        self.node = Node(stage.workspace, f"{name}{size}", options=["--http", self.http])
        self.nodes = [self.node]
        self.top = self.node.path("load")
        self.tar = self.node.dir / "backup.tar"
        self.cost = Cost()
        self.start(self.node)
        succeed("mkdir", self.top)

    def run(self, *words: object) -> None:
        """Adds the command's processor time and memory to the current operation. Its output is dropped."""
        with open(self.node.dir / "errors", "w+") as errors:
            process = subprocess.Popen(list(map(str, words)), stdout=subprocess.DEVNULL, stderr=errors)
            self.stage.workspace.children.append(process)
            peak = watch_memory(process.pid)
            _, process.returncode, usage = os.wait4(process.pid, 0)
            errors.seek(0)
            assert process.returncode == 0, f"{' '.join(map(str, words[:4]))}: {errors.read()[-500:]}"
        self.cost.cpu_seconds += usage.ru_utime + usage.ru_stime
        self.cost.peak_mib = max(self.cost.peak_mib, peak)

    @contextmanager
    def measuring(self, words: str, times: int = 1) -> Iterator[Cost]:
        """Records the mean cost of the `times` operations in the body."""
        self.stage.sync()
        before = {node.process.pid: cpu_us(node) for node in self.nodes if node.running}
        for pid in before:
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        self.cost = cost = Cost()
        begun = time.monotonic()
        yield cost
        cost.seconds = (time.monotonic() - begun) / times
        for node in self.nodes:
            cost.cpu_seconds += (cpu_us(node) - before.get(node.process.pid, 0)) / 1e6
            cost.peak_mib += peak_mib(node.process.pid)
        cost.cpu_seconds /= times
        self.stage.sheet.record(f"{self.name}: {words}", cost)
        self.cost = Cost()

    def start(self, node: Node, join: str | None = None) -> None:
        node.start(join, PATIENCE_S)
        self.run(PROGRAM, "wait", node.mnt, "--timeout", PATIENCE_S)

    def command(self, words: str, *command: object) -> None:
        with self.measuring(words):
            self.run(*command)

    def job(self, words: str, *job: object) -> None:
        self.command(words, *job_command(job))

    def snapshot(self, database: Path) -> None:
        """Counts the snapshotter's processor time alone; the time includes the writes that make a snapshot due."""
        with self.measuring("snapshot", SNAPSHOTS) as cost:
            before = thread_seconds(self.node, "snapshotter")
            self.run(*job_command(["churn", database, self.node.data / ".dqlitefs/raft/snapshot", SNAPSHOTS]))
            spent = thread_seconds(self.node, "snapshotter") - before
        cost.cpu_seconds = spent / SNAPSHOTS

    def restart(self) -> None:
        self.node.stop(PATIENCE_S)
        with self.measuring("restart"):
            self.start(self.node)

    def look(self) -> None:
        with self.measuring("status", LOOKS):
            for _ in range(LOOKS):
                self.run(PROGRAM, "status", self.node.mnt)
        for words, paths in (("web page", ("", "status", "events", "history")), ("metrics", ("metrics",))):
            with self.measuring(words, LOOKS):
                for path in LOOKS * paths:
                    with urlopen(f"http://{self.http}/{path}", timeout=60) as answer:
                        answer.read()

    def join_and_verify(self) -> None:
        new = Node(self.stage.workspace, f"{self.node.name}-new")
        with self.measuring("join"):
            self.nodes.append(new)
            self.start(new, self.node.address)
        self.command("verify on two nodes", PROGRAM, "verify", self.node.mnt)
        identity = self.nodes.pop().status()["node"]
        self.run(PROGRAM, "member", "remove", self.node.mnt, identity)
        new.stop(PATIENCE_S)
        shutil.rmtree(new.data)

    def operate(self, churned: Path, *backup: object) -> None:
        """What is measured for every load."""
        self.snapshot(churned)
        self.restart()
        self.look()
        self.command("backup", PROGRAM, "backup", self.node.mnt, *backup)
        self.join_and_verify()

    def operate_on_names(self, *backed_up: Path) -> None:
        self.operate(self.node.path("beside.db"), self.tar, *backed_up)
        self.command("ls -lR", "ls", "-lR", self.top)
        self.job("rename every tenth", "rename_tenth", self.top)
        self.command("rm -r", "rm", "-r", self.top, self.node.path("beside.db"))
        self.command("restore", PROGRAM, "restore", self.tar, self.node.mnt)

    def close(self) -> None:
        self.node.stop(PATIENCE_S)
        shutil.rmtree(self.node.data)
        self.tar.unlink(missing_ok=True)


def at_both_sizes(stage: Stage, name: str, usual: float, work: Callable[[Load, int], None]) -> None:
    usual = max(2, round(usual * stage.size))
    for size in (usual, FACTOR * usual):
        load = Load(stage, name, size)
        work(load, size)
        load.close()


def files(stage: Stage) -> None:
    """Of 2 KB, a thousand in each directory."""

    def work(load: Load, count: int) -> None:
        load.job("write", "many_files", load.top, count)
        load.operate_on_names()

    at_both_sizes(stage, "files", 20_000, work)


def databases(stage: Stage) -> None:
    """In WAL mode, with one row. A backup holds its databases open, so it takes the share that descriptors allow."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1] / DESCRIPTORS_PER_BACKUP
    share = most / (FACTOR * 1000 * stage.size)

    def work(load: Load, count: int) -> None:
        load.job("write", "many_databases", load.top, count)
        load.operate_on_names(*(Path(f"load/{i}.db") for i in range(int(share * count) if share < 1 else 0)))

    at_both_sizes(stage, "databases", 1000, work)


def large(stage: Stage) -> None:
    """One database in WAL mode, of random bytes. Its backup is discarded, to spare the disk."""

    def work(load: Load, rows: int) -> None:
        load.job("write", "large_database", load.top / "large.db", rows)
        load.operate(load.top / "large.db", "-")

    at_both_sizes(stage, "large", 2 * ROWS_PER_GB, work)


GROWTH = {part.__name__: part for part in (files, databases, large)}
