"""Debian's OpenSSH and sudo for the booted machines of lan.py."""

from functools import partial

import debian
from debian import output

PROGRAMS = ("openssh-server", "openssh-client", "sudo")
# Beyond those of systemd and curl.
LIBRARIES = {"bookworm": ("libwrap0", "libnsl2", "libtirpc3"), "trixie": ("libwrap0", "libwtmpdb0")}
UNIT = """[Service]
Type=notify
RuntimeDirectory=sshd
ExecStart=/usr/sbin/sshd -D -f /dev/null -h /etc/ssh/key -o KexAlgorithms=curve25519-sha256 \
    -o "Subsystem=sftp internal-sftp"
[Install]
WantedBy=multi-user.target
"""
INSTALL = """tar -cC /root/openssh usr | tar -xC / --skip-old-files
grep -q ^sshd: /etc/passwd || echo sshd:x:64022:65534::/run/sshd:/usr/sbin/nologin >>/etc/passwd
mkdir -p /etc/ssh /etc/pam.d ~root/.ssh; cd ~root/.ssh
cp /root/key /etc/ssh/key; cp /root/key id_ed25519; cp /root/key.pub authorized_keys
echo "* $(cat /root/key.pub)" >/etc/ssh/ssh_known_hosts
systemctl enable --now test-sshd
"""


def unpack(suite, root, scratch):
    apt = debian.Apt(scratch, output("dpkg", "--print-architecture").strip(), suite)
    debian.unpack(apt.download([*PROGRAMS, *LIBRARIES[suite]]), root)
    output("rm", "-r", root / "usr/share", root / "usr/lib/systemd")


def allow_ssh(machines):
    """Lets root of each machine log in to all of them with a new key, also after a reboot."""
    if (machines[0].root / "root/openssh").exists():
        return
    suite = machines[0].sh(". /etc/os-release; echo $VERSION_CODENAME")
    files = debian.cached(f"openssh-{suite}", partial(unpack, suite))
    for machine in machines:
        output("cp", "-a", files, machine.root / "root/openssh")
    machines[0].sh("/root/openssh/usr/bin/ssh-keygen -q -t ed25519 -N '' -f /root/key")
    for machine in machines[1:]:
        for name in ("key", "key.pub"):
            machine.copy(machines[0].root / "root" / name)
    for machine in machines:
        machine.write("/etc/systemd/system/test-sshd.service", UNIT)
        machine.sh(INSTALL)
