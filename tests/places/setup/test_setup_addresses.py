"""`setup` chooses addresses that last and can be reached, and takes no member's clone for that member."""

import booted
import lan
import pytest
from debian import output
from failovers import reboot
from small_app import USER, App, refused, wait
from sshd import allow_ssh
from systems import Borrowed

# Machine N has only 172.16.N.5. The segment routes nothing but 203.0.113.N, which it translates to that address.
NAT = """set -e; sysctl -q net.ipv4.ip_forward=1
iptables-nft -A FORWARD -m conntrack ! --ctstate DNAT -j DROP
for n in 1 2 3; do
    ip link set vb-m$n nomaster; ip address add 172.16.$n.1/24 dev vb-m$n
    iptables-nft -t nat -A PREROUTING -d 203.0.113.$n -j DNAT --to 172.16.$n.5
    iptables-nft -t nat -A POSTROUTING -s 172.16.$n.5 -j SNAT --to 203.0.113.$n
done
"""
BEHIND_NAT = """ip address flush dev host0; ip address add 172.16.{0}.5/24 dev host0
ip route add default via 172.16.{0}.1"""
IDENTITY = ("/etc/hostname", "/etc/machine-id", "/etc/systemd/system/host0.service")


@pytest.fixture
def apps(directory):
    """The application on three new machines, because each test changes their network. It runs on the first."""
    system = Borrowed()
    booted.install(directory / "program")
    system.layers.append(directory / "program")
    with lan.booted_machines(directory, system) as machines:
        for machine in machines:
            machine.sh(f"echo app:x:{USER}:{USER}::/:/bin/sh >>/etc/passwd; echo app:x:{USER}: >>/etc/group")
        first = App(machines[0]).start_with_data()
        yield first, *(App(machine, like=first) for machine in machines[1:])


def members(app):
    """{address: machine} of the members that are connected."""
    return {member["address"]: member["machine"] for member in app.status()["members"] if member["connected"]}


def await_members(app, expected):
    wait(f"the members are {expected}", lambda: members(app) == expected)


def test_machines_behind_nat_join_at_their_public_addresses(apps):
    first, machines = apps[0], [app.machine for app in apps]
    allow_ssh(machines)
    for machine in machines:
        machine.sh(BEHIND_NAT.format(machine.number))
    routed = first.machine.segment.run(NAT)
    assert routed.code == 0, routed
    others, before = "--machine 203.0.113.2,203.0.113.3", first.machine_state()

    refused(first.setup(f"--service {first.name} {others}"), "--advertise")
    assert first.machine_state() == before
    first.set_up(f"{others} --advertise 203.0.113.1:7000")
    for app in apps:
        await_members(app, {f"203.0.113.{n}:7000": f"m{n}" for n in (1, 2, 3)})
    assert apps[2].sql("SELECT x FROM t") == ["old"]


def test_joining_machine_takes_no_temporary_address(apps):
    first, second, _ = apps
    machine = second.machine
    output("nsenter", f"--net=/proc/{machine.init}/ns/net", "sysctl", "net.ipv6.conf.host0.use_tempaddr=2")
    machine.sh("ip address change fd00::2/64 dev host0 nodad mngtmpaddr")
    wait("the kernel prefers a temporary address", lambda: "src fd00::2 " not in machine.sh("ip route get fd00::1"))
    first.set_up("--listen fd00::1")
    assert second.join(first).code == 0
    reboot([machine])
    await_members(first, {"[fd00::1]:7000": "m1", "[fd00::2]:7000": "m2"})


def test_clone_of_a_member_is_refused_and_the_member_keeps_its_name(apps):
    first, member, clone = apps[0], apps[1].machine, apps[2].machine
    allow_ssh([app.machine for app in apps])
    first.set_up("--machine m2")
    own = {path: (clone.root / path[1:]).read_text() for path in IDENTITY}
    for machine in (member, clone):
        machine.power_off()
    for folder in ("etc", "var/lib"):
        output("cp", "-aT", "--remove-destination", member.root / folder, clone.root / folder)
    for path, text in own.items():
        clone.write(path, text)
    lan.boot([member, clone])
    whole = {"10.0.0.1:7000": "m1", "10.0.0.2:7000": "m2"}
    await_members(first, whole)
    wait("the application runs", lambda: first.status()["application_state"] == "running")

    record = first.file("setup/{}.json").read_text()
    refused(first.setup("--machine m3"), "a clone of a member")
    assert first.file("setup/{}.json").read_text() == record
    assert first.machine.run(f"dqlitefs member remove {first.quoted} m3").code != 0
    assert members(first) == whole
