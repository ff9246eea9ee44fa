"""The alternatives that Debian has: etcd, dqlite and GlusterFS, three nodes of each, with their defaults.

Their packages are unpacked into build/peers and nothing is installed, so that no service starts and this project's own
libraries stay as they are. Programs of the same name in the path are taken where build/peers has none.
"""

import json
import os
import shutil
import socket
import struct
import subprocess
import urllib.request
from pathlib import Path

from harness import TOP, free_port, run, until

FOLDER = TOP / "build" / "peers"
PACKAGES = ["etcd-server", "libdqlite0", "libdqlite-dev", "libraft2", "libuv1", "liblz4-1"]
PACKAGES += [f"glusterfs-{part}" for part in ("server", "client", "cli", "common")]
PACKAGES += ["libglusterfs0", "libglusterd0", "libgfrpc0", "libgfxdr0", "libgfapi0", "libgfchangelog0"]
PACKAGES += ["libaio1", "liburcu8", "libxml2", "libicu72"]
SOURCE = Path(__file__).resolve().parent / "dqlite_node.c"


def install():
    """Fetch and unpack them. What the distribution does not have is told, and left out."""
    if not shutil.which("apt-get") or not shutil.which("dpkg-deb"):
        raise AssertionError("--install-peers needs apt-get and dpkg-deb: put etcd into the path instead")
    packages = FOLDER / "packages"
    packages.mkdir(parents=True, exist_ok=True)
    missing = []
    for package in PACKAGES:
        result = run(
            ["apt-get", "-o", "APT::Sandbox::User=root", "download", package], 120, cwd=packages
        )
        if result.code != 0:
            missing.append(package)
    for file in packages.glob("*.deb"):
        result = run(["dpkg-deb", "--extract", file, FOLDER], 60)
        assert result.code == 0, f"unpacking {file.name}: {result.err.strip()}"
    shutil.rmtree(packages)
    return missing


def libraries():
    return next(iter(FOLDER.glob("usr/lib/*/libdqlite.so*")), FOLDER / "none").parent


def spawn(workspace, name, command, env=None):
    with open(workspace.base / f"{name}.log", "ab") as log:
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *map(str, command)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=dict(os.environ, **(env or {})),
        )
    workspace.children.append(process)


# ---- etcd -----------------------------------------------------------------------------------


def etcd_program():
    own = FOLDER / "usr" / "bin" / "etcd"
    return str(own) if own.exists() else shutil.which("etcd")


def etcd_leader(clients):
    """Its HOST:PORT for clients, when there is one."""
    for address in clients:
        request = urllib.request.Request(f"http://{address}/v3/maintenance/status", b"{}")
        try:
            with urllib.request.urlopen(request, timeout=2) as answer:
                status = json.load(answer)
        except OSError:
            return None
        if status.get("leader", 0) == status["header"]["member_id"]:
            return address
    return None


def start_etcd(workspace):
    """The place that its leader is."""
    peers = [f"http://127.0.0.1:{free_port()}" for _ in range(3)]
    clients = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    members = ",".join(f"n{i}={peer}" for i, peer in enumerate(peers))
    for i in range(3):
        command = [etcd_program(), "--name", f"n{i}", "--data-dir", workspace.base / f"etcd{i}"]
        command += ["--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i]]
        command += ["--listen-client-urls", f"http://{clients[i]}"]
        command += ["--advertise-client-urls", f"http://{clients[i]}"]
        command += ["--initial-cluster", members, "--initial-cluster-state", "new"]
        spawn(workspace, f"etcd{i}", [*command, "--logger", "zap", "--log-level", "warn"])
    return "etcd:" + until("etcd has a leader", lambda: etcd_leader(clients), 60, 0.2)


# ---- dqlite ---------------------------------------------------------------------------------


def dqlite_program(workspace):
    """Built against the library, or None."""
    where = libraries()
    header = FOLDER / "usr" / "include"
    if not where.exists():
        return None
    program = workspace.base / "dqlite_node"
    command = ["cc", "-O2", f"-I{header}", "-o", program, SOURCE, f"-L{where}", "-ldqlite"]
    result = run([*command, "-Wl,--allow-shlib-undefined", f"-Wl,-rpath,{where}"], 60)
    assert result.code == 0, f"building a node of dqlite: {result.err.strip()}"
    return program


def dqlite_call(connection, kind, body):
    connection.sendall(struct.pack("<IBBH", len(body) // 8, kind, 0, 0) + body)
    words, answer, *_ = struct.unpack("<IBBH", connection.recv(8, socket.MSG_WAITALL))
    text = connection.recv(words * 8, socket.MSG_WAITALL)
    assert answer != 0, f"dqlite: {text[8:].rstrip(bytes(1)).decode()}"


def dqlite_add(leader, number, address):
    """Makes a node a voter."""
    host, port = leader.split(":")
    with socket.create_connection((host, int(port)), 30) as connection:
        connection.sendall(struct.pack("<Q", 1))
        dqlite_call(connection, 1, struct.pack("<Q", number))
        name = address.encode() + b"\0"
        name += bytes(-len(name) % 8)
        dqlite_call(connection, 12, struct.pack("<Q", number) + name)
        dqlite_call(connection, 13, struct.pack("<QQ", number, 0))


def answers(address):
    host, port = address.split(":")
    try:
        socket.create_connection((host, int(port)), 1).close()
    except OSError:
        return False
    return True


def start_dqlite(workspace, program):
    """The place that its leader is: the first node, which nothing here makes give way."""
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    for i, address in enumerate(addresses):
        folder = workspace.base / f"dqlite{i}"
        folder.mkdir()
        spawn(
            workspace,
            f"dqlite{i}",
            [program, i + 1, address, folder],
            {"LD_LIBRARY_PATH": str(libraries())},
        )
    until("dqlite answers", lambda: all(map(answers, addresses)), 30)
    for i in (1, 2):
        dqlite_add(addresses[0], i + 1, addresses[i])
    return f"dqlite:{addresses[0]}"


def start(workspace):
    """{name: place} of those that are there."""
    places = {}
    if etcd_program():
        places["etcd"] = start_etcd(workspace)
    program = dqlite_program(workspace)
    if program:
        places["dqlite"] = start_dqlite(workspace, program)
    return places
