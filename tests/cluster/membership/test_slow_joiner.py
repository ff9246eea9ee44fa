"""A node with many files loads them for longer than the leader keeps the connection of its snapshot transfer."""

import os
from contextlib import suppress

from fetching import outgrow
from harness import Node, run, until

OPTIONS = ["--log-size", "4M"]


def test_silence_after_a_complete_transfer_is_no_interruption(workspace, kill_at, tmp_path):
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    stop = ["KILL_CALL=unlinkat", "KILL_SUFFIX=unfit", "KILL_WHEN=before", "KILL_N=1", f"KILL_WAITS={gate}"]
    leader = Node(workspace, "leader", options=OPTIONS).start()
    outgrow(leader, "app.db")
    joiner = Node(workspace, "joiner", options=OPTIONS, prefix=["env", f"LD_PRELOAD={kill_at}", *stop])
    joiner.launch(join=leader.address)

    def open_gate():
        with suppress(OSError):  # ENXIO without a reader
            return os.open(gate, os.O_WRONLY | os.O_NONBLOCK)

    def serves_pages():
        return "offer" in run(["sh", "-c", f"cat /proc/{leader.process.pid}/task/*/comm"]).out.split()

    with open(until("the joiner has all files", open_gate, 60), "w"):
        until("the leader hangs up", lambda: not serves_pages(), 60, 0.2)
    joiner.wait_mounted(60)
    assert "was interrupted" not in leader.log_text()
