"""The steps of docs/upgrading.md, from the previous release, back to it and up again, with writers on all nodes."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import former
from counters import Load
from harness import LEVEL, PROGRAM, Cluster, run, until
from releases import OLDEST, levels, no_complaints


class FileWriter:
    """Each step publishes a file, replaces one, removes one, and appends to a file that all nodes share."""

    def __init__(self, pool, node):
        self.pool, self.node, self.steps = pool, node, 0
        self.stopped = threading.Event()
        self.start()

    def start(self):
        self.stopped.clear()
        self.task = self.pool.submit(self.write)

    def stop(self):
        self.stopped.set()
        self.task.result(60)

    def line(self, step):
        return f"{self.node.name} {step}\n"

    def write(self):
        while not self.stopped.wait(0.05):
            draft = self.node.path(f"{self.node.name}.draft")
            draft.mkdir()
            for name in "kept", "newest", "removed":
                (draft / name).write_text(self.line(self.steps) * 1000)
            (draft / "removed").unlink()
            (draft / "newest").rename(self.node.path(f"{self.node.name}.newest"))
            draft.rename(self.node.path(f"{self.node.name}.{self.steps}"))
            with open(self.node.path("shared.txt"), "a", encoding="ascii") as shared:
                shared.write(self.line(self.steps))
            self.steps += 1

    def wait_for_steps(self):
        goal = self.steps + 3
        until(f"{self.node} writes files", lambda: self.steps >= goal or self.task.done(), 60)
        if self.task.done():
            self.task.result()  # raises its error

    def check(self, reader):
        name, lines = self.node.name, [self.line(step) for step in range(self.steps)]
        shared = reader.path("shared.txt").read_text().splitlines(keepends=True)
        assert [line for line in shared if line.startswith(name)] == lines
        assert reader.path(f"{name}.newest").read_text() == lines[-1] * 1000
        for step, line in enumerate(lines):
            assert os.listdir(reader.path(f"{name}.{step}")) == ["kept"]
            assert reader.path(f"{name}.{step}/kept").read_text() == line * 1000


def succeeds(*command):
    result = run(command, 90)
    assert result.code == 0, result


def wait_for_writers(counters, files):
    counters.wait_for_all()
    for writer in files:
        writer.wait_for_steps()


def restart_all(program, counters, files):
    """As for maintenance in docs/operations.md. `program` is installed first, so it also commands the old daemons."""
    for writer in files:
        node = writer.node
        node.program = program
        succeeds(program, "status", node.mnt, "--check=cluster")
        counters.stop([node])
        writer.stop()
        succeeds(program, "drain", node.mnt)
        node.stop()
        wait_for_writers(counters, files)
        node.start()
        succeeds(program, "wait", node.mnt, "--timeout", "60")
        counters.start(node)
        writer.start()
        check = [program, "status", node.mnt, "--check=cluster"]
        until("the cluster can spare a node", lambda check=check: run(check).code == 0)
        wait_for_writers(counters, files)


@pytest.mark.soak(unless=["defaults"])
@pytest.mark.limit(1200)  # it may have to build the release
@pytest.mark.parametrize("options", [[], ["--locks=cluster", "--log-size=4M"]], ids=["defaults", "cluster_locks"])
def test_release_is_upgraded_rolled_back_and_upgraded_again(workspace, options):
    release = former.program()
    cluster = Cluster(workspace, options=options)
    for node in cluster.nodes:
        node.program = release
    first, second, _ = cluster.start().nodes
    until("the log has the release's level", lambda: levels(cluster) == {OLDEST})
    counters, backup = Load(cluster), workspace.base / "before.tar"
    with ThreadPoolExecutor() as pool:
        files = [FileWriter(pool, node) for node in cluster.nodes]
        try:
            wait_for_writers(counters, files)
            succeeds(release, "backup", first.mnt, backup)
            for program in PROGRAM, release, PROGRAM:
                if program == PROGRAM:
                    succeeds(PROGRAM, "upgrade", "hold", first.mnt)
                restart_all(program, counters, files)
                assert levels(cluster) == {OLDEST}
            succeeds(PROGRAM, "upgrade", "finalize", second.mnt)
            until("the log has the newest level", lambda: levels(cluster) == {LEVEL})
            wait_for_writers(counters, files)
        finally:
            for writer in files:
                writer.stopped.set()
    counters.check()
    for writer in files:
        writer.stop()
        for node in cluster.nodes:
            writer.check(node)
    succeeds(PROGRAM, "verify", first.mnt)
    succeeds(PROGRAM, "restore", backup, "--check")
    no_complaints(cluster.nodes)
