"""Commands take the name of a member's machine, and show it beside the address."""

import json
import subprocess

from browser import opened
from copies import succeeds
from harness import PROGRAM, Network, Node, run, until
from machines import Machine
from monitoring import start_alone
from notifiers import appends_to, messages_in
from status_page import needs_browser

MARKUP = "<img src=x>$(id)"
RENAME = "import os, socket, sys; socket.sethostname(os.fsencode(sys.argv[1]))"


def start(workspace, *host_names):
    """A cluster of machines, each with its node's `address`. Only the first one knows the last one as "alias"."""
    network = Network(workspace, len(host_names))
    succeeds("secret", workspace.base / "key")
    machines = []
    for i, (ip, prefix) in enumerate(zip(network.hosts, network.prefixes())):
        machine = Machine(workspace, f"m{i}", "" if i else f"{network.hosts[-1]} alias\n", prefix)
        machine.add_to_etc("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files\n")
        assert machine.run("mount", "-n", "--bind", machine.dir / "hosts", "/etc/hosts").code == 0
        assert machine.run("/usr/bin/python3", "-c", RENAME, host_names[i]).code == 0
        machine.address = f"{ip}:7000"
        options = ["--data", machine.data, "--secret", workspace.base / "key", "--no-protect", "--mode=single"]
        options += ["--election-timeout=3000"]  # as a Node has, so that a busy machine causes no election
        machine.mount(*options, "--listen", machine.address, *(["--join", machines[0].address] if i else []))
        machines.append(machine)

    def is_complete(machine):
        members = machine.status()["members"]
        return [bool(m["host"]) and m["role"] for m in members] == ["voter"] * len(machines)

    until("all know each other", lambda: all(map(is_complete, machines)))
    return machines


def names(machine):
    return [member["machine"] for member in machine.status()["members"]]


def leader_of(machine):
    return (machine.status()["leader"] or {}).get("address")


def test_each_form_of_a_name_finds_its_member_also_after_its_end(workspace):
    one, two, three = start(workspace, "one", "two.example.org", "three")
    assert names(two) == ["one", "two.example.org", "three"]
    for name, machine, shown in (
        ("TWO", two, "two.example.org"),
        ("10.213.7.1", one, "one"),
        ("alias", three, "three"),
        ("root@two.example.org", two, "two.example.org"),
        ("one:7000", one, "one"),
    ):
        assert f" at {machine.address} ({shown})\n" in one.dqlitefs("transfer", "--to", name).out
        until("it leads", lambda: machine.status()["leads"] and leader_of(one) == leader_of(two) == machine.address)

    choices = f"give one of {one.address} (one), {two.address} (two.example.org), {three.address} (three)"
    for name in "tw", "four", "one:7001", "10.213.7", "10.213.1795", "10.213.7.03", "", "@", "[", "x" * 5000:
        assert choices in one.run(PROGRAM, "member", "remove", one.mnt, name).err, name
    text = two.dqlitefs("status").out
    assert f"at {two.address} (two.example.org)\n" in text and f"at {one.address} (one)\n" in text
    assert [line.split()[-1] for line in one.run(PROGRAM, "member", "list", one.mnt).out.splitlines()] == [
        "MACHINE",
        *names(one),
    ]

    sent = workspace.base / "sent"
    notify = [PROGRAM, "notify", one.mnt, "--delay=1", "--command", appends_to(sent)]
    workspace.children.append(subprocess.Popen([*one.enter, *notify]))
    assert run(["kill", "-KILL", str(three.status()["pid"])]).code == 0
    message = until("it is reported", lambda: [m for m in messages_in(sent) if "member-gone" in m["text"]])[0]
    assert f"member-gone on {three.address} (three)\n  there is no connection to {three.address} (three)\n" in (
        message["text"]
    )
    assert [c["machine"] for c in message["conditions"] if c["name"] == "member-gone"] == ["three"]
    assert f"member-gone on {three.address} (three)" in one.dqlitefs("status").out
    assert f"at {three.address} (three);" in one.run(PROGRAM, "member", "remove", one.mnt, "three").out


def test_shared_host_name_is_ambiguous_and_a_strange_one_stays_text(workspace):
    strange = f"{MARKUP}\x1b\n\\\udcff"
    one, two, three = start(workspace, "debian", "debian", strange)
    assert names(one) == [None, None, f"{MARKUP}\x1b\n\\\\\\xff"]
    result = one.run(PROGRAM, "member", "remove", one.mnt, "debian")
    assert (result.code, len(names(one))) == (1, 3)
    assert result.err.endswith(f"debian fits several members: give one of {one.address}, {two.address}\n")

    label = rf"{three.address} ({MARKUP}\x1b\n\\\xff)"
    assert label in one.dqlitefs("transfer", "--to", strange).out
    until("it leads", lambda: label in one.dqlitefs("status").out)
    assert label in one.dqlitefs("transfer", "--to", "nobody", code=1).err
    assert "\x1b" not in one.dqlitefs("status").out


def test_node_on_loopback_has_no_name(workspace):
    node = Node(workspace, "n1").start()
    until("it leads", lambda: node.status()["leads"])
    assert [member["machine"] for member in node.status()["members"]] == [None]
    assert succeeds("transfer", node.mnt, "--to", "127.0.0.1").out.endswith(f" at {node.address}\n")


@needs_browser
def test_page_shows_the_name_as_text(workspace):
    node = start_alone(Node(workspace, "n1"))
    until("it leads", lambda: node.status()["leads"])
    status = node.status()
    status["members"][0]["machine"] = MARKUP
    texts = "Array.from(document.querySelectorAll('#node, #members td.any, img'), each => each.textContent)"
    with opened(node.http) as tab:
        shown = tab.evaluate(f"takeStatus({json.dumps(status)}); {texts}")
    assert shown == [f"{MARKUP} ({node.address})", f"{MARKUP} ({node.address}) (this node)"]
