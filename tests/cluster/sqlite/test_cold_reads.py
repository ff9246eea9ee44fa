"""No other request waits behind a read that waits for the disk."""

import pytest

import preloads
from children import start
from harness import Node, drop_cache, flip, sql, until

READERS = 16
FILL = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) INSERT INTO t SELECT zeroblob(3000) FROM n"

READER = """
import os, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_RANDOM)
print("open")
input()
try:
    print(len(os.pread(fd, 4096, int(sys.argv[2]) * 4096)))
except OSError:
    print("failed")
"""


@pytest.mark.parametrize("event", ["commit", "damage", "kill", "stop"])
@pytest.mark.parametrize("kind", ["default", "without_io_uring", "without_nowait"])
def test_reads_wait_for_the_disk_together(workspace, tmp_path_factory, tmp_path, kind, event):
    prefix = ["env", f"LD_PRELOAD={preloads.preloaded(tmp_path_factory, 'slow_disk')}", f"DISK={tmp_path}"]
    options = ["--fuse-uring=off"] if kind == "without_io_uring" else []
    node = Node(workspace, "n1", options=options, prefix=prefix).start().wait_settled()
    held, waiting = tmp_path / "held", tmp_path / "waiting"
    if kind == "without_nowait":
        (tmp_path / "old").touch()
    sql(node, "cold.db", f"CREATE TABLE t(x); {FILL}")
    drop_cache(node, "cold.db")
    readers = [start(node, READER, "cold.db", str(10 + 10 * number)) for number in range(READERS)]
    assert all(reader.stdout.readline() == "open\n" for reader in readers)
    waiting.touch()
    held.write_text("*/cold.db")
    try:
        for reader in readers:
            print(file=reader.stdin, flush=True)
        until("all reads wait for the disk", lambda: waiting.stat().st_size >= READERS, timeout=15)
        assert sql(node, "other.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1); SELECT x FROM t") == "1"
        if event == "damage":
            flip(node.data / "cold.db", 10 * 4096 + 2000)
        elif event == "kill":
            for reader in readers[::2]:
                reader.kill()
        elif event == "stop":
            node.process.terminate()
    finally:
        held.unlink()
    results = [reader.stdout.readline().strip() for reader in readers]
    if event == "commit":
        assert results == ["4096"] * READERS
    elif event == "damage":
        assert results[0] == "failed"
    elif event == "kill":
        assert results == ["", "4096"] * (READERS // 2)
        assert sql(node, "cold.db", "PRAGMA integrity_check") == "ok"
    else:
        assert set(results) <= {"4096", "failed"}
        assert node.wait_ended() == 0
