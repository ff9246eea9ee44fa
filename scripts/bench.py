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
from figures import Run, machine  # noqa: E402
from harness import Workspace, run  # noqa: E402
from media import media  # noqa: E402
from outages import OUTAGES  # noqa: E402
from places import Client  # noqa: E402
from rows import MAIN  # noqa: E402
from scale import GROWTH, Growth  # noqa: E402
from sheet import Sheet  # noqa: E402
from spread import SPREAD  # noqa: E402
from stage import ENABLE_URING, Stage, floor_can_use_io_uring  # noqa: E402

OUTPUT = TOP / "build" / "bench"
SCALE = {"media": media, "btrfs": btrfs} | GROWTH


def note(text):
    print(f"# {text}", file=sys.stderr, flush=True)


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


def save_plot(name, picture):
    OUTPUT.mkdir(parents=True, exist_ok=True)
    path = OUTPUT / f"{name}.svg"
    path.write_text(picture)
    note(f"plot: {path.relative_to(TOP)}")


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
        print("\n\n".join(aligned(table.markdown()) for table in (sheet.table, sheet, growth) if table.lines))
        print(f"\n{about}; load {load:.2f} before.")
        if args.json:
            rows = [vars(line) for table in (sheet, growth) for line in table.lines.values()]
            found = {"machine": about, "load": load, "table": sheet.table.lines, "rows": rows}
            args.json.write_text(json.dumps(found, indent=1) + "\n")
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
    kind.add_argument("--spread", action="store_true")
    kind.add_argument("--costs", action="store_true")
    kind.add_argument("--scale", action="store_true")
    kind.add_argument("--outages", action="store_true")
    parser.add_argument("--size", type=float, metavar="FRACTION")
    parser.add_argument("--runs", type=int, metavar="N")
    parser.add_argument("--baseline", type=Path, metavar="PROGRAM")
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--only", metavar="NAMES")
    parser.add_argument("--json", type=Path, metavar="FILE")
    parser.add_argument("--install-peers", action="store_true")
    args = parser.parse_args()
    kinds = {"spread": SPREAD, "costs": COSTS, "scale": SCALE, "outages": OUTAGES}
    args.staged = next((parts for name, parts in kinds.items() if getattr(args, name)), MAIN)
    known = CURVES if args.scaling else list(args.staged)
    if args.scaling and args.runs is not None or args.baseline and (args.scaling or args.outages):
        parser.error("--scaling takes neither --runs nor --baseline, and --outages takes no --baseline")
    if args.size is not None and not (args.scale and 0 < args.size <= 5):
        parser.error("--size needs --scale, and is above 0 and at most 5")
    args.size = args.size or (0.005 if args.quick else 1)
    if args.runs is None:
        args.runs = 1 if args.quick or args.staged is MAIN else 3
    if args.runs < 1:
        parser.error("--runs: at least 1")
    if args.baseline:
        args.baseline = args.baseline.resolve()
        if not args.baseline.is_file() or not os.access(args.baseline, os.X_OK):
            parser.error(f"--baseline: {args.baseline} is no program")
    wanted = args.only.split(",") if args.only else known[:1] if args.outages else known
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
    if ENABLE_URING.exists() and not floor_can_use_io_uring():
        note(f"the nodes use io_uring, but bare FUSE does not: for a fair comparison, write Y to {ENABLE_URING}")
        about += ", bare FUSE without io_uring"
    if not args.scaling:
        measure_targets(args, workspace, about, load)
        return
    subject = Curves(workspace, args.quick, note)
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
    report_curves(subject, args, about, load)
    if failure:
        sys.exit(f"bench: {failure}")


def main():
    args = arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupted)
    if not shutil.which("cc"):
        sys.exit("bench: needs a C compiler (apt-get install gcc)")
    os.environ.setdefault("DQLITEFS_FUSE_URING", "auto")  # the default, where the tests would demand io_uring
    build_type()
    if args.install_peers:
        missing = peers.install()
        if missing:
            note(f"this distribution has no {', '.join(missing)}")
    with Workspace() as workspace:
        measure(args, workspace)


if __name__ == "__main__":
    main()
