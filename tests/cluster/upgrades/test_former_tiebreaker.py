"""A tiebreaker has no mode, also in the eyes of a server of the previous release."""

import pytest

import releases
from harness import PROGRAM, run
from tiebreakers import Trio

release = releases.release  # a fixture

# The test may have to build the release.
pytestmark = pytest.mark.limit(600)


def test_upgraded_tiebreaker_agrees_with_servers_that_keep_the_locks_of_the_kernel(workspace, release):
    trio = Trio(workspace, ["--mode=single"])
    for node in trio.nodes:
        node.program = release
    trio.start()
    releases.change(trio.tiebreaker, PROGRAM)
    trio.wait_voters()
    server = trio.servers[0]
    command = [word for word in server.process.args if word not in ("-f", "--foreground")]
    for each in trio.servers:
        each.stop()
    try:  # a mount in the background compares its mode with that of each member that runs
        result = run(command)
    finally:
        run([release, "umount", server.mnt])
    assert result.code == 0 and "the same mode" not in result.err, result
    assert trio.tiebreaker.status()["mode"] is None
