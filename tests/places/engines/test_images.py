"""A failover starts the image that the standby has, and an image is the same in both of Docker's stores.

The registry is a closed port of each machine, so a pull fails. m1 has the classic store, and m2 that of containerd.
"""

import json

import booted
import lan
import pytest
import systems
from small_app import refused, stop_all, wait

pytestmark = pytest.mark.soak

IMAGE = "127.0.0.1:5000/box"
PROJECT = f"""services:
  web: {{image: "{IMAGE}:1", pull_policy: always, init: true, network_mode: none, volumes: ["/srv/shop/data:/data"]}}
"""
BUILT = """services:
  web: {build: ., init: true, network_mode: none, volumes: ["/srv/blog/data:/data"]}
"""
QUADLET = f"[Container]\nImage={IMAGE}:1\nPull=always\nRunInit=true\nNetwork=none\nVolume=/srv/quad:/data\n"


@pytest.fixture(scope="module")
def booted_pair(module_directory):
    system = systems.Stock("trixie")
    booted.install(module_directory / "program")
    system.layers.append(module_directory / "program")
    with lan.booted_machines(module_directory, system, 2) as (m1, m2):
        for m in m1, m2:
            settings = {"iptables": False, "bridge": "none", "features": {"containerd-snapshotter": m is m2}}
            m.sh("mkdir -p /etc/docker; cat >/etc/docker/daemon.json; systemctl start docker", json.dumps(settings))
        for tag in "12":
            command = ["/usr/bin/busybox", "sleep", f"999{tag}"]
            m1.import_image("docker", f"{IMAGE}:{tag}", command[:1], command)
            m1.sh(f"docker save -o /root/box{tag}.tar {IMAGE}:{tag}")
            m2.sh(f"docker load -i {m2.copy(m1.root / f'root/box{tag}.tar')}")
        yield m1, m2


@pytest.fixture
def machines(booted_pair):
    yield booted_pair
    stop_all(booted_pair)


def set_up(machines, directory, options):
    m1, m2 = machines
    m1.sh(f"dqlitefs setup {directory} {options} --listen 10.0.0.1")
    name = m1.sh(f"systemd-escape --path {directory}")
    m2.sh("dqlitefs setup --join -", m1.sh(f"cat /etc/dqlitefs/setup/{name}.invitation"))


def status(machine, directory):
    return json.loads(machine.sh(f"dqlitefs status --json {directory}"))


def test_stores_agree_on_an_image_and_on_its_replacement(machines):
    m1, m2 = machines
    create = f"docker create --name app --init --network none -v /srv/app:/data {IMAGE}:"
    for m in machines:
        m.sh(f"mkdir /srv/app; {create}1")
    set_up(machines, "/srv/app", "--container app --engine docker")

    def agree():
        now = status(m1, "/srv/app")
        assert len({facts["application"]["version"] for facts in now["facts"].values()} - {None}) == 2
        return not {"standby-differs", "standby-unfit"} & {entry["name"] for entry in now["conditions"]}

    wait("both count as alike", agree)
    replace = f"dqlitefs app exec /srv/app -- sh -c 'docker rm app && {create}2' 2>&1"
    assert "10.0.0.2:7000 still has" in m1.sh(replace)
    refused(m1.run("dqlitefs transfer /srv/app --to 10.0.0.2:7000"), "has replaced its version")
    assert "the application runs" in m2.sh(replace)
    wait("both count as alike again", agree)


def test_compose_project_starts_without_its_registry(machines):
    m1, m2 = machines
    for m in machines:
        m.sh("mkdir -p /srv/shop/data; cat >/srv/shop/compose.yaml", PROJECT)
    m1.sh("cd /srv/shop; docker compose up -d --pull never")
    set_up(machines, "/srv/shop/data", "--compose /srv/shop/compose.yaml --engine docker")
    m1.sh("dqlitefs drill /srv/shop/data")
    assert m2.sh("docker ps --format {{.Names}}") == "shop-web-1"


def test_only_a_start_that_is_no_failover_builds_a_missing_image(machines):
    m1, m2 = machines
    for m in machines:
        m.sh("mkdir -p /srv/blog/data; cd /srv/blog; cat >compose.yaml", BUILT)
        m.sh(f"cd /srv/blog; echo FROM {IMAGE}:1 >Dockerfile; echo data >.dockerignore; docker compose build")
    m1.sh("cd /srv/blog; docker compose up -d")
    set_up(machines, "/srv/blog/data", "--compose /srv/blog/compose.yaml --engine docker")
    remove = "cd /srv/blog; docker compose down --rmi local"
    m1.sh(f"dqlitefs app stop /srv/blog/data; {remove}; dqlitefs app start /srv/blog/data")
    assert m1.sh("docker ps --format {{.Names}}") == "blog-web-1"

    wait("its run is noted", lambda: any(m["last_ran"] for m in status(m2, "/srv/blog/data")["tour"]["machines"]))
    m2.sh(remove)
    m1.sh("systemctl stop dqlitefs-run@srv-blog-data; dqlitefs app stop /srv/blog/data")
    m2.sh("dqlitefs transfer /srv/blog/data --to 10.0.0.2:7000 --keep 600")
    m2.sh("dqlitefs app start /srv/blog/data --timeout 0")
    wait("it has tried", lambda: "No such image" in m2.sh("journalctl -o cat -u dqlitefs-run@srv-blog-data"))
    assert not m2.sh("docker images -q blog-web")


def test_quadlet_starts_without_its_registry_until_it_is_released(machines):
    m1, m2 = machines
    for m in machines:
        m.write("/etc/containers/systemd/quad.container", QUADLET)
        m.sh("podman load -i /root/box1.tar; mkdir /srv/quad; systemctl daemon-reload")
    set_up(machines, "/srv/quad", "--service quad")
    m1.sh("dqlitefs drill /srv/quad")
    assert m2.sh("podman ps --format {{.Names}}") == "systemd-quad"
    m1.sh("systemctl stop dqlitefs-run@srv-quad; dqlitefs run /srv/quad --service quad --release")
    assert not m1.sh("find /etc/containers -name '*dqlitefs*'")
