"""A counter that several nodes increment, and the checks that no step is lost or out of order."""

import re
import subprocess
import time

from harness import PYTHON, WORKERS, Connection, sql, until

MODES = ("WAL", "DELETE", "TRUNCATE", "PERSIST")
SCHEMA = """
CREATE TABLE counter(value);
INSERT INTO counter VALUES (0);
CREATE TABLE steps(value INTEGER PRIMARY KEY, name);
"""
INCREMENT = "UPDATE counter SET value = value + 1"
VALUE = "SELECT value FROM counter"
DATABASES = {"wal.db": "WAL", "delete.db": "DELETE"}


def counting(node, db, seconds=12, pause_ms=0):
    """workers/counter.py on that node, for those seconds and until stop_counting()."""
    output = node.workspace.base / f"counter-{len(node.workspace.children)}.txt"
    command = [PYTHON, "-B", WORKERS / "counter.py", node.path(db), node.name, str(seconds), str(pause_ms)]
    with open(output, "w") as out:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out)
    process.output = output
    node.workspace.children.append(process)
    return process


def stop_counting(processes):
    """Lets them end if each has had a turn, beside all the others. Returns whether that is so."""
    if not all(re.search("^ack ", process.output.read_text(), re.M) for process in processes):
        return False
    for process in processes:
        process.stdin.close()
    return True


def acknowledged(process):
    """[(value, when it began, when it returned)]"""
    code, out = process.wait(60), process.output.read_text()
    assert code == 0, out[-500:]
    words = [line.split() for line in out.splitlines() if line.startswith("ack ")]
    return [(int(value), float(end) - float(took), float(end)) for _, value, end, took in words]


def check_order(steps):
    """What had returned before another one began has the smaller value."""
    ended = sorted((end, value) for value, _, end in steps)
    highest, at = 0, 0
    for value, begun, _ in sorted(steps, key=lambda step: step[1]):
        while at < len(ended) and ended[at][0] < begun:
            highest = max(highest, ended[at][1])
            at += 1
        assert value > highest, f"{value} began after {highest} was acknowledged"


def strike(cluster, fault):
    """At the leader, for a moment."""
    leader = cluster.wait_leader()
    number = cluster.nodes.index(leader)
    if fault == "kill":
        leader.kill9()
    elif fault == "end":
        leader.process.terminate()  # as umount: it hands over
        leader.wait_ended()
    elif fault == "pause":
        leader.pause()
    else:
        cluster.network.cut(number)
    time.sleep(0.7)
    if fault == "pause":
        leader.resume()
    elif fault == "cut":
        cluster.network.heal(number)
    else:
        leader.start()


def make(cluster, db, mode="WAL"):
    sql(cluster.nodes[0], db, f"PRAGMA journal_mode={mode}; {SCHEMA}")
    wait_closed(cluster, db)


def wait_closed(cluster, db):
    """The kernel tells the daemon of a close after the process has gone."""
    until("no node has it open", lambda: cluster.wait_leader().database(db)["delegation"]["open_nodes"] == 0)
    for node in cluster.running:
        until(f"{node} has {db}", node.path(db).exists)


def check_counters(cluster, found):
    """`found`: (database, node, acknowledged steps) of workers/counter.py."""
    for db in {db for db, _, _ in found}:
        cluster.check_sound(db)
        rows = sql(cluster.nodes[0], db, "SELECT value, name FROM steps ORDER BY value", busy_ms=5000)
        names = dict(line.split("|") for line in rows.splitlines())
        total = sql(cluster.nodes[0], db, VALUE, busy_ms=5000)
        assert list(names) == [str(i + 1) for i in range(int(total))], "an update was lost"
        for _, node, steps in (one for one in found if one[0] == db):
            assert steps, f"{node} never came to write to {db}"
            assert all(names.get(str(value)) == node.name for value, _, _ in steps), f"a step of {node} is missing"
        check_order([step for of, _, steps in found if of == db for step in steps])


def last_writer(node, db, mode="WAL"):
    schema = "CREATE TABLE counter(value); INSERT INTO counter VALUES(0)"
    sql(node, db, f"PRAGMA journal_mode={mode}; {schema}", busy_ms=20000)
    connection = Connection(node, db, busy_ms=20000, timeout=40)
    connection.execute(INCREMENT)
    return connection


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
