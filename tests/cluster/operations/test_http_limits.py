"""The HTTP server's limit on connections counts only those that are open."""

import os
import socket
from pathlib import Path

from harness import Node, free_port, until

CLIENTS_MAX_EACH = 32


def is_answered(connection):
    connection.sendall(b"GET /livez HTTP/1.1\r\nHost: node\r\n\r\n")
    return connection.recv(1000).startswith(b"HTTP/1.1 200")


def sockets_of(node):
    names = map(os.path.realpath, Path(f"/proc/{node.process.pid}/fd").iterdir())
    return {name for name in names if "socket:" in name}


def test_probe_is_answered_after_a_burst_of_connections_has_ended(workspace):
    port = free_port()
    node = Node(workspace, "n1", options=["--http", f"127.0.0.1:{port}"]).start().wait_settled()
    before = sockets_of(node)
    burst = [socket.create_connection(("127.0.0.1", port), 10) for _ in range(CLIENTS_MAX_EACH)]
    assert all(is_answered(connection) for connection in burst)
    for connection in burst:
        connection.close()
    until("the daemon has closed them too", lambda: sockets_of(node) <= before)
    with socket.create_connection(("127.0.0.1", port), 10) as probe:
        assert is_answered(probe)
