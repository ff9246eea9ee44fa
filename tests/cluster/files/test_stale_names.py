"""A stale node changes nothing by a name that was lost before the call."""

import os
from functools import partial

import pytest

import lock_agents
from copies import succeeds
from harness import Cluster, Network, Workspace, read_proc, sql, until
from interpreters import Program

agents = lock_agents.agents  # a fixture


@pytest.fixture(scope="module")
def three(request):
    """The last node is always stale. With the parameter "contained" its daemon sees no application."""
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = "--xattrs", "--commit-timeout", "60"
        prefixes = network.prefixes()
        if getattr(request, "param", "") == "contained":
            prefixes[2] = [*prefixes[2], "unshare", "--pid", "--fork", "--kill-child"]
        cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=prefixes)
        cluster.nodes[2].options = [*cluster.nodes[2].options, "--reads=eventual"]
        cluster.network = network
        first = cluster.start().have_lead(cluster.nodes[0])
        succeeds("transfer", first.mnt, "--to", first.address, "--keep", "3600")  # although the last node commits most
        yield cluster


def begin(program, call):
    assert program(f"print(), {call}") == ""
    until("it waits", lambda: b"request_wait" in read_proc(program.process.pid, "wchan"))


def has_lock_waiter(programs):
    return any(b"(disk sleep)" in read_proc(program.process.pid, "status") for program in programs)


def state(top):
    return {
        str(path.relative_to(top)): (path.stat().st_mode, os.listxattr(path), path.is_file() and path.read_text())
        for path in (top, *top.rglob("*"))
    }


CALLS = {
    "append": "os.write(f := os.open('@/file', os.O_WRONLY | os.O_APPEND), b'+'), os.close(f)",
    "overwrite": "os.write(f := os.open('@/file', os.O_RDWR), b'+'), os.close(f)",
    "chmod": "os.chmod('@/file', 0o600)",
    "xattr": "os.setxattr('@/file', 'user.a', b'b')",
    "chmod-dir": "os.chmod('@/sub', 0o700)",
    "unlink": "os.unlink('@/file')",
    "rmdir": "os.rmdir('@/sub')",
    "mkdir": "os.mkdir('@/new')",
    "create": "open('@/new', 'w').close()",
    "rename": "os.rename('@/file', '@/other')",
}


def test_calls_change_nothing_in_a_renamed_directory(three, agents):
    there, _, here = (node.mnt for node in three.nodes)
    programs = dict(zip(CALLS, agents(*[three.nodes[2]] * len(CALLS))))
    for name in CALLS:
        (here / name / "sub").mkdir(parents=True)
        (here / name / "file").write_text("old")
    before = state(there / "append")
    three.network.cut(2)
    try:
        for name, call in CALLS.items():
            (there / name).rename(there / f"{name}.1")
            begin(programs[name], call.replace("@", name))
    finally:
        three.network.heal(2)
    results = {name: program.receive() for name, program in programs.items()}
    assert [name for name in CALLS if state(there / f"{name}.1") != before] == []
    assert set(results.values()) <= {"ENOENT", "ESTALE"}, results


def check_overtaken_calls(three, agents):
    """One call of each pair waits for the leader. The other has walked its path, and waits for the first."""
    there, _, here = (node.mnt for node in three.nodes)
    pairs = {name: [CALLS[name]] * 2 for name in ("unlink", "rmdir", "chmod", "xattr", "chmod-dir")}
    pairs["open"] = [f"os.open('@/file', os.O_RDONLY), {CALLS['chmod']}"] * 2
    programs = {name: agents(*[three.nodes[2]] * 2) for name in pairs}
    for name in pairs:
        (here / f"above-{name}/parent/sub").mkdir(parents=True)
        (here / f"above-{name}/parent/file").write_text("old")
    before = state(there / "above-open")
    three.network.cut(2)
    try:
        for name in pairs:
            (there / f"above-{name}").rename(there / f"above-{name}.1")
        for name, pair in programs.items():
            for program, call in zip(pair, pairs[name]):
                program.send(call.replace("@", f"above-{name}/parent"))
            until(f"{name}: one waits for the other", partial(has_lock_waiter, pair))
    finally:
        three.network.heal(2)
    results = {name: [program.receive() for program in pair] for name, pair in programs.items()}
    assert [name for name in pairs if state(there / f"above-{name}.1") != before] == [], results


def test_calls_that_the_rename_overtakes_in_the_kernel_change_nothing(three, agents):
    check_overtaken_calls(three, agents)


def test_default_node_that_wakes_up_changes_nothing_in_a_renamed_directory(three, agents):
    """Its lookups wait for the leader, after the kernel has passed through the directory."""
    leader, sleeper, _ = three.nodes
    calls = {f"woken-{name}": CALLS[name] for name in ("append", "chmod", "unlink", "create")}
    programs = dict(zip(calls, agents(*[sleeper] * len(calls))))
    for name in calls:
        sleeper.path(name).mkdir()
        sleeper.path(f"{name}/file").write_text("old")
    before = state(leader.path("woken-append"))
    sleeper.pause()
    try:
        for name, call in calls.items():
            leader.path(name).rename(leader.path(f"{name}.1"))
            begin(programs[name], call.replace("@", name))
    finally:
        sleeper.resume()
    results = {name: program.receive() for name, program in programs.items()}
    assert [name for name in calls if state(leader.path(f"{name}.1")) != before] == [], results


def test_descriptor_from_a_time_without_a_leader_reads_but_changes_no_renamed_file(three, agents):
    there, _, here = (node.mnt for node in three.nodes)
    (program,) = agents(three.nodes[2])
    for name in "moved", "stays":
        (here / name).write_text("old")
    three.network.cut(2)
    try:
        kept = (there / "moved").rename(there / "moved.1")
        for name in "moved", "stays":
            assert program(f"os.read({name} := os.open('{name}', os.O_RDWR), 9)") == "b'old'"
    finally:
        three.network.heal(2)
    for call in "pwrite(moved, b'+', 0)", "ftruncate(moved, 1)", "posix_fallocate(moved, 0, 9)":
        assert program(f"os.{call}") == "ESTALE"
    assert program("os.write(stays, b'+'), os.close(stays), os.pread(moved, 9, 0)") == "(1, None, b'old')"
    assert (kept.read_text(), (there / "stays").read_text()) == ("old", "old+")


@pytest.mark.parametrize("mode", ["wal", pytest.param("delete", marks=pytest.mark.soak)])
def test_no_commit_reaches_a_database_that_was_renamed_before_its_open(three, agents, mode):
    leader, _, stale = three.nodes
    (program,) = agents(stale)
    script = "import sqlite3\ntry: db.executescript('INSERT INTO t VALUES(1)')\nexcept sqlite3.Error: pass"
    sql(stale, mode, f"PRAGMA journal_mode={mode}; CREATE TABLE t(x)", busy_ms=10000)
    three.network.cut(2)
    try:
        leader.path(mode).rename(leader.path(f"{mode}.1"))
        assert program(f"(db := __import__('sqlite3').connect('{mode}')).execute('SELECT * FROM t').fetchall()") == "[]"
        begin(program, f"exec({script!r})")
    finally:
        three.network.heal(2)
    program.receive()
    assert not sql(leader, f"{mode}.1", "SELECT * FROM t", busy_ms=10000)


def test_descriptor_in_a_renamed_working_directory_stays_valid(three):
    leader, _, stale = three.nodes
    program = Program(stale)
    program.do("mkdir('work'); chdir('work'); fd = open('f', O_CREAT | O_RDWR); write(fd, b'text'); fsync(fd)")
    leader.path("work").rename(leader.path("worked"))
    until("the program has moved", lambda: program.value("getcwd()").endswith("/worked"))
    program.do("stat('f'); fchmod(fd, 0o600)")
    assert leader.path("worked/f").stat().st_mode & 0o777 == 0o600


def test_creation_that_meets_a_mapped_file_keeps_its_growth(three):
    leader, _, stale = three.nodes
    mapper, creator = Program(stale), Program(stale)
    mapper.do("fd = open('mapped', O_RDWR | O_CREAT); write(fd, b'old'); fsync(fd); mapping = mmap.mmap(fd, 3)")
    leader.path("mapped").write_bytes(b"new")
    three.network.cut(2)
    try:
        leader.path("mapped").rename(leader.path("met"))
        leader.path("met").write_bytes(b"new and more")
        creator.send("fd = open('met', O_RDWR | O_CREAT)")
        until("it waits", lambda: b"request_wait" in read_proc(creator.process.pid, "wchan"))
    finally:
        three.network.heal(2)
    assert creator.receive() is None
    until("the node has the growth", lambda: creator.value("pread(fd, 99, 0)") == b"new and more")
    mapper.do("mapping[0] = ord('N'); fsync(fd)")
    assert leader.path("met").read_bytes() == b"New and more"


@pytest.mark.parametrize("three", ["contained"], indirect=True)
def test_overtaken_calls_of_unseen_threads_change_nothing(three, agents):
    check_overtaken_calls(three, agents)
    renamed = three.nodes[2].path("above-open.1/parent/file")
    until("the node has the new name", renamed.exists)
    renamed.write_text("new")
    renamed.unlink()
