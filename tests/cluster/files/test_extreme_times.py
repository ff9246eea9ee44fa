"""A time outside the Raft log's range becomes the nearest one within it, as on a local file system."""

import os

from harness import PROGRAM, run, until

LATEST_NS = (2**63 - 1) // 10**9 * 10**9  # in the year 2262
YEAR_2400_NS = 13_569_465_600 * 10**9 + 5  # ext4 stores that
YEAR_1500_NS = -14_831_769_600 * 10**9


def wait_mtime(cluster, name, mtime_ns):
    for node in cluster.nodes:
        until(f"{node} has the time of {name}", lambda node=node: node.path(name).lstat().st_mtime_ns == mtime_ns)


def test_late_time_is_clamped_on_every_node(shared_cluster):
    leader = shared_cluster.leader()
    leader.path("late.txt").write_text("text")
    leader.path("late.link").symlink_to("late.txt")
    for name in ("late.txt", "late.link"):
        os.utime(leader.path(name), ns=(YEAR_2400_NS, YEAR_2400_NS), follow_symlinks=False)
        wait_mtime(shared_cluster, name, LATEST_NS)


def test_early_time_stays_early(shared_cluster, workspace):
    path, local = shared_cluster.leader().path("early.txt"), workspace.base / "local"
    for file in (path, local):
        file.write_text("text")
        os.utime(file, ns=(YEAR_1500_NS, YEAR_1500_NS))
    wait_mtime(shared_cluster, "early.txt", max(-LATEST_NS, local.stat().st_mtime_ns))


def test_import_clamps_small_and_large_files(shared_cluster, workspace):
    source = workspace.base / "source"
    (source / "imported").mkdir(parents=True)
    sizes = {f"imported/small{i}": 10 for i in range(4)} | {"imported/large": 3 << 20}
    for name, size in sizes.items():
        (source / name).write_bytes(b"x" * size)
        os.utime(source / name, ns=(YEAR_2400_NS, YEAR_2400_NS))
    result = run([PROGRAM, "import", source, shared_cluster.leader().mnt])
    assert result.code == 0, result
    for name in sizes:
        wait_mtime(shared_cluster, name, LATEST_NS)
