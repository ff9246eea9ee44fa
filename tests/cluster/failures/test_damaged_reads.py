"""A read that meets damage gets the right bytes. On some kernels SQLite calls any failed read "malformed"."""

import errno
import mmap
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from fetching import PAGE, Fetches
from harness import PYTHON, Cluster, Connection, flip, sql, until
from lost_files import held_at, repairs

OPTIONS = ["--scrub-rate", "0", "--election-timeout", "2000"]
CONTENT = bytes(range(251)) * 1000
BAD = 30 * PAGE + 12
ROWS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100) SELECT i, randomblob(3000) FROM n"
SCAN = "SELECT group_concat(hex(x)) FROM t"


def uncached(node, name):
    file = open(node.path(name), "rb", buffering=0)
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return file


def start(workspace, *options):
    cluster = Cluster(workspace, options=[*OPTIONS, *options]).start()
    cluster.leader().path("file").write_bytes(CONTENT)
    cluster.wait_equal()
    return cluster


def hold_at(cluster, node, kill_at, gate, name="damaged-[0-9]*"):
    """Restarts the node. The thread that opens `name`, by default the mender, then stops until held_at() ends."""
    os.mkfifo(gate)
    node.stop()
    stop = ["KILL_CALL=openat", f"KILL_SUFFIX={name}", "KILL_WHEN=before", "KILL_N=1", f"KILL_WAITS={gate}"]
    node.prefix = ["env", f"LD_PRELOAD={kill_at}", *stop]
    node.start()
    cluster.wait_caught_up()


@pytest.mark.parametrize("mode", ["delete", "wal"])
def test_query_gets_its_rows_while_the_repair_stands_still(workspace, kill_at, tmp_path, mode):
    cluster = start(workspace)
    node, gate = cluster.followers()[0], tmp_path / "gate"
    sql(cluster.leader(), "app.db", f"CREATE TABLE t(i, x); INSERT INTO t {ROWS}; PRAGMA journal_mode={mode}")
    cluster.wait_equal()
    hold_at(cluster, node, kill_at, gate)
    seen = Fetches(node)
    with Connection(node, "app.db", busy_ms=20000) as connection:
        connection.execute("SELECT count(*) FROM sqlite_schema")
        sql(cluster.leader(), "app.db", "INSERT INTO t VALUES(0, 'in the -wal')", busy_ms=20000)
        rows = sql(cluster.leader(), "app.db", SCAN)
        cluster.wait_caught_up()
        flip(node.data / "app.db", BAD + 2000)
        for name in ["app.db"] + ["app.db-wal"] * (mode == "wal"):
            uncached(node, name).close()
        assert connection.value(SCAN) == rows
        held_at(gate, "the repair has begun").close()
        seen.wait_repaired()
        assert connection.value(SCAN) == rows


def test_regular_file_is_read_and_mapped_while_it_changes_and_the_repair_stands_still(workspace, kill_at, tmp_path):
    cluster = start(workspace)
    node, gate = cluster.followers()[0], tmp_path / "gate"
    hold_at(cluster, node, kill_at, gate)
    seen = Fetches(node)
    with uncached(node, "file") as file:
        flip(node.data / "file", BAD)
        assert file.read() == CONTENT
        with held_at(gate, "the repair has begun"):
            with open(cluster.leader().path("file"), "ab") as writer:
                writer.write(b"more")
            os.truncate(node.data / "file", BAD)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert os.pread(file.fileno(), len(CONTENT), 0) == CONTENT
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            with mmap.mmap(file.fileno(), len(CONTENT), prot=mmap.PROT_READ) as pages:
                assert pages[:] == CONTENT
        seen.wait_repaired()
    assert node.path("file").read_bytes() == CONTENT + b"more"


def test_regular_file_that_lags_is_checked(workspace, kill_at, tmp_path):
    cluster = start(workspace, "--reads=eventual")
    node, gate = cluster.followers()[0], tmp_path / "gate"
    hold_at(cluster, node, kill_at, gate, "later")
    seen = Fetches(node)
    with uncached(node, "file") as file:
        cluster.leader().path("later").write_bytes(b"x")
        with held_at(gate, "the applier stands still"):
            with open(cluster.leader().path("file"), "r+b") as writer:
                writer.write(b"new")
            index = cluster.leader().status()["commit_index"]
            until("the commit is delivered", lambda: node.status()["commit_index"] >= index)
            assert os.pread(file.fileno(), PAGE, 0) == CONTENT[:PAGE]
            assert "damaged" not in seen.text()
            flip(node.data / "file", BAD)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert os.pread(file.fileno(), PAGE, BAD) == CONTENT[BAD : BAD + PAGE]
        seen.wait_repaired()
    assert node.path("file").read_bytes() == b"new" + CONTENT[3:]


def test_read_waits_for_a_member_that_has_the_page(workspace):
    cluster = start(workspace, "--commit-timeout", "10m")
    node, (silent, other) = cluster.leader(), cluster.followers()
    silent.stop()
    with uncached(node, "file") as file, ThreadPoolExecutor() as pool:
        for each in node, other:
            flip(each.data / "file", BAD)
        read = pool.submit(file.read)
        until("the repair waits", lambda: repairs(node).get("file") == "member-silent")
        assert not read.done()
        silent.start()
        assert read.result(60) == CONTENT


@pytest.mark.parametrize("end", ["timeout", "no copy", "signal", "stop"])
def test_wait_for_a_page_ends(workspace, end):
    cluster = start(workspace, "--commit-timeout", "1s" if end == "timeout" else "10m")
    node, (silent, _) = cluster.leader(), cluster.followers()
    if end != "no copy":
        silent.stop()
    with uncached(node, "file") as file:
        for each in cluster.running:
            flip(each.data / "file", BAD)
        script = f"import os\ntry: os.pread(0, 1, {BAD})\nexcept OSError as error: exit(error.errno)"
        reader = subprocess.Popen([PYTHON, "-c", script], stdin=file)
        workspace.children.append(reader)
    until("the repair is stuck", lambda: repairs(node).get("file") in ("member-silent", "no-copy"))
    if end in ("signal", "stop"):
        assert reader.poll() is None
        (reader.kill if end == "signal" else node.process.terminate)()
    failures = {"signal": [-9], "stop": [errno.EBADMSG, errno.EIO, errno.ENOTCONN, errno.ECONNABORTED]}
    assert reader.wait(30) in failures.get(end, [errno.EBADMSG, errno.EIO])
    if end == "stop":
        node.wait_ended()
