"""Who belongs to the cluster: taken out, come back, and set up anew at the same address."""

import shutil
import socket
import subprocess

import pytest

from archives import Archiver
from harness import PROGRAM, Cluster, SqlError, free_port, run, sql, until
from members import member, wipe


def addresses(node):
    return sorted(m["address"] for m in node.status()["members"])


def test_dead_member_is_removed_and_counts_no_more(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    dead, other = cluster.followers()
    dead.kill9()
    result = member(other, "remove", dead.address)  # any node will do
    assert result.code == 0 and result.out.startswith("removed "), result
    assert addresses(leader) == sorted([leader.address, other.address])
    cluster.nodes.remove(dead)
    sql(leader, db, "INSERT INTO t VALUES(1)")
    cluster.check_sound(db)
    listed = member(other, "list")
    assert listed.code == 0 and dead.address not in listed.out and other.address in listed.out
    # two voters need two
    other.kill9()
    with pytest.raises(SqlError):
        sql(leader, db, "INSERT INTO t VALUES(2)")
    other.start()
    leader = cluster.wait_leader()  # either may be elected
    sql(leader, f"later_{db}", "CREATE TABLE t(a)", busy_ms=10000)  # behind it, the unknown outcome is decided
    cluster.wait_shown(db)
    sql(leader, db, "INSERT INTO t VALUES(3)", busy_ms=10000)
    cluster.check_sound(db)


def test_removal_that_would_leave_no_majority_is_refused_with_the_numbers(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    dead, alive = cluster.followers()
    number = dead.status()["node"]
    dead.kill9()
    # Before that it counts as one that answers, and the other one could go.
    until("it is missed", lambda: f"cannot reach node={number}" in leader.log_text())

    def refused():
        result = member(leader, "remove", alive.status()["node"])
        assert result.code == 1 and "2 voters, of which 2 are needed, and 1 answer" in result.err, result
        return True

    until("it is known that one does not answer", refused)
    sql(leader, db, "INSERT INTO t VALUES(1)")
    assert len(addresses(leader)) == 3


def test_wrong_removals_are_refused_in_one_line(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    for node, name, says in (
        (leader, "127.0.0.1:1", "no member 127.0.0.1:1"),
        (leader, "", "no member"),
        (leader, leader.address, "hand over first"),
        (follower, leader.address, "hand over first"),
    ):
        result = member(node, "remove", name)
        assert result.code == 1 and says in result.err and result.err.count("\n") == 1, result
    for words in (["list"], ["remove", str(leader.mnt)], ["add", str(leader.mnt)], []):
        result = run([PROGRAM, "member", *words])
        assert result.code == 2 and result.err.count("\n") == 1, result
    assert len(addresses(leader)) == 3
    result = member(follower, "remove", follower.address)
    assert result.code == 0 and follower.address not in addresses(leader), result


def test_removed_node_says_so_and_comes_back_with_join(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    removed, _ = cluster.followers()
    cluster.check_sound(db)
    result = member(leader, "remove", removed.address)
    assert result.code == 0, result
    until("it is told", lambda: removed.status()["removed"])
    assert "removed from the cluster: mount it again with --join" in removed.text_status()
    assert "run 'dqlitefs setup' with --undo" in removed.text_status()
    assert "this node was removed from the cluster" in removed.log_text()
    with pytest.raises(SqlError):
        sql(removed, db, "INSERT INTO t VALUES(0)")
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    removed.stop()
    removed.start(join=leader.address)
    cluster.wait_voters(3)
    assert not removed.status()["removed"]
    cluster.check_sound(db)


def test_copies_are_not_taken_from_a_removed_node(cluster, workspace, db):
    """They would be outdated, and nobody would know."""
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    removed, _ = cluster.followers()
    cluster.check_sound(db)
    archiver = Archiver(workspace, removed, workspace.base / "archive")
    archiver.wait_base()
    assert member(leader, "remove", removed.address).code == 0
    until("the archive says why it stands still", lambda: "was removed from the cluster" in archiver.log.read_text())
    for command in ("backup", "export", "archive"):
        result = run([PROGRAM, command, removed.mnt, workspace.base / f"refused-{command}"])
        assert result.code == 1 and "this node was removed from the cluster" in result.err, result
        assert not (workspace.base / f"refused-{command}").exists()
    removed.stop()
    removed.start(join=leader.address)
    until("it goes on", lambda: "archiving has resumed" in archiver.log.read_text())
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    archiver.wait_has(leader.status()["commit_index"])
    assert archiver.end() == 0


@pytest.mark.parametrize("fill", [pytest.param(0, marks=pytest.mark.soak), 40])
def test_node_set_up_anew_takes_the_place_of_its_former_self(cluster, db, fill):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    wiped, other = cluster.followers()
    former = wiped.status()["node"]
    wiped.kill9()
    wipe(wiped)
    sql(leader, db, "INSERT INTO t VALUES(randomblob(100000));" * fill)
    wiped.start(join=other.address)
    cluster.wait_voters(3)
    assert former not in [m["node"] for m in leader.status()["members"]]
    assert addresses(leader) == sorted(node.address for node in cluster.nodes)
    cluster.check_sound(db)
    other.kill9()  # the new one counts
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)


def test_node_comes_back_to_its_data_directory_after_a_mistaken_one(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    node = cluster.followers()[0]
    number = node.status()["node"]
    node.stop()
    node.data.rename(node.dir / "right")
    node.data.mkdir()
    node.start(join=leader.address)
    cluster.wait_voters(3)
    assert node.status()["node"] != number
    node.stop()
    wipe(node)
    (node.dir / "right").rename(node.dir / "data2")
    node.data = node.dir / "data2"
    sql(leader, db, "INSERT INTO t VALUES(1)")
    node.start(join=leader.address)
    until("it is itself again", lambda: number in [m["node"] for m in leader.status()["members"]])
    cluster.wait_voters(3)
    cluster.check_sound(db)


def test_restored_copy_of_a_node_counts_for_nothing_until_it_has_everything_again(cluster, db):
    leader, (old, _) = cluster.leader(), cluster.followers()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    old.kill9()
    copy = old.dir / "copy"
    run(["cp", "-a", old.data, copy])
    old.start()
    sql(leader, db, "INSERT INTO t VALUES(1); INSERT INTO t VALUES(2)")
    cluster.wait_equal()
    old.kill9()
    shutil.rmtree(old.data)
    copy.rename(old.data)
    old.start()
    until("the leader says so", lambda: "a member has lost entries that it had acknowledged" in leader.log_text())
    cluster.wait_voters(3)
    sql(leader, db, "INSERT INTO t VALUES(3)", busy_ms=5000)
    cluster.check_sound(db)
    assert "this node was removed" not in old.log_text()


def test_restored_copy_beside_a_dead_member_stops_commits_until_the_logged_remedy(cluster, db):
    leader, (old, third) = cluster.leader(), cluster.followers()
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    old.kill9()
    copy = old.dir / "copy"
    run(["cp", "-a", old.data, copy])
    old.start()
    sql(leader, db, "INSERT INTO t VALUES(1)")
    cluster.wait_equal()
    old.kill9()
    shutil.rmtree(old.data)
    copy.rename(old.data)
    third.kill9()
    old.launch()
    until("the leader names the remedy", lambda: "or you restart this node" in leader.log_text())
    leader.stop()
    leader.start()
    cluster.wait_leader()
    assert sql(cluster.leader(), db, "INSERT INTO t VALUES(2); SELECT sum(a) FROM t", busy_ms=10000).strip() == "3"


def test_address_of_a_member_that_lives_is_not_taken(cluster):
    """Whoever claims it listens somewhere else, by mistake or not."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    before = leader.status()["members"]
    follower.pause()  # silent, but connected
    try:
        (leader.dir / "x").mkdir()
        result = run([PROGRAM, "mount", str(leader.dir / "x"), "--data", str(leader.dir / "y"),
                      "--listen", follower.address, "--join", leader.address])
        assert result.code == 1 and "in use" in result.err, result
    finally:
        follower.resume()
    assert [m["node"] for m in leader.status()["members"]] == [m["node"] for m in before]


def move(nodes):
    """Each gets another port."""
    for node in nodes:
        node.address = f"127.0.0.1:{free_port()}"


def test_node_with_another_address_is_found_there(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    moved, other = cluster.followers()
    moved.stop()
    move([moved])
    moved.start()
    until("the list follows", lambda: moved.address in addresses(leader))
    cluster.check_sound(db)
    other.kill9()  # the moved one is needed
    sql(leader, db, "INSERT INTO t VALUES(1)", busy_ms=10000)
    other.start()
    leader.stop()  # one that has led
    move([leader])
    leader.start()
    cluster.wait_leader()
    until("the list follows", lambda: leader.address in addresses(other))
    cluster.check_sound(db)


def test_cluster_in_which_all_have_other_addresses_finds_together(cluster, db):
    sql(cluster.leader(), db, "CREATE TABLE t(a); INSERT INTO t VALUES(1)")
    cluster.check_sound(db)
    for node in cluster.nodes:
        node.kill9()
    move(cluster.nodes)
    everybody = ",".join(node.address for node in cluster.nodes)
    for node in cluster.nodes:
        node.launch(join=everybody)
    for node in cluster.nodes:
        node.wait_mounted()
    leader = cluster.wait_leader()
    until("the list follows", lambda: addresses(leader) == sorted(everybody.split(",")))
    sql(cluster.wait_leader(), db, "INSERT INTO t VALUES(2)", busy_ms=10000)
    cluster.check_sound(db)
    for node in cluster.nodes:  # and needs to be told once only
        node.kill9()
    for node in cluster.nodes:
        node.launch()
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.check_sound(db)


def test_nodes_with_one_list_begin_a_cluster_in_any_order(workspace):
    cluster = Cluster(workspace)
    # A name leads to a node as well as its address does.
    everybody = ",".join(node.address.replace("127.0.0.1", "localhost") for node in cluster.nodes)
    for node in sorted(cluster.nodes, key=lambda node: node.address, reverse=True):
        node.launch(join=everybody)
    for node in cluster.nodes:
        node.wait_mounted()
    cluster.wait_voters(3)
    sql(cluster.wait_leader(), "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(1)")
    cluster.check_sound("a.db")
    # two have lost their disks: they begin no second cluster
    for node in cluster.nodes[:2]:
        node.kill9()
        wipe(node)
    for node in cluster.nodes[:2]:
        node.launch(join=everybody)
    for node in cluster.nodes[:2]:
        assert node.wait_ended(40) == 1
        assert "has no leader now" in node.log_text()
    assert cluster.nodes[2].database("a.db")["version"] == 2


def test_node_that_looks_for_others_ends_with_who_started_it(workspace):
    node = Cluster(workspace).nodes[0]
    missing = f"127.0.0.1:{free_port()}"
    everybody = f"{node.address},{missing}"
    command = node.command(join=everybody)
    command.remove("--foreground")
    process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
    workspace.children.append(process)
    assert f"looking for the other nodes of --join for 60 s, {missing};" in process.stderr.readline()
    for command in ("status", "umount"):
        result = run([PROGRAM, command, str(node.mnt)])
        assert result.code == 1 and "is not mounted yet: 'dqlitefs mount', pid " in result.err, result
    result = run([PROGRAM, "wait", node.mnt, "--timeout=0.1"])
    assert result.code == 1 and "timed out after 0.1 s: the node is still starting" in result.err, result
    process.kill()
    port = int(node.address.split(":")[1])

    def is_free():
        with socket.socket() as one:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            one.bind(("127.0.0.1", port))
        return True

    def check():
        try:
            return is_free()
        except OSError:
            return False

    until("its port is free", check)


@pytest.mark.soak  # it takes a minute
def test_nodes_that_do_not_come_are_all_named(workspace):
    node = Cluster(workspace).nodes[0]
    missing = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    node.launch(join=",".join([node.address, *missing]))
    assert node.wait_ended(90) == 1
    assert f"no answer from {', '.join(missing)} within 60 s; start" in node.log_text()


def test_nodes_that_exchange_addresses_are_found(cluster, db):
    leader = cluster.leader()
    sql(leader, db, "CREATE TABLE t(a)")
    one, two = cluster.followers()
    one.stop()
    two.stop()
    one.address, two.address = two.address, one.address
    one.launch()
    two.launch()
    one.wait_mounted()
    two.wait_mounted()

    def known():
        addresses = {node.status()["node"]: node.address for node in cluster.nodes}
        for node in cluster.nodes:  # without the leader the others need it
            members = {member["node"]: member["address"] for member in node.status()["members"]}
            assert members == addresses, f"{node} knows {members}"
        return True

    until("the lists follow", known)
    leader.kill9()
    sql(cluster.wait_leader(other_than=leader), db, "INSERT INTO t VALUES(1)", busy_ms=10000)
