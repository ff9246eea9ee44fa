"""`dqlitefs notify` on real clusters. tests/unit/test_commands_notify.c has the schedule."""

import email
import email.policy
import http.server
import json
import os
import shlex
import shutil
import socketserver
import ssl
import threading
from contextlib import contextmanager

import pytest
from conditions import provokes, request, seen_everywhere
from harness import PROGRAM, TOP, Node, run, until
from notifiers import appends_to, messages_in, names_in, start_notifier
from tiebreakers import Tiebreaker


def send_test(node, *options, env=None):
    return run([PROGRAM, "notify", node.mnt, "--test", *options], env=env)


def wait_message(inbox, check):
    until("the message has come", lambda: any(map(check, messages_in(inbox)[-1:])))


def test_dead_leader_and_its_return_are_told(cluster, tmp_path, soak):
    inbox = tmp_path / "inbox"
    delay = "--delay=10" if soak else "--delay=2"
    notifiers = {node: start_notifier(node, appends_to(inbox), delay) for node in cluster.nodes}
    leader = cluster.leader()
    notifiers[leader].kill()
    leader.kill9()
    wait_message(inbox, lambda message: "member-gone" in names_in(message) and leader.address in message["text"])
    leader.start()
    start_notifier(leader, appends_to(inbox), delay)
    wait_message(inbox, lambda message: message["verdict"] == "ok")
    if soak:  # a slow restart can outlast the short delay, and is then a problem of its own
        assert [message["reason"] for message in messages_in(inbox)] == ["problem", "recovery"]


@provokes("notify-failed", "notifier-stopped")
def test_failed_command_is_a_condition_and_another_machine_sends(cluster, tmp_path):
    inbox, (first, second, third) = tmp_path / "inbox", cluster.nodes
    third.kill9()
    start_notifier(first, f"test -e {tmp_path}/mended || no-such-mailer", "--delay=1")
    seen_everywhere([first, second], "notify-failed", "notifier-stopped")
    result = send_test(first)
    assert (result.code, "exited with 127 (command not found)" in result.err) == (1, True), result
    start_notifier(second, appends_to(inbox), "--delay=1")
    wait_message(inbox, lambda message: {"member-gone", "notify-failed"} <= names_in(message))
    (tmp_path / "mended").touch()
    assert send_test(first).code == 0
    until("both have ended", lambda: not {"notify-failed", "notifier-stopped"} & names_in(second.status()))


@pytest.mark.soak
@provokes("verdict-unknown")
def test_verdict_that_stays_unknown_is_told(cluster, tmp_path):
    request(cluster.nodes[0], command="facts", topic="application", value={"checked": False}, valid_ms=600_000)
    for node in cluster.nodes:
        start_notifier(node, appends_to(tmp_path / "inbox"), "--delay=1")
    wait_message(tmp_path / "inbox", lambda message: names_in(message) == {"verdict-unknown"})


@provokes("daemon-silent")
def test_dead_daemon_is_told(node, tmp_path):
    notifier = start_notifier(node, appends_to(tmp_path / "inbox"), "--delay=1")
    node.kill9()
    wait_message(tmp_path / "inbox", lambda message: names_in(message) == {"daemon-silent"})
    node.start()
    wait_message(tmp_path / "inbox", lambda message: "daemon-silent" not in names_in(message))
    notifier.terminate()
    assert notifier.wait(60) == 0


def test_running_tiebreaker_is_not_away(workspace):
    node = Tiebreaker(workspace).start()
    start_notifier(node, "true")
    fact = until("the notifier reports", lambda: node.status()["facts"][node.status()["node"]].get("notify"))
    assert not fact["away"]


def test_text_stays_data(workspace):
    node = Node(workspace, "it's $(echo x) `echo y` %s").start()
    result = send_test(node, "--command", 'printf "%s\\n" "$DQLITEFS_JSON" "$DQLITEFS_SUBJECT"; cat')
    as_json, subject, text = result.out.split("\n", 2)
    assert subject.startswith(f"dqlitefs {node.mnt}: test message")
    assert text.startswith(json.loads(as_json)["text"])


@pytest.mark.parametrize(
    ("options", "code", "words"),
    [
        (["--command=sleep 600; true", "--timeout=1"], 1, "did not end within 1 s"),
        (["--command=kill $$"], 1, "killed by signal 15"),
        (["--command= "], 2, "is empty"),
        (["--delay=0"], 2, "--delay"),
        pytest.param([], 1, "no notifier reports", marks=pytest.mark.soak),
    ],
)
def test_unsent_message_is_an_error(shared_node, options, code, words):
    result = send_test(shared_node, *options)
    assert (result.code, words in result.err) == (code, True), result


def test_mistyped_mount_point_is_refused(tmp_path):
    result = run([PROGRAM, "notify", tmp_path / "missing", "--command=true"])
    assert (result.code, "give a node's mount point" in result.err) == (1, True), result


# ---- the manual's recipes ------------------------------------------------------------------------


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(204 if len(self.server.received) == 1 else 500)
        self.send_header("Content-Length", "0")
        self.end_headers()


class Smtp(socketserver.StreamRequestHandler):
    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            if line.startswith(b"DATA"):
                self.wfile.write(b"354 continue\r\n")
                self.server.received.append(b"".join(iter(self.rfile.readline, b".\r\n")))
            self.wfile.write(b"250 ok\r\n")


@contextmanager
def serving(handler, directory):
    """Yields a TLS server's address, the list of what it has received, and an environment in which curl trusts it."""
    key, certificate = directory / "key", directory / "certificate"
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    assert run([*request.split(), "-keyout", key, "-out", certificate]).code == 0
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with socketserver.TCPServer(("127.0.0.1", 0), handler) as server:
        server.socket, server.received = context.wrap_socket(server.socket, server_side=True), []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        env = {**os.environ, "CURL_CA_BUNDLE": str(certificate), "HOME": str(directory), "no_proxy": "*"}
        yield f"127.0.0.1:{server.server_address[1]}", server.received, env
        server.shutdown()


def recipe(part, replacement):
    lines = (TOP / "docs/monitoring.md").read_text().splitlines()
    (line,) = (line for line in lines if line.startswith("dqlitefs setup") and part in line)
    command = shlex.split(line)[-1].replace(part, replacement)
    if not shutil.which(command.split()[0]):
        pytest.skip(f"{command.split()[0]} is not installed")
    return f"--command={command}"


def test_recipe_for_a_webhook(shared_node, tmp_path):
    with serving(Webhook, tmp_path) as (address, received, env):
        command = recipe("chat.example.org", address)
        assert [send_test(shared_node, command, env=env).code for _ in range(2)] == [0, 1]
    assert "test message" in received[0]["text"]


def test_recipe_for_a_mail_server(shared_node, tmp_path):
    with serving(Smtp, tmp_path) as (address, received, env):
        result = send_test(shared_node, recipe("mail.example.org", address), env=env)
    assert result.code == 0, result
    mail = email.message_from_bytes(received[0], policy=email.policy.default)
    assert "test message" in mail["Subject"]
    assert mail.get_body().get_content().startswith(f"{mail['Subject']}\nSent by")
