"""The container image and the manifests of packaging/."""

import json
import platform
import re
import shutil
import sys
from pathlib import Path

import image
import kube
import pytest
from debian import TOP, output
from harness import PROGRAM
from pods import Host, StatefulSet, wait

sys.path.append(str(TOP / "tests" / "apps"))
import packages  # noqa: E402

MANIFEST, COMPOSE = TOP / "packaging/kubernetes.yaml", TOP / "packaging/compose.yaml"

# Runs in namespaces of its own, so the servers see only loopback and end with the script.
API_SERVER = """ip link set lo up
openssl genrsa -out accounts.key 2048 2>/dev/null
echo 'test,admin,admin,system:masters' >tokens.csv
etcd --data-dir=etcd >etcd.log 2>&1 &
kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --token-auth-file=tokens.csv --allow-privileged \\
    --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \\
    --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer=test \\
    --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key >api.log 2>&1 &
kubectl() { command kubectl \\
    --server=https://127.0.0.1:6443 --certificate-authority=certs/apiserver.crt --token=test "$@"; }
until kubectl create serviceaccount default >/dev/null 2>&1; do kill -0 $! || { tail api.log; exit 1; }; sleep 2; done
kubectl apply --validate=strict --warnings-as-errors -f "$0" -f pod.json
! kubectl apply --validate=strict -f unprivileged.yaml 2>&1
"""


def documents():
    import yaml  # only the soak tests need it

    return {document["kind"]: document for document in yaml.safe_load_all(MANIFEST.read_text())}


@pytest.fixture(scope="module")
def tools():
    """A PATH with Kubernetes' servers and Compose, which Debian lacks."""
    return f"{kube.servers()}:{kube.conda('compose', 'docker-compose')}:/usr/sbin:/usr/bin:/sbin:/bin"


@pytest.mark.parametrize("file", [MANIFEST, COMPOSE], ids=lambda file: file.name)
def test_example_names_the_image_of_this_version_and_options_that_exist(file):
    text, version = file.read_text(), output(PROGRAM, "--version").split()[1]
    assert re.findall(r"image: localhost/dqlitefs:(\S+)", text) == [version]
    used = set(re.findall(r"(--[a-z-]+)=", re.sub(r"#.*", "", text)))
    known = re.findall(r"--[a-z-]+", output(PROGRAM, "help", "mount"))
    assert "--secret" in used and used <= set(known)


@pytest.mark.soak
def test_api_server_accepts_the_manifest_and_its_pods(tools, directory):
    found = documents()
    template = found["StatefulSet"]["spec"]["template"]
    assert found["Service"]["spec"]["selector"] == template["metadata"]["labels"]
    assert found["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"] == template["metadata"]["labels"]
    assert found["StatefulSet"]["spec"]["serviceName"] == found["Service"]["metadata"]["name"]
    # The server checks more in a pod than in its template.
    template["metadata"]["name"] = "app-0"
    template["spec"]["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data-app-0"}})
    (directory / "pod.json").write_text(json.dumps({"apiVersion": "v1", "kind": "Pod", **template}))
    (directory / "unprivileged.yaml").write_text(MANIFEST.read_text().replace("privileged: true", "privileged: false"))
    isolated = ["unshare", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec", API_SERVER, MANIFEST]
    printed = output(*isolated, cwd=directory, env={"PATH": tools, "HOME": str(directory)}, timeout=900)
    assert re.findall(r"^(\w+)\S* created", printed, re.M) == ["service", "poddisruptionbudget", "statefulset", "pod"]
    assert "Bidirectional mount propagation is available only to privileged containers" in printed


@pytest.mark.soak
def test_compose_accepts_the_file(tools, directory):
    command = ["env", f"PATH={tools}", "docker-compose", "-f", COMPOSE, "--profile=app", "config", "--format=json"]
    services = json.loads(output(*command, env={"HOME": str(directory), "PATH": "/usr/bin:/bin"}))["services"]
    shared = {name: service["volumes"][-1]["bind"]["propagation"] for name, service in services.items()}
    assert shared == {"node1": "rshared", "node2": "rshared", "node3": "rshared", "app": "rslave"}


def import_application(host, name):
    """An image with Fossil and wiki.sh."""
    packages.get("fossil", ["fossil"])
    root, fossil = host.directory / "application", packages.root("fossil") / "usr/bin/fossil"
    image.make(root, PROGRAM, platform.machine())
    shutil.copy(fossil, root / "bin")
    shutil.copy(image.HERE / "wiki.sh", root / "bin")
    unpacked = [shutil.copy(library, root / "usr/lib") for library in packages.root("fossil").rglob("lib*.so.*")]
    for file in (fossil, *unpacked):
        image.copy_libraries(root, Path("/"), platform.machine(), file)
    output("tar", "-cf", f"{root}.tar", "-C", root, ".")
    host.podman("import", '--change=CMD ["/bin/sh", "/bin/wiki.sh"]', f"{root}.tar", name)


def stored(pods, pod):
    return re.findall(r"^stored (\S+)", pods.log(pod, pods.app).out, re.M)


def wait_for_writes(pods):
    """Until the application of every existing pod has stored another page."""
    before = {pod: len(stored(pods, pod)) for pod in pods.addresses}
    for pod, count in before.items():
        wait(f"the application of {pod} stores a page", lambda: len(stored(pods, pod)) > count)


def dqlitefs(pods, pod, *words):
    result = pods.execute(pod, pods.sidecar, "dqlitefs", *words)
    assert result.code == 0, result
    return result.out


def start(pods, *names):
    for pod in names:
        pods.create(pod)
    for pod in names:
        pods.start_application(pod)


def replace(pods, pod, meanwhile=lambda: None):
    """Deletes a pod, and starts it with a new address. The other applications write before, between and after."""
    address = pods.addresses[pod]
    pods.delete(pod)
    wait_for_writes(pods)
    meanwhile()
    start(pods, pod)
    assert pods.addresses[pod] != address
    wait_for_writes(pods)


def exercise(pods):
    first, second, third = pods.names
    pods.create(first)
    wait("a node that waits for its peers is alive", lambda: pods.probe(first, "livenessProbe"))
    assert not pods.probe(first, "startupProbe")
    start(pods, second, third)
    pods.start_application(first)
    create = "export HOME=/tmp USER=app; cd /shared/db; fossil init new.db && mv new.db wiki.fossil"
    assert (result := pods.execute(first, pods.app, "sh", "-c", create)).code == 0, result
    wait_for_writes(pods)

    for pod in (third, second, first):  # a rolling restart
        replace(pods, pod)
    replace(pods, second, meanwhile=lambda: shutil.rmtree(pods.volume(second, "data")))

    # The kubelet starts a killed sidecar again, and leaves the application running.
    sidecar = pods.container(third, pods.sidecar)
    pods.host.podman("kill", sidecar)
    pods.host.podman("wait", sidecar)
    pods.host.podman("start", sidecar)
    wait_for_writes(pods)

    for pod in pods.names:
        pods.delete(pod)
    start(pods, *pods.names)
    wait_for_writes(pods)


def check(pods):
    pages = {*re.findall(r"^stored (\S+)", "\n".join(pods.past_output), re.M)}
    pages |= {page for pod in pods.names for page in stored(pods, pod)}
    print(f"{len(pages)} pages were stored")
    for pod, address in pods.addresses.items():
        wait(
            f"Fossil in {pod} serves every stored page",
            lambda: pages <= set(re.findall(r"[\w-]+", pods.host.get(address, 8080, "/wiki/wcontent") or "")),
        )
    first = pods.names[0]
    dqlitefs(pods, first, "verify", "/shared/db")
    members = json.loads(dqlitefs(pods, first, "member", "list", "/shared/db", "--json"))
    assert sorted((member["address"], member["role"]) for member in members) == [
        (f"{pod}.{pods.service}:7000", "voter") for pod in pods.names
    ]
    in_application = ["dqlitefs", "status", "/shared/db", "--check=cluster"]
    wait("the application sees a healthy cluster", lambda: pods.execute(first, pods.app, *in_application).code == 0)


@pytest.mark.soak
def test_pods_lose_nothing_through_deletions_new_addresses_and_a_rolling_restart(directory):
    archive = output(TOP / "scripts/image", "--no-build").splitlines()[-1].removeprefix("image: ")
    output(PROGRAM, "secret", directory / "secret")
    with Host(directory) as host:
        secrets = {"app-dqlitefs": {"secret": (directory / "secret").read_text()}}
        pods = StatefulSet(host, documents()["StatefulSet"], secrets)
        host.podman("load", "--input", archive)
        import_application(host, pods.app["image"])
        try:
            exercise(pods)
            check(pods)
        except BaseException:
            for pod in pods.addresses:
                print(pod, *(pods.log(pod, container).err[-4000:] for container in (pods.sidecar, pods.app)), sep="\n")
            raise
        for pod in pods.names:
            pods.delete(pod)
