"""Processes with revoked file handles or a previous mount are named, make the node unready, and are restarted."""

import json
import os
import re
import shutil
import signal
from contextlib import suppress

import pytest

from conditions import provokes, seen_everywhere
from harness import PROGRAM, Cluster, Connection, Node, SqlError, read_proc, run, sql, until
from holders import PATIENCE, REVOKED, Program, hold, holding, named, revoked, wait_named, wait_ready
from interpreters import Program as Interpreter, together
from majority import NoMajority, wait_unwatched
from monitoring import LINE, Events, check, event_kinds, get, readyz, start_alone, with_http
from sight import OWN_PIDS
from users import BOB, ask, command, open_up, user


def pair(workspace, *options, prefix=()):
    """Two nodes with app.db and other.db. The second one has the options."""
    cluster = Cluster(workspace, 2, prefixes=[(), prefix])
    with_http(cluster.nodes[1]).options += options
    if prefix:  # the mount is to be seen outside the daemon's mount namespace
        assert run(["mount", "--bind", "--make-shared", cluster.nodes[1].dir, cluster.nodes[1].dir]).code == 0
    cluster.start()
    for db in ("app.db", "other.db"):
        sql(cluster.nodes[0], db, "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1)", busy_ms=20000)
    cluster.wait_equal()
    return cluster.nodes


def revoke_elsewhere(node):
    """Copies another database over app.db."""
    sql(node, node.workspace.base / "new.db", "CREATE TABLE IF NOT EXISTS u(x)")
    until("it is copied", lambda: run(["cp", node.workspace.base / "new.db", node.path("app.db")]).code == 0, PATIENCE)


def replace_elsewhere(node):
    """Renames another database to other.db."""
    sql(node, "next.db", "CREATE TABLE u(x)", busy_ms=20000)
    until("it is moved", lambda: run(["mv", node.path("next.db"), node.path("other.db")]).code == 0, PATIENCE)


@provokes("revoked-held")
def test_holders_are_named_and_only_use_makes_the_node_unready(workspace):
    open_up(workspace)
    other, node = pair(workspace)
    odd = workspace.base / 'a") \n\\<b'
    odd.symlink_to(shutil.which("sleep"))
    script = 'exec 3<"$1"; echo holds $$; exec "$2" 600'
    sleeper = Program(workspace, "sh", "-c", script, "sh", node.path("app.db"), odd)
    holders = [sleeper.wait_holds(), hold(node, "app.db", "mapped"), hold(node, "app.db", "inherited")]
    until("it has its odd name", lambda: read_proc(sleeper.pid, "comm").startswith(b'a"'), PATIENCE)
    holders.append(hold(node, "app.db", prefix=["unshare", "--mount"]))
    hold(node, "other.db")
    leaving = hold(node, "app.db")
    with Connection(node, "app.db", busy_ms=20000) as connection:
        assert connection.value("SELECT x FROM t") == 1
        revoke_elsewhere(other)
        staying = {holder.pid: "revoked" for holder in (*holders, connection.process)}
        wait_named(node, staying | {leaving.pid: "revoked"})
        assert sql(node, "app.db", "SELECT count(*) FROM u", busy_ms=20000) == "0"
        leaving.process.kill()
        wait_named(node, staying)
        wait_ready(node)
        assert not revoked(node)["in_use"] and "revoked-held" in event_kinds(node)
        seen_everywhere([node], "revoked-held")
        assert f'revoked  {sleeper.pid} (a") \\n\\\\<b): holds revoked file handles\n' in node.text_status()
        metrics = [line for line in get(node.http, "/metrics")[1].splitlines() if line.startswith("dqlitefs_revoked")]
        assert all(map(LINE.fullmatch, metrics)) and "dqlitefs_revoked_processes 5" in metrics
        assert not any("<b" in get(node.http, route)[1] for route in ("/metrics", "/status", "/events"))

        def fails():
            with pytest.raises(SqlError, match="disk I/O error"):
                connection.execute("SELECT x FROM t")
            code, line = check(node)
            assert code == REVOKED and "keeps using revoked file handles" in line and readyz(node) == 503
            return run(command(node, user(BOB), "status", "--check")).code == REVOKED

        until("the check fails", fails, PATIENCE)
        waited = run([PROGRAM, "wait", node.mnt], PATIENCE)
        assert waited.code == 0, "a restarted application must not wait for the others"
        assert json.loads(run(command(node, user(BOB), "status", "--json")).out)["revoked"]["processes"] == []
        events = ask(node, user(BOB), '{"command": "events", "after": 0}').out
        assert "revoked-held" in events and f"{sleeper.pid} (" not in events
    assert all(holder.lives and not holder.said("term") for holder in holders)
    for holder in holders:
        os.kill(holder.pid, signal.SIGKILL)
    wait_ready(node)
    until("the end is reported", lambda: "revoked-released" in event_kinds(node) and not named(node), PATIENCE)


def test_terminate_ends_exactly_the_holders(workspace):
    other, node = pair(workspace, "--revoked=terminate", "--revoked-grace=1")
    stubborn, mapped, forked = (hold(node, "app.db", how) for how in ("stubborn", "mapped", "inherited"))
    innocents = [hold(node, "other.db"), hold(other, "other.db"), hold(other, "other.db", "mapped")]
    revoke_elsewhere(other)
    until("the node has noticed", lambda: "revoked-held" in event_kinds(node), PATIENCE)
    other.pause()  # the search passes files of a hung mount
    assert stubborn.process.wait(PATIENCE) == -signal.SIGKILL
    wait_named(node, {})
    events = Events(node, "--recent")
    events.wait("revoked-released")
    terminated = re.findall(r"sent SIGTERM to (\d+) ", str(events.all()))
    assert sorted(map(int, terminated)) == sorted(holder.pid for holder in (stubborn, mapped, forked))
    assert all(each.lives and each.process.pid not in each.said("term") for each in (forked, *innocents))
    assert revoked(node)["terminations"] == 3
    other.resume()


def test_removed_database_ends_only_the_holders_that_it_fails(workspace):
    other, node = pair(workspace, "--revoked=terminate", "--revoked-grace=1h")
    backup, writer = hold(node, "other.db"), hold(node, "other.db", "writable")
    with Connection(node, "app.db", busy_ms=20000) as connection:
        pid = connection.process.pid
        assert connection.value("SELECT x FROM t") == 1
        assert run(["rm", other.path("app.db"), other.path("other.db")], PATIENCE).code == 0
        wait_named(node, {backup.pid: "removed", writer.pid: "removed", pid: "removed"})
        as_lsof = run(["sh", "-c", f"stat -L /proc/{pid}/fd/*"], env={"LC_ALL": "C"})
        assert "Stale file handle" in as_lsof.err
        replace_elsewhere(other)
        assert writer.process.wait(PATIENCE) == 0
        wait_named(node, {backup.pid: "removed", pid: "removed"})
        assert not revoked(node)["in_use"] and revoked(node)["terminations"] == 1
        with suppress(EOFError), pytest.raises(SqlError, match="disk I/O error"):  # the signal may overtake the error
            connection.execute("INSERT INTO t VALUES(2)")
        assert connection.process.wait(PATIENCE) == -signal.SIGTERM
    wait_named(node, {backup.pid: "removed"})
    wait_ready(node)
    assert backup.lives and not backup.said("term")


@provokes("revoked-in-use")
def test_writer_of_a_replaced_database_makes_the_node_unready(workspace):
    """SQLite refuses its writes without a system call."""
    other, node = pair(workspace)
    for name in ("text", "text.new"):
        other.path(name).write_text(name)
    backup, writer = hold(node, "other.db"), hold(node, "other.db", "writable")
    hold(node, "text", "writable")
    other.path("text.new").rename(other.path("text"))
    replace_elsewhere(other)
    wait_named(node, {backup.pid: "removed", writer.pid: "revoked"})
    until("the check fails", lambda: f"process {writer.pid} " in check(node)[1] and readyz(node) == 503, PATIENCE)
    seen_everywhere([node], "revoked-in-use")
    writer.process.kill()
    wait_ready(node)


@pytest.mark.parametrize("mode", ["DELETE", "MEMORY"])
def test_large_rollback_elsewhere_revokes_nothing(shared_cluster, db, mode):
    """SQLite does not restore the free pages that the transaction has overwritten."""
    writer, node = shared_cluster.nodes[:2]
    fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 600)"
    fill += " INSERT INTO t SELECT randomblob(400) FROM n"
    prepare = f"PRAGMA page_size=512; PRAGMA secure_delete=OFF; CREATE TABLE t(x); {fill}; DELETE FROM t WHERE rowid>5"
    sql(writer, db, prepare, PATIENCE, busy_ms=20000)
    shared_cluster.wait_shown(db, PATIENCE)
    version = writer.database(db)["version"]
    with Connection(node, db, busy_ms=20000, timeout=PATIENCE) as reader:
        assert reader.value("SELECT count(*) FROM t") == 5
        script = f"PRAGMA journal_mode={mode}; PRAGMA cache_size=10; BEGIN IMMEDIATE; {fill}; ROLLBACK"
        sql(writer, db, script, PATIENCE, busy_ms=20000)
        until("the free pages are committed", lambda: node.database(db)["version"] > version, PATIENCE)
        shared_cluster.wait_shown(db, PATIENCE)
        assert reader.value("SELECT count(*) FROM t") == 5
        reader.execute(fill)
    shared_cluster.check_sound(db, PATIENCE)


def test_previous_mount_ends_holders_of_files_and_spares_a_shell(workspace):
    node = start_alone(Node(workspace, "n1"))
    sql(node, "app.db", "CREATE TABLE t(x)", busy_ms=20000)
    shell = Program(workspace, "sh", "-c", "echo holds $$; exec sleep 600", cwd=node.mnt).wait_holds()
    mapped, closing = hold(node, "app.db", "mapped"), hold(node, "app.db", "closing")
    contained = hold(node, "app.db", prefix=["unshare", "--mount"])
    node.kill9()
    node.start()
    files = {holder.pid: "previous-file" for holder in (mapped, closing, contained)}
    wait_named(node, files | {shell.pid: "previous-directory"})
    until("the check fails", lambda: "keeps using a previous mount" in check(node)[1], PATIENCE)
    assert check(node)[0] == REVOKED and readyz(node) == 503

    config = workspace.base / "node.conf"
    config.write_text("revoked = terminate\nrevoked-grace = 1h\n")
    node.stop()
    node.options += ["--config", str(config)]
    node.prefix = ["env", "DQLITEFS_REVOKED=report"]
    node.start()
    wait_named(node, {shell.pid: "previous-directory"})
    wait_ready(node)
    assert mapped.process.wait(PATIENCE) == contained.process.wait(PATIENCE) == 0
    assert shell.lives and closing.lives and revoked(node)["terminations"] == 3


def test_programs_that_keep_a_handle_with_lost_writes_are_killed(workspace):
    """The program that opens its log again is spared, and so is a reader."""
    options = "--revoked=terminate", "--commit-interval=5", "--commit-timeout=1", "--election-timeout=3000"
    cluster = Cluster(workspace, options=[*options, "--follow-writer=off"]).start()
    node = cluster.wait_follows()
    wait_unwatched(cluster)
    calls = ["write(fd, b'more')", "fsync(fd)", "ftruncate(fd, 1)"]
    *stubborn, reopening, reader = programs = [Interpreter(node) for _ in range(len(calls) + 2)]
    node.path("log").write_text("first")
    reader.do("fd = open('log', O_RDONLY)")
    together(programs[:-1], "fd = open('log', O_WRONLY | O_APPEND); write(fd, b'line')")
    with NoMajority(cluster):
        assert reader.value("truncate('log', 5)") == "EIO"  # which gives the writes up
    reopening.send(f"try: {calls[0]}\nfinally: closerange(fd, fd + 1)")
    assert reopening.receive() == "EIO"
    assert [each.value(call) for each, call in zip(stubborn, calls)] == ["EIO"] * len(calls)
    assert [each.process.wait(PATIENCE) for each in stubborn] == [-signal.SIGKILL] * len(calls)
    again = "write(fd := open('log', O_WRONLY | O_APPEND), b'again')"
    until("it writes again", lambda: reopening.value(again) == 5, PATIENCE)
    assert reader.value("read(fd, 5)") == b"first"
    wait_named(node, {})
    assert revoked(node)["terminations"] == len(calls)


def test_holder_that_the_daemon_cannot_see_is_counted_and_run_restarts_it(workspace):
    other, node = pair(workspace, "--revoked=terminate", prefix=OWN_PIDS)
    script = '"$@" & wait'
    supervisor = [PROGRAM, "run", node.mnt, "--settle=0", "--grace=1", "--", "sh", "-c", script, "sh"]
    app = Program(workspace, *supervisor, *holding(node.path("app.db"), "stubborn")).wait_holds()
    bystander = Program(workspace, *supervisor, *holding(node.path("other.db"), "open")).wait_holds()
    writer = Program(workspace, *supervisor, *holding(node.path("other.db"), "writable")).wait_holds()
    first, unseen = app.pid, hold(node, "app.db")
    replace_elsewhere(other)
    writer.wait_holds(2)
    revoke_elsewhere(other)
    app.wait_holds(2)
    until("the first process is gone", lambda: not os.path.exists(f"/proc/{first}/cwd"), PATIENCE)
    assert bystander.said("holds") == [bystander.pid] and not bystander.said("term"), "it can still read"
    until("both files are counted", lambda: revoked(node)["unnamed_files"] == 2, PATIENCE)
    assert not named(node) and unseen.lives
    assert "processes that the daemon cannot see: 2" in node.text_status()


def test_run_restarts_its_command_in_the_new_mount_after_a_short_outage(workspace):
    node = start_alone(Node(workspace, "n1"))
    sql(node, "app.db", "CREATE TABLE t(x)", busy_ms=20000)
    app = Program(workspace, PROGRAM, "run", node.mnt, "--settle=0", "--", *holding("app.db", "open"), cwd=node.mnt)
    app.wait_holds()
    app.process.send_signal(signal.SIGSTOP)  # it misses the outage
    node.kill9()
    node.start()
    until("the node serves", lambda: check(node)[0] == REVOKED, PATIENCE)
    app.process.send_signal(signal.SIGCONT)
    app.wait_holds(2)
    assert app.said("term") == app.said("holds")[:1]
    wait_ready(node)


def test_wrong_action_is_refused(tmp_path):
    for words, env in ((["--revoked=kill"], {}), ([], {"DQLITEFS_REVOKED": "kill"})):
        result = run([PROGRAM, "mount", tmp_path, "--check", *words], env=env)
        assert result.code == 2 and "not one of report, terminate" in result.err, result
