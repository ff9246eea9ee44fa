"""What a commit costs the daemon does not grow with the application's descriptors."""

import pytest

import preloads
from children import python
from harness import Node, sql
from modes import MODES

SOCKETS = 300
COMMITS = 20

# Each request has a thread and connections of its own. Another request ends while it runs.
SERVER = """
import os, socket, sqlite3, sys, threading
name, mode, counter, sockets, commits = sys.argv[1:]
clients = [socket.socket(socket.AF_UNIX) for _ in range(int(sockets))]

def connect():
    db = sqlite3.connect(name, isolation_level=None, timeout=20)
    db.execute(f"PRAGMA journal_mode={mode}")
    return db

def request():
    writer = connect()
    other = os.fork() or (connect().close(), os._exit(0))
    os.waitpid(other, 0)
    writer.execute("INSERT INTO t VALUES(1)")
    writer.close()

for number in range(2 + int(commits)):
    if number == 2:
        open(counter, "w").close()
    thread = threading.Thread(target=request)
    thread.start()
    thread.join()
"""


@pytest.mark.parametrize("options", MODES.values(), ids=MODES)
def test_commits_do_not_look_at_idle_sockets(workspace, tmp_path_factory, tmp_path, options):
    library = preloads.preloaded(tmp_path_factory, "slow_disk")
    prefix = ["env", f"LD_PRELOAD={library}", f"DISK={tmp_path}"]
    node = Node(workspace, "n1", options=options, prefix=prefix).start().wait_settled()
    counter, looks = tmp_path / "statx", {}
    for mode in "WAL", "DELETE", "TRUNCATE", "PERSIST", "MEMORY", "OFF":
        db = f"{mode}.db"
        sql(node, db, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)")
        python(node, SERVER, db, mode, counter, str(SOCKETS), str(COMMITS))
        looks[mode] = counter.stat().st_size
        assert sql(node, db, "SELECT count(*) FROM t") == str(2 + COMMITS)
    assert max(looks.values()) < SOCKETS, looks
