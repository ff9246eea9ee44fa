"""A real Kubernetes on one machine: its servers, a kubelet, containerd, kube-proxy and CoreDNS.

kube.sh runs them in namespaces of their own. All their processes belong to one control group, and end with it.
"""

import ctypes
import hashlib
import io
import json
import os
import select
import shutil
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import debian
import pytest
from booted import kill_group, members, own_control_group
from debian import output
from harness import run, until

PATIENCE = 600
GATEWAY = "10.88.0.1"
STATE = "/run/state"  # where the cluster sees its directory
VOLUMES = 40
CLONE_NEWNET = 0x40000000
NAMESPACES = ["--net", "--mount", "--uts", "--ipc", "--cgroup", "--pid"]

# Process 1 of a pod. The kernel collects its orphans, because it ignores SIGCHLD.
PAUSE = """#include <signal.h>
#include <unistd.h>
int main(void) { signal(SIGCHLD, SIG_IGN); signal(SIGTERM, _exit); for (;;) pause(); }"""


def wait(what, check):
    return until(what, check, PATIENCE, 0.5)


def conda(name, *packages):
    """The `bin` of an environment with packages of conda-forge. Skips the test if there is no way to install them."""
    prefix = debian.CACHE / name
    with debian.locked(name):
        if not all(any(prefix.glob(f"conda-meta/{package.split('=')[0]}-[0-9]*.json")) for package in packages):
            if not shutil.which("micromamba"):
                pytest.skip(f"needs micromamba, to install conda-forge's {', '.join(packages)}")
            shutil.rmtree(prefix, ignore_errors=True)
            output("micromamba", "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge", *packages)
    return prefix / "bin"


def helm():
    return conda("helm", "kubernetes-helm") / "helm"


def servers():
    return conda("kubernetes", "kubernetes-server", "kubernetes-node", "kubernetes-client", "etcd")


def runtime():
    """A root with Debian's containerd, runc and network plugins."""

    def make(root, scratch):
        apt = debian.Apt(scratch, output("dpkg", "--print-architecture").strip(), "bookworm")
        debian.unpack(apt.download(["containerd", "runc", "containernetworking-plugins"]), root)

    return debian.cached("containerd", make)


class Kubernetes:
    def __init__(self, directory):
        self.directory, self.runtime = directory / "kubernetes", runtime()
        self.group = own_control_group() / directory.name
        path = [servers(), helm().parent, conda("coredns", "coredns"), self.runtime / "bin", self.runtime / "sbin"]
        path = ":".join([*map(str, path), "/usr/sbin:/usr/bin:/sbin:/bin"])
        self.clean = ["env", "-i", f"PATH={path}", f"HOME={STATE}", f"KUBECONFIG={STATE}/kubeconfig"]

    def __enter__(self):
        self.directory.mkdir()
        self.group.mkdir()
        command = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', self.group, *self.clean]
        command += ["unshare", *NAMESPACES, "--fork", "--kill-child", "--mount-proc"]
        command += [Path(__file__).with_name("kube.sh"), self.runtime / "usr/lib/cni"]
        self.process = subprocess.Popen(command, cwd=self.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        try:
            assert select.select([self.process.stdout], [], [], PATIENCE)[0], "Kubernetes does not start"
            assert self.process.stdout.readline() == b"ready\n"
            self.init = int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())
            self.enter = ["nsenter", f"--target={self.init}", *NAMESPACES, f"--wdns={STATE}", *self.clean]
            self.provide()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        wait("the processes of Kubernetes have ended", lambda: kill_group(self.group))
        self.process.communicate()
        for path, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(path)

    def provide(self):
        """The image of a pod's first process, and volumes for claims."""
        root = self.directory / "pause"
        root.mkdir()
        output("cc", "-static", "-xc", "-o", root / "pause", "-", input=PAUSE)
        self.add_image("localhost/pause:1", root, Entrypoint=["/pause"])
        for number in range(VOLUMES):
            (self.directory / f"volumes/{number}").mkdir(parents=True)
        common = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"]}
        volumes = [
            {"metadata": {"name": f"volume-{n}"}, "spec": {**common, "hostPath": {"path": f"{STATE}/volumes/{n}"}}}
            for n in range(VOLUMES)
        ]
        self.create(*({"apiVersion": "v1", "kind": "PersistentVolume", **volume} for volume in volumes))

    def run(self, *command):
        """Runs a command on the cluster's machine, and returns a harness.Result."""
        return run([*self.enter, *command], 2 * PATIENCE)

    def output(self, *command, **options):
        return output(*self.enter, *command, timeout=2 * PATIENCE, **options)

    def kubectl(self, *words):
        return self.output("kubectl", *words)

    def get(self, *words):
        return json.loads(self.kubectl("get", "--output=json", *words))

    def create(self, *objects):
        self.output("kubectl", "create", "-f", "-", input="".join(map(json.dumps, objects)))

    def start(self, *command):
        """Starts a server, which ends with the cluster."""
        self.output("sh", "-c", '"$@" >>servers.log 2>&1 &', "-", *command)

    def thread(self):
        """An executor whose thread is in the cluster's network."""

        def join():
            with open(f"/proc/{self.init}/ns/net") as network:
                assert ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0

        return ThreadPoolExecutor(1, initializer=join)

    def load(self, archive):
        with open(archive, "rb") as content:
            self.output("ctr", "-n", "k8s.io", "images", "import", "-", stdin=content)

    def add_image(self, name, root, **config):
        """Loads an image whose only layer is the directory `root`."""
        layer = subprocess.run(["tar", "-c", "-C", root, "."], stdout=subprocess.PIPE, check=True).stdout
        settings = {
            "architecture": output("dpkg", "--print-architecture").strip(),
            "os": "linux",
            "config": {"Env": ["PATH=/usr/sbin:/usr/bin:/bin"], **config},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
        }
        manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
        files = {"layer.tar": layer, "config.json": json.dumps(settings).encode()}
        archive = self.directory / "image.tar"
        with tarfile.open(archive, "w") as tar:
            for file, content in {**files, "manifest.json": json.dumps(manifest).encode()}.items():
                member = tarfile.TarInfo(file)
                member.size = len(content)
                tar.addfile(member, io.BytesIO(content))
        self.load(archive)
        archive.unlink()

    def processes(self, pod):
        """The command line of each process in a pod, by its ID on this machine."""
        seen, namespaces = [], set()
        for _, pid in members(self.group):
            with suppress(FileNotFoundError, ProcessLookupError):
                namespace = os.readlink(f"/proc/{pid}/ns/pid")
                seen.append((pid, namespace, Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ")))
                if f"HOSTNAME={pod}".encode() in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                    namespaces.add(namespace)
        return {pid: line for pid, namespace, line in seen if namespace in namespaces}
