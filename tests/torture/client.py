"""One application: runs a workload until SIGTERM, and then finishes its operation.

    client.py run WORKLOAD JOURNAL SEED honest|lying HOME NODE=MOUNTPOINT...
    client.py prepare MOUNTPOINT WORKLOAD...
    client.py clear MOUNTPOINT
"""

import random
import signal
import sys
import time
from pathlib import Path

from bystanders import Bystanders
from counters import Counters
from history import Journal
from lifecycles import Copies, Names, Tenants
from maintenance import Maintenance
from posix_calls import PosixCalls
from regular_files import RegularFiles
from server import Server
from shared_files import SharedFiles
from transactions import Transactions

# A client's seed follows from its place in this order, so a new workload goes to the end.
KINDS = (Transactions, Server, RegularFiles, SharedFiles, Names, Copies, Tenants, PosixCalls, Maintenance)
KINDS += (Counters, Bystanders)
WORKLOADS = {each.name: each for each in KINDS}
# The longest rest between two steps.
PAUSE_SECONDS = {Transactions.name: 0.04, Maintenance.name: 1.5, Counters.name: 0.04, Bystanders.name: 0.02}
OTHER_PAUSE_SECONDS = 0.15


def run(name, journal, seed, honesty, home, *mounts):
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    choice, journal = random.Random(seed), Path(journal)
    points = {node: Path(point) for node, point in (mount.split("=", 1) for mount in mounts)}
    workload = WORKLOADS[name](Journal(journal, name, honesty == "lying"), choice, points, home, journal.parent)
    while signal.SIGTERM not in signal.sigpending():
        workload.step()
        time.sleep(choice.uniform(0, PAUSE_SECONDS.get(name, OTHER_PAUSE_SECONDS)))


def prepare(point, *names):
    for name in names:
        WORKLOADS[name].prepare(Path(point, name))


def clear(point):
    PosixCalls.clear(Path(point, PosixCalls.name))


if __name__ == "__main__":
    {"run": run, "prepare": prepare, "clear": clear}[sys.argv[1]](*sys.argv[2:])
