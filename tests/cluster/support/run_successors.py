"""An application under `dqlitefs run` that a test can break on chosen nodes."""

import subprocess

from harness import PROGRAM, until
from supervised import states

SCRIPT = """echo $$ >>starts; [ ! -e broken ] || exit 1; [ ! -e brief ] || { sleep 0.5; exit 2; }
trap '' TERM; sleep 200 & echo $! >worker; wait"""


def supervise(node, *more, program=PROGRAM):
    options = ["--on-leader", "--settle=0", "--grace=0.1", "--failover-after=1", *more]
    process = subprocess.Popen([program, "run", node.mnt, *options, "--", "sh", "-c", SCRIPT], cwd=node.dir)
    node.workspace.children.append(process)
    return process


def pids(node, name="starts"):
    path = node.dir / name
    return [int(word) for word in path.read_text().split()] if path.exists() else []


def wait_states(leader, others):
    expected = {leader.address: "running"} | {node.address: state for node, state in others.items()}
    until("the leader knows the states", lambda: states(leader) == expected and pids(leader, "worker"))
