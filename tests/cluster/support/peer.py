"""Speaks to a node's port as another node would, or as nobody should (raftlog/wire/message.h)."""

import ctypes
import json
import socket
import struct

from harness import LEVEL

HELLO, WELCOME, APPEND, APPEND_RESULT, VOTE, VOTE_RESULT, TIMEOUT_NOW, NEEDS_STATE = range(1, 9)
JOIN, JOINED, STREAM, NOTE = range(9, 13)
LAST = 2**64 - 1

_hash = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
_hash.restype = ctypes.c_uint64
_hash.argtypes = [ctypes.c_char_p, ctypes.c_size_t]


def identity(node):
    """(cluster, node) as its data directory has them: what only a member knows."""
    found = json.loads((node.data / ".dqlitefs" / "node").read_text())
    return int(found["cluster"], 16), int(found["node"], 16)


def frame(kind, body, claimed=None, reads=LEVEL):
    """A message; `claimed`: so many bytes its header says it has."""
    size = len(body) if claimed is None else claimed
    head = b"dqlR" + struct.pack("<BBHIIQ", 1, kind, reads, size, reads, _hash(body, len(body)))
    return head + struct.pack("<Q", _hash(head, len(head))) + body


def text(address):
    return bytes([len(address)]) + address.encode()


class Peer:
    """One connection."""

    def __init__(self, node):
        host, port = node.address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), 20)
        self.socket.settimeout(10)

    def send(self, kind, body, claimed=None):
        """False: the node has hung up."""
        try:
            self.socket.sendall(frame(kind, body, claimed))
            return True
        except OSError:
            return False

    def receive(self):
        """(type, body), or None: the node has hung up."""
        data = b""
        try:
            while len(data) < 32 or len(data) < 32 + struct.unpack_from("<I", data, 8)[0]:
                more = self.socket.recv(4096)
                if not more:
                    return None
                data += more
        except OSError:
            return None
        return data[5], data[32:]

    def hello(self, cluster, sender, to, address, kind=HELLO):
        """(cluster, node, answer), as the node says; or None."""
        self.send(kind, struct.pack("<QQQ", cluster, sender, to) + text(address))
        answer = self.receive()
        return answer and struct.unpack("<QQI", answer[1])

    def join(self, node, address, cluster=0):
        """(cluster, answer), or None."""
        self.send(JOIN, struct.pack("<QQ", cluster, node) + text(address))
        answer = self.receive()
        return answer and struct.unpack_from("<QI", answer[1])

    def append(self, term, previous=0, previous_term=0, commit=0, entries=()):
        """`entries`: (term, type, bytes)."""
        body = struct.pack("<QQQQII", term, previous, previous_term, commit, len(entries), 0)
        for entry_term, kind, data in entries:
            body += struct.pack("<QII", entry_term, len(data), kind)
        return self.send(APPEND, body + b"".join(data for _, _, data in entries))

    def acknowledge(self, term, last):
        return self.send(APPEND_RESULT, struct.pack("<QQQHHI", term, 0, last, 1, 0, 2))

    def vote(self, term, candidate, index, index_term, disrupt=True):
        body = struct.pack("<QQQQBBHI", term, candidate, index, index_term, disrupt, False, 0, 2)
        return self.send(VOTE, body)

    def is_closed(self):
        return self.receive() is None

    def close(self):
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
