"""One application on three nodes, through each kind of failover.

It writes entry after entry on the leader. In the midst of that the leader's daemon is killed, and another time
it hands its leadership over; a third leader is unmounted. The application goes on on the new leader each time. In the
end every entry that it said to have stored is there, on all nodes, in databases that are equal and sound.
"""

import random
import re
import threading
import time

from applications import Failed
from harness import PROGRAM, Cluster, run, until

BEFORE = 2  # entries before a failover begins


class Drive:
    def __init__(self, workspace, application, say=lambda text: None, seed=None):
        self.application = application(workspace)
        self.cluster = Cluster(workspace)
        self.say = say
        self.chance = random.Random(seed)
        self.count = 0
        self.stored = set()
        self.unknown = set()  # the leader went away meanwhile
        self.elsewhere = ""

    def entry(self):
        self.count += 1
        return f"entry-{self.count}"

    def write(self, node):
        entry = self.entry()
        self.application.write(node, entry)
        self.stored.add(entry)

    def read(self, node):
        return set(re.findall(r"entry-\d+", self.application.read(node)))

    def check(self, node):
        seen = self.read(node)
        assert self.stored <= seen, f"{node} lacks {sorted(self.stored - seen)}, which were stored"
        strange = seen - self.stored - self.unknown
        assert not strange, f"{node} shows {sorted(strange)}, which were refused"

    def check_soon(self, node):
        """A follower shows a moment later what its status counts."""

        def check():
            self.check(node)
            return True

        until(f"{node} shows all that was stored", check)

    def write_first(self, node):
        """After another node wrote. Returns the number of the attempt that succeeded."""
        for attempt in range(1, self.application.attempts + 1):
            try:
                self.write(node)
                return attempt
            except Failed:
                if attempt == self.application.attempts:
                    raise
                time.sleep(0.1)  # the refusal fetches the delegation

    def try_elsewhere(self):
        """On a node that does not lead."""
        self.cluster.wait_caught_up()
        node = self.cluster.followers()[0]
        self.check_soon(node)
        self.application.take_over(node)
        attempt = self.write_first(node)
        self.elsewhere = "writes" if attempt == 1 else f"writes at attempt {attempt}"

    def write_during(self, harm):
        """Entries, one after the other, until the leader is none any more. Returns it."""
        leader = self.cluster.wait_follows()
        begun = time.monotonic()
        self.write_first(leader)
        for _ in range(BEFORE - 1):
            self.write(leader)
        one = (time.monotonic() - begun) / BEFORE
        failure = []

        def work():
            time.sleep(self.chance.uniform(0, one))  # it may come at any moment of a write
            try:
                harm(leader)
            except BaseException as error:  # told by the main thread
                failure.append(error)

        thread = threading.Thread(target=work)
        thread.start()
        try:
            while thread.is_alive():
                entry = self.entry()
                self.unknown.add(entry)
                self.application.write(leader, entry)
                self.unknown.remove(entry)
                self.stored.add(entry)
        except Failed as error:
            self.say(f"the application was told: {error}")
        finally:
            thread.join()
        if failure:
            raise failure[0]
        return leader

    def go_on(self, former):
        leader = self.cluster.wait_leader(other_than=former)
        result = run([PROGRAM, "wait", leader.mnt, "--leader"], 30)
        assert result.code == 0, result
        self.say(f"{leader} leads")
        self.check(leader)
        self.application.take_over(leader)
        self.write_first(leader)
        self.check(leader)

    def kill(self):
        former = self.write_during(lambda leader: leader.kill9())
        self.application.leave(former)
        self.go_on(former)
        former.start()
        self.cluster.wait_caught_up()

    def transfer(self):
        def harm(leader):
            result = run([PROGRAM, "transfer", leader.mnt], 30)
            assert result.code == 0, result

        self.write_during(harm)
        self.go_on(None)

    def umount(self):
        former = self.cluster.wait_follows()
        self.application.leave(former)
        former.stop()
        self.go_on(former)
        former.start()

    def verify(self):
        """All nodes, by the application's eyes and by SQLite's. Returns the journal modes."""
        self.cluster.wait_caught_up()
        for node in self.cluster.running:
            self.check_soon(node)
            self.application.leave(node)
        modes = {entry["name"]: entry["mode"] for entry in self.cluster.nodes[0].status()["databases"]}
        for name in self.application.databases:
            assert name in modes, f"{name} is no database: {sorted(modes)}"
        for name in modes:
            self.cluster.check_sound(name)
        return sorted({modes[name] for name in self.application.databases})

    def all(self):
        self.cluster.start()
        leader = self.cluster.wait_follows()
        self.application.begin(leader)
        self.write(leader)
        self.check(leader)
        self.try_elsewhere()
        self.say(f"on another node: {self.elsewhere}")
        for failover in (self.kill, self.transfer, self.umount):
            self.say(f"{failover.__name__} of the leader")
            failover()
        modes = self.verify()
        self.say(f"{len(self.stored)} entries stored, all on all nodes")
        return modes
