"""What the tests of fresh reads share."""

from harness import until


def reads(node):
    return node.status()["reads"]


def fresh_nodes(cluster):
    """The leader and then the followers, once every node that wants fresh reads has them."""

    def check():
        for node in cluster.running:
            status = node.status()
            state = status["reads"]
            assert all(member["connected"] for member in status["members"]), f"{node} is not connected"
            assert state["fresh"] or state["mode"] == "eventual", f"{node}: {state}"
            assert not state["late_nodes"], f"{node}: {state}"
        return True

    until("reads are fresh", check)
    return [cluster.wait_follows(), *cluster.followers()]
