"""The operating systems that the machines of lan.py boot.

A system is the read-only layers of /usr, and the first content of everything else.
"""

import shutil
from pathlib import Path

import debian
from booted import make_root
from debian import output

LIBRARIES = ("liburing2", "libnuma1", "libjansson4", "libarchive13", "libmicrohttpd12", "libssl3")
TOOLS = ("systemd-sysv", "dbus", "iproute2", "procps", "curl", "less", "e2fsprogs", "busybox", "sqlite3", "fossil")
ENGINES = ("podman", "crun", "netavark", "aardvark-dns", "nftables", "catatonit", "docker.io", "docker-compose")
SUITES = {"bookworm": (), "trixie": ("docker-cli",)}

# The machines have no controllers of control groups, and may not raise their limits.
PODMAN = """[containers]
pids_limit = 0
default_ulimits = []
"""


def unpack_missing(root, scratch, *packages):
    """Unpacks the packages into `root`, with the dependencies that this machine lacks."""
    (scratch / "partial").mkdir()
    options = [f"-oDir::Cache::Archives={scratch}", "-oAPT::Sandbox::User=root", "-oDebug::NoLocking=1"]
    output("apt-get", *options, "install", "-y", "-d", "--reinstall", "--no-install-recommends", *packages)
    debian.unpack(scratch.glob("*.deb"), root)


class Borrowed:
    """This machine's /usr, plus Fossil. It costs next to nothing to make, and has no container engine."""

    def __init__(self):
        self.layers = [Path("/usr"), debian.cached("machine-fossil", self.unpack_fossil) / "usr"]

    @staticmethod
    def unpack_fossil(root, scratch):
        unpack_missing(root, scratch, "fossil")

    def copy_to(self, root):
        make_root(root)
        for name in ("root", "etc/alternatives", "etc/tmpfiles.d", "var/lib/dpkg/info", "var/lib/dpkg/updates"):
            (root / name).mkdir(parents=True)
        (root / "etc/dqlitefs").rmdir()
        (root / "etc/alternatives/awk").symlink_to(Path(shutil.which("awk")).resolve())
        # A Podman in the borrowed /usr would create /var/lib/containers, by which setup knows an engine.
        (root / "etc/tmpfiles.d/podman.conf").symlink_to("/dev/null")
        # dpkg needs to know only the libraries, on which the package depends.
        records = Path("/var/lib/dpkg/status").read_text().split("\n\n")
        libraries = [record + "\n" for record in records if record.startswith("Package: lib")]
        (root / "var/lib/dpkg/status").write_text("\n".join(libraries))
        (root / "var/lib/dpkg/info/format").write_text("1\n")


class Stock:
    """A suite of Debian as mmdebstrap installs it, with Fossil, Podman, Docker and Compose."""

    def __init__(self, suite):
        self.suite = suite
        self.top = debian.cached(f"machine-{suite}", self.bootstrap)
        self.layers = [self.top / "usr"]

    def bootstrap(self, root, _):
        packages = ",".join((*LIBRARIES, *TOOLS, *ENGINES, *SUITES[self.suite]))
        options = ["--mode=root", "--variant=apt", f"--keyring={debian.KEYRING}", "--dpkgopt=force-unsafe-io"]
        source = f"deb {debian.mirror()} {self.suite} main"
        assert shutil.which("mmdebstrap"), "mmdebstrap is missing: run scripts/setup --for-soak"
        output("unshare", "--mount", "mmdebstrap", *options, f"--include={packages}", self.suite, root, source)

    def copy_to(self, root):
        (root / "usr").mkdir(parents=True)
        output("cp", "-a", *(path for path in self.top.iterdir() if path.name not in ("usr", "dev")), root)
        (root / "etc/os-release").unlink()
        shutil.copy(self.top / "usr/lib/os-release", root / "etc")
        (root / "etc/resolv.conf").write_text("")
        (root / "etc/containers/containers.conf").write_text(PODMAN)
        units = root / "etc/systemd/system"
        for unit in ("console-getty.service", "timers.target", "e2scrub_reap.service"):
            (units / unit).symlink_to("/dev/null")
        for unit in ("docker.service", "containerd.service"):  # they start on demand
            (units / "multi-user.target.wants" / unit).unlink()
