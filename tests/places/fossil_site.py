"""Fossil as somebody runs it without dqlitefs: as the user `app`, on port 8080, with its data in /var/lib/app."""

import base64
import http.client
import json
import shlex
from contextlib import closing
from typing import NamedTuple
from urllib.parse import urlencode

DIRECTORY = "/var/lib/app"
REPOSITORY = f"{DIRECTORY}/site.fossil"
HEALTH = "busybox wget -qO /dev/null http://127.0.0.1:8080/style.css"
FIRST_PAGES = {"before-1", "before-2"}
CONNECT_TIMEOUT = 0.5  # seconds; less than TCP waits before it tries again

UNIT = f"""[Unit]
Description=Fossil
After=network.target
[Service]
User=app
ExecStart=/usr/bin/fossil server --port 8080 {REPOSITORY}
Restart=on-failure
ProtectSystem=strict
ReadWritePaths={DIRECTORY}
PrivateTmp=yes
[Install]
WantedBy=multi-user.target
"""

COMPOSE = f"""services:
  app:
    image: localhost/app:1
    init: true
    user: "1000:1000"
    restart: unless-stopped
    ports: ["8080:8080"]
    volumes: ["{DIRECTORY}:/data"]
"""

DATA = f"""export HOME=/tmp USER=app
fossil init {REPOSITORY}
fossil user password app secret -R {REPOSITORY}
sqlite3 {REPOSITORY} "INSERT INTO config VALUES('http_authentication_ok', 1, 0)"
fossil settings backoffice-disable 1 -R {REPOSITORY}
for page in {" ".join(FIRST_PAGES)}; do echo text | fossil wiki create $page -R {REPOSITORY}; done
rm -f /tmp/.fossil
chown -R app:app {DIRECTORY}
"""

SERVER = ["/usr/bin/fossil", "server", "--port", "8080", "/data/site.fossil"]
CREATE = f"create --name app --init --user 1000:1000 --restart always -p 8080:8080 -v {DIRECTORY}:/data localhost/app:1"
PROJECT = "/srv/app/compose.yaml"


class Form(NamedTuple):
    """A way to run it."""

    engine: str | None
    install: str
    start: str
    stop: str
    options: str  # name it to `dqlitefs setup`


FORMS = {
    "service": Form(
        None,
        f"printf %s {shlex.quote(UNIT)} >/etc/systemd/system/app.service; systemctl enable app",
        "systemctl start app",
        "systemctl stop app",
        "--service app.service",
    ),
    "podman": Form(
        "podman",
        f"systemctl enable podman-restart; podman {CREATE}",
        "podman start app",
        "podman stop app",
        "--container app",
    ),
    "docker": Form("docker", f"docker {CREATE}", "docker start app", "docker stop app", "--container app"),
    "compose": Form(
        "docker",
        f"mkdir /srv/app; printf %s {shlex.quote(COMPOSE)} >{PROJECT}",
        f"docker compose -f {PROJECT} up -d",
        f"docker compose -f {PROJECT} stop",
        f"--compose {PROJECT}",
    ),
}


def install(machine, form):
    """Installs and enables the application, with an empty directory, but does not start it."""
    machine.sh("echo app:x:1000:1000::/tmp:/bin/sh >>/etc/passwd; echo app:x:1000: >>/etc/group")
    machine.sh(f"install -d -o app -g app {DIRECTORY}")
    if engine := FORMS[form].engine:
        machine.import_image(engine, "localhost/app:1", SERVER[:1], SERVER)
    machine.sh(FORMS[form].install)


def start_with_data(machine, form):
    machine.sh(DATA)
    machine.sh(FORMS[form].start)


def ask(host, path, fields=None, timeout=10):
    """The body of the answer, or None if there is none with status 200."""
    headers = {"Authorization": "Basic " + base64.b64encode(b"app:secret").decode()}
    headers |= {"Host": "site", "Referer": "http://site/", "Content-Type": "application/x-www-form-urlencoded"}
    with closing(http.client.HTTPConnection(host, 8080, timeout=CONNECT_TIMEOUT)) as connection:
        try:
            connection.connect()
            connection.sock.settimeout(timeout)
            connection.request("POST" if fields else "GET", path, fields and urlencode(fields), headers)
            answer = connection.getresponse()
            return answer.read().decode() if answer.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None


def store(host, name):
    """Creates a wiki page. Returns whether Fossil has acknowledged it."""
    answer = ask(host, "/wikiajax/save", {"page": name, "isnew": 1, "mimetype": "text/plain", "content": name})
    return f'"name": "{name}"' in (answer or "")


def pages(host):
    """The names of all wiki pages, or None without an answer."""
    answer = ask(host, "/wikiajax/list", timeout=60)
    return answer and set(json.loads(answer))
