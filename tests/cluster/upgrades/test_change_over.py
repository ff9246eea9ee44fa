"""A cluster changes over to delegations under load: at the end of a hold, and when its last member is upgraded."""

import os
import subprocess

import former
import pytest
from harness import PROGRAM, PYTHON, WORKERS, Cluster, Connection, run, sql, until
from test_delegations import check_counters, wait_delegating
from test_follow import SCHEMA

DATABASES = {"wal.db": "WAL", "delete.db": "DELETE"}


class Load:
    """workers/counter.py on every node and database, until stop()."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.writers = []
        for db, mode in DATABASES.items():
            sql(cluster.wait_leader(), db, f"PRAGMA journal_mode={mode}; {SCHEMA}", busy_ms=10000)
        cluster.wait_equal()
        for node in cluster.nodes:
            self.start(node)

    def start(self, node):
        for db in DATABASES:
            output = node.workspace.base / f"counter-{len(self.writers)}.txt"
            with open(output, "w") as out:
                command = [PYTHON, "-B", WORKERS / "counter.py", node.path(db), node.name, "600", "10"]
                process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out)
            node.workspace.children.append(process)
            self.writers.append((db, node, process, output))

    def stop(self, nodes):
        for _, node, process, _ in self.writers:
            if node in nodes:
                process.terminate()
                process.wait(30)

    @staticmethod
    def lines(output, kind):
        return [line.split() for line in output.read_text().split("\n")[:-1] if line.startswith(kind)]

    def wait_for_all(self):
        """Until every running writer has committed once more."""
        for db, node, process, output in self.writers:
            if process.poll() is None:
                before = len(self.lines(output, "ack"))
                until(f"{node} writes {db}", lambda o=output, n=before: len(self.lines(o, "ack")) > n, timeout=60)

    def check(self):
        self.stop(self.cluster.nodes)
        found = []
        for db, node, _, output in self.writers:
            errors = [" ".join(words) for words in self.lines(output, "fail") if "locked" not in words]
            assert not errors, f"on {node}"
            steps = [(int(n), float(end) - float(took), float(end)) for _, n, end, took in self.lines(output, "ack")]
            found.append((db, node, steps))
        check_counters(self.cluster, found)


def test_writers_on_all_nodes_go_on_when_a_hold_ends(workspace):
    cluster = Cluster(workspace).start(hold=5)
    load = Load(cluster)
    load.wait_for_all()
    assert not any(node.status()["delegations"]["on"] for node in cluster.nodes)
    result = run([PROGRAM, "upgrade", "finalize", cluster.nodes[0].mnt])
    assert result.code == 0, result
    wait_delegating(cluster)
    load.wait_for_all()
    load.check()


@pytest.mark.soak
@pytest.mark.limit(1200)  # it may have to build the release
def test_writers_on_all_nodes_go_on_while_the_release_is_upgraded_node_by_node(workspace):
    release = former.program(5)
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        node.program = release
    load = Load(cluster.start())
    for node in cluster.nodes:
        load.wait_for_all()
        assert all(one.status()["format"]["needed"] <= 5 for one in cluster.nodes)
        load.stop([node])
        node.stop()
        node.program = PROGRAM
        node.start()
        cluster.wait_voters()
        load.start(node)
    wait_delegating(cluster)
    load.wait_for_all()
    load.check()


def test_creator_from_before_the_change_over_learns_that_it_has_no_readers(workspace, db):
    """Until then each of its commits waits for all members."""
    cluster = Cluster(workspace, 2).start(hold=5)
    leader = cluster.wait_follows()
    with Connection(leader, db) as writer:
        writer.execute("CREATE TABLE t(x)")
        assert run([PROGRAM, "upgrade", "finalize", leader.mnt]).code == 0
        until("the log is raised", lambda: leader.status()["format"]["needed"] >= 6)

        def commits_alone():
            before = leader.status()["reads"]["waits"]
            for _ in range(20):
                writer.execute("INSERT INTO t VALUES (1)")
            return leader.status()["reads"]["waits"] == before

        until("commits wait for no other node", commits_alone)


def test_appends_of_two_nodes_are_kept_while_leadership_follows_the_writer(workspace):
    cluster = Cluster(workspace, 2).start(hold=5)
    cluster.nodes[0].path("log").write_text("start\n")
    until("both have the file", cluster.nodes[1].path("log").exists)
    with open(cluster.nodes[0].path("log"), "ab", 0) as first, open(cluster.nodes[1].path("log"), "ab", 0) as second:
        for number, file in enumerate([first, second] * 3):
            file.write(b"%d\n" % number)
            os.fsync(file.fileno())
    assert cluster.nodes[1].path("log").read_text() == "start\n0\n1\n2\n3\n4\n5\n"
