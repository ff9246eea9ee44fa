"""A name server on the client of lan.py, which can give each machine its own answer."""

import socket
import socketserver
import threading
from contextlib import contextmanager

HOST = "10.0.0.9"
TYPE_A = b"\0\1"


class Handler(socketserver.BaseRequestHandler):
    """The format is that of RFC 1035, section 4.1."""

    def handle(self):
        message, channel = self.request
        question = message[12 : message.index(b"\0", 12) + 5]
        address = self.server.records.get((self.client_address[0], question[:-4]))
        has_answer = bool(address) and question[-4:-2] == TYPE_A
        header = message[:2] + bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, has_answer, 0, 0, 0, 0])
        answer = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address) if has_answer else b""
        channel.sendto(header + question + answer, self.client_address)


class NameServer(socketserver.UDPServer):
    def __init__(self):
        super().__init__((HOST, 53), Handler)
        self.records = {}

    def point(self, machines, name, address):
        """Gives the name that address for these machines, or with None no address."""
        labels = b"".join(bytes([len(label)]) + label for label in [*name.encode().split(b"."), b""])
        for machine in machines:
            self.records[machine.address, labels] = address


@contextmanager
def name_server(machines):
    """Yields a NameServer that the machines ask."""
    for machine in machines:
        machine.write("/etc/resolv.conf", f"nameserver {HOST}\n")
    with machines[0].segment.call(NameServer) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server
        finally:
            server.shutdown()
