"""Files such as Cargo.lock are named like lock files, but hold content. They are replicated."""

import os

from harness import Cluster, Node

CONTENT = (
    "Cargo.lock Chart.lock Gemfile.lock Gemfile_next.lock Pipfile.lock Podfile.lock bun.lock composer.lock "
    "deno.lock flake.lock install.lock mix.lock poetry.lock pubspec.lock renv.lock requirements-dev.lock "
    "stack.yaml.lock uv.lock yarn.lock"
).split()
NODE_LOCKS = ["--locks=node"]


def test_they_outlast_their_node_and_lock_files_do_not(workspace):
    cluster = Cluster(workspace, options=[*NODE_LOCKS, "--local", "dvc.lock"]).start()
    first = cluster.leader()
    first.path("app/refs/heads").mkdir(parents=True)
    for name in *CONTENT, "index.lock", "Cargo.lock.lock", "dvc.lock", "refs/heads/yarn.lock":
        first.path(f"app/{name}").write_text(name)
    first.kill9()
    folder = cluster.wait_leader(other_than=first).path("app")
    assert sorted(os.listdir(folder)) == sorted([*CONTENT, "refs"])
    assert [(folder / name).read_text() for name in CONTENT] == CONTENT
    assert os.listdir(folder / "refs/heads") == []


def test_they_stay_local_where_all_regular_files_do(workspace):
    for i, policy in enumerate(["local", "refuse"]):
        node = Node(workspace, f"n{i}", options=[f"--files={policy}"]).start()
        node.path("yarn.lock").write_text("versions")
        assert (node.data / ".dqlitefs/local/yarn.lock").read_text() == "versions"


def test_local_one_stays_visible_and_is_reported_with_a_remedy(workspace):
    """--local stands in for an earlier version."""
    cluster = Cluster(workspace, options=NODE_LOCKS).start()
    node, other = cluster.followers()
    node.stop()
    node.options = [*NODE_LOCKS, "--local", "*.lock"]
    node.start().path("Cargo.lock").write_text("old")
    node.stop()
    node.options = NODE_LOCKS
    assert node.start().path("Cargo.lock").read_text() == "old"
    assert os.listdir(node.mnt) == ["Cargo.lock"] and not other.path("Cargo.lock").exists()
    assert "rename it back; ignore this if an option keeps it local name=Cargo.lock" in node.log_text()
    node.path("Cargo.lock").rename(node.path("aside"))
    node.path("aside").rename(node.path("Cargo.lock"))
    assert other.path("Cargo.lock").read_text() == "old"
