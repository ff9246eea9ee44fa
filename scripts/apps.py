"""What scripts/apps does: fetches applications, drives one after the other, and makes the table.

tests/apps/applications.py has the applications, drive.py what each goes through. The sites run on all nodes at once:
balanced.py and paused.py drive them.
"""

import argparse
import signal
import sys
from pathlib import Path
from typing import Callable

TOP = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TOP / "tests" / "cluster/support"), str(TOP / "tests" / "apps")]
import packages  # noqa: E402
from applications import ALL, Failed  # noqa: E402
from balanced import Balanced  # noqa: E402
from django_site import DjangoSite  # noqa: E402
from drive import Drive  # noqa: E402
from gitea import Gitea  # noqa: E402
from harness import Workspace  # noqa: E402
from paused import Paused  # noqa: E402
from radicale_site import Radicale  # noqa: E402
from redmine import Redmine  # noqa: E402

HEAD = ("application", "version", "journal mode", "on another node", "result")
SITES = {site.name: site for site in (DjangoSite, Gitea, Redmine, Radicale)}
KNOWN = ALL | SITES


def fetch(name: str) -> None:
    if name in SITES:
        SITES[name].fetch()
    else:
        packages.get(name, ALL[name].debian, ALL[name].npm)


def drive_site(name: str, scenario: type[Balanced], say: Callable[[str], None]) -> tuple[str, bool]:
    with Workspace() as workspace:
        run = scenario(workspace, SITES[name], say)
        try:
            return run.all(), True
        except AssertionError as error:
            say(f"FAILED: {error}")
            for source, tail in workspace.log_tails(20) + run.log_tails():
                print(f"=== {source}\n{tail}", file=sys.stderr)
            return "FAILED", False


def drive(name):
    """Its row of the table, and whether all went well."""
    application = KNOWN[name]

    def say(text):
        print(f"{name}: {text}", flush=True)

    try:
        fetch(name)
    except packages.Missing as error:
        say(f"not tried: {error}")
        return (name, "", "", "", "not tried: its packages could not be had"), False
    version = packages.version(name)
    if name in SITES:
        results, good = zip(*(drive_site(name, scenario, say) for scenario in (Balanced, Paused)))
        return (name, version, application.journal, "active on all nodes", ". ".join(results)), all(good)
    with Workspace() as workspace:
        run = Drive(workspace, application, say)
        try:
            modes = " ".join(run.all())
            return (name, version, modes, run.elsewhere, "goes on"), True
        except (AssertionError, Failed, EOFError) as error:
            say(f"FAILED: {error}")
            for node, tail in workspace.log_tails(20):
                print(f"=== {node}\n{tail}", file=sys.stderr)
            return (name, version, "", run.elsewhere, "FAILED"), False


def table(rows):
    for row in (HEAD, ("---",) * len(HEAD), *rows):
        print("|", " | ".join(row), "|")


def interrupted(number, _):
    # as an exception, so that everything is taken down on the way out
    raise SystemExit(128 + number)


def main():
    parser = argparse.ArgumentParser(prog="scripts/apps")
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--get", action="store_true")
    args = parser.parse_args()
    unknown = [name for name in args.names if name not in KNOWN]
    if unknown:
        parser.error(f"no application is called {unknown[0]}: there are {', '.join(KNOWN)}")
    names = args.names or list(KNOWN)
    if args.list:
        print(*(f"{name:<16}{KNOWN[name].__doc__.splitlines()[0]}" for name in names), sep="\n")
        return 0
    if args.get:
        try:
            for name in names:
                fetch(name)
        except packages.Missing as error:
            sys.exit(f"apps: {error}")
        return 0
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupted)
    rows, good = zip(*[drive(name) for name in names])
    print()
    table(rows)
    return 0 if all(good) else 1


if __name__ == "__main__":
    sys.exit(main())
