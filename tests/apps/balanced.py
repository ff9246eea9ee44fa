"""One web application on all three nodes at once, behind a round-robin balancer, while nodes are killed.

Users write all the time, and read each write back at once, which usually reaches another node. A kill ends the
application and the daemon of one node together, as a crash of its machine does. The only failure that is allowed is
a request which the killed server had accepted. In the end every node must show every write that was acknowledged.
"""

import contextlib
import itertools
import random
import threading
import time
from typing import NamedTuple

from balancer import Failed
from harness import PROGRAM, Cluster, run, until
from sites import Instance, serve

VICTIMS = ("leader", "follower", "leader")
# Of each write. With a fixed number, round robin can send a lone user's writes to the same two servers forever.
READS = (2, 3)


class Failure(NamedTuple):
    operation: str
    begun: float
    ended: float
    message: str


class Visitor(threading.Thread):
    """Performs the actions of one user in a circle."""

    def __init__(self, user, think_s):
        super().__init__(daemon=True)
        self.user = user
        self.think_s = think_s
        self.chance = random.Random(user.name)
        self.operations = itertools.count(1)
        self.writes = 0  # that were acknowledged
        self.failures = []
        self.error = None
        self.leaving = threading.Event()

    def attempt(self, kind, work):
        """Returns the result of work(), or None if it fails."""
        operation = self.user.web.operation = f"{self.user.name}-{kind}-{next(self.operations)}"
        begun = time.monotonic()
        try:
            return work()
        except Failed as error:
            self.failures.append(Failure(operation, begun, time.monotonic(), str(error)))
            return None

    def act(self, action):
        self.user.step += 1
        written = self.attempt("write", action)
        if written:
            key, check = written
            self.user.checks[key] = check
            self.writes += 1
            for _ in range(self.chance.choice(READS)):
                self.attempt("read", check)

    def run(self):
        try:
            for action in itertools.cycle(self.user.actions):
                if self.leaving.wait(self.think_s):
                    return
                self.act(action)
        except Exception as error:  # the main thread raises it
            self.error = error


def is_excused(failure, requests, kills):
    """Whether a server broke off one of the operation's `requests` and was killed during the operation.
    `kills` is [(name of the server, time before the signal, time after its end)]."""
    dying = {server for server, begun, ended in kills if begun <= failure.ended and failure.begun <= ended}
    return any(request.server in dying and request.ending.startswith("S") for request in requests)


class Balanced:
    options = []  # of `dqlitefs mount`

    def __init__(self, workspace, site, say=lambda text: None):
        self.workspace = workspace
        self.site = site(workspace)
        self.cluster = Cluster(workspace, options=self.options)
        self.instances = {}
        self.say = say
        self.balancer = None
        self.visitors = []
        self.kills = []
        self.findings = []

    def start(self):
        self.cluster.start()
        self.instances = {node: Instance(self.site, node.name, node.mnt) for node in self.cluster.nodes}
        self.site.install(self.instances[self.cluster.followers()[0]])
        self.balancer = serve(self.workspace, "haproxy", list(self.instances.values()))
        self.visitors = [Visitor(user, self.site.think_s) for user in self.site.users(self.balancer.port)]
        for visitor in self.visitors:
            visitor.start()

    def let_users_work(self):
        goals = {visitor: visitor.user.step + self.site.steps for visitor in self.visitors}

        def done():
            return all(visitor.user.step > goal or visitor.error for visitor, goal in goals.items())

        until(f"each user has done {self.site.steps} more actions", done, 600, 0.1)

    def crash(self, role):
        node = self.cluster.wait_follows(60) if role == "leader" else self.cluster.followers()[-1]
        instance = self.instances[node]
        self.say(f"kill of {node}, a {role}")
        begun = time.monotonic()
        instance.kill()
        node.kill9()
        instance.wait_ended()
        self.kills.append((node.name, begun, time.monotonic()))
        self.site.recover(self.instances[self.cluster.wait_leader(60, other_than=node)])
        self.let_users_work()
        node.start(timeout=120)
        result = run([PROGRAM, "wait", node.mnt, "--timeout", "120"], 130)
        assert result.code == 0, result
        instance.launch()
        instance.wait_listening()

    def dismiss_users(self):
        for visitor in self.visitors:
            visitor.leaving.set()
        for visitor in self.visitors:
            visitor.join(300)
            assert not visitor.is_alive(), f"{visitor.user.name} still waits for an answer"
            if visitor.error:
                raise visitor.error

    def judge_failures(self):
        """Returns the number of operations that a kill broke off. Any other failure is a finding."""
        requests = self.balancer.requests()
        failures = sorted((each for visitor in self.visitors for each in visitor.failures), key=lambda each: each.begun)
        findings = []
        for failure in failures:
            its = [request for request in requests if request.operation == failure.operation]
            if not is_excused(failure, its, self.kills):
                findings.append(f"{failure.operation}: {failure.message} [{'; '.join(map(str, its))}]")
        if findings:
            writes = sum("-write-" in finding.partition(":")[0] for finding in findings)
            begun = sum(visitor.user.step for visitor in self.visitors)
            reads = len(findings) - writes
            self.note(f"{writes} of {begun} writes and {reads} reads failed on surviving nodes", findings)
        for instance in self.instances.values():
            wrote = any(each.server == instance.name and "-write-" in each.operation for each in requests)
            assert wrote, f"the balancer sent no write to {instance.name}"
        return len(failures) - len(findings)

    def note(self, summary, findings):
        """verify() raises these, after it has also counted the lost writes."""
        self.findings += [f"{summary}:", *findings[:5]]

    def look_for_writes(self, instance):
        lost = []
        for visitor in self.visitors:
            visitor.user.web.port = instance.port
            for key, check in visitor.user.checks.items():
                try:
                    check()
                except Failed as error:
                    lost.append(f"{visitor.user.name}'s {key}: {error}")
        if lost:
            count = sum(len(visitor.user.checks) for visitor in self.visitors)
            self.note(f"{instance.name} lacks {len(lost)} of {count} acknowledged writes", lost)

    def verify(self):
        for instance in self.instances.values():
            self.look_for_writes(instance)
        assert not self.findings, "\n".join(self.findings)
        for instance in self.instances.values():
            instance.kill()
            instance.wait_ended()
        if self.site.database:
            self.cluster.check_sound(self.site.database, 120)
        for instance in self.instances.values():
            self.site.verify(instance)

    @contextlib.contextmanager
    def visited(self):
        """Starts the site. Its users work until the end of the block."""
        try:
            self.start()
            yield
        except Failed as error:
            raise AssertionError(f"preparing the site: {error}") from None
        finally:
            self.dismiss_users()

    def all(self):
        """Returns a summary, or raises AssertionError."""
        with self.visited():
            for role in VICTIMS:
                self.let_users_work()
                self.crash(role)
            self.let_users_work()
        broken = self.judge_failures()
        requests = len(self.balancer.requests())
        self.verify()
        writes = sum(visitor.writes for visitor in self.visitors)
        return f"{requests} requests, {writes} writes; {len(self.kills)} kills broke off {broken} operations"

    def log_tails(self):
        return [(f"{self.site.name} on {each.name}", each.log_tail()) for each in self.instances.values()]
