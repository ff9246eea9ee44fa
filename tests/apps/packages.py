"""Packages of Debian, npm and conda-forge, unpacked below build/third-party/apps and not installed.

An application that is installed may start a service, or take the place of a version that the machine
needs. Unpacked it does neither: apt chooses what belongs together and checks it, dpkg-deb unpacks it, and
the application finds its parts by its environment. What it depends on and the machine has is the machine's.
"""

import json
import os
import shutil
import subprocess

from harness import TOP

APPS = TOP / "build" / "third-party" / "apps"


class Missing(Exception):
    """The packages are not there, and why."""


def command(*words, env=()):
    if not shutil.which(words[0]):
        raise Missing(f"this system has no {words[0]}")
    result = subprocess.run(
        [str(word) for word in words],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="backslashreplace",
        env=dict(os.environ, DEBIAN_FRONTEND="noninteractive", LC_ALL="C.UTF-8", **dict(env)),
    )
    if result.returncode != 0:
        said = [line for line in result.stdout.splitlines() if line.startswith(("E:", "npm error"))]
        raise Missing(f"{words[0]}: {' '.join(said[:5]) or result.stdout[-300:]}")
    return result.stdout


def root(name):
    """Where its files are, as they would be in / if it was installed."""
    return APPS / name / "root"


def have(name):
    return (APPS / name / "version").exists()


def version(name):
    return (APPS / name / "version").read_text().strip()


def get(name, debian=(), npm=(), conda=()):
    """Unpacks them, unless that was done before. The first one's version is the application's."""
    if have(name):
        return
    place = APPS / name
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    found = [get_debian(place, debian)] if debian else []
    found += [get_npm(place, npm)] if npm else []
    found += [get_conda(place, conda)] if conda else []
    (place / "version").write_text(found[0] + "\n")


def get_debian(place, names):
    archives = place / "archives"
    (archives / "partial").mkdir(parents=True)
    fetch = ["apt-get", "-q", "-y", "--no-install-recommends", "--download-only", "--reinstall"]
    fetch += ["-o", f"Dir::Cache::Archives={archives}", "-o", "APT::Sandbox::User=root", "install"]
    try:
        command(*fetch, *names)
    except Missing:
        command("apt-get", "-q", "update")  # the indexes may be missing, or old
        command(*fetch, *names)
    for archive in archives.glob("*.deb"):
        command("dpkg-deb", "-x", archive, place / "root")
    first = next(archives.glob(f"{names[0]}_*.deb"))
    version = command("dpkg-deb", "-f", first, "Version").strip()
    shutil.rmtree(archives)
    return version.split(":")[-1].split("-")[0].split("+")[0]


def get_npm(place, names):
    # what is compiled takes node's headers from the machine where it has them
    prefix = command("node", "-p", "path.resolve(process.execPath, '../..')").strip()
    env = {"npm_config_nodedir": prefix} if os.path.exists(f"{prefix}/include/node/node.h") else {}
    command("npm", "install", "--no-audit", "--no-fund", "--prefix", place, *names, env=env)
    first = names[0].rpartition("@")[0] or names[0]
    return json.loads((place / "node_modules" / first / "package.json").read_text())["version"]


def get_conda(place, names):
    """Only the named packages: what they depend on, such as git, is the machine's."""
    prefix = place / "root" / "usr"
    command("micromamba", "create", "-y", "-p", prefix, "--override-channels", "-c", "conda-forge", "--no-deps", *names)
    return json.loads(next(prefix.glob(f"conda-meta/{names[0]}-[0-9]*.json")).read_text())["version"]


def environment(name):
    """By which the application finds what belongs to it."""
    usr = root(name) / "usr"
    libraries = [*root(name).glob("lib/*-linux-gnu*"), *usr.glob("lib/*-linux-gnu*"), usr / "lib"]
    perl = [*usr.glob("lib/*-linux-gnu*/perl5/*"), usr / "share/perl5"]
    return {
        "PATH": f"{usr / 'bin'}:{usr / 'sbin'}:{os.environ['PATH']}",
        "LD_LIBRARY_PATH": ":".join(map(str, libraries)),
        "PERL5LIB": ":".join(map(str, perl)),
        "PYTHONPATH": str(usr / "lib/python3/dist-packages"),
        "NODE_PATH": str(APPS / name / "node_modules"),
    }
