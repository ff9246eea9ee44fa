"""The workload `posix`: random calls on the same few names from all nodes, which a model of POSIX has to explain.

The calls, the model and its checker are the program of tests/posix. One operation is one of its rounds.
"""

import os
import re
import shutil
import subprocess
from contextlib import suppress

import harness
from history import ACKNOWLEDGED, UNKNOWN
from workload import Workload, probe

PROGRAM = os.environ.get("DQLITEFS_POSIX", str(harness.TOP / "build" / "tests" / "posix" / "dqlitefs-posix"))


class PosixCalls(Workload):
    name = "posix"

    def step(self):
        seed = self.choice.randrange(10**12)
        command = ["setpriv", "--pdeathsig=KILL", PROGRAM, "--dqlitefs", "--in", self.name, "--faults"]
        command += ["--bystanders"] * (self.scratch / "archive").exists()  # then backups run too
        command += ["--seed", str(seed), "--rounds", "1", *self.mounts.values()]
        with self.attempt(f"round {seed}") as attempt:
            probe(self.root)
            attempt.outcome = UNKNOWN
            result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            report = result.stdout.partition("\nseeds from ")[0]
            if result.returncode:
                self.journal.finding(report)
            elif found := re.match(r"round \d+: met a fault between (\S+) and (\S+)", report):
                attempt.facts.update(fault=[float(found[1]), float(found[2])], report=report)
            else:
                attempt.outcome = ACKNOWLEDGED

    @classmethod
    def clear(cls, root):
        """Removes what killed clients have left, which can include an empty file that only this node has."""
        for path in root.iterdir():
            with suppress(FileNotFoundError):
                shutil.rmtree(path)

    @classmethod
    def check(cls, history, tree):
        return []  # each round has checked itself


def check_errors(arena, settling_seconds):
    """Yields the rounds that only a fault explains, and that no fault has come near."""
    for operation in arena.history.refresh().of(PosixCalls.name):
        began, ended = operation.facts.get("fault", (None, None))
        if began and not any(each.began <= ended and began <= each.ended + settling_seconds for each in arena.faults):
            yield f"posix: without a fault, {operation.facts['report']}"
