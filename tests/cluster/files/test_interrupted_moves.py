"""A node or link fails between the announcement of a move and its commit."""

import os
import tempfile
from contextlib import ExitStack

import pytest

from children import finish, start
from freshness import fresh_nodes, reads
from harness import PROGRAM, Cluster, Connection, Network, Workspace, run, until
from late_moves import begin, late_log, muted, needs_leader, write
from name_cache import wait_cached
from name_changes import wait_blocked_or_ended
from preloads import preloaded


@pytest.fixture
def patient(request):
    """Nodes that a test may kill. No wait of theirs gives up soon, unless the parameter is a commit timeout."""
    timeout = getattr(request, "param", 60)
    options = ["--fuse-uring=off", "--election-timeout=10000", f"--commit-timeout={timeout}", "--name-cache=off"]
    with Workspace() as workspace:
        network = Network(workspace, 3)
        cluster = Cluster(workspace, 3, options, hosts=network.hosts, prefixes=network.prefixes()).start()
        cluster.network = network
        cluster.have_lead(cluster.nodes[0])
        write(cluster.nodes[0].path("x/f"), "old")
        fresh_nodes(cluster)
        yield cluster


def announce_to_paused(writer, reader):
    """Returns the program whose rename of x waits for `reader`."""
    waits = writer.status()["reads"]["waits"]
    reader.pause()
    changer = start(writer, "import os; os.rename('x', 'y')")
    until("the move is announced", lambda: writer.status()["reads"]["waits"] > waits)
    return changer


def test_move_of_a_removed_writer_is_forgotten(patient):
    leader, writer, here = patient.nodes
    changer = announce_to_paused(writer, here)
    writer.pause()
    here.resume()
    here.path("x/f").stat()  # by the end of this round trip, it has read the announcement
    writer.kill9()
    changer.wait()
    # A leader removes nobody during its first election timeout.
    until("the writer is removed", lambda: run([PROGRAM, "member", "remove", leader.mnt, writer.address]).code == 0)
    until("the move is forgotten", lambda: not needs_leader(patient, "x"))


def test_node_that_restarts_after_its_confirmation_learns_of_the_move(patient):
    _, writer, here = patient.nodes
    changer = announce_to_paused(writer, here)
    with muted(patient.network, 1, 0):
        here.resume()
        here.path("x/f").stat()
        here.kill9()
        here.start()
        until("the node knows of the move", lambda: needs_leader(patient, "x"))
    finish(changer)


def remove_by_previous_name(cluster, let_commit):
    """The last node tries that when only the leader shows the move."""
    leader, _, here = cluster.nodes
    until("the node is fresh", lambda: reads(here)["fresh"])
    caller = start(here, "import os; os.stat('x/f'); print(); input(); print(); os.chdir('x'); os.unlink('f')")
    caller.stdout.readline()
    with late_log(cluster):
        let_commit()
        until("the leader shows the move", leader.path("y").exists)
        begin(caller)
        wait_blocked_or_ended(caller)
    assert caller.wait() != 0
    assert leader.path("y/f").read_text() == "old"


@pytest.mark.parametrize("event", [pytest.param("other_moves", marks=pytest.mark.soak), "restart"])
def test_call_follows_the_move_of_a_silent_writer(patient, event):
    leader, writer, here = patient.nodes
    changer = announce_to_paused(writer, here)
    writer.pause()
    here.resume()
    here.path("x/f").stat()
    with muted(patient.network, 1, 2):
        if event == "restart":
            here.kill9()
            here.start()
        else:
            leader.path("x").rename(leader.path("z"))
            leader.path("z").rename(leader.path("x"))
        until("the link is down", lambda: not all(member["connected"] for member in here.status()["members"]), 45)
        remove_by_previous_name(patient, writer.resume)
    finish(changer)
    until("lookups need no leader again", lambda: not needs_leader(patient, "y"))


@pytest.mark.parametrize("patient", [2], indirect=True)
def test_call_follows_a_move_whose_outcome_was_unknown(patient):
    _, writer, here = patient.nodes
    changer = announce_to_paused(writer, here)
    with ExitStack() as link:
        link.enter_context(muted(patient.network, 1, 0))
        here.resume()
        assert changer.wait() != 0
        remove_by_previous_name(patient, link.close)
    until("lookups need no leader again", lambda: not needs_leader(patient, "y"))


@pytest.mark.soak
def test_unknown_outcome_ends_on_a_former_leader_that_may_not_write(workspace):
    """A snapshot transfer hides the outcome, when the node already follows its successor."""
    options = ["--follow-writer=off", "--commit-timeout=120", "--log-size=4M"]
    options += ["--name-cache=0", "--election-timeout=3000"]
    network = Network(workspace, 3)
    cluster = Cluster(workspace, 3, options, hosts=network.hosts, prefixes=network.prefixes()).start()
    deposed = cluster.nodes[2]
    cluster.have_lead(deposed)
    fresh_nodes(cluster)
    deposed.path("x").mkdir()

    def needs_no_recall():
        waits = deposed.status()["reads"]["waits"]
        tempfile.mkdtemp(dir=deposed.path("x"))
        return deposed.status()["reads"]["waits"] == waits

    until("the node knows that no member watches the directory", needs_no_recall)
    changer = start(deposed, "import os; os.chdir('x'); print(); input(); print(); os.mkdir('y')")
    changer.stdout.readline()
    before = deposed.status()["log"]["last_index"]
    network.cut(2)
    begin(changer)
    until("the change is on its way", lambda: deposed.status()["log"]["last_index"] > before)
    leader = cluster.wait_leader(other_than=deposed)

    def is_compacted():
        leader.path("filler").write_bytes(os.urandom(1 << 20))
        return leader.status()["log"]["first_index"] > before + 2

    until("the log is compacted", is_compacted)
    network.heal(2)
    assert changer.wait() != 0
    wait_cached(deposed.path("x").stat)


def test_open_that_cannot_rule_out_a_move_makes_the_node_stale(workspace, tmp_path_factory, tmp_path):
    """Only then does its first write check the name."""
    hold = tmp_path / "hold"
    prefix = ["env", f"LD_PRELOAD={preloaded(tmp_path_factory, 'held_log')}", f"HOLD={hold}"]
    options = ["--io-uring=off", "--election-timeout=2000", "--reads=fresh"]  # a strict open would fail
    cluster = Cluster(workspace, 3, options, prefixes=[(), (), prefix]).start()
    leader, _, here = cluster.nodes
    cluster.have_lead(leader)
    write(leader.path("d.db"), "old")
    fresh_nodes(cluster)
    with Connection(here, "d.db", 30000) as kept, ExitStack() as stack:
        kept.execute("SELECT * FROM t")  # a further open then waits for nothing else
        found = os.open(here.path("d.db"), os.O_PATH)  # a lookup would catch up before the open
        stack.callback(os.close, found)
        hold.touch()
        stack.callback(finish, start(leader, "import os; os.rename('d.db', 'e.db')"))
        stack.callback(hold.unlink)
        until("the leader shows the move", (leader.data / "e.db").exists)
        assert reads(here)["fresh"]
        stack.callback(os.close, os.open(f"/proc/self/fd/{found}", os.O_RDWR))
        assert not reads(here)["fresh"]
