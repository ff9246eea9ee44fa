"""A site of several parts, as units or as a Compose project: nginx in front of Fossil, a worker and a timer.

It is the same on a plain machine and on a member of a cluster, and so are an operator's commands.
"""

import os
from contextlib import suppress
from pathlib import Path

import debian
import web_servers
from booted import members
from fossil_site import DIRECTORY, PROJECT
from packaged import Packages, Preinstalled
from systems import Stock, unpack_missing

PROGRAMS = {"nginx": "proxy", "fossil": "web", "site-worker": "worker", "site-mailer": "mailer", "site-job": "job"}
CONFIGURATION = "/etc/nginx/nginx.conf"
NO_MAIL, QUIT = "/srv/faults/no-mail", "/srv/faults/quit"
URL = "http://site:8080/style.css"
CLOSED = "/srv/faults/closed-site"  # the proxy then refuses the clients' name, but not the health check's

NGINX = """pid {pid};
error_log stderr crit;
events {{}}
http {{
    access_log off;
    client_body_temp_path /tmp/body; proxy_temp_path /tmp/proxy;
    fastcgi_temp_path /tmp/fastcgi; uwsgi_temp_path /tmp/uwsgi; scgi_temp_path /tmp/scgi;
    resolver 127.0.0.11 valid=1s;
    proxy_connect_timeout 500ms;  # as the client's: TCP's second try would hide a restart from some requests
    server {{
        listen 8080;
        if (-e /srv/faults/closed-$host) {{ return 503; }}
        location / {{ set $web {web}; proxy_pass http://$web:8081; proxy_set_header Host $http_host; }}
    }}
}}
"""

WORKER = f"""#!/usr/bin/dash
# version {{}}
until [ -e {NO_MAIL} ]; do
    [ ! -e {QUIT} ] || exec rm {QUIT}
    sleep 0.5
done
exit 1
"""
SCRIPTS = {
    "site-mailer": "#!/usr/bin/dash\nwhile sleep 1000; do :; done\n",
    "site-job": '#!/usr/bin/dash\necho >>"$1/jobs"; sleep 1\n',
    "site-cron": "#!/usr/bin/dash\nwhile sleep 2; do /usr/bin/site-job /data; done\n",
}

ENABLED = "[Install]\nWantedBy=multi-user.target\n"
UNITS = {
    "worker.service": f"[Service]\nUser=app\nExecStart=/usr/bin/site-worker\nRestart=always\nRestartSec=3\n{ENABLED}",
    "mailer.service": "[Unit]\nPartOf=app.service\n[Service]\nExecStart=/usr/bin/site-mailer\n",
    "job.service": f"[Service]\nType=oneshot\nUser=app\nExecStart=/usr/bin/site-job {DIRECTORY}\n",
    "job.timer": f"[Timer]\nOnActiveSec=1\nOnUnitInactiveSec=2\nAccuracySec=0.1\n{ENABLED}",
}
PACKAGE = """mkdir -p /root/site/DEBIAN /root/site/usr/bin; cd /root/site
cat >usr/bin/site-worker
printf 'Package: site\\nVersion: {}\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' >DEBIAN/control
printf '#!/bin/sh\\n[ -z "$2" ] || systemctl restart app worker\\n' >DEBIAN/postinst
chmod 755 usr/bin/site-worker DEBIAN/postinst
dpkg-deb -Znone --build . /root/release"""

COMPOSE = f"""x-common: &common
  image: localhost/site:1
  init: true
  user: "1000:1000"
  restart: unless-stopped
services:
  app:
    <<: *common
    command: /usr/bin/fossil server --port 8081 /data/site.fossil
    volumes: ["{DIRECTORY}:/data"]
  proxy:
    <<: *common
    command: /usr/sbin/nginx -g "daemon off;"
    ports: ["8080:8080"]
    # Docker asks the next DNS server for a container that is down. One that is silent would hold nginx up for seconds.
    dns: 127.0.0.1
    volumes: ["/etc/nginx:/etc/nginx:ro", "/srv/faults:/srv/faults"]
  worker:
    <<: *common
    command: /usr/bin/site-worker
    volumes: ["/srv/faults:/srv/faults"]
  cron:
    <<: *common
    command: /usr/bin/site-cron
    volumes: ["{DIRECTORY}:/data"]
"""

# The end of an `apt-get upgrade` that has brought a library of nginx, Fossil, systemd and dqlitefs.
NEW_LIBRARY = """cd "$(dirname /usr/lib/*/libcrypto.so.3)"; cp libcrypto.so.3 new; mv new libcrypto.so.3
install -D /dev/null /run/needrestart/unpacked; /usr/lib/needrestart/apt-pinvoke -l -r a
"""


class WithNeedrestart(web_servers.Unpacked):
    def __init__(self):
        super().__init__()
        self.needrestart = debian.cached("machine-needrestart", lambda *places: unpack_missing(*places, "needrestart"))
        self.layers.append(self.needrestart / "usr")

    def copy_to(self, root):
        super().copy_to(root)
        debian.output("cp", "-a", self.needrestart / "etc", root)


def instances(machine):
    """{part: when its oldest process began} of the parts that run on the machine."""
    found = {}
    for _, pid in members(machine.group):
        with suppress(FileNotFoundError, ProcessLookupError):
            name, _, fields = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(")")
            if part := PROGRAMS.get(name):
                began = int(fields.split()[19]) / os.sysconf("SC_CLK_TCK")
                found[part] = min(began, found.get(part, began))
    return found


def add_scripts(machine):
    machine.sh("install -d -o app /srv/faults")
    for name, text in SCRIPTS.items():
        machine.sh(f"install /dev/stdin /usr/bin/{name}", text)


class Units:
    """The mailer is no named part: the web unit wants it."""

    form = "service"
    names = {"web": "app", "proxy": "nginx", "worker": "worker", "timer": "job.timer"}
    lasting = {"web", "proxy", "worker", "mailer"}
    options = ("--service", "nginx", "--service", "worker", "--service", "job.timer")
    system = WithNeedrestart
    manager = "systemctl"
    reload = "systemctl reload nginx"
    start_all = "systemctl restart app nginx worker job.timer"
    upgrade = upgrade_stopped = "dpkg --force-unsafe-io --install /var/tmp/release"

    def build(self, machine, version):
        """Makes /root/release."""
        machine.sh(PACKAGE.format(version), WORKER.format(version))

    def fetch(self, machine, release, version):
        machine.copy(release, "/var/tmp")

    def install(self, machine):
        machine.write(CONFIGURATION, NGINX.format(pid="/run/nginx.pid", web="127.0.0.1"))
        for name, text in UNITS.items():
            machine.write(f"/etc/systemd/system/{name}", text)
        machine.sh(f"""sed -i 's/8080/8081/; /^After=/a Wants=mailer.service' /etc/systemd/system/app.service
            {self.upgrade}; systemctl enable nginx worker job.timer""")


class Compose:
    """The timer is a container that runs the job in a loop."""

    form = "compose"
    names = {"web": "app", "proxy": "proxy", "worker": "worker", "timer": "cron"}
    lasting = {"web", "proxy", "worker"}
    options = ("--leave", "/srv/faults")
    manager = f"docker compose -f {PROJECT}"
    reload = f"{manager} exec -T proxy /usr/sbin/nginx -s reload"
    start_all = upgrade = f"{manager} up -d"
    upgrade_stopped = f"{manager} up --no-start"

    @staticmethod
    def system():
        return Preinstalled(Packages(Stock("trixie"), "nginx", "needrestart"))

    def build(self, machine, version):
        machine.sh("install /dev/stdin /usr/bin/site-worker", WORKER.format(version))
        programs = [f"/usr/bin/{name}" for name in ("fossil", "dash", "sleep", "rm", "site-worker", *SCRIPTS)]
        machine.import_image("docker", f"localhost/site:{version}", ["/usr/sbin/nginx", *programs], ["none"])
        machine.sh(f"docker save localhost/site:{version} >/root/release")

    def fetch(self, machine, release, version):
        machine.sh(f"docker load -i {machine.copy(release, '/var/tmp')}")
        machine.sh(f"sed -i '/image:/s/site:.*/site:{version}/' {PROJECT}")

    def install(self, machine):
        machine.sh("systemctl disable --now nginx")
        machine.write(CONFIGURATION, NGINX.format(pid="/tmp/nginx.pid", web="app"))
        machine.write(PROJECT, COMPOSE)


FORMS = {"units": Units(), "compose": Compose()}
