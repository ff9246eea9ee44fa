"""`dqlitefs reload`: the command, its refusals, and the processes that watch the daemon."""

import os
import subprocess

import former
import pytest
import small_disks
from children import finish, start
from harness import PROGRAM, PYTHON, Cluster, Connection, Node, SqlError, Writer, free_port, run, sql, until
from holders import Program
from monitoring import get
from supervised import states
from users import ALICE, ask, command, open_up, user

disks = small_disks.disks  # a fixture
small = small_disks.small  # a fixture

NEEDS_RESTART = 3
MODES = ["wal", "delete", "truncate", "persist", "memory", "off"]
PATHS = {
    "default": [],
    "dev-fuse": ["--fuse-uring=off"],
    "cached-shm": ["--fuse-uring=off", "--passthrough=off"],
}

# Reads every database until it gets a line, on lasting connections and on new ones. Rows come in fives, and never go.
READER = """
import select, sqlite3, sys
lasting = {name: sqlite3.connect(name, timeout=60) for name in sys.argv[1:]}
seen = dict.fromkeys(lasting, 0)
print("reads")
while not select.select([sys.stdin], [], [], 0.15)[0]:
    for name in lasting:
        fresh = sqlite3.connect(name, timeout=60)
        for db in lasting[name], fresh:
            ((count,),) = db.execute("SELECT count(*) FROM rows").fetchall()
            assert count >= seen[name] and count % 5 == 0, (name, count, seen[name])
            seen[name] = count
        fresh.close()
"""


def reload(node, *options, code=0, timeout="30"):
    result = run([PROGRAM, "reload", node.mnt, "--timeout", timeout, *options])
    assert result.code == code, result
    return result


def reloads(node):
    return node.log_text().count("reloaded version=")


def install(node, content):
    """Replaces the node's program as a package does."""
    draft = node.dir / "draft"
    draft.write_bytes(content)
    draft.chmod(0o755)
    draft.rename(node.program)


def kinds_of_descriptors(node):
    """Those that a reload passes on, and could leak."""
    links = run(["sh", "-c", f"readlink /proc/{node.process.pid}/fd/*"]).out.splitlines()
    return sorted(link for link in links if link.startswith(("/memfd:", "/dev/fuse")) or link.endswith("/lock"))


def own_build():
    with open(PROGRAM, "rb") as file:
        return file.read()


class Installed(Node):
    """A node whose program is a file of its own."""

    def __init__(self, workspace, *options):
        super().__init__(workspace, "n1", options=["--no-protect", *options])
        self.program = str(self.dir / "dqlitefs")
        install(self, own_build())


@pytest.fixture
def installed(workspace):
    node = Installed(workspace).start().wait_settled()
    sql(node, "app.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x);")
    return node


@pytest.mark.soak(unless=["default", "cached-shm"])
@pytest.mark.parametrize("path", PATHS)
def test_programs_on_all_nodes_notice_nothing(workspace, path, soak):
    cluster = Cluster(workspace, options=PATHS[path]).start()
    rounds = int(os.environ.get("DQLITEFS_RELOADS", 1000 if soak else 9))
    writers = {f"{mode}.db": [] for mode in MODES}
    for at, node in enumerate(cluster.nodes):
        for index, mode in enumerate(MODES):
            if index % 3 != at:  # two nodes write each database
                options = ["--mode", mode, "--once", "--busy-ms", 60000, "--pause-ms", 200, "--body", 10]
                writers[f"{mode}.db"].append(Writer([node], f"{mode}.db", *options))
                writers[f"{mode}.db"][-1].wait_acks(1)
    readers = [start(node, READER, *writers) for node in cluster.nodes]
    assert [reader.stdout.readline() for reader in readers] == ["reads\n"] * 3

    for turn in range(rounds):
        node = cluster.wait_follows() if turn % 2 else cluster.nodes[turn // 2 % 3]
        cluster.wait_follows()
        reload(node)

    assert sum(map(reloads, cluster.nodes)) == rounds
    assert [finish(reader) for reader in readers] == [""] * 3
    for db, its in writers.items():
        for writer in its:
            writer.wait_acks(1)
            writer.stop()
    for db, its in writers.items():
        cluster.check_rows(db, its)
    assert all(node.running and not node.status()["revoked"]["processes"] for node in cluster.nodes)


def test_a_later_build_and_another_option_take_effect(installed):
    version = run([PROGRAM, "--version"]).out.split()[1]
    later = version[:-1] + ("9" if version[-1] != "9" else "8")
    with Connection(installed, "app.db") as db:
        db.execute("INSERT INTO t VALUES(1)")
        install(installed, own_build().replace(version.encode(), later.encode()))
        said = reload(installed, "--check").out
        assert f"version {later}" in said and "not checked: open transactions" in said and not reloads(installed)

        said = reload(installed, "--local", "*.log").out
        assert said == f"reloaded: version {later} runs, from {installed.program}\n"
        descriptors = kinds_of_descriptors(installed)
        reload(installed)  # keeps the option
        assert kinds_of_descriptors(installed) == descriptors

        db.execute("INSERT INTO t VALUES(2)")
        assert db.value("SELECT sum(x) FROM t") == 3
    assert run(["touch", installed.path("a.log")]).code == 0
    assert list((installed.data / ".dqlitefs" / "local").rglob("a.log"))
    assert installed.status()["program_version"] == later
    guards = run(["pgrep", "-P", installed.process.pid]).out.split()
    assert [os.readlink(f"/proc/{pid}/exe") for pid in guards] == [installed.program]
    installed.stop()


def test_refusals_name_the_cause_and_change_nothing(installed):
    with Connection(installed, "app.db") as db:
        db.execute("BEGIN")
        db.execute("INSERT INTO t VALUES(1)")
        assert str(db.process.pid) in reload(installed, code=1, timeout="0.2").err
        for options, code, words in [
            (["--log-size=1"], 1, "--log-size"),
            (["--log", installed.dir / "missing" / "log"], 1, "cannot open the log"),
            (["--log", installed.path("log")], 1, "leads through the mount"),
            (["--log", installed.path("../log")], 1, "leads through the mount"),
            (["--http", installed.address], 1, "in use"),
            (["--join", "127.0.0.1:1"], 2, "does not apply"),
            (["--config", "/dev/stdin"], 2, "name a file"),
            (["--lokal", "x"], 2, "'--local'"),
            (["-o", "noexec"], NEEDS_RESTART, "a change of -o"),
            (["--xattrs"], NEEDS_RESTART, "a change of --xattrs"),
            (["--mode=single"], NEEDS_RESTART, "a change of --mode"),
            (["--map-user", "7:8"], NEEDS_RESTART, "--map-user"),
            (["--listen", f"127.0.0.1:{free_port()}"], NEEDS_RESTART, "--listen"),
        ]:
            assert words in reload(installed, *options, code=code).err
        for content, code, words in [
            (b"no program", 1, "could not start"),
            (b"#!/bin/sh\necho ok", NEEDS_RESTART, "without reloads"),
        ]:
            install(installed, content)
            assert words in reload(installed, code=code).err
        db.execute("COMMIT")
        install(installed, own_build())
        os.chown(installed.program, ALICE, -1)
        assert "belongs to another user" in reload(installed, "--check", code=1).err
        assert not reloads(installed)

        install(installed, own_build())
        reload(installed)
        assert db.value("SELECT count(*) FROM t") == 1


def test_only_root_may_ask(installed):
    open_up(installed.workspace)
    installed.dir.chmod(0o755)
    assert "only root" in run(command(installed, user(ALICE), "reload"), cwd="/").err
    assert "only answers queries" in ask(installed, user(ALICE), '{"command": "reload"}').out
    assert not reloads(installed)


def test_the_unit_repeats_its_command_line(node):
    node.stop()
    name = str(node.mnt)[1:].replace("-", "\\x2d").replace("/", "-")
    words = [PROGRAM, "mount", node.mnt, "--foreground", "--config", f"-/etc/dqlitefs/{name}.conf"]
    node.command = lambda join: ["env", f"NOTIFY_SOCKET={node.dir}/nobody", *map(str, words)]
    node.start().wait_settled()
    assert "configuration file" in reload(node, "--zone=typed", code=2).err
    reload(node)
    assert node.status()["starts"][0]["by"] == "unit"


def test_a_command_on_the_leader_stops_before_it_starts_elsewhere(cluster):
    journal = cluster.workspace.base / "journal"
    script = "trap 'echo stops >>$0; exit' TERM; echo starts >>$0; echo holds $$; while sleep 0.05; do :; done"
    words = ["--on-leader", "--health", "true", "--settle", "0", "--", "sh", "-c", script, journal]
    leader = cluster.wait_follows()
    runs = {node: Program(cluster.workspace, PROGRAM, "run", node.mnt, *words) for node in cluster.nodes}
    runs[leader].wait_holds()
    until("all stand by", lambda: list(states(leader).values()).count("standby") == 2)
    sql(leader, "app.db", "CREATE TABLE t(x)")
    with Connection(leader, "app.db") as db:
        db.execute("BEGIN IMMEDIATE")
        reload(leader, code=1, timeout="0.2")
        assert cluster.wait_follows() is leader and journal.read_text() == "starts\n"

    reload(leader)

    runs[cluster.wait_follows()].wait_holds()
    assert journal.read_text().split() == ["starts", "stops", "starts"]


def test_a_second_reload_is_refused_meanwhile(installed):
    os.mkfifo(pipe := installed.dir / "pipe")
    install(installed, f'#!/bin/sh\nread line <{pipe}; exec {os.path.abspath(PROGRAM)} "$@"'.encode())
    first = subprocess.Popen([PROGRAM, "reload", installed.mnt, "--check"], stdout=subprocess.DEVNULL)
    installed.workspace.children.append(first)
    with open(pipe, "w"):
        assert "reloading or stopping already" in reload(installed, code=1).err
    assert first.wait(60) == 0


def test_a_program_with_another_record_needs_a_restart(installed):
    """The script raises the number in the predecessor's description."""
    script = f"""#!{PYTHON}
import json, os, sys
carried = json.load(file := open(int(os.environ["DQLITEFS_RELOAD"]), "r+", closefd=False))
carried["values"]["formats"]["record"] += 1
file.seek(0), json.dump(carried, file), file.seek(0)
os.execv({os.path.abspath(PROGRAM)!r}, sys.argv)"""
    install(installed, script.encode())
    assert "cannot read the record" in reload(installed, code=NEEDS_RESTART).err


def test_the_mode_single_needs_a_restart(workspace):
    node = Node(workspace, "n1", options=["--mode=single"]).start()
    assert "mode 'single'" in reload(node, code=NEEDS_RESTART).err


def test_the_previous_release_needs_a_restart(workspace):
    node = Node(workspace, "n1")
    node.program = former.program()
    assert "without reloads" in reload(node.start(), code=NEEDS_RESTART).err


def test_a_node_on_a_full_disk_is_refused(small):
    node, disk = small
    with Connection(node, "app.db") as db:
        db.execute("PRAGMA journal_mode=WAL")
        db.execute("CREATE TABLE t AS SELECT 1 AS x")
        disk.keep_full()
        assert "free some space" in reload(node, code=1).err
        assert db.value("SELECT x FROM t") == 1


def test_a_node_that_the_others_would_not_admit_is_refused(workspace):
    node = Cluster(workspace, 2).start().wait_follows()
    assert "hangs up" in reload(node, "--insecure", code=1).err


def test_a_node_without_a_majority_is_refused(workspace):
    first, second = Cluster(workspace, 2, ["--election-timeout", "400"]).start().nodes
    second.kill9()
    until("the first has no leader", lambda: not first.status()["leader"])
    assert "no leader" in reload(first, code=1).err


@pytest.mark.parametrize(
    "step, words",
    [
        pytest.param("kill -9 $$", "is unknown", id="killed"),
        pytest.param("rm -r {data}/.dqlitefs/raft", "the reload has failed", id="cannot-start"),
        pytest.param("exec sleep 1000", "is unknown", id="hangs", marks=pytest.mark.soak),
    ],
)
def test_programs_get_errors_when_the_successor_dies(installed, step, words):
    step = step.format(data=installed.data)
    script = f'#!/bin/sh\ncase "$*" in *--check) ;; *) {step};; esac\nexec {os.path.abspath(PROGRAM)} "$@"'
    with Connection(installed, "app.db") as db:
        db.execute("INSERT INTO t VALUES(1)")
        install(installed, script.encode())

        assert words in reload(installed, code=4).err

        assert installed.wait_ended() != 0
        with pytest.raises(SqlError):
            db.execute("SELECT * FROM t")
    assert run(["ls", installed.mnt]).code != 0, "the dead mount stays"


def test_watchers_do_not_take_it_for_a_crash(workspace):
    port, cluster = free_port(), Cluster(workspace)
    node = cluster.nodes[0]
    node.options += ["--http", f"127.0.0.1:{port}"]
    cluster.start()
    sql(node, "app.db", "CREATE TABLE t(x)")
    application = ["sh", "-c", "exec 3<$0; echo holds $$; exec sleep 1000", node.path("app.db")]
    supervisor = Program(workspace, PROGRAM, "run", node.mnt, "--settle", "0", "--", *application).wait_holds()
    archiver = Program(workspace, PROGRAM, "archive", node.mnt, workspace.base / "archive", "--interval", "1")
    events = Program(workspace, PROGRAM, "events", node.mnt)

    def archived():
        archives = node.status()["archives"]
        return archives and (archives[0]["index"] or 0) >= node.status()["commit_index"]

    until("the archive is current", archived)

    for _ in range(3):
        cluster.wait_follows()
        reload(node)
        assert get(port, "/readyz") == (200, "ready\n")

    sql(node, "app.db", "INSERT INTO t VALUES(1)")
    until("the archive is current again", archived)
    until("the reload is an event", lambda: "reloaded" in events.path.read_text())
    assert supervisor.said("holds") == [supervisor.pid] and os.path.exists(f"/proc/{supervisor.pid}")
    assert supervisor.lives and archiver.lives and events.lives

    cluster.have_lead(cluster.nodes[1])
    cluster.wait_follows()
    supervisor.process.terminate()
    assert run([PROGRAM, "drain", node.mnt]).code == 0
    reload(node)
    assert node.status()["follow_writer"]["drained"]
