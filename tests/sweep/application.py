"""Drives application.c, whose head describes the scripts and the reports."""

import select
import socket
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import harness

NOWHERE = "-"  # no label begins so
IDLE, ORDERED, RUNNING, STOPPED, DEAD = "idle", "ordered", "running", "stopped", "dead"


def build(directory):
    """Returns the path of the program."""
    program, headers = directory / "application", harness.TOP / "build" / "third-party" / "sqlite"
    source = Path(__file__).with_suffix(".c")
    result = harness.run(["cc", "-pthread", "-idirafter", headers, source, "-o", program, "-l:libsqlite3.so.0"])
    assert result.code == 0, result.err
    return program


@dataclass
class Run:
    """What a thread has reported about one script."""

    steps: list = field(default_factory=list)  # those that it has begun
    rows: dict = field(default_factory=dict)  # by step
    failed_calls: list = field(default_factory=list)
    failed_step: str = ""
    code: int = 0
    error: str = ""
    has_ended: bool = False

    def has_passed(self, step):
        return step in (self.steps if self.has_ended else self.steps[:-1]) and step != self.failed_step


class Thread:
    def __init__(self, channel):
        self.channel = channel
        self.buffer = b""
        self.state = IDLE
        self.run = None
        self.id = None  # known once it has gone on from a stop
        self.label, self.holds_mutex = "", False  # at its last stop

    @property
    def is_busy(self):
        return self.state in (ORDERED, RUNNING)

    def send(self, *fields):
        self.state = ORDERED
        try:
            self.channel.sendall("\t".join(map(str, fields)).encode() + b"\n")
        except ConnectionError:
            self.state = DEAD

    def start(self, steps, stop=NOWHERE):
        """Returns the Run, which settle() fills."""
        assert self.state in (IDLE, DEAD), f"a thread is {self.state} in {self.run}"
        self.run = Run()
        self.send(stop, *steps)
        return self.run

    def go(self, stop=NOWHERE):
        """Lets it go on, if it has stopped."""
        if self.state == STOPPED:
            self.send(stop)

    def receive(self):
        try:
            data = self.channel.recv(1 << 16)
        except ConnectionError:
            data = b""
        *lines, self.buffer = (self.buffer + data).split(b"\n")
        for line in lines:
            kind, _, text = line.decode(errors="replace").partition(" ")
            self.note(kind, text)
        if not data:
            self.state = DEAD

    def note(self, kind, text):
        run = self.run
        if kind == "step":
            run.steps.append(text)
        elif kind == "row":
            run.rows.setdefault(run.steps[-1], []).append(text)
        elif kind == "failed":
            run.failed_calls.append(text)
        elif kind == "error":
            code, message = text.split(" ", 1)
            run.failed_step, run.code, run.error = run.steps[-1], int(code), f"{run.steps[-1].split()[0]}: {message}"
        elif kind == STOPPED:
            mutexes, self.label = text.split(" ", 1)
            self.state, self.holds_mutex = STOPPED, mutexes != "0"
        elif kind == RUNNING:
            self.state, self.id = RUNNING, int(text)
        elif kind == IDLE:
            self.state, run.has_ended = IDLE, True

    def is_asleep(self):
        """In a system call, after it has gone on."""
        return self.state == RUNNING and harness.read_proc(self.id, "syscall")[:1].isdigit()


class Application:
    """A process with some threads."""

    def __init__(self, program, workspace, count):
        ours, theirs = zip(*(socket.socketpair() for _ in range(count)))
        fds = [end.fileno() for end in theirs]
        self.process = subprocess.Popen([program, *map(str, fds)], pass_fds=fds)
        workspace.children.append(self.process)
        self.threads = [Thread(end) for end in ours]
        for end in theirs:
            end.close()

    def close(self):
        for thread in self.threads:
            thread.channel.close()


def listen(threads, silence_seconds):
    """Until each thread is idle, stopped or dead, or none has reported for so long. Returns the busy ones."""
    busy = {thread.channel.fileno(): thread for thread in threads if thread.is_busy}
    with select.epoll() as poll:
        for fd in busy:
            poll.register(fd, select.EPOLLIN)
        while busy and (ready := poll.poll(silence_seconds)):
            for fd, _ in ready:
                busy[fd].receive()
                if not busy[fd].is_busy:
                    poll.unregister(fd)
                    del busy[fd]
    return list(busy.values())


def settle(threads):
    """Until each thread is idle, stopped or dead."""
    if busy := listen(threads, harness.PATIENCE):
        raise harness.Hang(f"{len(busy)} threads hang; the first had last stopped at {busy[0].label or 'no point'}")


def settle_or_block(threads):
    """Beside a paused daemon: until each thread that went on has settled, or waits in the kernel."""
    harness.until("the threads wait", lambda: all(each.is_asleep() for each in listen(threads, 0)), pause=0.002)
