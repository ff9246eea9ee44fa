"""A program that holds a lock for its lifetime regains it after its lease has ended, or is reported and restarted."""

import os
import signal

import pytest

import lock_agents
from harness import PROGRAM, PYTHON, Cluster, read_proc, run, until
from holders import PATIENCE, REVOKED, Program, hold, holding, named, revoked, wait_named, wait_ready
from lock_agents import BUSY, DONE
from monitoring import check, readyz, with_http
from sight import OWN_PIDS

agents = lock_agents.agents  # a fixture

FLOCK, LOCKF = "flock(fd, EX)", "__import__('fcntl').lockf(fd, EX)"
WRITE = "os.pwrite(fd, b'x', 0), os.fsync(fd)"
LOCKER = """
import fcntl, os, signal, sys
fcntl.flock(os.open(sys.argv[1], os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)
print("holds", os.getpid(), flush=True)
signal.pause()
"""
PASSER_BY = """
import os, sys, time
os.open(sys.argv[1], os.O_PATH) if sys.argv[2] == "path" else None
print("holds", os.getpid(), flush=True)
for _ in range(250):
    with open(sys.argv[1] if sys.argv[2] == "read" else os.devnull):
        time.sleep(0.023)
    time.sleep(0.023)
"""


def start(workspace, *options, prefix=()):
    """The prefix is for the last node."""
    options = ["--election-timeout=1250", "--commit-interval=5", *options]
    cluster = Cluster(workspace, options=options, prefixes=[(), (), prefix])
    node = with_http(cluster.nodes[2])
    if prefix:
        assert run(["mount", "--bind", "--make-shared", node.dir, node.dir]).code == 0
    cluster.start()
    return cluster, cluster.nodes[0], node


def supervised(node, *words):
    return Program(node.workspace, PROGRAM, "run", node.mnt, "--settle=0", "--grace=1", "--", *words).wait_holds()


def test_holders_on_a_paused_leader_continue_or_are_reported(workspace, agents):
    cluster, other, node = start(workspace)
    cluster.have_lead(node)
    writer, reader, loser, unsynced = (agents(node, name=name)[0] for name in ("written", "read", "taken", "unsynced"))
    for holder, how in ((writer, LOCKF), (reader, FLOCK), (loser, LOCKF), (unsynced, FLOCK)):
        assert holder(f"{how}, {WRITE}") == "(None, 1, None)"
    _, rival = agents(node, other, name="taken")
    hold(node, "taken")
    assert reader("{__import__('pathlib').Path(f'own-{i}').write_text('x') for i in range(80)}") == "{1}"
    assert unsynced("os.write(fd, b'y')") == "1"
    node.pause()
    writer.send(WRITE)
    reader.send("os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED), os.pread(fd, 1, 0)")
    assert rival(f"{LOCKF}, os.close(fd)") == "(None, None)"
    node.resume()
    assert [writer.receive(), reader.receive()] == ["(1, None)", "(None, b'x')"]
    assert agents(other, name="read")[0]("flock(fd, SH | NB)") == BUSY
    assert loser(WRITE) == "EIO"
    is_discarded = unsynced("os.fsync(fd)") == "EIO"  # the periodic commit may have come before the pause
    assert other.path("unsynced").read_text() in ("xy" if is_discarded else "y")
    dead = [loser, unsynced] if is_discarded else [loser]
    wait_named(node, {holder.process.pid: "revoked" for holder in dead})
    until("the node is unready", lambda: check(node)[0] == REVOKED and readyz(node) == 503, PATIENCE)
    for holder in dead:
        holder.end()
    wait_ready(node)
    assert reader("flock(fd, UN)") == DONE, "the discarded write is another process's"


@pytest.mark.soak
def test_holder_continues_after_the_majority_was_away(workspace, agents):
    cluster, _, node = start(workspace)
    (holder,) = agents(node)
    assert holder(FLOCK) == DONE
    for each in cluster.nodes[:2]:
        each.pause()
    until("the lease has ended", lambda: holder.state() == "lost", PATIENCE)
    assert holder(WRITE) == "EIO"
    for each in cluster.nodes[:2]:
        each.resume()
    until("it has the lock again", lambda: holder.state() == "held", PATIENCE)
    assert holder(WRITE) == "(1, None)" and not named(node)


@pytest.mark.soak
def test_terminate_ends_the_heir_of_a_lost_lock_and_spares_tail(workspace, agents):
    _, other, node = start(workspace, "--revoked=terminate")
    (rival,) = agents(other, name="job")
    assert rival(WRITE) == "(1, None)"
    script = 'exec 9>>"$0"; flock 9; echo holds $$; exec sleep 600'
    heir = Program(workspace, "sh", "-c", script, node.path("job")).wait_holds()
    tail = Program(workspace, "tail", "-f", node.path("job"))
    until("it has read the file", tail.path.read_text, PATIENCE)
    node.pause()
    assert rival(FLOCK) == DONE
    node.resume()
    assert heir.process.wait(PATIENCE) == -signal.SIGKILL
    wait_ready(node)
    assert tail.lives and revoked(node)["terminations"] == 1


@pytest.mark.soak
@pytest.mark.parametrize("prefix", [(), OWN_PIDS], ids=["seen", "unseen"])
def test_run_restarts_only_the_command_that_has_lost_its_lock(workspace, agents, prefix):
    _, other, node = start(workspace, prefix=prefix)
    app = supervised(node, PYTHON, "-c", LOCKER, node.path("job"))
    bystander = supervised(node, *holding(node.path("job"), "open" if prefix else "writable"))
    (rival,) = agents(other, name="job")
    daemon = node.process.pid
    if prefix:
        daemon = int(read_proc(daemon, f"task/{daemon}/children"))
    stopped = [app.process.pid, bystander.process.pid, daemon]  # `run` is to miss the outage
    for pid in stopped:
        os.kill(pid, signal.SIGSTOP)
    assert rival(f"{FLOCK}, flock(fd, UN)") == "(None, None)"
    os.kill(stopped.pop(), signal.SIGCONT)
    until("the node is unready", lambda: check(node)[0] == REVOKED, PATIENCE)
    for pid in stopped:
        os.kill(pid, signal.SIGCONT)
    app.wait_holds(2)
    wait_ready(node)
    assert len(app.said("holds")) == 2 and not bystander.said("term")


@pytest.mark.soak
@pytest.mark.parametrize("how", ["read", "path"])
def test_run_spares_a_command_that_uses_the_file_of_another_programs_lost_lock(workspace, agents, how):
    _, other, node = start(workspace)
    rival, loser = agents(other, node, name="job")
    assert loser("flock(os.open('job', os.O_RDONLY), SH)") == DONE
    node.pause()
    assert rival(FLOCK) == DONE
    node.resume()
    wait_named(node, {loser.process.pid: "revoked"})
    app = supervised(node, PYTHON, "-c", PASSER_BY, node.path("job"), how)
    until("it ends or is restarted", lambda: not app.lives or len(app.said("holds")) > 1, PATIENCE)
    assert len(app.said("holds")) == 1
