"""A connection without a journal creates a database, and the daemon cannot see its locks."""

import pytest
from harness import Node, Workspace, sql, until
from modes import MODES
from sight import CONTAINED

TABLE = "CREATE TABLE t AS SELECT 2 AS v, zeroblob(1000) AS pad FROM generate_series(1, 200)"


@pytest.fixture(scope="module", params=MODES)
def blind(request):
    with Workspace() as workspace:
        node = Node(workspace, "n1", options=MODES[request.param], prefix=CONTAINED).start()
        until("the node leads", lambda: node.status()["role"] == "leader")
        yield node


@pytest.mark.parametrize("setting", ["locking_mode=NORMAL", "locking_mode=EXCLUSIVE", "synchronous=OFF"])
@pytest.mark.parametrize("cause", ["mmap_size=10000000", "cache_size=5"])
def test_file_may_grow_before_it_has_a_header(blind, db, cause, setting):
    sql(blind, db, f"PRAGMA journal_mode=MEMORY; PRAGMA {cause}; PRAGMA {setting}; {TABLE}; UPDATE t SET v = 3")
    assert sql(blind, db, "SELECT sum(v) FROM t; PRAGMA integrity_check", busy_ms=10000) == "600\nok"
