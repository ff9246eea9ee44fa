"""Plots as SVG, without a library: lines over an axis."""

import math
from html import escape

COLOURS = ["#444444", "#1f77b4", "#d95f02", "#2a9d4a", "#b5379d", "#8c6d1f", "#17a2b8"]
WIDTH, HEIGHT = 720, 420
LEFT, RIGHT, TOP, BOTTOM = 70, 20, 44, 52
TEXT = 'font-family="sans-serif" font-size="12" fill="#222"'


def number(value):
    if value >= 1000 or value == int(value):
        return f"{value:,.0f}"
    return f"{value:.3g}"


class Axis:
    """From values to places on the paper."""

    def __init__(self, values, begin, end, log):
        low, high = min(values), max(values)
        self.log = log and low > 0
        if self.log:
            self.ticks = self.log_ticks(low, high)
        else:
            low = min(low, 0)
            self.ticks = self.even_ticks(low, high)
        self.low, self.high = min(low, self.ticks[0]), max(high, self.ticks[-1])
        self.begin, self.end = begin, end

    @staticmethod
    def log_ticks(low, high):
        decades = range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)
        steps = (1, 2, 5) if high / low < 300 else (1,)
        ticks = [step * 10.0**decade for decade in decades for step in steps]
        below = [tick for tick in ticks if tick <= low * 1.0001]
        above = [tick for tick in ticks if tick >= high * 0.9999]
        return [tick for tick in ticks if below[-1] <= tick <= above[0]]

    @staticmethod
    def even_ticks(low, high):
        raw = (high - low or 1) / 5
        unit = 10 ** math.floor(math.log10(raw))
        step = next(unit * factor for factor in (1, 2, 5, 10) if unit * factor >= raw)
        return [step * i for i in range(math.floor(low / step), math.ceil(high / step) + 1)]

    def at(self, value):
        if self.log:
            share = math.log(value / self.low) / (math.log(self.high / self.low) or 1)
        else:
            share = (value - self.low) / (self.high - self.low or 1)
        return self.begin + share * (self.end - self.begin)


def page(title, width, height, parts):
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}">',
            f'<rect width="{width}" height="{height}" fill="#fff"/>',
            f'<text x="{width / 2:.0f}" y="18" text-anchor="middle" font-weight="bold" {TEXT}>'
            f"{escape(title)}</text>",
            *parts,
            "</svg>\n",
        ]
    )


def text(x, y, words, anchor="middle", more=""):
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" {TEXT} {more}>{escape(words)}</text>'


def rule(x1, y1, x2, y2, colour="#ddd"):
    return f'<path d="M{x1:.1f} {y1:.1f}L{x2:.1f} {y2:.1f}" stroke="{colour}"/>'


def legend(names, left, top, colours):
    """In as many lines as it takes: (its parts, where it ends)."""
    parts, x, y = [], left, top
    for name, colour in zip(names, colours):
        width = 26 + 6.5 * len(name)
        if x > left and x + width > WIDTH:
            x, y = left, y + 16
        parts.append(f'<rect x="{x:.0f}" y="{y - 9}" width="10" height="10" fill="{colour}"/>')
        parts.append(text(x + 14, y, name, "start"))
        x += width
    return parts, y


def lines(title, x_label, y_label, series, log_x=True, log_y=True):
    """`series`: {name: [(x, y), ...]}. A name that ends with "model" is drawn as a broken line."""
    points = [point for line in series.values() for point in line]
    x_axis = Axis([x for x, _ in points], LEFT, WIDTH - RIGHT, log_x)
    y_axis = Axis([y for _, y in points], HEIGHT - BOTTOM, TOP, log_y)
    parts = []
    for tick in x_axis.ticks:
        parts.append(rule(x_axis.at(tick), TOP, x_axis.at(tick), HEIGHT - BOTTOM))
        parts.append(text(x_axis.at(tick), HEIGHT - BOTTOM + 16, number(tick)))
    for tick in y_axis.ticks:
        parts.append(rule(LEFT, y_axis.at(tick), WIDTH - RIGHT, y_axis.at(tick)))
        parts.append(text(LEFT - 6, y_axis.at(tick) + 4, number(tick), "end"))
    for i, (name, line) in enumerate(series.items()):
        at = [(x_axis.at(x), y_axis.at(y)) for x, y in line]
        path = "L".join(f"{x:.1f} {y:.1f}" for x, y in at)
        model = name.endswith("model")
        broken = ' stroke-dasharray="5 4"' if model else ""
        parts.append(
            f'<path d="M{path}" fill="none" stroke="{COLOURS[i]}" stroke-width="2"{broken}/>'
        )
        if not model:
            parts += [f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3" fill="{COLOURS[i]}"/>' for x, y in at]
    parts.append(text((LEFT + WIDTH - RIGHT) / 2, HEIGHT - BOTTOM + 34, x_label))
    middle = (TOP + HEIGHT - BOTTOM) / 2
    parts.append(text(14, middle, y_label, more=f'transform="rotate(-90 14 {middle:.0f})"'))
    parts += legend(series, LEFT, 36, COLOURS)[0]
    return page(title, WIDTH, HEIGHT, parts)
