"""The parts of scripts/bench --costs about idle clusters, each beside three nodes of etcd in the same seconds.

`idle` has three plain nodes. `idle_setup` has three machines after `dqlitefs setup`. There, the cost is all that the
machines use, less what they used with the application alone. So it includes systemd, the engine, the health checks,
and the standbys' requests for the URL.
"""

import re
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

import booted
import failovers
import peers
from fossil_site import DIRECTORY
from harness import PROGRAM
from lan import booted_machines
from spread import THREE
from stage import BASELINE, figures_of
from systems import Stock
from usual import SLOWER_AT_MOST

SETUP = "a whole idle setup with Compose, address, URL, archive and notifier"
SETUP_OPTIONS = ["--archive", "/srv/archive", "--notify", "cat >>/root/inbox", "--url", "http://site:8080/style.css"]
IMAGE = "localhost/app:1"
ROUND_S = 180  # each check of `dqlitefs run` that asks the engine has a period that divides this


def usage(pid):
    """Of a process and its children so far. A wake-up is a voluntary context switch of a thread that still exists."""
    io = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    total = Counter(read=int(io["read_bytes"]), written=int(io["write_bytes"]))
    total["cpu"] = time.clock_gettime_ns(~pid << 3 | 2) / 1000  # as clock_getcpuclockid(3) makes it
    for thread in Path(f"/proc/{pid}/task").iterdir():
        try:
            status, children = (thread / "status").read_text(), (thread / "children").read_text()
        except (FileNotFoundError, ProcessLookupError):  # the thread has ended
            continue
        total["wake-ups"] += int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", status, re.M)[1])
        for child in children.split():
            total.update(usage(int(child)))
    return total


def rates(places, seconds):
    """{place: the usage of its processes in a second}"""
    before = {place: sum(map(usage, pids), Counter()) for place, pids in places.items()}
    begun = time.monotonic()
    time.sleep(seconds)
    after = {place: sum(map(usage, pids), Counter()) for place, pids in places.items()}
    seconds = time.monotonic() - begun
    kinds = ("cpu", "wake-ups", "read", "written")
    return {at: {kind: (after[at][kind] - before[at][kind]) / seconds for kind in kinds} for at in places}


def idle(stage):
    assert peers.etcd_program(), "there is no etcd to compare with: add --install-peers"
    clusters = {THREE: stage.three_nodes()} | ({BASELINE: stage.baseline_nodes()} if stage.baseline else {})
    places = {place: [node.process.pid for node in cluster.nodes] for place, cluster in clusters.items()}
    earlier = len(stage.workspace.children)
    written = {place: cluster.wait_follows().mnt for place, cluster in clusters.items()}
    written["etcd"] = peers.start_etcd(stage.workspace)
    places["etcd"] = [process.pid for process in stage.workspace.children[earlier:]]
    stage.measure(["commit", "--count", 20, "--turn", 10], written)
    time.sleep(stage.scaled(0, 5))  # for the work that follows a commit, and the first pass of the scrub
    for _ in stage.runs:
        run = figures_of("idle", rates(places, stage.scaled(1, 8)))
        for other in (place for place in places if place != THREE):
            for words, kind, unit in (("CPU", "cpu", "us/s"), ("wake-ups", "wake-ups", "/s")):
                figures = run.get(THREE, kind), run.get(other, kind)
                stage.sheet.compare(f"{words} of three idle nodes, against {other}", *figures, unit, at_most=1)
        stage.sheet.record("disk writes of three idle nodes", run.get(THREE, "written").value, "B/s", at_most=0)
        stage.sheet.record("disk reads of three idle nodes", run.get(THREE, "read").value / 1024, "KiB/s")


def start_site(stack, directory, program):
    """Fossil under Compose on the first of three machines, on which `program` is installed and not yet used."""
    system = Stock("trixie")
    booted.install(directory / "program", program)
    system.layers.append(directory / "program")
    first, *others = machines = stack.enter_context(booted_machines(directory, system))
    site = failovers.Site(machines, "compose")
    for machine in machines:
        machine.sh(f"echo {failovers.ADDRESS} site >>/etc/hosts")
    first.sh(f"docker save -o /root/image {IMAGE}")  # each import has another ID, of which `status` would warn
    for machine in others:
        machine.sh(f"docker load -i {machine.copy(first.root / 'root/image')}")
    return site


def cpu_us(group):
    """Of all processes that have ever been in that control group, or below it."""
    return int(re.search(r"^usage_usec (\d+)", (group / "cpu.stat").read_text(), re.M)[1])


def memory_mib(pids, programs):
    """Of those processes of one machine that run one of the `programs`. The mapped files of each program count once,
    and in full: the machines share them here, but real ones would not."""
    anonymous, files = 0, Counter()
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):
            if (program := Path(f"/proc/{pid}/exe").readlink().name) in programs:
                sizes = re.findall(r"^(\w+):\s+(\d+) kB", Path(f"/proc/{pid}/smaps_rollup").read_text(), re.M)
                kib = Counter({name: int(size) for name, size in sizes})
                anonymous += kib["Pss_Anon"]
                files[program] = max(files[program], kib["Rss"] - kib["Anonymous"])
    return (anonymous + files.total()) / 1024


def compare_memory(stage, site, etcd):
    """Takes each machine's peak during one period of the standbys' requests, so that it can include `curl`."""
    peaks, end = Counter(), time.monotonic() + stage.scaled(1, 30)
    while time.monotonic() < end:
        for machine in site.machines:
            pids = [pid for _, pid in booted.members(machine.group)]
            peaks[machine] = max(peaks[machine], memory_mib(pids, ("dqlitefs", "curl")))
    theirs = sum(memory_mib([pid], ("etcd",)) for pid in etcd)
    run = figures_of("idle setup", {SETUP: {"memory": peaks.total()}, "etcd": {"memory": theirs}})
    figures = run.get(SETUP, "memory"), run.get("etcd", "memory")
    stage.sheet.compare(f"memory of {SETUP}, against etcd", *figures, "MiB", at_most=1)


def machine_rates(sites, etcd, seconds):
    """{place: microseconds of processor time in a second}, for the machines of each site and for those pids of etcd."""

    def totals():
        used = {place: sum(cpu_us(machine.group) for machine in site.machines) for place, site in sites.items()}
        return used | {"etcd": sum(usage(pid)["cpu"] for pid in etcd)}

    before, begun = totals(), time.monotonic()
    time.sleep(seconds)
    return {place: (used - before[place]) / (time.monotonic() - begun) for place, used in totals().items()}


def idle_setup(stage):
    assert peers.etcd_program(), "there is no etcd to compare with: add --install-peers"
    programs = {SETUP: PROGRAM} | ({BASELINE: stage.baseline} if stage.baseline else {})
    earlier = len(stage.workspace.children)
    peers.start_etcd(stage.workspace)
    etcd = [process.pid for process in stage.workspace.children[earlier:]]
    with ExitStack() as stack:
        sites = {
            place: start_site(stack, stage.disk / f"dqlitefs-{stage.workspace.base.name}-{number}", program)
            for number, (place, program) in enumerate(programs.items())
        }
        time.sleep(10)  # for the work that follows a boot
        without = machine_rates(sites, etcd, stage.scaled(5, 30))
        for site in sites.values():
            site.run_setup(*SETUP_OPTIONS)
            site.serving()
        time.sleep(stage.scaled(5, 20))  # for the base backup, and the first pass of the scrub
        for _ in stage.runs:
            used = machine_rates(sites, etcd, stage.scaled(10, ROUND_S))
            added = {place: used[place] - without[place] for place in sites} | {"etcd": used["etcd"]}
            run = figures_of("idle setup", {place: {"cpu": cpu} for place, cpu in added.items()})
            for other in (place for place in added if place != SETUP):
                figures = run.get(SETUP, "cpu"), run.get(other, "cpu")
                most = SLOWER_AT_MOST if other == BASELINE else 1
                stage.sheet.compare(f"CPU of {SETUP}, against {other}", *figures, "us/s", at_most=most)
        compare_memory(stage, sites[SETUP], etcd)
        for site in sites.values():
            site.serving()  # a site that has failed would be cheap
        assert "site answered" in sites[SETUP].machines[0].sh(f"dqlitefs status {DIRECTORY}")
