"""A switch that drops large frames lets connections open, so the node must point to the MTU."""

from harness import Cluster, Network, sql, until


def test_log_names_the_mtu_if_only_large_frames_are_lost(workspace):
    network = Network(workspace, 3)
    cluster = Cluster(workspace, hosts=network.hosts, prefixes=network.prefixes()).start()
    leader, _, last = cluster.nodes
    cluster.have_lead(leader)
    for name in network.names:  # a virtual link would pass a batch of packets whatever its size
        network.ip("-n", name, "link", "set", "eth0", "gso_max_segs", "1")

    def hints():
        return [line for line in leader.log_text().splitlines() if "check the MTU" in line]

    network.cut(2)
    sql(leader, "a.db", "CREATE TABLE t AS SELECT randomblob(50000)")
    until("the connection has ended", lambda: "member-gone" in [c["name"] for c in leader.status()["conditions"]])
    network.heal(2)
    cluster.wait_caught_up()
    assert not hints()

    network.ip("-n", network.hub, "link", "set", "p2", "mtu", "1400")
    sql(leader, "a.db", "INSERT INTO t SELECT randomblob(50000)")
    assert all(last.address in line for line in until("the leader names the MTU", hints))
    network.ip("-n", network.hub, "link", "set", "p2", "mtu", "1500")
    cluster.wait_equal()
