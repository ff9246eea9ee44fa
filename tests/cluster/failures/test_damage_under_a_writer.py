"""A page that is damaged on the writer's own disk reaches neither the writer nor, through a commit, other nodes."""

import os

import pytest
from fetching import PAGE, Fetches
from harness import Cluster, flip, until

RECORD = b"0123456789abcdef" * 8


@pytest.fixture
def cluster(workspace):
    # The scrub would find the damage before the test meets it.
    return Cluster(workspace, options=["--commit-interval=5", "--scrub-rate=0", "--election-timeout=3000"]).start()


def check_repaired(cluster, seen, name, content):
    seen.wait_repaired()
    for node in cluster.running:
        until(f"{node} has the right content", lambda: node.path(name).read_bytes() == content)


def test_append_to_a_damaged_page_is_refused_and_spreads_nothing(cluster):
    leader = cluster.leader()
    leader.path("ledger").write_bytes(RECORD)
    seen = Fetches(leader)
    flip(leader.data / "ledger", 12)
    with pytest.raises(OSError), open(leader.path("ledger"), "ab") as file:
        file.write(RECORD)
    check_repaired(cluster, seen, "ledger", RECORD)


def test_damaged_page_is_not_read_beside_uncommitted_writes(cluster):
    leader = cluster.leader()
    content = RECORD * 2048
    leader.path("table").write_bytes(content)
    seen = Fetches(leader)
    flip(leader.data / "table", 50 * PAGE + 12)
    fd = os.open(leader.path("table"), os.O_RDWR)
    os.pwrite(fd, content[:PAGE], 0)
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
    assert os.pread(fd, PAGE, 50 * PAGE) == content[50 * PAGE : 51 * PAGE]
    try:
        os.close(fd)
    except OSError:
        pass  # the repair may have discarded the write, which changed nothing
    check_repaired(cluster, seen, "table", content)
