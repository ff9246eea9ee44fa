"""Where the suites work: a machine that can mount, and one directory for all of them.

Where the machine has the memory for it, the directory is an ext4 on a disk in memory, so that no suite waits for a real
disk. --soak and .ci/release use the real disk, and DQLITEFS_TMP names another directory.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from .suite import TOP

MEMORY_DISK = 4 << 30  # bytes at most: four times what a run takes, as what is removed is given back


def succeeds(command: list[str]) -> bool:
    if not shutil.which(command[0]):
        return False
    return subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode == 0


def memory_bytes() -> int:
    """How much a file in /dev/shm can take."""
    available = re.search(r"MemAvailable: +(\d+) kB", Path("/proc/meminfo").read_text())
    if not available or not os.path.isdir("/dev/shm"):
        return 0
    about = os.statvfs("/dev/shm")
    return min(about.f_bavail * about.f_bsize, int(available[1]) << 10)


def why_nothing_mounts() -> str:
    """Empty on a machine that can run the cluster tests."""
    script = TOP / "tests/cluster/support/requirements.py"
    check = subprocess.run([sys.executable, "-B", script], stderr=subprocess.PIPE)
    return f"these tests cannot run here: {check.stderr.decode().strip()}" if check.returncode else ""


class Scratch:
    def __init__(self, soak: bool) -> None:
        where = os.environ.get("DQLITEFS_TMP")
        self.path = Path(tempfile.mkdtemp(prefix="dqlitefs-test-", dir=where or "/var/tmp"))
        self.path.chmod(0o755)  # some tests run programs as other users
        self.in_memory = not where and not soak and self.mount()

    def mount(self) -> bool:
        if memory_bytes() < 3 * MEMORY_DISK // 2:
            return False
        with tempfile.NamedTemporaryFile(prefix="dqlitefs-test-", dir="/dev/shm") as image:  # gone with the mount
            image.truncate(MEMORY_DISK)
            commands = (
                ["mkfs.ext4", "-q", "-m", "0", image.name],
                ["mount", "-o", "loop,discard,nobarrier", image.name, str(self.path)],
            )
            return all(map(succeeds, commands))

    def remove(self) -> None:
        if self.in_memory:
            subprocess.run(["umount", "-l", self.path])
        shutil.rmtree(self.path, ignore_errors=True)
