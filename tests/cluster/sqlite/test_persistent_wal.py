"""A `-wal` that stays when its last connection closes it: SQLITE_FCNTL_PERSIST_WAL."""

import pytest
from harness import run, sql


@pytest.mark.parametrize("mode", ["delete", "memory"])
def test_database_stays_in_wal_mode_while_its_wal_stays(shared_cluster, db, mode):
    node, other = shared_cluster.nodes[:2]
    sql(node, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x)", busy_ms=10000)
    script = f"""
.timeout 10000
.filectrl persist_wal 1
INSERT INTO t VALUES(1);
PRAGMA journal_mode={mode};
INSERT INTO t VALUES(2);
.shell sqlite3 {other.path(db)} '.timeout 10000' 'INSERT INTO t VALUES(3)'
INSERT INTO t VALUES(4);
SELECT group_concat(x) FROM t;
.filectrl persist_wal 0
"""
    result = run(["sqlite3", node.path(db)], stdin=script, timeout=60)
    assert "1,2,3,4" in result.out.split() and result.err.count("disk I/O error") == 1, result
    assert "it leaves WAL mode, but the -wal is still there" in node.log_text()
    assert "repeat the PRAGMA on a new connection" in node.log_text()
    shared_cluster.wait_shown(db)
    for each in shared_cluster.nodes:
        assert sql(each, db, "PRAGMA journal_mode; SELECT count(*) FROM t", busy_ms=10000) == "wal\n4"
    assert sql(node, db, f"BEGIN IMMEDIATE; COMMIT; PRAGMA journal_mode={mode}", busy_ms=10000) == mode
