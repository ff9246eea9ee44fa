"""The cluster has one mode: the Raft log stores it, nodes adopt it, and `settings` changes it."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

import pytest
from conditions import provokes, seen_everywhere
from copies import dqlitefs, fails, succeeds
from harness import LEVEL, PATIENCE, Cluster, Node, free_port, run, sql, until
from lock_agents import DONE, Agent
from machines import Machine
from monitoring import get
from releases import OLDEST, levels
from tiebreakers import Trio

LOCK = "__import__('fcntl').lockf(fd, EX | NB)"


def stored(node):
    return node.status()["facts"][node.status()["node"]]["settings"]["cluster"]


def in_use(node):
    return node.status()["facts"][node.status()["node"]]["settings"]["own"]


def has(node, condition):
    return condition in [each["name"] for each in node.status()["conditions"]]


def restart(node, *options):
    node.stop()
    node.options = list(options)
    return node.start()


def start(workspace, *options, count=3):
    cluster = Cluster(workspace, count, options).start()
    until("all have the settings", lambda: all(len(stored(node)) == 4 for node in cluster.nodes))
    return cluster


def test_joiner_adopts_the_settings_and_keeps_them_without_a_peer(workspace):
    first = Node(workspace, "n1", options=["--mode=single", "--locks=cluster", "--xattrs", "--election-timeout=1700"])
    first.start()
    mnt, data = workspace.base / "mnt", workspace.base / "data"
    mnt.mkdir()
    expected = {"follow-writer": "off", "locks": "cluster", "xattrs": "on", "election-timeout": "1700"}

    def status():
        return json.loads(succeeds("status", mnt, "--json").out)

    def mount(*options):
        assert (result := dqlitefs("mount", mnt, "--data", data, "--no-protect", *options)).code == 0, result
        assert (status()["mode"], status()["locks"]["mode"]) == ("single", "cluster")
        facts = until("it knows the members", lambda: status()["facts"].get(status()["node"]))
        assert facts["settings"]["own"] == expected

    mount("--join", first.address)
    assert dqlitefs("wait", mnt).code == 0 and "Read-only" in run(["mkdir", mnt / "refused"]).err
    assert dqlitefs("umount", "--force", mnt).code == 0
    first.kill9()
    mount("--forget=all")


@pytest.mark.parametrize("option", ["--mode=all", "--locks=cluster", "--xattrs", "--election-timeout=1700"])
def test_contradicting_joiner_is_refused_before_it_is_a_member(workspace, option):
    first = Node(workspace, "n1", options=["--mode=single"]).start()
    joiner = Node(workspace, "n2", options=[option])
    result = run(joiner.command(first.address))
    assert result.code == 1 and "contradicts the cluster" in result.err and "dqlitefs settings" in result.err, result
    assert len(first.status()["members"]) == 1 and not list(joiner.data.iterdir())


@pytest.mark.parametrize("name, value, other", [("xattrs", "on", "off"), ("election-timeout", "1700", "3000")])
def test_member_with_a_new_contradicting_option_is_refused_with_a_remedy_that_works(workspace, name, value, other):
    cluster = start(workspace)
    first, _, last = cluster.nodes
    cluster.have_lead(first)
    last.stop()
    last.options = ["--xattrs" if name == "xattrs" else f"--{name}={value}"]
    refusal = f"--{name}={value} contradicts the cluster, which has --{name}={other}"
    for check in ["--check"], []:
        result = run([*last.command(), *check])
        assert result.code == 1 and refusal in result.err, result
    succeeds("settings", first.mnt, result.err.split()[-1])
    assert in_use(last.start())[name] == value


def test_node_that_missed_a_change_adopts_it_despite_its_previous_option(workspace):
    cluster = start(workspace, "--mode=single", "--election-timeout=3000")
    first, _, last = cluster.nodes
    last.stop()
    assert f"restart {last.address}" in succeeds("settings", first.mnt, "--mode=all", "--election-timeout=2s").out
    last.start()
    assert last.status()["mode"] == "all" and in_use(last)["election-timeout"] == "2000"
    assert "so this node ignores --mode=single --election-timeout=3000" in last.log_text()
    assert "--mode=single" not in json.loads((last.data / ".dqlitefs/last-mount").read_text())["options"]


@provokes("mode-changing", "settings-differ")
def test_nodes_of_two_modes_never_serve_together(workspace):
    cluster = start(workspace, "--mode=single", "--commit-timeout=2")
    first, second, last = cluster.nodes
    holder = Agent(cluster.have_lead(last), "LOCK")
    assert holder(LOCK) == DONE
    told = succeeds("settings", second.mnt, "--mode=all").out
    assert all(f"restart {node.address}" in told for node in cluster.nodes) and "serves no files" in told
    seen_everywhere([first], "settings-differ")
    for node in first, second:
        restart(node, "--commit-timeout=2")
        cluster.wait_voters()
    assert "Input/output error" in run(["sh", "-c", ': <> "$0"', first.path("LOCK")]).err
    assert not first.status()["can_write"] and first.status()["locks"]["differs_on"] == [last.address]
    seen_everywhere([first], "mode-changing")
    assert dqlitefs("wait", first.mnt, "--timeout=0.2").code and dqlitefs("status", first.mnt, "--check").code
    assert holder("os.write(fd, b'old'), os.fsync(fd)") == "(3, None)"
    holder.end()
    restart(last)
    until("all serve", lambda: not any(has(n, "mode-changing") or has(n, "settings-differ") for n in cluster.nodes))
    one, other = Agent(first, "LOCK"), Agent(last, "LOCK")
    assert [one(LOCK), other(LOCK)] == [DONE, "EAGAIN"]
    assert "restart" not in succeeds("settings", last.mnt).out


def test_member_that_is_stopped_does_not_prolong_the_previous_mode(workspace):
    cluster = start(workspace, "--mode=single")
    first, second, last = cluster.nodes
    succeeds("settings", first.mnt, "--mode=all")
    last.kill9()
    for node in first, second:
        restart(node)
    sql(first, "a.db", "CREATE TABLE t(x)", busy_ms=20000)
    assert sql(last.start(), "a.db", "SELECT count(*) FROM t", busy_ms=20000) == "0"
    assert last.status()["mode"] == "all"


def test_choice_between_differing_members_revokes_nothing(workspace):
    cluster = Cluster(workspace, 2, ["--mode=single"])
    first, last = cluster.nodes
    last.options.append("--locks=cluster")
    cluster.start(hold=OLDEST)
    succeeds("upgrade", "finalize", first.mnt)
    until("the rest is stored", lambda: len(stored(first)) == 3)
    holder = Agent(cluster.have_lead(first), "file")
    assert f"restart {first.address}" in succeeds("settings", first.mnt, "--locks=cluster").out
    until("it has the choice", lambda: len(stored(first)) == 4)
    assert not has(first, "mode-changing") and holder("os.write(fd, b'old'), os.fsync(fd)") == "(3, None)"
    holder.end()
    assert restart(first).status()["locks"]["mode"] == "cluster"
    until("the change has ended", lambda: "previous mode" not in succeeds("settings", first.mnt).out)


def test_silent_member_prolongs_the_previous_mode_and_the_others_are_not_ready(workspace):
    cluster = start(workspace, "--mode=single")
    first, second, last = cluster.nodes
    cluster.have_lead(first)
    succeeds("settings", first.mnt, "--mode=all")
    until("it has the change", lambda: stored(second)["locks"] == "cluster")
    port = free_port()
    last.process.send_signal(signal.SIGSTOP)  # it might be cut off, and still serve
    try:
        restart(second)
        restart(first, "--commit-timeout=1", f"--http=127.0.0.1:{port}")
        until("it is fresh", lambda: first.status()["reads"]["fresh"])
        assert "Input/output error" in run(["touch", first.path("file")]).err
        assert get(port, "/readyz")[0] == 503 and has(first, "mode-changing")
    finally:
        last.process.send_signal(signal.SIGCONT)
    last.kill9()
    until("it is ready", lambda: get(port, "/readyz")[0] == 200)


def test_changes_on_several_nodes_at_once_all_take_effect(workspace):
    cluster = start(workspace)
    cluster.have_lead(cluster.nodes[0])
    with ThreadPoolExecutor(2) as pool:
        for timeout_ms, xattrs in zip(range(3001, 3021), cycle(["on", "off"])):
            wishes = {"election-timeout": str(timeout_ms), "xattrs": xattrs}
            requests = [{"command": "settings", "values": {name: value}} for name, value in wishes.items()]
            answers = list(pool.map(Node.asked, cluster.nodes[1:], [PATIENCE] * 2, requests))
            assert all(answers), answers
            assert any(answer["values"].items() >= wishes.items() for answer in answers), answers


def test_change_can_be_taken_back_before_all_have_restarted(workspace):
    cluster = start(workspace)
    first, _, last = cluster.nodes
    succeeds("settings", first.mnt, "--mode=single")
    assert has(restart(last), "mode-changing")
    until("it has reported", lambda: f"restart {last.address}" in succeeds("settings", first.mnt, "--mode=all").out)
    sql(first, "a.db", "CREATE TABLE t(x)", busy_ms=20000)
    assert sql(restart(last), "a.db", "SELECT count(*) FROM t", busy_ms=20000) == "0"


def test_only_member_changes_the_settings_with_its_options(workspace):
    (node,) = start(workspace, count=1).nodes
    sql(restart(node, "--mode=single", "--xattrs"), "a.db", "CREATE TABLE t(x)")
    expected = {"follow-writer": "off", "locks": "node", "xattrs": "on", "election-timeout": "3000"}
    until("they are stored", lambda: stored(node) == expected)
    assert in_use(restart(node)) == expected


def test_cluster_without_a_leader_takes_another_election_timeout(workspace):
    cluster = start(workspace, count=2)
    for node in cluster.nodes:
        node.kill9()
    for node in cluster.nodes:
        node.options = ["--election-timeout=1000"]
        node.start()
    until("it is stored", lambda: {stored(node)["election-timeout"] for node in cluster.nodes} == {"1000"})


def test_rise_stores_only_what_the_members_agree_on(workspace):
    cluster = Cluster(workspace, options=["--xattrs"])
    first, _, last = cluster.nodes
    last.options.append("--mode=single")
    cluster.start(hold=OLDEST)
    fails("each node uses its own options", "settings", first.mnt, "--mode=all")
    until("they are compared", lambda: has(first, "settings-differ"))
    assert not stored(first)
    succeeds("upgrade", "finalize", first.mnt)
    expected = {"xattrs": "on", "election-timeout": "3000"}
    until("it has risen", lambda: levels(cluster) == {LEVEL} and stored(last) == expected)
    for node in first, last:
        sql(cluster.have_lead(node), f"{node}.db", "CREATE TABLE t(x)", busy_ms=20000)
    assert has(first, "settings-differ") and "not stored" in succeeds("settings", first.mnt).out
    restart(last)
    until("the mode is stored", lambda: stored(first) == {**expected, "follow-writer": "on", "locks": "cluster"})
    until("nothing differs", lambda: not has(first, "settings-differ"))


def test_no_change_gives_a_third_mode(workspace):
    (node,) = start(workspace, count=1).nodes

    def mode_after(*options):
        words = succeeds("settings", node.mnt, *options).out.split()
        return words[1], words[words.index("locks") + 1]

    fails("add --mode=single", "settings", node.mnt, "--locks=node")
    for wrong in "--mode=both", "--mode=all --follow-writer=off", "--xattrs=maybe", "--election-timeout=1":
        assert dqlitefs("settings", node.mnt, *wrong.split()).code == 2
    assert mode_after() == ("all", "cluster")
    for single, every in ("--mode=single", "--mode=any"), ("--follow-writer=off", "--follow-writer=on --locks=node"):
        assert mode_after(single) == ("single", "node")
        assert mode_after(*every.split()) == ("all", "cluster")


def test_election_timeout_that_is_too_short_for_a_read_lease_is_raised_on_every_member(workspace):
    """The shortest timeout of any member limits the leases of all."""
    trio = Trio(workspace, ["--election-timeout=100"], ["--election-timeout=100"]).start()
    for node in trio.nodes:
        assert "--election-timeout=100 counts as 400 ms" in node.log_text()
        until(f"{node} uses it", lambda node=node: in_use(node)["election-timeout"] == "400")
    server = trio.servers[0]
    until("it is stored", lambda: stored(server).get("election-timeout") == "400")
    sql(server, "a.db", "CREATE TABLE t(x)", busy_ms=20000)


def test_tiebreaker_needs_no_restart_for_a_change_of_the_mode(workspace):
    trio = Trio(workspace, ["--mode=single"]).start()
    until("all are heard", lambda: len(trio.servers[0].status()["facts"]) == 3)
    assert trio.tiebreaker.address not in succeeds("settings", trio.servers[0].mnt, "--mode=all").out
    for server in trio.servers:
        restart(server)
        trio.wait_voters()
    sql(trio.servers[0], "a.db", "CREATE TABLE t(x)", busy_ms=20000)


def test_node_without_its_copy_does_not_serve_in_a_wrong_mode(workspace):
    cluster = start(workspace, "--mode=single")
    last = cluster.nodes[-1]
    sql(cluster.wait_leader(), "a.db", "CREATE TABLE t(x)", busy_ms=20000)
    last.stop()
    (last.data / ".dqlitefs/settings").write_text("{damaged")
    last.options = ["--commit-timeout=1"]
    last.start()
    until("it waits", lambda: has(last, "mode-changing"))
    assert run(["cat", last.path("a.db")]).code != 0
    assert sql(restart(last), "a.db", "SELECT count(*) FROM t", busy_ms=20000) == "0"
    assert last.status()["mode"] == "single"


def test_configuration_of_setup_changes_all_settings_but_the_mode(workspace):
    machine, config = Machine(workspace, "db1"), workspace.base / "node.conf"
    machine.add_to_etc(f"dqlitefs/setup/{machine.instance()}.json", '{"stage": "done"}')
    cluster = start(workspace, "--mode=single", count=2)
    first = cluster.nodes[0]

    def mount(lines, code=0):
        config.write_text(f"data = {machine.data}\njoin = {first.address}\nmode = single\n{lines}")
        return machine.mount("--config", config, code=code)

    assert "ignores --election-timeout=2500" in mount("election-timeout = 2500\n")  # from an outdated invitation
    cluster.wait_voters(3)
    machine.umount()
    assert "dqlitefs settings" in mount("locks = cluster\n", code=1)
    mount("election-timeout = 2000\nxattrs\n")
    until("they are stored", lambda: stored(first).items() >= {("election-timeout", "2000"), ("xattrs", "on")})
    for option in "--mode=all", "--election-timeout=1000":
        assert "'dqlitefs setup' manages" in machine.dqlitefs("settings", option, code=1).err
    assert "restart" in machine.dqlitefs("settings", "--locks=cluster").out
