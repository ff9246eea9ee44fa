"""Where only the leader writes, a follower accepts the calls of a package's script that change nothing."""

import pytest

from harness import Cluster, Writer, run, until

SCRIPT = "mkdir -p a/b; install -d -o 701 -g 801 -m 750 . a/b; chown -hR 701:801 .; chmod -R o-rwx ."


@pytest.mark.parametrize("reads", ["strict", "eventual"])
def test_only_real_changes_fail(workspace, reads):
    cluster = Cluster(workspace, 2, ["--mode=single", f"--reads={reads}"]).start()
    leader, (follower,) = cluster.wait_leader(), cluster.followers()
    writer = Writer([leader], "busy.db")
    writer.wait_acks(1)
    assert run(["sh", "-ec", f"echo x >file; touch empty; ln -s file link; {SCRIPT}"], cwd=leader.mnt).code == 0
    until("the follower has it all", lambda: not run(["find", follower.mnt, "!", "-type", "l", "-perm", "/7"]).out)
    for _ in range(10):
        result = run(["sh", "-ec", SCRIPT], cwd=follower.mnt)
        assert result.code == 0, result
    writer.stop()
    leader.path("empty").chmod(0o4750)
    until("the follower has the bit", lambda: follower.path("empty").stat().st_mode & 0o4000)
    for change in "chown 702 file", "chgrp 802 a", "chmod 600 busy.db", "touch a", "mkdir -p a/c", "chown 701 empty":
        assert "Read-only" in run(change.split(), cwd=follower.mnt).err, change
    for exclusive in "mktemp -p .", "dd of=lock conv=excl count=0":  # neither writes a byte
        assert "Read-only" in run(exclusive.split(), cwd=follower.mnt).err, exclusive
