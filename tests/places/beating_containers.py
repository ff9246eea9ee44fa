"""An image and a Compose project with the application of supervision.py."""

from supervision import MOUNT

IMAGE = """root=$(mktemp -d -p /var/tmp); chmod 755 "$root"; cd "$root"
for file in /bin/dash /bin/sleep /bin/rm $(ldd /bin/dash | grep -o '/[^ ]*'); do install -D "$file" ".$file"; done
tar -c . | {engine} import --change 'ENV PATH=/bin' \\
    --change 'CMD ["/bin/dash", "/srv/beats/app.sh", "/data"]' - localhost/app:1
"""
OPTIONS = f"--user 1000:1000 --network none -v {MOUNT}:/data -v /srv/beats:/srv/beats localhost/app:1"

COMPOSE = f"""version: "2.4"
services:
  migrate:
    image: localhost/app:1
    network_mode: none
    command: [/bin/sleep, "0"]
  app:
    image: localhost/app:1
    network_mode: none
    depends_on: [migrate]
    user: "1000:1000"
    restart: unless-stopped
    volumes: ["{MOUNT}:/data", "/srv/beats:/srv/beats"]
"""
