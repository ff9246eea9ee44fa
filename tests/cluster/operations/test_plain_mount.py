"""A plain mount says what would surprise its user, and takes what a user would type.

tests/places/hosts/test_ways_to_mount.py runs the remedies for each way of starting a node.
"""

import json
import os
import re
import shlex
import signal
import stat
import subprocess

import pytest
from conditions import provokes
from copies import succeeds
from harness import PROGRAM, Cluster, Network, Node, Workspace, run, until
from machines import Machine

FOUNDED = "started a new, empty cluster"


@pytest.fixture
def workspace():
    """On a disk, because a tmpfs may lack extended attributes."""
    with Workspace("/var/tmp") as workspace:
        yield workspace


@pytest.fixture
def machine(workspace):
    """With a network of its own, in which the default port is free."""
    network = Network(workspace, 1)
    machine = Machine(workspace, "db1", prefix=network.prefixes()[0])
    machine.host = network.hosts[0]
    (machine.dir / "mount.dqlitefs").symlink_to(os.path.abspath(PROGRAM))
    succeeds("secret", machine.dir / "key")
    return machine


def helper(machine, source, options="rw", code=0, cwd="/"):
    """Calls the helper as mount(8) does, and returns what it has told."""
    result = machine.run(machine.dir / "mount.dqlitefs", source, machine.mnt, "-o", options, cwd=cwd)
    assert result.code == code, result
    return result.err


def essence(machine):
    status = machine.status()
    return status["node"], status["mode"], status["network"]["encryption"]


def names(entries):
    return [entry["name"] for entry in entries]


def paste(text, runs=lambda *words: run(words)):
    result = runs("sh", "-c", f'dqlitefs() {{ "$0" "$@"; }}; {text}', PROGRAM)
    assert result.code == 0, result


def test_word_as_the_source_is_a_label_unless_it_names_a_directory(machine):
    assert FOUNDED in helper(machine, "dqlitefs", "rw,mode=single", cwd=machine.dir)
    first = essence(machine)
    machine.umount()
    assert FOUNDED not in helper(machine, "dqlitefs", "rw,mode=single", cwd=machine.dir.parent)
    assert essence(machine) == first and not (machine.dir / "dqlitefs").exists()
    machine.umount()
    machine.data.mkdir()
    helper(machine, "data", cwd=machine.dir)
    assert (machine.data / ".dqlitefs").is_dir()


@pytest.mark.parametrize("source", ["/dev/dqlitefs-test", "m1:/var/lib/dqlite"])
def test_device_or_server_as_the_source_is_refused(machine, source):
    """With -f, so that the helper would create nothing there."""
    result = machine.run(machine.dir / "mount.dqlitefs", source, machine.mnt, "-f")
    assert result.code == 2 and "give 'none' or the data directory" in result.err, result


def test_helper_without_options_repeats_the_last_mount_also_after_a_crash(machine):
    machine.mount("--data", machine.data, "--mode=single", "--secret", machine.dir / "key", "-onoexec")
    before = essence(machine)
    machine.umount()
    assert "repeating the last mount" in helper(machine, "none")
    assert essence(machine) == before and "noexec" in machine.run("findmnt", machine.mnt).out
    killed = machine.status()["pid"]
    os.kill(killed, signal.SIGKILL)
    until("another daemon serves", lambda: machine.status()["pid"] != killed, timeout=60)
    assert essence(machine) == before
    machine.umount()
    helper(machine, "none", "rw,noatime")
    assert essence(machine) == before and "noexec" not in machine.run("findmnt", machine.mnt).out


def test_forgotten_secret_is_answered_with_the_last_command(machine):
    machine.mount("--mode=single", "--secret", machine.dir / "key")
    before = essence(machine)
    machine.umount()
    assert "its last mount was" in helper(machine, "none", "rw,mode=single", code=1)
    paste(machine.mount("--forget=all", code=1).rpartition("its last mount was: ")[2], machine.run)
    assert essence(machine) == before


@pytest.mark.parametrize("text", [None, "# nothing\n"], ids=["missing", "empty"])
def test_file_without_options_repeats_the_last_mount(machine, text):
    config = machine.dir / "node.conf"
    if text:
        config.write_text(text)
    machine.mount("--data", machine.data, "--mode=single", "--secret", machine.dir / "key")
    before = essence(machine)
    for _ in range(2):
        machine.umount()
        assert "repeating the last mount" in machine.mount(f"--config=-{config}")
        assert essence(machine) == before
        assert machine.status()["config"] == {"file": None, "missing": None, "empty": False}


@provokes("config-empty")
def test_empty_file_of_a_new_node_is_named(machine):
    (machine.dir / "node.conf").write_text("")
    assert "node.conf sets no option" in machine.mount("--config", machine.dir / "node.conf")
    assert "config-empty" in names(machine.status()["notices"])


def test_typo_in_fstab_gets_a_suggestion(machine):
    assert "did you mean 'listen'?" in helper(machine, "none", "rw,lisen=127.0.0.1:7000", code=1)
    assert not os.listdir(machine.lib)


def test_host_without_a_port_gets_the_default_one(workspace, machine):
    for wrong in "7000", "::1", "127.0.0.1:", "127.0.0.1:70000":
        assert f"--listen {wrong} is not an address" in machine.mount("--listen", wrong, code=2)
    machine.mount("--listen=127.0.0.1")
    other = Machine(workspace, "db2", prefix=[machine.enter[0], machine.enter[1], "--net"])
    other.mount("--listen=127.0.0.2", "--join=127.0.0.1")
    both = ["127.0.0.1:7000", "127.0.0.2:7000"]
    until("both are members", lambda: sorted(member["address"] for member in other.status()["members"]) == both)


def test_mount_without_a_mode_is_in_the_mode_all_with_strict_reads_and_so_are_the_spellings_of_any(machine):
    for options in [], ["--mode=any"], ["--locks=node"], ["--follow-writer=on"], []:  # each adds to the remembered ones
        machine.mount(*options)
        status = machine.status()
        assert (status["mode"], status["locks"]["mode"], status["reads"]["mode"]) == ("all", "cluster", "strict")
        machine.umount()
    assert "contradicts --follow-writer=off" in machine.mount("--mode=any", "--follow-writer=off", code=2)


def shown(node):
    st = node.mnt.stat()
    return st.st_uid, st.st_gid, stat.S_IMODE(st.st_mode)


def test_prepared_directory_gives_all_nodes_its_owner_and_mode(workspace):
    cluster = Cluster(workspace, 2)
    first, second = cluster.nodes
    os.chown(first.mnt, 60001, 60002)
    os.chmod(first.mnt, 0o700)
    cluster.start()
    assert shown(first) == (60001, 60002, 0o700)
    until("the other node has them", lambda: shown(second) == (60001, 60002, 0o700))
    os.chown(first.mnt, 60003, 60003)
    first.stop()
    assert shown(first.start()) == (60003, 60003, 0o700)


def test_prepared_directory_of_a_joining_node_changes_no_owner_and_names_the_remedy(workspace):
    first, second = Node(workspace, "n1").start(), Node(workspace, "n2")
    os.chown(second.mnt, 60001, 60002)
    second.start(join=first.address)
    assert shown(first)[:2] == shown(second)[:2] == (0, 0)
    paste(re.search(r"run: (chown .*)", second.log_text())[1])
    assert shown(second)[:2] == (60001, 60002)


def test_bare_status_names_the_stopped_node_until_it_is_forgotten(machine):
    machine.mount("--mode=single")
    before = essence(machine)
    machine.umount()
    result = machine.run(PROGRAM, "status")
    assert result.code == 2 and result.err.endswith(f"run: dqlitefs mount {machine.mnt}\n"), result
    paste(result.err.rpartition("run: ")[2], machine.run)
    assert essence(machine) == before
    machine.dqlitefs("umount", "--unprotect")
    assert str(machine.mnt) not in machine.run(PROGRAM, "status").err


def test_single_plain_node_is_not_sent_to_setup(machine):
    machine.mount()
    (entry,) = until("it lacks voters", lambda: [c for c in machine.status()["conditions"] if "few" in c["name"]])
    assert "--listen" in entry["remedy"] and "member token" in entry["remedy"] and "setup" not in entry["remedy"]


def test_remedy_takes_no_odd_path_from_another_member(workspace):
    first = Node(workspace, "n1").start()
    odd = Machine(workspace, "db2")
    odd.mnt = odd.dir / "it's; odd"
    odd.mnt.mkdir()
    odd.mount("--join", first.address)
    Node(workspace, "n3").start(join=first.address)
    until("all vote", lambda: succeeds("status", first.mnt, "--check=cluster"))
    until("it has told its start", lambda: "odd" in json.dumps(first.status()["starts"]))
    odd.umount()
    (gone,) = until("it is missed", lambda: [c for c in first.status()["conditions"] if c["name"] == "member-gone"])
    assert shlex.split(gone["command"]) == ["dqlitefs", "mount", str(first.mnt)]


def test_lost_mount_returns_by_the_command_of_another_member(workspace):
    first, lost = Node(workspace, "n1").start(), Machine(workspace, "db2")
    lost.mount("--join", first.address)
    lost.dqlitefs("wait")
    words = [*lost.enter, "sh", "-c", 'exec 3>"$0/held" && echo && exec cat', lost.mnt]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        assert lost.run("umount", "-n", "--lazy", lost.mnt).code == 0
        (entry,) = until("it is told", lambda: [c for c in first.status()["conditions"] if c["name"] == "mount-lost"])
    paste(entry["command"], lost.run)
    assert not lost.status()["unmounted"]
