"""The names that `setup` was given work in other commands, and `setup` guards against slips in its options."""

import json
import re

import debian
import pytest
from small_app import App, machines_for_setup, refused, stop_all, wait
from sshd import allow_ssh
from typist import typed

soak = pytest.mark.soak
ADMIN = """echo admin:x:1002:1002::/srv/admin:/bin/sh >>/etc/passwd
echo "admin:$(openssl passwd -6 sesame):20000::::::" >>/etc/shadow
install -d -o admin /srv/admin /srv/admin/.ssh; cp /root/key.pub /srv/admin/.ssh/authorized_keys
printf '%s required pam_unix.so\n' auth account session >/etc/pam.d/sudo
printf '%s\n' 'Defaults secure_path=/usr/sbin:/usr/bin' 'admin ALL=(ALL) ALL' >/etc/sudoers
rm /usr/bin/sudo
"""


def unpack_sudo_rs(root, scratch):
    apt = debian.Apt(scratch, debian.output("dpkg", "--print-architecture").strip(), "trixie")
    debian.unpack(apt.download(["sudo-rs"]), root)


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def test_machines_with_a_blank_between_them_are_no_directories(app):
    before = app.machine_state()
    for words in (
        f"{app.quoted} --service {app.name} --machine m2 m3",
        f"--service {app.name} --machine m2 m3",
        f"--machine m2 m3 {app.quoted}",
        f"{app.quoted} --undo --machine m2 m3",
    ):
        refused(app.machine.run(f"dqlitefs setup {words}"), "write --machine m2,m3", 2)
    refused(app.setup("--tiebreaker=m4 root@m5"), "write --tiebreaker m4,root@m5", 2)
    assert app.machine_state() == before


def test_later_mount_option_drops_no_earlier_one_in_silence(app):
    def options():
        return set(json.loads(app.file("setup/{}.json").read_text()).get("mount-option", "").split())

    app.set_up("--mount-option 'local=*.log' --mount-option xattrs --mount-option log-size=32M")
    said = app.must("--mount-option log-size=48M")
    assert "replace --mount-option 'local=*.log'." in said and options() == {"log-size=48M", "xattrs"}
    assert "replace" not in app.machine.sh(said.partition("To have both, run: ")[2].splitlines()[0])
    assert options() == {"local=*.log", "log-size=48M", "xattrs"}

    assert typed(app.machine, f"{app.quoted} --mount-option 'local=*.tmp'", ("[Y/n]", "\n")).endswith("exit 0")
    assert options() == {"local=*.log", "local=*.tmp", "log-size=48M", "xattrs"}
    assert "local = '*.log'" in app.file("{}.conf").read_text()
    again = typed(app.machine, f"{app.quoted} --mount-option 'local=*.log'", ("[Y/n]", "y\n"))
    assert "nothing needed a change" in again
    assert "replace --mount-option" in typed(app.machine, f"{app.quoted} --mount-option xattrs", ("[Y/n]", "no\n"))
    assert options() == {"xattrs"}
    app.must("--mount-option max-transaction=8G")
    app.must("--mount-option log-size=48M")
    assert options() == {"log-size=48M", "max-transaction=8G", "xattrs"}


def test_local_option_that_names_a_folder_gets_a_warning(app):
    app.machine.sh(f"mkdir {app.quoted}/cache.d")
    plan = app.must(f"--service {app.name} --dry-run --mount-option 'local=*.log,cache.d'")
    assert f"local=cache.d does not apply to the files in that folder. Use: --leave {app.directory}/cache.d" in plan
    assert "local=*.log does not" not in plan


def test_short_commit_interval_needs_no_line_that_the_previous_release_refuses(app):
    def interval_ms():
        log = app.machine.sh(f"journalctl --sync; journalctl -u {app.unit()}")
        return re.findall(r"commit_interval_ms=(\d+)", log)[-1]

    app.set_up()
    assert interval_ms() == "500" and "commit-interval" not in app.file("{}.conf").read_text()
    app.must("--mount-option commit-interval=2")
    assert interval_ms() == "2000"
    app.must("--mount-option ''")
    assert interval_ms() == "500"


@soak
def test_name_of_setup_moves_the_application_and_outlasts_its_machine(machines, app):
    allow_ssh(machines)
    second, third = (App(machine, like=app) for machine in machines[1:])
    app.machine.sh("printf 'Host two\nHostName m2\nHost three\nHostName m3\n' >~root/.ssh/config")
    app.set_up("--machine root@two,three")
    for each in app, second, third:
        wait("it knows the names", lambda: [m["machine"] for m in each.status()["members"]] == ["m1", "two", "three"])

    said = third.machine.sh(f"dqlitefs drill {app.quoted} --to two")
    assert "from 10.0.0.1:7000 (m1) to 10.0.0.2:7000 (two)" in said and "runs on 10.0.0.2:7000 (two), and" in said
    for name, expected in ("m3", ["10.0.0.3:7000", "two", "three"]), ("10.0.0.1", ["10.0.0.1:7000", "three", "m1"]):
        result = json.loads(app.machine.sh(f"dqlitefs drill {app.quoted} --json --to {name}"))
        assert [result[key] for key in ("to", "from_machine", "to_machine")] == expected
    refused(app.machine.run(f"dqlitefs drill {app.quoted} --to m9"), "10.0.0.2:7000 (two), 10.0.0.3:7000 (three)")

    third.machine.sh(f"systemctl stop {app.unit()}")
    second.machine.sh(f"systemctl restart {app.unit()}")
    wait("it is missed", lambda: "to 10.0.0.3:7000 (three)" in second.machine.sh(f"dqlitefs status {app.quoted}"))
    wait("the second is back", lambda: second.status()["state"] == "serving")
    assert "(three)" in second.machine.sh(f"dqlitefs member remove {app.quoted} three")


@soak
def test_sudo_rs_gets_the_password_and_leaves_the_invitation(machines, app):
    allow_ssh(machines)
    other = App(machines[1], like=app).machine
    other.sh(ADMIN)
    words = f"{app.quoted} --service {app.name} --machine admin@m2 --dry-run"
    assert "cannot become root" in (said := typed(app.machine, words, ("Password", "\n"))) and "Password" not in said

    other.copy(debian.cached("sudo-rs", unpack_sudo_rs) / "usr/lib/cargo/bin/sudo")
    other.sh("install -m 4755 /root/sudo /usr/bin/sudo")
    refused(app.machine.run(f"dqlitefs setup {words}"), "only at a terminal")
    assert "cannot become root" in typed(app.machine, words, ("Password for sudo", "\n"))
    assert typed(app.machine, words, ("Password for sudo", "sesame\n")).endswith("exit 0")

    other.sh("mv /usr/sbin/dqlitefs /usr/sbin/dqlitefs.away")
    said = typed(app.machine, words, ("Password for sudo", "sesame\n"))
    other.sh("mv /usr/sbin/dqlitefs.away /usr/sbin/dqlitefs")
    assert "install the dqlitefs package" in said and said.count("Password for sudo") == 1
