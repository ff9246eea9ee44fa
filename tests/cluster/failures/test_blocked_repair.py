"""A node has lost a file that other members may still have. It denies no copy, invents no attribute, and holds up nothing else."""

import errno
import os

import pytest

from conditions import provokes, seen_everywhere
from fetching import PAGE, fill
from harness import PROGRAM, Cluster, run, until
from lost_files import CONTENT, OPTIONS, given_up, repairs, restart, wait_content

UPLOADS = [f"uploads/{number}" for number in range(5)]


@pytest.fixture
def trio(workspace):
    """No daemon has a file open, and no start replays their content."""
    cluster = Cluster(workspace, options=OPTIONS).start()
    leader = cluster.leader()
    leader.path("uploads").mkdir()
    for name in UPLOADS:
        leader.path(name).write_bytes(CONTENT)
        os.chown(leader.path(name), 12, 34)
    cluster.wait_equal()
    restart(cluster)
    return cluster


def assert_bad_message(call):
    with pytest.raises(OSError) as failure:
        call()
    assert failure.value.errno == errno.EBADMSG


@provokes("repair-waits")
def test_no_copy_is_denied_until_each_member_has_answered(trio):
    leader, (silent, other) = trio.leader(), trio.followers()
    kept, gone = UPLOADS[:2]
    silent.stop()
    (silent.data / gone).unlink()
    for node in leader, other:
        for name in kept, gone:
            (node.data / name).unlink()
    for name in kept, gone:
        assert_bad_message(leader.path(name).read_bytes)
    until("both wait", lambda: repairs(leader) == {kept: "member-silent", gone: "member-silent"})
    assert "keep the file" in seen_everywhere([leader], "repair-waits")["remedy"]
    assert run([PROGRAM, "status", leader.mnt, "--check"]).code == 6
    assert not given_up(leader) and " REPAIR member-silent" in leader.text_status()
    assert "no other node has a copy" not in leader.text_status() + leader.log_text()
    silent.start()
    wait_content(leader, kept)
    until("the last member has answered", lambda: repairs(leader) == {gone: "no-copy"})
    assert given_up(leader) == {gone} and "no other node has a copy" in leader.log_text()
