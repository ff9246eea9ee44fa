"""A `setup` that fails or is interrupted leaves the application running as it was, with all its writes."""

import itertools
import json
import os
import signal
import struct

import pytest
from booted import PATIENCE
from harness import until
from small_app import UNTRIED, USER, App, failing, killed_at, machines_for_setup, refused, stop_all, wait, was_killed
from sshd import allow_ssh

soak = pytest.mark.soak
# Stands in for systemctl, and disturbs the Nth call that changes something.
SYSTEMCTL = """#!/bin/sh
case " $* " in *" start "* | *" stop "* | *" restart "* | *" enable "* | *" daemon-reload "*)
    echo "$*" >>/run/calls
    if [ "$(wc -l </run/calls)" = "$NTH" ]; then eval "$FAULT"; fi
esac
PATH=/usr/bin exec systemctl "$@"
"""
FAULTS = {"fails": "exit 1", "interrupted": "kill -INT $PPID"}
ALL_UNITS = "--address 10.0.0.100 --notify true --drill yearly"
# The owner may do all, user 33 may read, and the group nothing.
ACCESS_LIST = struct.pack("<I" + "HHi" * 5, 2, 1, 6, -1, 2, 4, 33, 4, 0, -1, 16, 4, -1, 32, 0, -1)


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        machines[0].sh("mkdir /root/bin; cat >/root/bin/systemctl; chmod +x /root/bin/systemctl", SYSTEMCTL)
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


@pytest.fixture
def apps(machines, app):
    allow_ssh(machines)
    return app, *(App(machine, like=app) for machine in machines[1:])


def disturbed_runs(app, options, fault, back):
    """Runs setup with the fault at each step in turn, and then without it. Yields each failure's JSON. If setup
    survives a fault, the options `back` take that run back."""
    for number in itertools.count(1):
        prefix = f"NTH={number} FAULT='{FAULTS.get(fault)}' PATH=/root/bin:$PATH"
        if fault == "rename":
            calls = "?rename,renameat,renameat2"
            prefix = f"strace -qq -o /run/calls -e signal=none -e trace={calls}"
            prefix += f" -e inject={calls}:error=EIO:when={number}"
        app.machine.sh("rm -f /run/calls; systemctl reset-failed")  # systemd counts the starts
        result = app.setup(f"{options} --json", prefix)
        if int(app.machine.sh("wc -l </run/calls")) < number:
            assert number > 3 and not result.code, result
            return
        if not result.code:
            app.must(back)
            continue
        print(number, result.err)
        answer = json.loads(result.out)
        assert answer["reason"] == ("interrupted" if fault == "interrupted" else "failed")
        assert answer["rolled_back"] == answer["changed"] == ("at the step: " in result.err), result
        yield answer


def inode(app):
    return app.machine.sh(f"stat -c %d:%i {app.quoted}")


def run_script(app, script):
    """Gives the application another script, and restarts it."""
    app.machine.write(f"/srv/{app.name}.sh", f"cd {app.quoted}\n{script}\n")
    app.machine.sh(f"systemctl restart {app.name}")


def break_unit(app, template, condition="false"):
    """The unit starts only while the shell command succeeds."""
    folder = f"/etc/systemd/system/{app.unit(template)}.d"
    lines = f"[Service]\nExecStartPre=sh -c '{condition}'\nRestart=no\n"
    app.machine.sh(f"mkdir -p {folder}; cat >{folder}/broken.conf; systemctl daemon-reload", lines)
    return f"rm -r {folder}; systemctl daemon-reload"


@pytest.mark.parametrize("fault", ["fails", *(pytest.param(name, marks=soak) for name in ("interrupted", "rename"))])
def test_each_step_of_a_first_setup_is_taken_back(app, fault):
    starts = app.starts()
    for answer in disturbed_runs(app, f"--service {app.name} {ALL_UNITS}", fault, "--undo"):
        assert answer["state"] == "plain"
        app.assert_serves(False)
        assert app.starts()[: len(starts)] == starts
        starts = app.starts()
        assert not app.machine.sh("systemctl list-units --plain --no-legend 'dqlitefs*@*' --state=active,activating")
        if answer["changed"]:
            app.must("--undo")
        app.assert_nothing_is_left()
        assert not app.machine.sh(f"find /etc/systemd/system -name '{app.name}.*.d'")
    app.assert_serves(True)


@soak
@pytest.mark.parametrize("fault", ["fails", "interrupted", "rename"])
def test_each_step_of_a_change_is_taken_back(app, fault):
    def configuration():
        return {path: path.read_text() for path in app.file("").rglob(f"{app.instance}.conf")}

    app.set_up()
    before, worker = configuration(), f"{app.name}-worker"
    app.machine.write(f"/etc/systemd/system/{worker}.service", "[Service]\nExecStart=sleep 999\n")
    app.machine.sh(f"systemctl start {worker}")
    back = f"--drop {worker} --election-timeout 2500 --notify ''; systemctl start {worker}"
    for _ in disturbed_runs(app, f"--service {worker} --election-timeout 2000 --notify true", fault, back):
        assert configuration() == before
        wait("it serves", lambda: app.assert_serves(True) is None)
        app.machine.sh(f"systemctl is-active {worker}")
        app.machine.sh(f"test ! -e /etc/systemd/system/{worker}.service.d/zz-dqlitefs.conf")
        assert "setup-unfinished" not in json.dumps(app.status()["conditions"])


def test_failed_import_returns_the_original_and_a_plain_setup_tries_again(app):
    m, unit, before = app.machine, f"/etc/systemd/system/{app.name}.service", inode(app)
    m.sh(f"cat >>{unit}; systemctl daemon-reload", f"[Service]\nExecStopPost=-mkfifo {app.directory}/pipe\n")
    result = app.setup(f"--service {app.name} --failover-after 7")
    refused(result, f"setup has failed at the step: import {app.directory}.before-setup")
    assert "may be stopped" not in result.err and inode(app) == before
    app.assert_serves(False)
    m.sh(f"sed -i /mkfifo/d {unit}; systemctl daemon-reload; rm {app.quoted}/pipe")
    app.must()
    app.assert_serves(True)
    assert "failover-after = 7" in app.file("run/{}.conf").read_text()


def test_retry_works_if_the_data_directory_is_a_mount_point(apps):
    first, second = apps[:2]
    data = f"/srv/{first.name}-disk"
    for app in first, second:
        app.machine.sh(f"mkdir {data}; mount -t tmpfs -o mode=755 none {data}; mkdir {data}/lost+found")
    mend = break_unit(second, "dqlitefs-run")
    for options in f"--service {first.name} --data {data} --machine m2", "":
        refused(first.setup(options), "has failed at the step: pass the invitation to m2")
    second.machine.sh(mend)
    first.must()
    first.assert_serves(True)
    for app, kept in itertools.product((first, second), ("before-undo", "before-undo.2")):
        assert app.machine.sh(f"cd {data}/.dqlitefs/{kept}; test -s .dqlitefs/node && cat uploads/one") == "picture"


def test_import_or_program_that_a_signal_kills_is_named_as_the_cause(app):
    app.machine.sh(f"head -c 9M /dev/urandom >{app.quoted}/large")
    result = app.setup(f"--service {app.name}", f"prlimit --core=0 --fsize={8 << 20}")
    refused(result, f"the copying process was killed by signal {signal.SIGXFSZ:d}")
    app.assert_serves(False)
    app.machine.sh("rm -f /run/calls")
    refused(app.setup("", "NTH=1 FAULT='kill -9 $$' PATH=/root/bin:$PATH"), "was killed by signal 9")
    app.assert_serves(False)


@pytest.mark.parametrize("writes", [False, True])
def test_application_that_fails_on_the_mount_runs_again(app, writes):
    last_words = "echo kept >>log" if writes else "true"
    run_script(app, f"if mountpoint -q .; then {last_words}; exit 3; fi; exec sleep 999")
    before = inode(app)
    refused(app.setup(f"--service {app.name}"), "does not run on the mount")
    app.assert_serves(False)
    assert (inode(app) == before) == (not writes)
    assert ("kept" in app.machine.run(f"cat {app.quoted}/log").out) == writes


def test_application_stays_on_the_mount_if_its_writes_have_no_room_outside(machines):
    m = machines[0]
    m.sh("mkdir /srv/small; mount -t tmpfs -o size=40M none /srv/small")
    app = App(m, "/srv/small/app").start_with_data()
    try:
        app.machine.sh(f"head -c 25M /dev/urandom >{app.quoted}/film")
        # As the application's user: root's SQLite would own the side files for a moment.
        has_written = f'setpriv --reuid={USER} sqlite3 {app.directory}/app.db "SELECT rowid FROM starts" | grep -qx 2'
        break_unit(app, "dqlitefs-notify", f"until {has_written}; do sleep 0.1; done; false")
        refused(app.setup(f"--service {app.name} --notify true"), "starts the application there again")
        wait("it serves", lambda: app.assert_serves(True) is None)
    finally:
        stop_all(machines)


def test_setup_and_undo_count_inodes_before_they_stop_the_application(machines):
    m = machines[0]
    m.sh("mkdir /srv/few; mount -t tmpfs -o nr_inodes=260,mode=755 none /srv/few")
    app = App(m, "/srv/few/app").start_with_data()
    try:
        m.sh(f"cd {app.quoted}; touch $(seq 150)")
        for refusal, sequel in (f"--service {app.name} --data /srv/few/data", app.set_up), ("--undo", app.must):
            pid = app.pid()
            refused(app.setup(refusal), "inodes available, but")
            assert app.pid() == pid
            sequel()
        m.sh(f"rm -r {app.quoted}.before-setup")
        app.must("--undo")
        app.assert_serves(False)
    finally:
        stop_all(machines)


def test_undo_returns_the_original_only_if_nothing_has_changed(app):
    m, picture = app.machine, f"{app.machine.root}{app.directory}/uploads/unused"
    run_script(app, "exec sleep 999")  # the database keeps its -wal
    m.sh(f"cd {app.quoted}; echo picture >uploads/unused; ln -s one uploads/link; chown -h app uploads/*")
    os.setxattr(picture, "system.posix_acl_access", ACCESS_LIST)
    before = inode(app)
    app.set_up()
    assert app.sql("SELECT x FROM t") == ["old"]
    assert "the original files return" in app.must("--undo")
    assert inode(app) == before and os.getxattr(picture, "system.posix_acl_access") == ACCESS_LIST
    app.assert_serves(False)


def test_repeated_setup_finishes_the_files_of_a_killed_import(app):
    run_script(app, "exec sleep 999")
    listing = f"cd {app.quoted}; find uploads ! -type d -printf '%p %U:%G %m %s %Ts %l\\n' | sort; cat uploads/cut"
    app.machine.sh(f"""cd {app.quoted}/uploads; echo whole >cut; touch empty; ln -s one link
        chown -h app:app *; chmod 4750 one; touch -h -d @1000 *""")
    before = app.machine.sh(listing)
    assert was_killed(app.setup(f"--service {app.name}", f"{killed_at('fchown', 1)} -P {app.quoted}"))
    assert app.is_mounted() and app.machine.sh(listing) == before, "it has just imported all files"
    # A kill leaves one such entry.
    app.machine.sh(f"cd {app.quoted}/uploads; truncate -s 2 cut; chown -h 0:0 * ../app.db; touch -h * ../app.db")
    app.set_up()
    assert app.machine.sh(listing) == before
    app.assert_serves(True)


def test_undo_that_is_killed_around_the_rename_still_returns_the_original(app):
    run_script(app, "exec sleep 999")
    app.machine.sh(f"cd {app.quoted}; mkdir lost+found; echo rescued >lost+found/12")
    second = f"/srv/{app.name}-second"
    inodes = f"stat -c %i {app.quoted} {second}"
    before = app.machine.sh(f"mkdir {second}; touch {second}/file; {inodes}")
    app.set_up(second)
    for call, test in ("?renameat,renameat2", "test -e"), ("fsync", "test ! -e"):
        assert was_killed(app.setup("--undo", f"{killed_at(call, 1)} -P /var/lib"))
        app.machine.sh(f"{test} {app.quoted}.before-setup")
    app.must("--undo")
    assert app.machine.sh(inodes) == before and app.machine.sh(f"cat {app.quoted}/lost+found/12") == "rescued"
    app.assert_serves(False)


def test_undo_keeps_writes_to_a_file_that_is_only_named_like_a_journal(app):
    journal = f"{app.quoted}/orders-journal"
    run_script(app, "exec sleep 999")
    app.machine.sh(f"echo first >{journal}")
    app.set_up()
    app.machine.sh(f"echo second >>{journal}")
    app.must("--undo")
    assert app.machine.sh(f"cat {journal}").split() == ["first", "second"]


def test_undo_exports_if_it_cannot_compare_the_attributes(app):
    picture = f"{app.machine.root}{app.directory}/uploads/one"
    run_script(app, "exec sleep 999")
    app.set_up("--mount-option xattrs")
    app.machine.sh(f'python3 -c \'import os; os.setxattr("{app.directory}/uploads/one", "user.tag", b"new")\'')
    result = app.setup("--undo", "strace -o /dev/null -e inject=llistxattr:error=EIO")
    assert not result.code and os.getxattr(picture, "user.tag") == b"new", result


def test_import_does_not_skip_the_namesake_of_an_unreadable_file_silently(app):
    m, source = app.machine, f"/srv/{app.name}-source"
    app.set_up()
    m.sh(f"mkdir {source}; cd {source}; echo one >orders; echo two >orders-journal")
    refused(m.run(f"{failing('openat', 'orders')} dqlitefs import {source} {app.quoted}"), "left out orders-journal")


def test_unreadable_secret_is_not_replaced_by_that_of_the_invitation(app):
    app.set_up()
    secret = app.file("setup/{}.secret")
    before = secret.stat().st_ino
    refused(app.join(app, "", failing("openat", f"/etc/dqlitefs/setup/{secret.name}")), "Input/output error")
    assert secret.stat().st_ino == before


def test_left_folder_is_not_emptied_on_the_strength_of_a_failed_stat(app):
    app.set_up()
    assert was_killed(app.setup(f"--leave {app.quoted}/uploads", f"{killed_at('mkdirat', 1)} -P {app.name}.local"))
    app.setup("", failing("%%stat", f"{app.quoted}.local/uploads"))
    app.must()
    assert app.machine.sh(f"cat {app.quoted}.local/uploads/one") == "picture"


@soak
@pytest.mark.parametrize(
    "change",
    [
        "sqlite3 app.db \"UPDATE starts SET host = 'm9'\"",
        "cp -p uploads/two /run/two; echo PICTURE >uploads/two; touch -r /run/two uploads/two",
        "rm uploads/two",
        "mkdir uploads/more",
        "chmod 600 uploads/two",
        "ln -sfn two uploads/link",
        "rm $PWD.before-setup/uploads/two",
    ],
)
def test_undo_keeps_every_kind_of_write(app, change):
    listing = f"""cd {app.quoted}; sqlite3 app.db .dump; cat uploads/two || true
        find uploads -printf '%p %m %l\\n' | sort"""
    run_script(app, "exec sleep 999")
    app.machine.sh(f"cd {app.quoted}; cp -p uploads/one uploads/two; ln -s one uploads/link")
    app.set_up()
    app.machine.sh(f"cd {app.quoted}; {change}")
    current = app.machine.sh(listing)
    app.must("--undo")
    assert app.machine.sh(listing) == current


def test_failed_addition_of_a_directory_resumes_the_application(app):
    m, more = app.machine, f"/srv/{app.name}-more"
    m.sh(f"mkdir {more}; echo film >{more}/film")
    app.set_up()
    stopping = f"[Service]\nExecStopPost=-+mkfifo {more}/pipe\n"
    m.sh(f"cat >>/etc/systemd/system/{app.name}.service; systemctl daemon-reload", stopping)
    refused(app.setup(f"--directory {more}"), f"has failed at the step: import {more}")
    app.assert_serves(True)
    assert m.sh(f"cat {more}/film; ! mountpoint -q {more}") == "film" and not app.status()["maintenance"]


def test_archive_is_limited_while_the_application_is_down(app):
    app.set_up(f"--archive /srv/{app.name}-archive")
    app.machine.write(f"/srv/{app.name}.sh", "exit 7\n")
    app.machine.sh(f"systemctl kill {app.name}")
    wait("it is down", lambda: app.status()["application"][0]["failures"] > 1)
    wait("it pauses", lambda: app.status()["application"][0]["state"] != "running")
    assert "setup-unfinished" not in app.must("--archive-keep 1") + json.dumps(app.status()["conditions"])
    assert "keep = 1" in app.file("archive/{}.conf").read_text()


@pytest.mark.parametrize("has_old_files", [False, pytest.param(True, marks=soak)])
def test_rollback_moves_aside_only_the_archives_that_it_began(apps, has_old_files):
    first, second = apps[:2]
    archive = f"/srv/{first.name}-archive"
    if has_old_files:
        second.machine.sh(f"mkdir {archive}; echo old >{archive}/old")
    # The second machine joins and begins its archive, but its answer is lost.
    ssh = """#!/bin/sh
        case "$*" in *"--join - --json") /usr/bin/ssh "$@" >/dev/null; exit 255; esac
        exec /usr/bin/ssh "$@"
    """.replace("\n        ", "\n")
    first.machine.sh("mkdir -p /root/lossy; cat >/root/lossy/ssh; chmod +x /root/lossy/ssh", ssh)
    result = first.setup(f"--service {first.name} --machine m2 --archive {archive}", "PATH=/root/lossy:$PATH")
    refused(result, "has failed at the step: pass the invitation to m2")
    assert f"is now {archive}.before-undo" in result.out + result.err and "is still in" not in result.out
    for app in [first] if has_old_files else [first, second]:
        assert app.machine.sh(f"test ! -e {archive} && ls {archive}.before-undo")
    if has_old_files:
        assert second.machine.sh(f"test ! -e {archive}.before-undo && cat {archive}/old") == "old"
    # A directory that stays also keeps what the failed cluster has added.
    assert ("another cluster" in first.must()) == has_old_files
    for app in [first] if has_old_files else [first, second]:
        assert app.status()["archives"][0]["other_lines"] == 0


def test_ctrl_c_during_the_checks_ends_a_hung_health_command(app):
    m = app.machine
    m.write("/root/hangs", "sleep 999 & echo $! >/run/hung; wait\n")
    m.sh(f"""systemd-run --unit checks -p KillMode=process \\
        dqlitefs setup {app.quoted} --service {app.name} --health 'sh /root/hangs' --health-timeout 600""")
    wait("the command hangs", lambda: m.run("test -s /run/hung").code == 0)
    m.sh("kill -INT $(systemctl show -P MainPID checks)")
    wait("its child has ended", lambda: m.run("kill -0 $(cat /run/hung)").code)
    app.assert_serves(False)


def test_failed_join_starts_again_what_ran_on_that_machine(machines, app):
    app.set_up("--notify true")
    second = App(machines[1], like=app).start_with_data()
    second.sql("INSERT INTO t VALUES('own')")
    break_unit(second, "dqlitefs-notify")
    refused(second.join(app), "has failed at the step: enable and start dqlitefs-notify@")
    second.assert_serves(False, ["old", "own"])
    assert len(app.status()["members"]) == 1
    wait("the first machine serves", lambda: app.assert_serves(True) is None)


@soak
@pytest.mark.parametrize("template", ["dqlitefs", "dqlitefs-run"])
def test_failure_on_the_last_machine_puts_all_back(apps, template):
    first, second, third = apps
    second.start_with_data().sql("INSERT INTO t VALUES('own')")
    mend = break_unit(third, template)
    result = first.setup(f"--service {first.name} --machine m2,m3")
    print(result.out, result.err)
    refused(result, "has failed at the step: pass the invitation to m3")
    first.assert_serves(False)
    second.assert_serves(False, ["old", "own"])
    wait("the application has started again", lambda: len(first.starts()) >= 2)
    assert not third.pid() and not third.is_mounted()
    third.machine.sh(mend)
    for other in second, third:
        other.assert_nothing_is_left()
    assert UNTRIED in first.must()  # the retry keeps --no-drill


@soak
def test_ctrl_c_while_another_machine_joins_puts_all_back(apps):
    first, second, _ = apps
    second.start_with_data()
    mend = break_unit(second, "dqlitefs-run", "touch /run/waits; sleep 3")
    m, log = first.machine, "/root/said"
    m.sh(f"""systemd-run --unit typed -p StandardOutput=file:{log} -p KillMode=process \\
        dqlitefs setup {first.quoted} --service {first.name} --machine m2,m3""")
    wait("the second machine is busy", lambda: second.machine.run("rm /run/waits").code == 0)
    m.sh("pid=$(systemctl show -P MainPID typed); kill -INT $pid $(pgrep -P $pid -x ssh)")
    wait("setup has ended", lambda: m.run("systemctl is-active typed").code)
    print(m.sh(f"cat {log}"))
    assert "was interrupted at the step: pass the invitation to m2" in m.sh(f"cat {log}")
    second.machine.sh(mend)
    for app in first, second:
        app.assert_serves(False)


@soak
def test_loss_of_the_second_machine_does_not_keep_the_application_down(apps):
    first, second, _ = apps
    break_unit(second, "dqlitefs-run", "touch /run/waits; sleep 60")
    m, log = first.machine, "/root/lost"
    m.sh(f"""systemd-run --unit lost -p StandardOutput=file:{log} \
        dqlitefs setup {first.quoted} --service {first.name} --machine m2,m3""")
    wait("the second machine is busy", lambda: second.machine.run("test -e /run/waits").code == 0)
    wait("both vote", lambda: first.status()["members"][1]["role"] == "voter")
    first.sql("INSERT INTO t VALUES('new')")
    second.machine.cut_power()
    try:
        until("setup has ended", lambda: m.run("systemctl is-active lost").code, 3 * PATIENCE, 1)
    finally:
        second.machine.boot()
    print(said := m.sh(f"cat {log}"))
    assert "the setup on m2 is not undone" in said and "continues alone" in said
    first.assert_serves(False, ["old", "new"])


@soak
def test_option_that_fails_on_the_last_machine_is_taken_back_everywhere(apps):
    first, _, third = apps
    first.set_up("--machine m2,m3")
    break_unit(third, "dqlitefs-notify")
    result = first.setup("--notify true --failover-after 7")
    refused(result, "has failed at the step: update the setup on m3")
    assert "previous options are in effect" in result.out
    for app in apps:
        assert not app.file("notify/{}.conf").exists() and "failover-after = 3" in app.file("run/{}.conf").read_text()
    differences = {"options-differ", "setup-unfinished"}
    wait("all agree", lambda: not {c["name"] for c in first.status()["conditions"]} & differences)
    wait("it runs", lambda: any(app.pid() for app in apps))
