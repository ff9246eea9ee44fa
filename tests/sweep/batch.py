"""Many cases that share a new cluster and one event. Each has its own directory and its own processes.

The victims run on the node `home`. This process never touches a mount.
"""

import ctypes
import os
import signal
from typing import NamedTuple

import harness
from application import DEAD, IDLE, NOWHERE, STOPPED, Application, listen, settle
from modes import MODES, inspection

# Busy timeouts. A rival may meet a lock of the stopped victim, and then gives up. No verdict depends on when.
BRIEF_MS, PATIENT_MS = 300, 30000
RIVAL_SILENCE_SECONDS = 1.5
CONTAINER = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation=unchanged"]
CLONE_NEWNS, MNT_DETACH = 0x20000, 2


def enter_mount_namespace():
    """Gives this process mounts of its own, which it shares with a daemon in a CONTAINER."""

    def propagate(how):
        result = harness.run(["mount", f"--make-{how}", "/"])
        if result.code:
            raise OSError(result.err)

    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(CLONE_NEWNS):
        raise OSError(ctypes.get_errno(), "cannot make a mount namespace")
    propagate("rprivate")
    # These private copies would keep the daemons of other tests from ending at their unmount.
    for line in reversed(harness.mount_table()):
        if " - fuse.dqlitefs " in line:
            libc.umount2(line.split()[4].encode().decode("unicode_escape").encode("latin-1"), MNT_DETACH)
    propagate("rshared")


class Setup(NamedTuple):
    writers: str  # the mode of the cluster, "all" or "single"
    namespace: str  # the applications are "inside" or "outside" the PID namespace of the daemon
    role: str  # of the victims' node


class Point(NamedTuple):
    mode: str
    number: int


class Home(harness.Node):
    """A node whose daemon may be the child of unshare."""

    def daemon_pid(self):
        pid = self.process.pid
        return int(harness.read_proc(pid, f"task/{pid}/children")) if self.prefix else pid

    def thread_states(self):
        pid = self.daemon_pid()
        for thread in os.listdir(f"/proc/{pid}/task"):
            yield harness.read_proc(pid, f"task/{thread}/stat").rpartition(b") ")[2][:1].decode()

    def pause(self):
        os.kill(self.daemon_pid(), signal.SIGSTOP)
        harness.until(f"{self} has stopped", lambda: not {"R", "S"} & set(self.thread_states()), pause=0.001)
        self.paused = True

    def resume(self):
        os.kill(self.daemon_pid(), signal.SIGCONT)
        self.paused = False

    def kill9(self):
        os.kill(self.daemon_pid(), signal.SIGKILL)
        self.wait_ended()


class Case:
    def __init__(self, point, program, workspace):
        self.point, self.mode = point, MODES[point.mode]
        self.application, self.others = Application(program, workspace, 2), Application(program, workspace, 3)
        self.victim, self.sibling = self.application.threads
        self.neighbor, self.remote, self.operator = self.others.threads
        self.label = "the end"  # before which the victim has stopped
        self.transactions = {}  # Runs, by the name that they write
        self.chores = {}  # the other Runs of the event
        self.inspections = {}  # Runs, by file and node
        self.was_killed = False

    def directory(self, node):
        return node.mnt / f"{self.point.mode}-{self.point.number}"

    def database(self, node):
        return self.directory(node) / self.mode.files[0]

    def transact(self, name, thread, node, busy_ms=BRIEF_MS, stop=NOWHERE):
        # The victim reads with only a shared lock, so that the loss of any lock lets a rival in.
        begin = "BEGIN" if name == "victim" else "BEGIN IMMEDIATE"
        self.transactions[name] = thread.start(self.mode.transaction(self.directory(node), name, busy_ms, begin), stop)

    def reopener(self):
        """A thread of the victim's process, unless SQLite would make that wait for the victim."""
        return self.neighbor if self.victim.state == STOPPED and self.victim.holds_mutex else self.sibling


class Batch:
    def __init__(self, workspace, setup, options):
        self.workspace, self.setup = workspace, setup
        options = ["--mode=single", *options] if setup.writers == "single" else options
        prefix = CONTAINER if setup.namespace == "outside" else []
        self.home = Home(workspace, "home", options=options, prefix=prefix)
        self.cluster = harness.Cluster(workspace, 2, options)
        self.cluster.nodes.insert(0 if setup.role == "leader" else 2, self.home)
        self.cases = []

    def __iter__(self):
        return iter(self.cases)

    def away(self):
        """The node of a remote rival. In the mode `single` that is the leader if one answers, even `home`."""
        leader = self.cluster.leader() if self.setup.writers == "single" else None
        return leader or next(node for node in self.cluster.nodes if node is not self.home)

    def threads(self):
        return [thread for case in self for thread in (*case.application.threads, *case.others.threads)]

    def settle(self):
        settle(self.threads())

    def give_time(self):
        """For threads that may wait for a stopped one. Those that do then run beside it."""
        listen(self.threads(), RIVAL_SILENCE_SECONDS)

    def go(self, stop=NOWHERE):
        for case in self:
            case.victim.go(stop)

    def prepare(self, runs):
        self.settle()
        for run in runs:
            assert run.has_ended and not run.error, f"the preparation has failed: {run.error} {run.failed_calls}"

    def stop_victims(self):
        for case in self:
            case.transact("victim", case.victim, self.home, stop=case.point.number)
        self.settle()
        for case in self:
            if case.victim.state == STOPPED:
                case.label = case.victim.label.split()[0]

    def finish(self):
        """Lets the victims end, and then the rivals that have stopped."""
        self.go()
        self.give_time()
        while any(thread.state not in (IDLE, DEAD) for thread in self.threads()):
            for thread in self.threads():
                thread.go()
            self.settle()

    def wait_recovered(self):
        """Until every node is fresh, and `home` can write."""
        if self.setup.writers == "single":
            self.cluster.have_lead(self.home)
        self.cluster.wait_caught_up()
        harness.until("fresh nodes", lambda: all(node.status()["reads"]["fresh"] for node in self.cluster.nodes))

    def inspect(self):
        """One more transaction meets any journal that was left. Every node then reads everything."""
        self.wait_recovered()
        for case in self:
            case.transact("last", case.neighbor if case.victim.state == DEAD else case.victim, self.home, PATIENT_MS)
        self.settle()
        for index in range(max(len(case.mode.files) for case in self)):
            for case in self:
                for file in case.mode.files[index : index + 1]:
                    for node, thread in zip(self.cluster.nodes, case.others.threads):
                        run = thread.start(inspection(case.directory(node) / file))
                        case.inspections.setdefault(file, {})[node.name] = run
            self.settle()

    def run(self, event, points, program):
        """Fills the cases. Raises AssertionError if something hangs, or if the cluster does not recover."""
        self.cluster.start()
        self.cases = [Case(point, program, self.workspace) for point in points]
        try:
            event.prepare(self)
            self.stop_victims()
            event.happen(self)
            self.finish()
            self.inspect()
        finally:
            for case in self:
                case.application.close()
                case.others.close()
