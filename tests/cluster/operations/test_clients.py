"""Clients find the instance after each kind of failover, by the shipped address unit and HAProxy configuration.

Three nodes with default timeouts run guestbook.py in network namespaces. A client keeps posting, and never repeats.
"""

import http.client
import itertools
import json
import re
import shlex
import sys
import threading
import time
from contextlib import closing, contextmanager

import pytest

from harness import PROGRAM, TOP, Cluster, run, until
from segment import FLOATING, Segment
from supervised import states

sys.path.append(str(TOP / "tests" / "apps"))
import balancer  # noqa: E402
import packages  # noqa: E402

HAPROXY = (TOP / "packaging/haproxy.cfg").read_text()
RECIPE = (TOP / "docs/recipes/clients.md").read_text()
UNIT = (TOP / "packaging/dqlitefs-address@.service").read_text()
FAULTS = ["drill", "pause", "kill", "partition"]


class Site:
    def __init__(self, workspace):
        self.segment = Segment(workspace, 3)
        options = ["--mode=single", "--insecure", "--election-timeout=500"]
        self.cluster = Cluster(workspace, 3, options, self.segment.hosts, self.segment.prefixes())
        for node, host in zip(self.cluster.nodes, self.segment.hosts):
            node.options += ["--http", f"{host}:7080"]
        self.cluster.start()
        self.supervisors, self.acknowledged, self.failed = [], [], []

    def supervise(self, host, before=""):
        """`host` is where the application listens, and `before` a shell command that precedes it."""
        for i, node in enumerate(self.cluster.nodes):
            configuration = node.dir / "guestbook.json"
            configuration.write_text(json.dumps({"directory": str(node.mnt), "host": host, "port": 8080}))
            command = [sys.executable, "-BS", TOP / "tests/cluster/workers/guestbook.py", configuration]
            options = ["--on-leader", "--settle=0", "--failover-after=3", "--", "sh", "-c", f'{before} exec "$@"', "-"]
            self.supervisors.append(self.segment.start(i, PROGRAM, "run", node.mnt, *options, *command))

    def start_address_units(self, configuration):
        for i, node in enumerate(self.cluster.nodes):
            text = UNIT.replace("@sbindir@/dqlitefs", PROGRAM).replace("%f", str(node.mnt))
            text = text.replace("/etc/dqlitefs/address/%i.conf", str(configuration))
            check, start = map(shlex.split, re.findall(r"^ExecStart(?:Pre)?=-?(.*)", text, re.M))
            assert self.segment.run(i, *check).code == 0
            self.supervisors.append(self.segment.start(i, *start))

    def settled_leader(self):
        def check():
            leader = self.cluster.wait_follows()
            assert states(leader) == {n.address: "running" if n is leader else "standby" for n in self.cluster.nodes}
            return run([PROGRAM, "status", leader.mnt, "--check=cluster"]).code == 0 and leader

        return until("one instance runs", check)

    @contextmanager
    def fault(self, kind, node):
        machine = self.cluster.nodes.index(node)
        begin, end = {
            "drill": (lambda: self.drill(node), lambda: None),
            "pause": (node.pause, node.resume),
            "kill": (node.kill9, node.start),
            "partition": (lambda: self.segment.cut(machine), lambda: self.segment.heal(machine)),
        }[kind]
        begin()
        yield
        end()

    @staticmethod
    def drill(node):
        result = run([PROGRAM, "drill", node.mnt])
        assert result.code == 0, result

    def post(self, address, stop, timeout):
        for number in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
            begun = time.monotonic()
            try:
                request(address, "POST", f"entry{number}", timeout)
                self.acknowledged.append((f"entry{number}", begun, time.monotonic()))
            except (OSError, http.client.HTTPException) as error:
                self.failed.append(error)

    def wait_answer(self, since):
        """For a request that began after that moment."""
        until("a request is answered", lambda: self.acknowledged and self.acknowledged[-1][1] > since)

    def survive(self, faults, address, timeout, check=lambda leader: True):
        """Every acknowledged entry must exist once, and `check` must become true while each fault lasts."""
        stop = threading.Event()
        with self.segment.threads(-1, 2) as client:
            posts = client.submit(self.post, address, stop, timeout)
            try:
                for kind in faults:
                    leader = self.settled_leader()
                    self.wait_answer(time.monotonic())
                    first, failures = len(self.acknowledged) - 1, len(self.failed)
                    with self.fault(kind, leader):
                        successor = self.cluster.wait_leader(other_than=leader)
                        self.wait_answer(time.monotonic())
                        until(f"all is in order on {successor}", lambda: check(successor))
                    gap = max(b[2] - a[2] for a, b in itertools.pairwise(self.acknowledged[first:]))
                    print(f"{kind}: no answer for {gap:.2f} s, {len(self.failed) - failures} requests failed")
                self.settled_leader()
                self.wait_answer(time.monotonic())
            finally:
                stop.set()
            posts.result()
            entries = json.loads(client.submit(request, address, "GET", "entries", 60).result())
        assert len(set(entries)) == len(entries) and {name for name, *_ in self.acknowledged} <= set(entries)


def request(address, method, page, timeout):
    with closing(http.client.HTTPConnection(*address, timeout)) as connection:
        connection.request(method, f"/{page}")
        with connection.getresponse() as response:
            if response.status != 200:
                raise http.client.HTTPException(response.status)
            return response.read()


@pytest.fixture
def site(workspace):
    site = Site(workspace)
    yield site
    for supervisor in site.supervisors:
        supervisor.terminate()
    for supervisor in site.supervisors:
        supervisor.wait(60)


def test_application_that_binds_the_floating_address_is_found_after_each_fault(site, soak, tmp_path):
    configuration = tmp_path / "address.conf"
    configuration.write_text("".join(f"address = {address}\n" for address in FLOATING))
    site.start_address_units(configuration)
    site.supervise(FLOATING[0], f"{PROGRAM} address --config {configuration} --wait;")

    def is_sole_holder(leader):
        held = [site.segment.addresses(i) & set(FLOATING) for i in range(3)]
        return held == [set(FLOATING) if node is leader else set() for node in site.cluster.nodes]

    site.survive(FAULTS if soak else FAULTS[:1], (FLOATING[0], 8080), 0.5, is_sole_holder)
    failures = [entry["last_failure"] for entry in site.settled_leader().status()["application"]]
    assert failures == [None] * 3


def test_recipe_is_the_shipped_configuration():
    assert re.sub(r"#.*\n", "", HAPROXY) in RECIPE


def for_the_mode_single():
    check = r"    option httpchk GET /{}\n.*\n"
    return re.sub(check.format("readyz"), re.search(check.format("leader"), RECIPE)[0], HAPROXY)


@pytest.mark.soak
def test_haproxy_finds_the_instance_after_each_fault_and_leaves_no_request_hanging(site, tmp_path):
    balancer.fetch()
    (tmp_path / "haproxy.cfg").write_text(for_the_mode_single().replace("10.0.0.", "10.213.7."))
    site.supervise("0.0.0.0")
    site.segment.start(-1, "haproxy", "-db", "-f", tmp_path / "haproxy.cfg", env=packages.environment(balancer.PACKAGE))
    site.survive(FAULTS, ("127.0.0.1", 7800), 30)
    assert [error for error in site.failed if isinstance(error, TimeoutError)] == []
