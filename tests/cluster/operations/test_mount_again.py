"""Mounting again brings the same node back, however little of the first command the operator repeats."""

import json
import os
import shlex
import shutil
import signal

import pytest
from copies import succeeds
from harness import PROGRAM, Node, Workspace, free_port, until
from machines import Machine

FOUNDED = "started a new, empty cluster"
NOTE = "trusted.dqlitefs.data"


@pytest.fixture
def workspace():
    """On a disk, because a tmpfs may lack extended attributes."""
    with Workspace("/var/tmp") as workspace:
        yield workspace


@pytest.fixture
def machine(workspace):
    return Machine(workspace, "db1")


def setup_of(machine):
    status = machine.status()
    return status["node"], status["address"], status["follow_writer"]["on"], status["network"]["encryption"]


def advised(told):
    """The command at the end of the last message."""
    return [PROGRAM, *shlex.split(told.splitlines()[-1].rpartition(": dqlitefs ")[2])]


@pytest.mark.parametrize("how", ["umount", "kill"])
def test_bare_mount_repeats_the_last_one(machine, how):
    succeeds("secret", machine.dir / "the key")
    options = ["--data=data", "--mode=single", "--secret", "the key", "--local=*.a,*.b", "-onoexec"]
    machine.mount(*options, "--listen=127.0.0.1:0", cwd=machine.dir)
    before = setup_of(machine)
    for _ in range(2):
        if how == "kill":
            os.kill(machine.status()["pid"], signal.SIGKILL)
            until("the mount is dead", lambda: machine.run("ls", machine.mnt).code)
        else:
            machine.umount()
        assert f"would start from {machine.data}" in machine.dqlitefs("mount", "--check").out
        told = machine.mount()
        assert "repeating the last mount" in told and "'--local=*.a,*.b'" in told and "changed" not in told
        assert setup_of(machine) == before and before[2:] == (False, "secret")
        assert "noexec" in machine.run("findmnt", machine.mnt).out
    secret = (machine.dir / "the key").read_text().split()[-1]
    assert secret not in (machine.data / ".dqlitefs/last-mount").read_text() and not os.listdir(machine.lib)


def test_bare_mount_reads_the_file_again_without_its_one_time_options(machine):
    succeeds("secret", machine.dir / "key")
    config = machine.dir / "node.conf"
    config.write_text("data = data\nsecret = key\n")
    machine.mount("--config", f"-{config}", cwd=machine.dir, env={"NOTIFY_SOCKET": str(machine.dir / "none")})
    node = machine.status()["node"]
    machine.umount()
    config.write_text("data = data\nsecret = key\nmode = single\nforeground\n")
    assert "systemd ran this node last time" in machine.mount()
    assert setup_of(machine)[::2] == (node, False)
    machine.umount()
    config.unlink()
    assert str(config) in machine.mount(code=2)


def test_bare_mount_keeps_the_address_that_was_advertised_beside_a_file(machine):
    port, config = free_port(), machine.dir / "node.conf"
    config.write_text(f"listen = 127.0.0.1:{port}\n")
    machine.mount("--data", machine.data, "--config", config, f"--advertise=localhost:{port}")
    machine.umount()
    machine.mount()
    assert machine.status()["address"] == f"localhost:{port}"


def test_secret_from_a_pipe_is_asked_for(machine):
    machine.mount("--data", machine.data, "--secret=/dev/stdin", stdin="0123456789abcdefghijklmnopqrstuvwxyz\n")
    machine.umount()
    assert "read an option from a pipe" in machine.mount(code=1)


def test_options_add_to_those_of_the_last_mount(machine):
    def recorded():
        return set(json.loads((machine.data / ".dqlitefs/last-mount").read_text())["options"])

    first = {"--mode=single", "--local=*.a", "--log-size=8M", "-onoexec", "--map-user=7:8", "--map-user=17:18"}
    machine.mount("--data", machine.data, *first, "--listen=127.0.0.1:0")
    before = setup_of(machine)
    machine.umount()
    second = {"--local=*.b", "--log-size=16M", "-oro", "--map-user=7:9"}
    assert "'--local=*.a'" in machine.mount(*second)
    assert setup_of(machine) == before and not os.listdir(machine.lib)
    assert recorded() == (first | second) - {"--log-size=8M", "--map-user=7:8"}
    assert {"ro", "noexec"} <= set(machine.run("findmnt", "-no", "VFS-OPTIONS", machine.mnt).out.strip().split(","))
    machine.umount()
    machine.mount("--data", machine.data, "--forget=local,map-user", "--local=*.c", "-orw")
    assert recorded() == {"--mode=single", "--local=*.c", "--log-size=16M", "-onoexec", "-oro", "-orw"}
    assert machine.run("touch", machine.mnt / "written").code == 0
    machine.umount()
    assert "give the name of an option" in machine.mount("--forget=locale", code=2)
    machine.mount("--forget=all")
    assert not recorded() and setup_of(machine) == before
    machine.umount()
    machine.mount("--config", f"-{machine.dir}/missing.conf")  # as the unit does
    assert machine.status()["node"] == before[0]


def test_added_path_and_remembered_file_keep_their_directories(machine):
    succeeds("secret", machine.dir / "key")
    (machine.dir / "node.conf").write_text("data = data\nsecret = key\n")
    machine.mount("--config=node.conf", cwd=machine.dir)
    before = setup_of(machine)
    machine.umount()
    machine.mount("--log=told", cwd=machine.lib)
    assert setup_of(machine) == before and (machine.lib / "told").exists()


def test_two_candidates_are_not_guessed_between(machine):
    assert FOUNDED in machine.mount()
    first = machine.status()["node"]
    machine.umount()
    told = machine.mount("--data", machine.data)
    assert FOUNDED in told and "had another node before" in told
    second = machine.status()["node"]
    machine.umount()
    assert "holds a node too" in machine.mount("--mode=single", code=1)
    machine.mount()
    assert machine.status()["node"] == second
    machine.umount()
    assert machine.run(*advised(told)).code == 0 and machine.status()["node"] == first


@pytest.mark.parametrize("is_default", [False, True], ids=["named", "default"])
def test_options_of_an_earlier_release_are_not_guessed(machine, is_default):
    machine.mount(*([] if is_default else ["--data", machine.data]), "--mode=single", "--no-protect")
    node = machine.status()["node"]
    machine.umount()
    # An earlier release writes three strings, and leaves an outdated record in the data directory.
    os.setxattr(machine.mnt, NOTE, b"\0".join([*os.getxattr(machine.mnt, NOTE).split(b"\0")[:3], b""]))
    told = machine.mount(code=0 if is_default else 1)
    assert "repeating" not in told
    if not is_default:
        assert "are not recorded" in told and machine.run(*advised(told), "--mode=single").code == 0
    assert machine.status()["node"] == node


def test_record_of_another_user_is_not_repeated(machine):
    machine.mount("--data", machine.data)
    machine.umount()
    os.chown(machine.data / ".dqlitefs/last-mount", 1000, 1000)
    assert "are not recorded" in machine.mount(code=1)


def test_lost_data_directory_names_the_command_that_joins_again(workspace, machine):
    """The first node, which was never given the addresses of the others."""
    address = f"127.0.0.1:{free_port()}"
    machine.mount("--data", machine.data, "--mode=single", "--listen", address)
    peers = [Node(workspace, name, options=["--mode=single"]).start(join=address) for name in ("n2", "n3")]
    until("all vote", lambda: [m["role"] for m in machine.status()["members"]] == ["voter"] * 3)
    until("the peers are noted", lambda: all(p.address.encode() in os.getxattr(machine.mnt, NOTE) for p in peers))
    machine.dqlitefs("wait")
    assert machine.run("mkdir", machine.mnt / "kept").code == 0
    machine.umount()
    shutil.rmtree(machine.data)
    for options in (["--xattrs"], ["--check"], []):
        told = machine.mount(*options, code=1)
        assert "holds no node" in told and not machine.data.exists() and not os.listdir(machine.lib)
    result = machine.run(*advised(told))
    assert result.code == 0 and not result.err, result
    until("it has the files again", lambda: machine.run("test", "-d", machine.mnt / "kept").code == 0)
    assert setup_of(machine)[1:3] == (address, False)


def test_empty_node_starts_when_it_is_told_to(machine):
    machine.mount("--data", machine.data)
    for options in (["--start-empty"], ["--data", machine.data]):
        machine.umount()
        shutil.rmtree(machine.data)
        assert FOUNDED in machine.mount(*options) and machine.data.exists()
    machine.dqlitefs("umount", "--unprotect")
    assert FOUNDED in machine.mount() and os.listdir(machine.lib)


def test_bare_mount_keeps_the_address_from_recover(workspace, machine):
    peer = Node(workspace, "n2").start()
    machine.mount("--data", machine.data, "--join", peer.address, f"--listen=127.0.0.1:{free_port()}")
    until("both vote", lambda: [m["role"] for m in machine.status()["members"]] == ["voter"] * 2)
    machine.umount()
    address = f"127.0.0.1:{free_port()}"
    result = machine.run(PROGRAM, "recover", "--data", machine.data, "--listen", address, "--yes")
    assert result.code == 0 and "Start its unit" in result.out and "new invitation" in result.out, result
    machine.mount()
    assert [member["address"] for member in machine.status()["members"]] == [address]


@pytest.mark.parametrize("role", ["voter", "tiebreaker"])
def test_stopped_node_of_a_unit_is_told_that_unit(workspace, role):
    machine = Machine(workspace, "db-1")
    instance = machine.instance()
    start = f"systemctl start dqlitefs@$(systemd-escape --path {machine.mnt})\n"
    options = [f"--data={machine.data}", "--listen=127.0.0.1:0"]
    if role == "tiebreaker":
        options += ["--role=tiebreaker", f"--join={Node(workspace, 'server').start().address}"]
    of_systemd = {"NOTIFY_SOCKET": str(machine.dir / "none")}
    machine.mount(*options, f"--config=-/etc/dqlitefs/{instance}.conf", env=of_systemd)
    if role == "tiebreaker":
        until("it votes", lambda: [m["role"] for m in machine.status()["members"]] == ["voter"] * 2)
        assert machine.dqlitefs("drain", "--force").out.endswith(start.replace(" start ", " stop "))
    assert machine.dqlitefs("umount", "--force").err.endswith(start)
    assert machine.dqlitefs("wait", "--timeout=1h", code=1).err.endswith(start)
    assert machine.dqlitefs("status", code=1).err.endswith(start)
    assert f"dqlitefs umount {machine.mnt} && {start}" in machine.mount()
    assert "systemctl" not in machine.dqlitefs("umount", "--force").err  # the last mount was by hand
    machine.add_to_etc(f"systemd/system/multi-user.target.wants/dqlitefs@{instance}.service", "")
    assert machine.dqlitefs("status", code=1).err.endswith(start)


@pytest.mark.parametrize(("stage", "option"), [("moving", ""), ("exported", " --undo")])
def test_unfinished_setup_is_named_and_starts_no_node(machine, stage, option):
    machine.add_to_etc(f"dqlitefs/setup/{machine.instance()}.json", f'{{"stage": "{stage}"}}')
    for command in "status", "umount", "mount":
        assert machine.dqlitefs(command, code=1).err.endswith(f"run: dqlitefs setup {machine.mnt}{option}\n")
    assert not os.listdir(machine.lib)


def test_data_directory_given_as_the_mount_point_starts_no_cluster(machine):
    machine.mount("--data", machine.data)
    machine.umount()
    for options in [], ["--data", machine.mnt]:
        result = machine.run(PROGRAM, "mount", machine.data, *options)
        assert result.code == 1 and f"{machine.data} is the data directory of a node" in result.err, result
    assert not os.listdir(machine.lib)
    assert FOUNDED not in machine.mount()
