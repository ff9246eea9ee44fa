"""Limits what a daemon sees of its callers, and what bypasses it."""

from harness import Node, until

# Command prefixes for a new PID namespace.
UNSEEN = CONTAINED = ["unshare", "--pid", "--fork", "--kill-child"]
# These also mount its /proc. Only with OWN_PIDS do mounts still propagate.
OF_ITS_OWN = [*UNSEEN, "--mount", "--mount-proc"]
OWN_PIDS = [*UNSEEN, "--mount-proc", "--propagation=unchanged"]
# Mount options with which a -shm goes through the daemon.
CACHED = ["--passthrough=off", "--fuse-uring=auto"]


def start(workspace, *options, prefix=()):
    """A node whose locks are the kernel's."""
    node = Node(workspace, "n1", options=["--mode=single", *options], prefix=prefix).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    return node
