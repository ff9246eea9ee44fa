"""The rules of `dqlitefs setup` under a real systemd: refusals, the dry run, repetition, interruption and the undo."""

import itertools
import json
import shlex

import fossil_site
import pytest
from booted import install
from harness import PROGRAM, TOP, run
from lan import booted_machines
from small_app import UNTRIED, USER, App, joined, killed_at, machines_for_setup, refused, stop_all, wait, was_killed
from systems import Stock
from typist import TYPIST

soak = pytest.mark.soak


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture(autouse=True)
def quiet_afterwards(request):
    yield
    if "machines" in request.fixturenames:
        stop_all(request.getfixturevalue("machines"))


@pytest.fixture
def app(machines):
    return App(machines[0]).start_with_data()


# ---- one machine ---------------------------------------------------------------------------------


def test_restart_of_the_node_renews_only_services_of_a_replaced_program(machines):
    app = App(machines[0], "/srv/my-app").start_with_data()  # its instance name has an escape
    app.set_up("--notify true")
    units = " ".join(app.unit(f"dqlitefs-{kind}") for kind in ("run", "notify"))

    def pids_after_restart():
        app.machine.sh(f"systemctl restart {app.unit()}")
        wait("no job is left", lambda: not app.machine.sh("systemctl list-jobs --no-legend"))
        return app.machine.sh(f"systemctl show -P MainPID {units}").split()

    before = app.machine.sh(f"systemctl show -P MainPID {units}").split()
    assert pids_after_restart() == before
    app.machine.sh("cd /usr/sbin; cp dqlitefs new; mv new dqlitefs")
    for pid in pids_after_restart():
        assert pid not in before
        # The job of a simple service ends with the fork, before the exec.
        wait("it runs the new program", lambda: app.machine.sh(f"readlink /proc/{pid}/exe") == "/usr/sbin/dqlitefs")
    wait("the application runs", app.pid)


def test_only_the_node_is_shielded_from_the_oom_killer(app):
    app.set_up()
    # This asks systemd, because a container may lack the capability to lower the score.
    shown = app.machine.sh(f"systemctl show -P OOMScoreAdjust {app.unit()} {app.unit('dqlitefs-run')} {app.name}")
    node, supervisor, application = shown.split()
    assert node == "-900"
    assert supervisor == application == app.machine.sh(f"cat /proc/{app.pid()}/oom_score_adj") != node


def test_dry_run_and_refusals_change_nothing(app):
    m = app.machine
    m.sh("""mkdir -p /srv/disk /srv/small /srv/nested/disk /srv/piped /srv/used
        touch /srv/used/file; mkfifo /srv/piped/p
        mount -t tmpfs x /srv/disk; mount -t tmpfs x /srv/nested/disk; mount -t tmpfs -o size=1m x /srv/small""")
    m.write("/etc/systemd/system/containerd.service", "[Service]\nExecStart=/bin/true\n")
    m.sh("mkdir /srv/sealed; head -c 8192 /dev/urandom >/srv/sealed/app.db; touch /srv/sealed/app.db-wal")
    m.sh("mkdir -p /srv/node/.dqlitefs && touch /srv/node/.dqlitefs/node")
    before = app.machine_state()
    service = f"--service {app.name}"
    planned = app.must(f"{service} --dry-run --archive /srv/archive --health '[\"true\"]'")
    for words in ("listen = 10.0.0.1:7000", "failover-after = 3", ".before-setup", "dqlitefs-archive@"):
        assert words in planned
    assert "Warning" not in planned and "election-timeout = 2500" in planned
    assert "one more full copy every day" in planned
    tuned = ["health-interval = 2", "health-timeout = 1m", "health-retries = 9", "health-start-period = 0"]
    options = " ".join("--" + line.replace(" ", "") for line in tuned)
    for quick in "--election-timeout 500", "--mount-option election-timeout=500":
        planned = app.must(f"{service} --dry-run --health true {options} {quick}")
        assert all(line in planned for line in [*tuned, "election-timeout = 500"]) and "= 2500" not in planned
    assert "health-start-period = 600" in app.must(f"{service} --dry-run --health-start-period 600")
    assert "up to 32 full copies" in app.must(f"{service} --dry-run --archive /srv/archive --archive-keep 30")
    assert "had files before setup" in app.must(f"{service} --dry-run --archive /srv/used")
    elsewhere = f"dqlitefs setup /srv/used {service} --dry-run"
    refused(m.run(elsewhere), "would leave data behind")
    assert "found none in /srv/used" in m.sh(f"{elsewhere} --leave {app.quoted}/app.db")
    for options, words, code in [
        ("", "--service, --container or --compose", 2),
        (f"{service} --container x", "only one of", 2),
        (f"{service} --role=tiebreaker", "the first machine", 2),
        (f"{service} --mode=all --failover-after 2", "remove --failover-after", 2),
        (f"{service} --health 'a\nb'", "one line", 2),
        (f"{service} --health-retries 2", "add --health", 2),
        (f"{service} --election-timeout 2", "--election-timeout", 2),
        (f"{service} --mount-option colour=red", "NAME=VALUE", 2),
        (f"{service} --archive-command true --archive-keep 3", "give all of", 2),
        (f"{service} --archive-command a --archive-list b --archive-delete c --archive-keep 12h", "2 days", 2),
        ("--service missing", "no unit missing.service", 1),
        ("--service containerd", "is a container engine", 1),
        (f"{service} --listen 10.9.9.9", "10.9.9.9", 1),
        (f"{service} --data {app.directory}/data", "lie in each other", 1),
        (f"{service} --data /srv/used", "not empty", 1),
        (f"{service} --data /srv/small/data", "MiB are needed", 1),
        (f"{service} --archive {app.directory}/archive", "outside of", 1),
        (f"{service} --archive /mnt/absent/archive", "mount its disk", 1),
        (f"{service} --health 'echo 404; false'", f"404\ndqlitefs: {app.name}.service runs, but", 1),
        ("--undo", "has not set up", 1),
    ]:
        refused(app.setup(options), words, code)
    for directory, words in [
        ("/var/lib", "belongs to the system"),
        ("/srv/node", "give its mount point"),
        ("/srv/typo", "does not exist"),
        (f"{app.directory}/app.db", "no directory"),
        ("/srv/disk", "mount point of another file system"),
        ("/srv/nested", "/srv/nested/disk: another file system is mounted"),
        ("/srv/piped", "named pipe"),
        ("/srv/sealed", "encrypted database"),
    ]:
        refused(m.run(f"dqlitefs setup {directory} {service}"), words)
    refused(app.setup(service, "setpriv --reuid=1000"), "needs root")
    m.sh("ip address add 192.0.2.1/24 dev host0")
    result = app.setup(service)
    m.sh("ip address del 192.0.2.1/24 dev host0")
    refused(result, "several addresses, 10.0.0.1, 192.0.2.1: give --listen")
    m.sh("mkdir -p /etc/dqlitefs")
    app.file("{}.conf").write_text("data = /srv/mine\n")
    refused(app.setup(service), "setup has not written it")
    assert app.file("{}.conf").read_text() == "data = /srv/mine\n"
    app.file("{}.conf").unlink()
    assert app.machine_state() == before


def test_odd_names_stay_text_through_setup_changes_and_undo(machines):
    m = machines[0]
    app = App(m, "/srv/my-app's \"50%\" $HOME; é\\n").start_with_data()
    health = """test "it's $0" != '#; x' && touch /run/checked # \\"""
    m.sh(f"ln -s {app.quoted} /srv/link; python3 -c 'import socket; socket.socket(1).bind(\"/srv/link/s\")'")
    said = m.sh(f"cd /srv/link; dqlitefs setup ../link/ --service {app.name} --health {shlex.quote(health)}")
    app.assert_serves(True)
    m.sh("rm /run/checked")
    wait("run checks the health", lambda: m.run("test -e /run/checked").code == 0)
    assert m.sh(f"cat {app.quoted}.before-setup/uploads/one") == "picture"
    assert m.sh(f"cat {said.rpartition(' - ')[2].splitlines()[0]}") == app.invitation().strip()
    assert m.sh(f"{said.rpartition('type: ')[2].splitlines()[0]}; pwd") == app.directory
    assert app.file("setup/{}.invitation").stat().st_mode & 0o077 == 0
    assert app.status()["application_expected"]

    before = app.machine_state()
    assert "nothing needed a change" in app.must()
    assert "nothing needed a change" in app.set_up("--listen 10.0.0.1")
    refused(m.run(f"mkdir /srv/more; dqlitefs setup /srv/more --service {app.name}"), "is already set up with")
    refused(app.setup("--mode=all"), "--mode single, which cannot change")
    refused(app.setup("--mount-option log-size=1"), "is unchanged")
    refused(m.run("dqlitefs setup --join -", app.invitation()[:-90]), "incomplete")
    assert "This was a dry run" in app.must("--undo --dry-run")
    assert app.machine_state() == before

    conf = app.file("run/{}.conf")
    app.must("--failover-after 5")
    assert "failover-after = 5" in conf.read_text() and "/run/checked" in conf.read_text()
    conf.write_text(conf.read_text().replace("failover-after = 5", "Failover_After=7") + "grace = 20\n")
    app.must()
    refused(app.setup("--failover-after 6"), "change 'failover-after' in")
    app.must("--health ''")
    edited = conf.read_text()
    assert edited.endswith("on-leader\nFailover_After=7\ngrace = 20\n")

    app.sql("INSERT INTO t VALUES('new')")
    assert "plain directory" in m.sh(f"cd {app.quoted}; dqlitefs setup . --undo; true")
    app.assert_serves(False, ["old", "new"])
    kept = app.file("run/{}.conf.before-undo")
    assert kept.read_text() == edited
    kept.unlink()
    app.assert_nothing_is_left()


@soak
def test_status_page_follows_a_new_address(app):
    m, conf = app.machine, app.file("{}.conf")
    result = app.setup(f"--service {app.name} --mount-option 'local=cache.db*'")
    assert result.code == 0 and "warning: --local 'cache.db*'" in result.err, result
    m.sh("ip address add 10.0.0.11/24 dev host0")
    try:
        app.must("--listen 10.0.0.11")
        assert "http = 10.0.0.11:7080" in conf.read_text()
        conf.write_text(conf.read_text().replace("10.0.0.11", "10.0.0.1"))
        m.sh(f"systemctl restart {app.unit()}")
        app.must("--listen 10.0.0.1")
        assert "http = 10.0.0.1:7080" in conf.read_text()
        app.must("--http 0.0.0.0:7090 --listen 10.0.0.1")
        app.must("--listen 10.0.0.11")
        assert "http = 0.0.0.0:7090" in conf.read_text()
    finally:
        m.sh("ip address del 10.0.0.11/24 dev host0")


@soak
def test_status_page_keeps_its_port_on_all_interfaces_and_back(app):
    app.set_up()
    m = app.machine
    listener = "import socket, time; s = socket.create_server((\"127.0.0.1\", 7080)); time.sleep(600)"
    m.sh(f"systemd-run --unit other /usr/bin/python3 -c '{listener}'")
    wait("another program has that port on loopback", lambda: "0100007F:1BA8" in m.run("cat /proc/net/tcp").out)
    refused(app.setup("--http 0.0.0.0:7080"), "127.0.0.1:7080 is in use")
    m.sh("systemctl stop other")
    for address in "0.0.0.0:7080", "10.0.0.1:7080":
        app.must(f"--http {address}")
        assert f"http = {address}" in app.file("{}.conf").read_text()


@soak
def test_wait_outlasts_a_queued_start_but_not_a_stopped_unit(app):
    app.set_up()
    m, wait_for = app.machine, f"dqlitefs wait {app.quoted} --timeout"
    m.sh(f"systemctl stop {app.unit('dqlitefs-run')} {app.unit()}")
    refused(m.run(f"{wait_for} 1h"), "systemctl start")
    gate = "ExecStart=/bin/sh -c 'until rm /run/open; do sleep 0.1; done'"
    m.write("/etc/systemd/system/gate.service", f"[Unit]\nBefore={app.unit()}\n[Service]\nType=oneshot\n{gate}\n")
    m.sh(f"systemctl daemon-reload; systemctl start --no-block gate {app.unit()}")
    refused(m.run(f"{wait_for} 0.3"), "still starting")
    m.sh(f"(sleep 1; touch /run/open) & {wait_for} 1h")


@soak
def test_unfinished_setup_keeps_the_application_from_half_of_its_files(app):
    moved = f"{killed_at('fsync', 1)} -P /var/lib"
    assert was_killed(app.setup(f"--service {app.name}", moved))
    app.machine.write(f"/srv/{app.name}.sh", "exec sleep 999\n")
    permit = f"/run/systemd/system/{app.name}.service.d/zz.conf"  # no container needs one
    app.machine.sh(f"""mkdir -p $(dirname {permit}); printf '[Unit]\\nConditionPathExists=\\n' >{permit}
        systemctl daemon-reload; systemctl start {app.name}""")
    for options in ("", "--undo"):
        refused(app.setup(options), "started by hand")
    app.machine.sh(f"systemctl stop {app.name}; rm {permit}")
    app.machine.write(f"/srv/{app.name}.sh", "exit 7\n")
    said = app.must("--undo")
    assert "as before setup" in said and "it exited with code 7" in said
    app.assert_nothing_is_left()


def test_setup_that_was_killed_after_the_move_is_undone(app):
    moved = f"{killed_at('fsync', 1)} -P /var/lib"
    assert was_killed(app.setup(f"--service {app.name}", moved))
    app.machine.sh(f"test ! -e {app.quoted}; systemctl start {app.name}")
    assert not app.pid()
    app.machine.sh(f"cp -a {app.quoted}.before-setup {app.quoted}")
    for options in ("", "--undo"):
        refused(app.setup(options), "has got files since")
    app.machine.sh(f"rm -r {app.quoted}")
    assert "as before setup" in app.must("--undo")
    app.assert_serves(False)
    app.assert_nothing_is_left()


def test_first_machine_never_starts_empty_after_the_loss_of_a_given_data_directory(app):
    m, data = app.machine, shlex.quote('/srv/my "50%" $HOME\\n')
    # Nobody reads the output any more, as after a lost connection.
    m.sh(f"dqlitefs setup {app.quoted} --service {app.name} --data {data} | true")
    app.assert_serves(True)
    m.sh(f"systemctl stop {app.unit()}; mv {data} /srv/lost")
    refused(app.setup(), "run setup with --join")
    m.sh(f"systemctl stop {app.unit()}; test ! -e {data}; mv /srv/lost {data}; dqlitefs mount {app.quoted}")
    for options in ("", "--undo"):
        refused(app.setup(options), "started by hand")
    m.sh(f"dqlitefs umount {app.quoted}")
    app.must("--undo")
    app.assert_serves(False)
    app.assert_nothing_is_left()


def beside(app, name, options="", script="true"):
    """Starts another service, which sleeps after the shell commands of `script`. Returns its name."""
    unit = f"{app.name}-{name}.service"
    command = shlex.quote(f"{script}; touch /run/{unit}; exec sleep 999")
    app.machine.sh(f"systemd-run --unit={unit} {options} sh -ec {command}")
    wait(f"{unit} runs", lambda: app.machine.run(f"test -e /run/{unit}").code == 0)
    return unit


MAPPER = """import ctypes, mmap, os, sys, time
fd = os.open(sys.argv[1], os.O_RDWR)
assert ctypes.CDLL(None).mmap(None, 1, mmap.PROT_WRITE, mmap.MAP_SHARED, fd, ctypes.c_long(0)) != -1
os.close(fd)
if not os.fork():
    time.sleep(999)
"""


def test_programs_that_would_write_to_the_old_directory_are_named_before_anything_stops(app):
    m, d = app.machine, app.directory
    m.write("/root/mapper.py", MAPPER)
    m.sh(f"mkdir -p /run/bound '/run/a bind'; touch /run/file; mount --bind {d}/uploads '/run/a bind'")
    reasons = {
        beside(app, "bind", f"-p BindPaths={d}:/run/bound"): f"binds files of {d} at /run/bound",
        beside(app, "below", f"-p BindPaths={d}/uploads:/run/bound"): f"binds files of {d} at /run/bound",
        beside(app, "file", f"-p BindPaths={d}/app.db:/run/file"): f"binds files of {d} at /run/file",
        beside(app, "cwd", f"-p WorkingDirectory={d}/uploads"): f"has its working directory in {d}/uploads",
        beside(app, "map", script=f"python3 /root/mapper.py {d}/uploads/one"): f"has {d}/uploads/one open for writing",
    }
    before = app.machine_state()
    result = app.setup(f"--service {app.name}")
    refused(result, "would keep using the old files")
    advice = "If it belongs to the application, instead repeat this command with"
    assert set(result.err.splitlines()[:-1]) == {
        f"dqlitefs: this machine binds files of {d} at /run/a bind; run: umount '/run/a bind'",
        *(f"dqlitefs: {unit} {reason}; run: systemctl stop {unit}" for unit, reason in reasons.items()),
        *(f"  {advice} --service {app.name}.service --service {unit}" for unit in reasons),
    }
    assert app.machine_state() == before
    m.sh("\n".join(line.partition("run: ")[2] for line in result.err.splitlines()))
    assert "Warning" not in app.set_up("--dry-run")


def test_programs_that_lose_no_writes_get_at_most_a_warning(app):
    m, d = app.machine, app.directory
    m.sh(f"mkdir -p /run/bound {d}-other")
    warned = [
        beside(app, "reader", f"-p BindReadOnlyPaths={d}:/run/bound"),
        beside(app, "parent", "unshare --mount"),
    ]
    sandbox = beside(app, "sandbox", f"-p ProtectSystem=strict -p ReadWritePaths='{d} /run'")
    part = beside(app, "part", f"-p PartOf={app.name}.service -p Before={app.name}.service -p WorkingDirectory={d}")
    beside(app, "neighbour", f"-p BindPaths={d}-other:/run/bound")
    said = m.sh(f"cd {d}; dqlitefs setup . --service {app.name} | cat")
    assert {line.split()[1] for line in said.splitlines() if line.startswith("Warning")} == {*warned, "your"}
    assert all(f"systemctl restart {unit}" in said for unit in warned) and said.count(f"type: cd {d}\n") == 1
    assert m.run(f"systemctl is-active {part}").code
    m.sh(f"nsenter -m -t $(systemctl show -P MainPID {sandbox}) touch {d}/new; test -e {d}/new")

    late = beside(app, "late", f"-p BindPaths={d}:/run/bound")
    said = m.sh(f"cd {d}; dqlitefs setup . --undo; true")
    assert f"systemctl restart {late}" in said and said.endswith(f"type: cd {d}")
    app.assert_serves(False)


def test_unit_that_stops_after_the_application_is_awaited(app):
    ties = f"-p PartOf={app.name}.service -p Before={app.name}.service -p WorkingDirectory={app.directory}"
    beside(app, "part", f"{ties} -p 'ExecStop=sleep 3' -p 'ExecStopPost=cp uploads/one last'")
    app.set_up()
    assert app.machine.sh(f"cat {app.directory}/last") == "picture"


def test_application_may_only_start_and_stop_a_program_of_another_unit(app):
    m, wrapper, worker = app.machine, f"{app.name}-wrapper", f"{app.name}-worker"
    start = f"systemd-run --unit={worker} --service-type=exec -p StandardOutput=append:{app.directory}/log sleep 999"
    unit = f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={start}\nExecStop=systemctl stop {worker}\n"
    m.write(f"/etc/systemd/system/{wrapper}.service", unit)
    m.sh(f"systemctl stop {app.name}; systemctl start {wrapper}")
    app.must(f"--service {wrapper}")
    assert app.is_mounted()
    app.must("--undo")
    assert not app.is_mounted()


def test_writer_that_outlives_the_application_stops_the_move(app):
    late = f"systemd-run --unit={app.name}-late --service-type=exec --working-directory={app.directory} sleep 999"
    unit = f"/etc/systemd/system/{app.name}.service"
    app.machine.sh(f"cat >>{unit}; systemctl daemon-reload", f"[Service]\nExecStopPost=-+{late}\n")
    refused(app.setup(f"--service {app.name}"), f"systemctl stop {app.name}-late.service")
    assert app.machine.run(f"test -e {app.directory}.before-setup").code


def test_joining_machine_refuses_a_bind_that_would_miss_the_mount(machines, app):
    app.set_up()
    second = App(machines[1], like=app)
    second.machine.sh(f"mkdir -p /run/bound {app.directory}")
    unit = beside(second, "bind", "unshare --mount", f"mount --bind {app.directory} /run/bound")
    refused(second.join(app), f"systemctl stop {unit}")


def test_floating_address_of_another_cluster_is_not_taken_for_the_machines(app):
    beside(app, "address", script="dqlitefs address 10.0.0.100 & dqlitefs address --wait 10.0.0.100")
    assert "listen = 10.0.0.1:7000" in app.set_up("--dry-run")


@soak
def test_other_writers_stop_the_move_and_the_export(app):
    def writer():
        return f"systemd-run --unit=writer --service-type=exec -p StandardOutput=append:{app.directory}/log sleep 999"

    app.machine.sh(writer())
    refused(app.setup(f"--service {app.name}"), f"writer.service has {app.directory}/log open for writing")
    app.machine.sh("systemctl stop writer")
    app.set_up()
    app.machine.sh(writer())
    before = app.machine_state()
    refused(app.setup("--undo"), "run: systemctl stop writer.service")
    assert app.machine_state() == before
    app.machine.sh(f"systemctl stop writer; dqlitefs export {app.quoted} {app.quoted}.export")
    app.must()
    app.assert_serves(True)
    app.must("--undo")
    app.machine.sh(f"test -s {app.quoted}.export/app.db")


@soak
def test_undo_refuses_half_a_restore(app):
    app.set_up()
    app.machine.sh(f"dqlitefs backup {app.quoted} /srv/half.tar")
    restore = f"dqlitefs restore /srv/half.tar {app.quoted} --force"
    for number in itertools.count(1):
        assert was_killed(app.machine.run(f"{killed_at('connect', number)} {restore}"))
        if app.status()["maintenance"]:
            break
    for options in ("--undo", "--undo --force"):
        refused(app.setup(options), "half old and half new")
    app.machine.sh(restore)
    app.must("--undo")
    app.assert_serves(False)


@soak
def test_forced_undo_of_a_dead_node_promises_no_other_copy(app):
    app.set_up()
    folder = f"/run/systemd/system/{app.unit()}.d"
    app.machine.sh(f"mkdir -p {folder}; cat >{folder}/dead.conf", "[Service]\nExecStartPre=false\nRestart=no\n")
    app.machine.sh(f"systemctl daemon-reload; systemctl stop {app.unit()}")
    said = app.must("--undo --force")
    assert "keep it until" in said and "has not checked" in said, said
    assert "for you to delete" not in said and "are on the other machines" not in said, said
    app.must("--undo --force")
    assert app.machine.sh(f"stat -c %u:%g:%a {app.quoted}") == "0:0:755", "so a restore sets the owner"


@soak
def test_undo_without_a_data_directory_promises_no_data(app):
    app.set_up()
    app.machine.sh(f"systemctl stop {app.unit()}; rm -r /var/lib/dqlitefs/{app.instance}")
    result = app.setup("--undo")
    refused(result, "--force")
    assert "To undo it" not in result.err
    assert "has lost its data" in app.must("--undo --force")
    app.must("--undo --force")


@soak
def test_application_that_never_gets_healthy_is_no_success(app):
    app.machine.write(f"/srv/{app.name}.sh", "exit 7\n")
    result = app.setup(f"--service {app.name}")
    refused(result, "does not run on the mount")
    assert "it exited with code 7" in result.out and "is started" not in result.out


# Before each program that setup starts, and before and after each of its files gets its name; in four parts each.
EVERY_POINT = [
    pytest.param(call, range(first, 999, 4), marks=soak, id=f"{call}-{first}")
    for call in ("clone", "fsync")
    for first in (1, 2, 3, 4)
]


@pytest.mark.parametrize("call, numbers", EVERY_POINT)
def test_killed_setup_can_be_finished_or_undone(machines, call, numbers):
    app = App(machines[0]).start_with_data()
    kills = 0
    for number, finishes in ((number, finishes) for number in numbers for finishes in (False, True)):
        if not was_killed(app.setup(f"--service {app.name}", killed_at(call, number))):
            break
        kills += 1
        if finishes:
            app.set_up()
            app.assert_serves(True)
        if app.file("setup/{}.json").exists():
            app.must("--undo")
        app.assert_serves(False)
        app.machine.sh(f"rm -rf {app.quoted}.before-setup* /var/lib/dqlitefs/*.before-undo*")
    assert kills >= 2


@pytest.mark.parametrize("call, numbers", EVERY_POINT)
def test_killed_undo_can_be_finished(app, call, numbers):
    rows = ["old"]
    for number in numbers:
        app.set_up()
        rows.append(f"row{number}")
        app.sql(f"INSERT INTO t VALUES('{rows[-1]}')")
        is_killed = was_killed(app.setup("--undo", killed_at(call, number)))
        if app.file("setup/{}.json").exists():
            app.must("--undo")
        app.assert_serves(False, rows)
        app.assert_nothing_is_left()
        if not is_killed:
            break
    assert len(rows) > 2


@soak
@pytest.mark.parametrize("number", range(10, 25, 2))
def test_boot_in_the_middle_of_setup_starts_no_empty_application(app, number):
    assert was_killed(app.setup(f"--service {app.name}", killed_at("fsync", number)))
    app.machine.cut_power()
    app.machine.boot()
    if app.pid():
        wait("it serves its data", lambda: app.sql("SELECT x FROM t") == ["old"])
    app.set_up()
    app.assert_serves(True)


def test_without_systemd_the_commands_are_printed(directory):
    (directory / "my app").mkdir()
    script = 'mount -t tmpfs x /run; mount -t tmpfs x /etc; "$@"; code=$?; '
    script += 'find /run /etc -type f ! -path "/run/mount/*" >&2; exit $code'
    words = ["setup", directory / "my app", "--container", "app", "--listen", "127.0.0.1"]
    result = run(["unshare", "--mount", "--net", "sh", "-c", script, "-", PROGRAM, *words])
    refused(result, "setup needs systemd")
    assert len(result.err.splitlines()) == 1, "a file was written"
    commands = [shlex.split(line, comments=True) for line in result.out.splitlines()]
    assert [c[1] for c in commands if c[:1] == ["dqlitefs"]] == ["secret", "mount", "import", "run"]
    assert ["dqlitefs", "import", f"{directory}/my app.before-setup", f"{directory}/my app"] in commands


# ---- several machines ----------------------------------------------------------------------------


def test_machines_join_and_leave_with_one_live_copy(machines, app):
    m1, m2 = machines[:2]
    assert "has one machine" in app.set_up("--archive /srv/archive")
    invitation = app.invitation()
    refused(app.join(app, "--health true"), "comes from the invitation", 2)
    refused(m2.run("dqlitefs setup --join -", "hello"), "no invitation")
    refused(m2.run(f"dqlitefs setup --join='{invitation}'"), "standard input")
    garbled = invitation[:90] + invitation[90:98].swapcase() + invitation[98:]
    refused(m2.run("dqlitefs setup --join -", garbled), "damaged")
    refused(m2.run("dqlitefs setup --join -", invitation), f"no unit {app.name}.service")
    refused(App(m2, like=app, user="other").join(app), f"runs as user 1001 here, but as {USER}")

    m2.sh("dqlitefs setup --join - --role=tiebreaker", invitation)
    assert [member["tiebreaker"] for member in app.status()["members"]] == [False, True]
    assert "has left the cluster" in m2.sh(f"dqlitefs setup {app.quoted} --undo")

    second = App(m2, like=app)
    m2.sh(f"systemctl daemon-reload; echo own >{app.quoted}/own; ip route add prohibit 10.0.0.1")
    result = second.join(app, "--listen 10.0.0.2")
    m2.sh("ip route del prohibit 10.0.0.1")
    refused(result, "firewall")
    pasted = "\ufeff$ cat invitation\r\n" + "".join(f">\u00a0  {line} \r\n\r\n" for line in invitation.splitlines())
    said = m2.sh("dqlitefs setup --join - --verbose", pasted)
    assert "can take over on this machine" in said
    assert "stops if either fails" in said and "--role=tiebreaker" in said
    assert "stops if either fails" in m1.sh(f"dqlitefs status {app.quoted}")
    assert m2.sh(f"ls {app.quoted}.before-setup; test ! -e {app.quoted}/own") == "own"

    second.must("--health false")
    refused(app.join(second), "--health fails")
    assert "newer options" in second.join(app).out
    assert "health = false" in second.file("run/{}.conf").read_text()
    second.must("--health ''")
    app.sql("INSERT INTO t VALUES('new')")

    said = app.must("--undo")
    assert "has left the cluster" in said
    by_hand = said.splitlines()[-1].strip()
    assert by_hand.startswith("rm ") and by_hand in m1.sh(f"systemctl cat {app.name}")
    assert by_hand in m1.sh("sh -s remove", (TOP / "packaging/debian/postrm").read_text())
    wait("the second machine has taken over", lambda: second.starts()[-1] == "m2")
    m1.sh(f"systemctl start {app.name}")
    assert not app.pid() and not app.is_mounted()
    assert "plain directory" in second.must("--undo")
    second.assert_serves(False, ["old", "new"])
    m2.sh("dqlitefs restore /srv/archive /srv/restored; chown app /srv/restored")
    assert second.sql("SELECT x FROM t", "/srv/restored") == ["old", "new"]
    m1.sh(f"{by_hand}; systemctl start {app.name}")
    assert m1.sh(f"systemctl show -P ConditionResult {app.name}") == "yes"
    assert "second instance" in app.must("--undo --force")
    for copy in (app, second):
        copy.assert_nothing_is_left()


@soak
def test_undo_refuses_while_the_application_or_the_majority_would_be_lost(machines, app):
    app.set_up()
    tiebreaker, _ = joined(machines[2], app, "--role=tiebreaker")
    refused(app.setup("--undo"), "run --undo on the others first")
    second, said = joined(machines[1], app)
    assert UNTRIED in said
    assert "NOT READY" not in app.machine.sh(f"dqlitefs status {app.quoted}")
    app.sql("INSERT INTO t VALUES('new')")
    wait("the second machine has it", lambda: second.sql("SELECT x FROM t") == ["old", "new"])
    tiebreaker.machine.sh(f"systemctl stop {app.unit()}")
    refused(second.setup("--undo"), "10.0.0.3:7000 does not answer")
    assert "no connection to 10.0.0.3:7000" in app.machine.sh(f"dqlitefs status {app.quoted}")
    assert "were not told" in app.must("--undo --force")
    result = second.setup("--undo")
    refused(result, "no majority")
    second.machine.sh("\n".join(line for line in result.err.splitlines() if line.startswith("  ")))
    second.must("--undo")
    second.assert_serves(False, ["old", "new"])


@soak
def test_removed_machine_returns_as_its_status_advises(machines, app):
    app.set_up()
    second, _ = joined(machines[1], app)
    app.machine.sh(f"dqlitefs member remove {app.quoted} {second.status()['address']}")
    wait("it knows", lambda: "with --undo" in second.machine.run(f"dqlitefs status {app.quoted}").out)
    refused(second.join(app), "was removed from the cluster")
    second.must("--undo")
    assert second.join(app).code == 0
    assert second.sql("SELECT x FROM t") == ["old"]


@soak
def test_changed_options_reach_the_others_and_a_machine_can_join_again(machines, app):
    app.set_up()
    second, _ = joined(machines[1], app)
    third, _ = joined(machines[2], app)
    said = app.must("--address 10.0.0.100")
    assert "new options" in said and "may fail now" not in said
    assert second.join(app).code == 0
    assert "10.0.0.100" in second.file("address/{}.conf").read_text()
    assert "nothing needed a change" in app.join(second).out
    third.must("--undo")
    refused(third.setup(), "has left the cluster")
    assert was_killed(third.join(app, prefix=killed_at("fsync", 10)))
    third.must("--undo")
    third.machine.sh(f"systemctl start {app.name}")
    assert not third.pid(), "an attempt to join again leaves the application held"
    assert UNTRIED in third.join(app).out
    app.must("--address ''")
    assert not app.file("address/{}.conf").exists()
    assert "10.0.0.100" not in app.machine.sh("ip address")


@soak
def test_killed_join_and_killed_leaving_can_be_finished(machines, app):
    app.set_up()
    second = App(machines[1], like=app)
    for number in itertools.count(1):
        is_killed = was_killed(second.join(app, prefix=killed_at("fsync", number)))
        if number % 2 or not second.file("setup/{}.json").exists():
            assert second.join(app).code == 0
            was_killed(second.setup("--undo", killed_at("fsync", (number + 1) // 2)))
        second.must("--undo --force")
        assert len(app.status()["members"]) == 1 and not second.pid()
        if not is_killed:
            break
    app.assert_serves(True)


@soak
def test_first_machine_joins_again_after_the_loss_of_its_data_directory(machines, app):
    app.set_up()
    second, _ = joined(machines[1], app)
    joined(machines[2], app, "--role=tiebreaker")
    app.sql("INSERT INTO t VALUES('new')")
    app.machine.sh(f"systemctl stop {app.unit()}; rm -r /var/lib/dqlitefs/{app.instance}")
    refused(app.machine.run(f"dqlitefs mount {app.quoted} --config /etc/dqlitefs/{app.instance}.conf"), "setup --join")
    refused(app.setup(), "run setup with --join")
    assert app.join(second).code == 0
    wait("it has the data", lambda: app.sql("SELECT x FROM t") == ["old", "new"])


@soak
def test_only_the_archive_of_another_cluster_is_warned_of(machines, app):
    archive = f"--archive /srv/{app.name}-archive"
    app.set_up(archive)
    for _ in range(2):
        second, said = joined(machines[1], app)
        assert "Warning" not in said
        assert "archive is still in" in second.must("--undo")
    assert f"archive is still in /srv/{app.name}-archive: move it away on every machine" in app.must("--undo")
    said = app.set_up(archive)
    assert "had files before setup" in said and "'status --check=strict' fails" in said
    assert "archive of another cluster" in joined(machines[1], app)[1]
    app.must("--archive ''")
    assert "archive of another cluster" in app.must(archive)


@soak
def test_data_from_before_a_recovery_is_refused_with_the_remedy(machines, app):
    app.set_up(f"--archive /srv/{app.name}-archive")
    second, _ = joined(machines[1], app)
    recover = f"dqlitefs recover --data /var/lib/dqlitefs/{app.instance} --yes"
    refused(app.machine.run(recover), "systemctl stop")
    app.machine.sh(f"systemctl stop {app.unit()}; {recover}; systemctl start {app.unit()}")
    app.must()
    wait("it is rejected", lambda: second.status()["why_no_leader"])
    result = second.join(app)
    refused(result, "previous cluster's data")
    second.machine.sh("\n".join(line for line in result.err.splitlines() if line.startswith("  ")))
    result = second.join(app)
    assert result.code == 0 and "Warning" not in result.out, result
    assert second.sql("SELECT x FROM t") == ["old"]


@soak
@pytest.mark.parametrize("keeps_old", [False, True])
def test_machines_that_return_after_a_recovery_wait_for_a_choice(machines, app, keeps_old):
    def paste(member, text, subcommand):
        return member.machine.sh(next(line for line in text.splitlines() if f"dqlitefs member {subcommand}" in line))

    def choose(member, subcommand):
        return paste(member, member.machine.sh(f"dqlitefs status {app.quoted}"), subcommand)

    app.set_up()
    survivor, third = (joined(machine, app)[0] for machine in machines[1:])
    lost, everyone = (app, third), (app, third, survivor)
    for member in everyone:
        member.machine.sh(f"systemctl stop {app.unit()}")
    survivor.machine.sh(f"dqlitefs recover --data /var/lib/dqlitefs/{app.instance} --yes; systemctl start {app.unit()}")
    wait("the application runs", survivor.pid)
    survivor.sql("INSERT INTO t VALUES('new')")
    for member in lost:
        member.machine.sh(f"systemctl start {app.unit()}")
        assert wait("it finds the successor", lambda member=member: member.status()["split"])["waits"]
    survivor.machine.sh(f"systemctl restart {app.unit()}")  # its `join` names the old cluster
    assert not app.pid() and not third.pid()

    if keeps_old:
        paste(survivor, choose(third, "remove"), "rejoin")
    else:
        for member in lost:
            choose(member, "rejoin")
    states = ["running", "standby", "standby"]
    wait("failover is ready", lambda: sorted(entry["state"] for entry in app.status()["application"]) == states)
    for member in everyone:
        member.must()
        assert member.sql("SELECT x FROM t") == (["old"] if keeps_old else ["old", "new"])


@soak
def test_failing_upload_is_no_success(app):
    refused(app.setup(f"--service {app.name} --archive-command false"), "the archive")
    app.assert_serves(False)
    app.must("--archive-command true")
    app.must("--archive ''")
    assert not app.status()["archivers"]


@soak
def test_mode_all_runs_the_application_everywhere(machines, app):
    app.set_up("--mode=all --mount-option 'local=*.log' --mount-option xattrs")
    second, _ = joined(machines[1], app)
    wait("both have committed", lambda: {"m1", "m2"} <= set(second.starts()))
    assert app.pid() and second.pid() and second.status()["mode"] == "all"
    app.must("--undo")
    second.must("--undo")
    second.assert_serves(False)


@soak
@pytest.mark.parametrize("kind", ["share", "upload"])
def test_archive_continues_after_the_loss_of_the_leader(machines, app, kind):
    """The test merges the machines' /srv/KIND as a common store would. ramfs stands for a network file system."""
    store = f"/srv/{kind}"
    for machine in machines:
        machine.sh(f"mkdir {store}; mount -t ramfs x {store}")
    app.set_up(f"--archive {store}" if kind == "share" else f"--archive-command 'cp \"$1\" {store}'")
    others = [joined(machine, app)[0] for machine in machines[1:]]
    for copy in others:
        wait("the archive has a base", lambda copy=copy: copy.status()["archives"][0]["until"])
    # Only the first machine archives the commits from before the others' bases.
    app.sql("CREATE TABLE after_the_bases(x)")
    shared_from = app.status()["commit_index"]
    wait("its archive reaches their bases", lambda: app.status()["archives"][0]["index"] >= shared_from)
    app.sql("INSERT INTO t VALUES('before')")
    stored = [app.machine.sh(f"tar -c -C {store} . | base64")]
    app.machine.cut_power()
    try:
        (leader,) = wait("another machine runs it", lambda: [copy for copy in others if copy.pid()])
        leader.sql("INSERT INTO t VALUES('after')")
        index = leader.status()["commit_index"]
        for copy in others:
            wait("the archive has it", lambda copy=copy: copy.status()["archives"][0]["index"] >= index)
            stored.append(copy.machine.sh(f"tar -c -C {store} . | base64"))
        for files in stored:
            leader.machine.sh(f"mkdir -p {store}-all; base64 -d | tar -x -C {store}-all", files)
        source = f"{store}-all" + (f"/{leader.machine.address}_7000" if kind == "share" else "")
        leader.machine.sh(f"dqlitefs restore {source} --check; dqlitefs restore {source} {store}-restored")
        leader.machine.sh(f"chown app {store}-restored")
        assert leader.sql("SELECT x FROM t", f"{store}-restored") == ["old", "before", "after"]
    finally:
        app.machine.boot()


@soak
def test_join_through_a_firewall_that_is_open_one_way_is_no_success(machines, app):
    app.set_up()
    second, rule = App(machines[1], like=app), "to 10.0.0.2 ipproto 6 dport 7000 prohibit"
    app.machine.sh(f"ip rule add {rule}")
    try:
        result = second.join(app)
    finally:
        app.machine.sh(f"ip rule del {rule}")
    refused(result, "firewall")
    assert "as before setup" in result.out and "remove it there" in result.out
    app.sql("INSERT INTO t VALUES('new')")
    assert second.join(app).code == 0
    assert second.sql("SELECT x FROM t") == ["old", "new"]


@soak
def test_terminal_is_asked_and_ctrl_c_undoes_the_setup(machines, app):
    def typed(machine, arguments, *parts):
        return machine.sh(f"python3 -c {shlex.quote(TYPIST)} dqlitefs setup {arguments}", json.dumps(parts))

    app.machine.sh("ip address add 192.0.2.1/24 dev host0")
    verbosely = f"{app.quoted} --service {app.name} --verbose"
    said = typed(app.machine, verbosely, ("reach (", "10.0.0.1\n"), ("- wait", "\3"))
    app.machine.sh("ip address del 192.0.2.1/24 dev host0")
    assert "interrupted at the step: wait until" in said and said.endswith("exit -2")
    app.assert_serves(False)
    app.must("--health true")

    second, paste = App(machines[1], like=app), ("Paste", app.invitation().replace("\n", "\r\n"))
    before = second.machine_state()
    said = typed(second.machine, "--join -", paste, ("[y/N]", "\n"))
    assert said.index("health           true") < said.index("nothing was changed")
    assert second.machine_state() == before
    assert typed(second.machine, "--join -", paste, ("[y/N]", "y\n")).endswith("exit 0")
    assert second.sql("SELECT x FROM t") == ["old"]


@soak
@pytest.mark.parametrize("form, engine", [("podman", "podman"), ("compose", "docker")])
def test_undo_gives_a_container_its_data_and_its_restart_policy_back(directory, form, engine):
    with booted_machines(directory, Stock("trixie"), 1) as (m,):
        install(directory / "usr")
        run(["cp", "-a", directory / "usr", m.root / "root"])
        m.sh("cp -a /root/usr /")
        fossil_site.install(m, form)
        fossil_site.start_with_data(m, form)
        policy = engine + " inspect -f '{{.HostConfig.RestartPolicy.Name}}' " + f"$({engine} ps -q)"
        before, options = m.sh(policy), fossil_site.FORMS[form].options
        refused(m.run(f"mkdir /srv/other; dqlitefs setup /srv/other {options}"), "does not bind /srv/other")
        m.sh(f"dqlitefs setup /var/lib/app {options}")
        assert m.sh(policy) != before
        removal = m.sh("sh -s remove", (TOP / "packaging/debian/postrm").read_text())
        assert f"{engine} update --restart {before} " in removal
        fossil = f"HOME=/tmp USER=app setpriv --reuid={USER} fossil"
        m.sh(f"echo text | {fossil} wiki create mounted -R {fossil_site.REPOSITORY}")
        m.sh("dqlitefs setup /var/lib/app --undo")
        assert m.sh(policy) == before and m.run("findmnt /var/lib/app").code == 1
        wait("the site has the page", lambda: "mounted" in m.run("curl -s 127.0.0.1:8080/wcontent").out)


@soak
@pytest.mark.parametrize("engine", ["podman", "docker"])
def test_second_container_is_named_and_reaches_the_current_files_by_the_printed_commands(directory, engine):
    with booted_machines(directory, Stock("trixie"), 1) as (m,):
        install(directory / "usr")
        run(["cp", "-a", directory / "usr", m.root / "root"])
        m.sh("cp -a /root/usr /; mkdir -p /srv/site/app /srv/wrapped")
        m.import_image(engine, "localhost/box", ["/usr/bin/sleep", "/usr/bin/touch"], ["/usr/bin/sleep", "999"])
        start = f"{engine} run --init --network none"
        for name, bound in ("app", "/srv/site/app"), ("cron", "/srv/site/app"), ("above", "/srv/site"):
            m.sh(f"{start} -d --name {name} -v {bound}:{bound} localhost/box")

        def both_write(name):
            for container in "cron", "above":
                path = f"/srv/site/app/{container}-{name}"
                m.sh(f"{engine} restart {container}; {engine} exec {container} /usr/bin/touch {path}; test -e {path}")

        setup = "dqlitefs setup /srv/site/app"
        result = m.run(f"{setup} --container app")
        refused(result, f"the container cron binds files of /srv/site/app at /srv/site/app; run: {engine} stop cron")
        assert result.err.count("run: ") == 1 and len(m.sh(f"{engine} ps -q").split()) == 3
        assert f"run: {engine} restart above" in m.sh(f"{engine} stop cron; {setup} --container app")
        both_write("mounted")
        said = m.sh(f"{setup} --undo")
        assert f"{engine} restart cron" in said and f"{engine} restart above" in said and "restart app" not in said
        both_write("plain")

        unit = f"[Service]\nExecStart={start} --label wrapped -v /srv/wrapped:/data localhost/box\n"
        m.write("/etc/systemd/system/wrapper.service", unit)
        m.sh("systemctl start wrapper")
        wait("the unit's container runs", lambda: m.sh(f"{engine} ps -q --filter label=wrapped"))
        m.sh("dqlitefs setup /srv/wrapped --service wrapper")
