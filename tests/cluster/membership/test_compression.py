"""Nodes compress what they send to each other (docs/reference/network.md)."""

import struct
from pathlib import Path

import pytest

from harness import Cluster, Network, sql, until
from peer import HELLO, Peer, _hash, frame, identity, text

ROW_BYTES = 40000
ROWS = 10


def sent_bytes(node):
    lines = Path(f"/proc/{node.process.pid}/net/dev").read_text().splitlines()
    return next(int(line.split(":")[1].split()[8]) for line in lines if "eth0:" in line)


def compresses(cluster, leader):
    """Commits rows of text there, and compares the traffic with their size."""
    cluster.have_lead(leader)
    sql(leader, "a.db", "CREATE TABLE IF NOT EXISTS t(a)", busy_ms=20000)
    before = sent_bytes(leader)
    sql(leader, "a.db", f"INSERT INTO t VALUES(printf('%.{ROW_BYTES}c', 'x'));" * ROWS, busy_ms=20000)
    cluster.wait_caught_up()
    share = (sent_bytes(leader) - before) / (ROWS * ROW_BYTES)
    assert share < 0.5 or share > 1
    return share < 0.5


@pytest.mark.parametrize("encrypted", [False, True])
def test_default_compresses_unless_encrypted_and_the_option_overrides_it(workspace, encrypted):
    network = Network(workspace, 2)
    options = [] if encrypted else ["--insecure"]
    cluster = Cluster(workspace, 2, options, network.hosts, network.prefixes())
    by_default, by_option = cluster.nodes
    by_option.options += ["--compress=on" if encrypted else "--compress=off"]
    cluster.start()
    assert compresses(cluster, by_default) != encrypted
    assert compresses(cluster, by_option) == encrypted
    # Many large frames, of which some compress and some do not.
    sql(by_option, "a.db", "INSERT INTO t VALUES(hex(zeroblob(2500000))), (randomblob(1500000))", timeout=60)
    cluster.check_sound("a.db")


def envelope_start(frame_bytes):
    head = b"dqlZ" + struct.pack("<II", 100, frame_bytes)
    return head + struct.pack("<I", _hash(head, len(head)) & 0xFFFFFFFF) + bytes(100)


def test_envelope_of_a_stranger_and_oversized_one_of_a_member_end_the_connection(workspace):
    cluster = Cluster(workspace, options=["--insecure"]).start()
    away, follower = cluster.followers()
    away.kill9()
    cluster_id, away_id = identity(away)
    hello = struct.pack("<QQQ", cluster_id, away_id, identity(follower)[1]) + text(away.address)
    for is_member, claimed in ((False, 4 << 20), (True, (4 << 20) + 1)):
        with Peer(follower) as peer:
            if is_member:
                peer.socket.sendall(frame(HELLO, hello, reads=follower.status()["format"]["reads"]))
                assert struct.unpack("<QQI", peer.receive()[1])[2] == 0
            refused = follower.status()["refused"]["connections"]
            peer.socket.sendall(envelope_start(claimed))
            assert peer.socket.recv(1) == b""
            until("it is counted", lambda: follower.status()["refused"]["connections"] > refused)
    sql(cluster.leader(), "a.db", "CREATE TABLE t(a)", busy_ms=20000)
    cluster.check_sound("a.db")
