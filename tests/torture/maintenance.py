"""The workload `maintenance`: backup, restore from the archive, and verify, beside the other workloads.

A fault may make a command fail. A command that succeeds must be right: each database of a copy is whole and a prefix of
the final history, and the two databases of an ATTACH transaction agree.
"""

import shutil
import subprocess

import content
from harness import PROGRAM
from history import ACKNOWLEDGED
from transactions import ATTACHED, PAIR, Transactions
from workload import Workload

COMMANDS = ("backup", "restore", "verify")
VERIFY_DAMAGED = 6
# The archive may have no base yet, or a gap until its next base.
RESTORE_REFUSALS = ("there is no base backup in the archive", "the archive lacks the log's entries")


def unpack(backup, directory):
    directory.mkdir()
    subprocess.run(["tar", "-xpf", backup, "-C", directory, "--exclude=.dqlitefs-backup.json"], check=True)


class Maintenance(Workload):
    name = "maintenance"
    writes = False

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.turn = self.choice.randrange(len(COMMANDS))

    @classmethod
    def prepare(cls, root):
        pass

    def step(self):
        self.turn += 1
        command, node = COMMANDS[self.turn % len(COMMANDS)], self.choice.choice(list(self.mounts))
        with self.attempt(command, node) as attempt:
            copy = self.scratch / attempt.id
            backup = copy.with_suffix(".tar")
            arguments = {
                "backup": [self.mounts[node], backup],
                "restore": [self.scratch / "archive", copy],
                "verify": [self.mounts[node]],
            }
            result = subprocess.run([PROGRAM, command, *arguments[command]], capture_output=True, text=True)
            if result.returncode:
                attempt.facts["error"] = result.stderr.strip()
                self.check_failure(command, node, result)
                return
            attempt.outcome = ACKNOWLEDGED
        if command == "backup":
            unpack(backup, copy)
            backup.unlink()
        if command != "verify":
            self.check_copy(f"{command} {attempt.id} on {node}", content.survey(copy))
            shutil.rmtree(copy)

    def check_failure(self, command, node, result):
        if result.returncode == VERIFY_DAMAGED:
            lines = [line for line in result.stdout.splitlines() if "DAMAGED" in line or "DIFFERS" in line]
            self.journal.finding(f"verify on {node} found damage: {lines[:3]}")
        elif result.returncode != 1 or (command == "restore" and not any(map(result.stderr.count, RESTORE_REFUSALS))):
            self.journal.finding(f"{command} on {node} exited with {result.returncode}: {result.stderr.strip()}")

    def check_copy(self, where, tree):
        for path, entry in tree.items():
            if (entry["kind"] == "database" and entry["problem"]) or "/.~" in f"/{path}":
                self.journal.finding(f"in {where}, {path} is {content.brief(entry)}")
        found = {name: tree.get(f"{Transactions.name}/{name}", {}).get("ids", []) for name in Transactions.sequences()}
        if found[PAIR] != found[ATTACHED]:
            self.journal.finding(f"in {where}, {PAIR} and {ATTACHED} hold different transactions")
        for name, ids in found.items():
            if ids:
                self.journal.saw(where, Transactions.name, name, len(ids), ids[-1])

    @classmethod
    def check(cls, history, tree):
        return ()
