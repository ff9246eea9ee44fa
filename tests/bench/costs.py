"""The parts of scripts/bench --costs: what commits, regular files and a whole application cost."""

import os
import time
from pathlib import Path

import peers
from application import FLOOR, application, cliffs, cold_scan
from cluster_locks import locks
from everyday import everyday, import_slope
from harness import PROGRAM, Network, Node
from idle import idle, idle_setup
from places import DISK
from site_load import load_site, start_sites
from small_machine import small_machine
from spread import ONE, STALL, THREE
from stage import BASELINE, cpu_us, figures_of, resident_kib, succeed
from unchanged import SINGLE, chown, reads, tree
from usual import archive, usual, usual_import, usual_site
from vacuum import vacuum

PLAIN, LEADER = "three nodes with --insecure", "the leader of three"
LINKS = {"no limit": None, "1 Gbit/s": "1gbit", "100 Mbit/s": "100mbit"}  # as tc writes them


def disk_one_three(stage):
    """Returns the cluster of three, and the folders of all places."""
    one, cluster = stage.one_node(), stage.three_nodes()
    return cluster, {DISK: stage.disk, ONE: one, THREE: cluster.wait_follows().mnt}


def record_latencies(sheet, turns, run, places):
    rows = [
        (FLOOR, DISK, "median", None),
        (ONE, FLOOR, "median", None),
        (ONE, DISK, "median", 1.6),
        (THREE, DISK, "median", 2.5),
        (THREE, DISK, "p99", 5),
        (THREE, PLAIN, "median", 1.1),
        (THREE, BASELINE, "median", None),
    ]
    for place, other, statistic, most in rows:
        if place in places and other in places:
            words = f"{turns}, {'99th percentile' if statistic == 'p99' else statistic}: {place} against {other}"
            sheet.compare(words, run.get(place, statistic), run.get(other, statistic), "us", at_most=most)


def cpu_by_role(cluster):
    """In microseconds. A follower's is the mean of both."""
    followers = cluster.followers()
    cluster.wait_caught_up()
    return {"leader": cpu_us(cluster.leader()), "each follower": sum(map(cpu_us, followers)) / len(followers)}


def measure_cpu(stage, clusters):
    """In a run of its own, in which the daemons are hardly idle."""
    sheet, turn = stage.sheet, stage.scaled(10, 250)
    places = {place: cluster.wait_follows().mnt for place, cluster in clusters.items()}
    before = {place: cpu_by_role(cluster) for place, cluster in clusters.items()}
    stage.measure(["commit", "--count", 3 * turn, "--turn", turn], places)
    after = {place: cpu_by_role(cluster) for place, cluster in clusters.items()}
    commits = 4 * turn  # with the turn that warms up
    spent = {at: {role: (after[at][role] - us) / commits for role, us in before[at].items()} for at in after}
    run = figures_of("processor time", spent)
    for role, most in (("leader", 0.67), ("each follower", 0.5)):
        sheet.record(f"CPU for a commit: {role}", run.get(THREE, role).value, "us")
        if BASELINE in spent:
            words = f"CPU for a commit: {role}, against {BASELINE}"
            sheet.compare(words, run.get(THREE, role), run.get(BASELINE, role), "us", at_most=most)


def commit(stage):
    """One-row commits. Short turns cancel the machine's noise; long ones include checkpoints and throttling."""
    cluster, places = disk_one_three(stage)
    places[FLOOR] = stage.floor()
    clusters = {THREE: cluster} | ({BASELINE: stage.baseline_nodes()} if stage.baseline else {})
    places |= {place: each.wait_follows().mnt for place, each in clusters.items()}
    with_plain = places | {PLAIN: stage.three_nodes("plain", ["--insecure"]).wait_follows().mnt}
    long_turn = stage.scaled(30, 1500)
    for _ in stage.runs:
        run = stage.measure(["commit", "--count", stage.scaled(20, 1000), "--turn", 10], with_plain)
        record_latencies(stage.sheet, "turns of 10 commits", run, with_plain)
        run = stage.measure(["commit", "--count", long_turn, "--turn", long_turn], places)
        record_latencies(stage.sheet, f"turns of {long_turn:,} commits", run, places)
        measure_cpu(stage, clusters)


def against_disk(stage, words, options, most, with_floor=False):
    _, places = disk_one_three(stage)
    if with_floor:
        places[FLOOR] = stage.floor()
    for _ in stage.runs:
        run = stage.measure(["commit", *options], places)
        for place in (each for each in places if each != DISK):
            figures = run.get(place, "median"), run.get(DISK, "median")
            stage.sheet.compare(f"{words}: {place} against {DISK}", *figures, "us", at_most=most.get(place))


def normal(stage):
    options = ["--synchronous", "normal", "--count", stage.scaled(20, 500), "--turn", 50]
    against_disk(stage, "synchronous=NORMAL, median", options, {})


def journal(stage):
    """SQLite's default mode, in which every transaction also looks up its -journal, even a read."""
    _, places = disk_one_three(stage)
    pairs = [(ONE, DISK), (THREE, DISK)]
    if stage.baseline:
        places[BASELINE] = stage.baseline_nodes().wait_follows().mnt
        pairs.append((THREE, BASELINE))
    works = {
        "one-row commit": ["commit", "--journal", "delete", "--count", stage.scaled(20, 300), "--turn", 50],
        "point select": ["select", "--count", stage.scaled(500, 5000), "--turn", 500],
    }
    for _ in stage.runs:
        for words, options in works.items():
            run = stage.measure(options, places)
            for place, other in pairs:
                figures = run.get(place, "median"), run.get(other, "median")
                stage.sheet.compare(f"journal_mode=DELETE, {words}, median: {place} against {other}", *figures, "us")


def bulk(stage):
    rows = stage.scaled(2000, 200000)
    options = ["--rows", rows, "--turn", 1, "--count", 1, "--pause", stage.scaled(0, 200)]
    against_disk(stage, f"{rows:,} rows in one transaction", options, {ONE: 1.8, THREE: 2.2}, with_floor=True)


def writers(stage):
    assert peers.etcd_program(), "there is no etcd to compare with: add --install-peers"
    places = {THREE: stage.three_nodes().wait_follows().mnt, "etcd": peers.start_etcd(stage.workspace)}
    for _ in stage.runs:
        run = stage.measure(["commit", "--clients", 8, "--slice", 250, "--seconds", stage.scaled(0.25, 1)], places)
        rates = run.get(THREE, "per second"), run.get("etcd", "per second")
        stage.sheet.compare("8 writers, one database: three nodes against etcd", *rates, "/s", at_least=1)


def sent_bytes(cluster):
    """By all nodes so far, with the headers of the packets."""
    tables = (Path(f"/proc/{node.process.pid}/net/dev").read_text() for node in cluster.nodes)
    return sum(int(table.partition("eth0:")[2].split()[8]) for table in tables)


def limited_clusters(stage):
    """{link: a cluster whose nodes each send at that rate at most}"""
    network, clusters = Network(stage.workspace, 3 * len(LINKS)), {}
    for i, (link, rate) in enumerate(LINKS.items()):
        its = slice(3 * i, 3 * i + 3)
        for name in network.names[its] if rate else ():
            bucket = ["tbf", "rate", rate, "burst", "3k" if rate == "100mbit" else "30k", "latency", "500ms"]
            succeed("tc", "-n", name, "qdisc", "add", "dev", "eth0", "root", *bucket)
        clusters[link] = stage.three_nodes(f"l{i}n", hosts=network.hosts[its], prefixes=network.prefixes()[its])
    return clusters


def links(stage):
    """Rows of text. The token buckets hold a quarter of a millisecond, so that they delay single commits too."""
    clusters, sheet = limited_clusters(stage), stage.sheet
    places = {link: cluster.wait_follows().mnt for link, cluster in clusters.items()}
    free, *limited = LINKS
    count, rows = stage.scaled(20, 300), stage.scaled(100, 10000)
    for _ in stage.runs:
        before = sent_bytes(clusters[free])
        small = stage.measure(["commit", "--text", "--count", count, "--turn", 10], places)
        kilobytes = (sent_bytes(clusters[free]) - before) / (count + 10) / 1000  # the first turn warms up
        sheet.record("bytes on the network for a commit of one row of text", kilobytes, "KB", at_most=4.75)
        options = ["--text", "--file", "large", "--rows", rows, "--count", 2, "--turn", 1]
        large = stage.measure(["commit", *options], places)
        for link in limited:
            for words, run in (("one row", small), (f"{rows:,} rows", large)):
                figures = run.get(link, "median"), run.get(free, "median")
                sheet.compare(f"{link}: {words} of text, against no limit", *figures, "us")


def record_stall(sheet, words, place, result):
    run = figures_of(words, {place: result})
    most = None if place == DISK else STALL
    words = f"{words}, against a mean commit: {'the disk' if place == DISK else place}"
    sheet.compare(words, run.get(place, "worst"), run.get(place, "commit"), "us", at_most=most)


def join(stage, cluster, files, commit_us):
    for i in stage.runs:
        node, leader = Node(stage.workspace, f"new{i}"), cluster.wait_follows()
        stage.sync()
        begun = time.monotonic()
        node.start(leader.address, 200)
        succeed(PROGRAM, "wait", node.mnt, "--timeout", 200)
        seconds = time.monotonic() - begun
        found = succeed("find", node.mnt, "-name", "*.txt", "-printf", "x")
        assert len(found) == files, f"the new node has {len(found)} of {files} files"
        stage.sheet.record(f"a new node joins {files:,} files of 2 KB", seconds, "s", at_most=5)
        run = figures_of("join", {THREE: {"file": 1e6 * seconds / files, "commit": commit_us}})
        figures = run.get(THREE, "file"), run.get(THREE, "commit")
        stage.sheet.compare("its time for a file, against a mean commit", *figures, "us", at_most=0.3)
        if seconds > 10:  # repeating it would take longer than all other parts
            return


def small_files(stage):
    """Four batches of files on three nodes, each a run. The disk shows what stalls the machine has anyway."""
    cluster, sheet = stage.three_nodes(), stage.sheet
    leader = cluster.wait_follows()
    batches, files, resident = stage.scaled(2, 4), stage.scaled(50, 5000), []
    for batch in range(batches):
        for place, top in ((DISK, stage.disk), (THREE, leader.mnt)):
            stage.sync()
            result = stage.job("small_files", top / "beside.db", stage.scaled(20, 1000), top / f"batch{batch}", files)
            record_stall(sheet, f"worst commit after {files:,} small files", place, result)
        run = figures_of("small files", {THREE: result})
        figures = run.get(THREE, "file"), run.get(THREE, "commit")
        sheet.compare("writing a small file, against a mean commit", *figures, "us", at_most=2)
        resident.append([resident_kib(node) for node in cluster.nodes])
    for first, last in zip(resident[0], resident[-1]):  # during the first batch, buffers fill too
        sheet.record("memory for each file, on each node", (last - first) / (batches - 1) / files, "KiB", at_most=1)
    join(stage, cluster, batches * files, result["commit"])


def large_file(stage):
    """Random bytes, copied with dd and synced."""
    (cluster, places), sheet = disk_one_three(stage), stage.sheet
    megabytes, source = stage.scaled(3, 300), stage.workspace.base / "source"
    with open(source, "wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(1_000_000))

    def copy(top, *job):
        cluster.wait_caught_up(120)
        stage.sync()
        result = stage.job(*job, source, top / "large")
        succeed("rm", top / "large")
        return result

    for _ in stage.runs:
        run = figures_of("large file", {place: copy(top, "copy") for place, top in places.items()})
        for place, most in ((ONE, 2.5), (THREE, 5)):
            figures = run.get(place, "copy"), run.get(DISK, "copy")
            sheet.compare(f"a file of {megabytes} MB: {place} against the disk", *figures, "us", at_most=most)
        beside = {at: copy(top, "beside_copy", top / "beside.db", stage.scaled(0.1, 2)) for at, top in places.items()}
        run = figures_of("beside a copy", beside)
        for place in (ONE, THREE):
            words = f"worst commit while and after {megabytes} MB are copied in: {place} against the disk"
            sheet.compare(words, run.get(place, "worst"), run.get(DISK, "worst"), "us", at_most=1)


def django(stage):
    """Three Gunicorn servers behind HAProxy. On three nodes there is one on each, or all are on the leader."""
    sheet = stage.sheet
    folders = {DISK: [stage.disk] * 3, ONE: [stage.one_node()] * 3}
    folders[LEADER] = [stage.three_nodes().wait_follows().mnt] * 3
    folders[FLOOR] = [stage.floor()] * 3
    folders[SINGLE] = [stage.three_nodes("single", ["--mode=single"]).wait_follows().mnt] * 3
    folders[THREE] = [node.mnt for node in stage.three_nodes("spread").nodes]
    authors = start_sites(stage, folders)
    for _ in stage.runs:
        run = figures_of("django", {at: load_site(its, stage.scaled(0.2, 3)) for at, its in authors.items()})
        for place in folders:
            sheet.record(f"idle CPU beside a Django site: {place}", run.get(place, "idle").value, "%")
            if place == DISK:
                continue
            rates, cpu = ((run.get(place, what), run.get(DISK, what)) for what in ("rate", "cpu"))
            least = {FLOOR: None, ONE: 0.7, LEADER: 0.7, SINGLE: 0.7}.get(place, 0.55)
            sheet.compare(f"requests to a Django site: {place} against the disk", *rates, "/s", at_least=least)
            sheet.compare(f"CPU for such a request: {place} against the disk", *cpu, "us")


PARTS = (commit, normal, journal, writers, bulk, links, small_files, large_file, reads, tree, chown, locks, django)
PARTS += (everyday, import_slope, vacuum, idle, idle_setup, usual, usual_import, usual_site, archive)
PARTS += (application, cold_scan, cliffs, small_machine)
COSTS = {part.__name__: part for part in PARTS}
