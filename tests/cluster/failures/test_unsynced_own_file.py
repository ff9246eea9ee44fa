"""A lost file of the node counts as restored only when a power cut would leave it."""

from harness import Node, until
from preloads import preloaded

RESTORED = "has all its files again"


def test_file_stays_lost_until_its_directory_is_synced(workspace, tmp_path_factory):
    fails, library = workspace.base / "fails", preloaded(tmp_path_factory, "failing_state_sync")
    node = Node(workspace, "n1", prefix=["env", f"LD_PRELOAD={library}", f"FAILS={fails}"]).start().wait_settled()
    identity = node.data / ".dqlitefs/node"
    content = identity.read_bytes()
    fails.touch()
    identity.unlink()
    until("it tries again, or is content", lambda: fails.stat().st_size >= 3 or RESTORED in node.log_text())
    assert RESTORED not in node.log_text()
    assert node.log_text().count("cannot be stored again yet name=.dqlitefs/node") == 1
    fails.unlink()
    until("it is restored", lambda: RESTORED in node.log_text())
    assert identity.read_bytes() == content
