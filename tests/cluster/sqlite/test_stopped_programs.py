"""Without a journal and without fsync, a connection that keeps its lock or shows none marks no end of a transaction.
Its commits outlive its program all the same, as on a local disk."""

import os
import signal
import subprocess
import time

import pytest

from harness import PATIENCE, PYTHON, Cluster, Node, Workspace, sql, until
from modes import MODES

EXCLUSIVE = "PRAGMA locking_mode=EXCLUSIVE;"
STYLES = {
    "exclusive": ("", EXCLUSIVE),
    "excl": ("vfs=unix-excl", ""),
    "dotfile": ("vfs=unix-dotfile", ""),
    "none": ("nolock=1", ""),
    "none_exclusive": ("nolock=1", EXCLUSIVE),
}
UNSYNCED = "PRAGMA journal_mode=MEMORY; PRAGMA synchronous=OFF;"
TABLE = "CREATE TABLE t AS SELECT 0 AS v, zeroblob(1000) AS pad FROM generate_series(1, 200);"
ADD = "UPDATE t SET v = v + 1 WHERE rowid = 100;"  # changes one page, and not the last
GROW = "INSERT INTO t VALUES(1, zeroblob(5000));"
SUM = "SELECT sum(v) FROM t; PRAGMA integrity_check"
PROGRAM = """if True:
    import os, sqlite3, sys
    c = sqlite3.connect(sys.argv[1], uri=True, isolation_level=None, timeout=30)
    c.executescript(sys.argv[2])
    print("done", flush=True)
    sys.stdin.read()
    os._exit(0)
    """


@pytest.fixture(scope="module", params=list(MODES))
def mount(request):
    with Workspace() as workspace:
        yield Node(workspace, "n1", options=MODES[request.param]).start().wait_settled()


def launch(node, db, script, query="", env=None):
    process = subprocess.Popen(
        [PYTHON, "-Sc", PROGRAM, f"file:{node.path(db)}?{query}", script],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={**os.environ, **(env or {})},
    )
    node.workspace.children.append(process)
    return process


def start(node, db, script, query=""):
    """Returns the program once it has run the script. It never closes its connection."""
    process = launch(node, db, script, query)
    assert process.stdout.readline() == b"done\n"
    return process


def end(process, how):
    if how == "exit":
        process.stdin.close()
    else:
        process.send_signal(getattr(signal, how))
    process.wait(PATIENCE)


def committed(node, db):
    """The rows, once this node has nothing that the Raft log lacks."""
    until(f"{db} is committed or rolled back", lambda: (state := node.database(db)) and not state["uncommitted"])
    return sql(node, db, SUM, busy_ms=10000)


@pytest.mark.parametrize("style", list(STYLES))
def test_commits_outlive_their_program(mount, db, style):
    query, locking = STYLES[style]
    found = {}
    for journal in "MEMORY", "OFF":
        for how in "SIGTERM", "SIGKILL", "exit":
            name = f"{journal}_{how}_{db}"
            sql(mount, name, TABLE)
            script = f"{locking} PRAGMA journal_mode={journal}; PRAGMA synchronous=OFF; {(ADD * 4 + GROW + ADD) * 5}"
            end(start(mount, name, script, query), how)
            found[name] = committed(mount, name)
    assert found == dict.fromkeys(found, "30\nok")


@pytest.mark.parametrize("style", list(STYLES))
@pytest.mark.parametrize("first", ["small", "spilled"])
def test_commits_to_a_new_database_outlive_their_program(mount, db, style, first):
    query, locking = STYLES[style]
    rows = 1 if first == "small" else 200
    create = f"""CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows})
                 SELECT 0 AS v, zeroblob(1000) AS pad FROM n;"""
    end(start(mount, db, f"{locking} {UNSYNCED} PRAGMA cache_size=5; {create} {GROW * 5}", query), "SIGKILL")
    assert committed(mount, db) == "5\nok"


@pytest.mark.parametrize("style", ["exclusive", "excl", "none"])
@pytest.mark.parametrize("change, how", [(GROW, "SIGKILL"), (ADD, "exit")], ids=["grows", "exits"])
def test_only_commit_outlives_a_program_that_ends_at_once(mount, db, style, change, how):
    query, locking = STYLES[style]
    sql(mount, db, TABLE)
    end(start(mount, db, f"{locking} {UNSYNCED} {change}", query), how)
    assert committed(mount, db) == "1\nok"


@pytest.mark.parametrize("earlier", [0, 1], ids=["first", "after_an_unlock"])
def test_only_commit_in_place_outlives_an_idle_program(mount, db, earlier):
    sql(mount, db, TABLE)
    process = start(mount, db, f"{UNSYNCED} {ADD * earlier} {EXCLUSIVE} {ADD}")
    until("the daemon has seen it idle", lambda: f"synchronous=NORMAL database={db}" in mount.log_text())
    end(process, "SIGKILL")
    assert committed(mount, db) == f"{earlier + 1}\nok"


def test_commits_after_a_refused_fsync_of_another_descriptor_outlive_their_program(mount, db):
    sql(mount, db, TABLE)
    program = f"""if True:
        import os, sqlite3, sys
        other, c = os.open(sys.argv[1], os.O_RDWR), sqlite3.connect(sys.argv[1], isolation_level=None, timeout=30)
        c.executescript("{EXCLUSIVE} {UNSYNCED} {ADD}")
        try:
            os.fsync(other)
        except OSError:
            c.executescript("{ADD * 9}")
        os._exit(0)
        """
    subprocess.run([PYTHON, "-Sc", program, mount.path(db)], check=True, timeout=PATIENCE)
    assert committed(mount, db) == "10\nok"


@pytest.mark.parametrize("before", ["DELETE", "MEMORY", "WAL"])
@pytest.mark.parametrize(
    "synchronous, later",
    [("OFF", ADD * 9), ("FULL", GROW + ADD * 8), ("FULL", (ADD + GROW + ADD) * 3)],
    ids=["in_place", "grows_once", "grows"],
)
def test_commits_that_raise_no_counter_outlive_their_program(mount, db, before, synchronous, later):
    """Only the first commit under a lock raises the change counter, and that one has other pragmas."""
    sql(mount, db, TABLE)
    first = f"{EXCLUSIVE} PRAGMA synchronous={synchronous}; PRAGMA journal_mode={before}; {ADD}"
    end(start(mount, db, f"{first} {UNSYNCED} {later}"), "SIGKILL")
    assert committed(mount, db) == "10\nok"


@pytest.mark.parametrize("style", list(STYLES))
def test_death_after_a_spill_leaves_what_a_disk_would_have(mount, db, style):
    query, locking = STYLES[style]
    sql(mount, db, TABLE)
    spill = "PRAGMA cache_size=5; BEGIN; UPDATE t SET pad = randomblob(1000);"
    end(start(mount, db, f"{locking} {UNSYNCED} {ADD * 10} {spill}", query), "SIGKILL")
    assert committed(mount, db) == "10\nok"


@pytest.mark.parametrize("style", list(STYLES))
def test_death_in_the_first_transaction_leaves_nothing(mount, db, style):
    query, locking = STYLES[style]
    sql(mount, db, TABLE)
    end(start(mount, db, f"{locking} {UNSYNCED} PRAGMA cache_size=5; BEGIN; UPDATE t SET v = 1;", query), "SIGKILL")
    assert committed(mount, db) == "0\nok"


@pytest.mark.parametrize(
    "before",
    [
        f"{ADD} {UNSYNCED}",
        f"{UNSYNCED} {ADD}",
        f"PRAGMA journal_mode=MEMORY; {ADD}",
        f"{EXCLUSIVE} PRAGMA journal_mode=MEMORY; {ADD}",
    ],
    ids=["journal", "unlock", "fsync", "exclusive_fsync"],
)
@pytest.mark.parametrize("write", [0, 1, 20], ids=["spills", "page_1", "half_commit"])
def test_death_after_a_visible_end_leaves_the_last_whole_state(mount, db, kill_at, before, write):
    sql(mount, db, TABLE)
    if write:
        env = {"LD_PRELOAD": str(kill_at), "KILL_CALL": "pwrite", "KILL_SUFFIX": db, "KILL_WHEN": "after"}
        process = launch(mount, db, f"{before} UPDATE t SET v = 7;", env={**env, "KILL_N": str(2 + write)})
        assert process.wait(PATIENCE) == -signal.SIGKILL
    else:
        end(start(mount, db, f"{before} PRAGMA cache_size=5; BEGIN; {'UPDATE t SET v = v + 7;' * 2}"), "SIGKILL")
    assert committed(mount, db) == "1\nok"


def test_stall_in_a_commit_is_not_its_end_if_the_writer_has_synced_one(mount, db, kill_at, tmp_path):
    sql(mount, db, TABLE)
    os.mkfifo(tmp_path / "gate")
    env = {"LD_PRELOAD": str(kill_at), "KILL_CALL": "pwrite", "KILL_SUFFIX": db, "KILL_WHEN": "after", "KILL_N": "22"}
    script = f"PRAGMA journal_mode=MEMORY; PRAGMA synchronous=FULL; {ADD} UPDATE t SET v = 7;"
    process = launch(mount, db, script, env={**env, "KILL_WAITS": str(tmp_path / "gate")})
    with open(tmp_path / "gate", "w"):
        time.sleep(1)  # the stall
        end(process, "SIGKILL")
    assert committed(mount, db) == "1\nok"


@pytest.mark.parametrize("style", list(STYLES))
def test_death_in_a_commit_that_extends_the_file_undoes_only_that(mount, db, kill_at, style):
    query, locking = STYLES[style]
    env = {"LD_PRELOAD": str(kill_at), "KILL_CALL": "pwrite", "KILL_SUFFIX": db, "KILL_WHEN": "after"}
    earlier = 5 if locking else 8  # writes; an exclusive connection writes page 1 only in the first of these commits
    for write in 1, 2, 20:  # page 1, a page of the table, a new page
        name = f"{write}_{db}"
        sql(mount, name, TABLE)
        last = "INSERT INTO t VALUES(100, randomblob(200000));"
        script = f"{locking} {UNSYNCED} {ADD * 4} {last}"
        process = launch(mount, name, script, query, {**env, "KILL_N": str(earlier + write)})
        assert process.wait(PATIENCE) == -signal.SIGKILL
        assert committed(mount, name) == "4\nok"


def start_each_style(node):
    for style in STYLES:
        sql(node, f"{style}.db", TABLE, busy_ms=10000)
    script = f"{UNSYNCED} {ADD * 10}"
    return [start(node, f"{style}.db", locking + script, query) for style, (query, locking) in STYLES.items()]


def sums(node):
    return {style: sql(node, f"{style}.db", SUM, busy_ms=10000) for style in STYLES}


@pytest.mark.parametrize("mode", list(MODES))
@pytest.mark.parametrize("event", ["program", "daemon", "transfer"])
def test_commits_of_an_idle_program_reach_the_other_nodes(workspace, mode, event):
    cluster = Cluster(workspace, options=MODES[mode]).start()
    leader, others = cluster.wait_follows(), cluster.followers()
    writer = leader if mode == "single" or event == "transfer" else others.pop()
    programs = start_each_style(writer)
    if event == "daemon":
        writer.process.terminate()
        assert writer.wait_ended(PATIENCE) == 0
    elif event == "transfer":
        cluster.have_lead(others[0])
    for process in programs:
        end(process, "SIGTERM")
    until("all commits are on another node", lambda: sums(others[0]) == dict.fromkeys(STYLES, "10\nok"))


def test_commits_of_an_idle_program_outlive_the_stop_of_a_lone_daemon(node):
    programs = start_each_style(node)
    node.process.terminate()
    assert node.wait_ended(PATIENCE) == 0
    for process in programs:
        end(process, "SIGKILL")
    assert sums(node.start()) == dict.fromkeys(STYLES, "10\nok")


def test_stop_of_the_daemon_commits_no_spill_that_it_can_recognize(node):
    sql(node, "a.db", TABLE)
    process = start(node, "a.db", f"{EXCLUSIVE} {UNSYNCED} PRAGMA cache_size=5; BEGIN; UPDATE t SET v = 1;")
    node.process.terminate()
    assert node.wait_ended(PATIENCE) == 0
    end(process, "SIGKILL")
    assert sql(node.start(), "a.db", SUM) == "0\nok"
