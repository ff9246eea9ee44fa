"""One web application on all three nodes, while the daemon of one is paused until it needs a snapshot transfer.

The application on that node keeps its database open all the time. Requests may fail until the node has caught up,
and none may fail after that. The nodes run with --revoked=terminate, so a revoked file handle would end a process of
the application.
"""

import time

from balanced import Balanced
from fetching import Fetches, outgrow
from harness import PROGRAM, Node, run, until

PATIENCE_S = 300


class Paused(Balanced):
    options = ["--revoked=terminate"]

    def pause(self, node: Node) -> None:
        """The balancer's users soon all wait for that node. So one user changes the site directly on the leader."""
        leader, visitor = self.cluster.wait_follows(60), self.visitors[0]

        def let_write(count: int) -> None:
            goal = visitor.writes + count
            until(f"{visitor.user.name} has written on {leader}", lambda: visitor.writes >= goal, PATIENCE_S, 0.1)

        visitor.user.web.port = self.instances[leader].port
        let_write(2)  # the first one may have gone through the balancer
        fetches = Fetches(node)
        self.say(f"pause of {node}, a follower")
        node.pause()
        try:
            outgrow(leader, "filler.db")  # more than its socket holds
            let_write(2)
            outgrow(leader, "filler.db")
        finally:
            node.resume()
        compared, fetched = fetches.wait(PATIENCE_S)
        result = run([PROGRAM, "wait", node.mnt, "--timeout", PATIENCE_S], PATIENCE_S + 10)
        assert result.code == 0, result
        self.cluster.wait_caught_up(PATIENCE_S)
        self.say(f"{node} has compared {compared} pages and fetched {fetched}")
        visitor.user.web.port = self.balancer.port

    def let_node_work(self, node: Node) -> None:
        """Until all users have gone on, and the node has answered reads and writes."""
        earlier = len(self.balancer.requests())

        def has_answered() -> bool:
            its = [each.operation for each in self.balancer.requests()[earlier:] if each.server == node.name]
            return all(sum(kind in operation for operation in its) >= 3 for kind in ("-read-", "-write-"))

        self.let_users_work()
        until(f"{node} has answered reads and writes", has_answered, PATIENCE_S, 0.1)

    def judge_since(self, caught_up: float) -> int:
        """Returns the number of operations that had begun before, and failed."""
        failures = [each for visitor in self.visitors for each in visitor.failures]
        findings = [f"{each.operation}: {each.message}" for each in failures if each.begun >= caught_up]
        assert not findings, f"{len(findings)} operations failed after the transfer:\n" + "\n".join(findings[:20])
        return len(failures)

    def all(self) -> str:
        with self.visited():
            self.let_users_work()
            node = self.cluster.followers()[-1]
            holders = until(f"the site on {node} has its database open", self.instances[node].holders, PATIENCE_S)
            self.pause(node)
            caught_up = time.monotonic()
            self.let_node_work(node)
        failed = self.judge_since(caught_up)
        ended = holders - self.instances[node].holders()
        assert not ended, f"the processes {sorted(ended)} on {node} have ended, or closed the database"
        for each in self.cluster.nodes:
            revoked = each.status()["revoked"]
            assert not (revoked["count"] or revoked["terminations"]), f"{each} has revoked file handles: {revoked}"
        requests = len(self.balancer.requests())
        self.verify()
        return f"{requests} requests; {failed} operations failed before the paused node had caught up, and none after"
