"""A certificate authority for the machines of lan.py: Debian's Pebble and its name server, which run on the client.

Pebble really connects to the address that NAME has, at port 80 or 443, for each certificate.
"""

import json
import os
import subprocess
from contextlib import ExitStack, contextmanager

import debian
from debian import output
from failovers import wait

NAME = "app.test"
HOST = "10.0.0.9"
DIRECTORY_URL = f"https://{HOST}:14000/dir"
CADDY_OPTIONS = f"{{\n\tcert_issuer acme {DIRECTORY_URL}\n}}\n"

NAME_SERVER = f"pebble-challtestsrv -dns01={HOST}:53 -defaultIPv4= -defaultIPv6= -http01= -https01= -tlsalpn01="
PEBBLE = f"pebble -config=pebble.json -dnsserver={HOST}:53"
NO_RANDOMNESS = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
SETTINGS = {
    "listenAddress": f"{HOST}:14000",
    "managementListenAddress": f"{HOST}:15000",
    "certificate": "own.pem",
    "privateKey": "own.key",
    "httpPort": 80,
    "tlsPort": 443,
}
OWN_CERTIFICATE = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key -out own.pem
    -subj /CN=pebble -addext subjectAltName=IP:{HOST}"""


def unpack_pebble(root, scratch):
    output("apt-get", "-oAPT::Sandbox::User=root", "download", "pebble", cwd=scratch)
    debian.unpack(scratch.glob("*.deb"), root)


class Authority:
    """`trusted` is a file with the certificates that a client must trust. `address` is that of NAME."""

    def __init__(self, directory, segment):
        self.segment, self.trusted, self.address = segment, directory / "trusted.pem", "10.0.0.1"
        own = (directory / "own.pem").read_text()
        self.trusted.write_text(own)
        self.trusted.write_text(own + wait("Pebble answers", lambda: self.curl(f"https://{HOST}:15000/roots/0")))
        wait("the name server answers", lambda: [self.point_at(self.address)])

    def curl(self, *words):
        """The output of curl on the client. AssertionError: the request has failed, or the certificate is invalid."""
        options = ["--noproxy", "*", "--cacert", self.trusted, "--resolve", f"{NAME}:443:{self.address}"]
        return output(*self.segment.inside(), "curl", "-fsS", "--connect-timeout", 20, "-m", 60, *options, *words)

    def point_at(self, address):
        """Changes the DNS record of NAME."""
        for request in ("clear-a", "add-a"):
            self.curl("-d", json.dumps({"host": NAME, "addresses": [address]}), f"http://{HOST}:8055/{request}")
        self.address = address

    def introduce_to(self, machine):
        """Makes the machine trust this authority. Its certbot and Caddy then ask no other one."""
        machine.sh("mkdir -p /etc/ssl/certs /etc/letsencrypt /etc/caddy")
        machine.sh("cat >>/etc/ssl/certs/ca-certificates.crt", self.trusted.read_text())
        machine.sh("cat >>/etc/letsencrypt/cli.ini", f"\nserver = {DIRECTORY_URL}\n")
        machine.write("/etc/caddy/Caddyfile", CADDY_OPTIONS)
        machine.write("/etc/resolv.conf", f"nameserver {HOST}\n")


@contextmanager
def running_authority(directory, machines):
    """Yields an Authority that the machines know. It keeps its files in the new `directory`."""
    programs, segment = debian.cached("pebble", unpack_pebble) / "usr/bin", machines[0].segment
    directory.mkdir()
    output(*OWN_CERTIFICATE.split(), cwd=directory)
    (directory / "pebble.json").write_text(json.dumps({"pebble": SETTINGS}))
    variables = {"PATH": f"{programs}:{os.environ['PATH']}", **NO_RANDOMNESS}
    with ExitStack() as stack, open(directory / "log", "w") as log:
        for command in (NAME_SERVER, PEBBLE):
            words = ["setpriv", "--pdeathsig=KILL", *segment.inside(), *command.split()]
            process = stack.enter_context(subprocess.Popen(words, cwd=directory, env=variables, stdout=log, stderr=log))
            stack.callback(process.kill)
        authority = Authority(directory, segment)
        for machine in machines:
            authority.introduce_to(machine)
        yield authority
