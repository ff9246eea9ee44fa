"""Nodes that the others reach at another address than they listen at: behind NAT, or in containers."""

import subprocess
import sys

import pytest
from credentials import make_secret
from harness import PROGRAM, Cluster, Network, Node, Writer, run, until

FORWARD = """
import asyncio, sys

async def pump(reader, writer):
    try:
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    except OSError:
        pass
    writer.close()

async def forward(reader, writer):
    try:
        there = await asyncio.open_connection("127.0.0.1", int(sys.argv[3]))
    except OSError:
        writer.close()
        return
    await asyncio.gather(pump(reader, there[1]), pump(there[0], writer))

async def main():
    server = await asyncio.start_server(forward, sys.argv[1], int(sys.argv[2]))
    await server.serve_forever()

asyncio.run(main())
"""


class Hidden(Node):
    """It says once where it listens, and where the others find it."""

    def command(self, join=None):
        command = super().command(join)
        if (self.data / ".dqlitefs" / "node").exists():
            for option in ("--listen", "--advertise"):
                while option in command:
                    at = command.index(option)
                    del command[at : at + 2]
        return command


@pytest.fixture
def hidden_cluster(workspace):
    """Of the first node all ports are open; the others listen where nobody else can connect."""
    try:
        network = Network(workspace, 3)
    except OSError as error:
        pytest.skip(f"no network namespaces here: {error}")
    cluster, secret = Cluster(workspace, count=0), make_secret(workspace.base / "secret")
    for i, (host, prefix) in enumerate(zip(network.hosts, network.prefixes())):
        listen = "127.0.0.1:7000" if i else "*:7001"
        options = ["--listen", listen, "--advertise", f"{host}:7001", "--secret", str(secret)]
        cluster.nodes.append(Hidden(workspace, f"n{i + 1}", host, options, prefix))
        if i:
            command = [*prefix, sys.executable, "-S", "-c", FORWARD, host, "7001", "7000"]
            workspace.children.append(subprocess.Popen(command))
    return cluster


def test_nodes_are_found_where_they_say(hidden_cluster, db):
    cluster = hidden_cluster
    everybody = ",".join(node.address for node in cluster.nodes)
    for node in cluster.nodes:
        node.launch(join=everybody)
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_voters()
    writer = Writer(cluster.nodes, db, "--mode", "wal", "--pause-ms", 50)
    writer.wait_acks(5)
    for node in cluster.nodes:  # each comes back to where it was, and the others can do without it
        node.kill9()
        writer.wait_acks(5, 30)
        node.start()
        cluster.wait_voters()
    writer.stop()
    cluster.check_rows(db, [writer])
    for node in cluster.nodes:
        members = sorted(member["address"] for member in node.status()["members"])
        assert members == sorted(everybody.split(","))


def test_copy_of_a_node_that_is_reached_at_the_same_address_is_refused(workspace):
    node = Node(workspace, "n1")
    port = node.address.split(":")[1]
    node.options = ["--listen", f"0.0.0.0:{port}", "--advertise", f"localhost:{port}"]
    node.start()
    until("it leads", lambda: node.status()["role"] == "leader")
    copy = workspace.base / "copy"
    run(["cp", "-a", node.data, copy])
    (workspace.base / "mnt").mkdir()
    command = [PROGRAM, "mount", str(workspace.base / "mnt"), "--data", str(copy)]
    for options in ([], ["--listen", "127.0.0.1:0", "--advertise", f"localhost:{port}"]):
        result = run([*command, *options], timeout=30)
        assert result.code == 1 and "runs already" in result.err, result


def test_addresses_that_nobody_can_dial_are_refused(workspace):
    command = [PROGRAM, "mount", str(workspace.base)]
    for options, code, says in (
        (["--advertise", "10.0.0.1:7000"], 2, "--listen HOST:PORT"),
        (["--listen", "*:0", "--advertise", "0.0.0.0:7000"], 2, "address that other nodes can dial"),
        (["--listen", "*:0", "--advertise", "a:"], 2, "HOST:PORT"),
        (["--listen", "*:0"], 1, "--advertise"),
    ):
        result = run([*command, *options])
        assert result.code == code and says in result.err and result.err.count("\n") == 1, result
