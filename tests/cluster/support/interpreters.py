"""Python processes in a mount that keep their variables between a test's steps."""

import ast
import select
import subprocess
import textwrap

import pytest

from harness import PYTHON, Cluster, Hang, Workspace

# Runs each line of its input, and prints the value, or the name of the error.
INTERPRETER = """
import errno, fcntl, mmap, os, signal, sqlite3, sys
from os import *
from builtins import open as open_file
for line in sys.stdin:
    try:
        result = None
        exec(eval(line))
    except OSError as error:
        result = errno.errorcode[error.errno]
    print(repr(result), flush=True)
"""
# Python's mmap ends with the file. The kernel visits all the distant mappings before it cuts, which widens the race.
MAP = """
    import ctypes
    libc = ctypes.CDLL(None)
    libc.mmap.restype, libc.mmap.argtypes, libc.msync.argtypes = ctypes.c_long, [ctypes.c_long] * 6, [ctypes.c_long] * 3
    address = libc.mmap(0, 4096, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, fd, 0)
    for _ in range(30000):
        assert libc.mmap(0, 1, mmap.PROT_READ, mmap.MAP_SHARED, fd, 1 << 30) != -1
"""


class Program:
    """A process in a node's mount that keeps its variables, and with them its descriptors."""

    def __init__(self, node):
        self.process = subprocess.Popen(
            [PYTHON, "-S", "-c", INTERPRETER], cwd=node.mnt, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        node.workspace.children.append(self.process)

    def send(self, code):
        print(repr(textwrap.dedent(code)), file=self.process.stdin, flush=True)

    def receive(self):
        if not select.select([self.process.stdout], [], [], 90)[0]:
            raise Hang("a program does not answer")
        return ast.literal_eval(self.process.stdout.readline())

    def do(self, code):
        self.send(code)
        assert self.receive() is None, code

    def value(self, expression):
        self.send(f"result = {expression}")
        return self.receive()


def together(programs, code):
    """Runs the code in all programs at once, with `me` set to 0, 1, ... Returns each one's `result`."""
    for number, program in enumerate(programs):
        program.send(f"me = {number}\n" + textwrap.dedent(code))
    return [program.receive() for program in programs]


@pytest.fixture(scope="module")
def nodes():
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=["--commit-timeout", "30"]).start()
        yield cluster
