"""In the mode `all`, fcntl locks on regular files, flock on databases, and lock files hold across the cluster."""

import select
import signal

import pytest

import former
from children import finish, python, start
from harness import Cluster, Node, Workspace, sql, until
from lock_agents import BUSY, DONE, Agent, start_cluster
from same_files import wait_everywhere

# For an Agent. lock() and test() take "r", "w" or "u", a first byte and a length.
CALLS = """
import fcntl, mmap, struct
TYPES = {"r": fcntl.F_RDLCK, "w": fcntl.F_WRLCK, "u": fcntl.F_UNLCK}
def call(command, kind, first, length):
    return struct.unpack("hhqqi4x", fcntl.fcntl(fd, command, struct.pack("hhqqi4x", TYPES[kind], 0, first, length, 0)))
def lock(kind, first=0, length=0, command=fcntl.F_SETLK):
    call(command, kind, first, length)
def wait(*range):
    lock(*range, command=fcntl.F_SETLKW)
def test(kind, first=0, length=0):
    found = call(fcntl.F_GETLK, kind, first, length)
    return next(name for name, number in TYPES.items() if number == found[0])
"""

# It prints "started" if its guard lets it, and runs until its input ends.
INSTANCE = """
import fcntl, os, struct, sys
call, name = sys.argv[1:]
try:
    fd = os.open(name, os.O_RDWR | os.O_CREAT | (os.O_EXCL if call == "O_EXCL" else 0))
    if call == "ofd":
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
    elif call == "byte":
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)
    elif call != "O_EXCL":
        getattr(fcntl, call)(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
except (BlockingIOError, FileExistsError):
    sys.exit(print("refused"))
print("started")
input()
if call == "O_EXCL":
    os.unlink(name)
"""


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield start_cluster(workspace, "--commit-interval=5")


@pytest.fixture
def agents(request):
    made = []

    def make(*nodes, name=request.node.name):
        for node in nodes:
            made.append(Agent(node, name))
            assert made[-1](f"exec({CALLS!r}, globals())") == DONE
        return made[-len(nodes) :]

    yield make
    for agent in made:
        agent.process.kill()
        agent.process.wait(20)


def waits(agent, line):
    agent.send(line)
    pid = agent.process.pid
    until("it waits", lambda: (pid, "waiting") in [(f["pid"], f["state"]) for f in agent.node.status()["flocks"]])


def test_second_instance_is_refused_by_each_guard_until_the_first_has_ended(three):
    first, second = three.followers()
    sql(first, "guard.db", "CREATE TABLE t(x)", busy_ms=60000)
    python(first, "open('settings', 'w').write('x')")
    guards = [("flock", name) for name in ("server.lock", "server.pid", "guard.db", "settings")]
    guards += [("lockf", name) for name in ("write.lock", "LOCK", "settings", "empty.db")]
    guards += [("byte", "guard.db"), ("ofd", "ofd.lck"), ("O_EXCL", "made.lock"), ("O_EXCL", "made.pid")]
    for guard in guards:
        running = start(first, INSTANCE, *guard)
        assert running.stdout.readline() == "started\n", guard
        assert python(second, INSTANCE, *guard) == "refused", guard
        finish(running)
        until(f"{guard} is free", lambda guard=guard: started(second, guard))


def started(node, guard):
    process = start(node, INSTANCE, *guard)
    return process.communicate("\n", timeout=60)[0] == "started\n"


def test_ranges_are_exact_within_a_node_and_whole_files_between_nodes(three, agents):
    a, beside_a, b = agents(three.nodes[1], three.nodes[1], three.nodes[2])
    assert [b("test('w')"), a("lock('w', 0, 10)"), beside_a("lock('w', 10, 10)")] == ["u", DONE, DONE]
    assert [beside_a("lock('r', 5, 1)"), b("lock('r', 100, 1)")] == [BUSY, BUSY]
    assert b("test('r'), test('w')") == "('w', 'w')"
    assert b("flock(fd, EX | NB)") == DONE
    assert [a("lock('u', 0, 5)"), beside_a("lock('u')"), b("lock('r')")] == [DONE, DONE, BUSY]
    assert [a("lock('r', 5, 5)"), b("test('r'), test('w')"), b("lock('r')")] == [DONE, "('u', 'r')", DONE]
    # A raise that fails keeps the read lock.
    assert [a("lock('w', 5, 5)"), b("lock('w')"), b("lock('u')"), b("lock('w')")] == [BUSY, BUSY, DONE, BUSY]
    assert [a("lock('w', 5, 5)"), b("lock('r')")] == [DONE, BUSY]
    assert [(f["call"], f["mode"]) for f in a.node.status()["flocks"] if f["pid"] == a.process.pid] == [
        ("fcntl", "exclusive")
    ]
    assert [a("os.close(os.open(sys.argv[1], os.O_RDONLY))"), b("wait('w')")] == [DONE, DONE]


def test_wait_ends_with_a_signal_a_deadlock_or_the_holder(three, agents):
    a, b, c = agents(*three.nodes)
    assert [a("lock('r')"), b("lock('r')")] == [DONE, DONE]
    waits(c, "wait('w')")
    c.process.send_signal(signal.SIGUSR1)
    assert c.receive() == "EINTR"
    waits(a, "wait('w')")
    leader = three.wait_follows()
    until("the leader knows", lambda: [f["pid"] for f in leader.status()["flocks"]].count(a.process.pid) == 2)
    assert b("wait('w')") == "EDEADLOCK"
    b.process.kill()
    assert a.receive() == DONE
    a.end()
    until("nothing is left", lambda: not any(node.status()["flocks"] for node in three.nodes))


COUNT = """
import fcntl, mmap, os
lock, written, mapped = (os.open(name, os.O_RDWR) for name in ("count.lock", "written", "mapped"))
memory = mmap.mmap(mapped, 3)
print("open")
input()
for _ in range(6):
    fcntl.lockf(lock, fcntl.LOCK_EX)
    os.pwrite(written, b"%03d" % (int(os.pread(written, 3, 0)) + 1), 0)
    memory[:] = b"%03d" % (int(memory[:]) + 1)
    fcntl.lockf(lock, fcntl.LOCK_UN)
"""


def test_next_holder_sees_unsynced_writes_and_mapped_stores(three):
    python(three.nodes[0], "for name in 'count.lock', 'written', 'mapped': open(name, 'w').write('000')")
    writers = [start(node, COUNT) for node in (*three.nodes, three.nodes[1])]
    assert [writer.stdout.readline() for writer in writers] == ["open\n"] * 4
    for writer in writers:
        writer.stdin.write("\n")
        writer.stdin.flush()
    three.have_lead(three.followers()[0])
    for writer in writers:
        finish(writer)
    for name in "written", "mapped":
        wait_everywhere(three, name, "024")


def test_sqlite_needs_no_lease_and_makes_a_database_of_a_locked_empty_file(three, agents):
    (a,) = agents(three.nodes[1], name="later")
    assert [a("lock('w', 0, 1)")] == [DONE]
    sql(three.nodes[2], "later", "CREATE TABLE t(x); INSERT INTO t VALUES(1)", busy_ms=60000)
    assert sql(three.nodes[1], "later", "SELECT x FROM t", busy_ms=60000) == "1"
    assert [a("lock('u')"), a.state()] == [DONE, None]


def test_process_that_has_lost_its_lock_changes_no_file(workspace, agents):
    brief = start_cluster(workspace, "--election-timeout", "1250", "--commit-timeout", "60")
    old, new = agents(*brief.followers(), name="LOCK")
    assert old("lock('w'), os.write(log := os.open('log', os.O_RDWR | os.O_CREAT), b'old'), os.fsync(log)") == (
        "(None, 3, None)"
    )
    waits(new, "wait('w')")
    old.node.pause()
    try:
        assert new.receive() == DONE
    finally:
        old.node.resume()
    calls = ["os.write(log, b'!')", "os.truncate('log', 1)", "open('log', 'w')", "os.fsync(fd)", "lock('w')"]
    calls += ["open('new', 'x')", "os.mkdir('new')", "os.rename('log', 'new')", "os.unlink('log')"]
    assert {call: old(call) for call in calls} == dict.fromkeys(calls, "EIO")
    until("it is logged", lambda: "lost an fcntl lock" in old.node.log_text())
    assert [old("lock('u')"), old("lock('w')"), new("lock('u')")] == ["EIO", BUSY, DONE]
    assert old("lock('w'), os.write(log, b' again'), lock('u')") == "(None, 6, None)"
    wait_everywhere(brief, "log", "old again")


def test_file_that_stays_local_after_its_option_is_replicated_or_refused(workspace, agents):
    node = Node(workspace, "n1", options=["--files=local"]).start()
    python(node, "open('full', 'w').write('1'); open('full-journal', 'w').write('1'); open('empty.lock', 'w')")
    node.stop()
    node.options = []
    node.start()
    (full,), (empty,) = agents(node, name="full"), agents(node, name="empty.lock")
    assert [full("lock('w')"), full("flock(fd, EX)")] == ["ENOLCK"] * 2
    assert "the file is local, from a mount with other options" in node.log_text()
    assert empty("lock('w')") == DONE
    assert [(f["name"], f["scope"]) for f in node.status()["flocks"]] == [("empty.lock", "cluster")]


@pytest.mark.limit(600)  # it may have to build the release
def test_leader_of_the_previous_release_serves_the_locks(workspace, agents):
    cluster = Cluster(workspace)
    old, *new = cluster.nodes
    old.program = former.program()
    cluster.start()
    cluster.have_lead(old)
    a, b = agents(*new, name="LOCK")
    assert [a("lock('w')"), b("lock('r')"), b("test('r')"), b("flock(fd, EX | NB)")] == [DONE, BUSY, "w", DONE]
    assert [a("lock('r')"), b("lock('w')")] == [DONE, BUSY]
    cluster.have_lead(new[0])
    assert [b("wait('r')"), b("lock('w')"), a("lock('u')"), b("lock('w')")] == [DONE, BUSY, DONE, DONE]


def test_revoked_handle_keeps_its_range_lock_and_gets_no_new_one(three, db, agents):
    here, there = three.nodes[:2]
    sql(there, f"old-{db}", "CREATE TABLE t(x)", busy_ms=10000)
    holder, revoked = agents(here, here, name=f"old-{db}")
    assert holder("lock('w', 0, 1)") == DONE
    there.path(f"old-{db}").rename(there.path(db))
    (other,) = agents(here, name=db)
    assert other("lock('w', 0, 1)") == BUSY
    assert other("test('w', 0, 1) == 'w'") == "True"
    other.send("wait('w', 0, 1)")
    assert holder("lock('u')") == DONE
    assert other.receive() == DONE
    assert revoked("lock('w', 0, 1)") == revoked("wait('w', 0, 1)") == "ESTALE"


def test_revoked_readers_that_reopen_to_write_do_not_wait_for_each_other(three, db, agents):
    here, there = three.nodes[:2]
    sql(there, f"old-{db}", "CREATE TABLE t(x)", busy_ms=10000)
    readers = agents(here, here, name=f"old-{db}")
    assert [reader("lock('r', 0, 1)") for reader in readers] == [DONE] * 2
    there.path(f"old-{db}").rename(there.path(db))
    for reader in readers:
        assert reader(f"globals().update(old=fd, fd=os.open({db!r}, os.O_RDWR))") == DONE
        reader.send("wait('w', 0, 1)")
    answered = select.select([reader.process.stdout for reader in readers], [], [], 60)[0]
    refused, waiting = readers if readers[0].process.stdout in answered else reversed(readers)
    assert refused.receive() in ("EDEADLK", "EDEADLOCK")
    assert refused("fcntl.lockf(old, fcntl.LOCK_UN)") == DONE
    assert [waiting.receive(), refused("lock('r', 0, 1)")] == [DONE, BUSY]


@pytest.mark.soak
def test_revoked_handle_that_has_lost_its_range_lock_is_in_the_way_of_nobody(workspace, agents):
    brief = start_cluster(workspace, "--election-timeout", "1250", "--commit-timeout", "60")
    here, there = brief.followers()
    sql(there, "old.db", "CREATE TABLE t(x)", busy_ms=10000)
    (holder,) = agents(here, name="old.db")
    assert holder("lock('w', 0, 1)") == DONE
    there.path("old.db").rename(there.path("new.db"))
    neighbor, remote = agents(here, there, name="new.db")
    waits(remote, "wait('w', 0, 1)")
    here.pause()
    try:
        assert remote.receive() == DONE
    finally:
        here.resume()
    until("it is logged", lambda: "lost an fcntl lock" in here.log_text())
    assert [neighbor("lock('w', 0, 1)"), remote("lock('u')")] == [BUSY, DONE]
    assert [neighbor("wait('w', 0, 1)"), holder("lock('u')")] == [DONE, "EIO"]
