"""A minimal root file system for virtual machines and containers: busybox, the distribution's sqlite3 shell, dqlitefs,
and the shared libraries that these need."""

import re
import shutil
from pathlib import Path

from debian import output

HERE = Path(__file__).resolve().parent
LOADED_LATER = ("libgcc_s.so.1",)  # by glibc, for backtrace() and pthread_cancel()


def find_library(system, machine, name):
    for directory in (f"usr/lib/{machine}-linux-gnu", f"lib/{machine}-linux-gnu", "usr/local/lib", "usr/lib64"):
        if (system / directory / name).exists():
            return system / directory / name
    raise AssertionError(f"there is no {name} for {machine} in {system}")


def copy_libraries(root, system, machine, file):
    headers = output("readelf", "--dynamic", "--program-headers", "--wide", file, env={"PATH": "/usr/bin:/bin"})
    wanted = [*re.findall(r"\(NEEDED\).*\[(.*)\]", headers), *LOADED_LATER]
    wanted += map(bytes.decode, re.findall(rb'"soname":\["([^"]+)"', Path(file).read_bytes()))  # .note.dlopen
    for path in [f"/usr/lib/{name}" for name in wanted] + re.findall(r"program interpreter: (.*)\]", headers):
        copy = root / path[1:]
        if not copy.exists():
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(find_library(system, machine, copy.name), copy)
            copy_libraries(root, system, machine, copy)


def find_program(system, name):
    path = shutil.which(name, path=f"{system}/usr/bin:{system}/bin")
    assert path, f"{name} is missing: run scripts/setup --for-tests"
    return path


def make(root, program, machine, system=Path("/")):
    """Fills the new directory `root`. `program` is dqlitefs for `machine` (as in `uname -m`), and the rest comes from
    the root file system `system`."""
    for name in ("bin", "dev", "etc", "proc", "run", "srv", "sys", "tmp", "var/lib"):
        (root / name).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    shutil.copy(HERE / "writer.sh", root / "bin" / "writer")
    programs = {"dqlitefs": program, **{name: find_program(system, name) for name in ("busybox", "sqlite3")}}
    for name, source in programs.items():
        shutil.copy(source, root / "bin" / name)
        copy_libraries(root, system, machine, source)
    for applet in output(find_program(Path("/"), "busybox"), "--list").split():
        if applet != "busybox":
            (root / "bin" / applet).symlink_to("busybox")
    output("chmod", "-R", "a+rX", root)
