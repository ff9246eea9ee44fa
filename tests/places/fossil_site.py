"""Fossil as somebody runs it before they know of dqlitefs: as the user `app`, on port 8080, with its data in /var/lib/app."""

from lan import Machine

DIRECTORY = "/var/lib/app"
REPOSITORY = f"{DIRECTORY}/site.fossil"
HEALTH = "busybox wget -qO /dev/null http://127.0.0.1:8080/robots.txt"
FIRST_PAGES = {"before-1", "before-2"}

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

IMAGE = """root=$(mktemp -d -p /var/tmp); chmod 755 "$root"; cd "$root"; mkdir -m 1777 tmp
for file in /usr/bin/fossil $(ldd /usr/bin/fossil | grep -o '/[^ ]*'); do install -D "$file" ".$file"; done
tar -c . | {engine} import --change 'ENV HOME=/tmp' \\
    --change 'CMD ["/usr/bin/fossil", "server", "--port", "8080", "/data/site.fossil"]' - localhost/app:1
rm -r "$root"
"""

DATA = f"""export HOME=/tmp USER=app
fossil init {REPOSITORY}
fossil user capabilities nobody fhjkmo -R {REPOSITORY}
fossil settings backoffice-disable 1 -R {REPOSITORY}
for page in {" ".join(FIRST_PAGES)}; do echo text | fossil wiki create $page -R {REPOSITORY}; done
rm -f /tmp/.fossil
chown -R app:app {DIRECTORY}
"""

# For each way to run it: the commands that install it and that start it, and the options that name it to `setup`.
CREATE = f"create --name app --init --user 1000:1000 --restart always -p 8080:8080 -v {DIRECTORY}:/data localhost/app:1"
FORMS = {
    "service": ("systemctl daemon-reload", "systemctl enable --now app", "--service app.service"),
    "podman": (IMAGE.format(engine="podman") + f"podman {CREATE}", "podman start app", "--container app"),
    "docker": (
        "systemctl enable --now docker\n" + IMAGE.format(engine="docker") + f"docker {CREATE}",
        "docker start app",
        "--container app",
    ),
    "compose": (
        "systemctl enable --now docker\n" + IMAGE.format(engine="docker"),
        "docker-compose -f /srv/app/compose.yaml up -d",
        "--compose /srv/app/compose.yaml",
    ),
}


def install(machine: Machine, form):
    """Leaves the application ready to start, with an empty directory."""
    machine.sh("echo app:x:1000:1000::/tmp:/bin/sh >>/etc/passwd; echo app:x:1000: >>/etc/group")
    machine.sh(f"install -d -o app -g app {DIRECTORY}")
    if form == "service":
        machine.write("/etc/systemd/system/app.service", UNIT)
    if form == "compose":
        machine.sh("mkdir /srv/app; cat >/srv/app/compose.yaml", COMPOSE)
    machine.sh(FORMS[form][0])


def start_with_data(machine: Machine, form):
    machine.sh(DATA)
    machine.sh(FORMS[form][1])


def setup_options(form):
    return FORMS[form][2]
