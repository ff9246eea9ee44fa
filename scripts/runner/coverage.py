"""Line coverage by folder, from the counters of the coverage build.

Each program keeps its counters in a mapped file, so a daemon that a test kills still counts.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path

from .builds import COVERAGE, TOP, CannotBuild, llvm_tool

PROFILES = COVERAGE.directory / "profiles"
MERGED = COVERAGE.directory / "merged.profdata"
LIBRARIES = ("raftlog", "walrepl", "fusefs", "commands")


def begin() -> None:
    """Forgets the counts of earlier runs, and tells all later children where to count."""
    shutil.rmtree(PROFILES, ignore_errors=True)
    os.environ["LLVM_PROFILE_FILE"] = f"{PROFILES}/%m%c.profraw"


def lines_by_file(programs: list[Path]) -> dict[Path, tuple[int, int]]:
    """(lines that ran, all lines) of each source file of the product."""
    profiles = sorted(PROFILES.glob("*.profraw"))
    if not profiles:
        raise CannotBuild("no program of the coverage build has run")
    subprocess.run([llvm_tool("llvm-profdata"), "merge", "-sparse", "-o", MERGED, *profiles], check=True)
    command = [llvm_tool("llvm-cov"), "export", "-summary-only", f"-instr-profile={MERGED}"]
    output = subprocess.check_output(command + [f"-object={program}" for program in programs])
    found = {}
    for file in json.loads(output)["data"][0]["files"]:
        path, lines = Path(file["filename"]).resolve(), file["summary"]["lines"]
        if any(path.is_relative_to(TOP / library) for library in LIBRARIES):
            found[path.relative_to(TOP)] = (lines["covered"], lines["count"])
    return found


def table(files: dict[Path, tuple[int, int]]) -> list[str]:
    """One row for each library, with its folders below it, and one for all."""

    def row(title: str, folder: Path) -> str:
        ran, count = map(sum, zip((0, 0), *(lines for file, lines in files.items() if folder in file.parents)))
        return f"{title:<22} {count:>7} {ran:>7} {100 * ran / max(count, 1):>7.1f} %"

    rows = [f"{'folder':<22} {'lines':>7} {'ran':>7} {'share':>9}"]
    for library in LIBRARIES:
        folders = sorted({file.parent for file in files if file.parent.parent == Path(library)})
        rows += [row(library, Path(library)), *(row(f"  {folder}", folder) for folder in folders)]
    return rows + [row("all", Path())]


def report(programs: list[Path]) -> None:
    """`programs` are those that the suites have run. The product's own program supplies the lines that none ran."""
    programs = [COVERAGE.directory / "dqlitefs", *programs]
    print(*table(lines_by_file([path for path in dict.fromkeys(programs) if path.exists()])), sep="\n")
