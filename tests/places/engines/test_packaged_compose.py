"""A Compose project with two services and three named volumes goes through the life of packaged.py."""

import json

import lan
import pytest
import systems
from packaged import Application, live

pytestmark = pytest.mark.soak

PROJECT = """services:
  web:
    image: localhost/paper
    init: true
    restart: unless-stopped
    depends_on: [broker]
    volumes: [data:/data, media:/media]
  broker:
    image: localhost/paper
    init: true
    restart: unless-stopped
    volumes: [queue:/queue]
volumes:
  data:
  media:
  queue:
"""
COMPOSE = "docker compose -f /srv/paper/compose.yaml"
WEB, BROKER = "docker exec paper-web-1", "docker exec paper-broker-1"


class Paper(Application):
    """A word is a row of the database, an uploaded file, and a line of the broker's log."""

    directory = "/var/lib/docker/volumes/paper_media/_data"
    options = "--compose /srv/paper/compose.yaml"
    upgrade = f"docker tag localhost/paper:2 localhost/paper; {COMPOSE} up --no-start"
    files = "/srv/paper"

    def add(self, machine, word):
        machine.sh(f"""{WEB} sqlite3 /data/app.db "INSERT INTO t VALUES('{word}')"
            {WEB} busybox sh -ec 'echo {word} >/media/{word}; busybox sync /media/{word} /media'
            {BROKER} busybox sh -ec 'echo {word} >>/queue/log; busybox sync /queue/log'""")

    def words(self, machine):
        rows = set(machine.sh(f"{WEB} sqlite3 /data/app.db 'SELECT x FROM t'").split())
        # A restore keeps the files that are not in the backup.
        assert set(machine.sh(f"{WEB} busybox grep -rh . /media || [ $? = 1 ]").split()) >= rows
        assert set(machine.sh(f"{BROKER} busybox cat /queue/log").split()) == rows
        return rows

    def runs(self, machine):
        return bool(machine.sh("docker ps -q"))


def test_project_with_named_volumes_loses_nothing(module_directory):
    with lan.booted_machines(module_directory, systems.Stock("trixie")) as machines:
        first, programs = machines[0], ["/usr/bin/busybox", "/usr/bin/sqlite3"]
        first.import_image("docker", "localhost/paper", programs, [programs[0], "sleep", "9999"])
        first.import_image("docker", "localhost/paper:2", programs, [programs[0], "sleep", "8888"])
        first.sh("docker save -o /srv/images.tar localhost/paper")
        for m in machines:
            m.sh(f"systemctl enable --now docker; docker load -i {m.copy(first.root / 'srv/images.tar')}")
            m.sh("mkdir /srv/paper; cat >/srv/paper/compose.yaml", PROJECT)
        first.sh(f"""{COMPOSE} up -d; {BROKER} busybox touch /queue/log
            {WEB} sqlite3 /data/app.db 'PRAGMA journal_mode=WAL; CREATE TABLE t(x)'""")
        live(machines, Paper())
        for container in json.loads(first.sh("docker inspect paper-web-1 paper-broker-1")):
            assert container["Config"]["Cmd"][-1] == "8888"
            assert container["HostConfig"]["RestartPolicy"]["Name"] == "unless-stopped"
