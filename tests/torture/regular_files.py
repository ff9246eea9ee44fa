"""The workload `files`: each node appends to a journal of its own, and all nodes replace and read the same files."""

import os
from contextlib import suppress

import content
from history import REFUSED, check_register, check_sequence
from workload import Attempt, Workload, probe

REPLACED = ("settings", "state")
RECORD_BYTES = 64  # divides the page size, so the kernel never splits an append


class RegularFiles(Workload):
    name = "files"

    def step(self):
        journal = f"{self.home}.log"
        with self.attempt(journal) as attempt:
            probe(self.root)
            record = content.record(attempt.id, RECORD_BYTES)
            attempt.write(self.root / journal, record, os.O_APPEND, sync=self.choice.random() < 0.5)
        self.replace(self.choice.choice(REPLACED))
        name = self.choice.choice(REPLACED)
        with self.tolerating(name):
            ids, problem = content.parse_records((self.root / name).read_bytes())
            if problem or len(ids) != 1:
                self.journal.finding(f"a reader of {name} on {self.home} saw {ids}, {problem or 'not one record'}")
            else:
                self.journal.saw(f"a reader on {self.home}", self.name, name, None, ids[0])

    def replace(self, name):
        """A file that is named like SQLite's temporary ones is local until its rename."""
        with self.attempt(name) as attempt:
            new = self.root / f"{self.choice.choice(('', 'etilqs_'))}{attempt.id}.new"
            try:
                Attempt(attempt.id).write(new, content.record(attempt.id, self.choice.choice((64, 5000, 300000))))
                attempt.decide(os.rename, new, self.root / name)
            finally:
                if attempt.outcome == REFUSED:
                    with suppress(OSError):
                        new.unlink()

    @classmethod
    def check(cls, history, tree):
        for name, operations in history.by_target(cls.name).items():
            entry = tree.get(name, content.holding("file", []))
            if entry["problem"] or (name in REPLACED and len(entry["ids"]) > 1):
                yield f"{name} is {content.brief(entry)}"
            if name in REPLACED:
                yield from check_register(name, operations, next(iter(entry["ids"]), None))
            else:
                yield from check_sequence(name, operations, entry["ids"])
