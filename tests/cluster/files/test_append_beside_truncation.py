"""An open with O_TRUNC reaches the daemon before a write, but resets the kernel's size after it."""

from contextlib import suppress
from pathlib import Path

import pytest

from harness import Cluster, Workspace, until
from interpreters import Program
from preloads import preloaded

RWF_NOAPPEND = 0x20
CHANGES = {  # the FUSE opcode, the call, and the content after it
    "write": (16, "write(first, b'first line,')", b"first line,"),
    "rwf_append": (16, "pwritev(plain, [b'first line,'], 0, RWF_APPEND)", b"first line,"),
    "truncation": (4, "ftruncate(first, 9)", bytes(9)),
    "allocation": (43, "posix_fallocate(first, 0, 9)", bytes(9)),
}
APPENDERS = {  # the open, and the flags of pwritev2
    "uncached": ("fd = open(name, O_WRONLY | O_CREAT | O_APPEND)", "0"),
    "cached": ("fd = open(name, O_RDWR | O_CREAT); fcntl.fcntl(fd, fcntl.F_SETFL, O_APPEND)", "0"),
    "uncached_rwf": ("fd = open(name, O_WRONLY | O_CREAT)", "RWF_APPEND"),
    "cached_rwf": ("fd = open(name, O_RDWR | O_CREAT)", "RWF_APPEND"),
}


@pytest.fixture(scope="module", params=["on", "off"])
def held(request, tmp_path_factory):
    """A node, and the directory whose files hold back its requests."""
    holds = tmp_path_factory.mktemp("holds")
    libraries = ":".join(str(preloaded(tmp_path_factory, name)) for name in ("held_request", "running_thread"))
    prefix = ["env", f"LD_PRELOAD={libraries}", f"HOLD={holds}"]
    with Workspace() as workspace:
        options = ["--fuse-uring=off", "--local=*.local", f"--follow-writer={request.param}"]
        yield Cluster(workspace, 1, options, prefixes=[prefix]).start().nodes[0], holds


def overtake(held, name, opening, change):
    """Lets O_TRUNC overtake the change. Returns the program that has made it."""
    node, holds = held
    opcode, call, _ = CHANGES[change]
    hold = holds / str(opcode)
    writer, cutter = Program(node), Program(node)
    writer.do(f"name = '{name}'; {opening}; write(fd, b'old'); fsync(fd)")
    writer.do("first = open(name, O_WRONLY | O_APPEND); plain = open(name, O_WRONLY); stat(fd)")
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
    return writer


@pytest.mark.soak(
    unless=[
        "on-write-uncached-replicated",
        "on-rwf_append-cached_rwf-replicated",
        "on-truncation-uncached_rwf-local",
        "on-allocation-cached-local",
        "off-write-cached-replicated",
    ]
)
@pytest.mark.parametrize("kind", ["replicated", "local"])
@pytest.mark.parametrize("appender", APPENDERS)
@pytest.mark.parametrize("change", CHANGES)
def test_append_after_an_overtaking_truncation_overwrites_nothing(held, appender, kind, change):
    name = f"{change}-{appender}.{kind}"
    opening, flags = APPENDERS[appender]
    writer = overtake(held, name, opening, change)
    writer.do(f"for data in b'second', b'in pieces' * 20000: pwritev(fd, [data], 0, {flags})")
    writer.do("close(fd)")
    assert held[0].path(name).read_bytes() == CHANGES[change][2] + b"second" + b"in pieces" * 20000


@pytest.mark.soak(unless=["on-plain-0-local", "on-first-32-replicated"])
@pytest.mark.parametrize("kind", ["replicated", "local"])
@pytest.mark.parametrize("fd, flags", [("plain", 0), ("plain", "RWF_DSYNC"), ("first", RWF_NOAPPEND)])
def test_other_writes_keep_their_offset_after_an_overtaking_truncation(held, kind, fd, flags):
    name = f"in-place-{flags}.{kind}"
    writer = overtake(held, name, APPENDERS["uncached"][0], "write")
    if writer.value(f"pwritev({fd}, [b'F'], 0, {flags})") == "ENOTSUP":
        pytest.skip("RWF_NOAPPEND needs Linux 6.9")
    assert held[0].path(name).read_bytes() == b"First line,"


@pytest.mark.soak(unless=["on-late-replicated-cached_rwf", "on-never-local-uncached_rwf"])
@pytest.mark.parametrize("kind, appender", [("replicated", "cached_rwf"), ("local", "uncached_rwf")])
@pytest.mark.parametrize("reads, result, added", [(2000, 6, b"second"), (100000, "EIO", b"")], ids=["late", "never"])
def test_append_of_a_thread_that_is_not_asleep_overwrites_nothing(held, kind, appender, reads, result, added):
    node, holds = held
    name, running = f"running-{reads}.{kind}", holds / "running"
    writer = overtake(held, name, APPENDERS[appender][0], "write")
    running.write_bytes(bytes(reads))
    try:
        assert writer.value("pwritev(fd, [b'second'], 0, RWF_APPEND)") == result
    finally:
        running.unlink()
    writer.do("write(first, b'third'); fsync(first)")
    assert node.path(name).read_bytes() == b"first line," + added + b"third"


def waits_for_mutex(node):
    for call in Path(f"/proc/{node.process.pid}/task").glob("*/syscall"):
        with suppress(FileNotFoundError, ProcessLookupError):
            if call.read_text().split()[2:4] == ["0x80", "0x2"]:  # FUTEX_WAIT_PRIVATE, contended
                return True
    return False


@pytest.mark.soak(unless=["on-uncached"])
@pytest.mark.parametrize("appender", APPENDERS)
def test_truncation_during_a_local_append_leaves_no_zeros(held, appender):
    node, holds = held
    name, hold = f"zeros-{appender}.local", holds / "local"
    opening, flags = APPENDERS[appender]
    writer, cutter = Program(node), Program(node)
    writer.do(f"name = '{name}'; {opening}; write(fd, b'old'); stat(fd)")
    (backing,) = node.data.rglob(name)
    hold.touch()
    try:
        writer.send(f"pwritev(fd, [b'new'], 0, {flags})")
        until("the append has its offset", hold.read_text)
        cutter.send(f"close(open('{name}', O_WRONLY | O_TRUNC))")
        until("the truncation is done or waits", lambda: not backing.stat().st_size or waits_for_mutex(node))
    finally:
        hold.unlink()
    assert writer.receive() is None and cutter.receive() is None
    assert node.path(name).read_bytes() == b""


@pytest.mark.soak(unless=["on-replicated"])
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


@pytest.mark.parametrize("overwrites", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_writes_whose_offset_cannot_be_outdated_do_not_read_proc(workspace, tmp_path, tmp_path_factory, overwrites):
    """The overwrite needs the transaction of the write before it, which ends after 5 s."""
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'running_thread')}", f"HOLD={tmp_path}"]
    cluster = Cluster(workspace, options=["--commit-interval=5"], prefixes=[prefix] * 3).start()
    node, running = cluster.followers()[0], tmp_path / "running"
    node.path("own").write_bytes(b"replayed")
    node.kill9()
    cluster.restart_dead()
    writer, other = Program(node), Program(cluster.leader())
    writer.do("own = open('own', O_RDWR); fd = open('shared', O_RDWR | O_CREAT); fsync(fd)")
    writer.do("log = open('shared', O_WRONLY | O_APPEND)")
    other.do("write(open('shared', O_WRONLY), b'other')")
    running.write_bytes(bytes(1000000))  # a write that reads /proc now fails
    writer.do("pwrite(own, b'R', 0); write(log, b'!'); fsync(log)")
    writer.do("pwrite(fd, b'End', 6); pwrite(fd, b'e', 6)" if overwrites else "pwrite(fd, b'end', 6)")
    writer.do("fsync(fd)")
    assert writer.value("pwrite(fd, b'?', 0)") == "EIO"
    assert node.path("shared").read_bytes() == b"other!end"


@pytest.mark.soak
def test_appends_go_to_the_end_after_changes_were_taken_back(workspace):
    cluster = Cluster(workspace, options=["--commit-interval=5", "--follow-writer=off"]).start()
    node = cluster.wait_follows()
    writer = Program(node)
    writer.do("grown = open('grown', O_WRONLY | O_CREAT); cut = open('cut', O_WRONLY | O_CREAT | O_APPEND)")
    writer.do("for fd in grown, cut: write(fd, b'kept,'); fsync(fd)")
    writer.do("write(open('grown', O_WRONLY | O_APPEND), b'lost'); ftruncate(open('cut', O_WRONLY), 1)")
    for follower in cluster.followers():
        follower.kill9()
    node.pause()  # their outcome may be unknown, and then only another leader drops them
    cluster.restart_dead()
    cluster.wait_leader(other_than=node)
    node.resume()
    until("the changes are taken back", lambda: node.log_text().count("are rolled back;") == 2)
    cluster.have_lead(node)
    writer.do("pwritev(grown, [b'new'], 0, RWF_APPEND); write(cut, b'new')")
    assert [node.path(name).read_bytes() for name in ("grown", "cut")] == [b"kept,new"] * 2
