"""Which options of `dqlitefs setup` are current, and what a second cluster on a machine may take."""

import json

import former
import pytest
from conditions import provokes
from debian import TOP
from small_app import SCRIPT, App, hold_transaction, joined, machines_for_setup, refused, stop_all, wait

soak = pytest.mark.soak
ROWS = ("options-differ", "tiebreaker-options-differ", "setup-unfinished")


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines, request):
    yield App(machines[0], f"/srv/my-{request.node.name[:16]} app").start_with_data()
    stop_all(machines)


def expect(members, **rows):
    """Waits until every member shows just these rows, such as m2="options-differ". Returns the entries by machine."""

    def shown(member):
        status = member.status()
        found = {f"m{c['address'].split(':')[0][-1]}": c for c in status["conditions"] if c["name"] in ROWS}
        has_heard = sum("options" in facts for facts in status["facts"].values()) >= len(members)
        return has_heard and {name: c["name"] for name, c in found.items()} == rows and [found]

    return [wait(f"{member.machine} shows {rows}", lambda member=member: shown(member)) for member in members][0][0]


def paste(entry, member, source):
    """Runs the remedy. Like ssh, its stand-in passes the words to a shell."""
    member.machine.write(f"/root/{source.instance}.invitation", source.invitation())
    ssh = f"""ssh() {{ test "$1" = root@10.0.0.{source.machine.name[1:]}; shift
        sh -c "$(printf %s "$*" | sed s,/etc/dqlitefs/setup,/root,)"; }}"""
    member.machine.sh(f"{ssh}\n{entry['command']}")


def edit_record(member, **keys):
    record = member.file("setup/{}.json")
    record.write_text(json.dumps(json.loads(record.read_text()) | keys))


@provokes("options-differ")
def test_difference_shows_everywhere_and_the_latest_setup_wins(machines, app):
    app.set_up()
    second, _ = joined(machines[1], app)
    both = app, second
    expect(both)

    edit_record(second, changed="9000000000")  # as after a change under a clock that is far ahead
    second.must("--health 'false hunter2'")
    expect(both, m1="options-differ")
    assert "hunter2" not in json.dumps(second.status())
    assert "--keep-options" in second.join(app).out

    assert "need the new options" in app.must("--health ''")
    paste(expect(both, m2="options-differ")["m2"], second, app)
    expect(both)
    assert "health" not in second.file("run/{}.conf").read_text()
    assert "nothing needed a change" in second.must("--health ''")


@soak
@provokes("tiebreaker-options-differ")
def test_mistake_of_a_dead_machine_is_taken_back(machines, app):
    app.set_up()
    second, _ = joined(machines[1], app)
    third, _ = joined(machines[2], app, "--role=tiebreaker")
    everyone = app, second, third
    second.must("--health false")
    expect(everyone, m1="options-differ", m3="tiebreaker-options-differ")
    assert app.status()["failover_ready"] is False

    second.machine.cut_power()
    wait("it is missed", lambda: len(app.status()["facts"]) == 2)
    third.machine.sh(expect((app, third), m1="options-differ", m3="tiebreaker-options-differ")["m3"]["command"])
    expect((app, third))
    second.machine.boot()
    wait("it has mounted", second.is_mounted)
    # The revision in the first machine's record is older than the mistake, but its options are current.
    assert "newer options" in app.join(second).out
    paste(expect(everyone, m2="options-differ")["m2"], second, app)
    expect(everyone)


@soak
@provokes("setup-unfinished")
def test_failed_option_does_not_become_current_and_a_change_needs_a_leader(machines, app):
    app.set_up()
    second, _ = joined(machines[1], app)
    refused(second.setup("--archive-command false"), "does not work")
    expect((app, second))
    second.machine.sh(f"""dqlitefs setup {app.quoted} --archive-command false --verbose >/root/said 2>&1 &
        until grep -q 'wait until' /root/said; do kill -0 $!; sleep 0.01; done; kill -KILL $!; wait""")
    second.machine.sh(f"systemctl restart {app.unit()}")
    expect((app, second), m2="setup-unfinished")
    assert second.join(app).code == 0
    expect((app, second))
    assert not second.status()["archivers"]

    second.machine.sh(f"systemctl stop {app.unit()}")
    wait("the leader is lost", lambda: app.status()["why_no_leader"])
    before = app.file("setup/{}.json").read_text()
    refused(app.setup("--failover-after 9"), "reaches no leader")
    assert app.file("setup/{}.json").read_text() == before


@soak
def test_archive_whose_archiver_never_started_is_changed_or_undone(app):
    app.machine.sh("mkdir /srv/full; mount -t tmpfs -o nr_inodes=1 full /srv/full")
    refused(app.setup(f"--service {app.name} --archive /srv/full/archive"), "does not work")
    app.must(f"--archive /srv/{app.name}-archive")
    expect([app])
    refused(app.setup("--archive /srv/full/archive"), "does not work")
    expect([app])
    app.must("--undo")
    app.assert_serves(False)


def test_second_cluster_takes_nothing_of_a_stopped_first(app):
    m = app.machine
    m.sh("mkdir /srv/archives /srv/readonly; mount -t tmpfs -o ro disk /srv/readonly")
    app.set_up("--address 10.0.0.100 --archive /srv/archives/first --archive-command true")
    other = App(m).start_with_data()
    refused(other.setup(f"--service {other.name} --listen 10.0.0.100"), "is the floating address of")
    m.sh(f"systemctl stop 'dqlitefs-*@*'; systemctl stop {app.unit()}")
    for options, words in {
        "--listen 10.0.0.1:7000": "belongs to the cluster of",
        "--http 0.0.0.0:7080": "belongs to the cluster of",
        "--address 10.0.0.101,10.0.0.100/24": "is the floating address of",
        "--archive /srv/archives": "a directory of its own",
        "--archive /srv/archives/first/": "a directory of its own",
        "--archive /srv/archives/first/second": "a directory of its own",
        "--archive-command true": "has the same --archive-command",
        "--archive /srv/readonly/archive": "Read-only",
    }.items():
        refused(other.setup(f"--service {other.name} {options}"), words)
    other.assert_nothing_is_left()
    said = other.set_up("--archive /srv/archives/first2 --address 10.0.0.10 --dry-run")
    assert "listen = 10.0.0.1:7001" in said and "http = 10.0.0.1:7081" in said


def test_mode_all_alone_gives_only_the_mount(machines):
    first = App(machines[0], "/var/lib/dqlite")
    refused(first.setup("--mode=all --health true"), "without an application", 2)
    first.must("--mode=all --dry-run")
    assert "Warning" not in first.must("--mode=all")
    second, said = joined(machines[1], first)
    assert "stops if either fails" in said
    assert not second.file("run/{}.conf").exists()
    later = second.machine.sh(f"systemctl show -P Before {second.unit()}").split()
    assert {"docker.service", "remote-fs.target"} <= set(later)
    assert "no files to copy" in first.machine.sh("dqlitefs app sync /var/lib/dqlite")
    second.machine.sh("sqlite3 -cmd '.timeout 60000' /var/lib/dqlite/app.db 'CREATE TABLE t AS SELECT 7'")

    first.must("--undo")
    refused(first.machine.run("mkdir /var/lib/dqlite/app"), "not permitted")
    first.must("--undo --force")
    first.machine.sh("rmdir /var/lib/dqlite")
    second.must("--undo")
    assert second.sql("SELECT * FROM t") == ["7"]
    for app in first, second:
        app.assert_nothing_is_left()


def test_application_is_added_to_a_mount_and_outlives_new_options(machines, app):
    app.machine.sh(f"systemctl stop {app.name}")
    fails_when_held = f"if test -e /etc/systemd/system/{app.name}.service.d/zz-dqlitefs.conf; then exit 1; fi\n"
    app.machine.write(f"/srv/{app.name}.sh", fails_when_held + SCRIPT)
    assert f"setup {app.quoted} --service UNIT" in app.must("--mode=all")
    second, _ = joined(machines[1], app)
    both = app, second
    app.machine.sh(f"systemctl start {app.name}")
    daemons = [each.status()["pid"] for each in both]

    refused(app.setup("--service missing"), "no unit missing.service")
    refused(app.setup(f"--service {app.name} --mode=single"), "--mode all, which cannot change")
    refused(app.setup(f"--service {app.name}"), "takes its changes back")
    assert app.pid() and not app.status()["application_expected"]
    assert "zz-dqlitefs" not in app.machine.sh(f"systemctl show -P DropInPaths {app.name}")

    app.machine.write(f"/srv/{app.name}.sh", SCRIPT)
    assert "restarts once" in app.set_up()
    assert second.join(app).code == 0
    for each in both:
        each.assert_serves(True)
    assert [report["state"] for report in second.status()["application"]] == ["running"] * 2
    assert [each.status()["pid"] for each in both] == daemons
    refused(app.setup(f"--drop {app.name}"), "would leave no application", 2)

    instances = [each.pid() for each in both]
    conf = second.file("{}.conf")
    conf.write_text(conf.read_text() + "zone = attic\n")
    assert "restart" not in app.must("--mount-option 'local=*.log'")
    assert second.join(app).code == 0
    second.machine.sh(f"touch {app.quoted}/own.log {app.quoted}/shared")
    assert app.machine.sh(f"ls {app.quoted}/*.log {app.quoted}/shared || true") == f"{app.directory}/shared"
    assert conf.read_text().endswith("zone = attic\n")

    app.must("--notify true")
    app.machine.sh("cd /usr/sbin; cp dqlitefs new; mv new dqlitefs")
    app.machine.sh(app.machine.sh("sh", (TOP / "packaging/debian/postinst").read_text()).splitlines()[-1])
    for unit in app.unit(), app.unit("dqlitefs-notify"):
        program = f"readlink /proc/$(systemctl show -P MainPID {unit})/exe"
        wait("it runs the new program", lambda: app.machine.sh(program) == "/usr/sbin/dqlitefs")
    assert [each.pid() for each in both] == instances
    assert [each.status()["pid"] for each in both] == daemons


def test_new_mount_option_leaves_no_unnamed_service_stopped(app):
    m = app.machine
    m.sh(f"systemctl stop {app.name}")
    app.must("--mode=all")
    proxy = f"[Unit]\nRequires={app.name}.service\n[Service]\nExecStart=sleep 1d\n"
    m.write("/etc/systemd/system/proxy.service", proxy)
    m.sh("systemctl start proxy")
    wait("the application has opened its database", lambda: len(app.starts()) == 2)
    before = app.pid(), app.file("{}.conf").read_text()

    refused(app.setup("--mount-option log-size=1"), "is unchanged")
    hold_transaction(app)
    said = app.setup("--mount-option 'local=*.log'")
    refused(said, "is in a transaction")
    assert "previous options are in effect again" in said.out
    refused(app.setup("--mount-option o=noexec"), "systemctl stop holder.service")
    assert (app.pid(), app.file("{}.conf").read_text()) == before
    m.sh("systemctl stop holder")

    app.must("--mount-option 'local=*.log'")
    assert app.pid() == before[0]
    assert f"{app.name}.service restarts with the node" in app.must("--mount-option o=noexec")
    wait("the application has written again", lambda: len(app.starts()) == 3)
    m.sh(f"systemctl is-active proxy; findmnt -O noexec {app.quoted}")


def test_mount_alone_maps_users_by_name(machines):
    """`early` owns a file before setup, `late` only afterwards, and the second machine lacks `gone`."""
    first = App(machines[0], "/srv/owned")
    accounts = {"early": 901, "late": 902, "gone": 903}, {"late": 901, "early": 902, "guest": 903}
    for machine, ids in zip(machines, accounts):
        for name, number in ids.items():
            machine.sh(f"groupadd -g {number} {name}; useradd -M -u {number} -g {number} {name}")
    first.machine.sh("mkdir /srv/owned; cd /srv/owned; touch early gone; chown early: early; chown gone: gone")
    first.must("--mode=all")
    second, said = joined(machines[1], first)
    assert "Warning" not in said
    first.machine.sh("install -o late -g late /dev/null /srv/owned/late")
    look = "cd /srv/owned; stat -c %U:%G early late gone"
    expected = ["early:early", "late:late", "UNKNOWN:UNKNOWN"]
    assert wait("the file has arrived", lambda: second.machine.sh(look)).split() == expected
    first.must()  # the invitation gets the new member
    for said in first.must("--mode=all --verbose"), second.must("--verbose"):
        assert "nothing needed a change" in said, said
    second.machine.sh("groupadd -g 904 gone; useradd -M -u 904 -g 904 gone")
    second.must()
    assert wait("the node serves", lambda: second.machine.sh(look)).split() == [*expected[:2], "gone:gone"]

    # A cluster that has begun without names keeps its numbers, here that of a container's user.
    shared = App(machines[0], "/srv/shared")
    shared.machine.sh(f"mkdir /var/lib/docker; {shared.command('--mode=all')}; rmdir /var/lib/docker")
    shared.machine.sh("install -d -o 901 /srv/shared/app")
    assert "nothing needed a change" in shared.must("--mode=all")
    stop_all(machines)


def test_previous_release_refuses_to_join_a_new_cluster_in_its_checks(app):
    app.set_up()
    app.assert_serves(True)
    assert "nothing needed a change" in app.set_up()
    old = app.machine.copy(former.program())
    refused(app.machine.run(f"{old} setup --join - --dry-run", app.invitation()), "install the same release")


def test_database_that_would_stay_behind_is_refused_until_it_is_left(app):
    m, other = app.machine, f"/srv/{app.name}-orders"
    m.write(f"/srv/{app.name}.sh", f"exec 3<>{other}/orders.db\n{SCRIPT}")
    m.sh(f"mkdir {other}; sqlite3 {other}/orders.db 'CREATE TABLE t(x)'; chown -R app {other}")
    m.sh(f"systemctl restart {app.name}")
    wait("it has started again", lambda: len(app.starts()) > 1)
    before = app.machine_state()
    for option in "", "--dry-run":
        refused(app.setup(f"--service {app.name} {option}"), f"--directory {other}  or  --leave {other}/orders.db")
    assert app.machine_state() == before
    assert "Warning" not in app.set_up(f"--leave {other}/orders.db")
    app.assert_serves(True)


def test_address_with_a_prefix_may_lose_its_claim(app):
    app.set_up("--address 10.0.0.100/24 --claim true")
    app.must("--claim '' --dry-run")
    refused(app.setup("--claim '' --address 192.0.2.7/24"), "so it needs --claim")


def test_what_works_only_in_the_operators_shell_is_refused(app):
    machine = app.machine
    machine.sh("mkdir -p /root/bin '/srv/a$$b' '/srv/a${b}'; cp /bin/true /root/bin/check")
    before, shell = app.machine_state(), "cd /root/bin; PORT=80 PATH=$PATH:/root/bin"
    refused(app.setup(f"--service {app.name} --health ./check", shell), "write /root/bin/check instead")
    health = """--health 'check || test -e check || test "$PORT"'"""
    refused(app.setup(f"--service {app.name} {health}", shell), "without your shell's variables")
    refused(app.setup(f"--service {app.name} --health 'sleep 600' --health-timeout 0.2"), "fails or hangs")
    refused(app.setup(f"""--service {app.name} --health '["CMD", "true"]'"""), "as a JSON array of strings")
    for name in ("a$$b", "a${b}"):
        refused(machine.run(f"dqlitefs setup '/srv/{name}' --service {app.name}"), "systemd would expand")
    assert app.machine_state() == before
    machine.sh("systemctl set-environment 'SITE=a b'")
    app.set_up("""--dry-run --health 'test "$SITE" = "a b"'""")
    assert "your shell stands in" in machine.sh(
        f"""cd {app.quoted}; dqlitefs setup . --service {app.name} --health '["true"]' 2>&1; true"""
    )
