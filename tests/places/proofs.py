"""Orders the proofs that `run` would otherwise repeat only after 45 seconds."""

import contextlib
import json
import os
import socket


def ask(machine, directory, **request):
    """Sends a request to the control socket of the machine's node on `directory`."""
    data = machine.sh(f"findmnt -n --nofsroot -t fuse.dqlitefs -o SOURCE {directory}")
    state = os.open(f"{machine.root}{data}/.dqlitefs", os.O_PATH)
    with contextlib.ExitStack() as stack, socket.socket(socket.AF_UNIX) as control:
        stack.callback(os.close, state)
        control.connect(f"/proc/self/fd/{state}/control")
        control.sendall(json.dumps(request).encode() + b"\n")
        assert "error" not in json.loads(control.recv(4096))


def renew_proofs(machine, directory):
    """Has each member repeat its proof, as a drill does first."""
    ask(machine, directory, command="prove")


def uses(status, node):
    """What the `run` of that node has observed."""
    return next((fact for topic, fact in status["facts"][node].items() if topic.startswith("uses-")), {})
