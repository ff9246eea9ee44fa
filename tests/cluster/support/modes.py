"""Runs tests in both modes. In `all` the daemon serves the locks. In `single` the kernel keeps them, so the daemon
has to infer who writes, and when a transaction ends.

With `reused_node = modes.reused_node` in a file, each of its tests that uses `shared_node` runs twice.
"""

from collections.abc import Iterator

import pytest

from harness import Node
from reuse import Reused

SINGLE = "--mode=single"
MODES: dict[str, list[str]] = {"all": [], "single": [SINGLE]}

# For a test that uses `cluster` or `shared_cluster`.
each_mode = pytest.mark.parametrize("mount_mode", ["all", pytest.param("single", marks=pytest.mark.leader_only)])


@pytest.fixture(scope="module", params=MODES)
def reused_node(request: pytest.FixtureRequest) -> Iterator[Reused]:
    reused = Reused(lambda workspace: Node(workspace, "shared", options=MODES[request.param]).start())
    yield reused
    reused.close()
