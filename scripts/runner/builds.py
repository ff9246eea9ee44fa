"""The instrumented builds. Each is a meson build directory below build/, compiled by clang.

    sanitized   AddressSanitizer, UBSan and libFuzzer's counters: unit tests, simulators and fuzzers
    address     AddressSanitizer and UBSan: the program
    threads     ThreadSanitizer: the program
    coverage    line counters that outlive SIGKILL: everything

They link the SQLite and the libfuse that scripts/setup has built, which are not instrumented. clang also checks the
lock annotations of raftlog/include/guarded.h in each of them.
"""

import functools
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

TOP = Path(__file__).resolve().parents[2]
RELEASE = TOP / "build"
OLDEST_CLANG = 22  # as meson.build requires


class CannotBuild(Exception):
    """The message names the cause and the remedy."""


class Build(NamedTuple):
    name: str
    flags: str  # for the compiler and the linker
    compiler_flags: str
    target: str = "all"

    @property
    def directory(self) -> Path:
        return RELEASE / self.name


# -O1 would double the time to compile, which is more than the tests would gain. pointer-overflow reports NULL + 0.
SANITIZED = Build(
    "sanitized",
    "-fsanitize=address,undefined -fno-sanitize=pointer-overflow -fno-sanitize-recover=all",
    "-O0 -gline-tables-only -fsanitize-coverage=inline-8bit-counters,pc-table",
)
ADDRESS = Build("address", SANITIZED.flags, "-O1 -gline-tables-only -fno-omit-frame-pointer", "dqlitefs")
THREADS = Build("threads", "-fsanitize=thread", "-O1 -gline-tables-only", "dqlitefs")
COVERAGE = Build("coverage", "-fprofile-instr-generate", "-O0 -fcoverage-mapping -mllvm -runtime-counter-relocation")
BUILDS = {build.name: build for build in (SANITIZED, ADDRESS, THREADS, COVERAGE)}


@functools.cache
def clang_version() -> tuple[str, int]:
    """The command and the major version of the first clang that is new enough."""
    names = [*(f"clang-{version}" for version in range(OLDEST_CLANG, OLDEST_CLANG + 20)), "clang"]
    for name in filter(shutil.which, names):
        output = subprocess.run([name, "--version"], capture_output=True, text=True).stdout
        if (version := re.search(r"clang version (\d+)", output)) and int(version[1]) >= OLDEST_CLANG:
            return name, int(version[1])
    raise CannotBuild(f"clang {OLDEST_CLANG} or newer is not installed: run scripts/setup --for-tests")


def llvm_tool(name: str) -> str:
    """The path of the program of this name that belongs to that clang."""
    path = shutil.which(f"{name}-{clang_version()[1]}") or shutil.which(name)
    if not path:
        raise CannotBuild(f"{name} is not installed: run scripts/setup --for-tests")
    return path


def options_of(build: Build) -> list[str]:
    sqlite = RELEASE / "walrepl" / "libsqlite3.a"
    if not sqlite.exists():
        raise CannotBuild(f"{sqlite.relative_to(TOP)} is missing: run scripts/setup")
    libfuse = RELEASE / "third-party" / "prefix" / "lib" / "pkgconfig"
    search = [str(libfuse)] * libfuse.exists() + os.environ.get("PKG_CONFIG_PATH", "").split(":")
    return [
        "--buildtype=plain",
        "-Db_lundef=false",
        "-Dwarning_level=1",
        f"-Dc_args={build.flags} {build.compiler_flags}",
        f"-Dc_link_args={build.flags} --ld-path={llvm_tool('ld.lld')}",
        f"-Dsqlite_library_dir={sqlite.parent}",
        f"-Dpkg_config_path={','.join(filter(None, search))}",
    ]


def configure(build: Build) -> None:
    """Begins again if the compiler or an option has changed."""
    compiler = clang_version()[0]
    options = options_of(build)
    stamp, wanted = build.directory / ".configured", "\n".join([compiler, *options])
    if stamp.exists() and stamp.read_text() == wanted:
        return
    shutil.rmtree(build.directory, ignore_errors=True)
    command = ["meson", "setup", *options, str(build.directory), str(TOP)]
    result = subprocess.run(command, env=os.environ | {"CC": compiler}, stdout=subprocess.PIPE, text=True)
    if result.returncode:
        raise CannotBuild(f"{result.stdout[-2000:]}\nconfiguring failed: has scripts/setup --for-tests run?")
    stamp.write_text(wanted)


def make(build: Build, targets: list[str]) -> None:
    """Prints what the compiler prints. Raises CannotBuild."""
    configure(build)
    jobs = os.environ.get("JOBS", str(len(os.sched_getaffinity(0))))
    command = ["ninja", "--quiet", "-C", str(build.directory), "-j", jobs, "-k", "0", *(targets or [build.target])]
    if subprocess.run(command).returncode:
        raise CannotBuild(f"building {build.directory.relative_to(TOP)} failed")
