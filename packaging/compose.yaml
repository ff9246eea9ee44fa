# Three nodes on one machine, to try dqlitefs or to develop against it. See docs/recipes/containers.md.
#
#   dqlitefs secret ./secret
#   docker compose up --wait
#
# The mounts appear on the host as shared/node1/db to shared/node3/db.
name: dqlitefs

x-node: &node
  image: localhost/dqlitefs:0.10.0
  entrypoint:
    - dqlitefs-node
    - --secret=/run/secrets/secret
    - --listen=0.0.0.0:7000
    - --join=node1:7000,node2:7000,node3:7000
    - --http=0.0.0.0:7080
    - --revoked=terminate
    - --revoked-grace=10 # SIGTERM first, which needs a `restart` policy that also follows a clean end
  environment:
    DQLITEFS_OWNER: "1000:1000"
  secrets: [secret]
  devices: [/dev/fuse]
  cap_add: [SYS_ADMIN, SYS_PTRACE]
  security_opt: ["apparmor=unconfined"] # Docker's profile forbids mounting
  pid: host # the daemon identifies the applications' processes, and ends those with revoked handles
  restart: unless-stopped
  stop_grace_period: 90s
  healthcheck:
    test: [CMD, dqlitefs, status, /shared/db, --check]
    interval: 2s
    start_period: 60s

services:
  node1:
    <<: *node
    command: ["--advertise=node1:7000"]
    volumes: ["data1:/var/lib/dqlitefs", "./shared/node1:/shared:rshared"]
  node2:
    <<: *node
    command: ["--advertise=node2:7000"]
    volumes: ["data2:/var/lib/dqlitefs", "./shared/node2:/shared:rshared"]
  node3:
    <<: *node
    command: ["--advertise=node3:7000"]
    volumes: ["data3:/var/lib/dqlitefs", "./shared/node3:/shared:rshared"]

  # Your application, on node1. Replace the image, and add `--profile app` to the command.
  app:
    profiles: [app]
    image: localhost/app:1 # keeps its databases in /shared/db
    user: "1000:1000"
    cap_drop: [ALL]
    restart: unless-stopped
    volumes: ["./shared/node1:/shared:rslave"]
    depends_on:
      node1:
        condition: service_healthy
        restart: true

secrets:
  secret:
    file: ./secret

volumes:
  data1:
  data2:
  data3:
