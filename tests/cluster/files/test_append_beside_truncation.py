"""An open with O_TRUNC reaches the daemon before a write, but resets the kernel's size after it."""

import pytest
from conftest import preloaded
from harness import Cluster, Workspace, until
from test_files_on_any_node import Program, wait_delegating

FUSE_WRITE = 16
APPENDERS = {
    "uncached": "fd = open(name, O_WRONLY | O_CREAT | O_APPEND)",
    "cached": "fd = open(name, O_RDWR | O_CREAT); fcntl.fcntl(fd, fcntl.F_SETFL, O_APPEND)",
}


@pytest.fixture(scope="module")
def held(tmp_path_factory):
    """A node, and the file that holds back its writes."""
    holds = tmp_path_factory.mktemp("holds")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={holds}"]
    with Workspace() as workspace:
        cluster = Cluster(workspace, 1, ["--fuse-uring=off", "--local=*.local"], prefixes=[prefix]).start()
        wait_delegating(cluster)
        yield cluster.nodes[0], holds / str(FUSE_WRITE)


@pytest.mark.parametrize("kind", ["replicated", "local"])
@pytest.mark.parametrize("appender", APPENDERS)
def test_append_after_an_overtaking_truncation_overwrites_nothing(held, appender, kind):
    node, hold = held
    name = f"{appender}.{kind}"
    writer, cutter = Program(node), Program(node)
    writer.do(f"name = '{name}'; {APPENDERS[appender]}; write(fd, b'old'); fsync(fd)")
    writer.do("first = open(name, O_WRONLY | O_APPEND); stat(fd)")
    hold.touch()
    try:
        writer.send("write(first, b'first line,')")
        until("the write is held", hold.read_text)
        cutter.send(f"fd = open('{name}', O_WRONLY | O_TRUNC)")
        until("the daemon has emptied the file", lambda: not node.path(name).stat().st_size)
    finally:
        hold.unlink()
    assert writer.receive() is None and cutter.receive() is None
    writer.do("write(fd, b'second'); close(fd)")
    assert node.path(name).read_bytes() == b"first line,second"
