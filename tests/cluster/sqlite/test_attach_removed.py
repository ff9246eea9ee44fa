"""A node has yet to apply a transaction over two databases when one of them is removed."""

import sqlite3

import pytest

import local_connections
from harness import Cluster, sql, until
from local_connections import counter, value

connect = local_connections.connect  # a fixture


@pytest.mark.parametrize("held, ends", [("main", True), ("b", True), ("b", False)])
def test_reader_sees_no_half(workspace, connect, held, ends):
    options = ["--reads=eventual"] if ends else ["--reads=eventual", "--reader-limit=1"]
    there, here = Cluster(workspace, 2, options).start().nodes
    writer, _, _ = (counter(connect(there.path(name)), "DELETE") for name in ("a.db", "b.db", "mark.db"))
    until("all have arrived", lambda: here.path("mark.db").exists() and here.path("mark.db").stat().st_size)
    reader, mark = connect(here.path("a.db")), connect(here.path("mark.db"))
    for connection, node in (writer, there), (reader, here):
        connection.execute("ATTACH ? AS b", (str(node.path("b.db")),))
    reader.execute("BEGIN")
    assert reader.execute(f"SELECT n FROM {held}.t").fetchall() == [(0,)]
    writer.executescript("BEGIN IMMEDIATE; UPDATE main.t SET n = 1; UPDATE b.t SET n = 1; COMMIT")
    there.path("b.db").unlink()
    sql(there, "mark.db", "UPDATE t SET n = 1", busy_ms=10000)
    until("the removal is delivered", lambda: value(mark) == 1)
    if ends:
        assert value(reader) == 0
        reader.execute("COMMIT")
        until("it is applied", lambda: value(reader) == 1)
    else:
        until("the limit ends the wait", lambda: not (here.data / "b.db").exists())
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
            value(reader)
        reader.rollback()
        assert value(connect(here.path("a.db"))) == 1
    with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
        reader.execute("SELECT n FROM b.t").fetchall()
