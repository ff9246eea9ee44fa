"""Results that are measured several times and compared with a target."""

import statistics
from dataclasses import dataclass, field

from figures import ratio


def number(value):
    return f"{value:,.{0 if abs(value) >= 100 or value == 0 else 1 if abs(value) >= 10 else 2}f}"


@dataclass
class Line:
    words: str
    unit: str  # empty for a ratio
    at_most: float | None
    at_least: float | None
    values: list = field(default_factory=list)  # one for each run
    sides: list = field(default_factory=list)  # for each run, the figures that its value was computed from
    sides_unit: str = ""

    def is_met(self, value):
        return (self.at_most is None or value <= self.at_most) and (self.at_least is None or value >= self.at_least)

    def cells(self):
        """As Sheet.HEAD names them."""
        low, high = number(min(self.values)), number(max(self.values))
        span = low if low == high else f"{low} to {high}"
        target = met = ""
        if self.at_most is not None or self.at_least is not None:
            target = f"at most {self.at_most:g}" if self.at_most is not None else f"at least {self.at_least:g}"
            met = f"{sum(map(self.is_met, self.values))} of {len(self.values)}"
        sides = " vs ".join(number(statistics.median(side)) for side in zip(*self.sides))
        return [self.words, f"{span} {self.unit}".strip(), target, met, f"{sides} {self.sides_unit}".strip()]


class Table:
    """A row for each thing, and a column for each place. A cell has the median of the runs."""

    def __init__(self):
        self.lines = {}  # words -> place -> the value of each run

    def add(self, words, run, statistic, unit):
        row = self.lines.setdefault(f"{words}, {unit}", {})
        for (place, its), figure in run.figures.items():
            if its == statistic:
                row.setdefault(place, []).append(figure.value)

    def markdown(self):
        places = list(dict.fromkeys(place for row in self.lines.values() for place in row))
        rows = [["", *places], ["---"] * (len(places) + 1)]
        for words, row in self.lines.items():
            rows.append([words, *(number(statistics.median(row[at])) if at in row else "-" for at in places)])
        return ["| " + " | ".join(row) + " |" for row in rows]


class Sheet:
    HEAD = ["", "range of the runs", "target", "met in", "medians of the runs"]

    def __init__(self, show=None):
        """`show` gets the text of a line whenever that has a new value."""
        self.show = show
        self.lines = {}
        self.table = Table()

    def record(self, words, value, unit="", at_most=None, at_least=None, sides=(), sides_unit=""):
        """Adds the value of one run to the line with these words."""
        line = self.lines.setdefault(words, Line(words, unit, at_most, at_least, sides_unit=sides_unit))
        line.values.append(value)
        if sides:
            line.sides.append(sides)
        if self.show:
            self.show(" | ".join(filter(None, line.cells())))

    def compare(self, words, figure, reference, unit, **target):
        """Records the ratio of two figures of one run. `unit` is theirs."""
        self.record(words, ratio(figure, reference), sides=(figure.value, reference.value), sides_unit=unit, **target)

    def subtract(self, words, figure, reference, **target):
        """Records by how many milliseconds a figure exceeds another of the same run. Both are microseconds."""
        excess = (ratio(figure, reference) - 1) * reference.value / 1000
        self.record(words, excess, "ms", sides=(figure.value, reference.value), sides_unit="us", **target)

    def markdown(self):
        rows = [self.HEAD, ["---"] * len(self.HEAD), *(line.cells() for line in self.lines.values())]
        return ["| " + " | ".join(row) + " |" for row in rows]
