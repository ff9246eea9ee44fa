"""What `dqlitefs setup` finds out while the application still runs: about its files, and about the units around it."""

import os

import pytest
from access_lists import set_list
from small_app import USER, App, joined, machines_for_setup, refused, stop_all, wait
from typist import typed

OLD = "sqlite3 old 'CREATE TABLE t(x); INSERT INTO t SELECT randomblob(900) FROM generate_series(1, 99)'"
ZEROS = "dd if=/dev/zero conv=notrunc status=none"
DAEMON = "[Service]\nExecStart=/usr/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
TIMER = "[Timer]\nOnActiveSec=1d\n[Install]\nWantedBy=timers.target\n"


@pytest.fixture(scope="module")
def machines(module_directory):
    with machines_for_setup(module_directory) as machines:
        yield machines


@pytest.fixture
def app(machines):
    yield App(machines[0]).start_with_data()
    stop_all(machines)


def outside(app, name=""):
    """The path of one of the application's files from outside of its machine, before the setup."""
    return f"{app.machine.root}{app.directory}/{name}"


def refused_while_it_runs(app, words, options=""):
    before = app.machine_state()
    for kind in "--dry-run", "":
        refused(app.setup(f"--service {app.name} {options} {kind}"), words)
    assert app.machine_state() == before


def test_damaged_databases_and_attributes_are_carried_there_and_back(machines, app):
    app.machine.sh(f"""cd {app.quoted}; {OLD}; head -c 40960 old >cut.bak; cp old pages.bak; mv old schema.bak
        {ZEROS} of=pages.bak bs=4096 seek=5 count=2; {ZEROS} of=schema.bak bs=100 seek=1 count=20
        python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind("app.sock")'""")
    for name in "", "uploads", "uploads/one":
        os.setxattr(outside(app, name), "user.colour", b"red")
    look = f"""cd {app.quoted}; for file in *.bak; do tail -c +101 $file | cksum; done
        python3 -c 'import os; print([os.getxattr(name, "user.colour") for name in ("uploads", "uploads/one")])'"""
    before = app.machine.sh(look)

    planned = app.set_up("--dry-run")
    assert f"{app.directory} loses extended attributes" in planned
    assert "xattrs" in planned and "downtime" in planned and "in 5 files" in planned
    result = app.setup(f"--service {app.name} --archive /srv/{app.name}-archive")
    assert result.code == 0, result
    assert all(f"{name}.bak was copied unchanged" in result.err for name in ("cut", "pages", "schema")), result
    app.assert_serves(True)
    assert app.machine.sh(look) == before
    other, _ = joined(machines[1], app)
    assert other.machine.sh(look) == before
    wait("the copies agree", lambda: app.machine.sh(f"dqlitefs verify {app.quoted}"))
    app.machine.sh(f"dqlitefs backup {app.quoted} /srv/{app.name}.tar")
    other.must("--undo")
    app.sql("INSERT INTO t VALUES('new')")
    app.must("--undo")
    app.assert_serves(False, ("old", "new"))
    assert app.machine.sh(look) == before


def test_what_the_import_would_leave_out_is_refused_before_the_stop(app):
    sh = app.machine.sh
    sh(f"head -c 9M /dev/zero >{app.quoted}/full.tar")
    refused_while_it_runs(app, "full.tar has 9 MiB, which is more than max-file=8M", "--mount-option max-file=8M")
    sh(f"cd {app.quoted}; rm full.tar; {OLD}")
    refused_while_it_runs(app, "more than max-transaction=64K", "--mount-option max-transaction=64K")
    # The -wal of a database with another page size.
    sh(f"""cd /tmp; rm -f other*; sqlite3 other 'PRAGMA page_size=512; PRAGMA journal_mode=WAL; CREATE TABLE t(x)' \
        '.system cp other-wal {app.directory}/old-wal'""")
    refused_while_it_runs(app, "old: its -journal or -wal belongs to another database")
    sh(f"cd {app.quoted}; rm old*; touch .dqlitefs-notes")
    refused_while_it_runs(app, "reserves that name")


def test_limit_is_raised_for_a_large_file(app):
    app.machine.sh(f"truncate -s 5G {app.quoted}/disk.img")
    planned = app.set_up("--dry-run")
    assert "disk.img has 5120 MiB" in planned and "max-file = 8G" in planned and "max-transaction" not in planned


@pytest.mark.soak
def test_file_beyond_the_default_limit_is_imported_with_progress(app):
    app.machine.sh(f"cd {app.quoted}; truncate -s 5G disk.img; echo end >>disk.img")
    said = typed(app.machine, f"{app.quoted} --service {app.name}", ("is set up", "\n"))
    assert "importing: [#" in said and said.endswith("exit 0")
    assert app.machine.sh(f"tail -c 4 {app.quoted}/disk.img") == "end"


def test_added_directory_is_surveyed_too(app):
    app.set_up()
    more, pid = f"/srv/{app.name}-more", app.pid()
    app.machine.sh(f"mkdir {more}; mkfifo {more}/pipe; echo text >{more}/file")
    refused(app.setup(f"--directory {more}"), "named pipe")
    assert app.pid() == pid
    app.machine.sh(f"rm {more}/pipe")
    os.setxattr(f"{app.machine.root}{more}/file", "user.colour", b"red")
    app.must(f"--directory {more}")
    assert "red" in app.machine.sh(f"""python3 -c 'import os; print(os.getxattr("{more}/file", "user.colour"))'""")


def test_access_list_is_refused_only_while_the_application_needs_it(app):
    os.chown(outside(app, "uploads"), 1001, 1001)
    set_list(outside(app, "uploads"), f"u::7,u:{USER}:7,g::0,m::7,o::0")
    set_list(outside(app), "u::7,u:1001:7,g::5,m::7,o::0")
    remedy = f"chown -R app {app.directory}"
    refused_while_it_runs(app, remedy)
    app.machine.sh(remedy)
    assert "no access control lists" in app.set_up()
    app.assert_serves(True)
    assert app.machine.sh(f"stat -c %a {app.quoted}/uploads") == "700"


def test_sessions_of_php_are_offered(app):
    m, sessions = app.machine, "/var/lib/php/sessions"
    m.sh(f"cp /usr/bin/sleep /usr/sbin/php-fpm; install -d -m 1733 {sessions}; echo visitor >{sessions}/sess_1")
    for name in "fpm", f"{app.name}-fpm":
        m.write(f"/etc/systemd/system/{name}.service", DAEMON.replace("bin/sleep", "sbin/php-fpm"))
        m.sh(f"systemctl start {name}")
    assert "sessions" not in app.set_up("--dry-run")
    assert "set session.save_path" in app.set_up(f"--service {app.name}-fpm --dry-run")
    assert f"--directory {sessions}" in app.set_up("--service fpm --dry-run")
    assert "logs their users out" not in app.set_up(f"--service fpm --leave {sessions} --dry-run")
    said = typed(m, f"{app.quoted} --service {app.name} --service fpm", ("[y/N]", "y\n"))
    assert said.endswith("exit 0"), said
    look = f"findmnt -n -o FSTYPE {sessions}; stat -c %a {sessions}; cat {sessions}/sess_1"
    assert m.sh(look).split() == ["fuse.dqlitefs", "1733", "visitor"]


def add_package(machine, name, *paths):
    with open(machine.root / "var/lib/dpkg/status", "a") as status:
        status.write(f"\nPackage: {name}\nStatus: install ok installed\nVersion: 1\nArchitecture: all\n")
        status.write("Maintainer: nobody\nDescription: a test\n")
    machine.write(f"/var/lib/dpkg/info/{name}.list", "".join(f"{path}\n" for path in paths))


@pytest.mark.parametrize(
    "unit, store, folder",
    [("nginx", "/etc/letsencrypt", "live"), ("caddy", "/var/lib/caddy", ".local/share/caddy/certificates")],
    ids=["nginx", "caddy"],
)
def test_forgotten_certificates_are_named(machines, unit, store, folder):
    m = machines[1]
    for name in unit, "shop":
        m.write(f"/etc/systemd/system/{name}.service", DAEMON)
    m.sh(f"mkdir -p /var/lib/shop {store}; systemctl daemon-reload")

    def warns(options):
        return f"--directory {store}" in m.sh(f"dqlitefs setup /var/lib/shop --service shop {options} --dry-run")

    assert not warns(f"--service {unit}")
    m.sh(f"mkdir -p {store}/{folder}")
    assert warns(f"--service {unit}") and not warns("")
    assert not warns(f"--service {unit} --directory {store}") and not warns(f"--service {unit} --leave {store}")


def test_advice_on_certificates_names_the_timer_too(machines):
    m, units = machines[1], "/etc/systemd/system"
    for name in "nginx", "shop", "certbot":
        m.write(f"{units}/{name}.service", DAEMON)
    m.write(f"{units}/certbot.timer", "[Timer]\nOnCalendar=yearly\n[Install]\nWantedBy=timers.target\n")
    m.sh("mkdir -p /var/lib/shop /etc/letsencrypt/live; systemctl daemon-reload")
    command = "dqlitefs setup /var/lib/shop --service shop --service nginx --dry-run"
    advice = "--directory /etc/letsencrypt --service certbot.timer"
    assert advice not in m.sh(command)
    m.sh("systemctl enable certbot.timer")
    try:
        assert advice in m.sh(command)
        assert advice not in m.sh(f"{command} --service certbot.timer")
    finally:
        m.sh("systemctl disable certbot.timer")


def test_shared_server_is_warned_of_and_only_the_jobs_of_the_directory_are_named(machines):
    m, units = machines[1], "/etc/systemd/system"
    m.sh("mkdir -p /var/lib/board/data /etc/cron.d; sqlite3 /var/lib/board/data/db 'CREATE TABLE t(x)'")
    for name in "web", "board-php":
        m.write(f"{units}/{name}.service", DAEMON)
    for name in "board", "tidy", "web-cache", "boardgame":
        m.write(f"{units}/{name}.timer", TIMER)
        m.write(f"{units}/{name}.service", "[Service]\nType=oneshot\nExecStart=/usr/bin/true\n")
    for name in "mails", "web-logs", "board.dpkg-old":
        m.write(f"/etc/cron.d/{name}", "@daily root true\n")
    m.write("/etc/cron.d/tidy", "@daily root [ -d /run/systemd/system ] || true\n")
    add_package(m, "kanban", "/var/lib/board", f"{units}/tidy.timer", "/etc/cron.d/tidy", "/etc/cron.d/mails")
    add_package(m, "kanban-plugins", "/var/lib/board")
    add_package(m, "web", f"{units}/web.service", f"{units}/web-cache.timer", "/etc/cron.d/web-logs")
    m.sh("systemctl enable --now web board-php board.timer tidy.timer web-cache.timer boardgame.timer")

    planned = m.sh("dqlitefs setup /var/lib/board/data --service web --dry-run")
    assert "web.service will run only on the leader" in planned and "PHP" not in planned
    assert "Add the other directories and options of this command" in planned
    assert all(f"  {name}" in planned for name in ("board.timer", "tidy.timer", "/etc/cron.d/mails"))
    assert not [name for name in ("web-cache", "web-logs", "boardgame", "dpkg-old", "cron.d/tidy") if name in planned]
    assert "will run only" not in m.sh("dqlitefs setup /var/lib/board/data --service board-php --dry-run")
