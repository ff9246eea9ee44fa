"""One shared secret makes a closed, encrypted cluster (docs/security.md)."""

import hashlib
import hmac
import json
import os
import re
import socket
import ssl
from pathlib import Path

import pytest

from conditions import check_notice, provokes, seen_everywhere
from credentials import make_secret
from harness import PROGRAM, Cluster, Network, Node, Writer, run, sql, until
from peer import Peer, identity


def put(path, content):
    """Replaces the file atomically."""
    aside = path.with_suffix(".new")
    aside.write_bytes(content)
    aside.chmod(0o600)
    aside.replace(path)


def derive(secret, label, length):
    """HKDF-SHA384 of RFC 5869 without a salt, for at most one block."""
    key = hmac.digest(bytes(48), secret.encode(), hashlib.sha384)
    return hmac.digest(key, label.encode() + b"\1", hashlib.sha384)[:length]


def key_name(secret):
    return derive(secret, "dqlitefs psk identity 1", 16)


def connected(cluster):
    return all(member["connected"] for node in cluster.nodes for member in node.status()["members"])


def restart(cluster, node, options, writer):
    """Restarts a node on which the writer does not run."""
    node.stop()
    node.options = options
    node.start()
    cluster.wait_voters()
    until("all nodes are connected", lambda: connected(cluster))
    writer.wait_acks(1)


def restart_each(cluster, options, db):
    """Restarts every node while an application commits on another one. Returns the applications."""
    writers = []
    for home, others in ((cluster.nodes[0], cluster.nodes[1:]), (cluster.nodes[1], cluster.nodes[:1])):
        cluster.have_lead(home)
        writer = Writer([home], db, "--busy-ms", 20000, "--pause-ms", 150)
        writer.wait_acks(1)
        for node in others:
            restart(cluster, node, options(node), writer)
        writer.stop()
        assert not writer.fails(), writer.fails()
        writers.append(writer)
    return writers


def test_cluster_forms_from_one_list_whatever_editor_saved_the_secret(workspace, db):
    secret = make_secret(workspace.base / "secret").read_text().strip()
    assert re.fullmatch("[0-9a-f]{64}", secret)
    assert (workspace.base / "secret").stat().st_mode & 0o777 == 0o600
    cluster = Cluster(workspace)
    first, second, third = cluster.nodes
    # A Kubernetes Secret volume.
    (first.dir / "..data").mkdir()
    (first.dir / "..data" / "secret").write_text(secret)
    (first.dir / "..data" / "secret").chmod(0o644)
    (first.dir / "secret").symlink_to("..data/secret")
    first.options = ["--secret", str(first.dir / "secret")]
    # A configuration file, and Notepad.
    put(second.dir / "secret", f"\ufeff# cluster one\r\n {secret} \r\n\r\n\r\n".encode())
    (second.dir / "conf").write_text(f"secret = {second.dir / 'secret'}\n")
    second.options = ["--config", str(second.dir / "conf")]
    # A systemd credential.
    put(third.dir / "dqlitefs.secret", f"{secret}\r\n".encode())
    third.prefix = ["env", f"CREDENTIALS_DIRECTORY={third.dir}"]
    for node in cluster.nodes:
        node.launch(join=",".join(node.address for node in cluster.nodes))
    for node in cluster.nodes:
        node.wait_mounted(60)
    cluster.wait_voters()
    leader = cluster.wait_follows()
    sql(leader, db, "CREATE TABLE t(a); INSERT INTO t VALUES(randomblob(300000))")
    cluster.check_sound(db)
    assert run([PROGRAM, "verify", leader.mnt]).code == 0  # over streams
    assert "every user can read the secret file" in first.log_text()
    assert "every user can read" not in second.log_text()
    leader.kill9()
    sql(cluster.wait_leader(other_than=leader), db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    for node in cluster.running:
        status = node.status()
        assert status["network"]["encryption"] == "secret" and status["tls"] is None
        command_line = Path(f"/proc/{node.process.pid}/cmdline").read_text()
        assert secret not in json.dumps(status) + node.text_status() + node.log_text() + command_line
        assert "both nodes need" not in node.log_text(), "a killed peer is no failed handshake"


def client_hello(workspace, secret_file):
    """Starts a node that joins a socket of this test. Returns what the node sends first, and the node."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(30)
        node = Node(workspace, "dialler", options=["--secret", str(secret_file)])
        node.launch(join=f"127.0.0.1:{server.getsockname()[1]}")
        while True:  # the first connection only tests the port
            connection, _ = server.accept()
            with connection, connection.makefile("rb") as stream:
                header = stream.read(5)
                if header:
                    return header + stream.read(int.from_bytes(header[3:], "big")), node


def extensions_of(hello):
    """The extensions of a ClientHello by their type (RFC 8446, section 4.1.2)."""
    at = 5 + 4 + 2 + 32
    for size in (1, 2, 1):  # session ID, cipher suites, compression methods
        at += size + int.from_bytes(hello[at : at + size], "big")
    at += 2
    found = {}
    while at < len(hello):
        length = int.from_bytes(hello[at + 2 : at + 4], "big")
        found[int.from_bytes(hello[at : at + 2], "big")] = hello[at + 4 : at + 4 + length]
        at += 4 + length
    return found


def test_handshake_is_tls_1_3_with_an_ephemeral_key_and_the_documented_name(workspace):
    path = make_secret(workspace.base / "secret")
    secret = path.read_text().strip()
    hello, node = client_hello(workspace, path)
    node.kill9()
    extensions = extensions_of(hello)
    assert extensions[43] == b"\x02\x03\x04", "supported_versions: TLS 1.3 alone"
    assert extensions[45] == b"\x01\x01", "psk_key_exchange_modes: psk_dhe_ke alone"
    assert extensions[51], "key_share"
    assert extensions[41][4:20] == key_name(secret), "pre_shared_key"
    assert secret.encode() not in hello and node.address.encode() not in hello


def test_node_without_the_secret_is_refused_and_learns_nothing(workspace):
    member = Node(workspace, "member", options=["--secret", str(make_secret(workspace.base / "secret"))]).start()
    until("the node leads", lambda: member.status()["role"] == "leader")
    plain = Node(workspace, "plain", options=["--insecure"]).launch(join=member.address)
    other = Node(workspace, "other", options=["--secret", str(make_secret(workspace.base / "other.secret"))])
    other.launch(join=member.address)
    with Peer(member) as peer:  # even with the cluster's ID
        assert peer.hello(identity(member)[0], 7, identity(member)[1], "127.0.0.1:1") is None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    host, port = member.address.split(":")
    with socket.create_connection((host, int(port)), 20) as connection, pytest.raises(ssl.SSLError, match="ALERT"):
        context.wrap_socket(connection)
    for node in (plain, other):
        assert node.wait_ended(60) == 1
        assert "hangs up" in node.log_text() and "--secret" in node.log_text()
        assert not (node.data / ".dqlitefs").exists()
    assert "refused a connection host=127.0.0.1" in member.log_text()
    until("the refusals are counted", lambda: member.status()["refused"]["connections"] >= 4)
    assert len(member.status()["members"]) == 1


def test_forgotten_secret_is_refused_until_insecure_ends_it(workspace, db):
    secret = ["--secret", str(make_secret(workspace.base / "secret"))]
    for words in (("init", workspace.base / "ca"), ("issue", workspace.base / "ca", "node")):
        assert run([PROGRAM, "tls", *words]).code == 0
    certificates = ["--tls", str(workspace.base / "ca" / "node")]
    node = Node(workspace, "n1", options=secret).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, db, "CREATE TABLE t(a); INSERT INTO t VALUES(7)")
    node.kill9()

    def mounts(options, encryption):
        node.options = options
        assert node.start().status()["network"]["encryption"] == encryption
        assert sql(node, db, "SELECT a FROM t") == "7"
        node.stop()

    def is_refused():
        before = (node.data / ".dqlitefs" / "node").read_bytes()
        result = run([PROGRAM, "mount", node.mnt, "--data", node.data, "--forget=all"])
        assert result.code == 1 and result.err.count("\n") == 1, result
        assert "--secret FILE again" in result.err and "--insecure" in result.err
        assert (node.data / ".dqlitefs" / "node").read_bytes() == before

    is_refused()
    mounts(certificates, "certificate")
    for words in (["log"], ["upgrade", "hold"], ["recover", "--yes"]):
        result = run([PROGRAM, *words, "--data", node.data])
        assert result.code == 0, result
    is_refused()
    mounts(["--insecure"], "none")
    assert "no longer requires a secret" in node.log_text()
    mounts([*secret, "--tls-also-plain"], "secret")
    is_refused()


@provokes("handshake-refused")
def test_node_with_a_wrong_secret_reports_the_handshake_and_does_not_advise_recovery(workspace):
    cluster = Cluster(workspace, 2, ["--secret", str(make_secret(workspace.base / "secret"))]).start()
    member, wrong = cluster.nodes
    assert wrong.status()["network"]["refused_by"] == []
    for options in (["--insecure"], ["--secret", str(make_secret(workspace.base / "other"))]):
        wrong.stop()
        wrong.options = options
        wrong.start()
        until("the refusal is known", lambda: wrong.status()["network"]["refused_by"] == [member.address])
        text = wrong.text_status()
        assert f"{member.address} answers but refuses the handshake" in text and "recover" not in text, text
        seen_everywhere([wrong], "handshake-refused")
        assert "same --secret or --tls" in wrong.status()["waits"]
        result = run([PROGRAM, "status", wrong.mnt, "--check"])
        assert result.code > 1 and re.match("no leader: .* refuses the handshake", result.out), result
        for words in (["transfer", wrong.mnt], ["member", "remove", wrong.mnt, member.address]):
            result = run([PROGRAM, *words])
            assert result.code == 1 and "recover" not in result.err, result
    member.kill9()
    until("a dead member refuses nothing", lambda: wrong.status()["network"]["refused_by"] == [])
    assert "start the others" in wrong.status()["waits"]


@provokes("secret-unusable")
def test_secret_is_rotated_without_a_restart_or_a_failed_commit(workspace, db):
    master = make_secret(workspace.base / "secret")
    old = master.read_bytes()
    cluster = Cluster(workspace)
    for node in cluster.nodes:
        put(node.dir / "secret", old)
        node.options = ["--secret", str(node.dir / "secret")]
    leader, late = cluster.start().have_lead(cluster.nodes[0]), cluster.nodes[1]
    writer = Writer([leader], db, "--busy-ms", 20000, "--pause-ms", 150)

    def give(node, content, secrets):
        put(node.dir / "secret", content)
        until(f"{node} has read the file", lambda: node.status()["network"]["secrets"] == secrets)

    for option, count in (("--add", 2), ("--retire", 1)):
        make_secret(master, option)
        assert master.read_bytes().startswith(old) == (option == "--add")
        for node in cluster.nodes:
            give(node, master.read_bytes(), count)
            if node is late:  # it dials a node that has the new file, and one that does not
                restart(cluster, node, node.options, writer)
            writer.wait_acks(1)
    # An unusable file changes nothing.
    put(late.dir / "secret", b"oops\n")
    until("the node logs it", lambda: "the previous secret stays in use: line 1" in late.log_text())
    assert "too short" in late.status()["network"]["secret_warning"]
    seen_everywhere([late], "secret-unusable")
    until("all nodes are connected", lambda: connected(cluster))
    # Established connections end with their secret, although nobody asks for the status.
    put(late.dir / "secret", old)
    until("the old secret is refused", lambda: [m["connected"] for m in leader.status()["members"]].count(False) == 1)
    late.stop()
    late.options = ["--insecure"]
    late.start()
    until("the node without a secret logs the remedy", lambda: "with the same --secret or --tls" in late.log_text())
    put(late.dir / "secret", master.read_bytes())
    restart(cluster, late, ["--secret", str(late.dir / "secret")], writer)
    writer.stop()
    assert not writer.fails(), writer.fails()
    cluster.check_rows(db, [writer])


def test_plain_cluster_moves_to_a_secret_without_a_failed_commit(workspace, db):
    cluster = Cluster(workspace, options=["--insecure"]).start()
    options = ["--secret", str(make_secret(cluster.workspace.base / "secret"))]
    writers = restart_each(cluster, lambda node: [*options, "--tls-also-plain"], db)
    writers += restart_each(cluster, lambda node: options, db)
    cluster.check_rows(db, writers)
    for node in cluster.nodes:
        with Peer(node) as peer:
            assert peer.join(7, "127.0.0.1:1") is None


def test_node_with_a_secret_and_certificates_connects_to_nodes_with_either(workspace, db):
    secret = ["--secret", str(make_secret(workspace.base / "secret"))]
    for words in (("init", workspace.base / "ca"), ("issue", workspace.base / "ca", "node")):
        assert run([PROGRAM, "tls", *words]).code == 0
    certificates = ["--tls", str(workspace.base / "ca" / "node")]
    cluster = Cluster(workspace, 2, certificates).start()
    sql(cluster.leader(), db, "CREATE TABLE t(a)")
    for options in (certificates + secret, secret):
        for node in cluster.nodes:
            node.stop()
            node.options = options
            node.start()
            cluster.wait_voters()
            sql(cluster.wait_follows(), db, "INSERT INTO t VALUES(1)", busy_ms=20000)
    assert cluster.wait_same(db, "SELECT count(*) FROM t") == "4"


@provokes("plain-tcp")
def test_node_that_also_accepts_plain_tcp_admits_no_new_node_over_it(workspace):
    network = Network(workspace, 2)
    secret = ["--secret", str(make_secret(workspace.base / "secret"))]
    first = Node(workspace, "first", network.hosts[0], [*secret, "--tls-also-plain"], network.prefixes()[0]).start()
    until("the node leads", lambda: first.status()["role"] == "leader")
    check_notice(first, "plain-tcp")
    second = Node(workspace, "second", network.hosts[1], ["--insecure"], network.prefixes()[1])
    second.launch(join=first.address)
    assert second.wait_ended(30) == 1 and "admits no new node over plain TCP" in second.log_text()
    second.options = secret
    second.start(join=first.address)
    assert len(first.status()["members"]) == 2


GOOD = b"0123456789abcdef" * 2


@pytest.mark.parametrize(
    ("content", "says"),
    [
        (GOOD[:-1] + b"\n", "line 1 of .* is too short, .* at least 32 characters"),
        (GOOD + b"\nwrapped\n", "line 2 of .* is too short"),
        (b"\r\n# nothing\n", "holds no secret"),
        (b"ab" * 32, "too easy to guess"),
        (GOOD + "\u00e9".encode(), "not printable ASCII"),
        (GOOD.decode().encode("utf-16"), "UTF-16, or not text: save it as UTF-8"),
        (GOOD * 40, "too long for a secret"),
        (GOOD * 4000, "the file is too long"),
        ((GOOD + b"\n") * 5, "line 5 of .* limit of 4 secrets"),
        (b"-----BEGIN PRIVATE KEY-----\n" + GOOD, "belongs to --tls"),
    ],
    ids=range(10),
)
def test_unusable_secret_is_refused_without_being_shown(workspace, content, says):
    path = workspace.base / "secret"
    put(path, content)
    node = Node(workspace, "n1")
    for words in (["mount", node.mnt, "--data", node.data, "--secret", path], ["secret", path, "--add"]):
        result = run([PROGRAM, *words])
        assert result.code == 1 and re.search(says, result.err) and result.err.count("\n") == 1, result
        assert "0123456789" not in result.err
    assert path.read_bytes() == content and not os.listdir(node.data)


def test_wrong_uses_are_refused_in_one_line(workspace):
    path = make_secret(workspace.base / "secret")
    secret = path.read_text()
    shared = make_secret(workspace.base / "shared")
    shared.chmod(0o666)
    node = Node(workspace, "n1")
    mount = ["mount", node.mnt, "--data", node.data, "--secret"]
    for words, code, says in (
        (["secret"], 2, "FILE"),
        (["secret", path], 1, "exists"),
        (["secret", path, "--add", "--retire"], 2, "two rounds"),
        (["secret", workspace.base / "no" / "secret"], 1, "create its directory"),
        (["secret", workspace.base, "--retire"], 1, "not a regular file"),
        ([*mount, workspace.base / "missing"], 1, "missing: No such file"),
        ([*mount, secret.strip()], 1, "never the secret itself"),
        ([*mount, shared], 1, "every user can change"),
        ([*mount, path, "--insecure"], 2, "opposites"),
    ):
        result = run([PROGRAM, *words])
        assert result.code == code and says in result.err and result.err.count("\n") == 1, result
        assert secret.strip() not in result.err
    assert run([PROGRAM, "secret", path, "--retire"]).code == 0
    assert path.read_text() == secret
    printed = {run([PROGRAM, "secret", "-"]).out for _ in range(2)}
    assert len(printed) == 2 and all(re.fullmatch("[0-9a-f]{64}\n", text) for text in printed)


def test_close_fails_while_a_member_admits_any_host(workspace):
    node = Node(workspace, "n1", options=["--insecure"]).start()
    assert node.status()["network"]["joining"] == "anybody"
    result = run([PROGRAM, "member", "close", node.mnt])
    assert result.code == 1 and f"{node.address} still lets any host join" in result.err, result
