"""Three routed machines and their provider: the fixtures and helpers of the tests of `setup --claim`."""

import json
import shlex

import debian
import pytest
from provider import ADDRESS, ASSIGN, TOKEN, guide_blocks, rented
from small_app import App, machines_for_setup, stop_all, wait
from systems import Borrowed, unpack_missing

PAGE = ":8080/uploads/one"
FRESH_SECONDS = 3  # for which the outcome of a call decides a move
UNSETTLED_SECONDS = 180  # after a start, in which the leader repeats its call anyway


def programs():
    """The /usr with BIND, nsupdate and jq."""
    names = ("bind9", "bind9-dnsutils", "jq")
    return debian.cached("machine-bind-jq", lambda root, scratch: unpack_missing(root, scratch, *names)) / "usr"


@pytest.fixture(scope="module")
def machines(module_directory):
    system = Borrowed()
    system.layers.append(programs())
    with machines_for_setup(module_directory, system, 3) as machines:
        yield machines


@pytest.fixture(scope="module")
def provider(machines):
    with rented(machines) as provider:
        yield provider


@pytest.fixture
def first(machines, provider):
    provider.state, provider.server, provider.callers, provider.refused = "works", None, [], set()
    app = App(machines[0])
    app.listen(8080)
    yield app.start_with_data()
    stop_all(machines)


def install_script(machines, heading):
    """Returns the options of `setup` that the guide gives with that script, if it has a block with them."""
    script, *options = guide_blocks(heading)
    for machine in machines:
        machine.sh("install -D /dev/stdin /etc/claim.sh", script)
    return "".join(options).strip()


def form(first, machines, options):
    """Returns the application on the second machine."""
    printed = first.set_up(f"--listen 10.0.0.1 {options} 2>&1")
    standbys = [App(machine, like=first) for machine in machines[1:]]
    for standby in standbys:
        standby.listen(8080)
        result = standby.join(first)
        assert not result.code and TOKEN not in printed + result.out + result.err, result
    return standbys[0]


def form_served(first, machines, options=""):
    """Returns the second machine's application, once each member knows that the first has the clients."""
    standby = form(first, machines, f"--address {ADDRESS} --claim {shlex.quote(ASSIGN)} {options}")
    wait("a failover is ready", lambda: is_served(first) and first.status()["failover_ready"])
    return standby


def is_served(app):
    return not app.machine.segment.run(f"curl -fsS --noproxy '*' -m 2 http://{ADDRESS}{PAGE}").code


def conditions(app):
    return {condition["name"]: condition["message"] for condition in app.status()["conditions"]}


def tour(app):
    return json.loads(app.machine.run(f"dqlitefs drill {app.quoted} --all --json").out)


def claim_of(app):
    status = app.status()
    return status["facts"][status["node"]].get("claim", {})
