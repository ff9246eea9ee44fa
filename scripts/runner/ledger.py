"""What the soak keeps between runs, in one JSON file."""

import json
import os
import random
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Optional


class Unreadable(Exception):
    """The message names the cause and the remedy."""


@dataclass
class Entry:
    """The history of one suite."""

    # The Unix time at which it last ran to its end. Before that a number below 1, so that each clone has its own order.
    seen_at: float = field(default_factory=random.random)
    seconds: float = 0  # what it took then
    has_failed: bool = False
    seed: Optional[int] = None  # its first one; kept until it passes, so that no finding is lost


@dataclass
class Attempt:
    """One suite in one soak."""

    tests: list[str] = field(default_factory=list)  # those of a pytest suite that need not run again
    has_ended: bool = False
    passed: int = 0
    failed: int = 0
    skipped: int = 0
    seconds: float = 0
    cost: float = 0  # seconds of the whole machine
    new_seeds: int = 0
    failed_seeds: int = 0  # of the new ones


@dataclass
class Progress:
    """One soak, over all its runs."""

    spent: float = 0  # seconds of its budget
    attempts: dict[str, Attempt] = field(default_factory=dict)
    findings: list[tuple[str, list[str]]] = field(default_factory=list)  # as Run.broken
    total: dict[str, Any] = field(default_factory=dict)  # the counts of Run.total


class Ledger:
    def __init__(self, path: Optional[Path]) -> None:
        """Without a path, it keeps nothing. Raises Unreadable."""
        self.path = path
        self.entries: dict[str, Entry] = defaultdict(Entry)
        self.soaks: dict[str, Progress] = defaultdict(Progress)  # by the options that chose their suites and budget
        self.next_seed = random.randrange(2**32, 2**33)  # so that two clones hardly share a seed; see tests/sim/seeds.h
        if path and path.exists():
            try:
                kept = json.loads(path.read_text())
                self.next_seed = int(kept["next_seed"])
                self.entries.update({name: Entry(**entry) for name, entry in kept["entries"].items()})
                for options, soak in kept["soaks"].items():
                    soak["attempts"] = {name: Attempt(**attempt) for name, attempt in soak["attempts"].items()}
                    self.soaks[options] = Progress(**soak)
            except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
                raise Unreadable(f"{path} holds no results ({error}): name another file with --results") from error

    def take_seeds(self, count: int) -> int:
        """The first of that many consecutive seeds, which no suite has had."""
        self.next_seed += count
        return self.next_seed - count

    def save(self) -> None:
        if not self.path:
            return
        self.path.parent.mkdir(parents=True, exist_ok=True)
        kept = {"next_seed": self.next_seed, "entries": self.entries, "soaks": self.soaks}
        with open(f"{self.path}.new", "w") as new:
            new.write(json.dumps(kept, default=vars))
            new.flush()
            os.fsync(new.fileno())
        os.replace(new.name, self.path)
