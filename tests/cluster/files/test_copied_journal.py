"""A copier that passes for SQLite gets the database's own -journal, which no other node would play."""

import fcntl

import pytest

import database_pairs
from database_pairs import make_pair, open_as_sqlite, put, rows

places = database_pairs.places  # a fixture


@pytest.mark.parametrize("first_bytes", [0, 16, 512])
def test_close_of_the_journal_fails(places, workspace, first_bytes):
    pair = make_pair(workspace, "delete")
    with open_as_sqlite(places[0] / "x.db") as database:
        fcntl.lockf(database, fcntl.LOCK_SH, 510, 0x40000002)  # SQLite's SHARED
        database.write(pair["x.db"])
        with pytest.raises(OSError, match="busy"), open_as_sqlite(places[0] / "x.db-journal") as journal:
            journal.write(pair["x.db-journal"][:first_bytes])
            journal.write(pair["x.db-journal"][first_bytes:])
    for name in pair:
        (places[0] / name).unlink()
    put(places[0], pair)
    assert rows(places[1]) == "1,2"
