"""With --locks=cluster, a writer that is alone needs no busy timeout, even on a node that a backup has made stale."""

import pytest
from harness import read_proc, until
from pauses import standstill
from test_cluster_locks import JOURNALS, pool, three  # noqa: F401


@pytest.mark.parametrize("journal", JOURNALS)
def test_transaction_waits_for_the_commits_that_its_node_lacks(three, pool, journal):  # noqa: F811
    first, _, last = pool(journal)
    first.execute("UPDATE t SET x = 1")
    with standstill(three.nodes[2]):
        first.execute("UPDATE t SET x = 2")
        last.send("UPDATE t SET x = x + 1")
        until("it waits for the daemon", lambda: "request_wait_answer" in str(read_proc(last.process.pid, "wchan")))
    last.receive()
    assert last.value("SELECT x FROM t") == 3
