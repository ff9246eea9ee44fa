"""A machine that loses power closes no connection, so its peers' links look sound after the reboot."""

import socket
import struct

from harness import Cluster, until
from peer import NOTE, WELCOME, Peer, frame, identity


def listen_at(address):
    """None while the kernel still holds the port of the killed daemon."""
    host, port = address.rsplit(":", 1)
    try:
        return socket.create_server((host, int(port)))
    except OSError:
        return None


def receive(link):
    head = link.recv(32, socket.MSG_WAITALL)
    return head[5], link.recv(struct.unpack_from("<I", head, 8)[0], socket.MSG_WAITALL)


def await_profile(link):
    for _ in range(10):
        kind, body = receive(link)
        if kind == NOTE and body.startswith(bytes(4)):
            return
    raise AssertionError("no profile has come")


def test_member_that_connects_anew_gets_a_message_on_its_old_link(workspace):
    """A rebooted host answers that with a reset. The test stands in for one follower, and watches the other's link."""
    cluster = Cluster(workspace, options=["--election-timeout=60000", "--insecure"]).start()
    leader, (survivor, rebooted) = cluster.leader(), cluster.followers()
    cluster_id, node_id = identity(rebooted)
    leader.pause()
    rebooted.kill9()
    with until("the port is free", lambda: listen_at(rebooted.address)) as listener:
        listener.settimeout(10)
        link, _ = listener.accept()
        with link, Peer(survivor) as greeter:
            link.settimeout(10)
            receive(link)
            link.sendall(frame(WELCOME, struct.pack("<QQI", cluster_id, node_id, 0)))
            await_profile(link)
            assert greeter.hello(cluster_id, node_id, identity(survivor)[1], rebooted.address)[2] == 0
            await_profile(link)
    leader.kill9()
