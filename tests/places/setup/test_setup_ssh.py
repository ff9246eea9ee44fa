"""One `dqlitefs setup` for all machines, through a real sshd."""

import json
import re

import pytest
from debian import TOP
from small_app import DATA, SCRIPT, TOURED, UNTRIED, App, hold_transaction, machines_for_setup, refused, stop_all, wait
from sshd import allow_ssh

pytestmark = pytest.mark.soak
ADMIN = """echo admin:x:1002:1002::/srv/admin:/bin/sh >>/etc/passwd
echo "admin:$(openssl passwd -6 sesame):20000::::::" >>/etc/shadow
install -d -o admin /srv/admin /srv/admin/.ssh
printf '%s required pam_unix.so\n' auth account session >/etc/pam.d/sudo
printf '%s\n' 'Defaults secure_path=/usr/sbin:/usr/bin' 'admin ALL=(ALL) ALL' >/etc/sudoers
"""
WEB_SERVER = "[Service]\nExecStart=setpriv --reuid=other sleep infinity\n"
TYPIST = r"""import os, pty, sys
def read(terminal):
    shown = os.read(terminal, 4096)
    if b"assword" in shown:
        os.write(terminal, b"sesame\n")
    return shown
sys.exit(pty.spawn(sys.argv[1:], read) != 0)
"""


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        allow_ssh(machines)
        yield machines


@pytest.fixture
def apps(machines):
    first = App(machines[0]).start_with_data()
    yield first, *(App(machine, like=first) for machine in machines[1:])
    stop_all(machines)


def have(apps, text):
    return [text in app.file("run/{}.conf").read_text() for app in apps]


def test_one_command_sets_up_changes_and_undoes_all(apps):
    first, second, third = apps
    assert UNTRIED in first.set_up("--machine m2 --machine m3")
    first.machine.sh(f"dqlitefs drill {first.quoted}")
    assert "start" not in first.set_up("--machine m2,m3")

    assert "need the new options" not in second.must("--health 'true one'")
    assert have(apps, "true one") == [True] * 3

    standby = next(app for app in apps if not app.pid())
    refused(standby.setup("--health false"), "nothing was changed on any machine")
    assert have(apps, "true one") == [True] * 3

    second.machine.sh("systemctl stop test-sshd")
    refused(first.setup("--health 'true two'"), "is set up, but not m2")
    assert have(apps, "true two") == [True, False, True]
    second.machine.sh("systemctl start test-sshd")
    (entry,) = [entry for entry in first.status()["conditions"] if entry["name"] == "options-differ"]
    first.machine.sh(entry["command"])
    assert have(apps, "true two") == [True] * 3
    wait("all is well", lambda: first.machine.run(f"dqlitefs status --check=strict {first.quoted}").code == 0)

    third.must("--undo")
    first.must("--health 'true three'")
    assert not third.is_mounted()

    first.must("--undo --machine m2,m3")
    first.assert_serves(is_mounted=False)
    assert not first.machine.sh("find /run -name 'dqlitefs-ssh.*'")


def test_wrong_directory_of_a_service_whose_database_is_closed(apps):
    first = apps[0]
    m, wrong, database = first.machine, f"/srv/www/{first.name}", f"/opt/{first.name}/site"
    m.sh(f"""mkdir -p {wrong} /opt/{first.name}; sqlite3 {database} 'CREATE TABLE t(x)'; chown other {database}
        cd /etc/systemd/system; printf '[Timer]\\nOnActiveSec=1d\\n' >{first.name}-gc.timer
        printf '[Service]\\nExecStart=true\\n' >{first.name}-gc.service; systemctl start {first.name}-gc.timer""")
    for app in apps:
        app.machine.write(f"/etc/systemd/system/{first.name}.service", WEB_SERVER)
    m.sh(f"systemctl daemon-reload; systemctl restart {first.name}")
    wait("it has given up root", lambda: m.run("pgrep -u other sleep").code == 0)
    setup = f"dqlitefs setup --service {first.name} --machine m2,m3"
    before = [app.machine_state() for app in apps]
    refused(m.run(f"{setup} {wrong}"), f"--directory /opt/{first.name}  or  --leave {database}")
    assert [app.machine_state() for app in apps] == before
    assert f"{first.name}-gc.timer" in m.sh(f"{setup} {wrong} --leave {database} --dry-run")
    assert TOURED in m.sh(f"{setup} /opt/{first.name}")


def test_search_for_closed_databases_that_gives_up_says_so(apps):
    first = apps[0]
    m, wrong, slow = first.machine, f"/srv/www/{first.name}", f"/opt/{first.name}"
    m.sh(f"mkdir -p {wrong} {slow}; sqlite3 {slow}/site 'CREATE TABLE t(x)'")
    buffered_hit = f"(echo 8192{slow}/site; sleep 100) | cut -c 1-"
    m.write(f"{slow}/find", f'#!/bin/sh\necho "$*" >{slow}/words; {buffered_hit}\n')
    setup = f"chmod +x {slow}/find; PATH={slow}:$PATH dqlitefs setup --service {first.name} {wrong} --dry-run"
    refused(m.run(setup), f"--leave {slow}/site")
    assert "took too long" in m.sh(f"{setup} --leave {slow}/site --leave {first.quoted}")
    assert "-fstype fuse.sshfs" in m.sh(f"cat {slow}/words")


def test_search_for_closed_databases_that_finds_too_many_says_so(apps):
    first = apps[0]
    m, wrong, many = first.machine, f"/srv/www/{first.name}", f"/opt/{first.name}"
    m.sh(f"mkdir -p {wrong} {many}; for n in $(seq 9); do sqlite3 {many}/site$n 'CREATE TABLE t(x)'; done")
    m.write(f"{many}/find", f"#!/bin/sh\nstat -c %s%n {many}/site*\n")
    setup = f"chmod +x {many}/find; PATH={many}:$PATH dqlitefs setup --service {first.name} {wrong} --dry-run"
    assert "found too many" in m.sh(f"{setup} --leave {many} --leave {first.quoted}")


def test_drill_notices_a_standby_that_is_configured_for_another_database(apps):
    first, second, third = apps
    local = f"/srv/{first.name}-local"
    first.set_up("--machine m2,m3 --health 'ls -l /proc/$(pgrep -n sqlite3)/fd | grep -q app.db-wal'")
    second.machine.sh(f"mkdir {local}; cd {local}\n{DATA}echo {local} >/srv/{first.name}.sh.directory")
    drill = first.machine.run(f"dqlitefs drill {first.quoted} --to {second.status()['address']}")
    refused(drill, f"{local}/app.db")
    assert "the drill has failed" in drill.err, drill
    refused(first.machine.run(f"dqlitefs drill {first.quoted}"), "no drill, and nothing was changed")
    strict = third.machine.run(f"dqlitefs status {first.quoted} --check=strict")
    assert strict.code == 1 and local in strict.out, strict
    assert "leave some of the application's data behind" in third.must()


def test_named_machines_get_the_data_directory(apps):
    first, _, third = apps
    data = f"/srv/{first.name} disk/data"
    for app in apps:
        app.machine.sh(f"mkdir '/srv/{first.name} disk'")
    assert "default data directory" not in first.set_up(f"--data '{data}' --machine m2")
    assert "m3 gets the default data directory" in first.must("--machine m3")
    third.must("--undo")
    third.machine.sh("systemctl stop test-sshd")
    refused(first.setup(f"--data '{data}' --machine m3"), "is set up, but not m3")
    third.machine.sh("systemctl start test-sshd")
    first.must()
    for app in apps:
        assert app.machine.sh(f"find '{data}' -name app.db")


def test_each_machine_follows_its_own_link_to_the_data_directory(apps):
    first, link = apps[0], f"/srv/{apps[0].name}-secure"
    for app in apps:
        app.machine.sh(f"ln -s {link}-{app.machine} {link}")
    for app in apps:
        refused(first.setup(f"--service {first.name} --data {link}/data --machine m2,m3"), "mount the disk")
        assert not first.is_mounted()
        app.machine.sh(f"mkdir {link}-{app.machine}")
    first.set_up(f"--data {link}/data --machine m2,m3")
    for app in apps:
        assert app.machine.sh(f"find {link}-{app.machine} -name app.db")


def test_data_directory_may_lie_beside_a_mount_point_that_setup_makes(machines, apps):
    machines[0].sh("mkdir -p /srv/new/app")
    machines[0].sh("dqlitefs setup /srv/new/app --mode=all --data /srv/new/data --machine m2,m3")
    assert machines[2].sh("findmnt -no SOURCE /srv/new/app") == "/srv/new/data"
    assert "no such directory" in machines[0].run("dqlitefs setup /srv/new/ap --archive-keep 3").err


def test_finishing_passes_on_no_data_directory_that_the_command_lacked(apps):
    first, _, third = apps
    first.set_up(f"--data /srv/{first.name}-data --machine m2")
    first.must("--machine m3")
    third.machine.sh("systemctl stop test-sshd")
    refused(first.setup("--health 'true new' --machine m3"), "is set up, but not m3")
    third.machine.sh("systemctl start test-sshd")
    first.must()
    assert have(apps, "true new") == [True] * 3


def test_one_command_adds_the_other_survivors_after_a_recovery(apps):
    first, second, third = apps
    first.set_up("--machine m2,m3")
    data = f"/var/lib/dqlitefs/{first.instance}"
    for app in apps:
        app.machine.sh(f"systemctl stop {app.unit()}")
    second.machine.sh(f"dqlitefs recover --data {data} --yes; systemctl start {second.unit()}")
    for app in (first, third):
        app.machine.sh(f"mv {data} {data}.old")
    assert UNTRIED in second.must("--machine 10.0.0.1 --machine 10.0.0.3")
    second.machine.sh(f"dqlitefs drill {second.quoted} --to {first.status()['address']}")
    first.assert_serves(is_mounted=True)


def test_directory_that_a_drill_has_left_behind_keeps_its_files(apps):
    first, second, _ = apps
    forgotten = f"/srv/{first.name}-reports"
    first.machine.sh(f"mkdir {forgotten}; echo real >{forgotten}/report")
    second.machine.sh(f"mkdir {forgotten}")
    first.set_up("--machine m2,m3")
    first.machine.sh(f"dqlitefs transfer {first.quoted} --to {second.status()['address']}")
    wait("it runs there", second.pid)
    result = second.setup(f"--directory {forgotten}")
    assert result.code == 1 and "began on this machine" in result.err, result
    first.machine.sh(re.search("'(dqlitefs transfer.*?)', and", first.setup(f"--directory {forgotten}").err)[1])
    first.must(f"--directory {forgotten}")
    assert second.machine.sh(f"cat {forgotten}/report") == "real"

    second.machine.sh(f"rm /srv/{second.name}.sh; systemctl restart {second.unit('dqlitefs-run')}")
    wait("it is unfit", lambda: "standby-unfit" in json.dumps(second.status()))
    refused(second.setup("--undo --machine m3,m1"), "nothing was changed")
    assert len(first.status()["members"]) == 3


def test_all_machines_are_checked_before_anything_changes(apps):
    first, _, third = apps
    third.machine.sh(f"rm /etc/systemd/system/{third.name}.service")
    before = [app.machine_state() for app in apps]
    service = f"--service {first.name}"
    refused(first.setup(f"{service} --machine m2,m3"), "the checks have failed on m3")
    refused(first.setup(f"{service} --machine m2,nobody@m3"), "cannot run setup on nobody@m3")
    refused(first.setup(f"{service} --machine m2,10.0.0.2"), "the same machine as m2")
    refused(first.setup(f"{service} --machine=-p22"), "USER@HOST", 2)
    assert "m3: enable and start" in first.set_up("--machine m1,m2 --tiebreaker m3 --dry-run")
    assert [app.machine_state() for app in apps] == before

    first.machine.sh("ip address add 192.168.7.1/24 dev host0")
    first.set_up("--machine m1,m2")
    first.machine.sh("ip address del 192.168.7.1/24 dev host0")
    assert UNTRIED in first.must("--tiebreaker m3")
    assert [bool(member.get("tiebreaker")) for member in first.status()["members"]] == [False, False, True]


def test_user_with_sudo_and_an_alias_is_asked_once_for_each_password(apps):
    first, second, third = apps
    for app in apps:
        app.machine.sh(ADMIN)
    first.machine.sh("""printf 'Host two\nHostName m2\n' >~admin/.ssh/config
        install -o admin -m 600 /root/key ~admin/.ssh/id_ed25519
        echo 'admin ALL=NOPASSWD: ALL' >>/etc/sudoers""")
    second.machine.sh("cp /root/key.pub ~admin/.ssh/authorized_keys")
    command = "setpriv --reuid=admin --regid=1002 --clear-groups sudo dqlitefs setup"
    command += f" {first.quoted} --service {first.name} --machine two,admin@m3"
    refused(first.machine.run(command), "only at a terminal")

    shown = first.machine.sh(f"python3 - {command}", TYPIST)
    assert re.findall(r"Password for sudo on \S+|\S+ password:", shown) == [
        "Password for sudo on two:",
        "admin@m3's password:",
        "Password for sudo on admin@m3:",
    ]
    assert "sesame" not in shown
    assert TOURED in shown

    third.must("--health 'true one'")  # that machine lacks the alias
    assert have(apps, "true one") == [True] * 3


def test_plain_setup_finishes_what_was_interrupted_or_has_failed(apps):
    first, second, third = apps
    command = f"dqlitefs setup {first.quoted} --service {first.name} --machine m2,m3 --verbose"
    first.machine.sh(f"""{command} >/root/said 2>&1 &
        until grep -q 'move .* aside' /root/said; do kill -0 $!; sleep 0.01; done; kill -KILL $!; wait""")
    assert not third.is_mounted()
    assert TOURED in first.must()

    folder = f"/etc/systemd/system/{second.unit()}.d"
    second.machine.sh(f"""mkdir {folder}; printf '[Service]\nExecStartPre=false\nRestart=no\n' >{folder}/broken.conf
        systemctl daemon-reload""")
    refused(first.setup("--election-timeout 2000"), "m3: not tried")
    second.machine.sh(f"rm -r {folder}; systemctl daemon-reload")
    first.must("--election-timeout 2000")
    assert all("= 2000" in app.file("{}.conf").read_text() for app in apps)


def test_shared_directory_is_undone_only_as_far_as_asked(machines, apps):
    first = App(machines[0], "/var/lib/shared")
    second, third = (App(machine, like=first) for machine in machines[1:])
    first.machine.sh("mkdir -p /var/lib/shared/cache")
    third.machine.sh("mkdir -p /var/lib/shared/cache; touch /var/lib/shared/own /var/lib/shared/cache/own")
    first.must("--mode=all --leave /var/lib/shared/cache --machine m2,m3")
    assert "the cluster's current ones" not in third.must("--machine ''")
    said = third.must("--undo")
    assert "cache stay in" in said and "from before setup are still in" in said

    for app in first, second:  # as after a setup that was interrupted before it resumed the application
        record = app.file("setup/{}.json")
        record.write_text(json.dumps(json.loads(record.read_text()) | {"paused": "yes"}))
    assert "m2" not in first.must("--undo --machine m2")
    refused(first.setup("--undo --machine m2"), "m2 is still a member")
    assert "is a plain directory" in first.must("--undo --machine m2")


def test_application_that_fails_on_the_last_machine_is_taken_from_all(apps):
    first, _, third = apps
    first.machine.sh(f"systemctl stop {first.name}")
    first.must("--mode=all --machine m2,m3")
    for app in apps[:2]:
        app.machine.sh(f"systemctl enable --now {app.name}")
    wait("both have the database open", lambda: len(first.starts()) == 3)
    said = first.setup("--undo --machine m3,m2")
    refused(said, "the mount is in use on m2, so nothing was changed")
    assert said.err.count("is in use: stop") == 2 and third.is_mounted()

    third.machine.write(f"/srv/{first.name}.sh", "exit 1")
    refused(first.setup(f"--service {first.name}"), "takes its changes back")
    assert [bool(app.pid()) for app in apps] == [True, True, False]
    assert not any(app.file("run/{}.conf").exists() for app in apps)
    wait("all are well", lambda: first.machine.sh(f"dqlitefs status {first.quoted} --check=strict"))

    third.machine.write(f"/srv/{first.name}.sh", SCRIPT)
    first.set_up()
    assert all(app.pid() for app in apps)
    first.must("--undo --machine m2,m3")
    first.assert_serves(False)


def test_reload_that_the_last_machine_refuses_is_taken_back_without_a_restart(apps):
    first, _, third = apps
    first.set_up("--mode=all --machine m2,m3")
    before = [(app.pid(), app.file("{}.conf").read_text()) for app in apps]
    hold_transaction(third)
    refused(result := first.setup("--mount-option 'local=*.log'"), "is in a transaction")
    assert "at the step: update the setup on m3" in result.err
    assert [(app.pid(), app.file("{}.conf").read_text()) for app in apps] == before
    third.machine.sh("systemctl stop holder")
    first.must("--mount-option 'local=*.log'")
    assert [app.pid() for app in apps] == [pid for pid, _ in before]
    wait("all are well", lambda: first.machine.sh(f"dqlitefs status {first.quoted} --check=strict"))


def test_readme_leads_from_three_machines_to_a_drill(machines):
    readme = (TOP / "README.md").read_text()
    first = App(machines[0], "/var/lib/app").start_with_data()
    apps = first, *(App(machine, like=first) for machine in machines[1:])
    first.machine.sh(re.search(r"^dqlitefs setup .*", readme, re.M)[0].replace("app.service", first.name))
    first.machine.sh(re.search(r"^dqlitefs drill .*", readme, re.M)[0])
    for app in apps:
        app.assert_serves(True)
    wait("all are well", lambda: first.machine.sh("dqlitefs status /var/lib/app --check=strict"))
    stop_all(machines)
