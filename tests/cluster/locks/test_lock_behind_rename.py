"""A directory's rename waits while its node takes a snapshot. The next holder of a lock must not overtake it."""

import os

import pytest

from harness import Cluster, until
from lock_agents import DONE, Agent
from preloads import preloaded


@pytest.mark.soak(unless=["file"])
@pytest.mark.parametrize("source, target", [("next/data", "live/data"), ("next", "live")], ids=["file", "directory"])
def test_next_holder_sees_a_rename_that_waits_for_a_snapshot(workspace, tmp_path_factory, source, target):
    hold, syncs = workspace.base / "hold", workspace.base / "syncs"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_sync')}", f"HOLD={hold}", f"SYNCS={syncs}"]
    cluster = Cluster(workspace, options=["--log-size", "8M"], prefixes=[(), (), prefix]).start()
    healthy, _, slow = cluster.nodes
    cluster.wait_voters()
    cluster.have_lead(healthy)
    for directory, content in ("live", "old"), ("next", "new"):
        healthy.path(directory).mkdir()
        healthy.path(f"{directory}/data").write_text(content)
    holder, successor = Agent(healthy, "guard.job"), Agent(slow, "guard.job")
    read = f"open('{slow.path('live/data')}').read()"
    assert holder("flock(fd, EX)") == DONE
    hold.touch()
    try:
        healthy.path("held.bin").write_text("held")
        healthy.path("filler").write_bytes(os.urandom(5 << 19))  # more than a quarter of the Raft log
        until("the snapshot is blocked", lambda: "fsync held.bin" in syncs.read_text())
        healthy.path("empty").mkdir()
        healthy.path("empty").rename(healthy.path("ahead"))  # the rename of a file waits behind this
        healthy.path(target).rename(healthy.path("previous"))
        healthy.path(source).rename(healthy.path(target))
        assert holder("flock(fd, UN)") == DONE
        assert successor(f"flock(fd, EX | NB) or {read}") == "ENOLCK"
        successor.wait_for("EX")
    finally:
        hold.unlink()
    assert successor.receive() == DONE
    assert successor(read) == "new"
    holder.end()
    successor.end()
