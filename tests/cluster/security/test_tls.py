"""TLS between the nodes: who has no certificate of the cluster's authority is nobody."""

import shutil

from credentials import issue
from fetching import LARGE_PAGES, Fetches
from harness import PROGRAM, Cluster, Node, run, sql, until


def encrypted(workspace, count):
    cluster = Cluster(workspace, count)
    certificates = issue(workspace, [node.name for node in cluster.nodes])
    for node in cluster.nodes:
        node.options += ["--tls", str(certificates / node.name)]
    return cluster.start()


def test_encrypted_cluster_does_all_that_a_plain_one_does(workspace, soak):
    cluster = encrypted(workspace, 3)
    leader = cluster.leader()
    sql(leader, "a.db", f"{LARGE_PAGES} PRAGMA journal_mode=WAL; CREATE TABLE t(a)")
    away = cluster.followers()[0]
    away.stop()
    for _ in range(6 if soak else 3):  # more than the queue of a link holds
        sql(leader, "a.db", "INSERT INTO t VALUES(randomblob(3000000))", timeout=60)
    away.start()
    cluster.wait_equal(60)
    leader.kill9()
    sql(cluster.wait_leader(other_than=leader), "a.db", "INSERT INTO t VALUES(1)", busy_ms=10000)
    leader.start()
    cluster.check_sound("a.db", 60)
    assert "tls      on, this node's certificate is valid until 20" in leader.text_status()


def test_damaged_page_is_fetched_encrypted(workspace):
    cluster = encrypted(workspace, 2)
    leader, follower = cluster.leader(), cluster.followers()[0]
    sql(leader, "a.db", "CREATE TABLE t(a); INSERT INTO t VALUES(randomblob(200000))")
    cluster.wait_shown("a.db")
    follower.stop()
    path = follower.data / "a.db"
    content = bytearray(path.read_bytes())
    content[100000] ^= 0xFF
    path.write_bytes(content)
    fetches = Fetches(follower)
    follower.start()
    # A reader that finds the damage before the scrub gets an error, but no wrong bytes.
    assert run(["cmp", leader.path("a.db"), follower.path("a.db")]).code != 1
    fetches.wait_repaired()
    cluster.check_sound("a.db")


def refused(node, says):
    assert node.wait_ended(40) != 0
    assert says in node.log_text(), node.log_text()


def test_node_without_a_certificate_of_the_authority_is_refused(workspace):
    leader = encrypted(workspace, 1).leader()
    members = [member["node"] for member in leader.status()["members"]]
    plain = Node(workspace, "plain", options=["--insecure"]).launch(join=leader.address)
    foreign = Node(workspace, "foreign")
    other = issue(workspace, ["foreign"], "another")
    foreign.options = ["--tls", str(other / "foreign")]
    foreign.launch(join=leader.address)
    refused(plain, "see --tls")
    refused(foreign, "certificates of one authority")
    assert [member["node"] for member in leader.status()["members"]] == members
    assert "refused a connection host=127.0.0.1" in leader.log_text()


def test_running_cluster_goes_over_to_tls_without_a_failed_commit(workspace, soak):
    cluster = Cluster(workspace, 3 if soak else 2, ["--insecure"]).start()
    certificates = issue(cluster.workspace, [node.name for node in cluster.nodes])
    sql(cluster.leader(), "b.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(a)")

    def restart_each(options):
        for node in cluster.nodes:
            node.stop()
            node.options = options(node)
            node.start()
            cluster.wait_voters()
            sql(cluster.wait_follows(), "b.db", "INSERT INTO t VALUES(1)", busy_ms=10000)
            cluster.wait_equal()

    restart_each(lambda node: ["--tls", str(certificates / node.name), "--tls-also-plain"])
    restart_each(lambda node: ["--tls", str(certificates / node.name)])
    cluster.check_sound("b.db")
    assert sql(cluster.wait_leader(), "b.db", "SELECT count(*) FROM t", busy_ms=5000) == str(2 * len(cluster.nodes))
    assert all(node.status()["tls"] for node in cluster.nodes)


def test_new_certificates_are_read_while_the_node_runs(workspace):
    certificates = issue(workspace, ["n1", "second"])
    node = Node(workspace, "n1", options=["--tls", str(certificates / "n1")]).start()
    until("the node leads", lambda: node.status()["role"] == "leader")
    sql(node, "a.db", "CREATE TABLE t(a)", busy_ms=5000)
    expires = node.status()["tls"]["expires"]
    damaged = certificates / "n1" / "node.crt"
    former = damaged.read_text()
    damaged.write_text("nonsense")
    assert node.status()["tls"]["expires"] == expires
    until("it says so", lambda: "the previous certificates stay in use" in node.log_text())
    damaged.write_text(former)
    for name in ("node.key", "node.crt"):
        shutil.copy(certificates / "second" / name, certificates / "n1" / name)
    assert node.status()["tls"]["expires"] >= expires


def test_wrong_uses_are_refused_in_one_line(workspace):
    top = issue(workspace, ["n1"])
    mount = [PROGRAM, "mount", str(workspace.base), "--data", str(workspace.base / "d")]
    for command, code in (
        ([PROGRAM, "tls"], 2),
        ([PROGRAM, "tls", "init", str(top)], 1),  # never over a key that is there
        ([PROGRAM, "tls", "issue", str(top), "n1"], 1),
        ([PROGRAM, "tls", "issue", str(top), "a/b"], 2),
        ([PROGRAM, "tls", "show", str(workspace.base)], 1),
        ([*mount, "--tls", "/nowhere"], 1),
        ([*mount, "--tls", str(top)], 1),
        ([*mount, "--tls-also-plain", "--insecure"], 2),
    ):
        result = run(command)
        assert result.code == code and result.err.count("\n") == 1, result
    shown = run([PROGRAM, "tls", "show", str(top / "n1")])
    assert "ca.crt" in shown.out and "n1, valid until 20" in shown.out
