"""`dqlitefs setup` finds where an application keeps data, and no place stays behind unless the operator has said so."""

import json
import os

import booted
import lan
import pytest
import systems
from conditions import provokes
from supervision import wait
from typist import typed

pytestmark = pytest.mark.soak

BOX = {"image": "localhost/box", "init": True, "network_mode": "none"}


@pytest.fixture(scope="module", params=["trixie", "bookworm"])
def machines(request, module_directory):
    directory = module_directory / f"{module_directory.name}-{request.param}"
    system = systems.Stock(request.param)
    booted.install(directory / "program")
    system.layers.append(directory / "program")
    with lan.booted_machines(directory, system, 2) as machines:
        for m in machines:
            m.import_image("docker", BOX["image"], ["/usr/bin/busybox"], ["/usr/bin/busybox", "sleep", "9999"])
        yield machines


@pytest.fixture
def name(machines):
    """A new name for an application."""
    name = f"a{os.urandom(3).hex()}"
    yield name
    for unit in ("dqlitefs-run", "dqlitefs"):
        for m in machines:
            m.sh(f"systemctl stop '{unit}@*{name}*'; docker ps -aq | xargs -r docker rm -f")


def write_project(machines, name, mounts, **volumes):
    project = {"services": {"web": {**BOX, "volumes": mounts}}, "volumes": volumes}
    for m in machines:
        m.sh(f"mkdir -p /srv/{name}; cat >/srv/{name}/compose.yaml", json.dumps(project))


def join(machines, name):
    invitation = machines[0].sh(f"cat /etc/dqlitefs/setup/*{name}*.invitation")
    return machines[1].run("dqlitefs setup --join -", invitation)


def listed(printed, fate):
    return {line[17:].split(" (")[0] for line in printed.splitlines() if line.startswith(f"{fate:17}")}


def undecided(m, directory):
    conditions = json.loads(m.sh(f"dqlitefs status {directory} --json"))["conditions"]
    return next((each for each in conditions if each["name"] == "state-undecided"), None)


def test_every_writable_mount_is_listed_and_needs_a_choice(machines, name):
    m, home = machines[0], f"/srv/{name}"
    m.sh(f"""mkdir -p {home}/films {home}/fixed {home}/memory {home}/bound; touch '{home}/a b.conf'
        mount -t tmpfs none {home}/memory
        docker volume create -o type=tmpfs -o device=tmpfs {name}-memory
        docker volume create -o type=none -o o=bind -o device={home}/bound {name}-bound
        mkfifo {home}/pipe
        docker run -d --init --network none --name {name} -v {name}:/data -v /cache -v {home}/films:/films \
            -v '{home}/a b.conf:/conf' -v {name}-bound:/bound -v {home}/fixed:/fixed:ro -v {home}/memory:/memory \
            -v {name}-memory:/fast -v {home}/pipe:/pipe -v /run/{name}:/pids --tmpfs /scratch {BOX["image"]}""")
    setup = f"dqlitefs setup --container {name}"
    others = {f"{name}:/cache", f"{home}/films", f"{home}/a b.conf", f"{name}-bound"}
    refused = m.run(setup)
    assert refused.code == 2 and listed(refused.err, "undecided") == {name, *others}, refused
    for wrong in ("--volume typo", f"--volume {name} --leave typo", f"--volume {name} --leave {name}"):
        refused = m.run(f"{setup} {wrong}")
        assert refused.code == 1 and "no such" in refused.err, refused
    assert m.run(f"ls /etc/dqlitefs/setup/*{name}*").code

    setup += "".join(f" --leave '{each}'" for each in others)
    printed = m.sh(setup)
    assert listed(printed, "replicated") == {name} and listed(printed, "not replicated") == others
    assert "nothing needed a change" in m.sh(setup)
    assert not undecided(m, f"/var/lib/docker/volumes/{name}/_data")
    m.sh(f"{setup} --undo")
    assert name not in m.run("findmnt -t fuse.dqlitefs").out


def test_standby_can_create_a_container_with_an_empty_volume(machines, name):
    first, second = machines
    spool = f"/var/lib/docker/volumes/{name}_spool/_data"
    write_project(machines, name, ["data:/data", "spool:/tmp"], data={}, spool={})
    first.sh(f"cd /srv/{name}; docker-compose up -d; docker-compose exec -T web busybox touch /data/a")
    first.sh(f"dqlitefs setup --compose /srv/{name}")
    assert join(machines, name).code == 0
    second.sh(f"cd /srv/{name}; docker-compose up --no-start; dqlitefs verify {spool}; dqlitefs backup {spool} b.tar")
    assert not first.sh(f"ls -A {spool}")
    first.sh(f"dqlitefs drill {spool}")
    assert not second.sh(f"ls -A {spool}")


def test_other_subordinate_ids_are_noticed(machines, name):
    configure = "cat >/etc/docker/daemon.json; systemctl reset-failed docker; systemctl restart docker"
    usual = machines[0].run("cat /etc/docker/daemon.json").out or "{}"
    machines[0].sh(f"docker save -o /srv/box.tar {BOX['image']}")
    try:
        for m in machines:
            m.sh(f"useradd {name}; echo {name}:{m.number}00000:65536 | tee /etc/subuid >/etc/subgid")
            m.sh(configure, json.dumps({**json.loads(usual), "userns-remap": name}))
            m.sh(f"""docker load -i {m.copy(machines[0].root / "srv/box.tar")}; mkdir /srv/{name}
                docker create --init --network none --name {name} -v /srv/{name}:/data {BOX["image"]}""")
        machines[0].sh(f"docker start {name}; dqlitefs setup /srv/{name} --container {name}")
        join(machines, name)
        told = machines[0].sh(f"dqlitefs status /srv/{name} --json")
        assert "standby-differs" in told and "(200000.200000) differs" in told, told
    finally:
        for m in machines:
            m.sh(f"systemctl stop 'dqlitefs-run@*{name}*'; {configure}", usual)


def test_joining_machine_gets_the_volumes_unless_it_keeps_them_elsewhere(machines, name):
    first, second = machines
    volumes = {"data": {"labels": {"kept": "yes"}}, "media": {"name": f"{name}-own"}}
    write_project(machines, name, ["data:/data", "media:/media"], **volumes)
    setup = f"dqlitefs setup --compose /srv/{name}"
    assert "does not exist yet" in first.run(setup).err
    first.sh(f"cd /srv/{name}; docker-compose up -d; docker-compose exec -T web busybox touch /data/a /media/b")
    assert listed(first.sh(setup), "replicated") == {f"{name}_data", f"{name}-own"}
    assert "nothing needed a change" in first.sh(setup)
    assert "nothing needed a change" in first.sh(f"{setup} --volume {name}_data --volume {name}-own")

    usual = second.run("cat /etc/docker/daemon.json").out or "{}"
    configure = "cat >/etc/docker/daemon.json; systemctl reset-failed docker; systemctl restart docker"
    second.sh(configure, json.dumps({**json.loads(usual), "data-root": "/srv/docker"}))
    refused = join(machines, name)
    second.sh(configure, usual)
    assert refused.code == 1 and "daemon.json to /var/lib/docker\n" in refused.err, refused

    joined = join(machines, name)
    assert joined.code == 0 and "Warning" not in joined.out, joined
    (volume,) = json.loads(second.sh(f"docker volume inspect {name}_data"))
    assert volume["Labels"] == {"com.docker.compose.project": name, "com.docker.compose.volume": "data", "kept": "yes"}
    assert "passed" in first.sh(f"dqlitefs drill {volume['Mountpoint']}")
    second.sh(f"cd /srv/{name}; docker-compose exec -T web busybox ls /data/a /media/b")
    for m in machines:
        m.sh(f"{setup} --undo")
    second.sh(f"cd /srv/{name}; docker-compose exec -T web busybox ls /data/a /media/b")


@provokes("state-undecided")
def test_volume_that_is_added_later_is_a_condition_until_it_is_replicated(machines, name):
    first, second = machines
    directory, media = f"/var/lib/docker/volumes/{name}_data/_data", f"{name}_media"
    write_project(machines, name, ["data:/data"], data={})
    first.sh(f"cd /srv/{name}; docker-compose up -d; dqlitefs setup --compose .")
    assert join(machines, name).code == 0 and not undecided(first, directory)

    write_project(machines, name, ["data:/data", "media:/media"], data={}, media={})
    first.sh(f"""cd /srv/{name}; dqlitefs app stop {directory}; docker-compose up --no-start
        dqlitefs app start {directory}; docker-compose exec -T web busybox touch /media/scan""")
    assert media in wait("the standby hears of it", lambda: undecided(second, directory))["message"]
    drill = first.run(f"dqlitefs drill {directory}")
    assert drill.code == 1 and "nothing was changed" in drill.err and media in drill.err, drill
    assert media in json.loads(first.run(f"dqlitefs drill {directory} --json").out)["left_behind"]

    remedy = undecided(first, directory)["command"]
    assert f"--volume {media}  or  --leave {media}" in first.run(remedy).err
    said = typed(first, remedy.removeprefix("dqlitefs setup "), ("[r/l]", "r\n"))
    assert said.endswith("exit 0"), said
    second.sh(f"cd /srv/{name}; docker-compose down")
    write_project([second], name, ["data:/data"], data={})
    assert "would run on other data" in join(machines, name).err
    write_project([second], name, ["data:/data", "media:/media"], data={}, media={})
    joined = join(machines, name)
    assert joined.code == 0, joined
    wait("the condition has ended", lambda: not undecided(first, directory))
    assert "passed" in first.sh(f"dqlitefs drill {directory}")
    second.sh(f"cd /srv/{name}; docker-compose exec -T web busybox ls /media/scan")


def test_unit_needs_no_directory_and_its_other_databases_are_noticed(machines, name):
    m, home, directory = machines[0], f"/srv/{name}", f"/var/lib/{name}"
    m.sh(f"mkdir {home} {directory}")
    for path in (f"{directory}/app.db", f"{home}/fixed.db", f"{home}/cache.db"):
        m.sh(f"sqlite3 {path} 'CREATE TABLE t(x)'")
    command = f"sh -c 'tail -f {home}/input | sqlite3 {directory}/app.db'"
    unit = f"[Service]\nStateDirectory={name}\nExecStart={command}\n"
    m.write(f"/etc/systemd/system/{name}.service", unit)

    def holds(file):
        return file in m.run("ls -l /proc/$(pgrep -nx sqlite3)/fd").out

    def tell(statement):
        m.sh(f"cat >>{home}/input", f"{statement};\n")

    tell(f"ATTACH 'file:{home}/fixed.db?mode=ro' AS fixed")
    m.sh(f"systemctl start {name}")
    wait("it has opened its databases", lambda: holds("fixed.db"))
    printed = m.sh(f"dqlitefs setup --service {name}")
    assert directory in listed(printed, "replicated") and "Warning" not in printed

    tell(f"ATTACH '{home}/cache.db' AS cache")
    assert "cache.db" in wait("the next proof has seen it", lambda: undecided(m, directory))["message"]
    tell("DETACH cache")
    wait("it has closed the database", lambda: not holds("cache.db"))
    assert f"--directory {home}  or  --leave {home}/cache.db" in m.run(f"dqlitefs setup --service {name}").err
    instance = m.sh(f"systemctl show -P InvocationID {name}")
    assert typed(m, directory, ("[r/l]", "l\n")).endswith("exit 0")
    wait("the condition has ended", lambda: not undecided(m, directory))
    assert m.sh(f"systemctl show -P InvocationID {name}") == instance
    m.sh(f"dqlitefs setup --service {name} --undo; systemctl stop {name}")
