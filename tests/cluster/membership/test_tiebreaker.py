"""Two servers and a tiebreaker, which runs with only four capabilities."""

import html
import json
import random
import re
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from browser import BROWSER, browse
from conditions import provokes, seen_everywhere
from fetching import DONE, outgrow
from harness import PROGRAM, Node, Workspace, Writer, check_acknowledged, free_port, is_mounted, run, sql, until
from sampling import seed_for
from tiebreakers import NEEDED, Tiebreaker, Trio, confined

SMALL_LOG = "--log-size=4M"
TREE = """set -e; cd "$1"
mkdir -p home/deep; echo text > home/deep/file; ln home/deep/file home/hard; ln -s deep/file home/soft
echo secret > home/closed; echo tool > home/tool; sqlite3 home/own.db 'PRAGMA journal_mode=WAL; CREATE TABLE t(x)'
chown -hR 1234:4321 home; chmod 0 home/closed; chmod 6755 home/tool; chmod 2750 home/deep; chmod 640 home/own.db
mv home moved; sqlite3 moved/own.db 'INSERT INTO t VALUES(7)'; chown 77:88 .
"""


def dqlitefs(*words):
    return run([PROGRAM, *words])


def succeeds(result):
    assert result.code == 0, result
    return result.out


def refuses(result, text):
    assert result.code == 1 and text in result.err, result


def make_tree(node):
    succeeds(run(["sh", "-c", TREE, "-", node.mnt]))
    return listing(node)


def listing(node):
    """Owners, modes, link counts and targets of what make_tree() makes."""
    found = run(["find", ".", "(", "-path", ".", "-o", "-path", "./moved*", ")", "!", "-name", "*.db-*",
                 "-printf", r"%p %y %U:%G %m %l ", "(", "-type", "d", "-printf", r"\n", "-o", "-printf", r"%n\n", ")"],
                cwd=node.mnt)
    return sorted(succeeds(found).splitlines())


def http(address, route):
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}{route}") as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code


def leads(node):
    """Also true for a tiebreaker."""
    status = node.status()
    return (status["leader"] or {}).get("node") == status["node"]


def check_rows(node, writer):
    assert check_acknowledged(sql(node, "app.db", "SELECT writer, seq FROM rows", busy_ms=20000), [writer])
    assert sql(node, "app.db", "PRAGMA integrity_check") == "ok"


def write_rows(node, count=5):
    writer = Writer([node], "app.db")
    writer.wait_acks(count)
    writer.stop()
    return writer


def supervise(node, *options):
    """Starts `dqlitefs run`. Its application adds the node's name to the file that is returned."""
    starts = node.workspace.base / "starts"
    starts.touch()
    with open(node.dir / "run.log", "ab") as log:
        script = f'echo {node} >> "$0"; exec sleep 3000'
        command = [PROGRAM, "run", node.mnt, *options, "--", "sh", "-c", script, starts]
        node.workspace.children.append(subprocess.Popen(command, stdout=log, stderr=log))
    return starts


# ---- one cluster, which stays whole ----


@pytest.fixture(scope="module")
def trio():
    with Workspace() as workspace:
        address = f"127.0.0.1:{free_port()}"
        cluster = Trio(workspace, [], ["--mode=single", "--http", address]).start()
        cluster.http = address
        make_tree(cluster.servers[0])
        yield cluster


def test_tiebreaker_is_shown_and_counts_as_a_voter(trio):
    server, tiebreaker = trio.servers[0], trio.tiebreaker
    assert not is_mounted(tiebreaker.mnt) and not list(tiebreaker.mnt.iterdir())
    assert "/dev/fuse" not in run(["ls", "-l", f"/proc/{tiebreaker.process.pid}/fd"]).out
    for node in trio.nodes:
        status = json.loads(succeeds(dqlitefs("status", node.mnt, "--json")))
        assert status["tiebreaker"] is (node is tiebreaker)
        roles = [(member["role"], member["tiebreaker"]) for member in status["members"]]
        assert roles == [("voter", False), ("voter", False), ("voter", True)]
    assert re.search(rf"{tiebreaker.address} +tiebreaker +yes", succeeds(dqlitefs("member", "list", server.mnt)))
    text = succeeds(tiebreaker.cli("status"))
    assert "mode     tiebreaker" in text and "drained" not in text and "stale" not in text
    assert succeeds(dqlitefs("status", tiebreaker.data, "--check")) == "ok: follower\n"
    assert not tiebreaker.status()["can_write"]
    assert http(trio.http, "/readyz") == 200


@pytest.mark.skipif(not BROWSER, reason="needs a browser (apt-get install chromium)")
def test_page_of_a_tiebreaker_names_the_role_and_is_green(trio):
    def look():
        page = html.unescape(browse(trio.http.split(":")[1]))
        assert 'class="good"' in re.search(r'<div id="health".*?</div>\n', page, re.S)[0]
        return page

    page = until("the page is green", look)
    assert ">Tiebreaker: votes and stores all files" in page and ">tiebreaker<" in page


def test_other_options_of_a_tiebreaker_cause_no_warning(trio):
    for node in trio.nodes:
        line = succeeds(dqlitefs("status", node.mnt, "--check=cluster"))
        assert line.endswith("; 3 of 3 voters healthy, 2 needed\n"), line
        assert not node.status()["locks"]["differs_on"]


def test_paused_tiebreaker_delays_no_commit_rename_or_lock(trio):
    leader, other = trio.leader_and_other()
    before = [node.status()["reads"]["timeouts"] for node in trio.servers]
    trio.tiebreaker.pause()
    try:
        script = "mkdir d && sqlite3 d/a.db 'CREATE TABLE t(x)' && mv d e && touch e/f && flock e/f mv e/f e/g"
        succeeds(run(["sh", "-c", script], cwd=leader.mnt))
        assert succeeds(run(["ls", other.mnt / "e"])).split() == ["a.db", "g"]
        assert [node.status()["reads"]["timeouts"] for node in trio.servers] == before
        assert not leader.status()["reads"]["late_nodes"]
    finally:
        trio.tiebreaker.resume()
    trio.wait_equal()


def test_commands_that_need_a_server_are_refused(trio, tmp_path):
    server, tiebreaker = trio.wait_leader(), trio.tiebreaker
    refuses(dqlitefs("transfer", server.mnt, "--to", tiebreaker.address), "is a tiebreaker")
    refuses(tiebreaker.cli("drain", "--undo"), "--role=voter")
    refuses(tiebreaker.cli("member promote"), "--role=voter")
    refuses(tiebreaker.cli("wait", "--leader", "--timeout=100ms"), "is a tiebreaker")
    refuses(tiebreaker.cli("backup", tmp_path / "backup"), "run this command on a server")
    refuses(dqlitefs("import", tmp_path, tiebreaker.mnt), "run this command on a server")
    assert not list(tiebreaker.mnt.iterdir())


def test_verify_on_a_tiebreaker_reads_the_same_files_as_on_a_server(trio):
    trio.wait_equal()
    results = [
        sorted((line["name"], line["address"], line["result"]) for line in json.loads(succeeds(result)))
        for result in (trio.tiebreaker.cli("verify", "--json"), dqlitefs("verify", trio.servers[0].mnt, "--json"))
    ]
    assert results[0] == results[1] and ("moved/own.db", trio.tiebreaker.address, "sound") in results[0]


def test_archive_of_a_tiebreaker_restores_rows_and_owners(trio):
    tiebreaker, base = trio.tiebreaker, trio.workspace.base
    archiver = subprocess.Popen([*confined(), PROGRAM, "archive", tiebreaker.mnt, base / "archive", "--interval=1s"])
    trio.workspace.children.append(archiver)

    def has_all():
        goal = trio.wait_leader().status()["commit_index"]
        return any(archive["until"] and archive["index"] >= goal for archive in tiebreaker.status()["archives"])

    until("the archive has a base", has_all)
    sql(trio.servers[0], "moved/own.db", "INSERT INTO t VALUES(8)", busy_ms=20000)
    until("the archive has the commit", has_all)
    archiver.terminate()
    assert archiver.wait(60) == 0
    succeeds(dqlitefs("restore", base / "archive", base / "restored"))
    restored = base / "restored/moved/own.db"
    assert (restored.stat().st_uid, restored.stat().st_mode & 0o777) == (1234, 0o640)
    assert succeeds(run(["sqlite3", restored, "SELECT sum(x) FROM t"])) == "15\n"
    refuses(dqlitefs("restore", base / "archive", tiebreaker.mnt), "run this command on a server")


def test_tiebreaker_and_server_are_not_drained_together(trio):
    _, other = trio.leader_and_other()
    succeeds(trio.tiebreaker.cli("drain"))
    until("the server knows", lambda: any("drain" in facts for facts in other.status()["facts"].values()))
    refuses(dqlitefs("drain", other.mnt), f"{trio.tiebreaker.address} is drained")
    succeeds(trio.tiebreaker.cli("drain", "--undo"))
    until("the server may go", lambda: dqlitefs("drain", other.mnt).code == 0)
    refuses(trio.tiebreaker.cli("drain"), f"{other.address} is drained")
    succeeds(dqlitefs("drain", other.mnt, "--undo"))


def test_with_both_servers_drained_a_server_still_leads(trio):
    leader, other = trio.leader_and_other()
    succeeds(dqlitefs("drain", other.mnt))
    succeeds(dqlitefs("drain", leader.mnt, "--force"))
    until("a server leads", trio.leader)
    for node in trio.servers:
        succeeds(dqlitefs("drain", node.mnt, "--undo"))


# ---- failures ----


def test_only_the_tiebreaker_has_the_last_commits_when_the_leader_dies(workspace):
    trio = Trio(workspace, ["--mode=single"]).start()
    leader, other = trio.leader_and_other()
    for node in trio.servers:
        starts = supervise(node, "--on-leader", "--failover-after=3")
    supervise(trio.tiebreaker)
    until("the application runs", lambda: leader.status()["application_state"] == "running")
    assert trio.tiebreaker.address not in [entry["address"] for entry in leader.status()["application"]]
    other.kill9()
    writer = write_rows(leader)
    refuses(dqlitefs("drain", leader.mnt, "--force"), "only a tiebreaker could take over")
    leader.kill9()
    other.start()
    until("the application runs on the other server", lambda: starts.read_text().split()[-1] == other.name)
    check_rows(other, writer)
    # It has won the election, and has not waited as a leader with outdated files does.
    log = trio.tiebreaker.log_text()
    assert "role=leader" in log and "handing leadership over" in log and "not up to date" not in log
    assert trio.tiebreaker.name not in starts.read_text().split()
    assert "is a tiebreaker" in (trio.tiebreaker.dir / "run.log").read_text()


def test_server_away_beyond_the_log_gets_a_snapshot_from_the_tiebreaker(workspace):
    trio = Trio(workspace, ["--mode=single", SMALL_LOG], [SMALL_LOG]).start()
    leader, other = trio.leader_and_other()
    other.kill9()
    tree = make_tree(leader)
    writer = write_rows(leader)
    wanted = leader.status()["log"]["last_index"]
    until("the tiebreaker has dropped those entries",
          lambda: outgrow(leader, "load.db") or trio.tiebreaker.status()["log"]["first_index"] > wanted)
    leader.kill9()
    other.start()
    assert trio.wait_leader() is other and DONE.search(other.log_text())
    check_rows(other, writer)
    assert listing(other) == tree and "./moved/tool f 1234:4321 6755  1" in tree
    sql(other, "app.db", "CREATE TABLE later(x)", busy_ms=20000)


def test_tiebreaker_that_got_a_snapshot_recovers_the_cluster_alone(workspace):
    server = Node(workspace, "old", options=[SMALL_LOG]).start().wait_settled()
    tree = make_tree(server)
    outgrow(server, "load.db")
    address = f"127.0.0.1:{free_port()}"
    tiebreaker = Tiebreaker(workspace, options=["--http", address]).start(join=server.address)
    until("it votes", lambda: [m["role"] for m in server.status()["members"]] == ["voter"] * 2)
    writer = write_rows(server)
    assert DONE.search(tiebreaker.log_text())
    archive = workspace.base / "archive"
    workspace.children.append(subprocess.Popen([*confined(), PROGRAM, "archive", tiebreaker.mnt, archive]))

    def clusters_with_a_base():
        return len({path.name.split("-")[0] for path in archive.glob("[!.]*-base-*.tar.zst")})

    until("the archive has a base", clusters_with_a_base)
    server.kill9()
    tiebreaker.kill9()

    assert ", tiebreaker\n" in run([*confined(), PROGRAM, "recover", "--data", tiebreaker.data]).out
    assert "stays a tiebreaker" in succeeds(run([*confined(), PROGRAM, "recover", "--data", tiebreaker.data, "--yes"]))
    tiebreaker.start()
    succeeds(tiebreaker.cli("wait"))
    assert leads(tiebreaker) and not tiebreaker.status()["leads"] and http(address, "/leader") == 503
    until("the only copy is archived", lambda: clusters_with_a_base() == 2)
    succeeds(dqlitefs("restore", archive, workspace.base / "restored"))
    assert succeeds(run(["sqlite3", workspace.base / "restored/moved/own.db", "SELECT x FROM t"])) == "7\n"
    new = Node(workspace, "new").start(join=tiebreaker.address)
    until("the new server leads", lambda: new.status()["leads"])
    check_rows(new, writer)
    assert listing(new) == tree


@pytest.mark.soak
def test_archiver_does_not_back_off_from_a_node_that_has_yet_to_catch_up(workspace):
    server = Node(workspace, "server", options=[SMALL_LOG]).start().wait_settled()
    outgrow(server, "load.db")  # without a snapshot, a node that starts looks empty, and no base is asked for
    tiebreaker = Tiebreaker(workspace).start(join=server.address)
    until("it votes", lambda: [m["role"] for m in server.status()["members"]] == ["voter"] * 2)
    succeeds(tiebreaker.cli("wait"))
    server.stop()
    tiebreaker.kill9()
    tiebreaker.start()
    archive, log = workspace.base / "archive", workspace.base / "archiver.log"
    with open(log, "w") as stderr:
        command = [*confined(), PROGRAM, "archive", tiebreaker.mnt, archive]
        workspace.children.append(subprocess.Popen(command, stderr=stderr))
    until("it is refused", lambda: "has no leader, or is catching up" in log.read_text())
    time.sleep(3)  # for further attempts, of which the log says nothing
    server.start()
    until("the archive has a base", lambda: "all files are archived" in log.read_text(), 20)


# ---- starting and stopping ----


def test_role_lasts_until_another_is_given(workspace):
    node = Node(workspace, "node", options=["--mode=single"]).start().wait_settled()
    tree = make_tree(node)
    node.stop()

    def starts_as_tiebreaker(*options):
        result = run([*confined(), PROGRAM, "mount", node.mnt, *options])
        assert result.code == 0, result
        assert json.loads(succeeds(dqlitefs("status", node.mnt, "--json")))["tiebreaker"] and not is_mounted(node.mnt)
        succeeds(run([*confined(), PROGRAM, "umount", node.mnt]))
        refuses(dqlitefs("status", node.mnt), "does not run")
        return result.err

    starts_as_tiebreaker("--role=tiebreaker", "--data", node.data)
    assert "--role=tiebreaker" in starts_as_tiebreaker()
    assert "stays a tiebreaker" in starts_as_tiebreaker("--forget=all")
    refuses(dqlitefs("mount", node.data, "--check"), "is the data directory of a tiebreaker")
    (node.mnt / "stray.db").touch()
    assert f"aside to {node.mnt}.not-imported" in starts_as_tiebreaker() and not (node.mnt / "stray.db").exists()
    helper = workspace.base / "mount.dqlitefs"
    helper.symlink_to(PROGRAM)
    result = run([helper, node.data, node.mnt])
    assert result.code and "fstab cannot start it" in result.err, result
    node.options.append("--role=voter")
    assert listing(node.start()) == tree and not node.status()["tiebreaker"]
    node.stop()
    refuses(dqlitefs("status", node.mnt), "is not a dqlitefs mount")


@pytest.mark.parametrize("lacking", NEEDED)
def test_without_a_capability_for_owners_it_refuses_to_start(workspace, lacking):
    node = Node(workspace, "node")
    prefix = confined(set(NEEDED) - {lacking})
    result = run([*prefix, PROGRAM, "mount", node.mnt, "--data", node.data, "--role=tiebreaker"])
    refuses(result, f"grant CAP_{lacking.upper()} ")
    assert not list(node.data.iterdir())
    assert run([*prefix, PROGRAM, "doctor", "--role=tiebreaker", "--data", node.data]).code == 1
    succeeds(run([*confined(), PROGRAM, "doctor", "--role=tiebreaker", "--data", node.data]))


def test_with_only_one_user_id_it_refuses_to_start(workspace):
    node = Node(workspace, "node")
    alone = ["unshare", "--map-root-user"]
    refuses(run([*alone, PROGRAM, "mount", node.mnt, "--data", node.data, "--role=tiebreaker"]), "/etc/subuid")
    assert not list(node.data.iterdir())


@pytest.mark.parametrize("change", ["chown 70000 f", "setpriv --regid=70000 --keep-groups touch g",
                                    "setpriv --regid=70000 --keep-groups mkdir d"])
def test_owner_that_its_user_namespace_lacks_stops_it_and_is_not_lost(workspace, change):
    holder = subprocess.Popen(["unshare", "--user", "sleep", "3000"])
    workspace.children.append(holder)
    proc = Path(f"/proc/{holder.pid}")
    until("the namespace exists", lambda: not (proc / "uid_map").read_text())
    for name in ("uid_map", "gid_map"):
        (proc / name).write_text("0 0 65536")
    rootless = ["nsenter", "--user", "--target", str(holder.pid)]
    trio = Trio(workspace)
    tiebreaker = trio.tiebreaker
    tiebreaker.prefix = [*rootless, *confined()]
    server = trio.start().wait_leader()
    found = succeeds(run([*rootless, PROGRAM, "doctor", "--role=tiebreaker", "--data", tiebreaker.data]))
    assert "65536 user IDs" in found
    succeeds(run(["sh", "-c", f"touch f && {change}"], cwd=server.mnt))
    assert tiebreaker.wait_ended() == 1 and "its user namespace" in tiebreaker.log_text()
    tiebreaker.prefix = confined()
    tiebreaker.start()
    path = tiebreaker.data / change[-1]
    until("it has the owner", lambda: path.exists() and 70000 in (path.stat().st_uid, path.stat().st_gid))


@provokes("too-few-servers")
def test_one_server_among_tiebreakers_is_at_risk(workspace):
    first = Tiebreaker(workspace, "first").start()
    Tiebreaker(workspace, "second").start(join=first.address)
    server = Node(workspace, "server").start(join=first.address)
    until("the server leads three voters",
          lambda: server.status()["leads"] and [m["role"] for m in server.status()["members"]] == ["voter"] * 3)
    result = dqlitefs("status", server.mnt, "--check=cluster")
    assert result.code == 11 and "add a server" in result.out, result
    seen_everywhere([server], "too-few-servers")


def random_changes(rng, count):
    """A shell script that works on databases in all journal modes, files and directories. Any step may fail."""
    for _ in range(count):
        (a, b), (x, y) = rng.sample("abc", 2), rng.sample("xyz", 2)
        insert = f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(randomblob({rng.choice([9, 9000, 400000])}))"
        mode = rng.choice(["WAL", "WAL", "DELETE", "PERSIST"])
        yield rng.choice([
            f"mkdir -p {a}; sqlite3 {a}/{x}.db 'PRAGMA journal_mode={mode}; {insert}'",
            f"mkdir -p {a}; sqlite3 {a}/{x}.db 'PRAGMA journal_mode=WAL; {insert}; {insert}'",
            f"sqlite3 {a}/{x}.db 'DELETE FROM t WHERE rowid % 2; VACUUM'",
            f"cp {a}/{x}.db {b}/{y}.db", f"mv {a}/{x}.db {b}/{y}.db", f"rm {a}/{x}.db", f"mv -T {a} {b}", f"rm -r {a}",
            f"mv -T {a} {b}/sub", f"date >> {a}/{x}-shm", f"date >> {a}/{x}",
            f"ln {a}/{x} {b}/{y}", f"ln -s {x} {a}/{y}",
            f"chown {rng.randrange(2000)}:{rng.randrange(2000)} {a}/{x}.db {a}/{x} {b}",
            f"chmod {rng.randrange(0o7777):o} {a}/{x} {b}",
        ])


@pytest.mark.soak
def test_after_random_changes_and_crashes_it_has_the_files_of_the_servers(workspace, soak):
    rng = random.Random(seed_for(soak))
    trio = Trio(workspace, [SMALL_LOG], [SMALL_LOG]).start()
    tiebreaker = trio.tiebreaker
    for turn in range(8):
        server = rng.choice(trio.servers)
        if turn % 4 == 3:
            tiebreaker.kill9()
            outgrow(server, "load.db")
        run(["sh", "-c", "\n".join(random_changes(rng, 60))], 120, cwd=server.mnt)
        if turn % 2 and tiebreaker.running:
            tiebreaker.kill9()
        trio.restart_dead()
        trio.wait_voters()
        trio.wait_equal()
        succeeds(tiebreaker.cli("verify"))
    assert not tiebreaker.status()["damage"]["found"] and " E " not in tiebreaker.log_text()
    tiebreaker.kill9()
    tiebreaker.options, tiebreaker.prefix = ["--role=voter"], []
    tiebreaker.start()
    trio.wait_voters()
    show = r"find . -mindepth 1 ! -name '*-[swj][hao]*' -printf '%p %y %U:%G %m %l\n' | sort"  # without side files
    assert len({succeeds(run(["sh", "-c", show], cwd=node.mnt)) for node in trio.nodes}) == 1
    succeeds(dqlitefs("verify", tiebreaker.mnt))


@pytest.mark.soak
def test_no_application_starts_on_it_in_100_failovers(workspace):
    trio = Trio(workspace, ["--mode=single"]).start()
    for node in trio.nodes:
        starts = supervise(node, "--on-leader", "--settle=0")
    writer = Writer(trio.servers, "app.db")
    for _ in range(100):
        leader, other = trio.leader_and_other()
        writer.wait_acks(3)
        leader.kill9()
        until("the application has moved", lambda: starts.read_text().split()[-1:] == [other.name])
        leader.start()
        trio.wait_voters()
    writer.stop()
    check_rows(trio.wait_leader(), writer)
    succeeds(trio.tiebreaker.cli("verify"))
    assert set(starts.read_text().split()) == {"n1", "n2"}
