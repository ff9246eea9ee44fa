"""`backup`, `export`, `verify` and the archive's base are right, whatever programs do to names meanwhile."""

import os
import signal
import subprocess
import tarfile
from pathlib import Path

import pytest
from copies import describe, dqlitefs, fails, succeeds
from harness import PROGRAM, PYTHON, WORKERS, Cluster, run, sql, sql_file, until

SLOTS = [f"{directory}slot{i}" for directory in ("", "a/b/") for i in range(2)]
LARGE = "CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(3000000))"


def unpack(file):
    folder = file.with_suffix(".unpacked")
    folder.mkdir()
    assert run(["tar", "xf", file, "-C", folder]).code == 0
    with tarfile.open(file) as tar:
        names = tar.getnames()
    assert len(names) == len(set(names)), names
    return folder


def check_slots(folder):
    for slot in (folder / name for name in SLOTS):
        if slot.is_symlink():
            assert os.readlink(slot) == "target"
        elif slot.read_bytes() != b"text" * 100:
            assert sql_file(slot, "PRAGMA integrity_check; SELECT * FROM t") == "ok\n1", slot


@pytest.mark.parametrize("rounds", [2, pytest.param(20, marks=pytest.mark.soak)])
def test_names_that_change_their_kind(cluster, workspace, rounds):
    node = cluster.nodes[0]
    node.path("a/b").mkdir(parents=True)
    for name in SLOTS:
        node.path(name).write_text("text" * 100)
    worker = WORKERS / "changing_kinds.py"
    programs = [
        subprocess.Popen([PYTHON, worker, cluster.nodes[i].mnt, str(i)], stdout=subprocess.PIPE) for i in (1, 2)
    ]
    workspace.children.extend(programs)
    assert all(program.stdout.readline() for program in programs)
    for i in range(rounds):
        file = workspace.base / f"{i}.tar"
        result = dqlitefs("backup", node.mnt, file)
        assert result.code == 0, result
        succeeds("export", node.mnt, workspace.base / f"export{i}")
        succeeds("verify", node.mnt)
    assert all(program.poll() is None for program in programs)
    for program in programs:
        program.kill()
    for i in range(rounds):
        check_slots(unpack(workspace.base / f"{i}.tar"))
        check_slots(workspace.base / f"export{i}")


@pytest.mark.parametrize("renamed", ["there/a.db", "there"])
def test_base_beside_a_database_that_is_renamed_all_the_time(node, workspace, renamed):
    """The base needs a snapshot. That comes to the database last, after the many files that it has to sync."""
    for i in range(200):
        node.path(f"text{i}").write_text("text")
    node.path("there").mkdir()
    sql(node, "there/a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    script = "import os, sys\nprint(flush=True)\nwhile True: os.rename(*sys.argv[1:]); os.rename(*sys.argv[:0:-1])"
    names = [node.path(renamed), node.path(f"{renamed}.moved")]
    program = subprocess.Popen([PYTHON, "-c", script, *names], stdout=subprocess.PIPE)
    workspace.children.append(program)
    assert program.stdout.readline()
    file = workspace.base / "backup.tar"
    succeeds("backup", node.mnt, file)
    assert program.poll() is None
    program.kill()
    (database,) = unpack(file).glob("there*/a.db*")
    assert sql_file(database, "PRAGMA integrity_check; SELECT * FROM t") == "ok\n1"


def slow_backup(workspace, node, phase, *options, stdout=subprocess.PIPE):
    """Returns a backup that has begun `phase`, and needs some seconds for it."""
    command = [PROGRAM, "backup", node.mnt, *options, "--rate", "3M", "--progress"]
    process = subprocess.Popen(command, stdout=stdout, stderr=subprocess.PIPE, text=True)
    workspace.children.append(process)
    assert any(phase in line for line in process.stderr)
    process.send_signal(signal.SIGSTOP)
    return process


def finish(process):
    process.send_signal(signal.SIGCONT)
    out, err = process.communicate(timeout=60)
    assert process.returncode == 0, err
    return (out or "") + err


def test_database_that_is_renamed_while_it_is_streamed(workspace):
    cluster = Cluster(workspace, 2).start()
    node, other = cluster.nodes
    sql(other, "a.db", f"PRAGMA journal_mode=WAL; {LARGE}", busy_ms=10000)
    cluster.wait_shown("a.db")
    file = workspace.base / "backup.tar"
    with file.open("wb") as out:
        backup = slow_backup(workspace, node, "copying", "-", stdout=out)
        other.path("a.db").rename(other.path("b.db"))
        until("the node has renamed it", node.path("b.db").exists)
        finish(backup)
    folder = workspace.base / "unpacked"
    folder.mkdir()
    assert run(["tar", "xf", file, "-C", folder]).code == 0
    assert not (folder / "a.db").exists()
    assert sql_file(folder / "b.db", "PRAGMA integrity_check; SELECT length(x) FROM t") == "ok\n3000000"
    succeeds("restore", file, node.mnt, "--force")


@pytest.mark.parametrize("change", ["removal", "page size"])
def test_file_that_is_superseded_while_a_base_reads_it(node, workspace, change):
    """`--rate` holds the backup inside the file."""
    sql(node, "a.db", "CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(6000000))")
    node.path("text").write_text("text")
    file = workspace.base / "backup.tar"
    # `--rate` counts the wait for a snapshot, whose sync on a slow disk would leave no time inside the file.
    assert run(["sync", node.data / "a.db"]).code == 0
    backup = slow_backup(workspace, node, "copying", file)
    backup.send_signal(signal.SIGCONT)
    until("it has stored a part", lambda: backup.poll() is not None or bytes_written(backup.pid) > 1 << 20)
    assert backup.poll() is None, backup.stderr.read()
    backup.send_signal(signal.SIGSTOP)
    if change == "removal":
        node.path("a.db").unlink()
    else:
        sql(node, "a.db", "UPDATE t SET x = 7; PRAGMA page_size=8192; VACUUM")
    finish(backup)
    folder = unpack(file)
    assert (folder / "text").read_text() == "text"
    if change == "removal":
        assert not (folder / "a.db").exists()
    else:
        assert sql_file(folder / "a.db", "PRAGMA integrity_check; PRAGMA page_size; SELECT * FROM t") == "ok\n8192\n7"


def bytes_written(pid):
    return int(Path(f"/proc/{pid}/io").read_text(encoding="ascii").split()[3])


def test_via_copy_changes_nothing(node, workspace):
    succeeds("backup", node.mnt, workspace.base / "empty.tar", "--via-copy")
    node.path("a/b").mkdir(parents=True, mode=0o750)
    sql(node, "a/wal.db", "PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES(1)")
    sql(node, "plain", "CREATE TABLE t(x)")
    node.path("a/large").write_bytes(os.urandom(2 << 20))
    node.path("link").symlink_to("a/large")
    found = []
    for options in ("", "--via-copy"):
        file = workspace.base / f"backup{options}.tar"
        script = f'"$0" backup "$1" - {options} | cat >"$2"'
        result = run(["bash", "-o", "pipefail", "-c", script, PROGRAM, node.mnt, file], timeout=60)
        assert result.code == 0 and "2 databases" in result.err and "2 other files" in result.err, result
        folder = workspace.base / f"unpacked{options}"
        folder.mkdir()
        assert run(["tar", "xpf", file, "-C", folder, "--exclude=.dqlitefs-backup.json"]).code == 0
        found.append(describe(folder))
    assert found[0] == found[1] and len(found[0]) == 6
    node.stop()
    succeeds("wait", node.start().mnt)
    succeeds("backup", node.mnt, workspace.base / "one.tar", "a/wal.db", "--via-copy")
    with tarfile.open(workspace.base / "one.tar") as tar:
        assert tar.getnames() == ["a", "a/wal.db", ".dqlitefs-backup.json"]
    fails("there is no database a/large", "backup", node.mnt, workspace.base / "none.tar", "a/large", "--via-copy")
