"""Orders the proofs that `run` would otherwise repeat only after 45 seconds."""

import contextlib
import json
import os
import socket


def renew_proofs(machine, directory):
    """Has each member of the cluster on `directory` repeat its proof, as a drill does first."""
    data = machine.sh(f"findmnt -n -t fuse.dqlitefs -o SOURCE {directory}")
    state = os.open(f"{machine.root}{data}/.dqlitefs", os.O_PATH)
    with contextlib.ExitStack() as stack, socket.socket(socket.AF_UNIX) as control:
        stack.callback(os.close, state)
        control.connect(f"/proc/self/fd/{state}/control")
        control.sendall(b'{"command": "prove"}\n')
        assert "error" not in json.loads(control.recv(4096))


def uses(status, node):
    """What the `run` of that node has observed."""
    return next((fact for topic, fact in status["facts"][node].items() if topic.startswith("uses-")), {})
