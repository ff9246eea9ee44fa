"""Runs the pods of a StatefulSet with podman and runc, in the order in which a kubelet would.

The commands, environment, users, privileges, volumes, propagation, probes and hooks come from the manifest. dnsmasq
serves the names of the headless service. Every new pod gets a new IP address.

podman's storage lies in the test's directory. Its network, mounts and processes belong to the namespaces of a process
that stands in for the host, and end with it.
"""

import json
import os
import re
import subprocess
from pathlib import Path

from debian import output
from harness import run, until

PATIENCE = 300
GATEWAY, SUBNET = "10.77.0.1", "10.77.0.0/24"
DOMAIN = "default.svc.cluster.local"
PROPAGATION = {None: "rprivate", "HostToContainer": "rslave", "Bidirectional": "rshared"}

# bash stays process 1 and reaps orphans.
HOST = f"""for place in /run /var/lib /dev/shm; do mount -t tmpfs tmpfs $place; done
mount --bind volumes volumes; mount --make-shared volumes
ip link set lo up; ip link add pods type bridge; ip address add {GATEWAY}/24 dev pods; ip link set pods up
dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --addn-hosts="$PWD/names" --local=/#/ --user=root \\
    --listen-address={GATEWAY} --bind-interfaces --pid-file=/run/dnsmasq.pid --log-facility="$PWD/dnsmasq.log"
echo ready; cat; :"""


def wait(what, check):
    return until(what, check, PATIENCE, 0.5)


class Host:
    """A machine with podman, and the network `pods`."""

    def __init__(self, directory):
        self.directory, self.volumes = directory, directory / "volumes"
        self.group = f"dqlitefs-pods-{directory.name}"
        for name in ("volumes", "networks"):
            (directory / name).mkdir()
        (directory / "names").touch()
        addresses = {"type": "host-local", "ranges": [[{"subnet": SUBNET, "gateway": GATEWAY}]]}
        plugins = [{"type": "bridge", "bridge": "pods", "ipam": addresses}]
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": plugins}
        (directory / "networks/pods.conflist").write_text(json.dumps(network))
        # Without default_ulimits, podman raises limits, which needs a capability that the machine may lack.
        (directory / "containers.conf").write_text(
            f"""[containers]\ndefault_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]\nlog_driver = "k8s-file"
            [network]\nnetwork_backend = "cni"\nnetwork_config_dir = "{directory}/networks"
            [engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\n"""
        )
        self.process = subprocess.Popen(
            ["unshare", "--mount", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "bash", "-ec", HOST],
            cwd=directory,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        assert self.process.stdout.readline() == b"ready\n"
        spaces = f"/proc/{self.process.pid}/ns"
        self.enter = ["nsenter", f"--mount={spaces}/mnt", f"--net={spaces}/net", f"--pid={spaces}/pid_for_children"]
        self.engine = [*self.enter, "env", f"CONTAINERS_CONF={directory}/containers.conf"]
        self.engine += ["podman", f"--root={directory}/storage"]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate(timeout=PATIENCE)
        for top in (*Path("/sys/fs/cgroup").glob(self.group), *Path("/sys/fs/cgroup").glob(f"*/{self.group}")):
            for path, _, _ in os.walk(top, topdown=False):
                os.rmdir(path)

    def podman(self, *words):
        return output(*self.engine, *words, timeout=PATIENCE).strip()

    def publish(self, addresses):
        (self.directory / "names").write_text("".join(f"{address} {name}\n" for name, address in addresses.items()))
        output(*self.enter, "sh", "-c", "kill -HUP $(cat /run/dnsmasq.pid)")

    def get(self, address, port, path):
        """The body of a successful HTTP answer, or None."""
        url = f"http://{address}:{port}{path}"
        result = run([*self.enter, "busybox", "wget", "-Y", "off", "-qO-", url], PATIENCE)
        return None if result.code else result.out or " "


class StatefulSet:
    """One sidecar and one application in each pod. `secrets` maps a Secret's name to its files and their text."""

    def __init__(self, host, manifest, secrets):
        self.host, self.secrets = host, secrets
        self.service, self.spec = manifest["spec"]["serviceName"], manifest["spec"]["template"]["spec"]
        self.names = [f"{manifest['metadata']['name']}-{number}" for number in range(manifest["spec"]["replicas"])]
        self.claims = [claim["metadata"]["name"] for claim in manifest["spec"]["volumeClaimTemplates"]]
        (self.sidecar,), (self.app,) = self.spec["initContainers"], self.spec["containers"]
        assert self.sidecar["restartPolicy"] == "Always"
        self.addresses = {}
        self.past_output = []  # of the applications of deleted pods

    def volume(self, pod, name):
        return self.host.volumes / f"{name}-{pod}"

    def container(self, pod, container):
        return f"{pod}-{container['name']}"

    def publish(self):
        self.host.publish({f"{pod}.{self.service}.{DOMAIN}": address for pod, address in self.addresses.items()})

    def make_volumes(self, pod):
        for name in self.claims:
            self.volume(pod, name).mkdir(exist_ok=True)
        for volume in self.spec["volumes"]:
            path = self.volume(pod, volume["name"])
            path.mkdir()
            if "emptyDir" in volume:
                path.chmod(0o777)
                continue
            (path / "..data").mkdir()
            for name, text in self.secrets[volume["secret"]["secretName"]].items():
                (path / "..data" / name).write_text(text)
                (path / "..data" / name).chmod(volume["secret"]["defaultMode"])
                (path / name).symlink_to(f"..data/{name}")

    def run_container(self, pod, container):
        fields, context = {"metadata.name": pod}, container["securityContext"]
        environment = {
            entry["name"]: entry.get("value") or fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
            for entry in container.get("env", [])
        }
        options = [f"--env={name}={value}" for name, value in environment.items()]
        options += ["--privileged"] if context.get("privileged") else []
        options += [f"--user={context['runAsUser']}:{context['runAsGroup']}"] if "runAsUser" in context else []
        options += [f"--cap-drop={name}" for name in context.get("capabilities", {}).get("drop", [])]
        options += [] if context.get("allowPrivilegeEscalation", True) else ["--security-opt=no-new-privileges"]
        for mount in container["volumeMounts"]:
            flags = PROPAGATION[mount.get("mountPropagation")] + (",ro" if mount.get("readOnly") else "")
            options.append(f"--volume={self.volume(pod, mount['name'])}:{mount['mountPath']}:{flags}")
        command = [re.sub(r"\$\((\w+)\)", lambda name: environment[name[1]], w) for w in container.get("command", [])]
        options += ["--detach", "--pull=never", "--cgroups=no-conmon", f"--cgroup-parent=/{self.host.group}"]
        name = self.container(pod, container)
        self.host.podman("run", f"--pod={pod}", f"--name={name}", *options, container["image"], *command)

    def create(self, pod):
        """Starts the pod's sidecar. start_application() does the rest."""
        self.make_volumes(pod)
        shared = "net,ipc,uts" + (",pid" if self.spec.get("shareProcessNamespace") else "")
        options = [f"--share={shared}", "--network=pods", f"--dns={GATEWAY}", f"--dns-search={DOMAIN}"]
        options += ["--dns-option=ndots:5", f"--cgroup-parent=/{self.host.group}", f"--infra-name={pod}-infra"]
        self.host.podman("pod", "create", f"--name={pod}", *options)
        self.host.podman("pod", "start", pod)
        # The name resolves only after the sidecar has started, as it may in Kubernetes.
        self.run_container(pod, self.sidecar)
        where = "{{.NetworkSettings.Networks.pods.IPAddress}}"
        self.addresses[pod] = self.host.podman("inspect", f"--format={where}", f"{pod}-infra")
        self.publish()

    def probe(self, pod, kind):
        request = self.sidecar[kind]["httpGet"]
        return self.host.get(self.addresses[pod], request["port"], request["path"]) is not None

    def start_application(self, pod):
        wait(f"the sidecar of {pod} has started", lambda: self.probe(pod, "startupProbe"))
        self.run_container(pod, self.app)
        wait(f"{pod} is ready", lambda: self.probe(pod, "readinessProbe") and self.probe(pod, "livenessProbe"))

    def execute(self, pod, container, *command):
        return run([*self.host.engine, "exec", self.container(pod, container), *command], PATIENCE)

    def log(self, pod, container):
        return run([*self.host.engine, "logs", self.container(pod, container)], PATIENCE)

    def delete(self, pod):
        """The sidecar must exit cleanly and leave no mount behind."""
        grace_s = self.spec["terminationGracePeriodSeconds"]
        for container in (self.app, self.sidecar):
            self.host.podman("stop", f"--time={grace_s}", self.container(pod, container))
        code = self.host.podman("inspect", "--format={{.State.ExitCode}}", self.container(pod, self.sidecar))
        assert code == "0", self.log(pod, self.sidecar)
        self.past_output.append(self.log(pod, self.app).out)
        self.host.podman("pod", "rm", "--force", "--time=0", pod)
        del self.addresses[pod]
        self.publish()
        for volume in self.spec["volumes"]:
            output(*self.host.enter, "rm", "-r", "--one-file-system", self.volume(pod, volume["name"]))
