"""A daemon from before the previous release still runs after its package was upgraded."""

import contextlib
import json
import os
import socket
import subprocess
import threading

import pytest
from copies import dqlitefs, fails
from harness import PATIENCE, PROGRAM

REFUSAL = "so this program can only unmount it"


def serve(listener, status):
    with contextlib.suppress(OSError):
        while True:
            with listener.accept()[0] as connection:
                if line := connection.makefile().readline():
                    answer = status if json.loads(line)["command"] == "status" else {"error": "unknown command"}
                    connection.sendall(json.dumps(answer).encode())


@contextlib.contextmanager
def answering(node, status):
    """A stand-in takes the place of the node's control socket."""
    control = node.data / ".dqlitefs/control"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(control.with_name("old")))
        listener.listen()
        threading.Thread(target=serve, args=[listener, status], daemon=True).start()
        control.with_name("real").hardlink_to(control)
        control.with_name("old").replace(control)
        try:
            yield
        finally:
            control.with_name("real").replace(control)
            listener.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("age", ["lower level", "no levels", "partial"])
def test_commands_refuse_it_and_name_the_migration(workspace, node, age):
    status = node.status()
    if age == "lower level":
        status["format"]["reads"] = 9
    elif age == "no levels":
        del status["format"]
    else:
        status = {"node": status["node"], "partial": True}
    with answering(node, status):
        for command, *words in (
            ["status"],
            ["status", "--check"],
            ["wait"],
            ["verify"],
            ["drain"],
            ["backup", workspace.base / "backup.tar"],
            ["archive", workspace.base / "archive"],
        ):
            said = fails(REFUSAL, command, node.mnt, *words).err
            assert said.count(REFUSAL) == 1 and f"upgrade finalize --data {node.data}" in said
        result = dqlitefs("status", node.mnt, "--check=strict")
        assert result.code == 2 and REFUSAL in result.out, result
    assert not (workspace.base / "backup.tar").exists()


def test_umount_at_a_terminal_needs_force(node):
    status = node.status()
    status["format"]["reads"] = 9
    outer, inner = os.openpty()
    with open(outer, "rb"), open(inner, "rb") as terminal, answering(node, status):

        def umount(*options):
            words = [PROGRAM, "umount", node.mnt, *options]
            return subprocess.run(words, stdin=terminal, capture_output=True, text=True, timeout=PATIENCE, check=False)

        refused = umount()
        assert refused.returncode == 1 and REFUSAL in refused.stderr, refused
        assert "unknown command" not in refused.stderr
        assert "unknown command" in umount("--force").stderr, "it has come as far as the stand-in can follow"
    assert os.path.ismount(node.mnt)
