"""flock on a replicated regular file holds across the cluster, as a lease. Any other holds within its node."""

import signal

import pytest

import lock_agents
from children import finish, python, start
from harness import LEADER_ONLY, Cluster, Network, Node, Workspace, over_io_uring, run, sql, until
from lock_agents import BUSY, DONE, start_cluster
from same_files import wait_everywhere
from sight import OF_ITS_OWN

agents = lock_agents.agents  # a fixture


@pytest.fixture(scope="module")
def three():
    with Workspace() as workspace:
        yield start_cluster(workspace, "--commit-interval=5")


@pytest.fixture(scope="module")
def brief():
    """For tests that wait for the end of a lease: its lease is the shortest that there is."""
    with Workspace() as workspace:
        network = Network(workspace, 3)
        options = "--commit-interval=5", "--election-timeout", "1250", "--commit-timeout", "60"
        cluster = start_cluster(workspace, *options, hosts=network.hosts, prefixes=network.prefixes())
        cluster.network = network
        yield cluster


def test_shared_and_exclusive_locks_on_a_new_file_hold_across_nodes(three, agents):
    a, b, c, beside_a = agents(*three.nodes, three.nodes[0])
    assert a("flock(fd, EX)") == DONE
    assert [other(f"flock(fd, {how} | NB)") for other in (b, c, beside_a) for how in ("SH", "EX")] == [BUSY] * 6
    assert a("flock(fd, SH)") == DONE
    assert b("flock(fd, SH | NB)") == DONE
    assert c("flock(fd, EX | NB)") == BUSY
    b.wait_for("EX")
    leader = three.wait_follows()
    until("the leader shows both", lambda: (a.state(leader), b.state(leader)) == ("held", "waiting"))
    assert a("flock(fd, UN)") == DONE
    assert b.receive() == DONE
    assert a("flock(fd, SH | NB)") == BUSY
    assert b.node.status()["flocks"] == [
        {
            "name": "test_shared_and_exclusive_locks_on_a_new_file_hold_across_nodes",
            "node": b.node.status()["node"],
            "pid": b.process.pid,
            "mode": "exclusive",
            "state": "held",
            "scope": "cluster",
            "call": "flock",
        }
    ]


@pytest.mark.parametrize("name", ["replicated", "etilqs_local"])
def test_lock_is_free_as_soon_as_the_unlock_or_the_last_close_has_returned(three, agents, name):
    a, b = agents(three.nodes[1], three.nodes[1 if name == "etilqs_local" else 2], name=name)
    assert a("flock(fd, EX), os.close(os.dup(fd))") == "(None, None)"
    assert b("flock(fd, EX | NB)") == BUSY
    assert a("flock(fd, UN)") == DONE
    for _ in range(8):
        assert b("flock(fd, EX | NB), flock(fd, UN)") == "(None, None)"
        assert a("flock(again := os.open(sys.argv[1], os.O_RDONLY), EX | NB), os.close(again)") == "(None, None)"


@pytest.mark.parametrize("name", ["signals", "etilqs_signals"])
def test_wait_ends_with_a_signal_and_leaves_nothing(three, agents, name):
    holder, interrupted, killed, patient = agents(*[three.nodes[1]] * 4, name=name)
    assert holder("flock(fd, EX)") == DONE
    for waiter in interrupted, killed, patient:
        waiter.wait_for("EX")
    interrupted.process.send_signal(signal.SIGUSR1)
    assert interrupted.receive() == "EINTR"
    for agent in killed, holder:
        agent.process.kill()
        agent.process.wait(20)
    assert patient.receive() == DONE
    assert interrupted.state() is None


@pytest.mark.parametrize("transport", ["dev_fuse", "io_uring"])
def test_wait_outside_the_pid_namespace_of_the_daemon_ends_with_a_signal(workspace, agents, transport):
    options = ["--fuse-uring=off"] if transport == "dev_fuse" else over_io_uring()
    if not options:
        pytest.skip("FUSE over io_uring is missing from this kernel, or the run has --passthrough=off")
    base = workspace.base / "n1"
    base.mkdir()
    assert run(["mount", "--bind", base, base]).code == 0
    assert run(["mount", "--make-shared", base]).code == 0  # the daemon's mount shows outside its namespace
    node = Node(workspace, "n1", options=options, prefix=[*OF_ITS_OWN, "--propagation=unchanged"])

    def await_locks(*states):
        """The daemon knows none of their process IDs."""
        until("the locks are so", lambda: sorted(lock["state"] for lock in node.status()["flocks"]) == list(states))

    node.start()
    until("the node leads", lambda: node.status()["leads"])
    holder, interrupted, killed, patient = agents(*[node] * 4, name="file")
    assert holder("flock(fd, EX)") == DONE
    for waiter in interrupted, killed, patient:
        waiter.send("flock(fd, EX)")
    await_locks("held", "waiting", "waiting", "waiting")
    assert {lock["pid"] for lock in node.status()["flocks"]} == {None}
    killed.process.kill()
    killed.process.wait(20)
    interrupted.process.send_signal(signal.SIGUSR1)
    assert interrupted.receive() == "EINTR"
    await_locks("held", "waiting")
    assert holder("flock(fd, UN)") == DONE
    assert patient.receive() == DONE


COUNT = """
import fcntl, os, sys
lock, data = (os.open(name, os.O_RDWR) for name in sys.argv[1:])
os.pread(data, 100, 0)
print("open")
input()
for _ in range(10):
    fcntl.flock(lock, fcntl.LOCK_EX)
    text = os.pread(data, 1000, 0)
    os.pwrite(data, b"%d " % (int(text.split()[0]) + 1) + b"x" * len(text.split()[0]), 0)
    fcntl.flock(lock, fcntl.LOCK_UN)
"""


@pytest.mark.parametrize("lock", ["counter", "guard"])
def test_next_holder_sees_unsynced_writes_through_its_old_descriptor(three, lock):
    python(three.nodes[0], "open('counter', 'w').write('0'); open('guard', 'w').write('-')")
    wait_everywhere(three, "counter", "0")
    wait_everywhere(three, "guard", "-")
    writers = [start(node, COUNT, lock, "counter") for node in three.nodes]
    for writer in writers:
        assert writer.stdout.readline() == "open\n"
    for writer in writers:
        writer.stdin.write("\n")
        writer.stdin.flush()
    three.have_lead(three.followers()[0])
    for writer in writers:
        finish(writer)
    wait_everywhere(three, "counter", "30 xx")


def test_unlock_commits_other_files_of_a_process_that_the_daemon_cannot_see(workspace, agents):
    cluster = Cluster(workspace, 2)
    blind, other = cluster.nodes
    assert run(["mount", "--bind", blind.dir, blind.dir]).code == 0
    assert run(["mount", "--make-shared", blind.dir]).code == 0  # the daemon's mount shows outside its namespace
    blind.prefix = [*OF_ITS_OWN, "--propagation=unchanged"]
    cluster.start()
    python(blind, "open('data', 'w').write('old')")
    a, b = agents(blind, other, name="guard")
    assert [agent("os.pread(data := os.open('data', os.O_RDWR), 3, 0)") for agent in (a, b)] == ["b'old'"] * 2
    assert a("flock(fd, EX), os.pwrite(data, b'new', 0), flock(fd, UN)") == "(None, 3, None)"
    assert b("flock(fd, EX), os.pread(data, 3, 0)") == "(None, b'new')"


def test_lock_on_a_local_file_holds_within_its_node(three, agents):
    holders = agents(three.nodes[0], three.nodes[0], three.nodes[1], name="etilqs_app")
    assert [agent("flock(fd, EX | NB)") for agent in holders] == [DONE, BUSY, DONE]


@pytest.mark.leader_only
def test_lock_on_a_database_holds_within_its_node_in_the_mode_single(shared_cluster, agents):
    leader, follower = shared_cluster.wait_follows(), shared_cluster.followers()[0]
    sql(leader, "app.db", "CREATE TABLE t(x)", busy_ms=10000)
    holders = agents(leader, leader, follower, name="app.db")
    assert [agent("flock(fd, EX | NB)") for agent in holders] == [DONE, BUSY, DONE]


def test_locked_local_file_that_is_renamed_excludes_other_nodes(three, agents):
    (a,) = agents(three.nodes[1], name="etilqs_widened")
    assert a("flock(fd, EX), os.write(fd, b'x'), os.rename('etilqs_widened', 'widened')") == "(None, 1, None)"
    leader = three.wait_follows()
    until("the cluster knows", lambda: "cluster" in [lock["scope"] for lock in leader.status()["flocks"]])
    wait_everywhere(three, "widened", "x")
    (b,) = agents(three.nodes[2], name="widened")
    assert b("flock(fd, SH | NB)") == BUSY


def test_lock_outlives_the_leader_and_ends_with_its_node(brief, agents):
    leader = brief.wait_follows()
    holder, waiter = agents(*brief.followers())
    assert holder("flock(fd, EX)") == DONE
    waiter.wait_for("EX")
    leader.kill9()
    successor = brief.wait_follows()
    until("it knows both", lambda: (holder.state(successor), waiter.state(successor)) == ("held", "waiting"))
    leader.start()
    (other,) = agents(leader)
    assert other("flock(fd, SH | NB)") == BUSY
    assert holder("os.write(fd, b'mine'), os.fsync(fd)") == "(4, None)"
    holder.node.kill9()
    assert waiter.receive() == DONE
    assert waiter("os.pread(fd, 10, 0)") == "b'mine'"
    holder.node.start()
    brief.wait_caught_up()


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_paused_holder_loses_its_lock_and_commits_nothing(brief, agents, role):
    paused = brief.wait_follows() if role == "leader" else brief.followers()[0]
    holder, waiter = agents(paused, next(node for node in brief.nodes if node is not paused), name=f"paused-{role}")
    assert holder("flock(fd, EX), os.write(fd, b'old'), os.fsync(fd), os.write(fd, b' lost')") == "(None, 3, None, 5)"
    waiter.wait_for("EX")
    paused.pause()
    try:
        assert waiter.receive() == DONE
        assert waiter("os.pread(fd, 10, 0)") == "b'old'"
    finally:
        paused.resume()
    assert [holder(call) for call in ("os.write(fd, b'!')", "os.fsync(fd)", "flock(fd, EX)")] == ["EIO"] * 3
    assert holder.state() == "lost"
    until("reads fail too", lambda: holder("os.pread(fd, 10, 0)") == "EIO")
    wait_everywhere(brief, f"paused-{role}", "old")
    assert waiter("os.pwrite(fd, b'new', 0), flock(fd, UN)") == "(3, None)"
    assert holder("flock(fd, UN)") == "EIO"
    assert holder("flock(fd, EX), os.pread(fd, 10, 0)") == "(None, b'new')"


def test_commit_that_arrives_after_the_lease_has_ended_is_refused(brief, agents):
    holder, waiter = agents(*brief.followers(), name="late")
    assert holder("flock(fd, EX), os.write(fd, b'old'), os.fsync(fd)") == "(None, 3, None)"
    written = holder("os.fstat(fd).st_mtime_ns")
    assert holder("os.write(fd, b' late')") == "5"
    waiter.wait_for("EX")
    brief.network.cut(brief.nodes.index(holder.node))
    holder.send("os.fsync(fd)")
    assert waiter.receive() == DONE
    brief.network.heal(brief.nodes.index(holder.node))
    assert holder.receive() == "EIO"
    assert waiter("os.pread(fd, 10, 0), os.fstat(fd).st_mtime_ns") == f"(b'old', {written})"
    wait_everywhere(brief, "late", "old")


def test_lock_of_a_single_node_excludes_the_node_that_joins(workspace, agents):
    cluster = Cluster(workspace, 2)
    first, second = cluster.nodes
    first.start()
    python(first, "open('job', 'w').write('x')")
    (a,) = agents(first, name="job")
    assert a("flock(fd, EX)") == DONE
    second.start(join=first.address)
    (b,) = agents(second, name="job")
    assert b("flock(fd, SH | NB)") == BUSY


def test_lock_holds_across_nodes_that_do_not_follow_writers(workspace, agents):
    cluster = start_cluster(workspace, LEADER_ONLY)
    leader, follower = cluster.wait_follows(), cluster.followers()[0]
    python(leader, "open('job', 'w').write('x')")
    wait_everywhere(cluster, "job", "x")
    (a,) = agents(leader, name="job")
    take = "import fcntl; fcntl.flock(open('job'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    assert a("flock(fd, SH)") == DONE
    python(follower, take, code=1)
    a.end()
    python(follower, take)


def test_daemon_that_ends_answers_those_who_wait(node, agents):
    holder, waiter = agents(node, node, name="job")
    assert holder("flock(fd, EX)") == DONE
    waiter.wait_for("EX")
    node.process.terminate()
    assert waiter.receive() in ("EIO", "ENOTCONN")
    holder.end()
    waiter.end()
    assert node.wait_ended() == 0


# As Django saves an upload. Its many mappings make its list in /proc far longer than all else that the daemon reads.
UPLOADER = """
    import fcntl, mmap, os, sys
    def bytes_read():
        return int(open(f"/proc/{sys.argv[1]}/io").read().split()[1])
    mappings = [mmap.mmap(-1, 1) for _ in range(10000)]
    fd = os.open("upload", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    fcntl.flock(fd, fcntl.LOCK_EX)
    os.write(fd, b"content")
    before = bytes_read()
    fcntl.flock(fd, fcntl.LOCK_UN)
    print(bytes_read() - before < len(open("/proc/self/maps").read()) / 2, open(sys.argv[2]).read())
"""


def test_unlock_of_a_write_only_file_commits_it_without_a_search_for_mappings(three):
    writer, reader = three.nodes[:2]
    assert python(writer, UPLOADER, str(writer.process.pid), str(reader.path("upload"))) == "True content"
