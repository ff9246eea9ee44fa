"""Runs applications on every node of a real cluster while faults strike it, and checks every outcome.

An acknowledged operation must be on every node at the end, and a refused one on none. An unknown one may be on all
nodes or on none. Readers, backups and restored archives must show a prefix of the final history. No read may be
stale. Away from partitions and stopped nodes, a commit on a surviving node must get no I/O error.

With --setup the nodes have the options that `dqlitefs setup` gives them: --mode=single, a secret and its election
timeout. Only the leader's clients can then write, and what must succeed on each node must do so on one.

The bystanders change no content. On every node they set times, modes, owners and extended attributes of the files that
the others write, and lock, map, read and back up those files. Each of these must succeed on each node.

The run lasts until --seconds have passed and each nemesis has struck. After each fault a write must succeed. After the
last, each workload must succeed on each node, and 40 times in all (posix: 10 rounds). The last line reads
"N passed, N failed". A finding makes the exit code 1, and keeps the logs and the clients' journals.
"""

import argparse
import itertools
import os
import random
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import promises
import requirements
import verdict
from arena import ENDING_SIGNALS, Arena, Fault, guarded_workspace, wait
from bystanders import ACTIVITIES, Bystanders
from client import WORKLOADS
from counters import Counters
from harness import SqlError
from history import ACKNOWLEDGED, OUTCOMES
from maintenance import COMMANDS, Maintenance
from nemesis import NEMESES
from posix_calls import PosixCalls
from transactions import Transactions

PLANTS = {
    "lost-acknowledged": "all data directories go back to an earlier copy",
    "seen-refused": "clients record some acknowledged operations as refused",
    "stale-reads": "the nodes are mounted with --reads=eventual",
}
# By the seed modulo 8; the other seeds keep the defaults. With --name-cache=0, the kernels also keep busy directories.
SEED_OPTIONS = {3: ("--name-cache=0", "--xattrs"), 5: ("--name-cache=0",), 7: ("--name-cache=off", "--xattrs")}
NEED_ALL_WRITERS = (PosixCalls.name, "sick")  # a workload and a nemesis
QUOTA = 40
SHOWN_FINDINGS = 3  # of one workload


def writers(workloads):
    return {name for name in workloads if WORKLOADS[name].writes}


def parse_arguments():
    def listed(known):
        def parse(text):
            words = [] if text == "none" else list(dict.fromkeys(word.strip() for word in text.split(",")))
            for word in words:
                if word not in known:
                    raise argparse.ArgumentTypeError(f"{word!r} is not one of {', '.join(known)}")
            return words

        return parse

    tables = {"nemeses": {name: nemesis.strike.__doc__ for name, nemesis in NEMESES.items()}, "plants": PLANTS}
    epilog = "\n\n".join(
        "\n".join([f"{title}:", *(f"  {name:19}{text}" for name, text in table.items())])
        for title, table in tables.items()
    )
    parser = argparse.ArgumentParser(
        "scripts/torture", description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--seconds", type=float, default=30, metavar="S", help="how long faults strike, at least (30)")
    add("--seed", type=int, default=random.randrange(10**6), metavar="N", help="repeats the choices, not the timing")
    add("--nodes", type=int, default=3, choices=range(1, 8), metavar="N", help="1 to 7 (3)")
    add("--workload", type=listed(WORKLOADS), metavar="W,...", help=f"some of {', '.join(WORKLOADS)} (all)")
    add("--nemesis", type=listed(NEMESES), metavar="X,...", help="some nemeses, or none (all that the nodes allow)")
    add("--setup", action="store_true", help="mount with the options of `dqlitefs setup`")
    add("--plant", choices=PLANTS, metavar="FAULT", help="break a guarantee, to show that the checks notice")
    options = parser.parse_args()
    possible = [name for name, nemesis in NEMESES.items() if nemesis.least_nodes <= options.nodes]
    unfit = NEED_ALL_WRITERS if options.setup else ()
    if options.workload is None:
        options.workload = [name for name in WORKLOADS if name not in unfit]
    if options.nemesis is None:
        options.nemesis = [name for name in possible if name not in unfit]
    for name in set(unfit) & {*options.workload, *options.nemesis}:
        parser.error(f"{name} writes on every node: leave it out with --setup")
    if not 0 <= options.seconds < float("inf"):
        parser.error("--seconds must be a number from 0 on")
    if not writers(options.workload):
        parser.error("--workload must name a workload that writes")
    if Bystanders.name in options.workload and Counters.name not in options.workload:
        parser.error(f"the workload {Bystanders.name} needs the workload {Counters.name}")
    for name in set(options.nemesis) - set(possible):
        parser.error(f"the nemesis {name} needs --nodes {NEMESES[name].least_nodes} or more")
    return options


def mount_options(options):
    if options.plant == "stale-reads":
        return ("--reads=eventual",)
    return () if options.setup else SEED_OPTIONS.get(options.seed % 8, ())


def wait_clients(arena, what, check):
    """Until the history passes the check, or has a finding: a damaged database might never pass."""

    def is_over():
        arena.check_processes()
        return arena.history.refresh().findings or check()

    wait(what, is_over)


def lacking(arena, pairs, succeeded):
    """The pairs of some work and a node that have yet to succeed. Where only the leader writes, any node counts."""
    done = {work for work, _ in succeeded} if arena.is_like_setup else ()
    return {(work, node) for work, node in pairs - succeeded if work not in done}


def wait_progress(arena, everywhere):
    """Until a write that begins after now is acknowledged; with `everywhere`, one of each workload on each node."""
    now = time.monotonic()
    pairs = set(itertools.product(writers(arena.workloads), (node.name for node in arena.nodes)))

    def has_progress():
        missing = lacking(arena, pairs, arena.history.acknowledged_since(now))
        assert not missing or (missing != pairs and not everywhere), f"none of {sorted(missing)}"
        return True

    wait_clients(arena, "writes are acknowledged", has_progress)


def quota(workload):
    return QUOTA // 4 if workload == PosixCalls.name else QUOTA  # its operations are rounds of some 40 calls


def wait_quota(arena, since=0, but=()):
    """A slow machine makes the run longer, not weaker."""
    names = writers(arena.workloads) - set(but)

    def has_quota():
        operations = arena.history.operations.values()
        counts = Counter(each.workload for each in operations if each.outcome == ACKNOWLEDGED and each.began > since)
        assert all(counts[name] >= quota(name) for name in names), dict(counts)
        return True

    wait_clients(arena, "each workload has its quota of acknowledged operations", has_quota)


def wait_calm_reads(arena):
    """Most faults make nodes stale, so some reads come before the first fault."""

    def has_reads():
        moments = [read["began"] for read in arena.history.reads]
        return len(moments) >= QUOTA and max(moments) - min(moments) > 1.5 * promises.RETURN_SECONDS

    if set(arena.workloads) & set(promises.READERS):
        wait_clients(arena, f"{QUOTA} reads are recorded", has_reads)


def wait_maintenance(arena):
    def has_succeeded():
        groups = arena.history.by_target(Maintenance.name)
        for command in COMMANDS:
            operations = groups.get(command, [])
            assert any(each.outcome == ACKNOWLEDGED for each in operations), f"{command}: {operations[-1:]}"
        return True

    wait_clients(arena, "each maintenance command succeeds once", has_succeeded)


def wait_bystanders(arena, options):
    activities = [activity for activity in ACTIVITIES if activity != "xattrs" or "--xattrs" in mount_options(options)]
    pairs = set(itertools.product(activities, (node.name for node in arena.nodes)))

    def have_succeeded():
        operations = arena.history.of(Bystanders.name)
        succeeded = {(each.target, each.node) for each in operations if each.outcome == ACKNOWLEDGED}
        missing = lacking(arena, pairs, succeeded)
        assert not missing, f"none of {sorted(missing)}"
        return True

    wait_clients(arena, "each activity of the bystanders succeeds on each node", have_succeeded)


def strike(arena, name, names, choice, struck):
    """One fault, and in a third of the cases a second one during it."""
    partners = [other for other in names if other != name and NEMESES[other].combines and NEMESES[name].combines]
    together = [name, choice.choice(partners)] if partners and choice.random() < 1 / 3 else [name]
    fault = Fault(name, len(together) == 1, time.monotonic())
    arena.faults.append(fault)
    with ExitStack() as faults:
        for each in together:
            struck[each] += 1
            arena.say(f"{each}: " + faults.enter_context(NEMESES[each].strike(arena, random.Random(choice.random()))))
            time.sleep(choice.choice((0.1, 0.5, 1, 1, 2, 4)) / len(together))
    arena.wait_whole()
    fault.ended = time.monotonic()
    wait_progress(arena, everywhere=False)
    time.sleep(choice.uniform(0, 1))


def go_back(arena):
    """Loses acknowledged operations, as restoring every node from a machine snapshot would."""
    arena.stop_clients()
    arena.kill(*arena.nodes)
    for node in arena.nodes:
        shutil.copytree(node.data, node.dir / "earlier", symlinks=True, ignore=shutil.ignore_patterns("control"))
    arena.bring_up(*arena.nodes)
    arena.start_clients()
    wait_quota(arena, time.monotonic())
    arena.stop_clients()
    arena.kill(*arena.nodes)
    for node in arena.nodes:
        shutil.rmtree(node.data)
        (node.dir / "earlier").rename(node.data)
    arena.bring_up(*arena.nodes)


def torture(arena, options, struck):
    choice = random.Random(options.seed)
    arena.clients_lie = options.plant == "seen-refused"
    if "sick" in options.nemesis:
        arena.give_disk(arena.nodes[-1])
    arena.start()
    if Maintenance.name in options.workload:
        arena.start_archiver(choice.choice(arena.nodes))
        wait("the archiver starts", arena.archive.exists)
    arena.start_clients()
    if len(arena.nodes) > 1:
        wait_calm_reads(arena)
    wait_progress(arena, everywhere=False)
    began = time.monotonic()
    end, deck = began + options.seconds, []
    while (time.monotonic() < end or set(options.nemesis) - set(struck)) and not arena.history.findings:
        deck = deck or choice.sample(options.nemesis, len(options.nemesis))
        if deck:
            strike(arena, deck.pop(), options.nemesis, choice, struck)
        else:
            wait_progress(arena, everywhere=False)
    arena.say("all faults are healed")
    if Bystanders.name in options.workload:
        wait_bystanders(arena, options)
    wait_progress(arena, everywhere=True)
    wait_quota(arena, began, but=[PosixCalls.name])
    # Faults spoil most of its rounds, so it is the last. The others would only slow it down.
    arena.stop_clients(but=(Transactions.name, Maintenance.name, PosixCalls.name))
    wait_quota(arena, began)
    if Maintenance.name in options.workload:
        # A backup may fail for as long as other nodes keep replacing the databases that it reads.
        arena.stop_clients(but=(Transactions.name, Maintenance.name))
        wait_maintenance(arena)
    if options.plant == "lost-acknowledged":
        go_back(arena)
    arena.stop_clients()
    if arena.history.findings:  # the checks can wait long for a damaged database
        arena.say(f"a client has found: {arena.history.findings[0].splitlines()[0]}")
    arena.say("checking")


def print_account(arena, struck):
    counts = Counter(
        (each.workload if WORKLOADS[each.workload].writes else each.target, each.outcome)
        for each in arena.history.operations.values()
    )
    print(f"\n{'':10}" + "".join(f"{outcome:>14}" for outcome in OUTCOMES))
    for row in sorted({row for row, _ in counts}, key=[*WORKLOADS, *COMMANDS, *ACTIVITIES].index):
        print(f"{row:10}" + "".join(f"{counts[row, outcome]:14}" for outcome in OUTCOMES))
    print(f"\nreads checked: {len(arena.history.sights)}")
    print(f"faults: {', '.join(f'{count} {name}' for name, count in sorted(struck.items())) or 'none'}")


def print_findings(findings):
    groups = {}
    for finding in findings:
        groups.setdefault(finding.split()[0], []).append(finding)
    for group in groups.values():
        for finding in group[:SHOWN_FINDINGS]:
            print(f"FINDING {finding}")
        if len(group) > SHOWN_FINDINGS:
            print(f"        and {len(group) - SHOWN_FINDINGS} more")


def keep_evidence(arena):
    parent = os.environ.get("DQLITEFS_LOGS") or arena.workspace.base.parent  # scripts/test removes the second
    kept = Path(tempfile.mkdtemp(prefix="torture-", dir=parent))
    for path in (*arena.scratch.glob("*.journal"), *arena.scratch.glob("*.errors")):
        if path.stat().st_size:
            shutil.copy(path, kept)
    for node in arena.nodes:
        if node.stderr_path.exists():
            shutil.copy(node.stderr_path, kept / f"{node}.log")
    print(f"the logs and journals are in {kept}")


def main():
    options = parse_arguments()
    if reason := requirements.unmet():
        sys.exit(f"torture: the nodes cannot run here: {reason}")
    for number in ENDING_SIGNALS:
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    repeat = f"scripts/torture --seed {options.seed} --seconds {options.seconds:g} --nodes {options.nodes}"
    repeat += f" --workload {','.join(options.workload)} --nemesis {','.join(options.nemesis) or 'none'}"
    repeat += " --setup" * options.setup
    repeat += f" --plant {options.plant}" if options.plant else ""
    print(repeat)
    os.environ["DQLITEFS_TORTURE_SETUP"] = str(int(options.setup))
    findings, struck = [], Counter()
    with guarded_workspace() as workspace:
        try:
            has_network = bool({"partition", "absence", "sick"} & set(options.nemesis))
            words = mount_options(options)
            arena = Arena(workspace, options.nodes, options.workload, options.seed, has_network, words, options.setup)
        except OSError as error:
            sys.exit(f"torture: cannot make network namespaces; leave out partition, absence and sick: {error}")
        try:
            torture(arena, options, struck)
            for finding in verdict.check_all(arena):
                findings.append(finding)
        except AssertionError as error:
            findings.append(str(error))
        except SqlError:
            findings.append(traceback.format_exc())
        findings += arena.findings()
        print_account(arena, struck)
        print_findings(findings)
        if findings and not options.plant:
            keep_evidence(arena)
    print(f"repeat: {repeat}\n0 passed, 1 failed" if findings else "1 passed, 0 failed")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
