"""Forces races between the kernel and a daemon: hold one FUSE request, cause an event, release it, and compare.

    with stage.held(actor, expression, WRITE, path):    # the request waits (workers/fuse_gate.c)
        ...                                             # the event; stage.happens() tells whether it waits too
    actor.result()
    stage.check_cache(path)

No step relies on a delay. An event has either ended, or a thread sleeps on a lock of the held request.
"""

import ast
import os
import re
import select
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

import harness
from harness import PATIENCE, PYTHON, WORKERS, Hang, read_proc, until
from preloads import preloaded

GETATTR, SETATTR, READ, WRITE, RELEASE, FSYNC, FLUSH = 3, 4, 15, 16, 18, 20, 25  # opcodes of <linux/fuse.h>
QUEUED, ARRIVED, ANSWERED = 1, 2, 3  # where a request waits: see workers/fuse_gate.c
KERNEL_LOCK = rb"lock_page|page_bit|folio_wait_bit|folio_lock|rwsem_down|wait_on_page"
QUICKLY = 0.002  # seconds between two looks


class Failed(Exception):
    """An actor's expression has raised an OSError or an error of SQLite."""


class Incoherent(AssertionError):
    """The cache differs from the file, or the data from what was acknowledged. Only this catches a planted fault."""


class Actor:
    """A process that evaluates expressions with the functions of workers/actor.py."""

    def __init__(self, workspace):
        command = [PYTHON, "-BS", WORKERS / "actor.py"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.pid, self.expression = self.process.pid, None
        workspace.children.append(self.process)

    def begin(self, expression):
        assert not self.expression, f"the actor is still at {self.expression}"
        self.expression = expression
        self.process.stdin.write(f"{expression}\n".encode())
        self.process.stdin.flush()

    def has_ended(self, timeout=0):
        return bool(select.select([self.process.stdout], [], [], timeout)[0])

    def result(self):
        if not self.has_ended(PATIENCE):
            raise Hang(f"{self.expression} has not ended, in\n{read_proc(self.pid, 'stack').decode()}")
        line, expression, self.expression = self.process.stdout.readline(), self.expression, None
        assert line, f"the actor has died in {expression}"
        succeeded, value = ast.literal_eval(line.decode())
        if not succeeded:
            raise Failed(f"{value}, in {expression}")
        return value

    def __call__(self, expression):
        self.begin(expression)
        return self.result()


def call(function, *arguments, **options):
    """The expression for an actor. Paths become strings."""
    words = [repr(str(word) if isinstance(word, Path) else word) for word in arguments]
    return f"{function}({', '.join(words + [f'{name}={value!r}' for name, value in options.items()])})"


def sleepers(pid, pattern=KERNEL_LOCK):
    """The threads of a process that sleep in such a function of the kernel, each with its count of sleeps."""
    found = set()
    for tid in os.listdir(f"/proc/{pid}/task"):
        if re.search(pattern, read_proc(tid, "stack"), re.S):
            if status := re.search(rb"State:\s[DS].*\nvoluntary_ctxt_switches:\s(\d+)", read_proc(tid, "status"), re.S):
                found.add((tid, status[1]))
    return found


class Stage:
    """Three nodes. The requests of the first, `node`, can be held. Actors are kept from test to test."""

    def __init__(self, library, options):
        self.workspace = harness.Workspace()
        self.address = str(self.workspace.base / "gate")
        gated = ["env", f"LD_PRELOAD={library}", f"FUSE_GATE={self.address}"]
        # A held reply can stop the thread that sends heartbeats.
        options = ["--fuse-uring=off", "--election-timeout=20000", *options]
        self.cluster = harness.Cluster(self.workspace, 3, options, prefixes=[gated, (), ()])
        self.node, self.other, _ = self.cluster.nodes
        self.control = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.control.bind("")
        self.control.settimeout(PATIENCE)
        self.actors = {}

    def actor(self, role):
        if role not in self.actors:
            self.actors[role] = Actor(self.workspace)
        return self.actors[role]

    def gate(self, command="state"):
        """(The request is held, the daemon has other reads or writes to do, the count of its drops of pages)"""
        self.control.sendto(command.encode(), self.address)
        return tuple(map(int, self.control.recv(100).split()))

    @contextmanager
    def held(self, actor, expression, opcode, path, where=ARRIVED, byte=-1):
        """The actor begins the expression. Its first such request for the file waits until the block ends. A READ or
        WRITE must cover `byte`. With QUEUED, its first request must be a WRITE, and all other requests wait too."""
        inode = self.actor("watcher")(call("os.stat", path) + ".st_ino")
        self.gate(f"hold {where} {opcode} {inode} {actor.pid} {byte}")
        try:
            actor.begin(expression)

            def is_held():
                if actor.has_ended():
                    raise Hang(f"{expression} has made no such request, and gives {actor.result()!r}")
                if where == QUEUED:
                    return sleepers(actor.pid, rb"request_wait_answer.*fuse_perform_write")
                return self.gate()[0]

            until("the request is held", is_held, pause=QUICKLY)
            yield
            assert where == QUEUED or self.gate()[0], "the request is no longer held"
        finally:
            self.gate("release")

    def waits(self, *actors):
        """Does one of the actors, or the daemon, sleep on a page or an inode that only the held request can unlock?"""
        pids = [self.node.process.pid, *(actor.pid for actor in actors)]
        before = set().union(*map(sleepers, pids))
        return bool(before) and not self.gate()[1] and bool(before & set().union(*map(sleepers, pids)))

    def happens(self, what, has_happened, *actors):
        """Waits until `has_happened()`: True. Or until the daemon or one of the actors waits(): False."""
        return until(what, lambda: (True,) if has_happened() else self.waits(*actors) and (False,), pause=QUICKLY)[0]

    def attempt(self, role, expression):
        """Has an actor begin the expression. True: it has ended; False: it waits(). finish() takes its result."""
        actor = self.actor(role)
        actor.begin(expression)
        return self.happens(expression, actor.has_ended, actor)

    def finish(self):
        """Waits for all actors. Raises their errors."""
        for actor in self.actors.values():
            if actor.expression:
                actor.result()

    def kill(self, role):
        """SIGKILL. Returns the process, which outlasts a request that the daemon has taken."""
        process = self.actors.pop(role).process
        process.kill()
        return process

    def is_dropping(self):
        """Is the thread of fusefs/core/cache.c at work? It bears the applier's name at first."""
        names = [read_proc(tid, "comm") for tid in os.listdir(f"/proc/{self.node.process.pid}/task")]
        return b"fsd-drop\n" in names or names.count(b"applier\n") > 1

    def check_cache(self, *paths):
        """Compares the watcher's mapping and read(2) with O_DIRECT. Nobody may write meanwhile."""
        until("the daemon has ended its drops", lambda: not self.is_dropping(), pause=QUICKLY)
        if found := [line for path in paths for line in self.actor("watcher")(call("differences", path))]:
            raise Incoherent("; ".join(found))

    def close(self):
        self.control.close()
        self.workspace.close()


@pytest.fixture(scope="module")
def stages(tmp_path_factory):
    """The running stages, by their options."""
    running = {}
    yield preloaded(tmp_path_factory, "fuse_gate"), running
    for left in running.values():
        left.close()


@pytest.fixture
def stage_with(request, stages):
    """Gives a stage with these mount options, whose `node` leads. After a failed test it is replaced."""
    library, running = stages
    failures = request.session.testsfailed

    def get(*options):
        if options not in running:
            while running:
                running.popitem()[1].close()
            running[options] = Stage(library, options)
            running[options].cluster.start()
        running[options].cluster.have_lead(running[options].node)
        return running[options]

    yield get
    for options, stage in list(running.items()):
        if request.session.testsfailed > failures:
            running.pop(options).close()
            continue
        stage.gate("plant none")
        for actor in stage.actors.values():
            actor("close()")
