"""`setup` keeps a directory's mount flags, and takes the kernel's options. hosts/test_selinux.py covers labels."""

import shlex

import pytest
from small_app import App, joined, machines_for_setup, refused, stop_all


@pytest.fixture(scope="module")
def machines(module_directory):
    """Only the first machine has a hardened disk."""
    with machines_for_setup(module_directory) as machines:
        machines[0].sh("mkdir /srv/hard; mount --bind -o noexec,nosymfollow /srv/hard /srv/hard")
        yield machines


@pytest.fixture(autouse=True)
def clean(machines):
    yield
    stop_all(machines)


def flags(app, path=None):
    options = app.machine.sh(f"findmnt -t fuse.dqlitefs -no OPTIONS {path or app.quoted}").split(",")
    return {"noexec", "nosymfollow", "nosuid", "nodev", "noatime"} & set(options)


USUAL = {"nosuid", "nodev"}
HARD = USUAL | {"noexec", "nosymfollow"}


def test_each_machine_keeps_its_own_flags_until_the_operator_overrides_them(machines):
    app = App(machines[0], "/srv/hard/app").start_with_data()
    app.machine.sh("cp /usr/bin/true /srv/hard/app/upload")
    assert "o=noexec" in app.set_up("--listen 10.0.0.1")
    assert flags(app) == HARD and app.machine.run("/srv/hard/app/upload").code == 126
    app.must("--mount-option log-size=128M")
    assert flags(app) == HARD
    assert flags(joined(machines[1], app)[0]) == USUAL
    app.must("--mount-option o=exec,symfollow")
    assert flags(app) == USUAL
    app.machine.sh("/srv/hard/app/upload")


def test_added_directory_keeps_its_flags(machines):
    app = App(machines[0]).start_with_data()
    app.set_up("--listen 10.0.0.1")
    app.machine.sh("mkdir /srv/hard/uploads")
    assert f"{app.directory} gets noexec from /srv/hard/uploads" in app.must("--directory /srv/hard/uploads")
    assert flags(app, "/srv/hard/uploads") == HARD


def test_kernel_options_reach_every_machine(machines):
    app = App(machines[0]).start_with_data()
    app.set_up("--listen 10.0.0.1 --mount-option o=noexec,relatime,noatime")
    assert flags(app) == flags(joined(machines[1], app)[0]) == USUAL | {"noexec", "noatime"}
    assert "replace --mount-option o=noexec" in app.must("--mount-option o=noatime")


def test_node_with_a_label_starts_while_selinux_is_off(machines):
    app = App(machines[0]).start_with_data()
    app.set_up("--listen 10.0.0.1")
    unit = app.unit("dqlitefs")
    lines = 'o = context="a:b:c:s0:c1\\,c2"\no = noexec\n'
    app.machine.sh(f"cat >>{shlex.quote(f'/etc/dqlitefs/{app.instance}.conf')}", lines)
    app.machine.sh(f"systemctl restart {unit}")
    assert flags(app) == USUAL | {"noexec"}


def with_mock_selinux(app, command):
    """Runs the command where SELinux seems to enforce a policy that knows no label."""
    script = f"""mkdir -p /run/mock/selinux /run/mock/cgroup; echo 1 >/run/mock/selinux/enforce
        mount --rbind /sys/fs/cgroup /run/mock/cgroup; mount --rbind /run/mock /sys/fs; {command}"""
    return app.machine.run(f"unshare --mount sh -ec {shlex.quote(script)}")


def test_unknown_or_missing_label_is_refused_with_a_remedy(machines):
    app = App(machines[0]).start_with_data()
    app.machine.sh(f"""python3 -c 'import os; os.setxattr("{app.directory}", "security.selinux", b"a:b:gone_t:s0")'""")
    setup = f"dqlitefs setup {app.quoted} --service {app.name} --listen 10.0.0.1"
    refused(with_mock_selinux(app, setup), "policy does not know a:b:gone_t:s0")

    app.set_up("--listen 10.0.0.1")
    standby = App(machines[1], like=app)
    standby.machine.sh(f"rm -rf {app.quoted}")
    result = with_mock_selinux(standby, f"echo {shlex.quote(app.invitation().strip())} | dqlitefs setup --join -")
    refused(result, f"mkdir -p {app.directory} && restorecon {app.directory}")
    assert "--mount-option" not in result.err


def test_wrong_kernel_option_is_refused_before_the_outage(machines):
    app = App(machines[0]).start_with_data()
    before = app.machine_state()
    for wrong in ("noexce", "ro", "noexec,listen=10.0.0.1", "remount", "noexec,a:1", ""):
        refused(app.setup(f"--service {app.name} --mount-option o={wrong}"), "give the kernel's options", 2)
    for wrong in ("suid", "noexec,dev", "max_read=4096", "rootcontext=a:b:c", "fscontext=a:b:c", "defcontext=a:b:c"):
        refused(app.setup(f"--service {app.name} --mount-option o={wrong}"), "setup does not support", 2)
    refused(app.setup(f"--service {app.name} --mount-option 'o=context=\"a'"), "quote is not closed", 2)
    refused(app.setup(f"--service {app.name} --mount-option o=context=a:b:c"), "SELinux is off")
    assert app.machine_state() == before
