"""Whether the processors have time for one more suite."""

import os
from pathlib import Path

SAMPLE_TICKS = 50  # of each processor, at 100 a second
SPARE_SHARE = 0.2


class Load:
    def __init__(self, stat: Path = Path("/proc/stat")) -> None:
        self.stat = stat
        self.processors = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        self.idle, self.total = self.ticks()

    def ticks(self) -> tuple[int, int]:
        """The idle ones, with those that waited for I/O, and all. See proc_stat(5)."""
        rows = [line.split() for line in self.stat.read_text().splitlines()]
        own = [[int(word) for word in row[1:9]] for row in rows if row[0] in self.processors]
        return sum(row[3] + row[4] for row in own), sum(sum(row) for row in own)

    def has_room(self) -> bool:
        """Judges the time since its last verdict, and returns False until that is long enough."""
        idle, total = self.ticks()
        if total - self.total < SAMPLE_TICKS * len(self.processors):
            return False
        share = (idle - self.idle) / (total - self.total)
        self.idle, self.total = idle, total
        return share >= SPARE_SHARE
