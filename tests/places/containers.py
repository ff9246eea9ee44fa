"""Containers under runc as a place for scenario.py: one for each daemon, and an unprivileged one for each application.

A daemon's container has podman's default capabilities and seccomp profile, and besides these only CAP_SYS_ADMIN and
/dev/fuse. The daemon is its process 1, so the guard dies with it. The application's container has no capability, its
own process IDs, and no access to the data directory. It sees the mount through propagation: the directory above the
mount point is `rshared` for the daemon and `rslave` for the application.

All containers share one network namespace. That, and the mounts that propagate, belong to a process that stands in
for the host, so nothing of either appears on the machine.
"""

import json
import os
import platform
import shutil
import subprocess
from pathlib import Path

import image
import scenario
from harness import PROGRAM, Hang, run

SECCOMP_PROFILE = Path("/usr/share/containers/seccomp.json")
# default_capabilities in containers.conf(5). Docker grants AUDIT_WRITE, MKNOD and NET_RAW as well.
DEFAULT_CAPABILITIES = "CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"
NODE_CAPABILITIES = [f"CAP_{name}" for name in [*DEFAULT_CAPABILITIES.split(), "SYS_ADMIN"]]
FUSE_DEVICE = {"type": "c", "major": 10, "minor": 229}
APPLICATION_USER = 1000


def seccomp(capabilities):
    """The default profile as the engine resolves it for this architecture and these capabilities."""
    assert SECCOMP_PROFILE.exists(), f"{SECCOMP_PROFILE} is missing: run scripts/setup --for-tests"
    profile = json.loads(SECCOMP_PROFILE.read_text())
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]

    def applies(rule):
        includes, excludes = rule.get("includes", {}), rule.get("excludes", {})
        return (
            architecture in includes.get("arches", [architecture])
            and architecture not in excludes.get("arches", [])
            and set(includes.get("caps", [])) <= set(capabilities)
            and not set(excludes.get("caps", [])) & set(capabilities)
        )

    return {**profile, "syscalls": [rule for rule in profile["syscalls"] if applies(rule)]}


def mount(destination, kind, source, *options):
    return {"destination": destination, "type": kind, "source": str(source), "options": options}


def specification(root, command, user, capabilities, volumes):
    """A config.json of the OCI runtime specification."""
    return {
        "ociVersion": "1.0.2",
        "root": {"path": str(root), "readonly": True},
        "process": {
            "args": command,
            "cwd": "/",
            "env": ["PATH=/bin", "HOME=/"],
            "user": {"uid": user, "gid": user},
            "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
        },
        "mounts": [
            mount("/proc", "proc", "proc"),
            mount("/sys", "sysfs", "sysfs", "ro"),
            *(mount(path, "tmpfs", "tmpfs") for path in ("/dev", "/run", "/tmp")),
            *volumes,
        ],
        "linux": {
            "namespaces": [{"type": kind} for kind in ("pid", "ipc", "uts", "mount")],
            "resources": {"devices": [{"allow": False, "access": "rwm"}]},
            "rootfsPropagation": "rslave",
            "readonlyPaths": ["/proc/sys"],
            "seccomp": seccomp(capabilities),
        },
    }


class Containers:
    def __init__(self, directory):
        assert shutil.which("runc"), "runc is missing: run scripts/setup --for-tests"
        self.directory = directory
        self.running = {}  # name: the `runc run` that waits for the container
        self.root = directory / "root"
        image.make(self.root, PROGRAM, platform.machine())
        for node in scenario.NODES:
            for path in (f"srv/n{node}/mnt", f"data/n{node}", f"root/srv/n{node}", f"root{scenario.data(node)}"):
                (directory / path).mkdir(parents=True)
            (directory / f"tmp/n{node}").mkdir(parents=True)
            os.chown(directory / f"tmp/n{node}", APPLICATION_USER, APPLICATION_USER)
        prepare = "ip link set lo up; mount --bind srv srv; mount --make-shared srv; echo ready; exec cat"
        self.host = subprocess.Popen(
            ["unshare", "--mount", "--net", "sh", "-ec", prepare],
            cwd=directory,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,  # the cleanup after Ctrl-C needs it
        )
        assert self.host.stdout.readline() == b"ready\n"
        self.runc = ["nsenter", "--mount", "--net", "-t", str(self.host.pid), "runc", f"--root={directory}/runc"]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        try:
            for name in self.running:
                run([*self.runc, "kill", self.identifier(name), "KILL"], scenario.PATIENCE)
            if any(self.hangs(name, 20) for name in self.running):
                self.abort_connections()
            assert not [name for name in self.running if self.hangs(name, scenario.PATIENCE)]
        finally:
            self.host.communicate()

    def hangs(self, name, seconds):
        try:
            self.running[name].wait(seconds)
        except subprocess.TimeoutExpired:
            return True
        return False

    def abort_connections(self):
        """Ends every request on the nodes' mounts, so that no process stays behind after a failure."""
        script = """mount -t fusectl fusectl /sys/fs/fuse/connections
            for number in $(awk -v top="$0" 'index($5, top) == 1 && / - fuse/ { print substr($3, 3) }' \\
                    /proc/self/mountinfo); do
                echo 1 >/sys/fs/fuse/connections/$number/abort
            done"""
        run(["nsenter", "--mount", "-t", self.host.pid, "sh", "-c", script, f"{self.directory}/srv/"])

    def identifier(self, name):
        """runc names the container's control groups after it."""
        return f"dqlitefs-{self.directory.name}-{name}"

    def launch(self, name, config):
        bundle = self.directory / name
        bundle.mkdir(exist_ok=True)
        (bundle / "config.json").write_text(json.dumps(config))
        with open(bundle / "log", "ab") as log:
            command = [*self.runc, "run", f"--bundle={bundle}", self.identifier(name)]
            self.running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def execute(self, name, script, *options):
        if self.running[name].poll() is not None:
            raise Hang(f"the container {name} has ended: {(self.directory / name / 'log').read_text()}")
        return run([*self.runc, "exec", *options, self.identifier(name), "sh", "-c", script], scenario.PATIENCE)

    def volume(self, node, propagation):
        return mount(f"/srv/n{node}", "bind", self.directory / f"srv/n{node}", "rbind", propagation)

    def start_app(self, node):
        idle = ["sh", "-c", "while sleep 1000; do :; done"]
        volumes = [self.volume(node, "rslave"), mount("/tmp", "bind", self.directory / f"tmp/n{node}", "rbind")]
        self.launch(f"app{node}", specification(self.root, idle, APPLICATION_USER, [], volumes))
        scenario.wait("the application's container runs", lambda: self.as_app(node, ":").code == 0)

    def restart_app(self, node):
        self.kill_container(f"app{node}")
        self.start_app(node)

    def start(self, node, command):
        if f"app{node}" not in self.running:
            self.start_app(node)
        data = mount(scenario.data(node), "bind", self.directory / f"data/n{node}", "rbind")
        config = specification(self.root, command, 0, NODE_CAPABILITIES, [self.volume(node, "rshared"), data])
        config["linux"]["rootfsPropagation"] = "shared"
        config["linux"]["devices"] = [{"path": "/dev/fuse", "fileMode": 0o666, **FUSE_DEVICE}]
        config["linux"]["resources"]["devices"].append({"allow": True, "access": "rwm", **FUSE_DEVICE})
        self.launch(f"node{node}", config)

    def kill(self, node):
        self.kill_container(f"node{node}")

    def kill_container(self, name):
        scenario.succeeded(run([*self.runc, "kill", "--all", self.identifier(name), "KILL"], scenario.PATIENCE))
        assert not self.hangs(name, 60), f"the killed container {name} does not end"

    def log(self, node):
        path = self.directory / f"node{node}" / "log"
        return path.read_text(errors="backslashreplace") if path.exists() else ""

    def as_node(self, node, script):
        return self.execute(f"node{node}", script)

    def as_app(self, node, script, *options):
        return self.execute(f"app{node}", script, *options)
