"""Compares what the views report of a condition."""

import json
import os
import re
import socket

from harness import PROGRAM, run, until
from monitoring import get
from users import BOB, command, open_up, user

STRICT = ["ok", "warning", "critical", "unknown"]


def provokes(*_names):
    """Marks a test that really causes those conditions. test_conditions.py demands one for each row of the table."""
    return lambda test: test


def strict(*words):
    """The exit code and the only line of the strict check."""
    result = run([PROGRAM, "status", *words, "--check=strict"])
    assert re.fullmatch(rf"{STRICT[result.code].upper()}: [^|\n]+\n", result.out), result
    return result.code, result.out


def request(node, **fields):
    """Sends root's request to the daemon, which must accept it."""
    directory = os.open(node.data / ".dqlitefs", os.O_PATH | os.O_DIRECTORY)
    with socket.socket(socket.AF_UNIX) as control:
        control.connect(f"/proc/self/fd/{directory}/control")
        os.close(directory)
        control.sendall(json.dumps(fields).encode() + b"\n")
        with control.makefile("rb") as stream:
            assert json.load(stream) == {}


def check_notice(node, name):
    """The status lists that notice apart from the conditions, and the strict check ignores it."""
    assert name in [each["name"] for each in node.status()["notices"]]
    assert f"\nNOTICE   {name}\n" in node.text_status().replace(" on this node\n", "\n")
    assert name not in [each["name"] for each in node.status()["conditions"]] and name not in strict(node.mnt)[1]


def essence(status):
    return status["verdict"], [(each["name"], each["node"], each["severity"]) for each in status["conditions"]]


def compare_views(node, name, as_user):
    status = json.loads(run([PROGRAM, "status", node.mnt, "--json"]).out)
    found = [each for each in status["conditions"] if each["name"] == name]
    assert found and found[0]["since"] and found[0]["remedy"], status["conditions"]
    assert re.search(rf"^{found[0]['severity'].upper()} +{name}\b", node.text_status(), re.M)
    if as_user:
        assert essence(json.loads(run(command(node, user(BOB), "status", "--json")).out)) == essence(status)
    if getattr(node, "http", None):
        assert essence(json.loads(get(node.http, "/status")[1])) == essence(status)
        assert re.search(rf'^dqlitefs_condition{{condition="{name}".* 1$', get(node.http, "/metrics")[1], re.M)
    code, line = strict(node.mnt)
    assert STRICT[code] == status["verdict"] and len(line.encode()) <= 241, line
    assert f"[{name}]" in line or line.endswith(" ...\n"), line
    return found[0]


def seen_everywhere(nodes, *names, as_user=True):
    """Waits until all views of all those nodes agree on the conditions. Returns the last one, from the last node."""
    if as_user and not (nodes[0].workspace.base / "dqlitefs").exists():
        open_up(nodes[0].workspace)
    return [
        until(f"all views of {node} show {name}", lambda node=node, name=name: compare_views(node, name, as_user))
        for name in names
        for node in nodes
    ][-1]
