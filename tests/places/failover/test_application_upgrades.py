"""The procedures of docs/operations.md, with an application whose second version migrates its data."""

import booted
import lan
import pytest
import systems
from small_app import refused, wait

pytestmark = pytest.mark.soak

DIRECTORY = "/var/lib/app"
EXEC = f"dqlitefs app exec {DIRECTORY} --"

# Each start notes its own version and that of the data, and then migrates.
BUILD = r"""mkdir -p /srv/p/DEBIAN /srv/p/opt /srv/p/etc/systemd/system; cd /srv/p
printf '[Service]\nExecStart=/bin/sh /opt/app\n' >etc/systemd/system/app.service
for v in 1 2; do
    printf 'Package: app\nVersion: %s\nArchitecture: all\nMaintainer: none\nDescription: none\n' $v >DEBIAN/control
    echo "$START" | sed s/@/$v/g >opt/app
    printf '#!/bin/sh -e\nsqlite3 /var/lib/app/app.db "PRAGMA user_version=%s"\n' $v >DEBIAN/postinst
    echo 'systemctl daemon-reload; systemctl restart app' >>DEBIAN/postinst; chmod 755 DEBIAN/postinst
    dpkg-deb --build . /srv/app$v.deb
done"""
START = (
    "sqlite3 -cmd '.timeout 60000' /var/lib/app/app.db 'INSERT INTO starts SELECT @, user_version "
    "FROM pragma_user_version; PRAGMA user_version=@' && exec busybox sleep 9999"
)
BIND = f"{DIRECTORY}:{DIRECTORY}"
PROJECT = f"services: {{app: {{image: localhost/app:@, init: true, network_mode: none, volumes: [{BIND}]}}}}"
APT = "apt-get install -y --allow-downgrades"
COMPOSE = "docker compose -f /srv/app/compose.yaml"
CREATE = f"docker create --name app --init --network none -v {BIND} localhost/app:@"

# The option of setup; the commands that install version @, start it without dqlitefs, and replace another version.
FORMS = {
    "package": ("--service app", "dpkg -i /srv/app@.deb", "true", f"{APT} /srv/app@.deb"),
    "container": ("--container app", CREATE, "docker start app", f"sh -c 'docker rm app && {CREATE}'"),
    "compose": ("--compose /srv/app/compose.yaml", "true", f"{COMPOSE} up -d", f"{COMPOSE} up --no-start"),
}


def install(machine, command, version):
    machine.write("/srv/app/compose.yaml", PROJECT.replace("@", str(version)))
    return machine.sh(f"{command.replace('@', str(version))} 2>&1")


def sql(machine, statement):
    return machine.sh(f"sqlite3 -cmd '.timeout 60000' {DIRECTORY}/app.db", statement)


def provide_versions(machines, form):
    first = machines[0]
    if form == "package":
        for machine in machines:
            machine.sh(f'START="{START}"\n{BUILD}')
        return
    for version in "12":
        command = ["/usr/bin/busybox", "sh", "-c", START.replace("@", version)]
        first.import_image("docker", f"localhost/app:{version}", ["/usr/bin/busybox", "/usr/bin/sqlite3"], command)
    first.sh("docker save -o /srv/app.tar localhost/app")
    for machine in machines[1:]:
        machine.sh(f"systemctl enable --now docker; docker load -i {machine.copy(first.root / 'srv/app.tar')}")


@pytest.fixture(params=FORMS)
def site(request, directory):
    """Three machines with version 1, and the command that replaces a version."""
    option, create, start, replace = FORMS[request.param]
    system = systems.Stock("trixie")
    booted.install(directory / "program")
    system.layers.append(directory / "program")
    with lan.booted_machines(directory, system) as machines:
        first = machines[0]
        provide_versions(machines, request.param)
        for machine in machines:
            machine.sh(f"mkdir {DIRECTORY} /srv/app")
            sql(machine, "CREATE TABLE starts(program, data)")
            install(machine, create, 1)
        first.sh(f"{start}; chown 1000 /srv/app/compose.yaml")
        printed = first.sh(f"dqlitefs setup {DIRECTORY} {option} --listen {first.address} 2>&1")
        assert ("other than root can change /srv/app/compose.yaml" in printed) == (request.param == "compose")
        for machine in machines[1:]:
            invitation = first.sh("cat /etc/dqlitefs/setup/*.invitation")
            assert "other than root" not in machine.sh("dqlitefs setup --join - 2>&1", invitation)
        await_health(first, 1)
        yield machines, f"{EXEC} {replace}"


def await_health(machine, version):
    wait("all is well", lambda: machine.sh(f"dqlitefs status {DIRECTORY} --check=strict"))
    last = "SELECT program FROM starts ORDER BY rowid DESC LIMIT 1"
    wait(f"version {version} has started", lambda: sql(machine, last) == str(version))
    assert not sql(machine, "SELECT * FROM starts WHERE program < data")


def test_upgrade_and_rollback_never_start_an_old_version_on_new_data(site):
    (m1, m2, m3), replace = site
    m1.sh(f"dqlitefs drill {DIRECTORY} --to 10.0.0.2:7000")
    m1.sh(f"dqlitefs backup {DIRECTORY} /root/before-upgrade.tar.gz")
    printed = install(m2, replace, 2)
    assert "10.0.0.3:7000 still has" in printed and "the application runs" in printed, printed
    refused(m1.run(f"dqlitefs drill {DIRECTORY} --to 10.0.0.1:7000 >&2"), "has replaced its version")
    m1.sh(f"{EXEC} true")
    wait("the upgraded machine leads again", lambda: m2.run(f"dqlitefs leads {DIRECTORY}").code == 0)

    m2.cut_power()
    wait("the new leader declines", lambda: "may be outdated" in m1.run(f"dqlitefs status {DIRECTORY}").out)
    wait("a start is refused", lambda: "add --force" in m1.run(f"dqlitefs app start {DIRECTORY} --timeout 0").err)
    install(m1, replace, 2)
    m2.boot()
    install(m3, replace, 2)
    await_health(m1, 2)

    m1.sh(f"dqlitefs app stop {DIRECTORY}; dqlitefs restore /root/before-upgrade.tar.gz {DIRECTORY} --exact")
    for machine in (m1, m2, m3):
        assert "stays stopped" in install(machine, replace, 1)
    m1.sh(f"dqlitefs app start {DIRECTORY}")
    await_health(m1, 1)
    assert sql(m1, "SELECT max(program) FROM starts") == "1"


@pytest.mark.parametrize("site", ["package"], indirect=True)
def test_broken_package_is_repaired_and_a_lost_upgrade_is_abandoned(site):
    (m1, m2, m3), replace = site
    m2.sh("rm /opt/app")
    refused(m2.run(f"{EXEC} cp /etc/hostname {DIRECTORY}/changed"), "cannot start here")
    m2.sh(f"{EXEC} sh -ec 'dpkg -i /srv/app1.deb; ! systemctl is-active app'; dqlitefs app start {DIRECTORY}")
    await_health(m1, 1)

    m2.run(f"{EXEC} sh -c 'kill -KILL $PPID'")
    wait("the unchanged version starts", lambda: m2.sh(f"dqlitefs app start {DIRECTORY}"))
    await_health(m1, 1)

    m1.sh(f"dqlitefs backup {DIRECTORY} /root/backup.tar")
    install(m2, replace, 2)
    refused(m2.run(replace.replace("@", "1")), "may need its earlier data")
    install(m2, replace, 2)
    m3.sh(f"rm /opt/app; {EXEC} dpkg --unpack /srv/app1.deb; dqlitefs app start {DIRECTORY}")
    wait("the upgraded machine leads again", lambda: m2.run(f"dqlitefs leads {DIRECTORY}").code == 0)
    assert not sql(m2, "SELECT * FROM starts WHERE program < data")
    m2.cut_power()
    wait("the new leader declines", lambda: "may be outdated" in m1.run(f"dqlitefs status {DIRECTORY}").out)
    m1.sh(f"dqlitefs restore /root/backup.tar {DIRECTORY} --force")
    assert "the application runs" in m1.sh(f"dqlitefs app start {DIRECTORY} --force")
    assert sql(m1, "SELECT max(program), max(data) FROM starts") == "1|1"
