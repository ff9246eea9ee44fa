"""Debian resolves a machine's own name to 127.0.1.1. That leaves no member which the others cannot reach."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from copies import succeeds
from harness import PROGRAM, Network, until
from machines import Machine

NAMED = "is the loopback address 127.0.1.1"


@pytest.fixture
def machines(workspace):
    """db1 and db2, each with its address as `ip`."""
    network = Network(workspace, 2)
    succeeds("secret", workspace.base / "key")
    made = []
    for i, prefix in enumerate(network.prefixes()):
        hosts = f"127.0.1.1 db{i + 1}\n{network.hosts[1 - i]} db{2 - i}\n"
        made.append(Machine(workspace, f"db{i + 1}", hosts, prefix))
        made[i].ip = network.hosts[i]
    return made


def mount(machine, *options, **more):
    key = machine.dir.parent / "key"
    return machine.mount("--data", machine.data, "--secret", key, "--no-protect", *options, **more)


def wait_voters(machine, count):
    def roles():
        return [member["role"] for member in machine.status()["members"] if member["connected"]]

    until(f"{count} voters are connected", lambda: roles() == ["voter"] * count)


def test_joiner_on_loopback_is_refused_before_it_becomes_a_member(machines):
    db1, db2 = machines
    mount(db1, f"--listen={db1.ip}:7000")
    for options in (
        ["--join=db1:7000"],
        ["--join=db1:7000,db2:7000"],
        ["--join=db1:7000", f"--advertise={db2.ip}:7000"],
    ):
        told = mount(db2, "--listen=db2:7000", *options, code=1)
        assert NAMED in told and f"--listen {db2.ip}:7000" in told
    for advertised in ("LocalHost", "127.1", "[::ffff:127.0.0.1]"):
        told = mount(db2, "--listen=0.0.0.0:7000", f"--advertise={advertised}:7000", "--join=db1:7000", code=1)
        assert "cannot dial this one" in told
    assert NAMED in mount(db2, f"--listen={db2.ip}:7000", "--join=db2:7001", code=1)
    assert len(db1.status()["members"]) == 1 and not db2.data.exists()
    mount(db2, "--listen=0.0.0.0:7000", "--advertise=db2:7000", "--join=db1:7000")
    wait_voters(db1, 2)


def test_own_name_in_the_common_list_is_recognized(machines):
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda m: mount(m, f"--listen={m.ip}:7000", "--join=db1:7000,db2:7000"), machines))
    wait_voters(machines[0], 2)


def test_first_node_on_loopback_is_warned_and_serves_its_own_machine(machines):
    db1 = machines[0]
    told = db1.mount("--data", db1.data, "--listen=db1:7000", "--no-protect")
    assert "no other machine can reach" in told and NAMED in told
    assert db1.status()["network"]["joining"] == "secret"
    second = db1.dir / "second"
    second.mkdir()
    result = db1.run(PROGRAM, "mount", second, "--listen=localhost:7001", "--join=db1:7000")
    assert result.code == 0 and not result.err, result
    wait_voters(db1, 2)
    db1.umount()
    assert NAMED in db1.run(PROGRAM, "recover", "--data", db1.data, "--listen=db1:7002").err


def test_name_that_only_looks_like_loopback_is_not_taken_for_it(workspace):
    network = Network(workspace, 1)
    machine = Machine(workspace, "db1", f"{network.hosts[0]} 127.example\n", network.prefixes()[0])
    machine.mount("--data", machine.data, "--listen=127.example:7000", "--no-protect", "--insecure")
    assert machine.status()["network"]["insecure"]
