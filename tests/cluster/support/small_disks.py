"""A small file system under a node's data directory, which a test can fill."""

import os
import shutil
import threading
import time

import pytest

from harness import Node, SqlError, run, sql, until

OPTIONS = ["--log-size", "16M", "--election-timeout", "3000"]
MIB = 1 << 20
# mkfs.btrfs looks at the source of every mount, and fails on another test's disk that has no power.
HIDE_MOUNTS = 'mount -t tmpfs none /proc && mkdir /proc/self && touch /proc/self/mounts && exec "$@"'
WITHOUT_MOUNT_TABLE = ["unshare", "--mount", "sh", "-c", HIDE_MOUNTS, "sh"]


class Disk:
    """A file system of its own for the data of a node, and somebody who takes all that is free."""

    def __init__(self, node, size_mib=160, reserved=0, kind="ext4", inodes=None):
        self.node = node
        image = node.dir / "disk.img"
        self.point = node.dir / "disk"
        self.point.mkdir()
        with open(image, "wb") as file:
            file.truncate(size_mib * MIB)
        options = ["-m", str(reserved), "-O", "^has_journal"] if kind == "ext4" else []
        options += ["-N", str(inodes)] if inodes else []
        if not shutil.which(f"mkfs.{kind}"):
            pytest.skip(f"needs mkfs.{kind}")
        prefix = WITHOUT_MOUNT_TABLE if kind == "btrfs" else []
        result = run([*prefix, f"mkfs.{kind}", "-q", *options, image], timeout=60)
        assert result.code == 0, result
        result = run(["mount", "-o", "loop", image, self.point], timeout=60)
        if result.code != 0:
            pytest.skip(f"no loop device with a file system: {result}")
        node.data = self.point / "data"
        node.data.mkdir()
        self.balloon = self.point / "balloon"
        self.thread = None
        self.release = threading.Event()

    def free(self):
        about = os.statvfs(self.point)
        return about.f_bavail * about.f_bsize

    def sync(self):
        assert run(["sync", "--file-system", self.point], timeout=60).code == 0

    def written_bytes(self):
        """What the loop device has written so far."""
        with open("/proc/self/mounts") as mounts:
            device = next(line.split()[0] for line in mounts if line.split()[1] == str(self.point))
        with open(f"/sys/block/{os.path.basename(device)}/stat") as counters:
            return 512 * int(counters.read().split()[6])

    def take(self, leave=0):
        """All that is free now, but for `leave`."""
        fd = os.open(self.balloon, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            for piece in (MIB, 64 << 10, 4096):
                while self.free() >= leave + piece:
                    try:
                        os.posix_fallocate(fd, os.fstat(fd).st_size, piece)
                    except OSError:
                        break
        finally:
            os.close(fd)

    def keep_full(self, leave=0):
        """Also what becomes free, until give_back()."""
        self.release.clear()

        def grow():
            while not self.release.is_set():
                self.take(leave)
                time.sleep(0.01)

        self.thread = threading.Thread(target=grow, daemon=True)
        self.thread.start()
        until("the disk is full", lambda: self.free() < leave + (64 << 10))

    def give_back(self):
        self.release.set()
        if self.thread:
            self.thread.join()
            self.thread = None
        if self.balloon.exists():
            self.balloon.unlink()


@pytest.fixture
def disks():
    made = []

    def make(node, size_mib=160, **how):
        made.append(Disk(node, size_mib, **how))
        return made[-1]

    yield make
    for disk in made:
        disk.give_back()


@pytest.fixture
def small(workspace, disks):
    """A node alone, and its disk."""
    node = Node(workspace, "n1", options=OPTIONS)
    disk = disks(node)
    node.start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node, disk


def try_sql(node, db, script):
    """For until(), which tells the last refusal."""
    try:
        sql(node, db, script, busy_ms=1000)
    except SqlError as error:
        raise AssertionError(error.message) from None
    return True
