"""Pauses of a node's writers, as a backup makes them, that last until the test ends them."""

import json
import os
import socket
from contextlib import contextmanager

from harness import PATIENCE, read_proc, until


def ask(node, **request):
    """Sends a request to the control socket, and returns the stream of the answer."""
    directory = os.open(node.data / ".dqlitefs", os.O_PATH)
    with socket.socket(socket.AF_UNIX) as control:
        control.settimeout(PATIENCE)
        control.connect(f"/proc/self/fd/{directory}/control")
        os.close(directory)
        control.sendall(json.dumps(request).encode() + b"\n")
        return control.makefile("rb")


def begin_pause(node):
    """Returns at once. The pause waits for open transactions."""
    return ask(node, command="quiesce", lasts_ms=60000)


@contextmanager
def standstill(node, pause=None):
    """Neither applications nor the applier change a file of the node meanwhile."""
    with pause or begin_pause(node) as stream:
        answer = json.load(stream)
    assert "ticket" in answer, answer
    try:
        yield
    finally:
        with ask(node, command="resume", ticket=answer["ticket"]) as stream:
            assert "error" not in json.load(stream)


def await_request(process):
    """Until the process waits for a daemon, or has ended."""
    until(
        "the program waits",
        lambda: process.poll() is not None or b"request_wait" in read_proc(process.pid, "wchan"),
    )
