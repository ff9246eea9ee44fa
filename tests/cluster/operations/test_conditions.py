"""Every row of the table of conditions has a test that causes it, and all views on all nodes report the same."""

import json
import os
import re
import sys
import time
from pathlib import Path

import pytest

from archives import Archiver
from conditions import check_notice, provokes, seen_everywhere, strict
from harness import PROGRAM, TOP, Cluster, Connection, run, sql, until
from monitoring import with_http
from run_successors import supervise
from tiebreakers import Tiebreaker
from users import BOB, ask, command, open_up, user

PAGE = (TOP / "docs/reference/conditions.md").read_text()


def wait_ok(nodes):
    def passes(node):
        code, line = strict(node.mnt)
        assert code == 0, line
        return True

    for node in nodes:
        until(f"{node} finds nothing", lambda node=node: passes(node))


def paste(condition):
    result = run(["sh", "-c", f'dqlitefs() {{ "$0" "$@"; }}; {condition["command"]}', PROGRAM])
    assert result.code == 0, result


@pytest.fixture
def three(workspace):
    """The leader first."""
    cluster = Cluster(workspace, options=["--mode=single"])
    for node in cluster.nodes:
        with_http(node)
    wait_ok(cluster.start().nodes)
    return [cluster.wait_leader(), *cluster.followers()]


def test_manual_lists_the_table():
    assert run([sys.executable, "-B", TOP / "scripts/conditions.py", "--print"]).out == PAGE, "run that script"


def test_every_row_has_a_test_that_provokes_it():
    tests = "".join(path.read_text() for path in (TOP / "tests").rglob("test_*.py"))
    provoked = re.findall(r'"([a-z-]+)"', "".join(re.findall(r"^@provokes\(([^)]*)\)", tests, re.M)))
    rows = re.findall(r'\.name = "(.*?)"', (TOP / "fusefs/conditions/table.c").read_text())
    assert sorted(rows) == sorted(set(provoked))


@provokes("daemon-older", "versions-differ")
def test_notices_fail_no_check(workspace):
    cluster = Cluster(workspace)
    current, _, old = cluster.nodes
    version = run([PROGRAM, "--version"]).out.split()[1]
    old.program = workspace.base / "older"
    earlier = "0.9.0".ljust(len(version), "\0")  # as text, it sorts after 0.10.0
    old.program.write_bytes(Path(PROGRAM).read_bytes().replace(f"{version}\0".encode(), f"{earlier}\0".encode()))
    old.program.chmod(0o755)
    cluster.start()
    old.program = PROGRAM
    wait_ok(cluster.nodes)
    check_notice(current, "versions-differ")
    assert "NOTICE   daemon-older on this node\n" in run([PROGRAM, "status", old.mnt]).out
    assert "daemon-older" not in current.text_status()


@provokes("no-standby", "run-missing", "maintenance")
def test_application_needs_a_standby(three):
    leader, one, two = three
    supervise(leader)
    seen_everywhere(three, "no-standby", "run-missing")
    assert [node.status()["failover_ready"] for node in three] == [False] * 3
    named = r"CRITICAL: \[no-standby\] [^:]+; \[run-missing\] no 'dqlitefs run' .*; and 1 more\n"
    until("it has heard from both followers", lambda: re.fullmatch(named, strict(one.mnt)[1]))
    for scope, code in (("node", 0), ("cluster", 0), ("application", 11)):
        assert run([PROGRAM, "status", one.mnt, f"--check={scope}"]).code == code

    supervise(one)
    until("one standby suffices", lambda: two.status()["failover_ready"])
    assert not seen_everywhere(three, "run-missing")["blocks_failover"]
    assert f"\nfailover possible, but not to {two.address}\n" in one.text_status()
    supervise(two)
    wait_ok(three)

    assert run([PROGRAM, "app", "stop", one.mnt]).code == 0
    paste(seen_everywhere(three, "maintenance"))
    wait_ok(three)


def test_strict_line_names_an_outage_before_the_lost_machine(three):
    leader, one, two = three
    for node in three:
        supervise(node)
    until("a failover is ready", lambda: one.status()["failover_ready"])
    for node in (one, two):
        (node.dir / "broken").touch()
    leader.kill9()
    named = r"CRITICAL: \[application-down\] .*; \[member-gone\] .*"
    until("both are named", lambda: re.match(named, strict(one.mnt)[1]))


@provokes("drained", "voter-unhealthy", "member-gone", "majority-at-risk", "no-leader")
def test_trouble_of_one_member_shows_on_the_others(three):
    leader, one, two = three
    assert run([PROGRAM, "drain", two.mnt]).code == 0
    drained = seen_everywhere(three, "drained")
    one.pause()
    assert seen_everywhere([leader, two], "majority-at-risk", "voter-unhealthy")["address"] == one.address
    one.kill9()
    assert seen_everywhere([leader, two], "member-gone")["address"] == one.address
    assert strict(one.mnt)[0] == 2

    restarted = int(time.time())
    one.start()
    assert seen_everywhere([one], "drained")["since"] < restarted, "a node learns the age from its peer"
    assert abs(seen_everywhere([two], "drained")["since"] - drained["since"]) <= 1
    paste(drained)
    wait_ok(three)

    leader.kill9()
    one.kill9()
    seen_everywhere([two], "no-leader")


@provokes("mount-lost")
def test_standby_without_its_mount_is_reported(three):
    *others, node = three
    (others[0].mnt / "held").touch()
    with until("the file is there", lambda: (node.mnt / "held").exists() and (node.mnt / "held").open()):
        assert run(["umount", "--lazy", node.mnt]).code == 0
        assert seen_everywhere(others, "mount-lost")["address"] == node.address
        assert strict(node.mnt)[0] == 2


@provokes("archive-disk-low", "archiver-stopped", "archive-unattended")
def test_archive_of_one_machine_shows_on_all_without_its_path(workspace, three):
    disk = workspace.base / "confidential"
    disk.mkdir()
    assert run(["mount", "-t", "tmpfs", "-o", "size=100M", "small", disk]).code == 0
    sql(three[0], "a.db", "CREATE TABLE t(x)")
    archiver = Archiver(workspace, three[1], disk / "archive")
    archiver.wait_base()
    assert run(["fallocate", "-l", "92M", disk / "filler"]).code == 0
    assert seen_everywhere(three, "archive-disk-low")["address"] == three[1].address
    archiver.end()
    seen_everywhere(three, "archiver-stopped", "archive-unattended")
    for node in three:
        assert disk.name not in run(command(node, user(BOB), "status", "--json")).out
    paste({"command": seen_everywhere([three[1]], "archiver-stopped")["remedy"].partition("with: ")[2]})
    wait_ok(three)


@provokes("tiebreaker-leads", "too-few-voters")
def test_lone_tiebreaker_is_reported(workspace):
    node = Tiebreaker(workspace).start()
    until("it leads", lambda: "[tiebreaker-leads]" in strict(node.data)[1])
    assert strict(node.data)[1].endswith("; and 1 more: [too-few-voters]\n")
    assert "the cluster has no server" in run([PROGRAM, "status", node.data]).out


@provokes("catching-up")
def test_node_that_returns_alone_is_catching_up(three):
    sql(three[0], "a.db", "CREATE TABLE t(x)")
    for node in three:
        node.kill9()
    seen_everywhere([three[1].start()], "catching-up")


@pytest.mark.soak
@provokes("writer-waits")
def test_writer_behind_a_long_transaction_is_reported(cluster, db):
    leader, other = cluster.wait_follows(), cluster.followers()[0]
    sql(leader, db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x)")
    with Connection(leader, db) as holder, Connection(other, db, busy_ms=120000) as waiter:
        holder.execute("BEGIN IMMEDIATE")
        holder.execute("INSERT INTO t VALUES(1)")
        waiter.send("INSERT INTO t VALUES(2)")
        assert seen_everywhere(cluster.nodes, "writer-waits")["address"] == other.address
        holder.execute("COMMIT")
        waiter.receive()
    wait_ok(cluster.nodes)


def test_strict_check_prints_one_line_whatever_fails(tmp_path):
    assert strict(tmp_path)[0] == strict(tmp_path / "no\nsuch|directory")[0] == 2
    assert strict("--nonsense", tmp_path)[0] == strict(tmp_path, tmp_path)[0] == strict("")[0] == 3
    assert json.loads(run([PROGRAM, "status", tmp_path, "--check=strict", "--json"]).out)["check"]["code"] == 2


@pytest.mark.soak
def test_strict_check_gives_up_on_a_paused_daemon(workspace, node):
    open_up(workspace)
    node.pause()
    for who in ([], user(BOB)):
        result = run(command(node, who, "status", "--check=strict"))
        assert result.code == 2 and result.out.startswith("CRITICAL: ") and result.out.count("\n") == 1, result
    node.resume()


def test_facts_reach_all_members_and_lapse_and_only_root_reports_them(workspace, three):
    open_up(workspace)
    source = three[1].status()["node"]

    def report(who, value, valid_ms=600000):
        request = {"command": "facts", "topic": "trial", "value": value, "valid_ms": valid_ms}
        return json.loads(ask(three[1], who, json.dumps(request)).out)

    def wait_known(value):
        until("all know", lambda: all(node.status()["facts"][source].get("trial") == value for node in three))

    long = {"text": os.urandom(1500).hex() + "é\n"}
    assert report([], long) == {}
    wait_known(long)
    assert "error" in report(user(BOB), {"text": "other"}) and "error" in report([], {"text": "x" * 4000})
    wait_known(long)
    assert report([], long, valid_ms=1) == {}
    wait_known(None)

    assert report([], long) == {}
    wait_known(long)
    three[1].kill9()
    seen_everywhere(three[:1], "member-gone")
    time.sleep(2)  # for a round of the exchange
    recalled = json.loads(ask(three[0], [], json.dumps({"command": "facts", "topic": "trial"})).out)
    assert recalled == {"last": {source: long}}, "the notifier tells a reboot from a power cut by the last facts"
