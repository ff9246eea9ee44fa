"""Whoever reaches a node's port, and is no node of the cluster, or is one that has gone mad."""

import os
import random
import socket
import struct

import pytest
from harness import Cluster, SqlError, free_port, sql, until
from peer import APPEND, LAST, NEEDS_STATE, STREAM, TIMEOUT_NOW, VOTE_RESULT, Peer, identity

SILENT = 300  # connections that say nothing


def terms(cluster):
    return {node: node.status()["term"] for node in cluster.nodes}


def members(node):
    return sorted((m["node"], m["address"], m["role"]) for m in node.status()["members"])


def write(cluster, db, value):
    """On whichever node leads: after an attack that may change once more."""

    def written():
        try:
            sql(cluster.wait_leader(), db, f"DELETE FROM t WHERE a = {value}; INSERT INTO t VALUES({value})", busy_ms=2000)
        except SqlError:
            return False
        return True

    until("somebody can write", written, 30)


def descriptors(node):
    return len(os.listdir(f"/proc/{node.process.pid}/fd"))


@pytest.fixture
def calm(workspace):
    """Three nodes of which a busy machine alone makes none a candidate: an election is the attacker's doing."""
    return Cluster(workspace, options=("--election-timeout", "3000", "--insecure")).start()


@pytest.fixture
def cluster(workspace):
    """Three nodes to which a test can speak in plain TCP."""
    return Cluster(workspace, options=["--insecure"]).start()


def test_stranger_learns_nothing_and_costs_little(calm, db):
    cluster, leader = calm, calm.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    secret, number = identity(leader)
    here = f"127.0.0.1:{free_port()}"
    before, listed = terms(cluster), members(leader)
    for node in cluster.nodes:
        for kind in (1, STREAM):
            with Peer(node) as peer:
                told = peer.hello(0, 77, identity(node)[1], here, kind)
                assert told and told[0] != secret and told[2] != 0, told
        for kind in range(APPEND, NEEDS_STATE + 1):  # without a greeting
            with Peer(node) as peer:
                peer.send(kind, b"\1" * 40)
                assert peer.is_closed()
        with Peer(node) as peer:  # a gigabyte is announced
            peer.send(APPEND, b"\0" * 2000, 1 << 30)
            assert peer.is_closed()
        with Peer(node) as peer:
            peer.socket.sendall(random.Random(1).randbytes(5000))
            assert peer.is_closed()
    many = [Peer(node) for node in cluster.nodes for _ in range(SILENT)]
    assert all(descriptors(node) < SILENT for node in cluster.nodes)
    # meanwhile a member comes through
    follower = cluster.followers()[0]
    follower.kill9()
    follower.start()
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    for peer in many:
        peer.close()
    cluster.check_sound(db)
    assert members(leader) == listed and terms(cluster) == before
    assert leader.status()["refused"]["connections"] > 0
    # one line a minute, not one for each
    assert leader.log_text().count("closed a connection") < 5


def test_member_gone_mad_stops_nobody(calm, db):
    """It knows the cluster's id, speaks under its own number or another's, and says anything."""
    cluster, leader = calm, calm.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
    mad, other = cluster.followers()
    (secret, number), (_, first) = identity(mad), identity(leader)
    before, listed = terms(cluster), members(leader)
    # A live member keeps its connection and its address.
    with Peer(leader) as peer:
        assert peer.hello(secret, number, first, "127.0.0.1:1") is None
    with Peer(leader) as peer:
        assert peer.hello(secret, number, 0, "127.0.0.1:1")
    with Peer(leader) as peer:  # nor does its number get another in
        assert peer.join(number, "127.0.0.1:1")[1] != 0
    mad.kill9()
    for node in (leader, other):
        told = identity(node)[1]
        status = node.status()
        term, last = status["term"], status["log"]["last_index"]
        for act in (
            lambda peer: peer.append(LAST),
            lambda peer: peer.append(term, last, term, last, [(term, 0, b"rubbish")]),
            lambda peer: peer.append(term, 1, term + 1, LAST),
            lambda peer: peer.append(term, last, term, last, [(term, 2, b"\1" + b"\0" * 15)]),
            lambda peer: peer.append(term, LAST, term, LAST),
            lambda peer: peer.vote(LAST, number, LAST, LAST),
            lambda peer: peer.vote(2**62, number, last, term),
            lambda peer: peer.acknowledge(LAST, LAST),
            lambda peer: peer.send(TIMEOUT_NOW, b"\xff" * 28),
            lambda peer: peer.send(VOTE_RESULT, b"\xff" * 16),
            lambda peer: peer.send(NEEDS_STATE, b"\xff" * 24),
        ):

            def greeted():
                with Peer(node) as peer:
                    if not peer.hello(secret, number, told, mad.address):
                        return False  # its last connection is still there
                    act(peer)
                    peer.socket.shutdown(socket.SHUT_WR)
                    return peer.is_closed()

            until("the node has heard it", greeted)
        for seed in range(50):  # a fetch that makes no sense
            with Peer(node) as peer:
                assert peer.hello(secret, number, told, mad.address, STREAM)
                peer.socket.sendall(random.Random(seed).randbytes(200))
    assert 0 < leader.log_text().count("a snapshot transfer to a peer was interrupted") < 10
    sql(leader, db, "INSERT INTO t VALUES(2)", busy_ms=10000)
    mad.start()
    cluster.check_sound(db)
    assert members(leader) == listed and terms(cluster) == before
    assert other.status()["refused"]["messages"] > 0


def test_leader_that_is_gone_takes_no_databases_out_of_service(cluster, db):
    """It says that its log lacks what the others need; what is to be fetched from it is not there."""
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    cluster.wait_equal()
    mad = cluster.followers()[0]
    secret, number = identity(mad)
    mad.kill9()
    others = [node for node in cluster.nodes if node is not mad]
    term, last = leader.status()["term"], leader.status()["log"]["last_index"]

    def believed(node):
        with Peer(node) as peer:
            if not peer.hello(secret, number, identity(node)[1], mad.address):
                return False
            peer.append(term + 5, last, term)
            peer.send(NEEDS_STATE, struct.pack("<QQQ", term + 5, last + 1000, term + 5))
            peer.socket.shutdown(socket.SHUT_WR)
            return peer.is_closed()

    for node in others:
        until("it is told so", lambda: believed(node))
    write(cluster, db, 1)
    assert all("getting the databases" not in node.log_text() for node in others)
    mad.start()
    cluster.check_sound(db)


def test_dead_members_acknowledge_nothing(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    secret, first = identity(leader)
    dead = cluster.followers()
    for node in dead:
        node.kill9()
    peers = {}

    def deposed():
        status = leader.status()
        for node in dead:
            if node not in peers:
                peer = Peer(leader)
                if peer.hello(secret, identity(node)[1], first, node.address):
                    peers[node] = peer
            else:
                peers[node].acknowledge(status["term"], status["log"]["last_index"] + 100)
        return len(peers) == len(dead) and status["role"] != "leader"

    until("the leader has lost its majority", deposed, pause=0.01)
    with pytest.raises(SqlError):
        sql(leader, db, "INSERT INTO t VALUES(1)")
    for peer in peers.values():
        peer.close()
    for node in dead:
        node.start()
    write(cluster, db, 2)
    cluster.check_sound(db)
    assert sql(cluster.wait_leader(), db, "SELECT a FROM t", busy_ms=5000) == "2"
