#!/usr/bin/python3 -B
"""Boots three machines to try dqlitefs by hand, and runs until it is interrupted. Needs root.

Each machine has the package file in /root, and Fossil as its application. On m1, Fossil has data in /var/lib/app and
serves port 8080. Machine N has the addresses 10.0.0.N and fd00::N. Root can log in from each to each with ssh.
These commands appear in DIRECTORY:

  m1, m2, m3 [SCRIPT]   a shell on that machine
  client [SCRIPT]       a shell on their network, with this machine's files
  control cut N         machine N loses power
  control boot N        starts it again. A machine that is told to reboot needs no help
  control unplug N      pulls its cable, until `control plug N`
  control install       packs build/ again, and installs it on all machines that run
  control stop          ends the machines, and removes DIRECTORY

With --https, the machines also have nginx, certbot, Caddy and ntfy, all disabled, and their next versions in
/root/packages/newer. A local authority issues certificates for app.test, which resolves to 10.0.0.1 on the machines.
/etc/letsencrypt/cli.ini and /etc/caddy/Caddyfile name that authority, so only append to them.

  control dns ADDRESS   points app.test at another address
  client curl --noproxy app.test --cacert DIRECTORY/acme/trusted.pem --resolve app.test:443:ADDRESS https://app.test/
"""

import argparse
import shlex
import shutil
import signal
import socket
import sys
from contextlib import nullcontext
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "cluster/support"))
import fossil_site  # noqa: E402
import web_servers  # noqa: E402
from acme_server import running_authority  # noqa: E402
from lan import booted_machines, package  # noqa: E402
from sshd import allow_ssh  # noqa: E402
from systems import SUITES, Borrowed, Stock  # noqa: E402

REBOOTED = 133  # the exit code of systemd-nspawn

CONTROL = """#!/usr/bin/python3
import os, socket, sys
with socket.socket(socket.AF_UNIX) as server:
    server.connect(os.path.join(os.path.dirname(__file__), "socket"))
    server.sendall(" ".join(sys.argv[1:]).encode() + b"\\n")
    sys.exit(server.makefile().read() or None)
"""


def write_program(path, text):
    path.unlink(missing_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def write_shell(path, inside):
    shell = f'exec {shlex.join(inside)} TERM="${{TERM:-dumb}}" bash'
    write_program(path, f'#!/bin/sh\n[ $# = 0 ] || set -- -c "$*"\n{shell} "$@"\n')


def start(machine, directory):
    assert not machine.is_on(), f"{machine} runs already"
    machine.boot()
    write_shell(directory / machine.name, machine.inside())


def obey(words, machines, directory, authority):
    numbered = {str(machine.number): machine for machine in machines}
    actions = {
        "cut": lambda machine: machine.cut_power(),
        "boot": lambda machine: start(machine, directory),
        "plug": lambda machine: machine.plug(True),
        "unplug": lambda machine: machine.plug(False),
    }
    if words == ["install"]:
        for machine in machines:
            if machine.is_on():
                machine.install()
    elif authority and len(words) == 2 and words[0] == "dns":
        authority.point_at(words[1])
    else:
        assert len(words) == 2 and words[0] in actions and words[1] in numbered, __doc__
        actions[words[0]](numbered[words[1]])


def serve(machines, directory, authority):
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(directory / "socket"))
        server.listen()
        server.settimeout(0.5)
        write_program(directory / "control", CONTROL)
        print(f"ready: {directory}/m1 opens a shell", flush=True)
        while True:
            for machine in machines:
                if machine.nspawn.poll() == REBOOTED:
                    start(machine, directory)
                if not machine.is_on():  # its process ID may soon be another's
                    write_program(directory / machine.name, f"#!/bin/sh\necho {machine} is off >&2; exit 255\n")
            try:
                client, _ = server.accept()
            except TimeoutError:
                continue
            with client, client.makefile() as lines:
                if (words := lines.readline().split()) == ["stop"]:
                    return
                try:
                    obey(words, machines, directory, authority)
                except AssertionError as error:
                    client.sendall(str(error).encode())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path, metavar="DIRECTORY", help="a new directory, for the machines' disks")
    parser.add_argument("--application", choices=fossil_site.FORMS, default="service", help="how Fossil runs (service)")
    parser.add_argument("--suite", choices=[*SUITES, "borrowed"], default="trixie", help="of Debian (trixie)")
    parser.add_argument("--machines", type=int, choices=range(1, 6), default=3, help="how many (3)")
    parser.add_argument("--install", action="store_true", help="install the package, too")
    parser.add_argument("--package", type=Path, metavar="FILE", help="another package than that of build/")
    parser.add_argument("--https", action="store_true", help="add web servers and a certificate authority")
    args = parser.parse_args()
    if args.https and args.suite != "trixie":
        parser.error("--https needs --suite trixie")
    if args.suite == "borrowed" and args.application != "service":
        parser.error("--suite borrowed, which is this machine's /usr, has no container engine")
    directory = args.directory.resolve()
    if directory.exists():
        parser.error(f"{directory} exists: name a new directory")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit())
    system, file = Borrowed() if args.suite == "borrowed" else Stock(args.suite), args.package or package()
    system = web_servers.installed() if args.https else system
    directory.mkdir(parents=True)
    try:
        with booted_machines(directory, system, args.machines) as machines:
            for machine in machines:
                (machine.install if args.install else machine.copy)(file)
                fossil_site.install(machine, args.application)
                write_shell(directory / machine.name, machine.inside())
            fossil_site.start_with_data(machines[0], args.application)
            write_shell(directory / "client", [*machines[0].segment.inside(), "env"])
            allow_ssh(machines)
            with running_authority(directory / "acme", machines) if args.https else nullcontext() as authority:
                serve(machines, directory, authority)
    finally:
        shutil.rmtree(directory)


if __name__ == "__main__":
    main()
