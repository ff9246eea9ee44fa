"""Control groups with a memory limit, of either version."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from harness import until


def memory_controller() -> tuple[Path, str]:
    """The nearest control group whose children can have a memory limit, and the name of that setting."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in groups:
        return Path("/sys/fs/cgroup/memory" + groups["memory"]), "memory.limit_in_bytes"
    own = Path("/sys/fs/cgroup" + groups[""])
    for group in (own, *own.parents):
        if (control := group / "cgroup.subtree_control").exists() and "memory" in control.read_text().split():
            return group, "memory.max"
    raise AssertionError("no control group has the memory controller")


@contextmanager
def limited(name: str, megabytes: int) -> Iterator[list[str]]:
    """Gives the prefix of a command that runs within that memory. At the end, kills what still runs there."""
    parent, setting = memory_controller()
    group = parent / name
    group.mkdir()
    try:
        (group / setting).write_text(str(megabytes * 1_000_000))
        yield ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', str(group)]
    finally:
        for pid in (group / "cgroup.procs").read_text().split():
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        until(f"{group} is empty", lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()
