"""More requests wait for a majority than anything in the daemon has places."""

import json
import signal
import subprocess
from pathlib import Path

import pytest
from harness import PYTHON, WORKERS, Cluster, over_io_uring, run, sql, until

# A ring of FUSE requests begins with 32 places for each processor. The largest bound on what is on its way at once is
# 1,024 (raftlog/server/requests.c), which --soak exceeds.
COUNT, SOAK_COUNT = 100, 1100
THREADS = 50  # of one process: the daemon looks through all descriptors of a process that writes


class Crowd:
    def __init__(self, node, count):
        self.count = count
        self.processes = []
        for first in range(0, count, THREADS):
            process = subprocess.Popen(
                [PYTHON, "-BS", str(WORKERS / "crowd.py"), str(node.mnt), str(first), str(THREADS)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            node.workspace.children.append(process)
            self.processes.append(process)
            assert process.stdout.readline() == "ready\n"

    def begin(self):
        for process in self.processes:
            process.stdin.write("\n")
            process.stdin.flush()

    def committed(self):
        """When all have an answer: in which databases."""
        return [number for process in self.processes for number in json.loads(process.stdout.readline())]

    def waits(self):
        """Is each of them waiting for the daemon?"""
        waiting = 0
        for process in self.processes:
            for task in Path(f"/proc/{process.pid}/task").iterdir():
                waiting += (task / "wchan").read_text() == "request_wait_answer"
        assert waiting == self.count, f"{waiting} of {self.count} wait"
        return True


@pytest.mark.limit(300)
@pytest.mark.parametrize("transport", ["dev_fuse", "io_uring"])
def test_commits_that_wait_stop_nothing_else(workspace, transport, soak):
    options = ["--fuse-uring=off"] if transport == "dev_fuse" else over_io_uring()
    if not options:
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    # It leads all the time: a writer who comes when it does not any more is told so at once.
    options += ["--commit-timeout", "200", "--election-timeout", "60000"]
    cluster = Cluster(workspace, 2, options=options).start()
    leader = cluster.leader()
    sql(leader, "other.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
    crowd = Crowd(leader, SOAK_COUNT if soak else COUNT)
    others = [node for node in cluster.nodes if node is not leader]

    def make_them_wait():
        for node in others:
            node.pause()
        crowd.begin()
        until("all wait", crowd.waits, 60, 0.2)
        assert sql(leader, "other.db", "SELECT a FROM t") == "1"
        assert run(["ls", leader.mnt]).out.count("crowd") >= crowd.count
        assert leader.database("other.db")

    make_them_wait()
    for node in others:
        node.resume()
    assert len(crowd.committed()) == crowd.count

    make_them_wait()
    leader.process.send_signal(signal.SIGTERM)
    leader.wait_ended(60)
    assert crowd.committed() == []
