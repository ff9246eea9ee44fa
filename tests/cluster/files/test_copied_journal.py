"""A copier that passes for SQLite gets the database's own -journal, which no other node would play."""

import fcntl

import pytest

import database_pairs
from database_pairs import make_pair, open_as_sqlite, put, rows

places = database_pairs.places  # a fixture


@pytest.mark.parametrize(
    ("first_bytes", "error"),
    [*(pytest.param(n, "busy", marks=pytest.mark.leader_only) for n in (0, 16, 512)), (512, "Input/output")],
    ids=["single-0", "single-16", "single-512", "all"],
)
def test_copy_of_the_journal_fails(places, workspace, first_bytes, error):
    """In the mode all the database is an uncommitted regular file so far, so the open fails instead of the close."""
    pair = make_pair(workspace, "delete")
    with open_as_sqlite(places[0] / "x.db") as database:
        fcntl.lockf(database, fcntl.LOCK_SH)
        database.write(pair["x.db"])
        with pytest.raises(OSError, match=error), open_as_sqlite(places[0] / "x.db-journal") as journal:
            journal.write(pair["x.db-journal"][:first_bytes])
            journal.write(pair["x.db-journal"][first_bytes:])
    for name in pair:
        (places[0] / name).unlink(missing_ok=error != "busy")
    put(places[0], pair)
    assert rows(places[1]) == "1,2"
