"""Polls one node's brief status, and tells from that when the node was fresh. The full one would visit every file.

Usage: observer.py DATA OUTPUT. It appends one line of JSON for each status, until it is killed.
"""

import itertools
import json
import os
import socket
import sys
import time
from contextlib import suppress

PAUSE_SECONDS = 0.1


def status(data):
    with socket.socket(socket.AF_UNIX) as control:
        directory = os.open(f"{data}/.dqlitefs", os.O_PATH | os.O_DIRECTORY)
        try:
            control.connect(f"/proc/self/fd/{directory}/control")
        finally:
            os.close(directory)
        control.sendall(b'{"command": "status", "brief": true}\n')
        with control.makefile("rb") as stream:
            return json.load(stream)


def observe(data, output):
    while True:
        asked = time.monotonic()
        with suppress(OSError, ValueError, KeyError):  # the daemon is down, or is starting
            answer = status(data)
            reads = answer["reads"]
            # Only the plant "stale-reads" mounts with eventual reads, and the checks are to take that for a fault.
            is_fresh = reads["fresh"] or reads["mode"] == "eventual"
            period = [answer["pid"], reads["stale_periods"]] if is_fresh else None
            print(json.dumps([period, asked, time.monotonic()]), file=output, flush=True)
        time.sleep(PAUSE_SECONDS)


def fresh_periods(path):
    """Yields (first, last), by CLOCK_MONOTONIC, for each time that the file proves the node fresh."""
    lines = [json.loads(line) for line in path.read_text().splitlines(keepends=True) if line.endswith("\n")]
    for period, group in itertools.groupby(lines, key=lambda line: line[0]):
        statuses = list(group)
        if period:
            yield statuses[0][2], statuses[-1][1]


if __name__ == "__main__":
    with open(sys.argv[2], "a") as file:
        observe(sys.argv[1], file)
