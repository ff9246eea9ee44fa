"""Systems for lan.py that have Debian's web servers and certbot. None of these is enabled, or has ever run."""

import shutil

import debian
from packaged import Packages, Preinstalled
from systems import Borrowed, Stock, unpack_missing

FORBID_STARTS = r"printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d"


class Disabled(Packages):
    def install(self, machine):
        machine.sh(FORBID_STARTS)
        super().install(machine)
        machine.sh("rm /usr/sbin/policy-rc.d /root/packages/*.deb; systemctl disable nginx caddy ntfy certbot.timer")


def installed():
    """Debian 13 with nginx, certbot, Caddy and ntfy. /root/packages/newer has the next versions."""
    return Preinstalled(Disabled(Stock("trixie"), "ntfy", "nginx", "certbot", "python3-certbot-nginx", "caddy"))


class Unpacked(Borrowed):
    """The cheap system of systems.Borrowed, with the files of nginx and certbot. The latter is /root/certbot.deb."""

    def __init__(self):
        super().__init__()
        self.top = debian.cached("machine-nginx-certbot", self.unpack)
        self.layers.append(self.top / "usr")

    @staticmethod
    def unpack(root, scratch):
        unpack_missing(root, scratch, "nginx", "nginx-common", "certbot", "python3-certbot-nginx", "curl")
        (root / "root").mkdir()
        shutil.copy(next(scratch.glob("certbot_*.deb")), root / "root/certbot.deb")

    def copy_to(self, root):
        super().copy_to(root)
        debian.output("cp", "-a", "--parents", "etc/nginx", "root", "var", root, cwd=self.top)
        for name, line in (("passwd", "www-data:x:33:33::/:/bin/false"), ("group", "www-data:x:33:")):
            with open(root / "etc" / name, "a") as file:
                print(line, file=file)
