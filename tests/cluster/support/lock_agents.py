"""Processes that lock a file when a test tells them to."""

import pytest

from children import start
from harness import Cluster, until

# Evaluates each line of its input, and prints the value or the error.
AGENT = """
import errno, os, signal, sys
from fcntl import LOCK_EX as EX, LOCK_NB as NB, LOCK_SH as SH, LOCK_UN as UN, flock
def interrupt(*_):
    raise OSError(errno.EINTR, "")
signal.signal(signal.SIGUSR1, interrupt)
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
print("open")
for line in sys.stdin:
    try:
        print(eval(line))
    except OSError as error:
        print(errno.errorcode[error.errno])
"""
DONE, BUSY = "None", "EAGAIN"


class Agent:
    """A process that has one file open as `fd`."""

    def __init__(self, node, name):
        self.node = node
        self.process = start(node, AGENT, name)
        assert self.receive() == "open"

    def send(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def receive(self):
        return self.process.stdout.readline().strip()

    def __call__(self, line):
        self.send(line)
        return self.receive()

    def state(self, node=None):
        """As the status of `node`, or of its own node, shows it."""
        locks = (node or self.node).status()["flocks"]
        return next((lock["state"] for lock in locks if lock["pid"] == self.process.pid), None)

    def wait_for(self, how):
        self.send(f"flock(fd, {how})")
        until("it waits", lambda: self.state() == "waiting")

    def end(self):
        self.process.stdin.close()
        self.process.wait(20)


def start_cluster(workspace, *options, **places):
    return Cluster(workspace, options=options, **places).start()


@pytest.fixture
def agents(request):
    made = []

    def make(*nodes, name=request.node.name):
        made.extend(Agent(node, name) for node in nodes)
        return made[-len(nodes) :]

    yield make
    for agent in made:
        agent.process.kill()
