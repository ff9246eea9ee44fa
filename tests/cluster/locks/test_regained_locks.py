"""A call that has waited for the majority finds its node fresh before that has regained its locks."""

import lock_agents
from harness import Cluster, Network, until
from lock_agents import DONE

agents = lock_agents.agents  # a fixture

CALLS = {
    "rename": "os.rename('new', 'data')",
    "child": "__import__('subprocess').run(['mv', 'new', 'data']).returncode or None",
    "write": "os.close(os.open('new', os.O_RDONLY)) or os.write(fd, b'x') and os.fsync(fd)",
}


def test_call_that_has_waited_for_the_majority_waits_for_its_lock_too(workspace, agents):
    """A member stays down, so the new leader grants no lock for one lease."""
    network = Network(workspace, 3)
    options = ["--commit-timeout", "60"]
    cluster = Cluster(workspace, options=options, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader, cut_off, third = cluster.nodes
    cluster.have_lead(leader)
    holders = {}
    for case in CALLS:
        (leader.mnt / case).mkdir()
        (leader.mnt / case / "new").write_text("new")
        (holders[case],) = agents(cut_off, name=f"{case}.job")
        assert holders[case](f"flock(fd, EX), os.chdir('{case}')") == "(None, None)"
    third.kill9()
    network.cut(1)
    until("the locks are lost", lambda: {holder.state() for holder in holders.values()} == {"lost"})
    for case, call in CALLS.items():
        holders[case].send(call)
    until("all calls wait", lambda: len(cut_off.status()["waiting_reads"]) == len(CALLS))
    network.heal(1)
    assert {case: holder.receive() for case, holder in holders.items()} == dict.fromkeys(CALLS, DONE)
