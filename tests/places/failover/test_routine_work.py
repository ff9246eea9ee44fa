"""Routine work strands neither the operator nor the application. The nodes talk through a tunnel."""

import shlex

import debian
import pytest
from small_app import App, joined, machines_for_setup, wait
from sshd import allow_ssh
from systems import unpack_missing
from terminal import Terminal

ADDRESS = "10.0.0.100"
OVERLAY = """[Unit]
After=network-online.target
Wants=network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link add mesh type vxlan id 1 dstport 4789 group 239.0.0.1 dev host0
ExecStart=ip address add 10.9.0.{}/24 dev mesh
ExecStart=ip link set mesh up
ExecStop=ip link delete mesh
[Install]
WantedBy=multi-user.target
"""
HANGS = "[Service]\nType=oneshot\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
SUDO = """printf '%s required pam_permit.so\\n' auth account session >/etc/pam.d/sudo
printf '%s\\n' 'Defaults use_pty, secure_path=/usr/sbin:/usr/bin' 'root ALL=(ALL) ALL' >/etc/sudoers
"""


@pytest.fixture(scope="module")
def cluster(module_directory):
    with machines_for_setup(module_directory) as machines:
        allow_ssh(machines)
        for machine in machines:
            machine.write("/etc/systemd/system/overlay.service", OVERLAY.format(machine.number))
            machine.sh(f"{SUDO}systemctl enable --now overlay")
        first = App(machines[0])
        first.listen(8080)
        first.start_with_data().set_up(f"--listen 10.9.0.1 --address {ADDRESS}")
        others = [joined(machine, first)[0] for machine in machines[1:]]
        for app in others:
            app.listen(8080)
        yield [first, *others]


@pytest.fixture
def apps(cluster):
    """The first one runs the application, and has the address."""

    def check():
        status = first.status()
        assert [member["role"] for member in status["members"]] == ["voter"] * len(cluster)
        assert sorted(run["state"] for run in status["application"]) == ["running"] + ["standby"] * len(cluster[1:])
        return first.pid() and ADDRESS in first.machine.sh("ip -brief address")

    first = cluster[0]
    wait("the others stand by", check)
    return cluster


def provide(machines, *packages):
    files = debian.cached("machine-" + "-".join(packages), lambda *places: unpack_missing(*places, *packages))
    for machine in machines:
        debian.output("tar", "-cf", machine.root / "root/more.tar", "-C", files, "usr", "etc")
        machine.sh("tar -xf /root/more.tar -C / --skip-old-files")


def log_in(apps, words):
    """Runs dqlitefs through sudo, in a login from the last machine to the floating address."""
    return Terminal(apps[-1].machine, f"ssh -t {ADDRESS} {shlex.quote(f'sudo dqlitefs {words}')}")


def test_operator_at_the_floating_address_answers_each_turn_of_an_upgrade(apps):
    first = apps[0]
    asks = shlex.quote('echo "$(cat /etc/hostname)?"; read answer')
    terminal = log_in(apps, f"app exec {first.quoted} --all -- sh -c {asks}")
    for app in apps:
        wait("it asks", lambda app=app: terminal.shows(f"{app.machine}?"))
        assert [each for each in apps if ADDRESS in each.machine.sh("ip -brief address")] == [first]
        terminal.answer(f"{app.machine}?", "y")
    wait("it has ended", lambda: terminal.shows("exit 0"))
    terminal.hang_up()
    assert first.pid()


def test_tour_finishes_without_an_operator_at_the_floating_address(apps):
    first = apps[0]
    terminal = log_in(apps, f"drill {first.quoted} --all")
    wait("it warns", lambda: terminal.shows(f"logged in at the floating address {ADDRESS}"))
    terminal.hang_up()
    assert wait("the tour is on record", lambda: first.status()["tour"]["last"])["passed"]
    wait("the command has ended", lambda: first.machine.run("pgrep -f '^dqlitefs drill'").code)


@pytest.mark.parametrize("wrapper", ["", "sudo DEBIAN_FRONTEND=noninteractive"], ids=["plain", "sudo"])
def test_needrestart_leaves_the_node_alone_during_an_upgrade(apps, wrapper):
    first = apps[0]
    provide([first.machine], "needrestart")
    if wrapper:  # only the package has this file
        first.machine.copy(debian.TOP / "packaging/needrestart.conf", "/etc/needrestart/conf.d")
    node = f"systemctl show -P MainPID {first.unit()}"
    upgrade = """cp /usr/sbin/dqlitefs /usr/sbin/new; mv /usr/sbin/new /usr/sbin/dqlitefs
        install -D /dev/null /run/needrestart/unpacked; /usr/lib/needrestart/apt-pinvoke -l -r a"""
    before = first.machine.sh(node)
    first.machine.sh(f"DEBIAN_FRONTEND=noninteractive dqlitefs app exec {first.quoted} -- {wrapper} sh -ec '{upgrade}'")
    assert first.pid() and first.machine.sh(node) == before
    assert "dqlitefs@" in first.machine.sh("needrestart -b -l -r l"), "it would have restarted the node"


@pytest.mark.soak
@pytest.mark.parametrize("shell", ["fish", "tcsh"])
def test_login_shell_of_another_server_changes_no_word(apps, shell):
    first, other = apps[0], apps[1].machine
    words = ["a\\\\b\\", "it's!x", "\\'$HOME"]
    provide([other], shell)
    other.sh(f"sed -i '/^root:/s|[^:]*$|/usr/bin/{shell}|' /etc/passwd")
    result = first.machine.run(f"dqlitefs app exec {first.quoted} --all -- printf '%s\\n' {shlex.join(words)}")
    other.sh("sed -i '/^root:/s|[^:]*$|/bin/sh|' /etc/passwd")
    assert (result.code, result.out.splitlines()) == (0, words * len(apps)), result


def test_shutdown_stops_the_application_before_the_tunnel_and_no_boot_waits_for_one(apps):
    first, m = apps[0], apps[0].machine
    saves = f"""sqlite3 {first.quoted}/app.db "INSERT INTO t VALUES('saved')\""""
    stops = f"[Service]\nExecStop=sleep 1\nExecStop={saves}\nExecStop=+touch /srv/acknowledged\n"
    m.write(f"/etc/systemd/system/{first.name}.service.d/saves.conf", stops)
    m.write("/etc/systemd/system/office-vpn.service", HANGS)
    m.write("/etc/systemd/system/late-vpn.service", f"{HANGS}[Unit]\nAfter={first.name}.service\n")
    m.sh(f"""printf '[Unit]\\nDescription=Portal of a VPN\\n' >>/etc/systemd/system/{first.name}.service
        systemctl enable office-vpn late-vpn""")
    listed = set(m.sh("systemctl show -P After dqlitefs-tunnels.target").split())
    assert listed >= {"overlay.service", "office-vpn.service"}
    assert not listed & {"late-vpn.service", f"{first.name}.service"}

    m.power_off()
    assert (m.root / "srv/acknowledged").exists()
    m.power_on()
    m.init = wait("systemd runs", m.find_init)  # the boot never ends
    wait("the node is back", lambda: m.run(f"dqlitefs wait {first.quoted}").code == 0)
    assert m.sh("systemctl show -P ActiveState office-vpn") == "activating"
    wait("the other machine has the row", lambda: "saved" in apps[1].sql("SELECT x FROM t"))
