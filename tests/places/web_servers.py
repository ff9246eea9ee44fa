"""Systems for lan.py that have Debian's nginx, certbot and Caddy. None of these is enabled, or has ever run."""

from packaged import Packages, Preinstalled
from systems import Stock

FORBID_STARTS = r"printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d"


class Disabled(Packages):
    def install(self, machine):
        machine.sh(FORBID_STARTS)
        super().install(machine)
        machine.sh("rm /usr/sbin/policy-rc.d /root/packages/*.deb; systemctl disable nginx caddy ntfy certbot.timer")


def installed():
    """Debian 13, also with ntfy. /root/packages/newer has the next versions."""
    return Preinstalled(Disabled(Stock("trixie"), "ntfy", "nginx", "certbot", "python3-certbot-nginx", "caddy"))
