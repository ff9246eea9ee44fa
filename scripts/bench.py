"""The measurements behind scripts/bench; tests/bench/ has the client, the places and the rows."""

import argparse
import json
import os
import shutil
import signal
import sys
import time
from pathlib import Path

TOP = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TOP / "tests" / folder) for folder in ("cluster/support", "bench", "apps", "places")]
import peers  # noqa: E402
import plot  # noqa: E402
from btrfs import btrfs  # noqa: E402
from costs import COSTS  # noqa: E402
from curves import CURVES, Curves  # noqa: E402
from fallbacks import FALLBACK_PARTS, Fallbacks  # noqa: E402
from figures import Run, machine, ratio  # noqa: E402
from harness import Workspace, run  # noqa: E402
from layouts import Layouts  # noqa: E402
from media import media  # noqa: E402
from outages import OUTAGES  # noqa: E402
from places import DISK, Client, transports  # noqa: E402
from rows import PARTS, Rows  # noqa: E402
from scale import GROWTH, Growth  # noqa: E402
from sheet import Sheet  # noqa: E402
from spread import SPREAD  # noqa: E402
from stage import Stage  # noqa: E402

OUTPUT = TOP / "build" / "bench"
SCALE = {"media": media, "btrfs": btrfs} | {name: COSTS[name] for name in ("usual", "usual_site", "idle_setup")} | GROWTH


def note(text):
    print(f"# {text}", file=sys.stderr, flush=True)


# ---- the table --------------------------------------------------------------------------------


def amount(figure, unit):
    if unit == "us" and figure.value >= 10000:
        return f"{figure.value / 1000:,.0f} ms"
    return f"{figure.value:,.{1 if figure.value < 20 else 0}f}" + (" us" if unit == "us" else unit)


def figure_of(row, column):
    return row.run.get(row.places[column], row.statistic)


def cell(row, column, reference):
    figure = figure_of(row, column)
    if figure is None:
        return "-"
    text = amount(figure, row.unit)
    if column == reference:
        return text
    return f"{text} {ratio(figure, figure_of(row, reference)):5.2f}"


def as_markdown(rows):
    columns = [DISK, *rows.columns()]
    lines = ["| | " + " | ".join(columns) + " |", "|---" * (len(columns) + 1) + "|"]
    for row in rows.rows:
        lines.append(f"| {row.words} | " + " | ".join(cell(row, c, rows.reference) for c in columns) + " |")
    return aligned(lines)


def aligned(lines):
    cells = [[word.strip() for word in line.strip("|").split("|")] for line in lines]
    widths = [max(len(row[i]) for row in cells) for i in range(len(cells[0]))]
    return "\n".join(
        "| "
        + " | ".join(
            ("-" * width if word == "---" else word.ljust(width) if i == 0 else word.rjust(width))
            for i, (word, width) in enumerate(zip(row, widths))
        )
        + " |"
        for row in cells
    )


def as_json(rows, about):
    found = []
    for row in rows.rows:
        figures = {c: row.run.get(row.places[c], row.statistic) for c in [DISK, *rows.columns()]}
        reference = figures[rows.reference]
        found.append(
            {
                "row": row.words,
                "unit": row.unit,
                "steal": round(row.run.steal, 4),
                "values": {c: f.value for c, f in figures.items() if f},
                "ratios": {c: round(ratio(f, reference), 3) for c, f in figures.items() if f},
            }
        )
    return {"machine": about, "reference": rows.reference, "rows": found, "failover_seconds": rows.failovers}


def save_plot(name, picture):
    OUTPUT.mkdir(parents=True, exist_ok=True)
    path = OUTPUT / f"{name}.svg"
    path.write_text(picture)
    note(f"plot: {path.relative_to(TOP)}")


def draw(rows, about):
    """How much longer it takes than on the disk; of rates that is the reciprocal."""
    columns = rows.columns()
    groups = {}
    for row in rows.rows:
        if row.statistic in ("p99", "worst"):
            continue
        disk = row.run.get(DISK, row.statistic)
        groups[row.words] = [
            ratio(figure, disk) ** (-1 if row.unit == "/s" else 1) if figure and figure.value else None
            for figure in (row.run.get(row.places[column], row.statistic) for column in columns)
        ]
    if groups:
        title = f"Time it takes, SQLite on the disk = 1 ({about})"
        save_plot(rows.plot_name, plot.bars(title, columns, groups))


def report(rows, args, about, load):
    if rows.rows:
        print(as_markdown(rows))
        reference = f"{DISK} on the same disk" if rows.reference == DISK else f"the {rows.reference}"
        print(f"\nBehind each figure: its ratio to {reference}, measured by turns.")
        steal = [row.run.steal for row in rows.rows]
        stolen = f"CPU steal at most {100 * max(steal):.1f} % in a row"
    else:
        stolen = "CPU steal not measured"
    if rows.failovers:
        print(rows.failover_line())
    print(f"{about}; load {load:.2f} before; {stolen}.")
    draw(rows, about)
    if args.json:
        args.json.write_text(json.dumps(as_json(rows, about) | {"load": load}, indent=1) + "\n")


# ---- the curves -------------------------------------------------------------------------------


def point_table(curve):
    at = sorted({x for line in curve.series.values() for x, _ in line})
    lines = [f"| {curve.x_label} | " + " | ".join(curve.series) + " |"]
    lines.append("|---" * (len(curve.series) + 1) + "|")
    for x in at:
        found = (dict(line).get(x) for line in curve.series.values())
        words = " | ".join("-" if y is None else plot.number(y) for y in found)
        lines.append(f"| {plot.number(x)} | {words} |")
    return aligned(lines)


def report_curves(curves, args, about, load):
    for curve in (curve for curve in curves.curves if curve.series):
        print(f"{curve.title}: {curve.y_label}\n\n{point_table(curve)}\n")
        picture = plot.lines(curve.title, curve.x_label, curve.y_label, curve.series)
        save_plot(f"scaling-{curve.name}", picture)
    print(f"{about}; load {load:.2f} before.")
    if args.json:
        found = {curve.name: vars(curve) for curve in curves.curves}
        about = {"machine": about, "load": load}
        args.json.write_text(json.dumps(about | {"curves": found}, indent=1) + "\n")


# ---- the targets ------------------------------------------------------------------------------


def measure_part(name: str, client: Client, sheet: Sheet | Growth, args: argparse.Namespace) -> bool:
    """On nodes of its own, so that a part which fails leaves the others alone. Returns whether it could measure."""
    begun, watch = time.monotonic(), Run(name)
    try:
        with Workspace() as workspace:
            try:
                args.staged[name](Stage(workspace, client, sheet, args))
            except Exception:
                for node, tail in workspace.log_tails(10):
                    print(f"=== {node}\n{tail}", file=sys.stderr)
                raise
    except Exception as error:
        note(f"{name} FAILED: {type(error).__name__}: {error}")
        return False
    note(f"{name}: {time.monotonic() - begun:.0f} s, CPU steal {100 * watch.end().steal:.1f} %")
    return True


def measure_targets(args: argparse.Namespace, workspace: Workspace, about: str, load: float) -> None:
    client, sheet, growth = Client(workspace), Sheet(note), Growth()
    sheets = {name: growth if args.scale and name in GROWTH else sheet for name in args.parts}
    try:
        failed = [name for name in args.parts if not measure_part(name, client, sheets[name], args)]
    finally:  # also when it is interrupted
        print("\n\n".join(aligned(table.markdown()) for table in (sheet, growth) if table.lines))
        print(f"\n{about}; load {load:.2f} before.")
        if args.json:
            rows = [vars(line) for table in (sheet, growth) for line in table.lines.values()]
            args.json.write_text(json.dumps({"machine": about, "load": load, "rows": rows}, indent=1) + "\n")
    if failed:
        sys.exit(f"bench: could not measure {', '.join(failed)}")


# ---- the run ----------------------------------------------------------------------------------


def build_type():
    """Debug builds are not worth measuring; says so, and goes on."""
    options = TOP / "build" / "meson-info" / "intro-buildoptions.json"
    try:
        found = {option["name"]: option["value"] for option in json.loads(options.read_text())}
    except (OSError, ValueError):
        return
    if found.get("buildtype") != "release":
        note(f"build/ is a {found.get('buildtype')} build: figures of a release build are better")


def interrupted(number, _):
    raise SystemExit(128 + number)


def arguments():
    parser = argparse.ArgumentParser(prog="scripts/bench")
    kind = parser.add_mutually_exclusive_group()
    kind.add_argument("--scaling", action="store_true")
    kind.add_argument("--fallbacks", action="store_true")
    kind.add_argument("--layouts", action="store_true")
    kind.add_argument("--spread", action="store_true")
    kind.add_argument("--costs", action="store_true")
    kind.add_argument("--scale", action="store_true")
    kind.add_argument("--outages", action="store_true")
    parser.add_argument("--size", type=float, metavar="FRACTION")
    parser.add_argument("--runs", type=int, metavar="N")
    parser.add_argument("--baseline", type=Path, metavar="PROGRAM")
    parser.add_argument("--transport", choices=["/dev/fuse", "io_uring"])
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--only", metavar="NAMES")
    parser.add_argument("--json", type=Path, metavar="FILE")
    parser.add_argument("--install-peers", action="store_true")
    args = parser.parse_args()
    known = CURVES if args.scaling else FALLBACK_PARTS if args.fallbacks or args.layouts else PARTS
    args.staged = SPREAD if args.spread else COSTS if args.costs else SCALE if args.scale else OUTAGES if args.outages else {}
    known = list(args.staged or known)
    if (args.runs is not None and not args.outages or args.baseline) and not (args.spread or args.costs or args.scale):
        parser.error("--runs and --baseline need --spread, --costs or --scale; --runs also goes with --outages")
    if args.transport and (args.staged or args.scaling or args.fallbacks or args.layouts):
        parser.error("--transport is for the main table only")
    if args.transport and args.transport not in transports():
        parser.error(f"--transport: this kernel has no FUSE over {args.transport}")
    if args.size is not None and not (args.scale and 0 < args.size <= 5):
        parser.error("--size needs --scale, and is above 0 and at most 5")
    args.size = args.size or (0.005 if args.quick else 1)
    if args.runs is None:
        args.runs = 1 if args.quick else 3
    if args.runs < 1:
        parser.error("--runs: at least 1")
    if args.baseline:
        args.baseline = args.baseline.resolve()
        if not args.baseline.is_file() or not os.access(args.baseline, os.X_OK):
            parser.error(f"--baseline: {args.baseline} is no program")
    wanted = args.only.split(",") if args.only else known[:1] if args.outages else known
    if args.scale and not args.only and not (args.install_peers or peers.etcd_program()):
        note("idle_setup is left out, because it needs etcd: add --install-peers")
        wanted = set(wanted) - {"idle_setup"}
    unknown = set(wanted) - set(known)
    if unknown:
        parser.error(f"--only: no {', '.join(sorted(unknown))} among {', '.join(known)}")
    args.parts = [part for part in known if part in wanted]
    if args.json:
        try:
            args.json.touch()
        except OSError as error:  # not after minutes
            parser.error(f"--json: cannot write {args.json}: {error.strerror}")
    return args


def measure(args, workspace):
    load = os.getloadavg()[0]
    about = f"{machine()}, SQLite {run(['sqlite3', '--version']).out.split()[0]}"
    note(f"{about}, load {load:.2f}")
    if args.staged:
        measure_targets(args, workspace, about, load)
        return
    kind = Curves if args.scaling else Fallbacks if args.fallbacks else Layouts if args.layouts else Rows
    subject = kind(workspace, args.quick, note)
    subject.transport = args.transport
    failure = None
    try:
        subject.start()
        for part in args.parts:
            getattr(subject, part)()
    except AssertionError as error:
        failure = error
        for name, tail in workspace.log_tails(20):
            print(f"=== {name}\n{tail}", file=sys.stderr)
    except SystemExit:  # interrupted: what there is
        failure = "interrupted"
    (report_curves if args.scaling else report)(subject, args, about, load)
    if failure:
        sys.exit(f"bench: {failure}")


def main():
    args = arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupted)
    if not shutil.which("cc"):
        sys.exit("bench: needs a C compiler (apt-get install gcc)")
    build_type()
    if args.install_peers:
        missing = peers.install()
        if missing:
            note(f"this distribution has no {', '.join(missing)}")
    with Workspace() as workspace:
        measure(args, workspace)


if __name__ == "__main__":
    main()
