"""An open with O_TRUNC reaches the daemon before a write, but resets the kernel's size after it."""

import pytest
from conftest import preloaded
from harness import Cluster, Workspace, until
from test_files_on_any_node import Program, wait_delegating

RWF_NOAPPEND = 0x20
CHANGES = {  # the FUSE opcode, the call, and the content after it
    "write": (16, "write(first, b'first line,')", b"first line,"),
    "truncation": (4, "ftruncate(first, 9)", bytes(9)),
    "allocation": (43, "posix_fallocate(first, 0, 9)", bytes(9)),
}
APPENDERS = {
    "uncached": "fd = open(name, O_WRONLY | O_CREAT | O_APPEND)",
    "cached": "fd = open(name, O_RDWR | O_CREAT); fcntl.fcntl(fd, fcntl.F_SETFL, O_APPEND)",
}


@pytest.fixture(scope="module", params=["on", "off"])
def held(request, tmp_path_factory):
    """A node, and the directory whose files hold back its requests."""
    holds = tmp_path_factory.mktemp("holds")
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_request')}", f"HOLD={holds}"]
    with Workspace() as workspace:
        options = ["--fuse-uring=off", "--local=*.local", f"--follow-writer={request.param}"]
        cluster = Cluster(workspace, 1, options, prefixes=[prefix]).start()
        if request.param == "on":
            wait_delegating(cluster)
        yield cluster.nodes[0], holds


@pytest.mark.parametrize("kind", ["replicated", "local"])
@pytest.mark.parametrize("appender", APPENDERS)
@pytest.mark.parametrize("change", CHANGES)
def test_append_after_an_overtaking_truncation_overwrites_nothing(held, appender, kind, change):
    node, holds = held
    opcode, call, content = CHANGES[change]
    name, hold = f"{change}-{appender}.{kind}", holds / str(opcode)
    writer, cutter = Program(node), Program(node)
    writer.do(f"name = '{name}'; {APPENDERS[appender]}; write(fd, b'old'); fsync(fd)")
    writer.do("first = open(name, O_WRONLY | O_APPEND); stat(fd)")
    hold.touch()
    try:
        writer.send(call)
        until("the change is held", hold.read_text)
        cutter.send(f"fd = open('{name}', O_WRONLY | O_TRUNC)")
        until("the daemon has emptied the file", lambda: not node.path(name).stat().st_size)
    finally:
        hold.unlink()
    assert writer.receive() is None and cutter.receive() is None
    cutter.do("close(fd)")
    writer.do("write(fd, b'second'); close(fd)")
    assert node.path(name).read_bytes() == content + b"second"


@pytest.mark.parametrize("kind", ["replicated", "local"])
def test_rwf_noappend_keeps_its_offset_after_an_undisturbed_truncation(held, kind):
    path = held[0].path(f"undisturbed.{kind}")
    path.write_bytes(b"old")
    path.write_bytes(b"0123")
    writer = Program(held[0])
    writer.do(f"fd = open('{path.name}', O_WRONLY | O_APPEND)")
    if writer.value(f"pwritev(fd, [b'x'], 1, {RWF_NOAPPEND})") == "ENOTSUP":
        pytest.skip("RWF_NOAPPEND needs Linux 6.9")
    assert path.read_bytes() == b"0x23"
