"""A leader that loses its majority, and a write that needs it but changes nothing."""

from harness import SqlError, until

RENEW = "REPLACE INTO lease VALUES(1, 'A')"


def wait_locked(connection):
    """Transactions may still begin for three election timeouts without a leader."""

    def is_locked():
        try:
            connection.execute("BEGIN IMMEDIATE")
            connection.execute("ROLLBACK")
            return False
        except SqlError as error:
            assert "SQLITE_BUSY" in str(error), error
            return True

    until("the writer is told that the database is locked", is_locked, 30)


def wait_unwatched(cluster):
    """Until the leader's changes to the top directory reach the Raft log without the answer of another node.

    A change first recalls the directory from each node that may watch it (walrepl/fresh/watches.h). That includes a
    node that has just started, until its greeting arrives. If such a node is paused, the change gets no entry.
    """
    node = cluster.wait_follows()

    def needs_no_recall():
        for each in cluster.nodes:  # no recall waits for a stale node
            assert each.status()["reads"]["fresh"], f"{each} is stale"
        waits = node.status()["reads"]["waits"]
        node.path("unwatched").write_text("probe")
        node.path("unwatched").unlink()
        return node.status()["reads"]["waits"] == waits

    until(f"{node} recalls no watch", needs_no_recall)


def lease(connection, journal, locking):
    connection.execute(f"PRAGMA locking_mode={locking}")
    assert connection.value(f"PRAGMA journal_mode={journal}") == journal.lower()
    connection.execute("CREATE TABLE lease(id INTEGER PRIMARY KEY, owner)")
    connection.execute("INSERT INTO lease VALUES(1, 'A')")
    connection.execute(RENEW)


class NoMajority:
    def __init__(self, cluster):
        self.others = cluster.followers()

    def __enter__(self):
        for node in self.others:
            node.pause()

    def __exit__(self, *_):
        for node in self.others:
            node.resume()
