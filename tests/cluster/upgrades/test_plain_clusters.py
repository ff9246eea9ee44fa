"""Clusters that the previous release ran in plain TCP reach encryption (fusefs/daemon/plain.h)."""

import os
import re

import pytest

import releases
from copies import succeeds
from credentials import make_secret
from harness import LEVEL, PROGRAM, PYTHON, TOP, Cluster, Network, Node, Writer, run, sql, tree, until
from peer import Peer, identity
from releases import OLDEST, change, levels
from tiebreakers import Trio

release = releases.release  # a fixture

# The first test may have to build the release.
pytestmark = pytest.mark.limit(400)


def start_plain(cluster, release):
    cluster.workspace.mixes_with_secret = False
    for node in cluster.nodes:
        node.program = release
    cluster.start()
    until("the log has the release's level", lambda: levels(cluster) == {OLDEST})
    assert all(node.status()["network"]["encryption"] == "none" for node in cluster.nodes)
    return cluster


def wait_connected(cluster):
    cluster.wait_voters()
    until("all are connected", lambda: all(m["connected"] for n in cluster.nodes for m in n.status()["members"]))


def restart_each(cluster, program, options, db):
    """Restarts every node while an application commits on another one. Returns the applications."""
    writers = []
    for home, others in ((cluster.nodes[0], cluster.nodes[1:]), (cluster.nodes[1], cluster.nodes[:1])):
        writer = Writer([cluster.have_lead(home)], db, "--busy-ms", 20000, "--pause-ms", 100)
        writer.wait_acks(1)
        for node in others:
            node.options = options
            change(node, program)
            wait_connected(cluster)
            writer.wait_acks(2)
        writer.stop()
        assert not writer.fails(), writer.fails()
        writers.append(writer)
    return writers


def check_converted(cluster):
    """All have one random secret and nothing else, and the cluster ID admits nobody any more."""

    def is_done(node):
        network = node.status()["network"]
        return network["secrets"] == 1 and not network["also_plain"]

    until("all have converted", lambda: all(map(is_done, cluster.nodes)))
    (secret,) = {node.secret_path.read_text() for node in cluster.nodes}
    assert re.fullmatch("[0-9a-f]{64}\n", secret)
    wait_connected(cluster)
    for node in cluster.nodes:
        assert node.secret_path.stat().st_mode & 0o777 == 0o600 and secret.strip() not in node.log_text()
        with Peer(node) as peer:
            assert peer.hello(identity(node)[0], 7, identity(node)[1], "127.0.0.1:1") is None


def test_several_machines_are_refused_early_and_encrypted_under_a_writer(workspace, release, db):
    network = Network(workspace, 3)
    cluster = start_plain(Cluster(workspace, 3, (), network.hosts, network.prefixes()), release)
    node = cluster.nodes[2]

    def check_refused(*more):
        node.program = PROGRAM
        result = run([*node.prefix, *node.command(), *more])
        node.program = release
        assert result.code == 1 and "first with --secret FILE --tls-also-plain, then" in result.err, result
        assert "--insecure" in result.err and not node.secret_path.exists()

    check_refused("--check")
    node.stop()
    before = tree(node.data)
    check_refused()
    assert tree(node.data) == before
    node.start()
    wait_connected(cluster)

    secret = ["--secret", str(make_secret(workspace.base / "secret"))]
    writers = restart_each(cluster, PROGRAM, [*secret, "--tls-also-plain"], db)
    writers += restart_each(cluster, PROGRAM, secret, db)
    cluster.check_rows(db, writers)
    for status in map(Node.status, cluster.nodes):
        assert status["network"]["encryption"] == "secret" and not status["network"]["insecure"]


def test_second_round_ends_plain_tcp_although_options_are_remembered(workspace, release):
    (node,) = start_plain(Cluster(workspace, 1), release).nodes
    node.program = PROGRAM
    command = node.command
    node.command = lambda join=None: [word for word in command(join) if word != "--forget=all"]
    secret = ["--secret", str(make_secret(workspace.base / "secret"))]
    first, forgets = [*secret, "--tls-also-plain"], ["--forget", "tls-also-plain"]
    steps = (first, True), ([], True), (secret, False), ([], False), (first, True), (forgets, False)
    for node.options, also_plain in steps:
        change(node, PROGRAM)
        assert node.status()["network"]["also_plain"] == also_plain == is_answered(node, 0)
        assert not is_answered(node, 65534) and not node.secret_path.exists()


def test_several_machines_stay_plain_with_insecure(workspace, release, db):
    network = Network(workspace, 2)
    cluster = start_plain(Cluster(workspace, 2, (), network.hosts, network.prefixes()), release)
    for node in cluster.nodes:
        node.options = ["--insecure"]
        change(node, PROGRAM)
        wait_connected(cluster)
        sql(cluster.wait_follows(), db, f"CREATE TABLE {node}(x)", busy_ms=20000)
        assert node.status()["network"]["encryption"] == "none" and not node.secret_path.exists()


def test_one_machine_converts_node_by_node_and_rolls_back_while_held(workspace, release, db):
    cluster = start_plain(Cluster(workspace), release)
    first = cluster.nodes[0]
    succeeds("upgrade", "hold", first.mnt)
    writers = []
    for program in PROGRAM, release, PROGRAM:
        writers += restart_each(cluster, program, [], db)
        assert levels(cluster) == {OLDEST}
    assert all(node.status()["network"]["also_plain"] for node in cluster.nodes)
    writers.append(Writer([cluster.have_lead(first)], db, "--busy-ms", 20000, "--pause-ms", 20))
    writers[-1].wait_acks(1)
    succeeds("upgrade", "finalize", first.mnt)
    check_converted(cluster)
    writers[-1].wait_acks(2)
    writers[-1].stop()
    assert not writers[-1].fails(), writers[-1].fails()
    cluster.check_rows(db, writers)
    # Without its secret, a converted node does not accept plain TCP again.
    change(first, PROGRAM)
    first.stop()
    first.secret_path.unlink()
    result = run(first.command())
    assert result.code == 1 and "has run with a secret" in result.err, result


def is_answered(node, uid):
    """Does the node answer a greeting in plain TCP, on a connection of that user?"""
    cluster_id, node_id = identity(node)
    os.seteuid(uid)
    try:
        peer = Peer(node)
    finally:
        os.seteuid(0)
    with peer:
        return peer.hello(cluster_id, 7, node_id, "127.0.0.1:1") is not None


def test_held_cluster_has_a_random_secret_and_keeps_other_users_out(workspace, release):
    cluster = start_plain(Cluster(workspace), release)
    first, second, _ = cluster.nodes
    succeeds("upgrade", "hold", first.mnt)
    for node in first, second:
        change(node, PROGRAM)
    for node in cluster.nodes:
        assert is_answered(node, 0) and not is_answered(node, 65534)
    until("both have one secret", lambda: first.secret_path.read_text() == second.secret_path.read_text())
    assert re.fullmatch(r"converting-([0-9a-f]{64})\n\1\n", first.secret_path.read_text())

    # A node that joins now also reaches the member that runs the previous release.
    until("the follower's tokens count", lambda: first.status()["network"] == second.status()["network"])
    cluster.have_lead(first)
    joiner = Node(workspace, "n4").start(join=second.address)
    until("it is connected", lambda: [m["connected"] for m in joiner.status()["members"]] == [True] * 4)
    change(cluster.nodes[2], PROGRAM)
    cluster.nodes.append(joiner)
    succeeds("upgrade", "finalize", first.mnt)
    check_converted(cluster)


SQUATTER = """
import os, socket, sys
os.setuid(65534)
with socket.socket() as listener:
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, sys.argv[2].encode())
    listener.bind(("127.0.0.1", int(sys.argv[1])))
    listener.listen()
    while True:
        with listener.accept()[0] as connection:
            first = connection.recv(1)
        if first != b"\\x16":  # which begins a handshake of TLS
            sys.exit(bool(first))
"""


@pytest.mark.parametrize("device", ["", "lo"])
def test_user_who_binds_a_stopped_members_port_is_sent_no_plain_text(workspace, release, device):
    cluster = start_plain(Cluster(workspace, 2), release)
    first, second = cluster.nodes
    succeeds("upgrade", "hold", first.mnt)
    second.stop()
    change(first, PROGRAM)
    result = run([PYTHON, "-c", SQUATTER, second.address.rpartition(":")[2], device])
    assert result.code == 0, result


def test_end_of_the_conversion_closes_plain_connections(workspace, release):
    cluster = start_plain(Cluster(workspace), release)
    succeeds("upgrade", "hold", cluster.nodes[0].mnt)
    for node in cluster.nodes:
        change(node, PROGRAM)
    cluster.have_lead(cluster.nodes[0])
    follower = cluster.nodes[1]  # only the leader refuses a node that it does not know
    cluster_id, node_id = identity(follower)
    with Peer(follower) as peer:
        assert peer.hello(cluster_id, 7, node_id, "127.0.0.1:1") == (cluster_id, node_id, 0)
        succeeds("upgrade", "finalize", follower.mnt)
        check_converted(cluster)
        while peer.socket.recv(4096):
            pass


def test_one_machine_converts_after_all_have_stopped(workspace, release, db):
    cluster = start_plain(Trio(workspace), release)
    sql(cluster.wait_follows(), db, "CREATE TABLE t(x); INSERT INTO t VALUES(1)", busy_ms=20000)
    for node in cluster.nodes:
        node.kill9()
        node.program = PROGRAM
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted()
    check_converted(cluster)
    assert sql(cluster.servers[1], db, "SELECT x FROM t", busy_ms=20000) == "1"


def test_conversion_keeps_a_member_that_has_other_options(workspace, release):
    cluster = start_plain(Cluster(workspace, 2), release)
    converting, insecure = cluster.nodes
    insecure.options = ["--insecure"]
    for node in cluster.nodes:
        change(node, PROGRAM)
    until("the level has risen", lambda: levels(cluster) == {LEVEL})
    change(insecure, PROGRAM)
    wait_connected(cluster)
    assert converting.status()["network"]["also_plain"] and "also accepts plain TCP" in converting.text_status()
    insecure.options = []
    change(insecure, PROGRAM)
    check_converted(cluster)


@pytest.mark.parametrize("is_held", [False, True], ids=["free", "held"])
def test_only_member_converts_on_any_address(workspace, release, is_held):
    network = Network(workspace, 2)
    cluster = Cluster(workspace, 2, (), network.hosts, network.prefixes())
    joiner = cluster.nodes.pop()
    (node,) = start_plain(cluster, release).nodes
    if is_held:
        succeeds("upgrade", "hold", node.mnt)
        change(node, PROGRAM)
        assert node.status()["network"]["encryption"] == "secret" and not node.status()["network"]["insecure"]
        change(node, release)
    change(node, PROGRAM)
    if is_held:
        succeeds("upgrade", "finalize", node.wait_settled().mnt)
    until("the secret is random", lambda: re.fullmatch("[0-9a-f]{64}\n", node.secret_path.read_text()))
    until("it is the only one", lambda: node.status()["network"]["secrets"] == 1 and levels(cluster) == {LEVEL})
    assert not node.status()["network"]["insecure"]
    joiner.start(join=node.address)
    assert joiner.secret_path.read_text() == node.secret_path.read_text()


# The script looks at all processes and at /usr/sbin, so it gets namespaces of its own.
PACKAGE = """
    release=$1 preinst=$2
    mount -t tmpfs tmpfs /usr/sbin
    install "$release" /usr/sbin/dqlitefs
    PATH=/usr/sbin:$PATH
    mkdir a "b's é"
    a() { dqlitefs mount a --data a.data --no-protect --listen "$HOST:7001" "$@" >&2; }
    b() { dqlitefs mount "b's é" --data b.data --no-protect --listen "$HOST:7002" --join "$HOST:7001" "$@" >&2; }
    stop() { dqlitefs umount --force "$1" >&2; }
    try() {
        sh "$preinst" upgrade 0.10.0 2>said && echo "$1 passes" && return
        grep -q -- '1. --secret FILE --tls-also-plain' said
        echo "$1 refuses $(grep -c "^  $PWD/" said)"
    }

    a
    try alone
    b $OPTIONS
    until [ "$(dqlitefs member list a --json | grep -c '"voter"')" = 2 ]; do sleep 0.1; done
    try two
    stop a; a --insecure
    try option
    echo 'insecure = no' >conf
    stop a; a --config conf
    try no
    echo 'insecure # we trust this network' >conf
    try file
    dqlitefs secret key >&2
    stop "b's é"; b $OPTIONS --secret key --tls-also-plain
    try round
    stop a; stop "b's é"
"""


@pytest.mark.parametrize(
    ("is_remote", "options"),
    [(True, ""), (True, "--role=tiebreaker"), (False, "")],
    ids=["server", "tiebreaker", "loopback"],
)
def test_package_refuses_running_nodes_that_would_not_start_again(workspace, release, is_remote, options):
    network = Network(workspace, 1)
    apart = [*network.prefixes()[0], "unshare", "--mount", "--pid", "--mount-proc", "--kill-child"]
    command = [*apart, "sh", "-ec", PACKAGE, "sh", release, TOP / "packaging/debian/preinst"]
    env = {"HOST": network.hosts[0] if is_remote else "127.0.0.2", "OPTIONS": options, "LC_ALL": "C"}
    result = run(command, 120, env=env, cwd=workspace.base)
    assert result.code == 0, result
    refused = {"alone": 0, "two": 2, "option": 1, "no": 2, "file": 1, "round": 0}
    assert result.out.splitlines() == [
        f"{step} refuses {count}" if count and is_remote else f"{step} passes" for step, count in refused.items()
    ]
