"""Debian's vnStat keeps its counters in memory, and saves them when it stops. No planned move loses them."""

import json

import pytest

import debian
from failovers import reboot, wait
from lan import booted_machines
from systems import Borrowed

DIRECTORY = "/var/lib/vnstat"
# The machines share a boot time, so vnStat would take a move for a wrapped counter, unless it knows their width.
CONFIGURATION = "UpdateInterval 2\nPollInterval 2\n64bitInterfaceCounters 1\nTimeSyncWait 0\n"
# A megabyte, between two of vnStat's looks at the interface.
TRAFFIC = "sleep 3; busybox ping -q -A -c 20 -s 50000 10.0.0.9; sleep 5"


def unpack_vnstat(root, scratch):
    debian.output("apt-get", "-oAPT::Sandbox::User=root", "download", "vnstat", cwd=scratch)
    debian.unpack(scratch.glob("*.deb"), root)


def serving(machines):
    def settled():
        reports = json.loads(machines[0].sh(f"dqlitefs status {DIRECTORY} --json"))["application"]
        assert sorted(report["state"] for report in reports) == ["running", "standby", "standby"]
        (machine,) = [m for m in machines if m.run("systemctl is-active vnstat").code == 0]
        machine.sh(f"dqlitefs status {DIRECTORY} --check=application")
        return machine

    return wait("one machine runs vnStat", settled)


def saved_bytes(machine):
    return json.loads(machine.sh("vnstat --json -i host0"))["interfaces"][0]["traffic"]["total"]["tx"]


@pytest.mark.soak
def test_counters_survive_drills_drains_and_reboots_of_each_machine(directory):
    system = Borrowed()
    system.layers.append(debian.cached("machine-vnstat", unpack_vnstat) / "usr")
    moves = {
        "drain": lambda m: m.sh(f"dqlitefs drain {DIRECTORY}; dqlitefs drain {DIRECTORY} --undo"),
        "drill": lambda m: print(m.sh(f"dqlitefs drill {DIRECTORY}")),
        "reboot": lambda m: reboot([m]),
    }
    with booted_machines(directory, system) as machines:
        for machine in machines:
            machine.install()
            machine.write("/etc/vnstat.conf", CONFIGURATION)
            machine.sh("echo vnstat:x:900:900::/:/bin/false >>/etc/passwd; echo vnstat:x:900: >>/etc/group")
            machine.sh("systemctl enable --now vnstat")
            wait("vnStat has a database", lambda m=machine: saved_bytes(m) >= 0)
        machines[0].sh(f"dqlitefs setup {DIRECTORY} --service vnstat --listen 10.0.0.1 --address 10.0.0.100")
        for machine in machines[1:]:
            machine.sh("dqlitefs setup --join -", machines[0].sh("cat /etc/dqlitefs/setup/*.invitation"))
        for machine in machines:
            for name, move in moves.items():
                if serving(machines) is not machine:
                    machine.sh(f"dqlitefs drill {DIRECTORY} --to {machine.address}:7000")
                before = saved_bytes(machine)
                machine.sh(TRAFFIC)
                move(machine)
                assert saved_bytes(serving(machines)) >= before + 1_000_000, f"{name} of {machine}"
        for machine in machines:
            assert "Error" not in machine.sh("journalctl -o cat -u vnstat")
