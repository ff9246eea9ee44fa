"""As on a local disk, a handled signal ends only a blocking lock call, and only that of the thread which gets it.

The sleeps give a wrong daemon time to end a wait. A right one passes with any length of them.
"""

import importlib
import signal
import time

import pytest

from children import finish, python, start
from harness import TOP, Cluster, Workspace, over_io_uring, run, sql, until
from pauses import await_request, standstill
from posix_checker import check_cluster
from sight import OF_ITS_OWN

# Python would repeat a call after EINTR, so these programs call the C library.
PRELUDE = """
import ctypes, fcntl, os, resource, signal, struct, sys, threading
libc = ctypes.CDLL(None, use_errno=True)
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
signal.signal(signal.SIGALRM, lambda *_: None)
def outcome(result):
    return "ok" if result >= 0 else os.strerror(ctypes.get_errno())
def lock(fd, command, first=0):
    return libc.fcntl(fd, command, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, first, 1, 0))
"""
UNDER_TIMER = """
exec(sys.argv[1])
print("ready")
input()
signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
result = outcome(eval(sys.argv[2]))
signal.setitimer(signal.ITIMER_REAL, 0)
print(result)
"""
SETTINGS = ["dev_fuse seen", "io_uring seen", "dev_fuse unseen"]
SETTINGS += [pytest.param("io_uring unseen", marks=pytest.mark.soak)]


@pytest.fixture(scope="module", params=SETTINGS)
def three(request):
    """`unseen`: the applications are outside the daemons' PID namespaces."""
    transport, sight = request.param.split()
    options = ["--fuse-uring=off"] if transport == "dev_fuse" else over_io_uring()
    if not options:
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    with Workspace() as workspace:
        cluster = Cluster(workspace, options=options)
        for node in cluster.nodes if sight == "unseen" else []:
            assert run(["mount", "--bind", "--make-shared", node.dir, node.dir]).code == 0
            node.prefix = [*OF_ITS_OWN, "--propagation=unchanged"]
        yield cluster.start()


def prepare(node, preparation, call):
    process = start(node, PRELUDE + UNDER_TIMER, preparation, call)
    assert process.stdout.readline() == "ready\n"
    return process


def let_call(process):
    process.stdin.write("\n")
    process.stdin.flush()
    await_request(process)


def test_calls_under_a_timer_outlast_a_pause(three):
    node = three.followers()[0]
    opened = "fd = os.open('f', os.O_RDWR | os.O_CREAT)"
    for db in "closed.db", "open.db":
        sql(three.leader(), db, "CREATE TABLE t(a)")
    three.leader().path("written").write_text("old")
    calls = {
        "libc.mkdir(b'd', 0o755)": "",
        "libc.creat(b'f', 0o644)": "",
        "libc.write(fd, b'x', 1)": "fd = os.open('../written', os.O_RDWR)",
        "libc.rename(b'f', b'g')": opened,
        "libc.unlink(b'f')": opened,
        "libc.open(b'../closed.db', os.O_RDWR)": "",
        "lock(fd, fcntl.F_SETLK, 2**30 + 1)": "fd = os.open('../open.db', os.O_RDWR)",  # SQLite's RESERVED
    }
    programs = {
        call: prepare(node, f"os.mkdir('{i}'); os.chdir('{i}'); {preparation}", call)
        for i, (call, preparation) in enumerate(calls.items())
    }
    sql(three.leader(), "open.db", "INSERT INTO t VALUES(1)", busy_ms=20000)  # takes the delegation
    with standstill(node):
        for program in programs.values():
            let_call(program)
        time.sleep(0.2)
    assert {call: finish(program) for call, program in programs.items()} == dict.fromkeys(calls, "ok")


BESIDE_MAIN_THREAD = """
def wait(call):
    results.append(outcome(eval(call, globals(), {"fd": os.open("guard", os.O_RDWR)})))
results = []
held = os.open("guard", os.O_RDWR | os.O_CREAT)
assert libc.flock(held, fcntl.LOCK_EX) == lock(held, fcntl.F_OFD_SETLK) == 0
calls = "libc.flock(fd, fcntl.LOCK_EX)", "lock(fd, fcntl.F_OFD_SETLKW)"
threads = [threading.Thread(target=wait, args=[call]) for call in calls]
for thread in threads:
    thread.start()
print("ready")
input()
os.symlink("anywhere", sys.argv[1])
os.close(held)
for thread in threads:
    thread.join()
print(*results)
"""


def test_lock_waits_go_on_while_the_signal_of_another_thread_is_pending(three):
    node, slow = three.followers()
    program = start(node, PRELUDE + BESIDE_MAIN_THREAD, str(slow.path("link")))
    assert program.stdout.readline() == "ready\n"
    until("a thread waits", lambda: any(lock["state"] == "waiting" for lock in node.status()["flocks"]))
    with standstill(slow):
        let_call(program)
        time.sleep(0.05)
        program.send_signal(signal.SIGALRM)
        time.sleep(0.25)
    assert finish(program) == "ok ok"


def test_blocking_lock_ends_with_a_signal_of_its_own_thread(three):
    script = """
held, fd = (os.open("taken", os.O_RDWR | os.O_CREAT) for _ in range(2))
assert libc.flock(held, fcntl.LOCK_EX) == lock(held, fcntl.F_OFD_SETLK) == 0
signal.setitimer(signal.ITIMER_REAL, 0.1, 0.1)
print(outcome(libc.flock(fd, fcntl.LOCK_EX)), outcome(lock(fd, fcntl.F_OFD_SETLKW)), sep="\\n")
signal.setitimer(signal.ITIMER_REAL, 0)
"""
    assert python(three.nodes[1], PRELUDE + script).splitlines() == ["Interrupted system call"] * 2


@pytest.mark.soak
def test_posix_workload_under_a_fast_timer_is_explained(three):
    check_cluster(three, 3, "--timer", "--seed", "201")


@pytest.mark.soak
@pytest.mark.limit(300)
def test_posix_workload_under_a_fast_timer_is_explained_for_new_seeds(three):
    check_cluster(three, 100, "--timer")


def test_fatal_signal_after_a_handled_one_ends_a_wait(workspace):
    """The write waits for a delegation, which its node cannot accept."""
    cluster = Cluster(workspace, 2, ["--commit-timeout=600"]).start()
    leader, (node,) = cluster.wait_follows(), cluster.followers()
    for number in signal.SIGKILL, signal.SIGTERM, signal.SIGABRT:
        leader.path(number.name).write_text("old")
        program = prepare(node, f"fd = os.open('{number.name}', os.O_RDWR)", "libc.write(fd, b'x', 1)")
        with standstill(node):
            let_call(program)
            time.sleep(0.05)
            program.send_signal(number)
            assert program.wait(20) == -number


def test_free_lock_is_granted_under_a_timer_that_is_faster_than_the_network(workspace, monkeypatch):
    monkeypatch.syspath_prepend(TOP / "tests" / "bench")
    network = importlib.import_module("network").DelayingNetwork(workspace, 3)
    cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes()).start()
    restarts = "signal.siginterrupt(signal.SIGALRM, False)"
    calls = {
        "libc.flock(fd, fcntl.LOCK_EX)": restarts,
        "lock(fd, fcntl.F_SETLKW)": restarts,
        "libc.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)": "",
        "lock(fd, fcntl.F_SETLK)": "",
    }
    programs = {
        call: prepare(cluster.followers()[0], f"fd = os.open('{i}', os.O_RDWR | os.O_CREAT); {more}", call)
        for i, (call, more) in enumerate(calls.items())
    }
    network.set_round_trip(60)
    assert {call: finish(program) for call, program in programs.items()} == dict.fromkeys(calls, "ok")


def test_exec_that_closes_a_copied_database_commits_it(node):
    """The daemon asks whether a signal has killed the copier, and /proc/PID/stat is locked during an exec."""
    sql(node, "source.db", "CREATE TABLE t(a); INSERT INTO t VALUES(7)")
    script = """
import os
os.write(os.open("copy.db", os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC), open("source.db", "rb").read())
os.execvp("true", ["true"])
"""
    copier = start(node, script)
    try:
        assert copier.wait(20) == 0
    finally:
        if copier.poll() is None:
            node.kill9()  # every reader of that file would hang too
    assert sql(node, "copy.db", "SELECT a FROM t") == "7"
