"""However a node was started, the command that dqlitefs prints brings it back, after a drill, a crash and a reboot.

One machine with a real systemd has a node for each way, and all of them form one cluster.
"""

import json
import re

import pytest
from booted import PATIENCE, Systemd
from harness import until

WAYS = ["hand", "fstab", "mount-unit", "mount-type", "unit"]
HOSTS = {way: f"127.0.0.{number}" for number, way in enumerate(WAYS, 1)}


def directory(way):
    return f"/srv/{way.replace('-', '')}"


def options(way):
    return f"secret=/root/key,listen={HOSTS[way]},join={HOSTS['hand']}"


def wait(what, check):
    return until(what, check, PATIENCE, 0.2)


def status(machine, way):
    return json.loads(machine.sh(f"dqlitefs status {directory(way)} --json"))


def wait_whole(machine):
    """Until each node is back as it was started, and knows how the others were."""
    for way in WAYS:

        def check(way=way):
            seen = status(machine, way)
            assert (seen["mode"], seen["network"]["encryption"], seen["verdict"]) == ("all", "secret", "ok"), seen
            assert {start["mountpoint"]: start["by"] for start in seen["starts"]} == {directory(w): w for w in WAYS}
            return True

        wait(f"the node of {way} is well", check)


def advice(machine, way):
    """The command that `status` prints on the machine of a node that does not run."""
    result = machine.run(f"dqlitefs status {directory(way)}")
    found = re.search(r"run: (.*)", result.err)
    assert result.code == 1 and found, result
    return found[1]


@pytest.fixture(scope="module")
def machine(module_directory):
    with Systemd(module_directory) as machine:
        machine.boot()
        machine.write("/etc/fstab", f"dqlitefs /srv/fstab fuse.dqlitefs {options('fstab')},_netdev,noauto 0 0\n")
        machine.write(
            "/etc/systemd/system/srv-mountunit.mount",
            f"[Mount]\nWhat=dqlitefs\nWhere=/srv/mountunit\nType=dqlitefs\nOptions={options('mount-unit')},_netdev\n",
        )
        machine.sh(
            f"""mkdir {" ".join(map(directory, WAYS))}; systemctl daemon-reload; cd /root; dqlitefs secret key
            dqlitefs mount /srv/hand --secret key --listen {HOSTS["hand"]}
            mount /srv/fstab
            systemctl start srv-mountunit.mount
            mount -t dqlitefs -o {options("mount-type")} none /srv/mounttype
            dqlitefs mount /srv/unit --secret key --listen {HOSTS["unit"]} --join {HOSTS["hand"]}
            dqlitefs umount /srv/unit --force; systemctl start dqlitefs@srv-unit"""
        )
        wait_whole(machine)
        machine.sh("sqlite3 /srv/hand/app.db 'CREATE TABLE t(x); INSERT INTO t VALUES(42)'")
        yield machine


def test_another_member_names_the_command_after_a_drill(machine):
    for way, observer in zip(WAYS, WAYS[1:] + WAYS[:1], strict=True):
        machine.sh(f"dqlitefs umount {directory(way)}")
        (gone,) = wait(
            "it is missed",
            lambda observer=observer: [c for c in status(machine, observer)["conditions"] if "gone" in c["name"]],
        )
        assert gone["command"] == advice(machine, way)
        machine.sh(gone["command"])
        wait_whole(machine)


def test_crashed_node_returns_by_itself_or_by_the_printed_command(machine):
    for way in WAYS:
        killed = status(machine, way)["pid"]
        machine.sh(f"kill -9 {killed}")
        if way == "hand":
            machine.sh(wait("the mount is dead", lambda: advice(machine, "hand")))
        wait("another daemon serves", lambda way=way, killed=killed: status(machine, way)["pid"] != killed)
        wait_whole(machine)


def test_reload_and_restart_commands_fit_each_way(machine):
    """A newer program's file is what makes a node ask for its reload. One that cannot reload leads to the restart."""
    machine.sh(r"cp /usr/sbin/dqlitefs /root/dqlitefs; printf '#!/bin/sh\nexit\n@(#)dqlitefs 99.0.0\0' >/root/newer")
    machine.sh("chmod +x /root/newer; mount --bind /root/newer /usr/sbin/dqlitefs")

    def pending():
        entries = json.loads(machine.sh("/root/dqlitefs status /srv/hand --json"))["conditions"]
        commands = {c["address"]: c["command"] for c in entries if c["name"] == "restart-pending"}
        return len(commands) == len(WAYS) and commands

    try:
        commands = wait("all ask for a reload", pending)
        refusals = {way: machine.run(f"/root/dqlitefs reload {directory(way)}").err for way in WAYS}
    finally:
        machine.unmount("/usr/sbin/dqlitefs")
    for way in WAYS:
        before = status(machine, way)
        assert machine.sh(commands[before["address"]]).startswith("reloaded: ")
        assert status(machine, way)["pid"] == before["pid"]
        wait_whole(machine)
        machine.sh(re.search(r"on this machine: (.*)", refusals[way])[1])
        assert status(machine, way)["pid"] != before["pid"]
        wait_whole(machine)


def test_printed_commands_start_all_nodes_after_a_reboot(machine):
    machine.power_off()
    machine.boot()
    commands = re.findall(r"run: (.*)", machine.run("dqlitefs status").err)
    assert sorted(commands) == sorted(advice(machine, way) for way in WAYS)
    for command in commands:
        machine.sh(command)
    wait_whole(machine)
    assert {machine.sh(f"sqlite3 {directory(way)}/app.db 'SELECT x FROM t'") for way in WAYS} == {"42"}


def test_unit_does_not_retry_without_the_file_that_has_its_secret(machine):
    machine.write("/etc/dqlitefs/srv-lost.conf", "secret = /root/key\n")
    machine.sh("mkdir /srv/lost; systemctl start dqlitefs@srv-lost; systemctl stop dqlitefs@srv-lost")
    assert machine.run("rm /etc/dqlitefs/srv-lost.conf; systemctl start dqlitefs@srv-lost").code
    assert machine.sh("systemctl show -P ActiveState dqlitefs@srv-lost") == "failed"
