"""The Helm chart under a real kubelet, with Fossil's web server as the application.

A client creates wiki pages through the Service all the time. After each fault it must be served again, and at the end
Fossil must list every page that it had acknowledged. The pauses are printed (pytest -s), and not judged.
"""

import http.client
import itertools
import json
import os
import platform
import re
import shutil
import signal
import sys
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import image
import kube
import pytest
from debian import TOP, output
from harness import PROGRAM
from kube import wait

sys.path.append(str(TOP / "tests" / "apps"))
import packages  # noqa: E402

pytestmark = pytest.mark.soak

CHART = TOP / "packaging/chart"
FOSSIL = ["fossil", "server", "/data"]  # on port 8080
STORE = {"TYPE": "s3", "PROVIDER": "Rclone", "ENDPOINT": f"http://{kube.GATEWAY}:9000"}
STORE |= {"ACCESS_KEY_ID": "archiver", "SECRET_ACCESS_KEY": "only-for-this-test"}
ARCHIVE = ["archive.enabled=true", "archive.image=localhost/rclone:1", "archive.existingSecret=store"]
ARCHIVE += ["archive.options={--interval=2}", "archive.keepDays=7"]


def node_image():
    return f"localhost/dqlitefs:{output(PROGRAM, '--version').split()[1]}"


def add_program_image(cluster, name, program, libraries=(), **config):
    """An image with the program and busybox, and without dqlitefs."""
    root = cluster.directory / program.name
    if not root.exists():
        image.make(root, PROGRAM, platform.machine())
        (root / "bin/dqlitefs").unlink()
        copies = [shutil.copy(library, root / "usr/lib") for library in libraries]
        for file in (shutil.copy(program, root / "bin"), *copies):
            image.copy_libraries(root, Path("/"), platform.machine(), file)
    cluster.add_image(name, root, **config)


def add_images(cluster):
    archive = output(TOP / "scripts/image", "--no-build").splitlines()[-1].removeprefix("image: ")
    cluster.load(archive)
    # No earlier release has the options that the chart gives, so an upgrade starts from another name of this image.
    cluster.output("ctr", "-n", "k8s.io", "images", "tag", node_image(), "localhost/dqlitefs:before")

    packages.get("fossil", ["fossil"])
    fossil, libraries = packages.root("fossil") / "usr/bin/fossil", list(packages.root("fossil").rglob("lib*.so.*"))
    for version in (1, 2):
        variables = ["PATH=/bin", "HOME=/tmp", "USER=app", f"VERSION={version}"]
        add_program_image(cluster, f"localhost/fossil:{version}", fossil, libraries, Cmd=FOSSIL, Env=variables)


def add_store(cluster):
    """An S3 server, and what the archiver needs for it."""
    rclone = kube.conda("rclone", "rclone") / "rclone"
    add_program_image(cluster, "localhost/rclone:1", rclone)
    (cluster.directory / "store/bucket").mkdir(parents=True)
    key = f"{STORE['ACCESS_KEY_ID']},{STORE['SECRET_ACCESS_KEY']}"
    cluster.start(rclone, "serve", "s3", "store", f"--addr={kube.GATEWAY}:9000", f"--auth-key={key}")
    variables = {f"RCLONE_CONFIG_STORE_{name}": value for name, value in STORE.items()}
    cluster.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store"}, "stringData": variables})


@pytest.fixture(scope="module")
def cluster(module_directory):
    with kube.Kubernetes(module_directory) as cluster:
        add_images(cluster)
        add_store(cluster)
        yield cluster


def is_server(pid, line):
    """A killed process stays while a paused daemon has its request, but it never runs again."""
    with suppress(FileNotFoundError, ProcessLookupError):
        masks = re.findall(r"^S..Pnd:\s(\w+)", Path(f"/proc/{pid}/status").read_text(), re.M)
        return line.startswith("fossil server") and not any(int(mask, 16) >> (signal.SIGKILL - 1) & 1 for mask in masks)
    return False


class Release:
    """A release named `app`, as in the manual, and its client."""

    pods = ["app-0", "app-1", "app-2"]

    def __init__(self, cluster, mode):
        self.cluster, self.mode = cluster, mode
        self.stored = {}  # the time at which the request for each acknowledged page began
        self.numbers, self.login, self.failures = itertools.count(), {}, 0

    def helm(self, action, *values):
        words = ["--reuse-values"] if action == "upgrade" else []
        self.cluster.output("helm", action, "app", CHART, *words, *(f"--set={value}" for value in values))
        self.wait_ready()
        self.address = self.cluster.get("service/app")["spec"]["clusterIP"]

    def install(self, *values):
        needed = [f"mode={self.mode}", "app.image=localhost/fossil:1", "app.path=/data", "app.user=1000"]
        needed += [f"app.command={{{','.join(FOSSIL)}}}"] if self.mode == "single" else []
        self.helm("install", *needed, "app.port=8080", *values)

    def save_values(self):
        """For the manual's commands."""
        values = self.cluster.output("helm", "get", "values", "app", "--output=yaml")
        (self.cluster.directory / "values.yaml").write_text(values)

    def uninstall(self):
        """The pods end only if they leave no mount behind."""
        self.cluster.output("helm", "uninstall", "app", "--ignore-not-found")
        wait("the pods have ended", lambda: not self.cluster.get("pods")["items"])
        self.cluster.kubectl("delete", "pvc", "--all")
        wait("the mounts are gone", lambda: "/kubelet/pods/" not in self.cluster.output("cat", "/proc/mounts"))

    def wait_ready(self):
        self.cluster.kubectl("rollout", "status", "statefulset/app", f"--timeout={kube.PATIENCE}s")
        wait("three voters are healthy", lambda: self.dqlitefs("app-0", "status", "--check=cluster"))

    def wait_restarted(self, pod, before):
        """`before` has the pod's processes before its node ended."""
        old = {pid for pid, line in before.items() if "fossil server" in line or line.startswith("dqlitefs mount")}
        wait("the node and the application have ended", lambda: not old & set(self.cluster.processes(pod)))
        wait("the application has a live mount", lambda: self.execute(pod, "app", "head", "-c6", "/data/wiki.fossil"))

    def execute(self, pod, container, *command):
        return self.cluster.kubectl("exec", pod, "-c", container, "--", *command)

    def dqlitefs(self, pod, command, *options):
        return self.execute(pod, "dqlitefs", "dqlitefs", *command.split(), "/shared/db", *options)

    def serving(self):
        """The pods in which Fossil runs."""
        return [pod for pod in self.pods if any(itertools.starmap(is_server, self.cluster.processes(pod).items()))]

    def leader(self):
        def find():
            for pod in self.pods:
                path = f"/api/v1/namespaces/default/pods/{pod}:7080/proxy/leader"
                if self.cluster.run("kubectl", "get", "--raw", path).code == 0:
                    return pod

        return wait("a node leads", find)

    def signal(self, pod, number, beginning=""):
        """Signals the pod's processes whose command line begins so."""
        pids = [pid for pid, line in self.cluster.processes(pod).items() if line.startswith(beginning)]
        assert pids
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def ask(self, address, command, payload=None, timeout=10):
        """The payload of the answer of Fossil's JSON API, or None if the request fails."""
        connection = http.client.HTTPConnection(address, 8080, timeout=0.5)
        try:
            connection.connect()
            connection.sock.settimeout(timeout)
            headers = {"Content-Type": "application/json", "Host": "app", "Referer": "http://app/wiki/"}
            body = json.dumps({"payload": payload or {}, **self.login})
            connection.request("POST", f"/wiki/json/{command}", body, headers)
            answer = json.load(connection.getresponse())
            return None if "resultCode" in answer else answer["payload"]
        except (OSError, ValueError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def create_repository(self):
        script = "cd /tmp; rm -f new; fossil init new; fossil user password app test -R new"
        script += "; fossil settings backoffice-disable 1 -R new"  # a second writer, which fails requests on any disk
        script += "; cp new /data/new; mv /data/new /data/wiki.fossil"
        wait("the repository exists", lambda: self.execute(self.leader(), "app", "sh", "-ec", script))
        with self.cluster.thread() as thread:
            request = (self.ask, self.address, "login", {"name": "app", "password": "test"})
            self.login = {"authToken": wait("Fossil logs in", lambda: thread.submit(*request).result())["authToken"]}

    def store(self, address, timeout=2):
        name, began = f"page-{next(self.numbers)}", time.monotonic()
        if self.ask(address, "wiki/create", {"name": name, "content": name}, timeout):
            self.stored[name] = began
            return True
        self.failures += 1
        return False

    @contextmanager
    def client(self):
        def write():
            while is_wanted:
                self.store(self.address)
                time.sleep(0.1)

        is_wanted = True
        with self.cluster.thread() as thread:
            writing = thread.submit(write)
            try:
                self.wait_served(time.monotonic())
                yield
            finally:
                is_wanted = False
            writing.result()

    def wait_served(self, since):
        wait("a new request is served", lambda: max([0, *self.stored.copy().values()]) > since)

    @contextmanager
    def fault(self, what):
        """The block injects a fault. Then the Service must work again, and the cluster must become whole."""
        self.wait_served(time.monotonic())
        began, failures = max(self.stored.copy().values()), self.failures
        yield
        self.wait_served(time.monotonic())
        self.wait_ready()
        count = 1 if self.mode == "single" else 3
        wait(f"{count} instances run", lambda: len(self.serving()) == count)
        self.wait_served(time.monotonic())
        times = sorted(moment for moment in self.stored.copy().values() if moment >= began)
        pause = max(after - before for before, after in itertools.pairwise(times))
        figures = f"longest pause {pause:.1f} s, {self.failures - failures} failed requests"
        print(f"{self.mode}, {what}: {figures}, load {os.getloadavg()[0]:.1f}", flush=True)

    def check_pages(self):
        addresses = [self.address]
        if self.mode == "all":
            addresses += [pod["status"]["podIP"] for pod in self.cluster.get("pods")["items"]]
        with self.cluster.thread() as thread:
            for address in addresses:
                pages = wait("Fossil lists its pages", lambda: thread.submit(self.ask, address, "wiki/list").result())
                assert set(self.stored) - set(pages) == set()
        self.dqlitefs("app-0", "verify")
        print(f"{self.mode}: all {len(self.stored)} acknowledged pages are there", flush=True)

    def describe(self):
        print(self.cluster.run("sh", "-c", "kubectl get pods -o wide; kubectl events | tail -n 30").out)
        for pod in self.pods:
            print(self.cluster.run("kubectl", "logs", pod, "--all-containers", "--prefix", "--tail=25").out)


@contextmanager
def installed(cluster, mode, *values):
    release = Release(cluster, mode)
    try:
        release.install(*values)
        release.create_repository()
        yield release
    except BaseException:
        release.describe()
        raise
    finally:
        release.uninstall()


def manual(heading, number=0):
    """A shell block below a heading of the manual."""
    section = (TOP / "docs/recipes/kubernetes.md").read_text().partition(f"# {heading}\n")[2]
    return re.findall(r"```sh\n(.*?)```", section, re.S)[number].replace("packaging/chart", str(CHART))


def write_on_every_pod(release):
    """Fossil reads before it writes. No request may find the database locked because another pod wrote last."""
    addresses = [pod["status"]["podIP"] for pod in release.cluster.get("pods")["items"]]
    with release.cluster.thread() as thread:
        assert [thread.submit(release.store, address, 60).result() for address in addresses * 10] == [True] * 30


def upgrade(release):
    secret = release.cluster.get("secret/app-dqlitefs")["data"]
    with release.fault("upgrade of both images"):
        release.helm("upgrade", "app.image=localhost/fossil:2", "dqlitefs.image.tag=")
    assert release.cluster.get("secret/app-dqlitefs")["data"] == secret
    for pod in release.pods:
        assert release.execute(pod, "app", "sh", "-c", "echo $VERSION") == "2\n"
        containers = release.cluster.get("pod", pod)["spec"]["initContainers"]
        assert [each["image"] for each in containers if each["name"] == "dqlitefs"] == [node_image()]


def delete_pod(release):
    with release.fault("deleted pod"):
        release.cluster.kubectl("delete", "pod", release.leader())


def kill_sidecar(release, number=signal.SIGKILL):
    """Fossil never exits because of a dead mount, so it works there again only if the chart restarts it."""
    pod = release.leader()
    before = release.cluster.processes(pod)
    with release.fault(f"{number.name} to a sidecar"):
        release.signal(pod, number, "dqlitefs mount")
        release.wait_restarted(pod, before)


def end_sidecar(release):
    """As a failed liveness probe does, while the application has the mount."""
    kill_sidecar(release, signal.SIGTERM)


def kill_pod(release):
    pod = release.leader()
    before = release.cluster.processes(pod)
    with release.fault("all processes of a pod killed"):
        release.signal(pod, signal.SIGKILL)
        release.wait_restarted(pod, before)


def lose_volume(release):
    """That of the first pod, which also archives."""
    with release.fault("lost volume"):
        release.cluster.kubectl("delete", "pvc/data-app-0", "pod/app-0")
    members = json.loads(release.dqlitefs("app-0", "member list", "--json"))
    assert sorted(member["address"] for member in members) == [f"{pod}.app-nodes:7000" for pod in release.pods]


def replace_unnoticed(release, what, begin, end):
    """The first instance outlives its leadership, because its supervisor is stopped. It must not be able to write."""
    pod = release.leader()
    address = release.cluster.get("pod", pod)["status"]["podIP"]
    with release.fault(what), release.cluster.thread() as thread:
        assert release.serving() == [pod]
        release.signal(pod, signal.SIGSTOP, "/dqlitefs/ld.so --library-path /dqlitefs /dqlitefs/dqlitefs run")
        begin(pod, address)
        wait("a second instance runs", lambda: len(release.serving()) == 2)
        release.wait_served(time.monotonic())
        end(pod, address)
        wait("the first instance answers", lambda: thread.submit(release.ask, address, "wiki/list").result())
        assert not thread.submit(release.store, address, 60).result()
        for change in ("echo text >/data/file", "mkdir /data/directory", "rm /data/wiki.fossil"):
            assert release.cluster.run("kubectl", "exec", pod, "--", "sh", "-c", change).code == 1
        release.signal(pod, signal.SIGCONT)


def pause_pod(release):
    def resume(pod, _):
        for beginning in ("dqlitefs", "fossil"):
            release.signal(pod, signal.SIGCONT, beginning)

    replace_unnoticed(release, "paused pod", lambda pod, _: release.signal(pod, signal.SIGSTOP), resume)


def pause_sidecar(release):
    """The supervisor runs on, and must end the first instance while its node is still paused."""
    pod = release.leader()
    with release.fault("paused sidecar"):
        release.signal(pod, signal.SIGSTOP, "dqlitefs mount")
        wait("one other instance runs", lambda: len(serving := release.serving()) == 1 and serving != [pod])
        release.wait_served(time.monotonic())
        release.signal(pod, signal.SIGCONT, "dqlitefs mount")


def cut_off_pod(release):
    def rules(action, address):
        for side, port in itertools.product(("-s", "-d"), ("--sport", "--dport")):
            rule = [side, address, "-p", "tcp", port, "7000", "-j", "DROP"]
            release.cluster.output("iptables", action, "FORWARD", *rule)

    replace_unnoticed(release, "partition", lambda _, ip: rules("-I", ip), lambda _, ip: rules("-D", ip))


def set_store_key(cluster, key):
    change = {"stringData": {"RCLONE_CONFIG_STORE_SECRET_ACCESS_KEY": key}}
    cluster.kubectl("patch", "secret/store", "--patch", json.dumps(change))


def restore_into_empty_cluster(release):
    def is_archived():
        archives = json.loads(release.dqlitefs("app-0", "status", "--json"))["archives"]
        return any((archive["until"] or 0) > now for archive in archives)

    now = time.time()
    wait("the last commit is uploaded", is_archived)
    refused = release.cluster.run("sh", "-c", manual("Restoring from the archive").splitlines()[1])
    assert refused.code == 1 and "app.enabled=false" in refused.err
    release.save_values()
    release.uninstall()
    release.cluster.output("sh", "-ec", manual("Restoring from the archive"))
    release.helm("upgrade")
    release.check_pages()

    # Without a command of the operator. While the store refuses, no application may start on the empty cluster.
    release.uninstall()
    set_store_key(release.cluster, "wrong")
    release.cluster.output("helm", "install", "app", CHART, "-f", "values.yaml")
    for pod in release.pods:
        wait("the restore fails", lambda: "exit code" in release.cluster.kubectl("logs", pod, "-c", "restore"))
    assert release.serving() == []
    set_store_key(release.cluster, STORE["SECRET_ACCESS_KEY"])
    release.helm("upgrade")
    release.check_pages()


@pytest.mark.parametrize("mode", ["all", "single"])
def test_application_loses_nothing_through_an_upgrade_and_faults(cluster, mode):
    values = ["dqlitefs.image.tag=before", *ARCHIVE, f"archive.destination=store:bucket/upgraded-{mode}"]
    with installed(cluster, mode, *values) as release:
        if mode == "all":
            write_on_every_pod(release)
        with release.client():
            for step in (upgrade, delete_pod, kill_sidecar, end_sidecar):
                step(release)
        release.check_pages()


@pytest.mark.parametrize("mode", ["all", "single"])
def test_application_loses_nothing_through_faults_and_a_restore(cluster, mode):
    with installed(cluster, mode, *ARCHIVE, f"archive.destination=store:bucket/{mode}") as release:
        with release.client():
            kill_pod(release)
            lose_volume(release)
        release.check_pages()
        restore_into_empty_cluster(release)


def test_replaced_instance_cannot_write_after_a_pause_or_a_partition(cluster):
    with installed(cluster, "single") as release:
        with release.client():
            pause_pod(release)
            pause_sidecar(release)
            cut_off_pod(release)
        release.check_pages()


def test_application_that_hangs_is_restarted(cluster):
    with installed(cluster, "single", "app.health.path=/wiki/timeline", "app.graceSeconds=3") as release:

        def states():
            status = json.loads(release.dqlitefs(release.leader(), "status", "--json"))
            return [entry["state"] for entry in status["application"]]

        wait("the health check passes", lambda: "running" in states())
        with release.client(), release.fault("hang"):
            release.signal(release.leader(), signal.SIGSTOP, "fossil")
        release.check_pages()


def test_application_that_does_not_stop_is_killed_before_its_node(cluster):
    with installed(cluster, "all", "app.graceSeconds=3") as release:
        release.signal("app-2", signal.SIGSTOP, "fossil")
        # The kubelet itself would outwait this test.
        cluster.kubectl("delete", "pod/app-2", "--grace-period=86400", "--wait=false")
        assert "ended exit=0" in cluster.kubectl("logs", "--follow", "app-2", "-c", "dqlitefs")


def test_recipes_restore_a_backup_and_recover_from_the_loss_of_two_volumes(cluster):
    with installed(cluster, "single") as release:
        with release.client():
            pass
        release.save_values()
        cluster.output("sh", "-ec", manual("Backups"))
        release.execute(release.leader(), "app", "sh", "-c", "echo mistake >/data/wiki.fossil")
        cluster.output("sh", "-ec", manual("Backups", 1))
        release.helm("upgrade")
        release.check_pages()

        release.dqlitefs("app-1", "verify")  # the survivor has every commit
        cluster.output("env", f"IMAGE={node_image()}", "sh", "-ec", manual("Recovering from quorum loss"))
        release.wait_ready()
        with release.client():
            pass
        release.check_pages()
