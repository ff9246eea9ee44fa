"""Without an option, every link is encrypted and only a token admits a node (docs/security.md)."""

import itertools
import os
import re
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

import former
from archives import archive_of, files
from credentials import issue
from harness import PROGRAM, Cluster, Network, Node, free_port, is_mounted, run, sql, until
from harness import command_lines, processes_since
from members import member, refused, wipe
from preloads import preloaded
from users import user

# Prints the first of its arguments that it sees on the link.
TAP = """import socket, sys
tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
tap.bind(("eth0", 0))
print(flush=True)
while True:
    packet = tap.recv(1 << 17)
    for word in sys.argv[1:]:
        if word.encode() in packet:
            sys.exit(print(word))
"""
# Holds the abstract names that it is given, and accepts no connection.
HOLDER = """import socket, sys
held = [socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in sys.argv[1:]]
for one, name in zip(held, sys.argv[1:]):
    one.bind("\\0" + name)
    one.listen(0)
print(flush=True)
sys.stdin.read()
"""


def token(node, *words):
    result = member(node, "token", *words)
    assert result.code == 0 and result.out.count("\n") == 1 and not result.err, result
    return result.out.strip()


def mount(node, *words, stdin=""):
    """As a user types it."""
    return run([*node.prefix, PROGRAM, "mount", node.mnt, "--data", node.data, "--no-protect", *words], stdin=stdin)


def addresses(node):
    return sorted(one["address"] for one in node.status()["members"])


def is_refused(node, given, says, *words):
    for check in ["--check"], []:
        result = mount(node, "--token", "-", *words, *check, stdin=given)
        assert result.code and says in result.err and result.err.count("\n") == 1, result
        assert not (given and given[:32] in result.err) and not (node.data / ".dqlitefs").exists()


def test_three_machines_need_only_a_token_and_show_nothing_on_the_link(workspace, db):
    network = Network(workspace, 3)
    first, *others = Cluster(workspace, 3, (), network.hosts, network.prefixes()).nodes
    assert mount(first, "--listen", network.hosts[0]).code == 0
    secret, row, last = first.secret_path.read_text().strip(), "a row of the first node", "the last packet"
    assert re.fullmatch("[0-9a-f]{64}", secret)
    sql(first, db, f"CREATE TABLE t(a); INSERT INTO t VALUES('{row}')")
    command = [*first.prefix, sys.executable, "-c", TAP, secret, row, last]
    tap = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    workspace.children.append(tap)
    tap.stdout.readline()
    for words in ([], ["--check"]):
        result = mount(others[0], "--join", network.hosts[0], *words)
        command = f"ssh {network.hosts[0]} dqlitefs member token {others[0].mnt} | dqlitefs mount {others[0].mnt}"
        assert result.code == 1 and command in result.err and not list(others[0].data.iterdir()), result
    assert mount(others[0], "--join", network.hosts[0], "--insecure").code == 1
    for node, giver in zip(others, [first, others[0]], strict=True):
        given = token(giver)
        for words in (["--check"], []):
            if node is others[1] and not words:
                node.mnt.rmdir()
            result = mount(node, "--token", "-", *words, stdin=given + "\n")
            assert result.code == 0, result
        assert run([PROGRAM, "wait", node.mnt]).code == 0
        assert sql(node, db, "SELECT a FROM t", busy_ms=5000) == row
    assert addresses(first) == [f"{host}:7000" for host in network.hosts]
    for node in first, *others:
        assert node.secret_path.read_text() == secret + "\n" and node.secret_path.stat().st_mode & 0o777 == 0o600
        assert node.status()["network"].items() >= {"encryption": "secret", "insecure": False}.items()
        assert secret not in node.log_text()
    send = f"import socket; socket.socket(type=socket.SOCK_DGRAM).sendto(b'{last}', ('{network.hosts[1]}', 9))"
    assert run([*first.prefix, sys.executable, "-c", send]).code == 0
    assert tap.stdout.readline().strip() == last
    # The same command starts the member again.
    assert run([PROGRAM, "umount", others[1].mnt]).code == 0
    assert mount(others[1], "--token", "-", stdin=given).code == 0


def test_secret_is_in_no_copy_and_not_in_the_mount(node):
    sql(node, "a.db", "CREATE TABLE t(a)")
    for command, name in ("backup", "backup.tar"), ("export", "export"):
        assert run([PROGRAM, command, node.mnt, node.dir / name]).code == 0
    archive = archive_of(node.workspace, node)
    assert files(archive, "base") and files(archive, "log")
    assert run(["zstd", "-d", *archive.glob("*.zst")]).code == 0
    secret = node.secret_path.read_text().strip()
    for place in node.dir / "backup.tar", node.dir / "export", archive, node.mnt:
        assert [run(["grep", "-rqD", "skip", word, place]).code for word in ("CREATE TABLE t", secret)] == [0, 1], place
    assert run(["cat", node.mnt / ".dqlitefs" / "secret"]).code == 1


@pytest.mark.parametrize("by_helper", [False, True])
def test_token_leaves_the_command_line(node, by_helper):
    given, new = token(node), Node(node.workspace, "new")
    helper = new.dir / "mount.dqlitefs"
    helper.symlink_to(os.path.abspath(PROGRAM))
    options = f"no-protect,token={given}"
    result = run([helper, new.data, new.mnt, "-o", options]) if by_helper else mount(new, "--token", given)
    assert result.code == 0, result
    lines = [line for line in command_lines(processes_since(node.workspace.made_at)).values() if bytes(new.mnt) in line]
    assert lines and not any(given[32:96].encode() in line for line in lines)
    assert run([PROGRAM, "umount", new.mnt]).code == 0


def test_other_user_with_the_former_name_of_a_members_socket_does_not_hinder_a_local_join(node):
    names = re.findall(rf"@(dqlitefs/{node.address.replace(':', '/')}\b\S*)", Path("/proc/net/unix").read_text())
    node.stop()
    command = [*user(65534), "/usr/bin/python3", "-c", HOLDER, *set(names)]
    holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    node.workspace.children.append(holder)
    assert names and holder.stdout.readline()
    node.start()
    second = Node(node.workspace, "second").start(join=node.address)
    assert addresses(node) == sorted([node.address, second.address])


def test_used_token_stays_used_after_a_removal_a_new_leader_and_restarts(workspace):
    cluster = Cluster(workspace, 2).start()
    first, second = cluster.nodes
    given, third = token(second), Node(workspace, "third")
    third.options = ["--token", given]
    cluster.nodes.append(third.start())
    cluster.wait_voters()
    third.stop()
    cluster.nodes.pop()
    wipe(third)
    is_refused(third, given, "already used", "--listen", third.address)
    until("it is removed", lambda: member(cluster.wait_follows(), "remove", third.address).code == 0)
    for node in cluster.nodes:
        node.kill9()
    cluster.restart_dead()
    for node in second, first:
        cluster.have_lead(node)
        is_refused(third, given, "already used", "--join", node.address)
    assert addresses(first) == sorted([first.address, second.address])


def test_one_of_several_nodes_gets_in_with_one_token(node):
    rivals = Cluster(node.workspace, 3, ["--token", token(node)], prefix="rival").nodes
    for rival in rivals:
        rival.launch()
    until("two have ended", lambda: sum(rival.running for rival in rivals) == 1)
    for rival in rivals:
        if rival.running:
            rival.wait_mounted()
            assert addresses(node) == sorted([node.address, rival.address])
        else:
            assert "already used" in rival.log_text() and not rival.secret_path.exists()


def test_expired_cut_foreign_and_voided_tokens_are_refused_with_the_cause(workspace, tmp_path_factory):
    back = workspace.base / "back"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'day_back')}", f"DAY_BACK={back}"]
    cluster = Cluster(workspace, 2, prefixes=[(), prefix]).start()
    first, second = cluster.nodes
    other, new = Node(workspace, "other").start(), Node(workspace, "new")
    back.touch()
    expired = token(second)
    back.unlink()
    is_refused(new, expired, "has expired")
    given = token(first)
    is_refused(new, given[:-1], "cut")
    is_refused(new, given[:48], "cut")
    is_refused(new, "", "is empty")
    is_refused(new, token(other), "belongs to another cluster", "--join", first.address)
    assert member(second, "close").code == 0
    is_refused(new, given, "voided by 'dqlitefs member close'")
    # An address that is taken does not cost the token.
    given = token(first)
    result = mount(new, "--token", given, "--listen=127.0.0.1:0", "--advertise", first.address)
    assert "another member has" in result.err, result
    assert mount(new, "--token", given, "--listen", new.address).code == 0


def test_killed_joiner_repeats_its_command(node, tmp_path_factory):
    """The kill comes at each change of the state directory in turn, and every round uses the same token."""
    joiner, states = Node(node.workspace, "joiner", options=["--token", token(node)]), set()
    kill = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'kill_at')}", "KILL_CALL=state", "KILL_WHEN=before"]
    for count in itertools.count(1):
        joiner.prefix = [*kill, f"KILL_N={count}"]
        assert joiner.launch().wait_ended() == -9, joiner.log_text()
        if (joiner.data / ".dqlitefs" / "raft").exists():
            break
        states.add((len(addresses(node)), joiner.secret_path.exists()))
    assert states == {(1, False), (2, False), (2, True)}
    joiner.prefix = []
    joiner.start()
    assert joiner.secret_path.read_text() == node.secret_path.read_text()
    assert addresses(node) == sorted([node.address, joiner.address])


def test_joiner_that_repeats_a_used_token_adopts_the_mode(workspace, tmp_path_factory):
    node = Node(workspace, "n1", options=["--mode=single"]).start()
    joiner = Node(workspace, "joiner", options=["--token", token(node)])
    kill = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'kill_at')}", "KILL_CALL=state", "KILL_WHEN=before"]
    for count in itertools.count(1):
        joiner.prefix = [*kill, f"KILL_N={count}"]
        assert joiner.launch().wait_ended() == -9, joiner.log_text()
        if len(addresses(node)) == 2:
            break
    joiner.prefix = []
    assert not joiner.secret_path.exists() and joiner.start().status()["mode"] == "single"


def test_join_that_would_leave_a_node_in_its_own_cluster_is_refused(workspace):
    alone, other = Node(workspace, "alone").start(), Node(workspace, "other").start()
    alone.stop()
    for words, says in (
        (["--join", f"127.0.0.1:{free_port()}"], "holds a cluster of its own"),
        (["--join", other.address], "belongs to one cluster"),
        (["--token", token(other)], "belongs to one cluster"),
    ):
        result = mount(alone, *words)
        assert result.code == 1 and says in result.err, result
    # One list for all nodes names this one too.
    alone.start(join=f"{alone.address},127.0.0.1:{free_port()}")
    # Members restart while the others are down.
    second = Node(workspace, "second").start(join=other.address)
    until("it votes", lambda: [one["role"] for one in other.status()["members"]] == ["voter"] * 2)
    second.kill9()
    other.kill9()
    for node, peer in (second, other), (other, second):
        node.start(join=peer.address).kill9()
    refused(second, alone, "belongs to one cluster")


def test_port_forwarder_whose_node_is_down_is_no_other_cluster(workspace):
    first, second = Cluster(workspace, 2).start().nodes
    new = Node(workspace, "new", options=["--token", token(first)])
    second.stop()
    first.stop()
    host, port = first.address.split(":")
    with socket.create_server((host, int(port))) as forwarder:
        forwarder.settimeout(0.05)

        def hangs_up():
            with suppress(TimeoutError):
                return not forwarder.accept()[0].close()

        def has_decided(node):
            hangs_up()
            return is_mounted(node.mnt) or not node.running

        second.launch(join=first.address)
        until("the member has decided", lambda: has_decided(second))
        assert second.running, second.log_text()
        second.kill9()
        new.launch(join=first.address)
        for _ in range(12):
            until("the new node asks", lambda: hangs_up() or not new.running)
    first.start()
    second.start()
    new.wait_mounted()


@pytest.mark.parametrize("option", ["--insecure", "--tls"])
def test_cluster_without_a_secret_has_no_tokens(workspace, option):
    options = [option] if option == "--insecure" else [option, str(issue(workspace, ["n1"]) / "n1")]
    node = Node(workspace, "n1", options=options).start()
    result = member(node, "token")
    assert result.code == 1 and "has no secret" in result.err and not result.out and not node.secret_path.exists()
    refused(Node(workspace, "n2"), node, "--insecure or --tls")


def test_certificates_replace_a_generated_secret(workspace):
    cluster = Cluster(workspace, 2).start()
    given, authority = token(cluster.nodes[0]), issue(workspace, [node.name for node in cluster.nodes])
    for is_last_round in False, True:
        for node in cluster.nodes:
            node.stop()
            node.options = ["--tls", str(authority / node.name)]
            if is_last_round:
                node.secret_path.unlink()
            node.start()
            cluster.wait_follows()
    assert not any(node.secret_path.exists() for node in cluster.nodes)
    is_refused(Node(workspace, "new"), given, "does not know this token")


def test_previous_release_runs_beside_used_tokens_and_reads_their_file(workspace):
    cluster = Cluster(workspace).start(hold=10)
    first, old, _ = cluster.nodes
    old.stop()
    old.program = former.program()
    old.start()
    cluster.wait_voters()
    for words in ["member", "close", first.mnt], ["upgrade", "hold", first.mnt]:
        result = run([PROGRAM, *words])
        assert result.code == 0, result


def test_wrong_tokens_are_refused_in_one_line(node):
    for words, says in (
        (["--token", "4711", "--join", "127.0.0.1:1"], "not a token"),
        (["--token", "/nowhere/token", "--join", "127.0.0.1:1"], "No such file"),
        (["--insecure", "--tls", "/etc"], "opposites"),
    ):
        result = run([PROGRAM, "mount", str(node.dir / "other"), *words])
        assert result.code == 2 and says in result.err and result.err.count("\n") == 1, result
    for words in (["--minutes", "0"], ["--minutes", "soon"], ["--json"]):
        result = member(node, "token", *words)
        assert result.code == 2 and result.err.count("\n") == 1, result
