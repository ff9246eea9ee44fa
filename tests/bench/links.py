"""What commits cost between three nodes, with TLS and with compression, over links of limited speed.

    python3 -B tests/bench/links.py [--mbit N] [--rows N] [--commits N] -- VARIANT...

A variant is a quoted list of mount options, such as '' or '--compress=off'. It uses TLS unless it has
'--insecure'. A first word that begins with / names another program. Each variant is a cluster of its own. The clusters
share three network namespaces and take turns. Rows hold 100 characters of the manual's text.
"""

import argparse
import json
import sqlite3
import statistics
import sys
import time
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TOP / "tests" / "cluster/support"))
from harness import PROGRAM, Cluster, Network, Workspace, run  # noqa: E402

TURNS = 5
ROW_CHARACTERS = 100


def commit(path, commits, rows):
    """Runs in a child. Prints the duration of each commit in microseconds."""
    text = " ".join("".join(page.read_text() for page in sorted(TOP.glob("docs/*.md"))).split())
    pieces = [(text[at : at + ROW_CHARACTERS],) for at in range(0, len(text), ROW_CHARACTERS)]
    db = sqlite3.connect(path, timeout=60, isolation_level=None)
    db.executescript("PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL; CREATE TABLE IF NOT EXISTS t(a)")
    durations = []
    for i in range(commits):
        db.execute("BEGIN IMMEDIATE")
        db.executemany("INSERT INTO t VALUES(?)", [pieces[(i * rows + j) % len(pieces)] for j in range(rows)])
        begun = time.perf_counter()
        db.execute("COMMIT")
        durations.append((time.perf_counter() - begun) * 1e6)
    print(json.dumps(durations))


def counters(cluster):
    """The leader's bytes and packets in both directions, then CPU microseconds and context switches of all nodes."""
    lines = Path(f"/proc/{cluster.nodes[0].process.pid}/net/dev").read_text().splitlines()
    eth0 = [int(word) for line in lines if "eth0:" in line for word in line.split(":")[1].split()]
    cpu_us = switches = 0
    for node in cluster.nodes:
        for path in Path(f"/proc/{node.process.pid}/task").glob("*/schedstat"):
            try:
                run_ns, _, slices = map(int, path.read_text().split())
            except OSError:  # the thread has ended
                continue
            cpu_us += run_ns / 1000
            switches += slices
    return eth0[0] + eth0[8], eth0[1] + eth0[9], cpu_us, switches


def start(workspace, network, number, variant):
    words = variant.split()
    program = words.pop(0) if words and words[0].startswith("/") else PROGRAM
    security = [] if "--insecure" in words else [f"--secret={workspace.base}/secret"]
    options = ["--no-protect", *security, *words]
    cluster = Cluster(workspace, 3, options, network.hosts, network.prefixes(), f"v{number}n")
    for node, host in zip(cluster.nodes, network.hosts):
        node.address = f"{host}:{7001 + number}"
        node.program = program
    return cluster.start(60)


def take_turn(cluster, options):
    """Returns the durations, and how much each counter has grown."""
    before = counters(cluster)
    path = cluster.nodes[0].path("a.db")
    result = run([sys.executable, "-B", __file__, "--child", path, options.commits // TURNS, options.rows], 600)
    assert result.code == 0, result
    cluster.wait_caught_up()
    return json.loads(result.out), [now - then for now, then in zip(counters(cluster), before)]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--mbit", type=int, help="limit what each node sends, in Mbit/s")
    parser.add_argument("--rows", type=int, default=1, help="in a commit")
    parser.add_argument("--commits", type=int, default=2000)
    parser.add_argument("variants", nargs="+")
    options = parser.parse_args()
    with Workspace() as workspace:
        network = Network(workspace, 3)
        assert run([PROGRAM, "secret", workspace.base / "secret"]).code == 0
        for name in network.names if options.mbit else ():
            limit = f"tc -n {name} qdisc add dev eth0 root tbf rate {options.mbit}mbit burst 3100 latency 100ms"
            assert run(limit.split()).code == 0, limit
        clusters = [start(workspace, network, *numbered) for numbered in enumerate(options.variants)]
        turns = [[take_turn(cluster, options) for cluster in clusters] for _ in range(TURNS)]
    print("median us    bytes  packets   CPU us  switches  (for each commit)")
    for variant, results in zip(options.variants, zip(*turns)):
        durations = [duration for some, _ in results for duration in some]
        size, packets, cpu_us, switches = (sum(grown) / len(durations) for grown in zip(*(r[1] for r in results)))
        median = statistics.median(durations)
        print(f"{median:9.0f} {size:8.0f} {packets:8.1f} {cpu_us:8.0f} {switches:9.1f}  {variant}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--child"]:
        commit(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
    else:
        main()
