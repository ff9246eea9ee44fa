"""A reader with a rollback journal stops no strict node, even if a change of attributes follows a commit beside it."""

from contextlib import suppress

from freshness import fresh_nodes
from harness import Cluster, Connection, SqlError, run, sql


def test_node_lists_its_files_while_a_reader_stays_in_its_transaction(workspace, db):
    cluster = Cluster(workspace).start()
    here, there = cluster.followers()
    fresh_nodes(cluster)
    sql(here, db, "CREATE TABLE t(x)", busy_ms=20000)
    with Connection(there, db, busy_ms=20000) as reader:
        reader.execute("BEGIN")
        assert reader.value("SELECT count(*) FROM t") == 0
        with suppress(SqlError):  # as on one disk, the writer may get SQLITE_BUSY
            sql(here, db, "INSERT INTO t VALUES(1)")
        here.path(db).chmod(0o640)
        listing = run(["ls", "-l", there.mnt])
        assert listing.code == 0 and "-rw-r-----" in listing.out, listing
