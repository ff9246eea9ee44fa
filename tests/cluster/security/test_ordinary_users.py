"""`status`, `wait`, `events` and `run` through the status socket: for ordinary users, and in containers."""

import json
import subprocess

import pytest

from conditions import provokes, seen_everywhere
from harness import Node, Workspace, flip, run, sql, stored, until
from users import ALICE, BOB, PYTHON, SOCKET, STAFF, ask, command, open_up, user


def status(node, who):
    result = run(command(node, who, "status", "--json"))
    assert result.code == 0, result
    return json.loads(result.out)


def shell(node, script):
    result = run(["sh", "-ec", f"cd '{node.mnt}'; {script}"])
    assert result.code == 0, result


def follow(node, who, verb, *words):
    """Starts a command; returns a function that reads its output so far."""
    path = node.workspace.base / f"output-{len(node.workspace.children)}"
    with open(path, "wb") as out:
        process = subprocess.Popen(command(node, who, verb, *words), stdout=out, stderr=out, cwd="/")
    node.workspace.children.append(process)
    return path.read_text


@pytest.fixture(scope="module")
def mounted():
    with Workspace() as workspace:
        open_up(workspace)
        node = Node(workspace, "n1").start()
        assert run(command(node, [], "wait", "--leader")).code == 0
        shell(node, "mkdir private team passage; echo text > private/notes.txt")
        for name in ("public.db", "mine.db", "private/payroll.db", "team/plans.db", "passage/known.db"):
            sql(node, name, "CREATE TABLE t(a)")
        shell(node, f"chown {ALICE} mine.db; chmod 600 mine.db; chmod 700 private; chmod 711 passage")
        shell(node, f"chgrp {STAFF} team; chmod 750 team")
        yield node


def test_user_gets_every_field_but_only_readable_databases(mounted):
    def names(who):
        return {db["name"] for db in status(mounted, who)["databases"]}

    assert names(user(BOB)) == {"public.db"}
    assert names(user(ALICE)) == {"public.db", "mine.db"}
    assert names(user(BOB, STAFF)) == {"public.db", "team/plans.db"}
    seen = status(mounted, user(BOB))
    assert set(seen) == set(mounted.status()) | {"withheld"}, "list new keys in fusefs/monitor/redact.c"
    assert list(map(stored, seen["databases"])) == [stored(mounted.database("public.db"))]
    assert seen["withheld"]["count"] == 4
    text = run(command(mounted, user(BOB), "status")).out
    assert "public.db" in text and "payroll" not in text
    assert run(command(mounted, user(BOB), "status", "--check")).out == "ok: leader\n"
    assert run(command(mounted, user(BOB), "status", "--check=cluster")).code == 11


def test_wait_treats_a_hidden_database_like_a_missing_one(mounted):
    def wait(name):
        result = run(command(mounted, user(BOB), "wait", "--leader", f"--version={name}=1", "--timeout=0"))
        return result.code, result.err

    assert wait("public.db") == wait("passage/known.db") == (0, "")
    assert wait("private/payroll.db") == wait("mine.db") == wait("missing.db")
    assert wait("missing.db")[0] == 1


def test_events_name_only_databases_that_the_user_can_list(mounted):
    of_root, of_user = (follow(mounted, who, "events", "--recent") for who in ([], user(BOB)))
    until("the node has listed its databases", lambda: "ready" in of_user())
    sql(mounted, "private/bonus.db", "CREATE TABLE t(a)")
    until("root sees the hidden database", lambda: "private/bonus.db" in of_root())
    sql(mounted, "later.db", "CREATE TABLE t(a)")
    until("the user sees the later event", lambda: "later.db" in of_user())
    assert "private" not in of_user() and "passage" not in of_user()
    shell(mounted, "rm later.db")


def test_changes_stay_with_root(mounted):
    for verb in ("transfer", "drain"):
        result = run(command(mounted, user(BOB), verb))
        assert result.code == 1 and "only root" in result.err, result
    for name in ("token", "drain", "transfer", "remove", "voters", "stand_by", "feed", "verify"):
        answer = ask(mounted, user(BOB), json.dumps({"command": name, "on": True, "minutes": 5}))
        assert "only answers queries" in json.loads(answer.out)["error"]
    for request in ("", "[]", "{", '{"command": 1}'):
        assert "error" in json.loads(ask(mounted, user(BOB), request).out)
    assert ask(mounted, user(BOB), "x" * 40000).out == ""
    assert not mounted.status()["follow_writer"]["drained"]


def test_user_who_may_not_list_the_mount_is_refused(mounted):
    shell(mounted, f"chgrp {STAFF} .; chmod 751 .")
    try:
        for words in (["status"], ["wait"], ["events"], ["run", "--", "true"]):
            result = run(command(mounted, user(BOB), *words))
            assert result.code == 1 and "you may not read" in result.err and not result.out, result
        assert status(mounted, user(BOB, STAFF))["role"] == "leader"
    finally:
        shell(mounted, "chmod 755 .")


def test_socket_is_not_listed_and_survives_attempts_to_change_it(mounted):
    assert SOCKET not in run(["ls", "-a", mounted.mnt]).out
    for script in ("rm $S", "mv $S moved", "mv private/notes.txt $S", "chmod 0 $S", "ln $S link", "echo >$S"):
        assert run(["sh", "-c", f"cd '{mounted.mnt}'; S={SOCKET}; {script}"]).code != 0, script
        assert status(mounted, user(BOB))["role"] == "leader", script
    shell(mounted, "test -s private/notes.txt")


@pytest.mark.parametrize("who", [[], user(BOB)], ids=["root", "user"])
def test_container_with_only_the_mount(mounted, who):
    inside = mounted.workspace.base / "inside"
    inside.mkdir(exist_ok=True)

    def contained(source, verb, *words):
        prepare = f'mount --bind "{source}" "{inside}" && mount -t tmpfs none "{mounted.dir}" && exec "$@"'
        container = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-c", prepare, "sh"]
        return run([*container, *who, mounted.workspace.base / "dqlitefs", verb, inside, *words])

    result = contained(mounted.mnt, "status")
    assert "public.db" in result.out and ("payroll" in result.out) == (not who), result
    assert contained(mounted.mnt, "wait", "--leader").code == 0
    result = contained(mounted.mnt, "run", "--on-leader", "--settle=0", "--", "id", "-u")
    assert (result.code, result.out) == (0, f"{BOB if who else 0}\n"), result
    result = contained(mounted.path("passage"), "status")
    assert result.code == 1 and "only a subdirectory" in result.err, result


BUSY_CLIENT = """
import socket, sys
held = []
for i in range(400):
    held.append(socket.socket(socket.AF_UNIX))
    held[-1].connect(sys.argv[1])
    if i % 2:
        held[-1].sendall(b'{"command": "status"}\\n')  # never reads the answer
print("connected", flush=True)
for line in sys.stdin:
    pass
"""
PATIENT_CLIENT = """
import socket, sys
connection = socket.socket(socket.AF_UNIX)
connection.connect(sys.argv[1])
for line in sys.stdin:
    connection.sendall(line.encode())
    print(connection.makefile().readline(), end="", flush=True)
"""


def test_user_with_many_connections_displaces_nobody_else(mounted):
    def start(uid, script):
        words = [*user(uid), PYTHON, "-c", script, mounted.path(SOCKET)]
        process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd="/")
        mounted.workspace.children.append(process)
        return process

    def leads(client):
        print('{"command": "role"}', file=client.stdin, flush=True)
        return json.loads(client.stdout.readline())["leads"]

    patient = start(ALICE, PATIENT_CLIENT)
    assert leads(patient)
    busy = start(BOB, BUSY_CLIENT)
    assert busy.stdout.readline() == "connected\n"
    assert status(mounted, user(ALICE))["leads"] and mounted.status()["leads"]
    assert leads(patient), "the oldest connection belongs to another user, so it stays"
    assert len(run(["ls", f"/proc/{mounted.process.pid}/fd"]).out.split()) < 250
    for process in (patient, busy):
        process.stdin.close()
        assert process.wait(20) == 0


def test_run_follows_the_node_through_a_kill_and_does_not_keep_it_mounted(node):
    open_up(node.workspace)
    output = follow(node, user(BOB), "run", "--on-change", "--settle=0", "--", "echo", "role")

    def role():
        return [line for line in output().splitlines() if line.startswith("role ")][-1:]

    until("it reports the leader", lambda: role() == ["role leader"])
    node.kill9()
    until("it reports the failure", lambda: role() == ["role down"])
    assert run(command(node, user(BOB), "status", "--check")).code == 1
    node.start()
    until("it finds the new daemon", lambda: role() == ["role leader"])
    # `run` connects again when it notices the new mount, from a child that is briefly inside it.
    until("the mount is free", lambda: run(["umount", node.mnt]).code == 0)
    assert node.wait_ended() == 0
    until("it reports the unmount", lambda: role() == ["role down"])


def test_read_only_node_without_a_majority_answers(cluster):
    open_up(cluster.workspace)
    node = cluster.nodes[0]
    for one in cluster.nodes:
        one.kill9()
    node.options += ["-o", "ro"]
    node.start()
    assert status(node, user(BOB))["state"] == "catching up"
    assert run(command(node, user(BOB), "status", "--check")).code == 3


@provokes("database-damaged")
def test_damage_of_a_hidden_database_fails_the_check_without_naming_it(node):
    open_up(node.workspace)
    shell(node, "mkdir -m 700 private")
    sql(node, "private/payroll.db", "CREATE TABLE t(a); INSERT INTO t VALUES(zeroblob(20000))")
    flip(node.data / "private" / "payroll.db", 9000)
    assert run(command(node, [], "verify")).code == 6
    until("the node reports it", lambda: run(command(node, [], "status", "--check")).code == 6)
    seen_everywhere([node], "database-damaged")
    events = follow(node, user(BOB), "events", "--recent")
    until("the user sees the event", lambda: "damage-found" in events())
    result = run(command(node, user(BOB), "status", "--check"))
    assert result.code == 6, result
    assert "payroll" not in result.out + events() + json.dumps(status(node, user(BOB)))


@pytest.mark.soak
def test_frozen_daemon_does_not_hang_a_user(node):
    open_up(node.workspace)
    node.pause()
    result = run(command(node, user(BOB), "status"), timeout=60)
    assert result.code == 1 and "does not answer" in result.err, result
    node.resume()
