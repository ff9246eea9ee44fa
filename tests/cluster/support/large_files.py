"""A large file that replicates slowly, so that a test can act meanwhile."""

import subprocess

import pytest

from harness import Cluster, run, until
from preloads import preloaded

MIB = 1 << 20


def has_front(node, content):
    """Looks at the backing file."""
    with open(node.data / "large", "rb") as file:
        return file.read(64) == content[:64]


def is_moving(node, content):
    backing = node.data / "large"
    return backing.exists() and backing.stat().st_size >= len(content) and not has_front(node, content)


def digest(node):
    return run(["sh", "-c", 'md5sum < "$0"', node.path("large")], 60).out.split()[0]


@pytest.fixture
def slow(request, workspace, tmp_path_factory):
    """A cluster whose nodes write the file "large" slowly, until the flag is removed. The parameter has options."""
    flag = workspace.base / "slow"
    flag.touch()
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'slow_write')}", f"SLOW_WHILE={flag}"]
    return Cluster(workspace, 2, getattr(request, "param", []), prefixes=[prefix] * 2).start(), flag


def begin_copy(cluster, node, content):
    source = cluster.workspace.base / "source"
    source.write_bytes(content)
    copier = subprocess.Popen(["dd", f"if={source}", f"of={node.path('large')}", "bs=1M", "conv=fsync", "status=none"])
    cluster.workspace.children.append(copier)
    until("all nodes move the file", lambda: all(is_moving(each, content) for each in cluster.nodes), 60)
    return copier
