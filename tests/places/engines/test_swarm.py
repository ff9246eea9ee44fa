"""The commands of docs/recipes/swarm.md, with a real Docker Swarm that moves a container between three machines."""

import re

import pytest
from debian import TOP
from lan import booted_machines
from small_app import refused, wait
from sshd import allow_ssh
from systems import Stock

pytestmark = pytest.mark.soak
RECIPE = (TOP / "docs/recipes/swarm.md").read_text()
SET_UP, CREATE, DRAIN, UNDRAIN, UNDO = re.findall(r"```sh\n(.*?)```", RECIPE, re.S)
NODE = "dqlitefs@var-lib-shared"
# Keeps its database open, and prints each value after its commit.
WRITER = """trap exit TERM
{ echo 'PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(x);'
  while echo "INSERT INTO t VALUES(hex(randomblob(8))); SELECT x FROM t WHERE rowid=last_insert_rowid();"
  do sleep 0.2; done; } | sqlite3 -bail -cmd '.timeout 30000' /data/app.db & wait $!"""
SWARM = """docker swarm init --advertise-addr 10.0.0.1
for m in m2 m3; do ssh $m docker swarm join --token "$(docker swarm join-token -q manager)" 10.0.0.1:2377; done"""


def committed(machine):
    """The values that the container on that machine has printed."""
    return set(re.findall(r"[0-9A-F]{16}", machine.run("docker logs $(docker ps -q)").out))


def assert_has(machine, values):
    shown = machine.sh(
        "setpriv --reuid=1000 sqlite3 -cmd '.timeout 60000' /var/lib/shared/app/app.db",
        "PRAGMA integrity_check; SELECT x FROM t",
    ).split()
    assert shown[0] == "ok" and values <= set(shown)


def await_writer(machines, values):
    """Returns the machine whose container commits from now on, and adds its commits to `values`."""
    values.update(*map(committed, machines))
    machine = wait("a container commits", lambda: next((m for m in machines if committed(m) - values), None))
    values |= committed(machine)
    assert_has(machine, values)
    return machine


def await_health(machine):
    wait("all is well", lambda: machine.run("dqlitefs status /var/lib/shared --check=strict").code == 0)


def test_swarm_moves_a_container_with_all_its_commits(module_directory):
    with booted_machines(module_directory, Stock("trixie")) as machines:
        first, values = machines[0], set()
        allow_ssh(machines)
        for machine in machines:
            machine.install()
            machine.import_image("docker", "app", ["/bin/sh", "/bin/sleep", "/bin/sqlite3"], ["sh", "-c", WRITER])
        first.sh(SWARM)
        assert "Any one machine may fail now" in first.sh(SET_UP)
        first.sh(CREATE.replace("create", "create --no-resolve-image"))  # there is no registry

        drained = await_writer(machines, values)
        drained.sh(DRAIN)
        lost = await_writer([m for m in machines if m is not drained], values)
        drained.sh(UNDRAIN)
        await_health(first)

        values |= committed(lost)
        lost.cut_power()
        writer = await_writer([m for m in machines if m is not lost], values)
        lost.boot()
        mounted = lost.sh(f"systemctl show -P ActiveEnterTimestampMonotonic {NODE}")
        assert 0 < int(mounted) <= int(lost.sh("systemctl show -P InactiveExitTimestampMonotonic docker"))
        await_health(first)

        writer.sh(f"systemctl kill --signal=KILL {NODE}")
        await_writer(machines, values)
        await_health(first)

        first.sh("dqlitefs setup /var/lib/shared --election-timeout 2000")  # restarts every node
        writer = await_writer(machines, values)
        await_health(first)

        refused(writer.run("dqlitefs setup /var/lib/shared --undo"), "is in use")
        first.sh("docker service rm app")
        wait("the containers have ended", lambda: not any(m.sh("docker ps -q") for m in machines))
        first.sh(UNDO)
        assert_has(first, values)
        refused(machines[1].run("docker run -v /var/lib/shared/app:/data app"), "not permitted", 125)
