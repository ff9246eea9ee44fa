"""The unit dqlitefs@.service, its recipe for applications, and lines of fstab, under a real systemd."""

import re

import pytest
from booted import PATIENCE, Systemd
from debian import TOP
from harness import until

# Inserts a row every 0.2 s through one connection, and ignores errors, as an application does that never reconnects.
APPLICATION = """
{
    echo '.timeout 60000'
    echo 'PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(pid);'
    while echo "INSERT INTO t VALUES($$);"; do sleep 0.2; done
} | sqlite3 /var/lib/app/app.db
"""


@pytest.fixture(scope="module")
def container(module_directory):
    with Systemd(module_directory) as container:
        yield container


@pytest.fixture
def systemd(container):
    """The tests share one boot, until one of them powers the container off."""
    if not container.nspawn or container.nspawn.poll() is not None:
        container.boot()
    return container


def wait(what, check):
    return until(what, check, PATIENCE, 0.2)


def sql(systemd, database, statements):
    return systemd.sh(f"sqlite3 -cmd '.timeout 60000' {database} '{statements}'")


def show(systemd, unit, name):
    return systemd.sh(f"systemctl show -P {name} '{unit}'")


def source_of(systemd, mountpoint):
    return systemd.sh(f"findmnt -n -o SOURCE '{mountpoint}'")


def wait_logged(systemd, words):
    wait(f"the journal has '{words}'", lambda: words in systemd.sh("journalctl -o cat"))


def recipe():
    """The lines for an application's unit, from the comment at the top of ours."""
    text = (TOP / "packaging" / "dqlitefs@.service").read_text()
    return "\n".join(re.findall(r"^#   (\[\w+\]|[A-Z][a-z]\w+=.*)$", text, re.M))


def test_application_by_the_recipe_writes_again_after_each_crash(systemd):
    node = "dqlitefs@var-lib-app.service"
    systemd.write("/etc/dqlitefs/var-lib-app.conf", "data = /srv/disk/app\n")
    systemd.write("/srv/app.sh", APPLICATION)
    systemd.write("/etc/systemd/system/app.service", f"{recipe()}\n[Service]\nExecStart=/bin/sh /srv/app.sh\n")
    systemd.sh(f"mkdir /var/lib/app /srv/disk; systemctl enable {node} app; systemctl start app")

    def wait_new_application_writes(former):
        def check():
            pid = show(systemd, "app", "MainPID")
            assert pid not in ("0", former)
            systemd.sh("test -s /var/lib/app/app.db")
            return sql(systemd, "/var/lib/app/app.db", f"SELECT DISTINCT pid FROM t WHERE pid = {pid}")

        return wait("a new process of the application commits", check)

    first = wait_new_application_writes(None)
    systemd.sh(f"kill -9 {show(systemd, node, 'MainPID')}")
    second = wait_new_application_writes(first)

    # All its processes are killed, and then the node fails more often than systemd allows by default.
    systemd.sh(f"mv /srv/disk /srv/away; systemctl kill -s KILL {node}")
    wait("seven attempts have failed", lambda: systemd.sh("journalctl -o cat").count("mount the disk that holds") >= 7)
    systemd.sh("mv /srv/away /srv/disk")
    third = wait_new_application_writes(second)
    assert sql(systemd, "/var/lib/app/app.db", "SELECT DISTINCT pid FROM t").split() == [first, second, third]

    systemd.sh(f"systemctl disable {node} app; systemctl stop {node}")
    assert (show(systemd, node, "Result"), show(systemd, "app", "ActiveState")) == ("success", "inactive")
    assert systemd.run("findmnt /var/lib/app").code == 1


def test_plain_units_write_again_after_a_crash(systemd):
    """No unit depends on the node. `deaf` ignores errors, and exits with 0 at SIGTERM. `frail` exits at each error, and
    uses up its start limit. `inside` keeps no file open, but its working directory. `broken` asks for no restart.
    In the outage, a stop by the operator leaves `halted` failed."""
    node, db = "dqlitefs@srv-lone.service", "/srv/lone/app.db"
    insert = "INSERT INTO t VALUES('$INVOCATION_ID');"
    scripts = {
        "deaf": f'trap "exit 0" TERM; exec 3<{db}; while :; do sqlite3 {db} "{insert}"; sleep 0.2; done',
        "frail": f'while sqlite3 -cmd ".timeout 60000" {db} "{insert}"; do sleep 0.2; done; exit 1',
        "inside": f'while :; do sqlite3 app.db "{insert}"; sleep 0.2; done',
        "broken": "exit 1",
        "halted": 'trap "exit 1" TERM; touch /srv/halted.up; while :; do sleep 0.2; done',
    }
    for name, script in scripts.items():
        lines = {"inside": "WorkingDirectory=/srv/lone", "broken": ""}.get(name, "Restart=on-failure")
        systemd.write(f"/srv/{name}.sh", script)
        systemd.write(f"/etc/systemd/system/{name}.service", f"[Service]\nExecStart=/bin/sh /srv/{name}.sh\n{lines}\n")
    systemd.write("/etc/dqlitefs/srv-lone.conf", "listen = 127.0.0.1:7050\n")
    systemd.sh(f"mkdir /srv/lone; systemctl enable --now {node}")
    sql(systemd, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(run)")
    systemd.sh(f"systemctl start {' '.join(scripts)}")

    def wait_failed(name):
        wait(f"{name} has given up", lambda: show(systemd, name, "ActiveState") == "failed")

    def wait_halted_runs():
        wait("halted has set its trap", lambda: systemd.run("rm /srv/halted.up").code == 0)

    def wait_new_runs_write(former):
        def check():
            runs = {show(systemd, name, "InvocationID") for name in ("deaf", "frail", "inside")}
            assert not runs & former and runs <= set(sql(systemd, db, "SELECT DISTINCT run FROM t").split())
            return runs

        return wait("a new run of each unit commits", check)

    wait_failed("broken")
    wait_halted_runs()
    runs = wait_new_runs_write(set())
    gate = "[Service]\nExecStartPre=/bin/sh -c 'while [ -e /srv/gate ]; do sleep 0.1; done'\n"
    systemd.sh(f"mkdir /run/systemd/system/{node}.d; cat >/run/systemd/system/{node}.d/gate.conf", gate)
    systemd.sh(f"systemctl daemon-reload; touch /srv/gate; kill -9 {show(systemd, node, 'MainPID')}")
    wait_failed("frail")
    systemd.sh("systemctl kill -s KILL halted")
    wait_halted_runs()
    systemd.sh("systemctl stop halted; rm /srv/gate")
    wait_new_runs_write(runs)
    systemd.sh(f"systemctl start {node}")  # waits for its ExecStartPost=
    assert [show(systemd, name, "ActiveState") for name in ("broken", "halted")] == ["failed"] * 2
    systemd.sh(f"systemctl stop {' '.join(scripts)}; systemctl disable --now {node}; systemctl reset-failed")


@pytest.mark.parametrize(
    "mountpoint, name",
    [("/srv/my-app", "srv-my-app"), ("/srv/old-app", r"srv-old\x2dapp"), ("/srv/café 1", "srv-café 1")],
)
def test_configuration_is_found_under_the_plain_and_the_escaped_name(systemd, mountpoint, name):
    unit = systemd.sh(f"systemd-escape --path --template dqlitefs@.service '{mountpoint}'")
    systemd.write(f"/etc/dqlitefs/{name}.conf", f"data = {mountpoint}.data\n")
    systemd.sh(f"mkdir '{mountpoint}'; systemctl start '{unit}'; test -d '{mountpoint}.data/.dqlitefs'")
    systemd.sh(f"systemctl stop '{unit}'")


def test_node_waits_for_the_disk_of_its_data_directory_from_its_first_start(systemd):
    forms = {
        b"data = /d/a # text\n# data = /d/not\n": "/d/a",
        b"\xef\xbb\xbfdata='/d/a; b' ; text\r\n": '"/d/a; b"',
        "data = /d/50%  \r\n".encode(): "/d/50%",
        b'OPTIONS="--listen 127.0.0.1:7000 --data /d/old --xattrs"\n': "/d/old",
    }
    for number, text in enumerate(forms):
        (systemd.root / f"etc/dqlitefs/srv-form{number}.conf").write_bytes(text)
    unit = r"dqlitefs@srv-late\x2ddisk.service"
    systemd.write("/etc/dqlitefs/srv-late-disk.conf", "data = /srv/to-late/data\n")
    systemd.write("/etc/systemd/system/srv-late.mount", "[Mount]\nWhat=late\nWhere=/srv/late\nType=tmpfs\n")
    systemd.sh(f"mkdir /srv/late /srv/late-disk; ln -s late /srv/to-late; systemctl enable --now '{unit}'")
    assert systemd.sh("findmnt -n -o SOURCE -T /srv/late/data/.dqlitefs") == "late"
    for number, path in enumerate(forms.values()):
        assert f" {path} " in f" {show(systemd, f'dqlitefs@srv-form{number}', 'RequiresMountsFor')} "
    systemd.sh("systemctl stop srv-late.mount")
    assert (show(systemd, unit, "Result"), show(systemd, unit, "ActiveState")) == ("success", "inactive")
    systemd.sh(f"systemctl disable '{unit}'; rm /etc/dqlitefs/srv-form*.conf /etc/dqlitefs/srv-late-disk.conf")


def test_secret_is_taken_from_the_credential_of_the_manual(systemd):
    drop_in = re.search(r"```ini\n(.*?)```", (TOP / "docs/reference/network.md").read_text(), re.S)[1]
    systemd.sh("mkdir -p /srv/closed /etc/dqlitefs /etc/systemd/system/dqlitefs@srv-closed.service.d")
    systemd.write("/etc/systemd/system/dqlitefs@srv-closed.service.d/secret.conf", drop_in)
    systemd.sh("dqlitefs secret /etc/dqlitefs/secret; systemctl daemon-reload; systemctl start dqlitefs@srv-closed")
    assert '"encryption": "secret"' in systemd.sh("dqlitefs status /srv/closed --json")
    systemd.sh("systemctl stop dqlitefs@srv-closed")


def test_missing_configuration_is_logged(systemd):
    unit = r"dqlitefs@srv-no\x2dfile.service"
    systemd.sh(f"mkdir /srv/no-file; systemctl start '{unit}'")
    wait_logged(systemd, "there is no configuration file /etc/dqlitefs/srv-no-file.conf")
    systemd.sh(f"systemctl stop '{unit}'")


def test_broken_link_to_the_configuration_starts_no_node_and_is_not_retried(systemd):
    systemd.sh("mkdir /srv/link; ln -s /nowhere /etc/dqlitefs/srv-link.conf")
    assert systemd.run("systemctl start dqlitefs@srv-link").code != 0
    assert show(systemd, "dqlitefs@srv-link", "ActiveState") == "failed"
    wait_logged(systemd, "/etc/dqlitefs/srv-link.conf: No such file")
    systemd.sh("test ! -e /var/lib/dqlitefs/srv-link")


def test_archiver_is_restarted_watched_and_uploads_the_last_commit_when_it_stops(systemd):
    node, archiver = r"dqlitefs@srv-the\x2ddata.service", r"dqlitefs-archive@srv-the\x2ddata.service"
    systemd.sh("mkdir -p /etc/dqlitefs/archive /srv/the-data /srv/store")
    systemd.write("/etc/dqlitefs/srv-the-data.conf", "data = /srv/the-data.data\n")
    options = 'directory = /srv/spool\ninterval = 1h\ncommand = cp "$1" "$STORE"\n'
    systemd.write("/etc/dqlitefs/archive/srv-the-data.conf", options)
    systemd.write("/etc/dqlitefs/archive/environment", "STORE=/srv/store\n")
    systemd.sh(f"systemctl start '{node}' '{archiver}'")
    sql(systemd, "/srv/the-data/a.db", "CREATE TABLE t(x)")
    first = show(systemd, archiver, "MainPID")
    systemd.sh(f"kill -9 {first}")
    wait("the archiver runs again", lambda: show(systemd, archiver, "MainPID") not in ("0", first))
    second = show(systemd, archiver, "MainPID")
    wait("it has reached the node", lambda: "socket:" in systemd.sh(f"ls -l /proc/{second}/fd/[3-9]"))
    wait("it has uploaded a base", lambda: "-base-" in systemd.sh("ls /srv/store"))
    wait("the status shows it", lambda: "/srv/spool: complete" in systemd.sh("dqlitefs status /srv/the-data"))
    systemd.sh(f"kill {second}")
    wait("it runs again after a clean exit", lambda: show(systemd, archiver, "MainPID") not in ("0", second))
    wait("the status shows that too", lambda: "/srv/spool: complete" in systemd.sh("dqlitefs status /srv/the-data"))
    sql(systemd, "/srv/the-data/a.db", "INSERT INTO t VALUES(7)")
    # One transaction, as at shutdown. `systemctl stop` makes one for each unit, and so can miss their order.
    both = f"{node} {archiver}"
    systemd.write("/etc/systemd/system/neither.target", f"[Unit]\nConflicts={both}\nAfter={both}\n")
    systemd.sh("systemctl start neither.target")
    assert show(systemd, node, "ActiveState") == show(systemd, archiver, "ActiveState") == "inactive"
    assert show(systemd, archiver, "Result") == "success"
    systemd.sh("dqlitefs restore /srv/store /srv/then")
    assert sql(systemd, "/srv/then/a.db", "SELECT x FROM t") == "7"


def test_mount_command_mounts_twice_remounts_and_enters_a_namespace(systemd):
    systemd.write("/etc/fstab", 'none /srv/plain dqlitefs defaults,relatime,lazytime,log="/srv/a,b",nofail 0 0\n')
    systemd.sh("mkdir /srv/plain; mount -a; mount -a")
    assert source_of(systemd, "/srv/plain") == "/var/lib/dqlitefs/srv-plain"
    assert (systemd.root / "srv/a,b").read_text().count(" I mounted ") == 1
    systemd.sh("mount -o remount,noexec /srv/plain")
    assert "noexec" in systemd.sh("findmnt -n -o OPTIONS /srv/plain")
    systemd.write("/etc/fstab", "")
    systemd.sh("mount -o remount,exec /srv/plain")
    assert "noexec" not in systemd.sh("findmnt -n -o OPTIONS /srv/plain")
    systemd.sh("dqlitefs umount /srv/plain")

    systemd.sh("systemd-run --unit other -p Type=exec -p PrivateMounts=yes sleep 1000")
    other = show(systemd, "other", "MainPID")
    systemd.sh(f"mount -N {other} -s -t dqlitefs -o frobnicate none /srv/plain")
    assert systemd.run("findmnt /srv/plain").code == 1
    systemd.sh(f"nsenter --mount -t {other} dqlitefs umount /srv/plain; systemctl stop other")


def test_line_of_fstab_is_mounted_at_boot_outlives_a_crash_and_ends_in_order(systemd):
    systemd.write("/etc/fstab", "/srv/boot.data /srv/boot dqlitefs listen=127.0.0.1:7000,_netdev,nofail 0 0\n")
    systemd.sh("mkdir /srv/boot; systemctl add-wants multi-user.target remote-fs.target")
    systemd.power_off()
    systemd.boot()
    wait("the line is mounted", lambda: show(systemd, "srv-boot.mount", "SubState") == "mounted")
    sql(systemd, "/srv/boot/a.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(1)")

    assert "/etc/fstab" in systemd.run("dqlitefs reload /srv/boot --zone typed").err
    systemd.sh("sed -i s/_netdev/commit-interval=3,_netdev/ /etc/fstab; dqlitefs reload /srv/boot")

    systemd.sh("kill -9 $(cat /srv/boot.data/.dqlitefs/lock)")
    wait_logged(systemd, "the daemon has died; mounting again mountpoint=/srv/boot")
    wait("the mount is back", lambda: systemd.sh("dqlitefs status /srv/boot"))
    assert sql(systemd, "/srv/boot/a.db", "INSERT INTO t VALUES(2); SELECT sum(a) FROM t") == "3"
    wait("systemd sees the mount", lambda: show(systemd, "srv-boot.mount", "SubState") == "mounted")

    systemd.sh("systemctl restart srv-boot.mount")
    assert sql(systemd, "/srv/boot/a.db", "SELECT sum(a) FROM t") == "3"
    systemd.power_off()
    log = (systemd.root / "srv/boot.data/.dqlitefs/log").read_text()
    assert log.count("ended exit=0") == 2, log
    assert re.findall(r"commit_interval_ms=(\d+)", log)[:3] == ["500", "3000", "3000"]


def test_removal_of_the_package_frees_the_mount_points_of_its_nodes_and_no_others(systemd):
    """srv-web-app.conf also spells /srv/web/app. srv-old-app.conf is of a node that no unit names any more."""
    systemd.write("/prerm", (TOP / "packaging/debian/prerm").read_text())
    systemd.sh(
        r"""mkdir -p /srv/web-app /srv/web/app /srv/old-app
        echo protect | tee /etc/dqlitefs/srv-web-app.conf >/etc/dqlitefs/srv-old-app.conf
        systemctl start 'dqlitefs@srv-web\x2dapp' 'dqlitefs@srv-old\x2dapp'
        systemctl stop 'dqlitefs@srv-old\x2dapp'
        dqlitefs mount /srv/web/app --data /srv/other.data"""
    )
    assert systemd.run("rmdir /srv/old-app").code != 0
    systemd.sh("sh /prerm remove")
    systemd.sh("rmdir /srv/web-app /srv/old-app; mountpoint /srv/web/app; dqlitefs umount /srv/web/app")


def test_reload_reopens_the_log(systemd):
    systemd.write("/etc/dqlitefs/srv-reloaded.conf", "log = /srv/reloaded.log\n")
    systemd.sh("mkdir /srv/reloaded; systemctl start dqlitefs@srv-reloaded; rm /srv/reloaded.log")
    systemd.sh("systemctl reload dqlitefs@srv-reloaded")
    wait("the log is there again", (systemd.root / "srv/reloaded.log").exists)
    systemd.sh("systemctl stop dqlitefs@srv-reloaded; rm /etc/dqlitefs/srv-reloaded.conf")


def test_line_of_fstab_mounts_the_disk_of_its_data_first(systemd):
    disk = "disk /srv/fstab-disk tmpfs noauto 0 0\n"
    systemd.write("/etc/fstab", disk + "/srv/fstab-disk/data /srv/on-disk dqlitefs _netdev,nofail 0 0\n")
    unit = r"srv-on\x2ddisk.mount"
    systemd.sh(f"mkdir /srv/fstab-disk /srv/on-disk; systemctl daemon-reload; systemctl start '{unit}'")
    assert systemd.sh("findmnt -n -o SOURCE -T /srv/fstab-disk/data/.dqlitefs") == "disk"
    assert "dqlitefs-archive@srv-on" in show(systemd, unit, "Before")
    systemd.sh(f"systemctl stop '{unit}'; : >/etc/fstab; systemctl daemon-reload")
