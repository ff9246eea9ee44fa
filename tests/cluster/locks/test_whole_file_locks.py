"""SQLite's locking styles that lock the whole file exclude connections on other nodes too."""

import pytest

import locking_styles
from harness import SqlError, sql, until
from locking_styles import FILL, ROWS, Pool

library = locking_styles.library  # a fixture


def updates(pool):
    try:
        pool.run(0, "UPDATE t SET v = v + 1")
    except SqlError as error:
        assert "SQLITE_IOERR_WRITE" in str(error)
        return False
    return True


@pytest.mark.parametrize("style", ["dotfile", "flock"])
def test_reader_keeps_a_writer_on_another_node_out(cluster, library, style):
    sql(cluster.wait_follows(), "a.db", f"CREATE TABLE t AS {FILL}", busy_ms=10000)
    reader, writer = (Pool(node, "a.db", style, library, "busy_timeout=10000") for node in cluster.followers())
    writer.run(1, "PRAGMA busy_timeout=0")
    reader.run(1, "PRAGMA busy_timeout=0")
    for turn in range(2):
        assert reader.run(0, "BEGIN", ROWS) == [(200, 200 * turn)]
        with pytest.raises(SqlError, match="locked"):
            writer.run(1, "UPDATE t SET v = v + 1")
        reader.run(0, "COMMIT")
        until("the writer's node has the delegation", lambda: updates(writer))
        assert reader.run(0, ROWS) == [(200, 200 * (turn + 1))]
        reader, writer = writer, reader
