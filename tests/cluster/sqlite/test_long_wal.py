"""A -wal that grows is made longer than what is written, and the kernel has its pages beforehand (fusefs/core/after_write.c).
Nothing that is written there gets lost, whoever looks at the file, cuts it, or ends the daemon meanwhile."""

import subprocess

import pytest

from harness import PYTHON, Connection, Node, over_io_uring, run, until
from sampling import seed_for

# Rows of several sizes, told once they are committed. Now and then the -wal is cut to nothing, or started over.
WRITE = """
import random, sqlite3, sys
path, first, end = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
db = sqlite3.connect(path, timeout=60, isolation_level=None)
db.execute("PRAGMA cache_size=20")
rng = random.Random(sys.argv[4] + sys.argv[2])
for n in range(first, end):
    db.execute("BEGIN IMMEDIATE")
    for part in range(rng.choice([1, 1, 1, 30, 300])):
        db.execute("INSERT INTO t VALUES(?, ?, ?)", (n, part, f"{n}/{part} " * rng.choice([1, 100])))
    db.execute("COMMIT")
    if rng.random() < 0.1:
        db.execute(f"PRAGMA wal_checkpoint({rng.choice(['TRUNCATE', 'RESTART'])})").fetchall()
    print(n, flush=True)
"""

# As `ls -l`, `cp` and backup programs do.
LOOK = """
import os, sys
while True:
    fd = os.open(sys.argv[1], os.O_RDONLY)
    while os.read(fd, 1 << 17):
        os.stat(sys.argv[1])
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    os.close(fd)
"""

CHECK = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60)
assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
seen = set()
for n, part, text in db.execute("SELECT n, part, b FROM t"):
    word = f"{n}/{part} "
    assert text and text == word * (len(text) // len(word)), (n, part)
    seen.add(n)
assert seen == set(range(int(sys.argv[2]))), sorted(seen)
"""


@pytest.mark.soak(unless=["io_uring"])
@pytest.mark.parametrize("options", [["--fuse-uring=off"], over_io_uring()], ids=["dev_fuse", "io_uring"])
def test_wal_that_grows_keeps_what_is_written(workspace, options, soak):
    if not options:
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    node = Node(workspace, "n1", options=options).start()
    count, seed = 1000 if soak else 25, seed_for(soak)
    path = node.path("w.db")
    for turn in range(2):
        until("the node leads", lambda: node.status()["role"] == "leader")
        # open all the time, so that the -wal stays
        reader = Connection(node, "w.db", busy_ms=60000)
        reader.execute("PRAGMA journal_mode=WAL")
        reader.execute("CREATE TABLE IF NOT EXISTS t(n, part, b)")
        looker = subprocess.Popen([PYTHON, "-Sc", LOOK, f"{path}-wal"], stderr=subprocess.DEVNULL)
        workspace.children.append(looker)
        rows = turn * count, (turn + 1) * count
        written = run([PYTHON, "-Sc", WRITE, path, *rows, seed], timeout=200)
        assert written.code == 0, written
        assert written.out.split() == [str(n) for n in range(*rows)]
        assert looker.poll() is None
        checked = run([PYTHON, "-Sc", CHECK, path, rows[1]], timeout=100)
        assert checked.code == 0, checked
        looker.kill()
        node.kill9()
        reader.close()
        node.start()
    checked = run([PYTHON, "-Sc", CHECK, path, 2 * count], timeout=100)
    assert checked.code == 0, checked
