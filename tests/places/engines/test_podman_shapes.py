"""Quadlets, containers and a dynamic user go through setup, a drill and the undo, on Debian 13."""

import json

import lan
import pytest
import systems
from small_app import refused, wait

pytestmark = pytest.mark.soak

BOX = "localhost/box"
SCRIPT = "echo started >>/data/starts; exec /usr/bin/busybox sleep 9999"
QUADLET = f"""[Container]
Image={BOX}
Volume=/srv/quad:/data
Network=none
StopTimeout=1
Exec=/usr/bin/busybox sh -c '{SCRIPT}'
[Service]
Restart=always
[Install]
WantedBy=multi-user.target
"""
CREATE = "podman create --network none --stop-timeout 1 --restart always"


@pytest.fixture(scope="module")
def machines(module_directory):
    with lan.booted_machines(module_directory, systems.Stock("trixie"), 2) as machines:
        machines[0].import_image("podman", BOX, ["/usr/bin/busybox"], ["/usr/bin/busybox", "sleep", "9999"])
        machines[0].sh(f"podman save -o /srv/box.tar {BOX}")
        for m in machines:
            m.install()
            m.sh(f"podman load -i {m.copy(machines[0].root / 'srv/box.tar')}")
        yield machines


def invite(m1, m2, name):
    m2.sh("dqlitefs setup --join -", m1.sh(f"cat /etc/dqlitefs/setup/srv-{name}.invitation"))


def running(machines):
    return [sorted(m.sh("podman ps --format {{.Names}}").split()) for m in machines]


def await_starts(machine, directory, count):
    wait(f"start {count}", lambda: machine.sh(f"wc -l <{directory}/starts") == str(count))


def test_quadlet_fails_over(machines):
    m1, m2 = machines
    for m in machines:
        m.write("/etc/containers/systemd/quad.container", QUADLET)
        m.sh("mkdir /srv/quad; systemctl daemon-reload")
    m1.sh("systemctl start quad")
    refused(m1.run("dqlitefs setup /srv/quad --container systemd-quad --engine podman"), "--service quad.service")
    m1.sh("dqlitefs setup /srv/quad --service quad --listen 10.0.0.1")
    invite(m1, m2, "quad")
    m2.sh(f"podman rmi {BOX}")
    refused(m1.run("dqlitefs drill /srv/quad"), f"podman pull {BOX}")
    m2.sh("podman load -i /root/box.tar")
    m1.sh("dqlitefs drill /srv/quad; systemctl daemon-reload; systemctl start quad")
    await_starts(m2, "/srv/quad", 3)
    assert running(machines) == [[], ["systemd-quad"]]

    m2.sh("systemctl restart quad")
    await_starts(m2, "/srv/quad", 4)
    m2.sh("dqlitefs wait /srv/quad; dqlitefs app start /srv/quad")
    assert [r["failures"] for r in json.loads(m2.sh("dqlitefs status /srv/quad --json"))["application"]] == [0, 0]
    for m in (m1, m2):
        m.sh("dqlitefs setup /srv/quad --undo")
    await_starts(m2, "/srv/quad", 5)
    m2.sh("systemctl stop quad")


def test_quadlet_keeps_the_owner_of_its_volume(machines):
    m1, m2 = machines
    data = "/var/lib/containers/storage/volumes/own/_data"
    for m in machines:
        m.write("/etc/containers/systemd/own.container", QUADLET.replace("/srv/quad:/data", "own:/data\nUser=1000"))
        m.sh("systemctl daemon-reload")
    m1.sh("systemctl start own; dqlitefs setup --service own --listen 10.0.0.1")
    m2.sh("dqlitefs setup --join -", m1.sh("cat /etc/dqlitefs/setup/*own*.invitation"))
    assert m2.sh("podman volume ls -q") == "own"
    m1.sh(f"dqlitefs drill {data}")
    await_starts(m2, data, 3)
    assert m2.sh(f"stat -c %u {data}") == "1000"

    # An earlier release has created no volume. Without the mount, Podman forgets it and deletes nothing.
    m1.sh(f"unshare --mount sh -ec 'mount -t tmpfs none {data}/../..; podman volume rm own'")
    m2.sh(f"dqlitefs drill {data}")
    await_starts(m1, data, 4)
    assert m1.sh(f"stat -c %u {data}") == "1000"
    for m in (m2, m1):
        m.sh(f"dqlitefs setup {data} --undo")
    m1.sh("systemctl stop own")


def test_dynamic_user_writes_its_left_folder_on_each_machine(machines):
    m1, m2 = machines
    data = "/var/lib/private/dyn"
    script = "cd /var/lib/dyn; mkdir -p cache; echo start >>cache/starts; echo start >>starts"
    unit = f"[Service]\nDynamicUser=yes\nStateDirectory=dyn\nExecStartPre=sh -ec '{script}'\nExecStart=sleep 9999\n"
    for m in machines:
        m.write("/etc/systemd/system/dyn.service", unit)
    m1.sh(f"systemctl start dyn; dqlitefs setup /var/lib/dyn --service dyn --leave {data}/cache --listen 10.0.0.1")
    m2.sh("mkdir -pm 700 /var/lib/private /var/lib/private/dyn; ln -s private/dyn /var/lib/dyn")
    m2.sh("dqlitefs setup --join -", m1.sh("cat /etc/dqlitefs/setup/*dyn.invitation"))
    for m in machines:
        m.sh(f"dqlitefs drill {data}")
    await_starts(m1, data, 4)
    assert [m.sh(f"wc -l <{data}/cache/starts") for m in machines] == ["3", "1"]
    for m in (m2, m1):
        m.sh(f"dqlitefs setup {data} --undo")
    await_starts(m1, data, 5)


def test_containers_move_together_although_only_one_binds_the_directory(machines):
    m1, m2 = machines
    web = f"{CREATE} --replace --name web -v {{}}:/data {BOX} /usr/bin/busybox sh -c '{SCRIPT}'"
    for m in machines:
        m.sh(f"mkdir /srv/two; {CREATE} --name cache {BOX}; {web.format('/srv/two')}")
    m1.sh("podman start cache web; dqlitefs setup /srv/two --container web --engine podman --listen 10.0.0.1")
    m1.sh("dqlitefs setup /srv/two --container cache --container web")
    invite(m1, m2, "two")
    m1.sh("dqlitefs drill /srv/two")
    await_starts(m2, "/srv/two", 4)
    assert running(machines) == [[], ["cache", "web"]]
    m1.sh(web.format("/mnt"))
    refused(m2.run("dqlitefs drill /srv/two"), "web does not bind /srv/two")
    for m in machines:
        m.sh("dqlitefs setup /srv/two --undo")
    assert running(machines) == [[], ["cache", "web"]]
    assert m2.sh("podman inspect --format {{.HostConfig.RestartPolicy.Name}} cache web").split() == ["always"] * 2


@pytest.mark.parametrize("version, updates", [("5.2.2", False), ("5.4.2", True)])
def test_hold_avoids_the_update_that_resets_limits(machines, version, updates):
    m1 = machines[0]
    m1.write("/root/podman", f'#!/bin/sh\n[ $1 = --version ] && echo podman version {version} || /usr/bin/podman "$@"')
    plan = m1.sh(f"""mkdir -p /srv/old; {CREATE} --replace --name old -v /srv/old:/data {BOX}; chmod +x /root/podman
        PATH=/root:$PATH dqlitefs setup /srv/old --container old --engine podman --listen 10.0.0.1 --dry-run""")
    assert ("podman update" in plan, "podman-restart.service.d" in plan) == (updates, not updates)
